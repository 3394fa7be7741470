//! Decides when something that searches read piece by piece is worth loading whole.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

/// Maximum number of times that loads without a result double the threshold.
const DOUBLINGS_MAX: u32 = 10;

/// Counts piecemeal reads until they have cost about as much as a load.
#[derive(Debug, Default)]
pub(super) struct LoadTrigger {
    amount: AtomicU64,
    doublings: AtomicU32,
    is_loading: AtomicBool,
}

/// The exclusive right to load. Dropping it starts the count again; a load that failed or did not fit is tried less often.
#[derive(Debug)]
pub struct DueLoad {
    trigger: Arc<LoadTrigger>,
    is_resident: bool,
}

impl LoadTrigger {
    /// Adds `amount`, and returns the load if the total has reached `threshold` and none is running.
    pub(super) fn add(self: &Arc<Self>, amount: u64, threshold: u64) -> Option<DueLoad> {
        let total = self.amount.fetch_add(amount, Ordering::Relaxed) + amount;
        if total >> self.doublings.load(Ordering::Relaxed) < threshold {
            return None;
        }
        self.begin_load()
    }

    /// Returns the load whether or not it is due, unless one is running.
    pub(super) fn begin_load(self: &Arc<Self>) -> Option<DueLoad> {
        let is_running = self.is_loading.swap(true, Ordering::AcqRel);
        (!is_running).then(|| DueLoad {
            trigger: Arc::clone(self),
            is_resident: false,
        })
    }

    /// Whether any read has been counted since the data was last resident.
    pub(super) fn has_counted(&self) -> bool {
        self.amount.load(Ordering::Relaxed) > 0 || self.doublings.load(Ordering::Relaxed) > 0
    }
}

impl DueLoad {
    /// Ends the load.
    pub(super) fn finish(mut self, is_resident: bool) {
        self.is_resident = is_resident;
    }
}

impl Drop for DueLoad {
    fn drop(&mut self) {
        let trigger = &self.trigger;
        let doublings = if self.is_resident {
            0
        } else {
            DOUBLINGS_MAX.min(trigger.doublings.load(Ordering::Relaxed) + 1)
        };
        trigger.doublings.store(doublings, Ordering::Relaxed);
        trigger.amount.store(0, Ordering::Relaxed);
        trigger.is_loading.store(false, Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn load_trigger_fires_once_at_its_threshold_and_doubles_it_if_nothing_fits() {
        let trigger = Arc::<LoadTrigger>::default();
        for (threshold, is_resident) in [(10, false), (20, false), (40, true), (10, true)] {
            assert!(trigger.add(threshold - 1, 10).is_none());
            let load = trigger.add(1, 10).expect("due");
            assert!(trigger.add(1_000, 10).is_none());
            load.finish(is_resident);
        }
    }
}
