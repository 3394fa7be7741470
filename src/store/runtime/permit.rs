//! Memory permits: callers reserve bytes before allocating, and shed load when the budget is exhausted.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::clock::{sleep_ms, within_ms};
use super::memory_limit::{self, Claim, LARGE_BYTES_MIN};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::types::lock::Mutex;

/// Bytes per semaphore unit. Counts are 32-bit, so one-byte units would cap a budget at 4 GiB.
const UNIT_BYTES: u64 = 4 << 10;

/// Retry delay suggested to rejected callers, milliseconds.
const RETRY_AFTER_MS: u64 = 1_000;

/// The spare room for small requests is the budget divided by this number.
const SPARE_DIVISOR: usize = 16;

/// Large bodies take turns once the budget divided by this number is in use.
const CROWDED_DIVISOR: usize = 4;
/// The turns that run at once may need the budget divided by this number.
const TURNS_DIVISOR: u32 = 2;
/// The longest wait for a turn, milliseconds. The turns ahead may belong to stalled senders.
const TURN_WAIT_MS: u64 = 10_000;

/// The time between two attempts of a reservation that lets others pass, milliseconds.
const ATTEMPT_PAUSE_MS: u64 = 10;
/// The longest wait of a response for room under the limit of the process, milliseconds. A refusal would waste the query's work.
const RESPONSE_ROOM_WAIT_MS: u64 = 10_000;

/// A byte budget, shared by clones. Reservations are served in FIFO order, so small ones cannot starve a large one. A large
/// one also needs room under the [limit of the process](super::memory_limit).
#[derive(Debug, Clone)]
pub struct MemoryBudget {
    purpose: &'static str,
    /// The whole budget, or the smallest of `shares`.
    total_units: u32,
    wait_ms: u64,
    /// The size from which a reservation needs room under the limit of the process.
    large_bytes: u64,
    units: Arc<Semaphore>,
    /// The shares that reservations count against too.
    shares: Vec<Arc<Semaphore>>,
    holder_shares: Arc<HolderShares>,
    /// Room beside the budget, so that large requests which fill the budget keep no small one out.
    spare_units: Arc<Semaphore>,
    may_use_spare: bool,
    /// The queue of large bodies. Each holder of a share has its own, and so delays no other holder.
    turns: Arc<Semaphore>,
}

/// The shares of a budget that are in use, by holder.
#[derive(Debug)]
struct HolderShares {
    budget_units: u32,
    shares: HolderSemaphores,
    turns: HolderSemaphores,
}

/// A semaphore for each holder with a request in flight.
#[derive(Debug, Default)]
struct HolderSemaphores(Mutex<BTreeMap<String, Weak<Semaphore>>>);

impl HolderSemaphores {
    fn get_or_create(&self, holder: &str, units: u32) -> Arc<Semaphore> {
        let mut semaphores = self.0.lock();
        let existing = semaphores.get(holder).and_then(Weak::upgrade);
        existing.unwrap_or_else(|| {
            semaphores.retain(|_, semaphore| semaphore.strong_count() > 0);
            let semaphore = Arc::new(Semaphore::new(units as usize));
            semaphores.insert(holder.to_owned(), Arc::downgrade(&semaphore));
            semaphore
        })
    }
}

/// A memory reservation, released on drop.
#[derive(Debug)]
#[must_use = "the bytes are released when the permit is dropped"]
pub struct Permit {
    bytes: u64,
    units: OwnedSemaphorePermit,
    shares: Vec<OwnedSemaphorePermit>,
    claim: Option<Arc<Claim>>,
}

/// A reservation that grows and shrinks with a buffer. Never waits, because it is resized on compute threads.
#[derive(Debug)]
pub struct Lease {
    budget: MemoryBudget,
    permit: Option<Permit>,
}

impl Lease {
    /// Creates an empty lease.
    pub fn new(budget: MemoryBudget) -> Self {
        Self {
            budget,
            permit: None,
        }
    }

    /// The largest size, bytes.
    pub fn capacity(&self) -> u64 {
        self.budget.total_bytes()
    }

