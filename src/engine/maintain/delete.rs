//! Deletes many objects, within a bound for the whole node.

use futures::stream::{self, StreamExt, TryStreamExt};
use tokio::sync::Semaphore;

use crate::error::Result;
use crate::namespace::NodeState;
use crate::store::StoreError;

/// Objects that one caller removes at once. A busy log leaves thousands of slots a minute, and a request may take 50 ms.
const REMOVAL_CONCURRENCY: usize = 32;

/// Deletes objects of the node's bucket in any order, and returns their number. Stops at the first error.
pub(crate) async fn delete_objects(shared: &NodeState, keys: Vec<String>) -> Result<u64> {
    let n_keys = keys.len() as u64;
    let delete = |key: String| async move { shared.bucket.delete(&key).await };
    remove_each(shared, keys, delete).await?;
    Ok(n_keys)
}

/// Sends a request that removes an object, or its contents, for each key. Stops at the first error.
///
/// Each caller has one request of its own, and shares the node's permits for the others. A log gets one commit at a time, so its
/// cleaning keeps pace however busy the other callers are.
pub(crate) async fn remove_each<F>(
    shared: &NodeState,
    keys: Vec<String>,
    remove: impl Fn(String) -> F + Send + Sync,
) -> Result<()>
where
    F: Future<Output = Result<(), StoreError>> + Send,
{
    let own_permits = &Semaphore::new(1);
    let remove = &remove;
    let remove_in_turn = |key: String| async move {
        // Neither semaphore is ever closed.
        let _permit = tokio::select! {
            biased;
            permit = own_permits.acquire() => permit,
            permit = shared.job_permits.removals.acquire() => permit,
        };
        remove(key).await
    };
    let removals = stream::iter(keys).map(remove_in_turn);
    let removals = removals.buffer_unordered(REMOVAL_CONCURRENCY);
    Ok(removals.try_collect::<()>().await?)
}
