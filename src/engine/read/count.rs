//! Row counts of the newest state.

use std::sync::Arc;

use crate::error::Result;
use crate::lsm::state::Lifecycle;
use crate::namespace::{MissingObject, Namespace, RESTARTS_MAX, View, is_missing, not_found};
use crate::query::request::Consistency;

/// The newest view of a namespace, the rows in its segments and their bytes. Errors: `NotFound` if it was dropped.
pub(crate) async fn count_rows(namespace: &Arc<Namespace>) -> Result<(Arc<View>, u64, u64)> {
    let mut view = namespace.view_at(Consistency::Strong).await?;
    for _ in 0..RESTARTS_MAX {
        if view.state.life != Lifecycle::Live {
            return Err(not_found(&namespace.name));
        }
        match namespace.live_totals(&view).await {
            Ok((rows, bytes)) => return Ok((view, rows, bytes)),
            Err(error) if is_missing(&error) => match namespace.diagnose_missing(error).await? {
                MissingObject::Replaced(newest) => view = newest,
                MissingObject::Lost(damage) => return Err(damage),
            },
            Err(error) => return Err(error),
        }
    }
    let (rows, bytes) = namespace.live_totals(&view).await?;
    Ok((view, rows, bytes))
}
