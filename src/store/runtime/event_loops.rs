//! Per-core event loops for connections.

use std::cell::OnceCell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;

use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::block_in_place;

use super::clock::sleep_ms;
use super::compute::n_cores;
use crate::error::{Error, Result};

/// Period of each loop's standing timer, milliseconds. Shorter than request timeouts, because tokio makes a system call
/// to wake the loop whenever a new timer becomes the earliest.
const STANDING_TIMER_MS: u64 = 5_000;

thread_local! {
    /// On the threads of an event loop: the runtime that started the loops, if any.
    static MAIN_RUNTIME: OnceCell<Option<Handle>> = const { OnceCell::new() };
}

/// Single-threaded event loops, each serving its own share of the connections.
///
/// The workers of a runtime share one I/O driver, polled by the last worker to park. While that worker handles a
/// request, new requests go unnoticed, so two clients get little more throughput than one.
///
/// Dropping the loops cancels their tasks. The default has no loops and leaves connections on the current runtime.
#[derive(Debug, Default)]
pub struct EventLoops(Vec<EventLoop>);

#[derive(Debug)]
struct EventLoop {
    runtime: Runtime,
    /// Reference count: one for the loop plus one per connection.
    connection_token: Arc<()>,
}

/// Assignment of a connection to an event loop, held while the connection is open.
#[derive(Debug)]
pub struct Assignment {
    /// Runtime of the connection.
    pub runtime: Handle,
    _connection_token: Option<Arc<()>>,
}

impl EventLoops {
    /// Starts `n_loops` loops; 0 means one per core. Errors: `Internal` if a thread cannot start.
    pub fn start(n_loops: usize) -> Result<Self> {
        let n_loops = match n_loops {
            0 => n_cores(),
            n => n,
        };
        let main_runtime = Handle::try_current().ok();
        let start_loop = |_| {
            let main_runtime = main_runtime.clone();
            let mark_thread = move || {
                MAIN_RUNTIME.with(|cell| {
                    cell.get_or_init(|| main_runtime.clone());
                });
            };
            let runtime = Builder::new_multi_thread()
                .worker_threads(1)
                .thread_name("connections")
                .on_thread_start(mark_thread)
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
            let connection_token = Arc::default();
            Ok(EventLoop {
                runtime,
                connection_token,
            })
        };
        Ok(Self((0..n_loops).map(start_loop).collect::<Result<_>>()?))
    }

    /// Assigns a connection to the least loaded loop.
    ///
    /// # Panics
    /// If there are no loops and no current runtime.
    pub fn assign(&self) -> Assignment {
        let least_loaded_loop = self
            .0
            .iter()
            .min_by_key(|event_loop| Arc::strong_count(&event_loop.connection_token));
        Assignment {
            runtime: least_loaded_loop.map_or_else(Handle::current, |event_loop| {
                event_loop.runtime.handle().clone()
            }),
            _connection_token: least_loaded_loop
                .map(|event_loop| Arc::clone(&event_loop.connection_token)),
        }
    }
}

impl Drop for EventLoops {
    fn drop(&mut self) {
        for event_loop in self.0.drain(..) {
            // A blocking shutdown is not allowed in an async context.
            event_loop.runtime.shutdown_background();
        }
    }
}

/// The runtime for work that no connection should wait for: the current one, unless that is an event loop.
///
/// # Panics
/// If there is no current runtime.
pub(super) fn background_runtime() -> Handle {
    let main_runtime = MAIN_RUNTIME.with(|cell| cell.get().cloned().flatten());
    main_runtime.unwrap_or_else(Handle::current)
}

/// Awaits a library's future that may compute for long in one poll. On an event loop, another thread serves the connections
/// meanwhile. Cancel safe if the future is.
pub async fn with_blocking_polls<F: Future>(future: F) -> F::Output {
    let mut future = pin!(future);
    poll_fn(|context| {
        if MAIN_RUNTIME.with(|cell| cell.get().is_some()) {
            block_in_place(|| future.as_mut().poll(context))
        } else {
            future.as_mut().poll(context)
        }
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_connection_goes_to_the_event_loop_with_the_fewest_open_connections() {
        let loops = EventLoops::start(3).expect("threads start");
        let counts = || {
            let count_connections =
                |event_loop: &EventLoop| Arc::strong_count(&event_loop.connection_token) - 1;
            loops
                .0
                .iter()
                .map(count_connections)
                .collect::<Vec<usize>>()
        };
        let mut connections: Vec<Assignment> = (0..7).map(|_| loops.assign()).collect();
        assert_eq!(counts(), [3, 2, 2]);
        // Close the second loop's connections.
        connections.remove(4);
        connections.remove(1);
        assert_eq!(counts(), [3, 0, 2]);
        connections.push(loops.assign());
        assert_eq!(counts(), [3, 1, 2]);
    }

    #[tokio::test]
    async fn connections_use_the_current_runtime_without_event_loops() {
        let assignment = EventLoops::default().assign();
        assert_eq!(assignment.runtime.id(), Handle::current().id());
    }

    #[tokio::test]
    async fn other_tasks_of_an_event_loop_run_during_a_blocking_poll() {
        let event_loops = EventLoops::start(1).expect("a thread starts");
        let runtime = event_loops.assign().runtime;
        let (begin, begun) = std::sync::mpsc::channel();
        let (release, released) = std::sync::mpsc::channel();
        let long_poll = runtime.spawn(with_blocking_polls(async move {
            begin.send(()).expect("the test listens");
            released.recv().expect("the other task runs");
        }));
        begun.recv().expect("the poll begins");
        runtime.spawn(async move { release.send(()) });
        long_poll.await.expect("no panic");
    }
}
