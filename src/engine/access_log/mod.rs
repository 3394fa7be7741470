//! The objects of the access log: its entries and checkpoints, for servers and for the library.
//!
//! Must not know: the meaning of keys and tenants, which `elacsym-api` keeps. Format: `docs/format/access.md`.

use std::collections::BTreeSet;

use futures::stream::{self, StreamExt, TryStreamExt};

use crate::error::{Error, Fact, Result};
use crate::format::access::{
    self, AccessChange, AccessCheckpoint, AccessEntry, CHECKPOINTS, ENTRIES,
};
use crate::format::record;
use crate::store::{Bucket, ListEntry, Ownership, create_once};
use crate::types::NamespaceName;

/// Entries that a change may lose to other writers.
pub const ATTEMPTS_MAX: usize = 50;
const READ_CONCURRENCY: usize = 32;
/// Entries that a search of the whole log holds at a time.
const SEARCH_BATCH_ENTRIES: usize = 1_024;

/// Reads an entry; `None` beyond the end of the log. Errors: `Unavailable`; `Corrupted` naming the entry. Cancel safe.
pub async fn entry(bucket: &dyn Bucket, seq: u64) -> Result<Option<AccessEntry>> {
    let key = access::key(ENTRIES, seq);
    let bytes = bucket.get(&key).await?.into_bytes();
    bytes.map(|bytes| record::decode(&key, &bytes)).transpose()
}

/// Reads the entries with these numbers, which must exist. Errors: as [`entry`]. Cancel safe.
pub async fn entries(bucket: &dyn Bucket, seqs: Vec<u64>) -> Result<Vec<(u64, AccessEntry)>> {
    let reads = stream::iter(seqs).map(|seq| async move {
        let found = entry(bucket, seq).await?;
        Ok::<_, Error>((seq, found.ok_or_else(|| missing_entry(seq))?))
    });
    reads.buffered(READ_CONCURRENCY).try_collect().await
}

/// Reads the newest checkpoint and the changes after it. A gap must not pass for the end: it could revive revoked keys.
///
/// Errors: as [`entry`]. Cancel safe.
pub async fn load(bucket: &dyn Bucket) -> Result<(Option<AccessCheckpoint>, Vec<AccessChange>)> {
    let checkpoints = bucket.list(CHECKPOINTS, None, None).await?;
    let newest_key = checkpoints.last().map(|object| object.key.as_str());
    let newest_seq = newest_key.and_then(|key| access::parse_key(CHECKPOINTS, key));
    let newest_seq = newest_seq.unwrap_or(0);
    // The newest checkpoint is nearly always readable, so the listing need not wait for it.
    let (checkpoint, mut seqs) = futures::try_join!(
        newest_checkpoint(bucket, &checkpoints),
        list_entries_after(bucket, newest_seq)
    )?;
    let base_seq = checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.seq);
    if base_seq != newest_seq {
        seqs = list_entries_after(bucket, base_seq).await?;
    }
    if let Some((expected_seq, _)) = (base_seq + 1..)
        .zip(&seqs)
        .find(|(expected_seq, listed_seq)| expected_seq != *listed_seq)
    {
        return Err(missing_entry(expected_seq));
    }
    let later_entries = entries(bucket, seqs).await?.into_iter();
    let changes = later_entries.map(|(_, entry)| entry.change);
    Ok((checkpoint, changes.collect()))
}

/// The namespaces that an alias has ever stood for. Reads the whole log. Errors: as [`entry`]. Cancel safe.
pub(crate) async fn alias_targets(
    bucket: &dyn Bucket,
    alias: &NamespaceName,
) -> Result<BTreeSet<NamespaceName>> {
    let last_seq = list_entries_after(bucket, 0).await?.pop().unwrap_or(0);
    let mut targets = BTreeSet::new();
    for first_seq in (1..=last_seq).step_by(SEARCH_BATCH_ENTRIES) {
        let seqs = Vec::from_iter((first_seq..=last_seq).take(SEARCH_BATCH_ENTRIES));
        for (_, found) in entries(bucket, seqs).await? {
            if let AccessChange::PutAlias(change) = found.change
                && change.name == alias.as_str()
            {
                targets.insert(NamespaceName::parse(&change.namespace)?);
            }
        }
    }
    Ok(targets)
}

/// Creates entry `seq`, unless another writer has. Returns whether it did. Errors: `Unavailable`, `OutcomeUnknown`.
pub async fn append(bucket: &dyn Bucket, seq: u64, entry: &AccessEntry) -> Result<bool> {
    let key = access::key(ENTRIES, seq);
    let ownership = create_once(bucket, &key, record::encode(entry).into()).await?;
    Ok(ownership == Ownership::Ours)
}

/// The error of a change that has lost [`ATTEMPTS_MAX`] entries.
pub fn contended_error() -> Error {
    Error::unavailable(format!(
        "lost the race for the access log to other servers {ATTEMPTS_MAX} times"
    ))
    .with_retry_after_ms(1_000)
}

async fn list_entries_after(bucket: &dyn Bucket, seq: u64) -> Result<Vec<u64>> {
    let start_key = access::key(ENTRIES, seq);
    let objects = bucket.list(ENTRIES, Some(&start_key), None).await?;
    let seqs = objects
        .iter()
        .filter_map(|object| access::parse_key(ENTRIES, &object.key));
    Ok(seqs.collect())
}

async fn newest_checkpoint(
    bucket: &dyn Bucket,
    listing: &[ListEntry],
) -> Result<Option<AccessCheckpoint>> {
    for object in listing.iter().rev() {
        let Some(bytes) = bucket.get(&object.key).await?.into_bytes() else {
            continue;
        };
        match record::decode::<AccessCheckpoint>(&object.key, &bytes) {
            Ok(checkpoint) => return Ok(Some(checkpoint)),
            Err(error) => tracing::warn!(
                error = error.chain(),
                "ignoring a checkpoint of the access log"
            ),
        }
    }
    Ok(None)
}

fn missing_entry(seq: u64) -> Error {
    let key = access::key(ENTRIES, seq);
    Error::corrupted(format!(
        "object `{key}` is missing from the access log: see docs/recovery.md"
    ))
    .with_fact(Fact::Object(key))
}
