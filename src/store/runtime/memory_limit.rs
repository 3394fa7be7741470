//! Holds the resident memory of a server under its limit.
//!
//! The budgets bound each kind of work, and together exceed the limit. So the real use decides, in three steps: the cache shrinks, then
//! large reservations of every budget wait or fail, and at last large computations of requests are ended. `policy.rs` has the thresholds.
//! Background jobs cannot fail for lack of room, so they claim their memory ahead, and requests leave it free. Small work has a reserve
//! beyond all claims, so that it goes on meanwhile.
//!
//! Memory belongs to the process, so there is one limit. A program that embeds the engine has none, since most of its memory is its own.

mod policy;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::{self, Thread};
use std::time::Duration;

use self::policy::Usage;
use super::clock::sleep_ms;
use super::{Wait, allocator, memory};
use crate::config::Budgets;
use crate::error::{Error, Result, allowance};
use crate::telemetry::metrics::MemoryMetrics;
use crate::types::Clock;
use crate::types::lock::Mutex;

/// Smaller reservations are never held up, so that small requests go on and free what they hold.
pub(super) const LARGE_BYTES_MIN: u64 = 1 << 20;
/// The time after which a reservation is taken to show in the resident memory, milliseconds. Allows for a wait for the CPU.
const CLAIM_MS: u64 = 5_000;
/// The longest wait of a background job for room, milliseconds. The job then starts anyway, since writes depend on its progress.
const JOB_WAIT_MS: u64 = 30_000;
/// The least time between two purges of the allocator, milliseconds. Purged memory costs page faults when it is used again.
const PURGE_PAUSE_MS: u64 = 50;
/// The time between two attempts of a waiting reservation, milliseconds.
const RETRY_MS: u64 = 20;
/// The time after a change of the cache's size in which the cache does not grow, milliseconds.
const GROWTH_PAUSE_MS: u64 = 1_000;

static PROCESS_LIMIT: OnceLock<(MemoryLimit, Thread)> = OnceLock::new();

/// A cache that gives way to work.
pub trait ShrinkableCache: Send + Sync {
    /// The memory that the cache could give up now, bytes.
    fn shrinkable_bytes(&self) -> u64;
    /// Evicts down to `bytes`, and stays below. `u64::MAX` restores the configured size.
    fn set_ceiling(&self, bytes: u64);
}

/// Memory that was reserved, and may not have been allocated yet.
#[derive(Debug)]
pub(super) struct Claim {
    bytes: u64,
    since_ms: u64,
    state: ClaimState,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ClaimState {
    /// Later work waits behind it, or a stream of that would take all room that comes free.
    Waiting,
    Granted,
    /// Granted from the reserve for small work, which it occupies until it is dropped.
    InReserve,
}

impl Claim {
    pub(super) fn is_in_reserve(&self) -> bool {
        self.state == ClaimState::InReserve
    }
}

/// The memory that a background job may take, until this is dropped.
#[derive(Debug)]
#[must_use = "the memory is no longer kept free when the claim is dropped"]
pub struct JobClaim {
    bytes: u64,
}

impl JobClaim {
    /// Keeps memory free for a job that must not wait, such as a flush.
    pub fn at_once(bytes: u64) -> Self {
        let Some((limit, watcher)) = PROCESS_LIMIT.get() else {
            return Self { bytes: 0 };
        };
        limit.job_bytes.fetch_add(bytes, Ordering::Relaxed);
        watcher.unpark();
        Self { bytes }
    }

