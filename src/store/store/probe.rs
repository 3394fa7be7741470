//! Probes whether the store accepts writes.

use bytes::Bytes;

use super::{Bucket, CreateOutcome, StoreError};

/// Creates `key` with `bytes` zeros, then deletes it.
///
/// Errors: those of either operation. Cancel safe: the object may be left behind.
pub async fn probe(bucket: &dyn Bucket, key: &str, bytes: usize) -> Result<(), StoreError> {
    let create_result = match bucket.create(key, Bytes::from(vec![0; bytes])).await {
        Ok(CreateOutcome::Created { .. } | CreateOutcome::Exists) => Ok(()),
        Ok(CreateOutcome::Unknown(error)) => Err(error),
        // Nothing was written: nothing to remove.
        Err(error) => return Err(error),
    };
    let delete_result = bucket.delete(key).await;
    create_result.and(delete_result)
}
