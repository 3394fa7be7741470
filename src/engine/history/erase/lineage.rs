//! The graph of the ways in which documents pass between incarnations: branches, and restores of backups under their own name.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Doubt;
use crate::types::{NamespaceId, NamespaceName};

/// The relation of an incarnation to the namespace of a request, which decides what the options may do to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kinship {
    /// Branches and restores link the two. All options apply.
    Lineage,
    /// The incarnation had the name of the request before. Only `drops_deleted_namespaces` reaches it.
    Namesake,
    /// The incarnation descends from a namesake, or had the name for another tenant or in another bucket. It is never changed.
    Bystander,
    /// The incarnation may belong to the lineage, and is never changed.
    Possible,
    /// The alias of the request has stood for the name of the incarnation, or of a relative. It is never changed.
    EarlierTarget,
}

impl Kinship {
    /// The reason for which a receipt lists such a namespace, if the relation does not tell.
    pub(super) fn doubt(self) -> Option<Doubt> {
        match self {
            Self::Lineage | Self::Namesake | Self::Bystander => None,
            Self::Possible => Some(Doubt::UnknownLineage),
            Self::EarlierTarget => Some(Doubt::EarlierTarget),
        }
    }
}

/// An incarnation of the family, which may be gone but for its backups.
pub(super) struct Member {
    pub(super) name: NamespaceName,
    pub(super) kinship: Kinship,
}

/// The links among incarnations.
#[derive(Debug, Default)]
pub(super) struct Lineage {
    /// The source of each branch.
    sources: BTreeMap<NamespaceId, NamespaceId>,
    /// The incarnations whose backups each one was restored from.
    origins: BTreeMap<NamespaceId, Vec<NamespaceId>>,
    /// The reverse of both.
    heirs: BTreeMap<NamespaceId, Vec<NamespaceId>>,
}

impl Lineage {
    pub(super) fn add_branch(&mut self, branch: NamespaceId, source: NamespaceId) {
        self.sources.insert(branch, source);
        self.heirs.entry(source).or_default().push(branch);
    }

    pub(super) fn add_restore(&mut self, heir: NamespaceId, origin: NamespaceId) {
        self.origins.entry(heir).or_default().push(origin);
        self.heirs.entry(origin).or_default().push(heir);
    }

    pub(super) fn is_branch(&self, id: NamespaceId) -> bool {
        self.sources.contains_key(&id)
    }

    pub(super) fn is_restored(&self, id: NamespaceId) -> bool {
        self.origins.contains_key(&id)
    }

    /// The number of a branch's ancestors.
    pub(super) fn depth(&self, id: NamespaceId) -> usize {
        let ancestors = std::iter::successors(self.sources.get(&id), |id| self.sources.get(*id));
        // Damaged birth records could form a cycle.
        ancestors.take(self.sources.len()).count()
    }

    /// An incarnation, and all that are linked to it in any direction.
    pub(super) fn relatives(&self, id: NamespaceId) -> BTreeSet<NamespaceId> {
        walk(id, |id| self.neighbours(id)).into_keys().collect()
    }

    /// An incarnation, and all that have received its documents.
    pub(super) fn descendants(&self, id: NamespaceId) -> BTreeSet<NamespaceId> {
        let heirs = |id| self.heirs.get(&id).cloned().unwrap_or_default();
        walk(id, heirs).into_keys().collect()
    }

    /// The incarnations from which one has received its documents.
    pub(super) fn ancestors(&self, id: NamespaceId) -> BTreeSet<NamespaceId> {
        let predecessors = |id| {
            let origins = self.origins.get(&id).into_iter().flatten();
            origins.chain(self.sources.get(&id)).copied().collect()
        };
        let reached = walk(id, predecessors).into_keys();
        reached.filter(|ancestor| *ancestor != id).collect()
    }

    /// The branches that a document has entered or left on its way between two relatives, if a merge or their birth is the only way.
    pub(super) fn branches_between(&self, from: NamespaceId, to: NamespaceId) -> Vec<NamespaceId> {
        let predecessors = walk(from, |id| self.neighbours(id));
        let mut branches = Vec::new();
        let mut current = to;
        while let Some(&Some(previous)) = predecessors.get(&current) {
            for (branch, source) in [(current, previous), (previous, current)] {
                if self.sources.get(&branch) == Some(&source) && !self.is_restored(branch) {
                    branches.push(branch);
                }
            }
            current = previous;
        }
        branches
    }

    fn neighbours(&self, id: NamespaceId) -> Vec<NamespaceId> {
        let lists = [self.origins.get(&id), self.heirs.get(&id)];
        let linked = lists.into_iter().flatten().flatten();
        linked.chain(self.sources.get(&id)).copied().collect()
    }
}

/// Searches breadth first, and returns each incarnation that it reaches with its predecessor.
fn walk(
    start: NamespaceId,
    successors: impl Fn(NamespaceId) -> Vec<NamespaceId>,
) -> BTreeMap<NamespaceId, Option<NamespaceId>> {
    let mut predecessors = BTreeMap::from([(start, None)]);
    let mut queue = VecDeque::from([start]);
    while let Some(current) = queue.pop_front() {
        for successor in successors(current) {
            predecessors.entry(successor).or_insert_with(|| {
                queue.push_back(successor);
                Some(current)
            });
        }
    }
    predecessors
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u128) -> NamespaceId {
        NamespaceId(uuid::Uuid::from_u128(number))
    }

    #[test]
    fn relatives_are_linked_by_branches_and_restores_and_descendants_only_downwards() {
        let mut lineage = Lineage::default();
        for (branch, source) in [(2, 1), (3, 1), (5, 4), (7, 6)] {
            lineage.add_branch(id(branch), id(source));
        }
        lineage.add_restore(id(4), id(3));
        assert_eq!(lineage.relatives(id(2)), [1, 2, 3, 4, 5].map(id).into());
        assert_eq!(lineage.descendants(id(3)), [3, 4, 5].map(id).into());
        assert_eq!(lineage.ancestors(id(5)), [1, 3, 4].map(id).into());
        assert_eq!(lineage.branches_between(id(2), id(5)), [5, 3, 2].map(id));
        assert_eq!([1, 3, 5].map(|n| lineage.depth(id(n))), [0, 1, 1]);
    }
}
