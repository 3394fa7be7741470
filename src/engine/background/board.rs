//! Schedules work from the dirty hints in the bucket: hints to read, namespaces to flush, hints to delete. Pure.

use std::collections::{BTreeMap, BTreeSet};

use crate::engine::{AttendOutcome, OpenTail};
use crate::format::dirty::DirtyHint;
use crate::store::ListEntry;
use crate::types::{NamespaceId, NamespaceName, limits};

/// Maximum backoff after a failure, milliseconds.
const RETRY_MS_MAX: u64 = 60 * 60 * 1_000;
/// Failed decodes after which a hint is considered corrupt: a single read may be truncated.
const DAMAGED_READS: u32 = 2;

/// Scheduling delays, milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Delays {
    /// The age at which rows are due for a flush.
    pub(super) age_ms: u64,
    /// The grace period in which only their writer flushes them.
    pub(super) slack_ms: u64,
    /// The delay before an unsuccessful attempt is retried.
    pub(super) again_ms: u64,
}

/// The state of a hint on this node.
#[derive(Debug)]
enum HintState {
    Read {
        /// The round in which it was read.
        round: u64,
        wanted: Vec<HintedNamespace>,
    },
    Damaged {
        reads: u32,
    },
    /// Written by a newer version, or not a hint: ignored.
    Unknown,
}

/// A namespace that a hint names.
#[derive(Debug)]
struct HintedNamespace {
    namespace: NamespaceId,
    name: NamespaceName,
    due_ms: u64,
    is_done: bool,
}

/// The backoff state of a namespace whose flush failed.
#[derive(Debug, Clone, Copy)]
struct RetryState {
    times: u32,
    not_before_ms: u64,
}

/// This node's record of the hints in the bucket.
#[derive(Debug)]
pub(super) struct Board {
    delays: Delays,
    hints: BTreeMap<String, HintState>,
    failed: BTreeMap<NamespaceId, RetryState>,
    /// Namespaces being processed, and the round in which each started.
    in_flight: BTreeMap<NamespaceId, u64>,
    n_wanted: usize,
}

impl Board {
    pub(super) fn new(delays: Delays) -> Self {
        Self {
            delays,
            hints: BTreeMap::new(),
            failed: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            n_wanted: 0,
        }
    }

    /// Forgets hints that are missing from a listing of `(after, end]`. `None` means unbounded.
    pub(super) fn forget_unlisted(
        &mut self,
        after: Option<&str>,
        end: Option<&str>,
        listed: &BTreeSet<&str>,
    ) {
        self.hints
            .retain(|key, _| !is_within(key, after, end) || listed.contains(key.as_str()));
        self.count();
    }