    /// Keeps new requests from the memory, and waits for running work to give it up. Cancel safe.
    pub async fn wait_for(bytes: u64) -> Self {
        let claim = Self::at_once(bytes);
        if let Some((limit, _)) = PROCESS_LIMIT.get()
            && bytes >= LARGE_BYTES_MIN
        {
            let deadline_ms = limit.clock.monotonic_ms() + JOB_WAIT_MS;
            while !limit.usage().admits_job(bytes) && limit.clock.monotonic_ms() < deadline_ms {
                sleep_ms(RETRY_MS).await;
            }
        }
        claim
    }
}

impl Drop for JobClaim {
    fn drop(&mut self) {
        if let Some((limit, _)) = PROCESS_LIMIT.get() {
            limit.job_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        }
    }
}

struct MemoryLimit {
    limit_bytes: u64,
    clock: Arc<dyn Clock>,
    metrics: MemoryMetrics,
    claims: Mutex<Vec<Weak<Claim>>>,
    /// The sum of the claims of background jobs.
    job_bytes: AtomicU64,
    /// The cache's shrinkable memory at the last look.
    cache_bytes: AtomicU64,
}

/// Starts to hold the limit, for as long as the cache lives. Where the system reports no resident memory, only the allowance of a
/// computation is set. Errors: `Internal` if the thread cannot start.
pub fn enforce(
    budgets: &Budgets,
    cache: Weak<dyn ShrinkableCache>,
    clock: Arc<dyn Clock>,
    metrics: MemoryMetrics,
) -> Result<()> {
    metrics
        .limit_bytes
        .set(i64::try_from(budgets.limit_bytes).unwrap_or(i64::MAX));
    tracing::info!(bytes = budgets.limit_bytes, "memory limit");
    let available_bytes = memory::memory_bytes();
    if budgets.limit_bytes > available_bytes {
        tracing::warn!(
            available_bytes,
            "`memory.limit` is above the memory of the machine or container, which may kill the server: lower it, or set it to `0B`"
        );
    }
    for setting in budgets.oversized_settings() {
        tracing::warn!(
            setting,
            "background work may pass the memory limit: set this budget to `0B`, or raise `memory.limit`"
        );
    }
    allowance::set_max_bytes(budgets.body_bytes.max(policy::ALLOWANCE_BYTES_MIN));
    if memory::resident_bytes().is_none() {
        return Ok(());
    }
    let watcher = thread::Builder::new()
        .name("memory-limit".to_owned())
        .spawn(move || PROCESS_LIMIT.wait().0.watch(&cache))
        .map_err(|error| {
            Error::internal("cannot start the thread `memory-limit`").with_source(error)
        })?;
    let limit = MemoryLimit {
        limit_bytes: budgets.limit_bytes,
        clock,
        metrics,
        claims: Mutex::default(),
        job_bytes: AtomicU64::new(0),
        cache_bytes: AtomicU64::new(0),
    };
    PROCESS_LIMIT
        .set((limit, watcher.thread().clone()))
        .map_err(|_| Error::internal("the process has a memory limit already"))
}

/// Admits a large reservation for work that takes `total_bytes`, if the process has room for it. Errors: `Unavailable` with a retry delay.
pub(super) fn try_claim(bytes: u64, total_bytes: u64) -> Result<Option<Arc<Claim>>> {
    let Some((limit, watcher)) = PROCESS_LIMIT.get() else {
        return Ok(None);
    };
    // The work is under way, and so goes ahead of all that waits.
    let claim = limit.try_claim(bytes, total_bytes, watcher, Place::First);
    claim.map(Some).ok_or_else(|| limit.refusal())
}

/// Like `try_claim`, but waits up to `wait_ms` for room. Cancel safe.
pub(super) async fn claim(
    bytes: u64,
    total_bytes: u64,
    wait_ms: u64,
) -> Result<Option<Arc<Claim>>> {
    let Some((limit, watcher)) = PROCESS_LIMIT.get() else {
        return Ok(None);
    };
    let deadline_ms = limit.clock.monotonic_ms().saturating_add(wait_ms);
    let mut waiting_claim = None;
    loop {
        let place = waiting_claim.as_ref().map_or(Place::Last, Place::Of);
        if let Some(claim) = limit.try_claim(bytes, total_bytes, watcher, place) {
            return Ok(Some(claim));
        }
        if limit.clock.monotonic_ms() >= deadline_ms {
            return Err(limit.refusal());
        }
        if waiting_claim.is_none() {
            limit.metrics.waits_total.inc();
            waiting_claim =
                Some(limit.push_claim(&mut limit.claims.lock(), bytes, ClaimState::Waiting));
        }
        let _wait = Wait::Admission.begin();
        sleep_ms(RETRY_MS).await;
    }
}

/// A place among the reservations that wait for room.
#[derive(Clone, Copy)]
enum Place<'a> {
    First,
    Of(&'a Arc<Claim>),
    Last,
}

/// Sums up the granted claims, and those that wait ahead of `place`. Forgets the claims that have ended.
fn claimed_bytes(claims: &mut Vec<Weak<Claim>>, place: Place<'_>, now_ms: u64) -> u64 {
    let mut total_bytes = 0;
    claims.retain(|claim| {
        let Some(claim) = claim
            .upgrade()
            .filter(|claim| claim.is_in_reserve() || now_ms < claim.since_ms + CLAIM_MS)
        else {
            return false;
        };
        let is_ahead = match place {
            Place::First => false,
            Place::Of(own_claim) => claim.since_ms < own_claim.since_ms,
            Place::Last => true,
        };
        if claim.state == ClaimState::Granted || (claim.state == ClaimState::Waiting && is_ahead) {
            total_bytes += claim.bytes;
        }
        true
    });
    total_bytes
}

fn used_reserve_bytes(claims: &[Weak<Claim>]) -> u64 {
    let claims = claims.iter().filter_map(Weak::upgrade);
    claims
        .filter(|claim| claim.is_in_reserve())
        .map(|claim| claim.bytes)
        .sum()
}

impl MemoryLimit {
    fn usage(&self) -> Usage {
        let resident_bytes = memory::resident_bytes().unwrap_or_default();
        self.usage_with(resident_bytes, &mut self.claims.lock(), Place::First)
    }

