//! Deletes many objects.

use futures::stream::{self, StreamExt, TryStreamExt};

use crate::error::Result;
use crate::store::Bucket;

/// Objects deleted at once. A busy log leaves thousands of slots a minute, and a request may take 50 ms.
const DELETE_CONCURRENCY: usize = 32;

/// Deletes objects in any order, and returns their number. Stops at the first error.
pub(crate) async fn delete_objects(bucket: &dyn Bucket, keys: Vec<String>) -> Result<u64> {
    let n_keys = keys.len() as u64;
    let deletes = stream::iter(keys).map(|key| async move { bucket.delete(&key).await });
    deletes
        .buffer_unordered(DELETE_CONCURRENCY)
        .try_collect::<()>()
        .await?;
    Ok(n_keys)
}