    /// Sets the size. Errors: as [`MemoryBudget::try_reserve`], and the size is unchanged.
    pub fn resize(&mut self, bytes: u64) -> Result<()> {
        let Some(permit) = &mut self.permit else {
            self.permit = Some(self.budget.try_reserve(bytes, 0)?);
            return Ok(());
        };
        let held_bytes = permit.units.num_permits() as u64 * UNIT_BYTES;
        if bytes > held_bytes {
            let extra_permit = self.budget.try_reserve(bytes - held_bytes, held_bytes)?;
            permit.units.merge(extra_permit.units);
            for (share, extra_permit) in permit.shares.iter_mut().zip(extra_permit.shares) {
                share.merge(extra_permit);
            }
        }
        permit.keep(bytes);
        Ok(())
    }

    /// Hands over the reservation, which leaves the lease empty.
    pub fn take(&mut self) -> Option<Permit> {
        self.permit.take()
    }
}

impl Permit {
    /// The requested size, bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Releases all but `bytes`, which must be reserved and are in use by now.
    pub(super) fn keep(&mut self, bytes: u64) {
        let spare_units = self.units.num_permits() - bytes.div_ceil(UNIT_BYTES) as usize;
        for units in self.shares.iter_mut().chain([&mut self.units]) {
            drop(units.split(spare_units));
        }
        self.bytes = bytes;
        self.claim = None;
    }
}

impl MemoryBudget {
    /// Creates a budget of `total_bytes` (in 4 KiB steps, at most 16 TiB) for `purpose` (a plural noun for messages).
    /// Reservations wait at most `wait_ms` milliseconds.
    pub fn new(purpose: &'static str, total_bytes: u64, wait_ms: u64) -> Self {
        let max_units = u32::try_from(Semaphore::MAX_PERMITS).unwrap_or(u32::MAX);
        let total_units = u32::try_from(total_bytes / UNIT_BYTES)
            .unwrap_or(max_units)
            .min(max_units);
        Self {
            purpose,
            total_units,
            wait_ms,
            large_bytes: LARGE_BYTES_MIN,
            units: Arc::new(Semaphore::new(total_units as usize)),
            shares: Vec::new(),
            holder_shares: Arc::new(HolderShares {
                budget_units: total_units,
                shares: HolderSemaphores::default(),
                turns: HolderSemaphores::default(),
            }),
            spare_units: Arc::new(Semaphore::new(total_units as usize / SPARE_DIVISOR)),
            may_use_spare: false,
            turns: Arc::new(Semaphore::new((total_units / TURNS_DIVISOR) as usize)),
        }
    }

    /// Returns this budget for a small request, which takes spare room while the budget or a share is full. Not for a [`Lease`],
    /// whose permits must have one origin.
    #[must_use]
    pub fn for_small_request(self) -> Self {
        Self {
            may_use_spare: true,
            ..self
        }
    }

    /// Makes this a budget for the steps of work that was admitted already. They never wait for room under the limit of the process,
    /// since only their end frees the memory of that work.
    #[must_use]
    pub fn for_admitted_work(self) -> Self {
        Self {
            large_bytes: u64::MAX,
            ..self
        }
    }

    /// Returns this budget for a `holder`, all of whose reservations together may take `eighths` of the whole.
    pub fn share(&self, holder: &str, eighths: u32) -> Self {
        let holders = &self.holder_shares;
        let units = holders.budget_units / 8 * eighths.min(8);
        let share = holders.shares.get_or_create(holder, units);
        let mut budget = self.clone();
        budget.total_units = budget.total_units.min(units);
        budget.shares.push(share);
        budget.turns = holders.turns.get_or_create(holder, self.turn_units());
        budget
    }

    fn turn_units(&self) -> u32 {
        self.holder_shares.budget_units / TURNS_DIVISOR
    }

    /// Whether a large body should wait for its [turn](Self::wait_for_turn) before it reserves `bytes` more.
    pub fn is_crowded(&self, bytes: u64) -> bool {
        let budget_units = self.holder_shares.budget_units as usize;
        let used_units = budget_units - self.units.available_permits();
        used_units as u64 + bytes / UNIT_BYTES > (budget_units / CROWDED_DIVISOR) as u64
    }

