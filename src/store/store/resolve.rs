//! Idempotent creation of objects with one possible content per owner: names, genesis, manifests.

use bytes::Bytes;

use super::{Attempts, Bucket, CreateOutcome, GetOutcome, StoreError};
use crate::boxed;
use crate::error::{Error, Result};

/// Maximum attempts before the outcome of a create is declared unknown, without those that the store has throttled.
const TRIES_MAX: u32 = 5;
/// Maximum attempts of any kind. The time budget of a retry policy ends long before.
const THROTTLED_TRIES_MAX: u32 = 1_000;

/// The owner of the stored object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ownership {
    /// The bytes equal ours, even if another writer stored them.
    Ours,
    /// Another writer's bytes.
    Other(Bytes),
}

/// Creates an object, resolving `Exists` and `Unknown` by reading it back and comparing all bytes.
///
/// Only for keys that this owner always writes with the same content. Cancel safety: the object may or may not appear;
/// calling again with the same bytes returns `Ours` if it did.
///
/// Errors: `Unavailable` if definitely nothing was written, otherwise `OutcomeUnknown`.
#[boxed]
pub async fn create_once(bucket: &dyn Bucket, key: &str, bytes: Bytes) -> Result<Ownership> {
    let mut unknown_outcome: Option<StoreError> = None;
    let mut attempts = Attempts::default();
    let mut n_throttled = 0;
    for attempt in 0..THROTTLED_TRIES_MAX {
        if attempt - n_throttled >= TRIES_MAX {
            break;
        }
        let retry_after_ms = unknown_outcome
            .as_ref()
            .and_then(StoreError::retry_after_ms);
        if attempt > 0 && !bucket.back_off(&mut attempts, retry_after_ms).await {
            break;
        }
        match bucket.create(key, bytes.clone()).await {
            Ok(CreateOutcome::Created { .. }) => return Ok(Ownership::Ours),
            Ok(CreateOutcome::Exists) => {}
            // A read would add to the load. The next create tells whether this one has taken effect.
            Ok(CreateOutcome::Unknown(error)) if error.is_throttled() => {
                n_throttled += 1;
                unknown_outcome = Some(error);
                continue;
            }
            Ok(CreateOutcome::Unknown(error)) => unknown_outcome = Some(error),
            // This attempt was rejected, but an earlier one may still take effect.
            Err(error) => {
                return Err(match unknown_outcome {
                    Some(earlier) => outcome_unknown(key, earlier),
                    None => error.into(),
                });
            }
        }
        match bucket.get(key).await {
            Ok(GetOutcome::Found(object)) if object.bytes == bytes => return Ok(Ownership::Ours),
            Ok(GetOutcome::Found(object)) => return Ok(Ownership::Other(object.bytes)),
            // Not there: nothing was written, or not yet. The next create decides.
            Ok(GetOutcome::Missing { .. }) => tokio::task::yield_now().await,
            Err(error) => return Err(outcome_unknown(key, error)),
        }
    }
    let last_error = unknown_outcome.unwrap_or_else(|| {
        StoreError::indeterminate(
            "create",
            key,
            "the create reported an existing object, but a read found none",
        )
    });
    Err(outcome_unknown(key, last_error))
}

fn outcome_unknown(key: &str, cause: StoreError) -> Error {
    Error::outcome_unknown(format!(
        "the outcome of writing `{key}` is unknown: {cause}"
    ))
    .with_retry_after_ms(1_000)
    .with_source(cause)
}
