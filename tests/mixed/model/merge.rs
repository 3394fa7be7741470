//! The model of merging a branch into its source, after `docs/api/branches.md`.

use std::collections::BTreeSet;

use super::contents::{Attribute, Contents, Documents};
use super::namespace::Namespace;
use super::undo::OPERATOR;
use super::{Model, Moment, Outcomes};
use crate::call::{Call, DROPPED, Fields, OnConflict};

/// The link from a branch to its source.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Parent {
    identity: u64,
    /// The source's numbers of drops and restores at the branching, and whether it had the attribute that gets dropped.
    n_drops: u32,
    n_restores: u32,
    had_attribute: bool,
    /// The branch as of the branching or the last merge.
    base: Contents,
    /// The branch as each merge since then saw it, and whether that merge wrote to the source.
    unfinished: BTreeSet<(Contents, bool)>,
}

/// The side that has dropped the attribute since the branching.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DropHistory {
    Neither,
    Source,
    Branch,
    /// Both, or beside a restore. The model then fixes only the other attributes.
    Unclear,
}

/// The effect of a merge on one document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Resolution {
    Unchanged,
    Apply,
    Conflict,
}

fn resolve(shared: Option<&Fields>, ours: Option<&Fields>, theirs: Option<&Fields>) -> Resolution {
    if theirs == shared || theirs == ours {
        Resolution::Unchanged
    } else if ours == shared {
        Resolution::Apply
    } else {
        Resolution::Conflict
    }
}

/// The visible documents of the states that a merge compares.
struct Comparison {
    drops: DropHistory,
    branch_has_attribute: bool,
    base: Documents,
    unfinished: Vec<(Documents, bool)>,
    ours: Documents,
    theirs: Documents,
    /// The documents whose plain vectors, which the model does not hold, may have changed on either side.
    rewritten: BTreeSet<u64>,
}

impl Comparison {
    /// The possible resolutions of a document, each with the value that taking it gives the attribute that gets dropped.
    fn options(&self, id: u64, stored: Option<&Fields>) -> Vec<(Resolution, Option<i64>)> {
        let value = |fields: Option<&Fields>| fields?.get(DROPPED).copied();
        let (own, theirs) = (value(self.ours.get(&id)), value(stored));
        let earlier = self.unfinished.iter().map(|(documents, _)| documents);
        let earlier = Vec::from_iter(
            earlier
                .chain([&self.base])
                .map(|documents| value(documents.get(&id))),
        );
        let has_values = own.or(theirs).is_some() || earlier.iter().any(Option::is_some);
        let is_stale = earlier.iter().all(|value| *value == theirs);
        let with = |resolutions: Vec<Resolution>, value| {
            Vec::from_iter(resolutions.into_iter().map(|one| (one, value)))
        };
        match self.drops {
            _ if !has_values => with(self.resolutions(id, true), None),
            DropHistory::Neither => with(self.resolutions(id, true), theirs),
            DropHistory::Source if is_stale && own.is_none() && self.base.contains_key(&id) => {
                with(self.resolutions(id, false), None)
            }
            DropHistory::Branch if !self.branch_has_attribute => {
                with(self.resolutions(id, false), own)
            }
            _ => {
                let mut resolutions = self.resolutions(id, false);
                if resolutions.contains(&Resolution::Unchanged) && self.ours.contains_key(&id) {
                    resolutions.push(Resolution::Apply);
                }
                resolutions.push(Resolution::Conflict);
                let values = BTreeSet::from([own, theirs, None]);
                values
                    .into_iter()
                    .flat_map(|value| with(resolutions.clone(), value))
                    .collect()
            }
        }
    }

    /// A version that an unfinished merge wrote is no change of the source. One that it did not write may pass for that.
    fn resolutions(&self, id: u64, compares_attribute: bool) -> Vec<Resolution> {
        let version = |documents: &Documents| {
            let mut fields = documents.get(&id)?.clone();
            fields.retain(|name, _| compares_attribute || *name != DROPPED);
            Some(fields)
        };
        let (ours, theirs) = (version(&self.ours), version(&self.theirs));
        let against =
            |shared: &Documents| resolve(version(shared).as_ref(), ours.as_ref(), theirs.as_ref());
        let received = self
            .unfinished
            .iter()
            .filter(|(documents, _)| version(documents) == ours);
        let mut resolutions =
            Vec::from_iter(received.clone().map(|(documents, _)| against(documents)));
        if !received.clone().any(|(_, is_written)| *is_written) {
            resolutions.push(against(&self.base));
        }
        if self.rewritten.contains(&id) {
            resolutions.push(Resolution::Conflict);
        }
        resolutions.dedup();
        resolutions
    }
}

impl Namespace {
    pub(super) fn branched_from(mut self, source: &Self, is_of_snapshot: bool) -> Self {
        self.parent = Some(Parent {
            identity: source.identity,
            n_drops: source.n_drops,
            n_restores: source.n_restores,
            had_attribute: self.contents.dropped.is_some(),
            base: self.contents.clone(),
            unfinished: BTreeSet::new(),
        });
        self.n_restores += u32::from(is_of_snapshot);
        self
    }

    pub(super) fn is_branch_of(&self, source: &Self) -> bool {
        self.parent
            .as_ref()
            .is_some_and(|parent| parent.identity == source.identity)
    }

    fn drop_history(&self, branch: &Self, parent: &Parent) -> DropHistory {
        let is_clear = parent.had_attribute && self.n_restores == parent.n_restores;
        match (self.n_drops > parent.n_drops, branch.n_drops > 0) {
            _ if branch.n_restores > 0 => DropHistory::Unclear,
            (false, false) => DropHistory::Neither,
            (true, false) if is_clear => DropHistory::Source,
            (false, true) if is_clear => DropHistory::Branch,
            _ => DropHistory::Unclear,
        }
    }

