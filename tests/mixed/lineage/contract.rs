//! The contract of an erasure, in terms of the model: what a request may change, and what its clean receipt promises.

use std::collections::{BTreeMap, BTreeSet};

use super::model::{
    Backup, Contents, Incarnation, IncarnationNumber, Life, Model, Version, VersionNumber,
};
use super::step::{Erasure, Subject};

type Incarnations = BTreeSet<IncarnationNumber>;

/// The reach of one request, from the state before it.
pub(super) struct Contract<'a> {
    model: &'a Model,
    erasure: &'a Erasure,
    /// The namespace that the request names.
    pub(super) named: IncarnationNumber,
    /// The namespaces that are linked to it by branching, or by a restore under a backup's own name.
    pub(super) lineage: Incarnations,
    /// The lineage, the earlier namespaces of the request's names, and all that descends from those.
    pub(super) scope: Incarnations,
    /// The namespaces in which documents are deleted, each with those documents.
    pub(super) deletions: BTreeMap<IncarnationNumber, Vec<Version>>,
}

/// Versions that are left in none of some namespaces, nor in their snapshots and backups.
pub(super) struct Promise<'a> {
    pub(super) scope: &'a Incarnations,
    pub(super) versions: BTreeSet<VersionNumber>,
}

impl Subject {
    pub(super) fn matches(self, version: &Version) -> bool {
        match self {
            Self::User(user) => version.user == user,
            Self::Id(id) => version.id == id,
        }
    }
}

impl Incarnation {
    fn origins(&self) -> impl Iterator<Item = IncarnationNumber> {
        self.restored_from.iter().copied().chain(self.branched_from)
    }
}

impl Model {
    /// Adds to `members` all namespaces that a chain of links leads to.
    fn closure(
        &self,
        mut members: Incarnations,
        is_linked: impl Fn(IncarnationNumber, IncarnationNumber) -> bool,
    ) -> Incarnations {
        let mut pending = Vec::from_iter(members.iter().copied());
        while let Some(member) = pending.pop() {
            for other in 0..self.incarnations.len() {
                if is_linked(member, other) && members.insert(other) {
                    pending.push(other);
                }
            }
        }
        members
    }

    fn is_origin(&self, origin: IncarnationNumber, descendant: IncarnationNumber) -> bool {
        self.incarnations[descendant]
            .origins()
            .any(|other| other == origin)
    }
}

impl<'a> Contract<'a> {
    pub(super) fn new(model: &'a Model, erasure: &'a Erasure) -> Self {
        let named = model.number(erasure.name);
        let lineage = model.closure([named].into(), |one, other| {
            model.is_origin(one, other) || model.is_origin(other, one)
        });
        let names = [erasure.name, model.incarnations[named].name];
        let namesakes = (0..model.incarnations.len())
            .filter(|number| names.contains(&model.incarnations[*number].name));
        let mut scope = model.closure(namesakes.collect(), |one, other| {
            model.is_origin(one, other)
        });
        scope.extend(&lineage);
        let mut deletions = BTreeMap::new();
        for number in &lineage {
            let namespace = &model.incarnations[*number];
            let is_open = namespace.life == Life::Live && !model.is_locked(*number);
            if *number == named || erasure.erases_branches && is_open {
                let versions = namespace
                    .contents
                    .documents
                    .values()
                    .map(|version| model.versions[*version]);
                let matches = versions.filter(|version| erasure.subject.matches(version));
                deletions.insert(*number, matches.collect());
            }
        }
        Self {
            model,
            erasure,
            named,
            lineage,
            scope,
            deletions,
        }
    }

    fn stores(&self, contents: &Contents, is_wanted: impl Fn(&Version) -> bool) -> bool {
        contents
            .stored
            .iter()
            .any(|version| is_wanted(&self.model.versions[*version]))
    }

    /// The erased namespaces that are `owner`, or were restored from it.
    fn heirs(&self, owner: IncarnationNumber) -> Incarnations {
        let is_restored = |one, other: IncarnationNumber| {
            self.model.incarnations[other].restored_from.contains(&one)
        };
        let mut heirs = self.model.closure([owner].into(), is_restored);
        heirs.retain(|heir| self.deletions.contains_key(heir));
        heirs
    }

    /// Whether a holder's files have a match, or an id that the request deletes in its owner or an heir of that.
    fn is_found_in(&self, owner: IncarnationNumber, contents: &Contents) -> bool {
        let heirs = self.heirs(owner);
        let deletions = heirs.iter().flat_map(|heir| &self.deletions[heir]);
        let ids: BTreeSet<u64> = deletions.map(|version| version.id).collect();
        self.stores(contents, |version| {
            self.erasure.subject.matches(version) || ids.contains(&version.id)
        })
    }

    pub(super) fn may_drop_snapshot(&self, owner: IncarnationNumber, snapshot: &Contents) -> bool {
        self.erasure.drops_snapshots
            && self.deletions.contains_key(&owner)
            && self.is_found_in(owner, snapshot)
    }

    pub(super) fn may_drop_backup(&self, backup: &Backup) -> bool {
        let is_reached = !self.heirs(backup.owner).is_empty() || self.may_end(backup.owner);
        self.erasure.drops_backups
            && is_reached
            && (backup.may_be_damaged || self.is_found_in(backup.owner, &backup.contents))
    }

    /// Whether the request may end the undelete period of a namespace.
    pub(super) fn may_end(&self, number: IncarnationNumber) -> bool {
        self.erasure.drops_deleted_namespaces
            && self.scope.contains(&number)
            && self.model.incarnations[number].life != Life::Live
    }

    /// The promises of a clean receipt, if the request and its earlier attempts have deleted `erased_documents`. Those reach a
    /// namespace outside the lineage only by a copy, which makes them other documents.
    pub(super) fn promises(&self, erased_documents: &BTreeSet<VersionNumber>) -> [Promise<'_>; 2] {
        let select = |is_wanted: &dyn Fn(&Version) -> bool| {
            let numbers = 0..self.model.versions.len();
            numbers
                .filter(|number| is_wanted(&self.model.versions[*number]))
                .collect()
        };
        [
            Promise {
                scope: &self.scope,
                versions: select(&|version| self.erasure.subject.matches(version)),
            },
            Promise {
                scope: &self.lineage,
                versions: select(&|version| erased_documents.contains(&version.document)),
            },
        ]
    }
}