    /// Waits for the turn of a request that reserves in steps, `expected_bytes` in all. Without turns, many such requests each
    /// hold a part of the budget, and none can finish. The permit holds no memory. Returns `None` after a long wait.
    pub async fn wait_for_turn(&self, expected_bytes: u64) -> Option<Permit> {
        let units = (expected_bytes / UNIT_BYTES).min(u64::from(self.turn_units())) as u32;
        let turn = Arc::clone(&self.turns).acquire_many_owned(units);
        Some(Permit {
            bytes: 0,
            units: within_ms(TURN_WAIT_MS, turn).await?.ok()?,
            shares: Vec::new(),
            claim: None,
        })
    }

    /// The largest reservation, bytes.
    pub fn total_bytes(&self) -> u64 {
        u64::from(self.total_units) * UNIT_BYTES
    }

    /// Reserves `bytes`, rounded up to 4 KiB, waiting if necessary.
    ///
    /// Errors: `TooLarge` above the whole budget, `Unavailable` with a retry delay on timeout. Cancel safe: nothing is reserved.
    pub async fn reserve(&self, bytes: u64) -> Result<Permit> {
        self.reserve_part(bytes, bytes).await
    }

    /// Like `reserve`, for one step of work that takes `total_bytes`, so that large work does not pass for small.
    pub async fn reserve_part(&self, bytes: u64, total_bytes: u64) -> Result<Permit> {
        let units = u32::try_from(bytes.div_ceil(UNIT_BYTES))
            .ok()
            .filter(|units| *units <= self.total_units)
            .ok_or_else(|| self.too_large_error(bytes))?;
        if self.may_use_spare
            && let Ok(permit) = self.try_take(bytes, 0)
        {
            return self.with_room(permit, total_bytes).await;
        }
        let acquire = async {
            // Shares come first, so that a holder above its share does not block the queue of the whole budget.
            let mut shares = Vec::new();
            for share in &self.shares {
                shares.push(Arc::clone(share).acquire_many_owned(units).await?);
            }
            let units = Arc::clone(&self.units).acquire_many_owned(units).await;
            units.map(|units| Permit {
                bytes,
                units,
                shares,
                claim: None,
            })
        };
        match within_ms(self.wait_ms, acquire).await {
            Some(Ok(permit)) => self.with_room(permit, total_bytes).await,
            Some(Err(_)) => Err(Error::internal(format!(
                "the memory for {} is closed",
                self.purpose
            ))),
            None => Err(self.exhausted_error(bytes, self.wait_ms)),
        }
    }

    /// Like `reserve`, for the text of a response. Lets later reservations pass while it waits for the budget: in the queue, a generous
    /// estimate would hold up every small request. Room under the limit comes first, so that the budget stays free during that wait.
    pub async fn reserve_response(&self, bytes: u64) -> Result<Permit> {
        let claim = self.claim(bytes, bytes, RESPONSE_ROOM_WAIT_MS).await?;
        let acquire = async {
            loop {
                match self.try_take(bytes, 0) {
                    Err(error) if error.kind() == ErrorKind::Unavailable => {
                        sleep_ms(ATTEMPT_PAUSE_MS).await
                    }
                    outcome => return outcome,
                }
            }
        };
        let permit = within_ms(self.wait_ms, acquire).await;
        let permit = permit.ok_or_else(|| self.exhausted_error(bytes, self.wait_ms))??;
        Ok(Permit { claim, ..permit })
    }

    async fn with_room(&self, permit: Permit, total_bytes: u64) -> Result<Permit> {
        let claim = self.claim(permit.bytes, total_bytes, self.wait_ms).await?;
        Ok(Permit { claim, ..permit })
    }

