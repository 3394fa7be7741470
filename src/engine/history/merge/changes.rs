//! Reads the documents that a branch has changed, in id order and in bounded memory.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::plan::Change;
use crate::error::Result;
use crate::namespace::{Namespace, View};
use crate::read::{Diff, Difference, Documents};
use crate::rows::convert::is_conversion;
use crate::types::{DocId, NamespaceSchema};

/// A comparison of states of a branch.
#[derive(Debug)]
pub(super) struct Changes {
    states: Vec<Documents>,
    /// The comparison of each earlier state with the last, and the differing ids that were not returned yet.
    diffs: Vec<(Diff, VecDeque<DocId>)>,
    /// Whether one comparison yields whole versions of all states.
    is_direct: bool,
}

impl Changes {
    /// Begins to compare the last of `views` with each of the others. Errors: from the readers.
    pub(super) async fn new(branch: &Namespace, views: &[Arc<View>]) -> Result<Self> {
        let (mut states, mut diffs) = (Vec::new(), Vec::new());
        for view in views {
            states.push(Documents::including_hidden(branch, Arc::clone(view)).await?);
        }
        let mut is_direct = states.len() == 2;
        if let Some((head, earlier_states)) = states.split_last() {
            for state in earlier_states {
                // A value under a name that was dropped and used again is new, even if it equals the old one.
                let schema = without_reused_names(&state.view.schema, &head.view.schema);
                is_direct &= schema == *state.view.schema;
                let old_state = state.clone().with_schema(&schema);
                let diff = Diff::new(old_state, head.clone(), None).await?;
                diffs.push((diff, VecDeque::new()));
            }
        }
        Ok(Self {
            states,
            diffs,
            is_direct,
        })
    }

    /// Returns the next changes, possibly none; `None` at the end. Errors: from the readers.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Change>>> {
        if let Some((diff, _)) = self.diffs.first_mut().filter(|_| self.is_direct) {
            let differences = diff.next(usize::MAX).await?;
            return Ok(differences.map(|batch| batch.into_iter().map(to_change).collect()));
        }
        let ids = self.next_ids().await?;
        let change = |id: &DocId| Change {
            id: id.clone(),
            versions: Vec::new(),
        };
        let mut changes: Vec<Change> = ids.iter().map(change).collect();
        for state in &self.states {
            for (change, version) in changes.iter_mut().zip(state.get(&ids).await?) {
                change.versions.push(version);
            }
        }
        Ok((!changes.is_empty()).then_some(changes))
    }

    /// The next ids that differ in any comparison, up to the first at which one has to read more. Empty at the end.
    async fn next_ids(&mut self) -> Result<Vec<DocId>> {
        for (diff, ids) in &mut self.diffs {
            while ids.is_empty()
                && let Some(differences) = diff.next(usize::MAX).await?
            {
                ids.extend(differences.into_iter().map(|difference| difference.id));
            }
        }
        let last_ids = self.diffs.iter().filter_map(|(_, ids)| ids.back());
        let (end, mut union) = (last_ids.min().cloned(), BTreeSet::new());
        for (_, ids) in &mut self.diffs {
            let count = ids.partition_point(|id| Some(id) <= end.as_ref());
            union.extend(ids.drain(..count));
        }
        Ok(Vec::from_iter(union))
    }
}

fn without_reused_names(
    old_schema: &NamespaceSchema,
    new_schema: &NamespaceSchema,
) -> NamespaceSchema {
    let mut schema = old_schema.clone();
    schema.attributes.retain(|name, old_attribute| {
        new_schema.get(name).is_none_or(|new_attribute| {
            new_attribute.id == old_attribute.id
                || is_conversion(old_attribute.kind, new_attribute.kind)
        })
    });
    schema
}

fn to_change(Difference { id, old, new }: Difference) -> Change {
    Change {
        id,
        versions: vec![old, new],
    }
}
