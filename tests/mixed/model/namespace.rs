//! A namespace of the model, and its writes.

use std::collections::BTreeMap;

use super::contents::Contents;
use super::erasure::Erasures;
use super::load::LoadState;
use super::merge::Parent;
use super::undo::Journal;
use super::{Moment, Outcomes};
use crate::call::{DROPPED, Edit, Route};

/// The standing of an idempotency key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Receipt {
    /// A repeat must change nothing.
    Valid,
    /// An undo has run or begun since, and left the load's rows alone.
    Doubtful,
    /// A restore or an undo took the rows back: a repeat must load them, or be refused.
    Void,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Namespace {
    /// The number of the call that created it.
    pub(crate) identity: u64,
    pub(crate) born_in_round: u64,
    pub(crate) contents: Contents,
    pub(crate) snapshots: BTreeMap<String, Contents>,
    pub(crate) erasures: Erasures,
    pub(super) parent: Option<Parent>,
    pub(super) journal: Journal,
    pub(super) n_drops: u32,
    /// The restores that may have lost the attribute that gets dropped, or brought it back.
    pub(super) n_restores: u32,
    /// Receipts by idempotency key, with the round and the key of their load.
    pub(super) receipts: BTreeMap<u64, (Receipt, u64, &'static str)>,
    /// Distributed loads by number. One that is missing has ended without a commit.
    pub(super) loads: BTreeMap<u64, LoadState>,
}

impl Namespace {
    pub(super) fn new(identity: u64, contents: Contents, moment: Moment) -> Self {
        Self {
            identity,
            born_in_round: moment.round,
            journal: Journal::new(&contents, moment),
            contents,
            snapshots: BTreeMap::new(),
            erasures: Erasures::default(),
            parent: None,
            n_drops: 0,
            n_restores: 0,
            receipts: BTreeMap::new(),
            loads: BTreeMap::new(),
        }
    }

    pub(super) fn restore(&mut self, contents: &Contents, moment: Moment) {
        self.contents = contents.clone();
        self.n_restores += 1;
        self.end_loads();
        self.journal = Journal::new(contents, moment);
        for (receipt, ..) in self.receipts.values_mut() {
            *receipt = Receipt::Void;
        }
    }

    pub(super) fn restore_snapshot(&mut self, contents: &Contents, moment: Moment) {
        let keeps_attribute = match (self.contents.dropped, contents.dropped) {
            (None, None) => true,
            (Some(_), Some(_)) => self.n_drops + self.n_restores == 0,
            _ => false,
        };
        self.restore(contents, moment);
        self.n_restores -= u32::from(keeps_attribute);
    }

    /// Takes over the idempotency keys that are known to stand in the source of a branch or copy.
    pub(super) fn with_receipts_of(mut self, source: &Self) -> Self {
        self.receipts.clone_from(&source.receipts);
        self.receipts
            .retain(|_, (receipt, ..)| *receipt == Receipt::Valid);
        self
    }

    pub(super) fn doubt_receipts(&mut self) {
        for (receipt, ..) in self.receipts.values_mut() {
            *receipt = Receipt::Doubtful.max(*receipt);
        }
    }

    pub(super) fn widen(&mut self) {
        if !std::mem::replace(&mut self.contents.is_widened, true) {
            self.end_loads();
        }
    }

    pub(super) fn drop_attribute(&mut self) {
        self.end_loads_with_attribute();
        self.n_drops += u32::from(self.contents.dropped.is_some());
        self.contents.drop_attribute();
        self.journal.drop_attribute();
    }

    pub(super) fn write(
        &self,
        key: &'static str,
        route: Route,
        edits: &[(u64, Edit)],
        moment: Moment,
    ) -> Outcomes<Self> {
        let mut outcomes = Vec::new();
        let mut before = self.clone();
        if let Route::Bulk { receipt } = route {
            let unchanged = |status| (status, self.clone());
            match self.receipts.get(&receipt).map(|(standing, ..)| standing) {
                None => {}
                Some(Receipt::Valid) => return vec![unchanged(200)],
                Some(Receipt::Doubtful) => outcomes.extend([200, 422].map(unchanged)),
                Some(Receipt::Void) => outcomes.push(unchanged(422)),
            }
            let entry = (Receipt::Valid, moment.round, key);
            before.receipts.insert(receipt, entry);
        }
        // A batch commits only the last version of each document.
        let mut results = vec![(self.contents.clone(), BTreeMap::new())];
        for (id, edit) in edits {
            let mut next = Vec::new();
            for (contents, versions) in &results {
                for effect in contents.effects(*id, edit, route, moment) {
                    let (mut contents, mut versions) = (contents.clone(), versions.clone());
                    if let Some(version) = effect {
                        contents.set(*id, version.clone());
                        versions.insert(*id, version);
                    }
                    next.push((contents, versions));
                }
            }
            results = next;
        }
        let names_attribute = edits.iter().any(|(_, edit)| match edit {
            Edit::Upsert(fields) => fields.contains_key(DROPPED),
            Edit::Patch(patch) => patch.contains_key(DROPPED),
            _ => false,
        });
        for (_, versions) in results {
            let mut after = before.clone();
            for (id, version) in versions {
                after.journal.record(key, id, version.clone(), moment);
                after.contents.set(id, version);
            }
            // An edit without a lasting value may or may not add its attribute to the schema.
            if !names_attribute || !after.contents.shows_attribute() {
                outcomes.push((200, after.clone()));
            }
            if names_attribute {
                after.contents.add_attribute();
                outcomes.push((200, after));
            }
        }
        outcomes
    }
}