    /// Waits for room under the limit of the process, if the reservation is large.
    async fn claim(
        &self,
        bytes: u64,
        total_bytes: u64,
        wait_ms: u64,
    ) -> Result<Option<Arc<Claim>>> {
        if bytes < self.large_bytes {
            return Ok(None);
        }
        Box::pin(memory_limit::claim(bytes, total_bytes, wait_ms)).await
    }

    /// Like `reserve`, but clamps `bytes` to the whole budget, so that an estimate is never rejected as too large.
    pub async fn reserve_clamped(&self, bytes: u64) -> Result<Permit> {
        self.reserve(bytes.min(self.total_bytes())).await
    }

    /// Reserves `bytes` without waiting, for a caller that already holds `held_bytes` bytes.
    ///
    /// Errors: `TooLarge` if their sum exceeds the whole budget, `Unavailable` with a retry delay if it is exhausted.
    pub fn try_reserve(&self, bytes: u64, held_bytes: u64) -> Result<Permit> {
        let mut permit = self.try_take(bytes, held_bytes)?;
        if bytes + held_bytes >= self.large_bytes {
            let claim = memory_limit::try_claim(bytes, bytes + held_bytes)?;
            // A holder that grows allocates each step at once.
            permit.claim = claim.filter(|claim| held_bytes == 0 || claim.is_in_reserve());
        }
        Ok(permit)
    }

