//! Deletes many objects.

use futures::stream::{self, StreamExt, TryStreamExt};

use crate::error::Result;
use crate::store::Bucket;

/// Deletes objects in any order, `concurrency` at a time, and returns their number. Stops at the first error.
pub(crate) async fn delete_objects(
    bucket: &dyn Bucket,
    keys: Vec<String>,
    concurrency: usize,
) -> Result<u64> {
    let n_keys = keys.len() as u64;
    let deletes = stream::iter(keys).map(|key| async move { bucket.delete(&key).await });
    deletes
        .buffer_unordered(concurrency)
        .try_collect::<()>()
        .await?;
    Ok(n_keys)
}
