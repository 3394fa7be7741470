//! Markers that queue dropped namespaces for the reaper.

use std::sync::Arc;

use bytes::Bytes;

use super::handle::Namespace;
use super::node::NodeState;
use crate::error::Result;
use crate::format::path;
use crate::lsm::State;
use crate::store::create_once;
use crate::types::{NamespaceId, Timestamp};

/// Marker timestamps up to this value denote a purge, which has no grace period.
const PURGE_MARKER_TIME_MAX: Timestamp = Timestamp(1_000_000_000);

/// Returns the timestamp for a purge marker. It encodes the last undelete, so that earlier markers do not apply.
pub(crate) fn purge_marker_time(state: &State) -> Timestamp {
    Timestamp(i64::try_from(state.restored_by()).unwrap_or(i64::MAX)).min(PURGE_MARKER_TIME_MAX)
}

/// Whether a marker timestamp denotes a purge.
pub(crate) fn is_purge(marker_time: Timestamp) -> bool {
    marker_time <= PURGE_MARKER_TIME_MAX
}

impl NodeState {
    /// The timestamp for a marker with a grace period. A clock that is stuck in 1970 must not turn it into a purge.
    pub(crate) async fn drop_marker_time(&self) -> Result<Timestamp> {
        let earliest_time = Timestamp(PURGE_MARKER_TIME_MAX.0 + 1);
        Ok(self.store_time_or_own().await?.max(earliest_time))
    }

    /// Marks an incarnation for the reaper: dropped now, or at `marker_time`.
    pub(crate) async fn mark_dropped(
        &self,
        id: NamespaceId,
        marker_time: Option<Timestamp>,
    ) -> Result<()> {
        let marker_time = match marker_time {
            Some(marker_time) => marker_time,
            None => self.drop_marker_time().await?,
        };
        create_once(&*self.bucket, &path::dropped(marker_time, id), Bytes::new()).await?;
        Ok(())
    }
}

impl Namespace {
    /// Marks a namespace whose `state` is already reaped for the reaper again.
    pub(super) fn reap_again(&self, state: &State) {
        let (shared, name) = (Arc::clone(&self.shared), self.name.clone());
        let (id, marker_time) = (self.id(), purge_marker_time(state));
        self.shared.tasks.spawn(async move {
            if let Err(error) = shared.mark_dropped(id, Some(marker_time)).await {
                let error = error.chain();
                tracing::warn!(namespace = %name, error, "namespace with a stray slot was not marked");
            }
        });
    }
}