    /// Takes `bytes` from the budget alone. Errors: as `try_reserve`.
    fn try_take(&self, bytes: u64, held_bytes: u64) -> Result<Permit> {
        let needed_bytes = bytes.saturating_add(held_bytes);
        if needed_bytes.div_ceil(UNIT_BYTES) > u64::from(self.total_units) {
            return Err(self.too_large_error(needed_bytes));
        }
        let units = u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX);
        let acquire = |semaphore: &Arc<Semaphore>| {
            let permit = Arc::clone(semaphore).try_acquire_many_owned(units);
            permit.map_err(|_| self.exhausted_error(bytes, 0))
        };
        let take = |shares: &[Arc<Semaphore>], pool| {
            Ok(Permit {
                bytes,
                claim: None,
                shares: shares.iter().map(acquire).collect::<Result<_>>()?,
                units: acquire(pool)?,
            })
        };
        match take(&self.shares, &self.units) {
            Err(_) if self.may_use_spare => take(&[], &self.spare_units),
            outcome => outcome,
        }
    }

    /// Bytes currently free. For metrics only.
    pub fn free_bytes(&self) -> u64 {
        self.units.available_permits() as u64 * UNIT_BYTES
    }

    fn too_large_error(&self, bytes: u64) -> Error {
        let total_bytes = self.total_bytes();
        let message = format!(
            "memory for {} is smaller than the request: expected at most {total_bytes} bytes, found {bytes}",
            self.purpose
        );
        Error::new(ErrorKind::TooLarge, Code::TooLarge, message)
    }

    fn exhausted_error(&self, bytes: u64, wait_ms: u64) -> Error {
        Error::unavailable(format!(
            "memory for {} is exhausted: could not reserve {bytes} bytes within {wait_ms} ms",
            self.purpose
        ))
        .with_retry_after_ms(RETRY_AFTER_MS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEVER_MS: u64 = 3_600_000;

    #[tokio::test]
    async fn dropped_permit_returns_its_bytes_to_the_memory_budget() {
        let budget = MemoryBudget::new("bodies", 8 << 10, 1);
        let permit = budget.reserve(4_097).await.expect("fits");
        assert_eq!((permit.bytes(), budget.free_bytes()), (4_097, 0));
        drop(permit);
        assert_eq!(budget.free_bytes(), 8 << 10);
    }

    #[tokio::test]
    async fn reservation_over_the_whole_memory_budget_fails_as_too_large() {
        let budget = MemoryBudget::new("bodies", 8 << 10, NEVER_MS);
        for bytes in [(8 << 10) + 1, u64::MAX] {
            let error = budget.reserve(bytes).await.expect_err("larger than all");
            assert_eq!(error.kind(), ErrorKind::TooLarge);
        }
        assert!(budget.reserve(8 << 10).await.is_ok());
    }

    #[tokio::test]
    async fn clamped_reservation_over_the_budget_takes_the_whole_budget() {
        let budget = MemoryBudget::new("rows", 8 << 10, NEVER_MS);
        let permit = budget.reserve_clamped(u64::MAX).await.expect("all of it");
        assert_eq!((permit.bytes(), budget.free_bytes()), (8 << 10, 0));
    }

    #[tokio::test]
    async fn reservation_from_an_exhausted_budget_fails_as_unavailable_with_retry_after() {
        let budget = MemoryBudget::new("bodies", 8 << 10, 1);
        let _held = budget.reserve(5 << 10).await.expect("fits");
        let error = budget.reserve(1).await.expect_err("nothing is free");
        assert_eq!(error.kind(), ErrorKind::Unavailable);
        assert_eq!(error.retry_after_ms(), Some(RETRY_AFTER_MS));
        assert!(error.message().contains("bodies"), "{}", error.message());
    }

    #[tokio::test]
    async fn small_requests_take_a_sixteenth_beside_a_full_budget_or_share() {
        let whole_budget = MemoryBudget::new("bodies", 128 << 10, 1);
        for budget in [whole_budget.share("a key", 4), whole_budget] {
            let _large = budget.reserve(budget.total_bytes()).await.expect("fits");
            let small = budget.clone().for_small_request();
            let _body = small.reserve(4 << 10).await.expect("spare room");
            let _parsed = small.try_reserve(4 << 10, 4 << 10).expect("spare room");
            for refusal in [small.reserve(1).await, budget.reserve(1).await] {
                assert_eq!(refusal.expect_err("full").kind(), ErrorKind::Unavailable);
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_turn_delays_only_its_holder_and_only_for_a_while() {
        let budget = MemoryBudget::new("bodies", 128 << 10, 1);
        let stalled = budget.share("a", 6).wait_for_turn(u64::MAX).await;
        assert!(stalled.is_some());
        assert!(budget.share("b", 6).wait_for_turn(u64::MAX).await.is_some());
        assert!(budget.share("a", 6).wait_for_turn(8 << 10).await.is_none());
        drop(stalled);
        assert!(budget.share("a", 6).wait_for_turn(8 << 10).await.is_some());
    }

    #[tokio::test]
    async fn memory_reservation_waits_until_another_permit_is_dropped() {
        let budget = MemoryBudget::new("bodies", 4 << 10, NEVER_MS);
        let held_permit = budget.reserve(1).await.expect("fits");
        let mut reservation = Box::pin(budget.reserve(1));
        assert!(futures::poll!(reservation.as_mut()).is_pending());
        drop(held_permit);
        assert_eq!(reservation.await.expect("came free").bytes(), 1);
    }

    #[tokio::test]
    async fn small_reservations_pass_a_waiting_response() {
        let budget = MemoryBudget::new("bodies", 16 << 10, NEVER_MS);
        let held_permit = budget.reserve(8 << 10).await.expect("fits");
        let mut reservation = Box::pin(budget.reserve_response(12 << 10));
        assert!(futures::poll!(reservation.as_mut()).is_pending());
        assert!(budget.try_reserve(1, 0).is_ok());
        drop(held_permit);
        assert_eq!(reservation.await.expect("came free").bytes(), 12 << 10);
    }

    #[tokio::test]
    async fn memory_reservation_cancelled_while_waiting_leaks_no_bytes() {
        let budget = MemoryBudget::new("bodies", 4 << 10, NEVER_MS);
        let held_permit = budget.reserve(1).await.expect("fits");
        {
            let mut reservation = Box::pin(budget.reserve(1));
            assert!(futures::poll!(reservation.as_mut()).is_pending());
        }
        drop(held_permit);
        assert_eq!(budget.free_bytes(), 4 << 10);
    }

    #[tokio::test]
    async fn budget_above_four_gib_does_not_overflow() {
        let budget = MemoryBudget::new("tails", 64 << 30, 1);
        let _held = budget.reserve(63 << 30).await.expect("fits");
        assert_eq!(budget.free_bytes(), 1 << 30);
    }
}
