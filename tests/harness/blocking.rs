//! Keeps a simulation deterministic while it uses a real directory, whose operations run on Tokio's blocking pool.
//!
//! The pool has one thread, which lives only until its queue is empty. It takes its turn when all tasks are idle, and they wait for its
//! end. So operations complete in the order of their start, and never while a task runs.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Barrier};
use std::time::Duration;

use tokio::runtime::Builder;

pub(crate) struct BlockingTurns {
    is_thread_waiting: AtomicBool,
    /// Both threads meet here at the start and at the end of a turn.
    barrier: Barrier,
}

/// A guard that gives a waiting thread its turn, without which the runtime could not be dropped.
pub(crate) struct LastTurn(Arc<BlockingTurns>);

impl BlockingTurns {
    pub(crate) fn install(builder: &mut Builder) -> Arc<Self> {
        let turns = Arc::new(Self {
            is_thread_waiting: AtomicBool::new(false),
            barrier: Barrier::new(2),
        });
        let [at_spawn, at_start, at_stop, at_park] = [(); 4].map(|()| Arc::clone(&turns));
        builder
            .max_blocking_threads(1)
            .thread_keep_alive(Duration::ZERO)
            // The only hook that runs on the spawning thread, before the new one exists.
            .thread_name_fn(move || {
                at_spawn.is_thread_waiting.store(true, Ordering::SeqCst);
                "blocking".to_owned()
            })
            .on_thread_start(move || at_start.meet())
            .on_thread_stop(move || at_stop.meet())
            .on_thread_park(move || at_park.give_turn());
        turns
    }

    pub(crate) fn last_turn(self: Arc<Self>) -> LastTurn {
        LastTurn(self)
    }

    fn meet(&self) {
        self.barrier.wait();
    }

    fn give_turn(&self) {
        if self.is_thread_waiting.swap(false, Ordering::SeqCst) {
            self.meet();
            self.meet();
        }
    }
}

impl Drop for LastTurn {
    fn drop(&mut self) {
        self.0.give_turn();
    }
}
