//! Flushes while a failpoint is armed, and after it has fired.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use super::stage::{InitialState, NAMESPACE, Stages, named};
use crate::client::Client;
use crate::kills::audit;
use crate::server::{Process, Server};
use elacsym_engine::runtime::failpoint::VARIABLE;

/// Eager truncation, short claim expiry, continuous merges and immediate collection of their inputs.
pub(super) const FLUSHING: [&str; 7] = [
    "retention.history_ms=0",
    "flush.keep_blocks=0",
    "flush.claim_patience_ms=200",
    "compaction.fan_in=2",
    "compaction.max_segments=2",
    "compaction.dead_rows=1",
    "gc.interval_ms=0",
];
/// An id outside all journals, so that there is always something to flush.
const SPARE_ID: u64 = 1_000_000;
/// Flushes after which nothing of a truncated block is left.
const FLUSHES_TO_CLEAN: u64 = 3;

/// Requests flushes from one server until stopped.
#[derive(Debug)]
pub(super) struct Flusher {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<Result<(), String>>>,
}

impl Flusher {
    pub(super) fn start(url: &str) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let client = Client::new(url, NAMESPACE);
        let stopped = Arc::clone(&stop);
        let thread = thread::spawn(move || flush_until(&client, &stopped));
        let thread = Some(thread);
        Self { stop, thread }
    }

    /// Stops flushing. Every response must have been 200 or 503, unless the server dies.
    pub(super) fn stop(mut self, dies: bool) {
        self.stop.store(true, Ordering::SeqCst);
        let thread = self.thread.take().expect("stopped once");
        match thread.join().expect("a flusher") {
            Ok(()) => {}
            Err(error) => assert!(dies, "unanswered by a living server: {error}"),
        }
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
    }
}

fn flush_until(client: &Client, stop: &AtomicBool) -> Result<(), String> {
    let mut value = 0;
    while !stop.load(Ordering::SeqCst) {
        value += 1;
        let written = client.try_write(&crate::client::upsert_body(&[(SPARE_ID, value)]));
        let flushed = written.and_then(|_| client.try_flush());
        let flushed = flushed.map_err(|error| error.to_string())?;
        assert!(matches!(flushed.status, 200 | 503), "{}", flushed.body);
    }
    Ok(())
}

/// Checks that flushes work again and truncated blocks are deleted.
pub(super) fn flush_on(client: &Client, data: &Path, before: InitialState) {
    for value in 0..FLUSHES_TO_CLEAN {
        client.upsert(&[(SPARE_ID, value)]);
        let flushed = client.try_flush().expect("an answer");
        assert_eq!(flushed.status, 200, "{}", flushed.body);
        assert_eq!(flushed.body["triggered"], true, "{}", flushed.body);
    }
    // No other namespace here has segments.
    let segment = named(data, "/seg/").pop().expect("a segment");
    let own = segment.ancestors().nth(3).expect("a namespace");
    let block = own.join("wal/000000000000/").display().to_string();
    let left = named(data, &block).len();
    assert!(
        before != InitialState::Long || left == 0,
        "{left} slots of block 0"
    );
}

/// Uses the default settings.
#[test]
fn failpoint_claim_of_a_dead_server_delays_a_flush_by_seconds_at_most() {
    if super::lacks_failpoints("failpoint_claim_of_a_dead_server_delays_a_flush_by_seconds_at_most")
    {
        return;
    }
    let stages = Stages::set_bare();
    let mut stage = stages.copy(InitialState::Small);
    let order = (VARIABLE, "f2=die-before@1");
    let armed = Process::start_with(stage.path(), &[order], &[]).serving();
    let client = Client::new(&armed.url, NAMESPACE);
    assert!(client.try_flush().is_err(), "it dies");
    drop(armed);
    let restarted = Process::start_with(stage.path(), &[], &["server.request_timeout_ms=20000"]);
    let restarted: Server = restarted.serving();
    let client = Client::new(&restarted.url, NAMESPACE);
    let flushed = client.try_flush().expect("an answer");
    assert_eq!(flushed.status, 200, "{}", flushed.body);
    assert_eq!(flushed.body["triggered"], true, "{}", flushed.body);
    audit(&client, &mut stage.journals, "flushed");
}
