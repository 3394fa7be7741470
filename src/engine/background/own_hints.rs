//! This node's own dirty hints: the namespaces to publish next, and the hints that are obsolete. Pure.

use std::collections::BTreeMap;

use super::tails::OpenTail;
use crate::format::dirty::{DirtyHint, DirtyNamespace};
use crate::namespace::DirtyNote;
use crate::types::{NamespaceId, limits};

type Notes = BTreeMap<NamespaceId, DirtyNote>;

/// This node's published and pending dirty notes.
#[derive(Debug, Default)]
pub(super) struct OwnHints {
    /// Not in the bucket yet.
    pending_notes: Notes,
    /// Published hints by number, with their keys. A hint without notes can be deleted.
    published_hints: BTreeMap<u64, (String, Notes)>,
    /// Hints created by this process.
    next_hint_number: u64,
}

/// A hint to put.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct HintDraft {
    /// The hint's number.
    pub(super) hint_number: u64,
    /// The hint's contents.
    pub(super) hint: DirtyHint,
    notes: Notes,
}

impl OwnHints {
    /// Adds a note. The namespace may already be in a hint for an earlier flush.
    pub(super) fn add_note(&mut self, id: NamespaceId, note: DirtyNote) {
        if self.pending_notes.len() < limits::DIRTY_NOTES_MAX {
            self.pending_notes.insert(id, note);
        }
    }

    /// Whether a namespace has been noted.
    pub(super) fn contains(&self, id: NamespaceId) -> bool {
        let mut published_hints = self.published_hints.values();
        self.pending_notes.contains_key(&id)
            || published_hints.any(|(_, notes)| notes.contains_key(&id))
    }

    /// Whether any note is unpublished.
    pub(super) fn has_pending(&self) -> bool {
        !self.pending_notes.is_empty()
    }

    /// Whether there is nothing to do until a commit adds unflushed rows.
    pub(super) fn is_empty(&self) -> bool {
        self.pending_notes.is_empty() && self.published_hints.is_empty()
    }

    /// Removes notes that a flush made obsolete. Rows still unflushed get a new note, since the old hint overstates their age.
    /// Notes for namespaces that are not open here stay, for other nodes to check.
    pub(super) fn reconcile(&mut self, tails: &BTreeMap<NamespaceId, OpenTail>) {
        let is_obsolete = |id: &NamespaceId, note: &DirtyNote| {
            let tail = tails.get(id);
            tail.is_some_and(|tail| tail.flushed > note.flushed)
        };
        self.pending_notes.retain(|id, note| !is_obsolete(id, note));
        for (_, notes) in self.published_hints.values_mut() {
            let obsolete_ids: Vec<NamespaceId> = notes
                .iter()
                .filter(|(id, note)| is_obsolete(id, note))
                .map(|(id, _)| *id)
                .collect();
            for id in obsolete_ids {
                notes.remove(&id);
                let Some(tail) = tails.get(&id) else { continue };
                if let Some(since_ms) = tail.waits_since_ms {
                    self.pending_notes.entry(id).or_insert_with(|| DirtyNote {
                        name: tail.name.clone(),
                        since_ms: i64::try_from(since_ms).unwrap_or(i64::MAX),
                        flushed: tail.flushed,
                    });
                }
            }
        }
    }

    /// Drafts the next hint if any note is pending. Includes the newest hint's notes if they fit, so that it replaces that hint.
    pub(super) fn draft(&self, now_ms: u64) -> Option<HintDraft> {
        if self.pending_notes.is_empty() {
            return None;
        }
        let max_namespaces = limits::DIRTY_NAMESPACES_MAX;
        let pending_notes = self.pending_notes.iter().take(max_namespaces);
        let mut notes: Notes = pending_notes
            .map(|(id, note)| (*id, note.clone()))
            .collect();
        if let Some((_, (_, newest))) = self.published_hints.last_key_value()
            && newest.len() + notes.len() <= max_namespaces
        {
            for (id, note) in newest {
                notes.entry(*id).or_insert_with(|| note.clone());
            }
        }
        let now = i64::try_from(now_ms).unwrap_or(i64::MAX);
        let namespaces = notes.iter().map(|(id, note)| DirtyNamespace {
            namespace: *id,
            name: note.name.clone(),
            waited_ms: u64::try_from(now.saturating_sub(note.since_ms)).unwrap_or(0),
        });
        Some(HintDraft {
            hint_number: self.next_hint_number,
            hint: DirtyHint {
                namespaces: namespaces.collect(),
            },
            notes,
        })
    }

    /// Records that a hint was sent and may have been stored, so that its number is not reused.
    pub(super) fn record_sent(&mut self, draft: &HintDraft) {
        self.next_hint_number = self
            .next_hint_number
            .max(draft.hint_number.saturating_add(1));
    }

    /// Records that a hint was stored, and removes its namespaces from older hints.
    pub(super) fn record_stored(&mut self, draft: HintDraft, key: String) {
        for id in draft.notes.keys() {
            self.pending_notes.remove(id);
            for (_, notes) in self.published_hints.values_mut() {
                notes.remove(id);
            }
        }
        self.published_hints
            .insert(draft.hint_number, (key, draft.notes));
    }

    /// Returns the keys of a bounded number of obsolete hints. Empty while notes are pending: an old hint may be their only
    /// durable record.
    pub(super) fn obsolete_keys(&self) -> Vec<String> {
        if self.has_pending() {
            return Vec::new();
        }
        let obsolete_hints = self
            .published_hints
            .values()
            .filter(|(_, notes)| notes.is_empty());
        let obsolete_hints = obsolete_hints.map(|(key, _)| key.clone());
        obsolete_hints.take(limits::HINTS_READ_MAX).collect()
    }

    /// Forgets hints that were deleted, by this node or by another that processed them.
    pub(super) fn forget_deleted(&mut self, is_deleted: impl Fn(&str) -> bool) {
        self.published_hints.retain(|_, (key, _)| !is_deleted(key));
    }
}
