//! The second thread with which a segment is sealed or indexed.

use std::panic::resume_unwind;
use std::thread;

use crate::format::segment::PairExecutor;

/// Runs one closure on a new thread, which inherits the caller's priority; both on the caller's if none can be spawned.
#[derive(Debug)]
pub(crate) struct TwoThreadExecutor;

impl PairExecutor for TwoThreadExecutor {
    fn join(&self, portable: &mut (dyn FnMut() + Send), local: &mut dyn FnMut()) {
        let was_spawned = thread::scope(|scope| {
            let thread = thread::Builder::new().name("codes".to_owned());
            let thread = thread.spawn_scoped(scope, &mut *portable);
            local();
            let Ok(thread) = thread else {
                return false;
            };
            thread.join().unwrap_or_else(|panic| resume_unwind(panic));
            true
        });
        if !was_spawned {
            portable();
        }
    }
}