    fn usage_with(
        &self,
        resident_bytes: u64,
        claims: &mut Vec<Weak<Claim>>,
        place: Place<'_>,
    ) -> Usage {
        Usage {
            limit_bytes: self.limit_bytes,
            resident_bytes,
            claimed_bytes: claimed_bytes(claims, place, self.clock.monotonic_ms()),
            job_bytes: self.job_bytes.load(Ordering::Relaxed),
            cache_bytes: self.cache_bytes.load(Ordering::Relaxed),
        }
    }

    fn try_claim(
        &self,
        bytes: u64,
        total_bytes: u64,
        watcher: &Thread,
        place: Place<'_>,
    ) -> Option<Arc<Claim>> {
        let resident_bytes = memory::resident_bytes().unwrap_or_default();
        let mut claims = self.claims.lock();
        let mut usage = self.usage_with(resident_bytes, &mut claims, place);
        usage.claimed_bytes += policy::counted_bytes(bytes, self.limit_bytes);
        if usage.excess_bytes() > 0 {
            watcher.unpark();
        }
        let state = if usage.has_room() {
            ClaimState::Granted
        } else if usage.fits_reserve(bytes, total_bytes, used_reserve_bytes(&claims)) {
            ClaimState::InReserve
        } else {
            return None;
        };
        Some(self.push_claim(&mut claims, bytes, state))
    }

    fn push_claim(
        &self,
        claims: &mut Vec<Weak<Claim>>,
        bytes: u64,
        state: ClaimState,
    ) -> Arc<Claim> {
        let claim = Arc::new(Claim {
            bytes: policy::counted_bytes(bytes, self.limit_bytes),
            since_ms: self.clock.monotonic_ms(),
            state,
        });
        claims.push(Arc::downgrade(&claim));
        claim
    }

    fn refusal(&self) -> Error {
        self.metrics.refusals_total.inc();
        let message = format!(
            "the server is near its memory limit of {} bytes, and has no room for a large request: try again, or raise `memory.limit`",
            self.limit_bytes
        );
        Error::unavailable(message).with_retry_after_ms(1_000)
    }

    fn measure(&self, cache: &dyn ShrinkableCache) -> Usage {
        self.cache_bytes
            .store(cache.shrinkable_bytes(), Ordering::Relaxed);
        self.usage()
    }

    fn watch(&self, cache: &Weak<dyn ShrinkableCache>) {
        let mut ceiling_bytes = u64::MAX;
        let mut changed_ms = 0;
        let mut purged_ms = 0;
        while let Some(cache) = cache.upgrade() {
            let mut usage = self.measure(&*cache);
            let now_ms = self.clock.monotonic_ms();
            let may_purge = now_ms >= purged_ms + PURGE_PAUSE_MS || usage.is_short();
            if usage.excess_bytes() > 0 && may_purge {
                // Freed memory is cheaper to give up than the cache.
                allocator::purge();
                purged_ms = now_ms;
                usage = self.measure(&*cache);
            }
            let new_ceiling_bytes =
                usage.cache_ceiling(ceiling_bytes, now_ms >= changed_ms + GROWTH_PAUSE_MS);
            if new_ceiling_bytes != ceiling_bytes {
                allocator::releasing_pages(|| cache.set_ceiling(new_ceiling_bytes));
                ceiling_bytes = new_ceiling_bytes;
                changed_ms = now_ms;
                allocator::purge();
                let earlier_cache_bytes = usage.cache_bytes;
                usage = self.measure(&*cache);
                let evicted_bytes = earlier_cache_bytes.saturating_sub(usage.cache_bytes);
                self.metrics.evicted_bytes_total.inc_by(evicted_bytes);
            }
            allowance::set_shortage(usage.is_short());
            drop(cache);
            thread::park_timeout(Duration::from_millis(usage.pause_ms()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_claim_holds_up_only_later_ones_and_every_claim_ends() {
        let claim = |bytes, since_ms, state| {
            Arc::new(Claim {
                bytes,
                since_ms,
                state,
            })
        };
        let held = [
            claim(1, 0, ClaimState::Waiting),
            claim(10, 1, ClaimState::Waiting),
            claim(100, 2, ClaimState::Granted),
        ];
        let in_reserve = claim(10_000, 0, ClaimState::InReserve);
        let mut claims = Vec::from_iter(held.iter().map(Arc::downgrade));
        claims.push(Arc::downgrade(&claim(1_000, 2, ClaimState::Granted)));
        claims.push(Arc::downgrade(&in_reserve));
        for (place, now_ms, expected) in [
            (Place::First, 2, 100),
            (Place::Of(&held[0]), 2, 100),
            (Place::Of(&held[1]), 2, 101),
            (Place::Last, 2, 111),
            (Place::Last, CLAIM_MS, 110),
            (Place::Last, CLAIM_MS + 2, 0),
        ] {
            assert_eq!(claimed_bytes(&mut claims, place, now_ms), expected);
            assert_eq!(used_reserve_bytes(&claims), 10_000);
        }
        drop(in_reserve);
        assert_eq!(claimed_bytes(&mut claims, Place::Last, CLAIM_MS + 2), 0);
        assert!(claims.is_empty());
    }
}
