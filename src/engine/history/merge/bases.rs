//! The snapshots and the record that a branch keeps for its merges.
//!
//! Each merge takes a snapshot, its head, before it writes. A head stays until a merge finishes, because the source may have any part
//! of it. Only the merge of the newest head may write: it fences the source's log first, and a merge confirms its head after each
//! read of the source. So a replaced merge either commits ahead of the fence or not at all.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::{Code, Error, ErrorKind, Result};
use crate::lsm::checkpoint::{MERGE_BASE, MERGE_HEAD, is_merge_head};
use crate::lsm::settings::{MERGE_FENCE, MERGE_LINEAGE};
use crate::lsm::state::Lifecycle;
use crate::lsm::{Entry, Snapshot, State};
use crate::maintain;
use crate::namespace::{Namespace, View};
use crate::query::request::Point;
use crate::rows::lineage::Lineage;
use crate::types::WalSeq;

/// Unfinished merges of different states that a branch may have.
const UNFINISHED_MERGES_MAX: usize = 100;

/// The snapshot of a merge, and its name.
pub(super) type MergeHead = (String, Snapshot);

/// The states of a branch that its source may have received.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Bases {
    pub(super) base: Snapshot,
    /// The heads since then, oldest first.
    pub(super) heads: Vec<MergeHead>,
}

impl Bases {
    /// Finds them in a state of `branch`. Errors: `InvalidRequest` if it is no branch of `source`; `Gone` without a merge base.
    pub(super) fn from_state(
        source: &Namespace,
        branch: &Namespace,
        state: &State,
    ) -> Result<Self> {
        check_parent(source, branch, state)?;
        let base = state.snapshots.get(MERGE_BASE).copied().ok_or_else(|| {
            let message = format!(
                "branch `{}` can no longer be merged: its snapshot `{MERGE_BASE}` was deleted",
                branch.name
            );
            Error::new(ErrorKind::Gone, Code::StateNotRetained, message)
        })?;
        Ok(Self {
            base,
            heads: heads_since(&base, state),
        })
    }

    /// Checks that no other merge has begun or finished by a later state. Errors: `Unavailable`.
    pub(super) fn confirm(&self, branch: &Namespace, state: &State) -> Result<()> {
        let is_base_current = state.snapshots.get(MERGE_BASE) == Some(&self.base)
            && heads_since(&self.base, state).last() == self.heads.last();
        if is_base_current {
            Ok(())
        } else {
            Err(superseded_error(branch))
        }
    }

    /// Checks that there is room for another head. Errors: `InvalidRequest`.
    pub(super) fn check_head_limit(&self, branch: &Namespace) -> Result<()> {
        match self
            .heads
            .first()
            .filter(|_| self.heads.len() >= UNFINISHED_MERGES_MAX)
        {
            None => Ok(()),
            Some((oldest, _)) => Err(Error::invalid(format!(
                "branch `{}` has the maximum of {UNFINISHED_MERGES_MAX} unfinished merges: delete its snapshot `{oldest}` first",
                branch.name
            ))),
        }
    }

    /// Opens them, oldest first. Errors: as `view_of`.
    pub(super) async fn views(
        &self,
        branch: &Arc<Namespace>,
        newest_view: &Arc<View>,
    ) -> Result<Vec<Arc<View>>> {
        let mut views = Vec::new();
        for snapshot in [&self.base]
            .into_iter()
            .chain(self.heads.iter().map(|(_, head)| head))
        {
            let point = Point::from(snapshot.seq);
            views.push(branch.view_of(&point, Arc::clone(newest_view)).await?);
        }
        Ok(views)
    }

