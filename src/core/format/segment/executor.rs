//! The caller's means to run two steps of sealing at once. This crate has no threads of its own.

use std::ops::Range;

use crate::vector::executor::RangeExecutor;

/// An executor of two closures, which may run them in parallel.
pub trait PairExecutor: Sync {
    /// Calls each closure once, `local` on this thread, and returns when both have returned.
    fn join(&self, portable: &mut (dyn FnMut() + Send), local: &mut dyn FnMut());
}

/// Runs both closures on this thread.
#[derive(Debug)]
pub struct InlineExecutor;

impl PairExecutor for InlineExecutor {
    fn join(&self, portable: &mut (dyn FnMut() + Send), local: &mut dyn FnMut()) {
        local();
        portable();
    }
}

/// Runs two closures on an executor, and returns their results.
pub(super) fn join<A: Send, B>(
    executor: &dyn PairExecutor,
    portable: impl Fn() -> A + Sync,
    local: impl Fn() -> B,
) -> (A, B) {
    let mut portable_result = None;
    let mut local_result = None;
    executor.join(&mut || portable_result = Some(portable()), &mut || {
        local_result = Some(local())
    });
    portable_result
        .zip(local_result)
        .expect("an executor calls both closures")
}

/// Processes a range as two halves.
pub(super) struct Halves<'a>(pub(super) &'a dyn PairExecutor);

impl RangeExecutor for Halves<'_> {
    fn run<T: Send>(&self, end: usize, work: impl Fn(Range<usize>) -> T + Sync) -> Vec<T> {
        let midpoint = end / 2;
        let (last, first) = join(self.0, || work(midpoint..end), || work(0..midpoint));
        vec![first, last]
    }
}
