//! Folds the versions of one document into the one that an undo leaves. Pure.
//!
//! An earlier undo is no write of its own: it keeps the writes that it selected out of the fold, until it is selected itself.

use std::sync::Arc;

use super::replay::AuthorKey;
use crate::rows::Fields;
use crate::rows::derived::DerivedVectors;
use crate::rows::revert::Revert;
use crate::types::{NamespaceSchema, WalSeq};
use crate::write::Selection;

/// A commit of an earlier undo.
#[derive(Debug, Clone)]
pub(super) struct PastUndo {
    pub(super) seq: WalSeq,
    pub(super) key: AuthorKey,
    pub(super) selection: Arc<Selection>,
}

/// A document in an undo.
#[derive(Debug)]
pub(super) struct Fold {
    pub(super) revert: Revert,
    selection: Arc<Selection>,
    /// The selections that are in effect without this undo.
    selections_before: Vec<Arc<Selection>>,
    /// The selections that are in effect with it.
    selections_after: Vec<Arc<Selection>>,
    /// Whether a selected write touched the document.
    pub(super) is_matched: bool,
    /// Whether the undo takes back or brings back a write. Later undos must learn that even if no value changes.
    pub(super) has_effect: bool,
    /// Whether a purge has removed the last version.
    pub(super) is_purged: bool,
}

impl Fold {
    /// Begins with the version before all writes, and the undos that wrote the document since, oldest first.
    pub(super) fn new(
        first_version: Option<Fields>,
        selection: &Arc<Selection>,
        undos: &[PastUndo],
    ) -> Self {
        Self {
            revert: Revert::new(first_version),
            selection: Arc::clone(selection),
            selections_before: selections_in_effect(undos, Vec::new()),
            selections_after: selections_in_effect(undos, vec![Arc::clone(selection)]),
            is_matched: false,
            has_effect: false,
            is_purged: false,
        }
    }

    /// Adds the version of a write.
    pub(super) fn add_write(
        &mut self,
        seq: WalSeq,
        key: Option<&Arc<str>>,
        version: Option<Fields>,
        schema: &NamespaceSchema,
        derived: &DerivedVectors,
    ) {
        let is_undone = selects(&self.selections_after, seq, key);
        self.has_effect |= is_undone != selects(&self.selections_before, seq, key);
        if is_undone {
            self.exclude(seq, key, version, derived);
        } else {
            self.revert.keep(version, schema, derived);
        }
    }

    /// Adds a version that takes no part in the result, such as that of an earlier undo.
    pub(super) fn exclude(
        &mut self,
        seq: WalSeq,
        key: Option<&Arc<str>>,
        version: Option<Fields>,
        derived: &DerivedVectors,
    ) {
        if self.selection.contains(seq, key) {
            self.is_matched = true;
            self.revert.undo(version, derived);
        } else {
            self.revert.skip(version, derived);
        }
    }
}

fn selects(selections: &[Arc<Selection>], seq: WalSeq, key: Option<&Arc<str>>) -> bool {
    selections
        .iter()
        .any(|selection| selection.contains(seq, key))
}

/// Adds to `later_selections` the selections of those undos that no later one takes back.
fn selections_in_effect(
    undos: &[PastUndo],
    mut later_selections: Vec<Arc<Selection>>,
) -> Vec<Arc<Selection>> {
    for undo in undos.iter().rev() {
        if !selects(&later_selections, undo.seq, undo.key.as_ref()) {
            later_selections.push(Arc::clone(&undo.selection));
        }
    }
    later_selections
}
