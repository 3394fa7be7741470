//! The store (name records, namespace logs, reaper marks) and its invariants.

use std::collections::BTreeSet;
use std::sync::Arc;

use elacsym_core::lsm::entry::SlotHeader;
use elacsym_core::lsm::state::Lifecycle;
use elacsym_core::lsm::{ApplyOutcome, Entry, Rotation, State};
use elacsym_core::types::{Nonce, Timestamp};

use super::server::Server;

/// Ticks for which a deleted namespace can be restored.
pub const GRACE: u8 = 2;
/// The clock starts above all timestamps of purge marks.
pub const PURGED_MAX: u8 = 20;

/// The kind of a name record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RecordKind {
    Created,
    Restored,
    Dropped,
}

/// A record of the name.
pub type Record = (RecordKind, usize);

/// Faults that may still happen.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Faults {
    /// Servers that die.
    pub crashes: u8,
    /// Ticks of the clock.
    pub ticks: u8,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct World {
    /// Record 1 is the first.
    pub records: Vec<Record>,
    pub logs: Vec<Arc<State>>,
    pub marks: BTreeSet<(u8, usize)>,
    pub now: u8,
    pub servers: Vec<Server>,
    pub faults: Faults,
    /// Time of each namespace's last deletion, unless it was a purge.
    pub deleted_at: Vec<Option<u8>>,
    pub violation: Option<&'static str>,
}

impl World {
    /// A world whose name points to one initialised namespace.
    pub fn new(faults: Faults) -> Self {
        let mut world = Self {
            records: Vec::new(),
            logs: Vec::new(),
            marks: BTreeSet::new(),
            now: PURGED_MAX + 1,
            servers: Vec::new(),
            faults,
            deleted_at: Vec::new(),
            violation: None,
        };
        let first = world.begin_log();
        world.put_record(1, (RecordKind::Created, first));
        world
    }

    pub fn fail(&mut self, violation: &'static str) {
        self.violation.get_or_insert(violation);
    }

    /// Creates the log of an unnamed namespace.
    pub fn begin_log(&mut self) -> usize {
        let ns = self.logs.len();
        self.logs
            .push(Arc::new(State::initial(Rotation::default())));
        self.deleted_at.push(None);
        let entry = Entry::Init {
            created_at_ms: 0,
            rotation: None,
        };
        self.append(ns, &entry);
        ns
    }

    /// Appends to a log unconditionally.
    pub fn append(&mut self, ns: usize, entry: &Entry) -> ApplyOutcome {
        let mut state = State::clone(&self.logs[ns]);
        let header = SlotHeader {
            seq: state.seq.next(),
            slot: state.next_slot(),
            nonce: Nonce(u128::from(state.seq.0) + 1),
            written_at: Timestamp(0),
            body_bytes: 1,
            link: None,
        };
        let applied = state.apply(&header, entry);
        let applied = applied.expect("the next slot follows the log");
        if applied == ApplyOutcome::Effective {
            match entry {
                Entry::Reap => self.check_reap(ns),
                Entry::Undrop { .. } => self.deleted_at[ns] = None,
                _ => {}
            }
        }
        self.logs[ns] = Arc::new(state);
        applied
    }

    /// Appends after the state that the entry was decided on; `false` where another entry came first.
    pub fn commit(&mut self, ns: usize, seen: &State, entry: &Entry) -> bool {
        let is_next = self.logs[ns].seq == seen.seq;
        if is_next {
            self.append(ns, entry);
        }
        is_next
    }

    /// Puts a record if absent; returns whether the stored record matches.
    pub fn put_record(&mut self, number: u64, record: Record) -> bool {
        let at = usize::try_from(number).expect("few records") - 1;
        if at == self.records.len() {
            self.records.push(record);
        }
        self.records.get(at) == Some(&record)
    }

    /// The newest record and its number.
    pub fn newest_record(&self) -> (u64, Option<Record>) {
        (self.records.len() as u64, self.records.last().copied())
    }

    /// The last namespace that a record before `next` drops, and that is not reaped.
    pub fn last_unreaped(&self, next: u64) -> Option<usize> {
        let n_records = usize::try_from(next).expect("few records") - 1;
        let mut records = self.records[..n_records].iter();
        let record = records.rfind(|(kind, ns)| {
            *kind == RecordKind::Dropped && self.logs[*ns].life != Lifecycle::Reaped
        });
        record.map(|(_, ns)| *ns)
    }

    pub fn means(&self, ns: usize) -> bool {
        matches!(self.records.last(), Some((RecordKind::Created | RecordKind::Restored, live)) if *live == ns)
    }

    /// Records that a namespace served a read or acknowledged a write.
    pub fn answer(&mut self, ns: usize) {
        if !self.means(ns) {
            self.fail("N1 a namespace answers that its name does not mean");
        }
    }

    fn check_reap(&mut self, ns: usize) {
        if self.deleted_at[ns].is_some_and(|at| self.now - at < GRACE) {
            self.fail("N2 a namespace was reaped within its grace");
        }
    }

    /// At quiescence, a reaper must be able to discover every unnamed namespace.
    pub fn check_end(&mut self) {
        let is_left = |ns: usize| {
            let marked = self.marks.iter().any(|(_, of)| *of == ns);
            !self.means(ns) && self.logs[ns].life != Lifecycle::Reaped && !marked
        };
        if (0..self.logs.len()).any(is_left) {
            self.fail("N3 nothing tells the reaper of a namespace that its name does not mean");
        }
        if self
            .records
            .last()
            .is_some_and(|(_, ns)| self.means(*ns) && self.logs[*ns].life != Lifecycle::Live)
        {
            self.fail("N4 an operation ended and left the name half done");
        }
    }
}