    /// The possible states after a merge, and whether a conflict may refuse it.
    fn merged(&self, branch: &Self, rule: OnConflict, moment: Moment) -> (BTreeSet<Self>, bool) {
        let (parent, head) = (branch.parent.as_ref().expect("a branch"), &branch.contents);
        let unfinished = parent.unfinished.iter();
        let comparison = Comparison {
            drops: self.drop_history(branch, parent),
            branch_has_attribute: head.dropped.is_some(),
            base: parent.base.visible(moment),
            unfinished: Vec::from_iter(
                unfinished.map(|(state, is_written)| (state.visible(moment), *is_written)),
            ),
            ours: self.contents.visible(moment),
            theirs: head.visible(moment),
            rewritten: &self.contents.rewritten | &head.rewritten,
        };
        let states = comparison.unfinished.iter().map(|(documents, _)| documents);
        let states = states.chain([&comparison.base, &comparison.theirs]);
        let ids: BTreeSet<u64> = states.flat_map(Documents::keys).copied().collect();
        let (mut results, mut may_refuse) = (BTreeSet::from([self.clone()]), false);
        for id in ids {
            let stored = head.documents.get(&id);
            let mut versions = BTreeSet::new();
            for (resolution, value) in comparison.options(id, stored) {
                match (resolution, rule) {
                    (Resolution::Conflict, OnConflict::Refuse) => may_refuse = true,
                    (Resolution::Unchanged, _) | (Resolution::Conflict, OnConflict::Ours) => {
                        versions.insert(None);
                    }
                    _ => {
                        versions.insert(Some(stored.cloned().map(|mut fields| {
                            fields.remove(DROPPED);
                            fields.extend(value.map(|value| (DROPPED, value)));
                            fields
                        })));
                    }
                }
            }
            let mut next = BTreeSet::new();
            for (result, version) in results
                .iter()
                .flat_map(|result| versions.iter().map(move |one| (result, one)))
            {
                let mut result = result.clone();
                if let Some(version) = version {
                    result.journal.record(OPERATOR, id, version.clone(), moment);
                    result.contents.set_purgeable(id, version.clone());
                }
                next.insert(result);
            }
            results = next;
        }
        let results = results
            .into_iter()
            .flat_map(|result| result.with_schema_of(head));
        (results.collect(), may_refuse)
    }

    /// The schemas that a merge may leave: it adds an attribute at least if a value arrives.
    fn with_schema_of(mut self, head: &Contents) -> Vec<Self> {
        self.contents.plain_vectors.extend(&head.plain_vectors);
        if head.is_widened {
            self.widen();
        }
        let Some(theirs) = head.dropped else {
            return vec![self];
        };
        let may_lack = self.contents.dropped.is_none() && !self.contents.shows_attribute();
        let mut states = Vec::from_iter(may_lack.then(|| self.clone()));
        let own = self.contents.dropped.unwrap_or(theirs);
        self.contents.dropped = Some(Attribute {
            is_filterable: own.is_filterable && theirs.is_filterable,
        });
        states.push(self);
        states
    }
}

impl Model {
    fn with_parent(mut self, branch: &str, change: impl FnOnce(&mut Parent, Contents)) -> Self {
        let branch = self.namespaces.get_mut(branch).expect("a namespace");
        change(
            branch.parent.as_mut().expect("a branch"),
            branch.contents.clone(),
        );
        self
    }

    fn with_unfinished(self, branch: &str, is_written: bool) -> Self {
        self.with_parent(branch, |parent, head| {
            parent.unfinished.insert((head, is_written));
        })
    }

    pub(super) fn merge(
        &self,
        call: &Call,
        from: &str,
        rule: OnConflict,
        moment: Moment,
    ) -> Outcomes<Self> {
        let (source, branch) = (&self.namespaces[&call.namespace], &self.namespaces[from]);
        let sides = [&source.contents, &branch.contents];
        let [ours, theirs] = sides.map(|side| side.embeddings.keys());
        if !ours.eq(theirs) {
            return self.refuse(400);
        }
        let (results, may_refuse) = source.merged(branch, rule, moment);
        let mut outcomes = Vec::from_iter(results.into_iter().map(|merged| {
            let merged = self
                .with(&call.namespace, merged)
                .with_parent(from, |parent, head| {
                    (parent.base, parent.unfinished) = (head, BTreeSet::new());
                });
            (200, merged)
        }));
        if may_refuse {
            outcomes.push((409, self.clone().with_unfinished(from, false)));
        }
        if source.contents.is_widened != branch.contents.is_widened
            || sides.iter().any(|side| side.may_lack_vectors)
        {
            outcomes.extend(self.refuse(400));
        }
        outcomes
    }

    /// The states after a merge that stopped before or after its commit.
    pub(super) fn interrupted_merge(
        &self,
        call: &Call,
        from: &str,
        rule: OnConflict,
        moment: Moment,
    ) -> Vec<Self> {
        let (source, branch) = (&self.namespaces[&call.namespace], &self.namespaces[from]);
        let (written, _) = source.merged(branch, rule, moment);
        let written = written
            .into_iter()
            .map(|merged| self.with(&call.namespace, merged));
        let mut states = Vec::from_iter(written.map(|model| model.with_unfinished(from, true)));
        states.push(self.clone().with_unfinished(from, false));
        states
    }
}
