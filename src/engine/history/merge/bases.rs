//! The snapshots and the record that a branch keeps for its merges.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::{Code, Error, ErrorKind, Result};
use crate::lsm::checkpoint::{MERGE_BASE, MERGE_HEAD};
use crate::lsm::settings::MERGE_LINEAGE;
use crate::lsm::{Entry, Snapshot, State};
use crate::maintain;
use crate::namespace::{Namespace, View};
use crate::query::request::Point;
use crate::rows::lineage::Lineage;
use crate::types::WalSeq;

/// The states of a branch that its source may have received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Bases {
    pub(super) base: Snapshot,
}

impl Bases {
    /// Finds them in a state of `branch`. Errors: `InvalidRequest` if it is no branch of `source`; `Gone` without a merge base.
    pub(super) fn of(source: &Namespace, branch: &Namespace, state: &State) -> Result<Self> {
        check_parent(source, branch, state)?;
        let base = state.snapshots.get(MERGE_BASE).copied().ok_or_else(|| {
            let message = format!(
                "branch `{}` can no longer be merged: its snapshot `{MERGE_BASE}` was deleted",
                branch.name
            );
            Error::new(ErrorKind::Gone, Code::StateNotRetained, message)
        })?;
        Ok(Self { base })
    }

    /// Opens them, oldest first. Errors: as `view_of`.
    pub(super) async fn views(
        &self,
        branch: &Arc<Namespace>,
        newest: &Arc<View>,
    ) -> Result<Vec<Arc<View>>> {
        let point = Point::from(self.base.seq);
        Ok(vec![branch.view_of(&point, Arc::clone(newest)).await?])
    }

    /// The lineage of the base, given its view, the branch's newest state and the source. Errors: `Corrupted`.
    pub(super) fn lineage(&self, base: &View, newest: &State, ours: &View) -> Result<Lineage> {
        // Only the first state of a branch is its own merge base.
        let is_fork = base.state.snapshots.get(MERGE_BASE) == Some(&self.base);
        match newest.config.get(&lineage_key(&self.base)) {
            Some(record) => Lineage::parse(record),
            None if is_fork => Ok(Lineage::of_fork(&base.schema, WalSeq(base.seq.0 - 1))),
            None => Ok(Lineage::by_name(&base.schema, &ours.schema, ours.seq)),
        }
    }

    /// Makes the merged state the base. Its lineage goes first, beside the old base's, so that a crash leaves either whole.
    pub(super) async fn advance(
        &self,
        branch: &Arc<Namespace>,
        head: Snapshot,
        lineage: &Lineage,
    ) -> Result<()> {
        let record = lineage.to_json()?;
        maintain::commit_with(branch, |state, batch| {
            let mut settings = self.outdated_lineages(state);
            settings.insert(lineage_key(&head), Some(record.clone()));
            Ok(Some(Entry::Configure { batch, settings }))
        })
        .await?;
        maintain::change_snapshots(branch, |state| {
            let is_ours = state.snapshots.get(MERGE_HEAD) == Some(&head);
            let changes = [
                (MERGE_BASE.to_owned(), Some(head)),
                (MERGE_HEAD.to_owned(), None),
            ];
            Ok(is_ours.then(|| changes.into()))
        })
        .await?;
        maintain::consider_collection(branch);
        Ok(())
    }

    fn outdated_lineages(&self, state: &State) -> BTreeMap<String, Option<String>> {
        let (keys, current) = (state.config.keys(), lineage_key(&self.base));
        keys.filter(|key| key.starts_with(MERGE_LINEAGE) && **key != current)
            .map(|key| (key.clone(), None))
            .collect()
    }
}

fn lineage_key(base: &Snapshot) -> String {
    format!("{MERGE_LINEAGE}{}", base.seq.0)
}

fn check_parent(source: &Namespace, branch: &Namespace, state: &State) -> Result<()> {
    let (from, into) = (&branch.name, &source.name);
    let found = match &state.parent {
        Some(parent) if parent.namespace == source.id() => return Ok(()),
        Some(parent) if parent.name == into.as_str() => {
            "a branch of a deleted namespace of that name".to_owned()
        }
        Some(parent) => format!("a branch of `{}`", parent.name),
        None => "a namespace that is no branch".to_owned(),
    };
    Err(Error::invalid(format!(
        "cannot merge `{from}`: expected a branch of `{into}`, found {found}"
    )))
}