    /// Selects a bounded number of listed hints to read; none if the tracking limit is reached.
    pub(super) fn unread<'a>(&self, listed: &'a [ListEntry]) -> Vec<&'a ListEntry> {
        if self.n_wanted >= limits::HINTED_NAMESPACES_MAX {
            return Vec::new();
        }
        let is_unread = |listed: &&ListEntry| match self.hints.get(&listed.key) {
            None | Some(HintState::Damaged { .. }) => true,
            Some(HintState::Read { .. } | HintState::Unknown) => false,
        };
        let unread = listed.iter().filter(is_unread);
        unread.take(limits::HINTS_READ_MAX).collect()
    }

    /// Adds a hint that is `age_ms` old. `spread_ms` is jitter that staggers the nodes reading it.
    pub(super) fn learn(
        &mut self,
        key: String,
        hint: DirtyHint,
        age_ms: u64,
        spread_ms: u64,
        (now_ms, round): (u64, u64),
    ) {
        let Delays {
            age_ms: due_age_ms,
            slack_ms,
            ..
        } = self.delays;
        let wanted = hint.namespaces.into_iter().map(|named| {
            let waited_ms = named.waited_ms.saturating_add(age_ms);
            let left_ms = due_age_ms.saturating_sub(waited_ms);
            let due_ms = [left_ms, slack_ms, spread_ms]
                .into_iter()
                .fold(now_ms, u64::saturating_add);
            HintedNamespace {
                namespace: named.namespace,
                name: named.name,
                due_ms,
                is_done: false,
            }
        });
        let wanted = wanted.collect();
        self.hints.insert(key, HintState::Read { round, wanted });
        self.count();
    }

    /// Records that a hint failed to decode. Returns whether it should be deleted.
    pub(super) fn damaged(&mut self, key: &str) -> bool {
        let reads = match self.hints.get(key) {
            Some(HintState::Damaged { reads }) => reads + 1,
            _ => 1,
        };
        self.hints
            .insert(key.to_owned(), HintState::Damaged { reads });
        reads >= DAMAGED_READS
    }

    /// Marks an object as ignored because it is not a hint of this version.
    pub(super) fn unknown(&mut self, key: &str) {
        self.hints.insert(key.to_owned(), HintState::Unknown);
    }

    /// Whether a hint names this namespace.
    pub(super) fn names(&self, id: NamespaceId) -> bool {
        self.wanted().any(|wanted| wanted.namespace == id)
    }

    /// Returns a bounded number of distinct namespaces that are due, most overdue first: those named in hints and those with
    /// unflushed rows on this node.
    pub(super) fn due(
        &mut self,
        now_ms: u64,
        tails: &BTreeMap<NamespaceId, OpenTail>,
        spread_ms: u64,
    ) -> Vec<(NamespaceId, NamespaceName)> {
        let Delays {
            age_ms, slack_ms, ..
        } = self.delays;
        let mut due: BTreeMap<NamespaceId, (u64, &NamespaceName)> = BTreeMap::new();
        let hinted = self.wanted().filter(|wanted| !wanted.is_done);
        let hinted = hinted.map(|wanted| (wanted.namespace, wanted.due_ms, &wanted.name));
        let held = tails.iter().filter_map(|(id, tail)| {
            let after_ms = [age_ms, slack_ms, spread_ms];
            let due_ms = after_ms
                .into_iter()
                .fold(tail.waits_since_ms?, u64::saturating_add);
            Some((*id, due_ms, &tail.name))
        });
        for (id, due_ms, name) in hinted.chain(held) {
            let earliest = due.entry(id).or_insert((due_ms, name));
            earliest.0 = earliest.0.min(due_ms);
        }
        let known: BTreeSet<NamespaceId> = due.keys().copied().collect();
        let is_now = |id: &NamespaceId, due_ms: u64| {
            let failed = self.failed.get(id);
            due_ms <= now_ms
                && failed.is_none_or(|failed| failed.not_before_ms <= now_ms)
                && !self.in_flight.contains_key(id)
        };
        let mut now: Vec<_> = due
            .into_iter()
            .filter(|(id, (due_ms, _))| is_now(id, *due_ms))
            .map(|(id, (due_ms, name))| (due_ms, id, name.clone()))
            .collect();
        now.sort_by_key(|(due_ms, id, _)| (*due_ms, *id));
        self.failed.retain(|id, _| known.contains(id));
        let room = limits::FINDER_IN_FLIGHT_MAX.saturating_sub(self.in_flight.len());
        now.into_iter()
            .take(room)
            .map(|(_, id, name)| (id, name))
            .collect()
    }

    /// Marks a namespace as in flight.
    pub(super) fn began(&mut self, id: NamespaceId, round: u64) {
        self.in_flight.insert(id, round);
    }

    /// Records the outcome for a namespace; `None` for a failure.
    pub(super) fn ended(&mut self, id: NamespaceId, attended: Option<AttendOutcome>, now_ms: u64) {
        let Some(began) = self.in_flight.remove(&id) else {
            return;
        };
        let again_ms = match attended {
            Some(AttendOutcome::Nothing | AttendOutcome::Flushed) => {
                self.failed.remove(&id);
                self.finish(id, began);
                return;
            }
            Some(AttendOutcome::FlushedInPart) => {
                self.delays.age_ms.saturating_add(self.delays.slack_ms)
            }
            Some(AttendOutcome::Busy) => self.delays.again_ms,
            None => {
                let times = self.failed.get(&id).map_or(0, |failed| failed.times);
                let doubled = self.delays.again_ms.saturating_mul(1 << times.min(16));
                let times = times.saturating_add(1);
                let again_ms = doubled.min(RETRY_MS_MAX.max(self.delays.again_ms));
                let not_before_ms = now_ms.saturating_add(again_ms);
                let failed = RetryState {
                    times,
                    not_before_ms,
                };
                self.failed.insert(id, failed);
                return;
            }
        };
        self.failed.remove(&id);
        let due_ms = now_ms.saturating_add(again_ms);
        self.postpone(id, due_ms);
    }

    /// Marks a namespace as done, except in hints read after the attempt began: those may cover newer rows.
    fn finish(&mut self, id: NamespaceId, began: u64) {
        for seen in self.hints.values_mut() {
            if let HintState::Read { round, wanted } = seen
                && *round <= began
            {
                let wanted = wanted.iter_mut().filter(|wanted| wanted.namespace == id);
                wanted.for_each(|wanted| wanted.is_done = true);
            }
        }
    }

    fn postpone(&mut self, id: NamespaceId, due_ms: u64) {
        for seen in self.hints.values_mut() {
            if let HintState::Read { wanted, .. } = seen {
                let wanted = wanted.iter_mut().filter(|wanted| wanted.namespace == id);
                wanted.for_each(|wanted| wanted.due_ms = due_ms);
            }
        }
    }

    /// Returns a bounded number of hints that can be deleted.
    pub(super) fn finished(&self) -> Vec<String> {
        let is_finished = |seen: &HintState| match seen {
            HintState::Read { wanted, .. } => wanted.iter().all(|wanted| wanted.is_done),
            HintState::Damaged { reads } => *reads >= DAMAGED_READS,
            HintState::Unknown => false,
        };
        let finished = self.hints.iter().filter(|(_, seen)| is_finished(seen));
        let finished = finished.map(|(key, _)| key.clone());
        finished.take(limits::HINTS_READ_MAX).collect()
    }

    /// Forgets a hint that has been deleted.
    pub(super) fn deleted(&mut self, key: &str) {
        self.hints.remove(key);
        self.count();
    }

    fn wanted(&self) -> impl Iterator<Item = &HintedNamespace> {
        self.hints.values().flat_map(|seen| match seen {
            HintState::Read { wanted, .. } => wanted.as_slice(),
            HintState::Damaged { .. } | HintState::Unknown => &[],
        })
    }

    fn count(&mut self) {
        self.n_wanted = self.wanted().count();
    }
}

/// Whether a key is in `(after, end]`. `None` means unbounded.
pub(super) fn is_within(key: &str, after: Option<&str>, end: Option<&str>) -> bool {
    after.is_none_or(|after| key > after) && end.is_none_or(|end| key <= end)
}
