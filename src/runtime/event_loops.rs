//! Event loops for connections, one a core.

use std::sync::Arc;

use tokio::runtime::{Builder, Handle, Runtime};

use super::clock::sleep_ms;
use super::compute::n_cores;
use crate::error::{Error, Result};

/// Period of a timer that each loop always has, milliseconds; below the time limits of requests. Tokio wakes a loop by a system call
/// for every new timer that is its earliest.
const STANDING_TIMER_MS: u64 = 5_000;

/// Event loops that connections are spread over: threads that each wait for requests of their own connections.
///
/// The workers of one runtime have a single event loop, which the last of them to fall asleep waits on. While that one answers a
/// request, nobody learns of the next, and two clients get little more than one.
///
/// Dropping them ends what runs on them. None at all, the default, leave connections to the runtime that serves.
#[derive(Debug, Default)]
pub struct EventLoops(Vec<EventLoop>);

#[derive(Debug)]
struct EventLoop {
    runtime: Runtime,
    /// Counted here, and once for each connection.
    open: Arc<()>,
}

/// Assignment of a connection to an event loop, held while the connection is open.
#[derive(Debug)]
pub struct Assignment {
    /// Runtime of the connection.
    pub runtime: Handle,
    _open: Option<Arc<()>>,
}

impl EventLoops {
    /// Starts `n_loops` of them; 0 means one per core. Errors: `Internal` where a thread cannot start.
    pub fn start(n_loops: usize) -> Result<Self> {
        let n_loops = match n_loops {
            0 => n_cores(),
            n => n,
        };
        let start = |_| {
            let runtime = Builder::new_multi_thread()
                .worker_threads(1)
                .thread_name("connections")
                .enable_all()
                .build()
                .map_err(|error| {
                    Error::internal("cannot start an event loop").with_source(error)
                })?;
            runtime.spawn(async {
                loop {
                    sleep_ms(STANDING_TIMER_MS).await;
                }
            });
            let open = Arc::default();
            Ok(EventLoop { runtime, open })
        };
        Ok(Self((0..n_loops).map(start).collect::<Result<_>>()?))
    }

    /// Assigns a connection to the loop that has the fewest.
    ///
    /// # Panics
    /// Outside of a runtime, where there are no loops.
    pub fn assign(&self) -> Assignment {
        let fewest = self.0.iter().min_by_key(|one| Arc::strong_count(&one.open));
        Assignment {
            runtime: fewest.map_or_else(Handle::current, |one| one.runtime.handle().clone()),
            _open: fewest.map(|one| Arc::clone(&one.open)),
        }
    }
}

impl Drop for EventLoops {
    fn drop(&mut self) {
        for one in self.0.drain(..) {
            // Waiting for its threads is not allowed where futures run.
            one.runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_are_spread_evenly_over_loops_also_once_some_have_ended() {
        let loops = EventLoops::start(3).expect("threads start");
        let counts = || {
            let open = |one: &EventLoop| Arc::strong_count(&one.open) - 1;
            loops.0.iter().map(open).collect::<Vec<usize>>()
        };
        let mut open: Vec<Assignment> = (0..7).map(|_| loops.assign()).collect();
        assert_eq!(counts(), [3, 2, 2]);
        // Those of the second loop.
        open.remove(4);
        open.remove(1);
        assert_eq!(counts(), [3, 0, 2]);
        open.push(loops.assign());
        assert_eq!(counts(), [3, 1, 2]);
    }

    #[tokio::test]
    async fn connections_stay_on_the_runtime_that_serves_where_there_are_no_loops() {
        let assigned = EventLoops::default().assign();
        assert_eq!(assigned.runtime.id(), Handle::current().id());
    }
}
