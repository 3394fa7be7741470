//! Schedules work from the dirty hints in the bucket: hints to read, namespaces to flush, hints to delete. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::tails::{AttendOutcome, OpenTail};
use crate::format::dirty::DirtyHint;
use crate::runtime::Backoff;
use crate::store::ListEntry;
use crate::types::{NamespaceId, NamespaceName, limits};

/// Maximum backoff after a failure, milliseconds.
const RETRY_DELAY_MS_MAX: u64 = 60 * 60 * 1_000;
/// Failed decodes after which a hint is considered corrupt: a single read may be truncated.
const FAILED_DECODES_MAX: u32 = 2;

/// Scheduling delays, milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Delays {
    /// The age at which rows are due for a flush.
    pub(super) age_ms: u64,
    /// The grace period in which only their writer flushes them.
    pub(super) slack_ms: u64,
    /// The delay before an unsuccessful attempt is retried.
    pub(super) retry_ms: u64,
}

/// The state of a hint on this node.
#[derive(Debug)]
enum HintState {
    Read {
        /// The round in which it was read.
        round: u64,
        namespaces: Vec<HintedNamespace>,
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
    needs_no_flush: bool,
}

/// The backoff state of a namespace whose flush failed.
#[derive(Debug, Clone, Copy)]
struct RetryState {
    failures: u32,
    not_before_ms: u64,
}

/// This node's record of the hints in the bucket.
#[derive(Debug)]
pub(super) struct Schedule {
    delays: Delays,
    hints: BTreeMap<String, HintState>,
    retries: BTreeMap<NamespaceId, RetryState>,
    /// Namespaces being processed, and the round in which each started.
    in_flight: BTreeMap<NamespaceId, u64>,
    n_hinted: usize,
}

impl Schedule {
    pub(super) fn new(delays: Delays) -> Self {
        Self {
            delays,
            hints: BTreeMap::new(),
            retries: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            n_hinted: 0,
        }
    }

    /// Forgets hints that are missing from a listing of `(after, end]`. `None` means unbounded.
    pub(super) fn forget_unlisted(
        &mut self,
        start_after: Option<&str>,
        end: Option<&str>,
        listed_keys: &BTreeSet<&str>,
    ) {
        self.hints.retain(|key, _| {
            !is_key_in_range(key, start_after, end) || listed_keys.contains(key.as_str())
        });
        self.recount();
    }

