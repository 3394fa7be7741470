//! Pins: the objects that branches need of their source.
//!
//! A branch writes its pin, then checks that the source still references the objects. A collector reads the source's state, then
//! lists the pins. So either the collector sees the pin, or the branch sees that it came too late.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::stream::{self, StreamExt};

use crate::error::Result;
use crate::format::path;
use crate::format::record::{self, Pin};
use crate::store::{Bucket, create_once, read_decoded};
use crate::types::NamespaceId;

/// Pins read at once.
const READ_CONCURRENCY: usize = 16;

/// Creates the pin of a new branch. Errors: `Unavailable`, `OutcomeUnknown`.
pub async fn create(
    bucket: &dyn Bucket,
    source: NamespaceId,
    branch: NamespaceId,
    objects: BTreeSet<String>,
) -> Result<()> {
    let bytes = Bytes::from(record::encode(&Pin { objects }));
    create_once(bucket, &path::pin(source, branch), bytes)
        .await
        .map(drop)
}

/// Reads the objects that a branch holds of its source. Errors: `Unavailable`; `Corrupted`.
pub async fn read(
    bucket: &dyn Bucket,
    source: NamespaceId,
    branch: NamespaceId,
) -> Result<BTreeSet<String>> {
    let pin: Option<Pin> = read_decoded(bucket, &path::pin(source, branch), record::decode).await?;
    Ok(pin.unwrap_or_default().objects)
}

/// Reduces a pin to `objects`, or deletes it if there are none.
///
/// A branch never needs an object again, so concurrent and late calls can only keep too much. Errors: `Unavailable`.
pub async fn shrink(
    bucket: &dyn Bucket,
    source: NamespaceId,
    branch: NamespaceId,
    objects: BTreeSet<String>,
) -> Result<()> {
    let key = path::pin(source, branch);
    if objects.is_empty() {
        bucket.delete(&key).await?
    } else {
        bucket
            .put(&key, Bytes::from(record::encode(&Pin { objects })))
            .await?
    }
    Ok(())
}

/// Removes from `candidates` the objects that branches of `source` hold, and returns their keys.
///
/// Errors: `Unavailable`; `Corrupted` naming a pin, whose objects are then unknown.
pub async fn exclude<T: Send>(
    bucket: &dyn Bucket,
    source: NamespaceId,
    candidates: &mut BTreeMap<String, T>,
) -> Result<BTreeSet<String>> {
    let mut pinned_keys = BTreeSet::new();
    if candidates.is_empty() {
        return Ok(pinned_keys);
    }
    let listing = bucket.list(&path::pin_prefix(source), None, None).await?;
    let branches: Vec<NamespaceId> = listing
        .iter()
        .filter_map(|pin| path::parse_pin(source, &pin.key))
        .collect();
    let mut pins = stream::iter(branches)
        .map(|branch| read(bucket, source, branch))
        .buffered(READ_CONCURRENCY);
    while !candidates.is_empty()
        && let Some(objects) = pins.next().await
    {
        pinned_keys.extend(
            objects?
                .into_iter()
                .filter(|key| candidates.remove(key).is_some()),
        );
    }
    Ok(pinned_keys)
}
