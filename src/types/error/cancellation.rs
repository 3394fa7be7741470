//! The early end of a computation whose result nobody waits for.
//!
//! A cancelled computation unwinds at its next [`checkpoint`]. It never returns, so no partial result can be kept or cached, and
//! pure functions need neither a token nor an error for it.

use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

thread_local! {
    static CURRENT: RefCell<Option<Cancellation>> = const { RefCell::new(None) };
}

/// The signal that stops a computation. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Cancellation(Arc<AtomicBool>);

/// Cancels when it is dropped.
#[derive(Debug)]
pub struct CancelGuard(Cancellation);

impl Drop for CancelGuard {
    fn drop(&mut self) {
        self.0.0.store(true, Ordering::Relaxed);
    }
}

impl Cancellation {
    /// Returns the guard for whoever waits for the result.
    pub fn guard(&self) -> CancelGuard {
        CancelGuard(self.clone())
    }

    /// Runs `work` on this thread. Errors: the payload of its panic, or of its cancellation.
    pub fn run<T>(self, work: impl FnOnce() -> T) -> std::thread::Result<T> {
        let outer = CURRENT.replace(Some(self));
        let outcome = catch_unwind(AssertUnwindSafe(work));
        CURRENT.set(outer);
        outcome
    }
}

/// Ends the computation of this thread if it is cancelled, or has passed its [allowance](super::allowance). Belongs in each loop whose
/// length a request can multiply, where no shared state is half changed.
///
/// Does nothing outside [`Cancellation::run`] and an allowance, or in a program that aborts on a panic.
#[inline]
pub fn checkpoint() {
    let is_cancelled = |current: &Option<Cancellation>| {
        (current.as_ref()).is_some_and(|signal| signal.0.load(Ordering::Relaxed))
    };
    if !cfg!(panic = "unwind") {
        return;
    }
    super::allowance::check();
    if CURRENT.with_borrow(is_cancelled) {
        // Unlike a panic, this prints nothing.
        resume_unwind(Box::new("cancelled"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn computation_ends_at_the_first_checkpoint_after_its_guard_is_dropped() {
        let cancellation = Cancellation::default();
        let mut guard = Some(cancellation.guard());
        let mut n_steps = 0;
        let outcome = cancellation.run(|| {
            for step in 0..9 {
                checkpoint();
                n_steps += 1;
                guard.take_if(|_| step == 2);
            }
        });
        assert!(outcome.is_err());
        assert_eq!(n_steps, 3);
        // The thread's next computation is not affected.
        checkpoint();
    }
}
