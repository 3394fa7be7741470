//! The shared state of a simulation: RNG, virtual time, trace and counters.

use std::collections::BTreeMap;

use elacsym_engine::runtime::tasks::Tasks;
use elacsym_engine::types::Timestamp;
use parking_lot::Mutex;
use tokio::time::Instant;
use xxhash_rust::xxh3::Xxh3;

use crate::random::Random;
use crate::trap::Trap;

/// Parts of keys, each with the milliseconds by which the answers to their writes are late. Other requests overtake them.
pub type Delays = &'static [(&'static str, u64)];

/// Wall time at which every simulation begins, milliseconds.
const BEGAN_AT_MS: i64 = 1_700_000_000_000;

/// A simulated world, confined to one thread.
#[derive(Debug)]
pub struct World {
    random: Mutex<Random>,
    trace: Mutex<Trace>,
    counts: Mutex<BTreeMap<&'static str, u64>>,
    began: Instant,
    /// Faults are injected only while this is set.
    stormy: Mutex<bool>,
    /// In-flight store requests, which survive a node crash.
    pub network: Tasks,
    /// Violations detected during the run.
    alarms: Mutex<Vec<String>>,
    pub trap: Mutex<Option<Trap>>,
    pub delays: Mutex<Delays>,
    pub links: Mutex<Links>,
}

/// The conditions on the way to the store, which hold in any weather.
#[derive(Debug, Default)]
pub struct Links {
    /// The duration of a request in place of a random one, milliseconds.
    pub latency_ms: Option<u64>,
    /// A node with a slower link, and the duration of its requests.
    pub slow_node: Option<(String, u64)>,
    /// Requests in a thousand that get no answer.
    pub silent: u64,
    /// Writes are throttled until this virtual time.
    pub throttled_until_ms: u64,
}

struct Trace {
    hash: Xxh3,
    n_events: u64,
    lines: Option<Vec<String>>,
}

impl std::fmt::Debug for Trace {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Trace")
            .field("n_events", &self.n_events)
            .finish_non_exhaustive()
    }
}

impl World {
    /// Begins at virtual time 0; `keep_lines` keeps the trace's text and not only its hash.
    #[allow(
        clippy::disallowed_methods,
        reason = "the runtime's clock is paused: this is virtual time"
    )]
    pub fn new(seed: u64, keep_lines: bool) -> Self {
        Self {
            random: Mutex::new(Random::new(seed)),
            trace: Mutex::new(Trace {
                hash: Xxh3::new(),
                n_events: 0,
                lines: keep_lines.then(Vec::new),
            }),
            counts: Mutex::default(),
            began: Instant::now(),
            stormy: Mutex::new(false),
            network: Tasks::default(),
            alarms: Mutex::default(),
            trap: Mutex::default(),
            delays: Mutex::default(),
            links: Mutex::default(),
        }
    }

    /// Makes one choice.
    pub fn choose<T>(&self, choice: impl FnOnce(&mut Random) -> T) -> T {
        choice(&mut self.random.lock())
    }

    /// Virtual time since the beginning, milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    /// Virtual wall time, `skew_ms` off.
    pub fn wall(&self, skew_ms: i64) -> Timestamp {
        Timestamp(BEGAN_AT_MS + self.now_ms() as i64 + skew_ms)
    }

    /// Records an event and returns its number in the global order.
    pub fn note(&self, event: std::fmt::Arguments<'_>) -> u64 {
        let mut trace = self.trace.lock();
        trace.n_events += 1;
        let line = format!("{:>6} {:>9} ms  {event}", trace.n_events, self.now_ms());
        trace.hash.update(line.as_bytes());
        if let Some(lines) = &mut trace.lines {
            lines.push(line);
        }
        trace.n_events
    }

    /// The hash of everything noted so far.
    pub fn trace_hash(&self) -> u128 {
        self.trace.lock().hash.digest128()
    }

    /// The trace's text, where it is kept.
    pub fn take_lines(&self) -> Vec<String> {
        self.trace.lock().lines.take().unwrap_or_default()
    }

    pub fn count(&self, what: &'static str) {
        self.count_many(what, 1);
    }

    pub fn count_many(&self, what: &'static str, n: u64) {
        *self.counts.lock().entry(what).or_default() += n;
    }

    pub fn counts(&self) -> BTreeMap<&'static str, u64> {
        self.counts.lock().clone()
    }

    pub fn set_stormy(&self, stormy: bool) {
        *self.stormy.lock() = stormy;
    }

    pub fn is_stormy(&self) -> bool {
        *self.stormy.lock()
    }

    /// Records a violation.
    pub fn alarm(&self, what: String) {
        self.note(format_args!("ALARM {what}"));
        self.alarms.lock().push(what);
    }

    pub fn alarms(&self) -> Vec<String> {
        self.alarms.lock().clone()
    }
}