    /// The lineage of the base, given its view, the branch's newest state and the source. Errors: `Corrupted`.
    pub(super) fn lineage(
        &self,
        base: &View,
        newest_state: &State,
        ours: &View,
    ) -> Result<Lineage> {
        // Only the first state of a branch is its own merge base.
        let is_fork = base.state.snapshots.get(MERGE_BASE) == Some(&self.base);
        match newest_state.config.get(&lineage_key(&self.base)) {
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
            self.confirm(branch, state)?;
            let mut settings = self.outdated_lineages(state);
            settings.insert(lineage_key(&head), Some(record.clone()));
            Ok(Some(Entry::Configure { batch, settings }))
        })
        .await?;
        maintain::change_snapshots(branch, |state| {
            self.confirm(branch, state)?;
            let heads = state.snapshots.keys().filter(|name| is_merge_head(name));
            let head_removals = heads.map(|name| (name.clone(), None));
            Ok(Some(
                head_removals
                    .chain([(MERGE_BASE.to_owned(), Some(head))])
                    .collect(),
            ))
        })
        .await?;
        maintain::consider_collection(branch);
        Ok(())
    }

    /// Removes the newest head, whose merge has written nothing. A failure only leaves it to the next merge.
    pub(super) async fn abandon(&self, branch: &Arc<Namespace>) {
        let remove = |state: &State| {
            let head = self
                .heads
                .last()
                .filter(|_| self.confirm(branch, state).is_ok());
            Ok(head.map(|(name, _)| [(name.clone(), None)].into()))
        };
        if let Err(error) = maintain::change_snapshots(branch, remove).await {
            tracing::warn!(namespace = %branch.name, error = %error.chain(), "snapshot of a failed merge is left to the next");
        }
    }

    fn outdated_lineages(&self, state: &State) -> BTreeMap<String, Option<String>> {
        let (keys, current_key) = (state.config.keys(), lineage_key(&self.base));
        keys.filter(|key| key.starts_with(MERGE_LINEAGE) && **key != current_key)
            .map(|key| (key.clone(), None))
            .collect()
    }
}

/// Gives a merge its head. It takes over `unfinished_head`, the head of a merge of the same documents, if that still exists.
///
/// Also returns whether it did. Errors: as `create_snapshot`.
pub(super) async fn take_head(
    branch: &Arc<Namespace>,
    unfinished_head: Option<MergeHead>,
) -> Result<(MergeHead, bool)> {
    let name = format!("{MERGE_HEAD}.{:032x}", branch.shared.entropy.next_u128());
    if let Some((old_name, head)) = unfinished_head {
        let rename = |state: &State| {
            let exists = state.snapshots.contains_key(&old_name);
            Ok(exists.then(|| [(old_name.clone(), None), (name.clone(), Some(head))].into()))
        };
        if maintain::change_snapshots(branch, rename).await? {
            return Ok(((name, head), true));
        }
    }
    let head = maintain::create_snapshot(branch, &name, true).await?;
    Ok(((name, head), false))
}

/// Makes every merge that has read the source read it again, and so confirm its head.
pub(super) async fn fence(source: &Arc<Namespace>, (name, _): &MergeHead) -> Result<()> {
    let entry = |batch| Entry::Configure {
        batch,
        settings: [(MERGE_FENCE.to_owned(), Some(name.clone()))].into(),
    };
    maintain::commit_in_lifecycle(source, Lifecycle::Live, entry).await?;
    Ok(())
}

/// The error of a merge that may no longer write.
pub(super) fn superseded_error(branch: &Namespace) -> Error {
    let message = format!(
        "another merge of branch `{}` has replaced this one: try again",
        branch.name
    );
    Error::unavailable(message).with_retry_after_ms(1_000)
}

/// The heads of a state, oldest first. One that is older than the base came too late to write.
fn heads_since(base: &Snapshot, state: &State) -> Vec<MergeHead> {
    let snapshots = state.snapshots.iter();
    let mut heads: Vec<MergeHead> = snapshots
        .filter(|(name, head)| is_merge_head(name) && head.seq >= base.seq)
        .map(|(name, head)| (name.clone(), *head))
        .collect();
    heads.sort_by_key(|(_, head)| head.seq);
    heads
}

fn lineage_key(base: &Snapshot) -> String {
    format!("{MERGE_LINEAGE}{}", base.seq.0)
}

fn check_parent(source: &Namespace, branch: &Namespace, state: &State) -> Result<()> {
    let (branch_name, source_name) = (&branch.name, &source.name);
    let actual_origin = match &state.parent {
        Some(parent) if parent.namespace == source.id() => return Ok(()),
        Some(parent) if parent.name == source_name.as_str() => {
            "a branch of a deleted namespace of that name".to_owned()
        }
        Some(parent) => format!("a branch of `{}`", parent.name),
        None => "a namespace that is no branch".to_owned(),
    };
    Err(Error::invalid(format!(
        "cannot merge `{branch_name}`: expected a branch of `{source_name}`, found {actual_origin}"
    )))
}
