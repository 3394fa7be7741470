//! Row counts of the newest state.

use std::sync::Arc;

use crate::error::Result;
use crate::lsm::state::Lifecycle;
use crate::namespace::{
    MissingObject, Namespace, RESTARTS_MAX, View, Visibility, is_missing, not_found,
};
use crate::query::request::Consistency;
use crate::read::ReadView;
use crate::types::system::Cutoffs;

/// The row counts of one view.
#[derive(Debug)]
pub(crate) struct RowCounts {
    pub(crate) view: Arc<View>,
    cutoffs: Cutoffs,
    /// Live rows in segments, hidden ones included.
    pub(crate) segment_rows: u64,
    /// Logical bytes of those rows.
    pub(crate) segment_bytes: u64,
    pub(crate) expired: u64,
    pub(crate) soft_deleted: u64,
}

impl RowCounts {
    async fn load(namespace: &Namespace, view: Arc<View>) -> Result<Self> {
        let (segment_rows, segment_bytes) = namespace.live_totals(&view).await?;
        let cutoffs = namespace.cutoffs(&view);
        let Visibility {
            expired,
            soft_deleted,
            ..
        } = namespace.visibility(&view, cutoffs).await?;
        Ok(Self {
            view,
            cutoffs,
            segment_rows,
            segment_bytes,
            expired,
            soft_deleted,
        })
    }

    /// Holds the state that was counted.
    pub(crate) fn read_view(&self, namespace: &Arc<Namespace>) -> ReadView {
        ReadView {
            namespace: Arc::clone(namespace),
            view: Arc::clone(&self.view),
            cutoffs: self.cutoffs,
        }
    }

    /// The number of documents that queries see.
    pub(crate) fn visible(&self) -> u64 {
        self.view.tail.live_rows + self.segment_rows - self.expired - self.soft_deleted
    }
}

/// Counts the rows of a namespace's newest view. Errors: `NotFound` if it was dropped.
pub(crate) async fn count_rows(namespace: &Arc<Namespace>) -> Result<RowCounts> {
    let mut view = namespace.view_at(Consistency::Strong).await?;
    for _ in 0..RESTARTS_MAX {
        if view.state.life != Lifecycle::Live {
            return Err(not_found(&namespace.name));
        }
        match RowCounts::load(namespace, view).await {
            Ok(counts) => return Ok(counts),
            Err(error) if is_missing(&error) => match namespace.diagnose_missing(error).await? {
                MissingObject::Replaced(newest_view) => view = newest_view,
                MissingObject::Lost(damage) => return Err(damage),
            },
            Err(error) => return Err(error),
        }
    }
    RowCounts::load(namespace, view).await
}
