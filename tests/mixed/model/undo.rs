//! The writes of a namespace, and the model of taking some back, after `docs/api/history.md`.

use std::collections::{BTreeMap, BTreeSet};

use super::contents::{Contents, DELETED_AT, Documents, is_visible};
use super::namespace::{Namespace, Receipt};
use super::{Moment, Outcomes};
use crate::call::{DROPPED, Fields, TEXT};

/// The name of the key that merges and undoes.
pub(super) const OPERATOR: &str = "root";

/// The writes of a key, or of all, in the rounds after `since` and up to `until`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Selection {
    pub(super) key: Option<&'static str>,
    pub(super) since: u64,
    pub(super) until: u64,
}

impl Selection {
    fn contains(self, round: u64, key: &str) -> bool {
        self.since < round && round <= self.until && self.key.is_none_or(|own| own == key)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Write {
    moment: Moment,
    key: &'static str,
    version: Option<Fields>,
    /// The writes that it took back, if it is an undo.
    undoes: Option<Selection>,
}

/// The versions of each document since the namespace was created or restored.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Journal {
    first_round: u64,
    first: Documents,
    writes: BTreeMap<u64, Vec<Write>>,
}

/// Whether each write counts, if `selection` is taken back too. An undo never does, and is in force unless a later one selects it.
fn standing(writes: &[Write], selection: Option<Selection>) -> Vec<bool> {
    let mut in_force = Vec::from_iter(selection);
    let mut counts = vec![false; writes.len()];
    for (at, write) in writes.iter().enumerate().rev() {
        let selects = |one: &Selection| one.contains(write.moment.round, write.key);
        if !in_force.iter().any(selects) {
            counts[at] = write.undoes.is_none();
            in_force.extend(write.undoes);
        }
    }
    counts
}

impl Journal {
    pub(super) fn new(contents: &Contents, moment: Moment) -> Self {
        Self {
            first_round: moment.round,
            first: contents.documents.clone(),
            writes: BTreeMap::new(),
        }
    }

    pub(super) fn record(
        &mut self,
        key: &'static str,
        id: u64,
        version: Option<Fields>,
        moment: Moment,
    ) {
        let writes = self.writes.entry(id).or_default();
        // Writes of one key that share a commit are one version.
        writes.pop_if(|last| moment.seq.is_some() && (last.moment, last.key) == (moment, key));
        writes.push(Write {
            moment,
            key,
            version,
            undoes: None,
        });
    }

    /// Dropped values never return.
    pub(super) fn drop_attribute(&mut self) {
        let writes = self.writes.values_mut().flatten();
        let versions = writes.filter_map(|write| write.version.as_mut());
        for fields in versions.chain(self.first.values_mut()) {
            fields.remove(DROPPED);
        }
    }

    /// The document that the writes which count would have made.
    fn replay(&self, id: u64, counts: &[bool]) -> Option<Fields> {
        let mut before = self.first.get(&id);
        let (mut result, mut is_replaced) = (before.cloned(), false);
        for (write, counts) in self.writes[&id].iter().zip(counts) {
            let after = write.version.as_ref();
            let is_shown = |fields: &Fields| is_visible(fields, write.moment);
            let is_change = |before: &Fields, after: &Fields| {
                let restored = before.iter().filter(|(name, _)| **name != DELETED_AT);
                is_shown(before) || before.contains_key(DELETED_AT) && restored.eq(after)
            };
            match (&mut result, before, after) {
                (result, ..) if !counts => {
                    let is_hidden = result.as_ref().is_some_and(|fields| !is_shown(fields));
                    is_replaced |= is_hidden && after.is_some_and(is_shown);
                }
                (Some(result), Some(before), Some(after))
                    if !is_replaced && is_change(before, after) =>
                {
                    let names: BTreeSet<&&str> = before.keys().chain(after.keys()).collect();
                    for name in names
                        .into_iter()
                        .filter(|name| before.get(*name) != after.get(*name))
                    {
                        result.remove(name);
                        result.extend(after.get(name).map(|value| (*name, *value)));
                    }
                }
                _ => (result, is_replaced) = (after.cloned(), false),
            }
            before = after;
        }
        result
    }
}

impl Namespace {
    pub(super) fn undo(&self, selection: Selection, moment: Moment) -> Outcomes<Self> {
        let mut outcomes = Vec::new();
        if !moment.keeps_history {
            outcomes.push((410, self.clone()));
        }
        if selection.since < self.journal.first_round {
            outcomes.push((400, self.clone()));
            return outcomes;
        }
        let mut after = self.clone();
        let visible = self.contents.visible(moment);
        let mut brings_back_text = false;
        for (id, writes) in &self.journal.writes {
            let counts = standing(writes, Some(selection));
            if counts == standing(writes, None) {
                continue;
            }
            let version = self.journal.replay(*id, &counts);
            let text = version.as_ref().and_then(|fields| fields.get(TEXT));
            brings_back_text |=
                text.is_some() && text != visible.get(id).and_then(|fields| fields.get(TEXT));
            after.contents.set_purgeable(*id, version.clone());
            after.journal.writes.entry(*id).or_default().push(Write {
                moment,
                key: OPERATOR,
                version,
                undoes: Some(selection),
            });
        }
        // It may be older than an embedding, and an undo calls no model.
        if brings_back_text && !self.contents.embeddings.is_empty() {
            outcomes.push((400, self.clone()));
        }
        after.doubt_receipts();
        for (receipt, round, key) in after.receipts.values_mut() {
            if selection.contains(*round, key) {
                *receipt = Receipt::Void;
            }
        }
        outcomes.push((200, after));
        outcomes
    }
}
