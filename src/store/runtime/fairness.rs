//! Fair shares of the CPU: a tenant that uses far more than others computes only on cores that they leave idle.
//!
//! A tenant that is alone is never demoted. A demoted one that gets little CPU soon counts as light, so it does not starve.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use tokio::sync::Semaphore;

use crate::types::lock::Mutex;

/// Interval between reviews of all tenants, milliseconds.
const REVIEW_INTERVAL_MS: u64 = 100;
/// Time constant of the moving average of a tenant's load.
const LOAD_TIME_CONSTANT_MS: f64 = 500.0;
/// Time after its last request for which a tenant is protected.
const TENANT_IDLE_MS: u64 = 30_000;
/// The load, in cores, below which no tenant is demoted.
const DEMOTION_CORES_MIN: f64 = 0.25;
/// The CPU time charged for a request's work on the event loop, microseconds.
const REQUEST_CPU_US: u64 = 100;

tokio::task_local! {
    static CURRENT: Option<CpuShare>;
}

/// A tenant's account of CPU time, shared by its requests.
#[derive(Debug, Clone, Default)]
pub struct CpuShare(Arc<ShareState>);

#[derive(Debug, Default)]
struct ShareState {
    /// CPU time since the last review.
    used_us: AtomicU64,
    is_demoted: AtomicBool,
    seats: [Seat; 4],
}

/// The lanes of the compute pool in which one tenant cannot shut out another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FairLane {
    Queries,
    MediumQueries,
    LongQueries,
    Writes,
}

/// A tenant's part in one lane.
#[derive(Debug)]
pub(super) struct Seat {
    /// Changes under the lock of the lane's queue.
    pub(super) n_running_jobs: AtomicUsize,
    /// A place in the queue that no other tenant can take.
    pub(super) own_queue_place: Arc<Semaphore>,
}

impl Default for Seat {
    fn default() -> Self {
        Self {
            n_running_jobs: AtomicUsize::new(0),
            own_queue_place: Arc::new(Semaphore::new(1)),
        }
    }
}

impl CpuShare {
    /// Runs a future so that its jobs on the compute pool are charged to `share`.
    pub fn scope<F: Future>(share: Option<Self>, future: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(share, future)
    }

    /// Passes the current share on to a future that will run on another task.
    pub fn inherit<F: Future>(future: F) -> impl Future<Output = F::Output> {
        Self::scope(Self::current(), future)
    }

    pub(super) fn current() -> Option<Self> {
        CURRENT.try_with(Clone::clone).ok().flatten()
    }

    pub(super) fn is_demoted(&self) -> bool {
        self.0.is_demoted.load(Ordering::Relaxed)
    }

    pub(super) fn seat(&self, lane: FairLane) -> &Seat {
        &self.0.seats[lane as usize]
    }

    pub(super) fn charge(&self, cpu_us: u64) {
        self.0.used_us.fetch_add(cpu_us, Ordering::Relaxed);
    }
}

/// The shares of the tenants that are active on a node.
#[derive(Debug, Default)]
pub struct Fairness(Mutex<Tenants>);

#[derive(Debug, Default)]
struct Tenants {
    by_key: BTreeMap<u64, Tenant>,
    last_review_ms: u64,
}

#[derive(Debug, Default)]
struct Tenant {
    share: CpuShare,
    /// The moving average of its load.
    cores: f64,
    last_request_ms: u64,
}

impl Fairness {
    /// Returns the share for a request of the tenant `key`, at the monotonic time `now_ms`.
    pub fn share(&self, key: u64, now_ms: u64) -> CpuShare {
        let mut tenants = self.0.lock();
        let tenant = tenants.by_key.entry(key).or_default();
        tenant.last_request_ms = now_ms;
        let share = tenant.share.clone();
        if now_ms >= tenants.last_review_ms + REVIEW_INTERVAL_MS {
            tenants.review(now_ms);
        }
        share.charge(REQUEST_CPU_US);
        share
    }
}

impl Tenants {
    fn review(&mut self, now_ms: u64) {
        let elapsed_ms = (now_ms - std::mem::replace(&mut self.last_review_ms, now_ms)) as f64;
        let decay = (-elapsed_ms / LOAD_TIME_CONSTANT_MS).exp();
        let (mut min_cores, mut max_cores) = (f64::MAX, 0.0_f64);
        self.by_key.retain(|_, tenant| {
            let is_running = Arc::strong_count(&tenant.share.0) > 1;
            if !is_running && now_ms >= tenant.last_request_ms + TENANT_IDLE_MS {
                return false;
            }
            let used_ms = tenant.share.0.used_us.swap(0, Ordering::Relaxed) as f64 / 1e3;
            tenant.cores = decay * tenant.cores + (1.0 - decay) * used_ms / elapsed_ms;
            (min_cores, max_cores) = (min_cores.min(tenant.cores), max_cores.max(tenant.cores));
            true
        });
        let demotion_cores = DEMOTION_CORES_MIN.max(2.0 * min_cores).max(max_cores / 2.0);
        for tenant in self.by_key.values() {
            tenant
                .share
                .0
                .is_demoted
                .store(tenant.cores > demotion_cores, Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lets each tenant use its number of cores for `seconds`, and tells which are demoted.
    fn run(fairness: &Fairness, now_ms: &mut u64, seconds: u64, cores: &[f64]) -> Vec<bool> {
        for _ in 0..10 * seconds {
            *now_ms += 100;
            for (key, cores) in (0..).zip(cores) {
                fairness.share(key, *now_ms).charge((cores * 1e5) as u64);
            }
        }
        (0..cores.len() as u64)
            .map(|key| fairness.share(key, *now_ms).is_demoted())
            .collect()
    }

    #[test]
    fn tenants_with_the_most_cpu_load_are_demoted_only_if_a_lighter_one_is_active() {
        for (cores, expected) in [
            (&[2.0][..], &[false][..]),
            (&[2.0, 0.0], &[true, false]),
            (&[1.0, 0.9], &[false, false]),
            (&[0.2, 0.0], &[false, false]),
            (&[1.6, 0.4, 0.0], &[true, false, false]),
            (&[1.0, 0.9, 0.0], &[true, true, false]),
        ] {
            assert_eq!(
                run(&Fairness::default(), &mut 0, 2, cores),
                expected,
                "{cores:?}"
            );
        }
    }

    #[test]
    fn cpu_demotion_ends_when_the_tenants_load_drops_or_other_tenants_go_idle() {
        let (fairness, now_ms) = (Fairness::default(), &mut 0);
        assert_eq!(run(&fairness, now_ms, 1, &[2.0, 0.0]), [true, false]);
        assert_eq!(run(&fairness, now_ms, 2, &[0.01, 0.0]), [false, false]);
        assert_eq!(run(&fairness, now_ms, 29, &[2.0]), [true]);
        assert_eq!(run(&fairness, now_ms, 2, &[2.0]), [false]);
        assert_eq!(fairness.0.lock().by_key.len(), 1);
    }
}