    /// Selects a bounded number of listed hints to read; none if the tracking limit is reached.
    pub(super) fn hints_to_read<'a>(&self, listed: &'a [ListEntry]) -> Vec<&'a ListEntry> {
        if self.n_hinted >= limits::HINTED_NAMESPACES_MAX {
            return Vec::new();
        }
        let is_unread = |listed: &&ListEntry| match self.hints.get(&listed.key) {
            None | Some(HintState::Damaged { .. }) => true,
            Some(HintState::Read { .. } | HintState::Unknown) => false,
        };
        let unread_hints = listed.iter().filter(is_unread);
        unread_hints.take(limits::HINTS_READ_MAX).collect()
    }

    /// Adds a hint that is `age_ms` old. `spread_ms` is jitter that staggers the nodes reading it.
    pub(super) fn add_hint(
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
        let namespaces = hint.namespaces.into_iter().map(|dirty| {
            let waited_ms = dirty.waited_ms.saturating_add(age_ms);
            let remaining_ms = due_age_ms.saturating_sub(waited_ms);
            let due_ms = [remaining_ms, slack_ms, spread_ms]
                .into_iter()
                .fold(now_ms, u64::saturating_add);
            HintedNamespace {
                namespace: dirty.namespace,
                name: dirty.name,
                due_ms,
                needs_no_flush: false,
            }
        });
        let namespaces = namespaces.collect();
        self.hints
            .insert(key, HintState::Read { round, namespaces });
        self.recount();
    }

    /// Records that a hint failed to decode. Returns whether it should be deleted.
    pub(super) fn record_failed_decode(&mut self, key: &str) -> bool {
        let reads = match self.hints.get(key) {
            Some(HintState::Damaged { reads }) => reads + 1,
            _ => 1,
        };
        self.hints
            .insert(key.to_owned(), HintState::Damaged { reads });
        reads >= FAILED_DECODES_MAX
    }

    /// Marks an object as ignored because it is not a hint of this version.
    pub(super) fn ignore(&mut self, key: &str) {
        self.hints.insert(key.to_owned(), HintState::Unknown);
    }

    /// Whether a hint names this namespace.
    pub(super) fn contains(&self, id: NamespaceId) -> bool {
        self.hinted_namespaces()
            .any(|hinted| hinted.namespace == id)
    }

    /// Returns a bounded number of distinct namespaces that are due, most overdue first: those named in hints and those with
    /// unflushed rows on this node.
    pub(super) fn due_namespaces(
        &mut self,
        now_ms: u64,
        tails: &BTreeMap<NamespaceId, OpenTail>,
        spread_ms: u64,
    ) -> Vec<(NamespaceId, NamespaceName)> {
        let Delays {
            age_ms, slack_ms, ..
        } = self.delays;
        let mut due_times: BTreeMap<NamespaceId, (u64, &NamespaceName)> = BTreeMap::new();
        let hinted_tails = self.hinted_namespaces().filter(|tail| !tail.needs_no_flush);
        let hinted_tails = hinted_tails.map(|tail| (tail.namespace, tail.due_ms, &tail.name));
        let local_tails = tails.iter().filter_map(|(id, tail)| {
            let after_ms = [age_ms, slack_ms, spread_ms];
            let due_ms = after_ms
                .into_iter()
                .fold(tail.waits_since_ms?, u64::saturating_add);
            Some((*id, due_ms, &tail.name))
        });
        for (id, due_ms, name) in hinted_tails.chain(local_tails) {
            let earliest_due = due_times.entry(id).or_insert((due_ms, name));
            earliest_due.0 = earliest_due.0.min(due_ms);
        }
        let candidate_ids: BTreeSet<NamespaceId> = due_times.keys().copied().collect();
        let is_ready = |id: &NamespaceId, due_ms: u64| {
            let retry = self.retries.get(id);
            due_ms <= now_ms
                && retry.is_none_or(|retry| retry.not_before_ms <= now_ms)
                && !self.in_flight.contains_key(id)
        };
        let mut ready_flushes: Vec<_> = due_times
            .into_iter()
            .filter(|(id, (due_ms, _))| is_ready(id, *due_ms))
            .map(|(id, (due_ms, name))| (due_ms, id, name.clone()))
            .collect();
        ready_flushes.sort_by_key(|(due_ms, id, _)| (*due_ms, *id));
        self.retries.retain(|id, _| candidate_ids.contains(id));
        let capacity = limits::FINDER_IN_FLIGHT_MAX.saturating_sub(self.in_flight.len());
        ready_flushes
            .into_iter()
            .take(capacity)
            .map(|(_, id, name)| (id, name))
            .collect()
    }

    /// Marks a namespace as in flight.
    pub(super) fn mark_in_flight(&mut self, id: NamespaceId, round: u64) {
        self.in_flight.insert(id, round);
    }

    /// Records the outcome for a namespace; `None` for a failure.
    pub(super) fn record_outcome(
        &mut self,
        id: NamespaceId,
        outcome: Option<AttendOutcome>,
        now_ms: u64,
    ) {
        let Some(start_round) = self.in_flight.remove(&id) else {
            return;
        };
        let retry_ms = match outcome {
            Some(AttendOutcome::Nothing | AttendOutcome::Flushed) => {
                self.retries.remove(&id);
                self.mark_done(id, start_round);
                return;
            }
            Some(AttendOutcome::FlushedInPart) => {
                self.delays.age_ms.saturating_add(self.delays.slack_ms)
            }
            Some(AttendOutcome::Busy) => self.delays.retry_ms,
            None => {
                let failures = self.retries.get(&id).map_or(0, |retry| retry.failures);
                let failures = failures.saturating_add(1);
                let first_ms = self.delays.retry_ms;
                let max_ms = RETRY_DELAY_MS_MAX.max(first_ms);
                let retry_ms = Backoff { first_ms, max_ms }.pause_ms(failures);
                let not_before_ms = now_ms.saturating_add(retry_ms);
                let retry = RetryState {
                    failures,
                    not_before_ms,
                };
                self.retries.insert(id, retry);
                return;
            }
        };
        self.retries.remove(&id);
        let due_ms = now_ms.saturating_add(retry_ms);
        self.postpone(id, due_ms);
    }

    /// Marks a namespace as done, except in hints read after the attempt began: those may cover newer rows.
    fn mark_done(&mut self, id: NamespaceId, start_round: u64) {
        for state in self.hints.values_mut() {
            if let HintState::Read { round, namespaces } = state
                && *round <= start_round
            {
                let namespaces = namespaces
                    .iter_mut()
                    .filter(|hinted| hinted.namespace == id);
                namespaces.for_each(|hinted| hinted.needs_no_flush = true);
            }
        }
    }

    fn postpone(&mut self, id: NamespaceId, due_ms: u64) {
        for state in self.hints.values_mut() {
            if let HintState::Read { namespaces, .. } = state {
                let namespaces = namespaces
                    .iter_mut()
                    .filter(|hinted| hinted.namespace == id);
                namespaces.for_each(|hinted| hinted.due_ms = due_ms);
            }
        }
    }

    /// Returns a bounded number of hints that can be deleted.
    pub(super) fn deletable_hints(&self) -> Vec<String> {
        let is_finished = |state: &HintState| match state {
            HintState::Read { namespaces, .. } => {
                namespaces.iter().all(|hinted| hinted.needs_no_flush)
            }
            HintState::Damaged { reads } => *reads >= FAILED_DECODES_MAX,
            HintState::Unknown => false,
        };
        let finished_hints = self.hints.iter().filter(|(_, state)| is_finished(state));
        let finished_hints = finished_hints.map(|(key, _)| key.clone());
        finished_hints.take(limits::HINTS_READ_MAX).collect()
    }

    /// Forgets a hint that has been deleted.
    pub(super) fn forget(&mut self, key: &str) {
        self.hints.remove(key);
        self.recount();
    }

    fn hinted_namespaces(&self) -> impl Iterator<Item = &HintedNamespace> {
        self.hints.values().flat_map(|state| match state {
            HintState::Read { namespaces, .. } => namespaces.as_slice(),
            HintState::Damaged { .. } | HintState::Unknown => &[],
        })
    }

    fn recount(&mut self) {
        self.n_hinted = self.hinted_namespaces().count();
    }
}

/// Whether a key is in `(after, end]`. `None` means unbounded.
pub(super) fn is_key_in_range(key: &str, start_after: Option<&str>, end: Option<&str>) -> bool {
    start_after.is_none_or(|start_after| key > start_after) && end.is_none_or(|end| key <= end)
}
