//! The merges that are due in a namespace, and their gauge.

use std::sync::atomic::Ordering;

use super::handle::Namespace;
use super::jobs::CompactionScope;
use super::view::View;
use crate::lsm::state::Lifecycle;
use crate::lsm::{Policy, State, pick};

impl Namespace {
    /// The merge that this node should start automatically.
    pub(crate) fn due_compaction(&self, view: &View) -> Option<CompactionScope> {
        let due_compaction = view.due_compaction(&self.shared.options.compaction);
        due_compaction.filter(|_| !self.compactor.is_paused())
    }

    /// Whether a merge or an index build is due in the cached view.
    pub(crate) fn needs_merge_or_index(&self) -> bool {
        let view = self.view();
        self.due_compaction(&view).is_some()
            || view.lacks_index()
            || view.needs_vector_index(&self.shared.options)
    }

    /// Recomputes the merge debt of a view and updates the gauge.
    pub(crate) fn update_debt(&self, view: &View) {
        let debt = match view.state.life {
            Lifecycle::Live => pick::debt(&view.state, &self.compaction_policy(&view.state)),
            Lifecycle::Dropped | Lifecycle::Reaped => 0,
        };
        self.set_debt(debt);
    }

    /// The node's merge policy with the namespace's overrides, for rows as wide as its schema.
    pub(crate) fn compaction_policy(&self, state: &State) -> Policy {
        let compaction = self.shared.options.compaction;
        let policy = compaction.of(&state.settings().merging).policy;
        policy.for_row_width(state.schema.row_width())
    }

    /// Sets this namespace's share of the merge debt gauge.
    pub(crate) fn set_debt(&self, debt: u64) {
        let previous_debt = self.compactor.debt.swap(debt, Ordering::AcqRel);
        let gauge = &self.shared.metrics.compaction.debt_bytes;
        gauge.add(debt as i64 - previous_debt as i64);
    }
}
