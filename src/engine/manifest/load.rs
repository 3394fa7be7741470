//! Loading the newest readable manifest.

use crate::error::{Error, ErrorKind, Result};
use crate::format::{manifest as codec, path};
use crate::lsm::State;
use crate::store::{Bucket, ListEntry, read_verified};
use crate::types::{NamespaceId, WalSeq};

/// The source of a loaded state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// The manifest of its sequence.
    Manifest,
    /// The `head` copy, because the newest manifest is corrupt.
    Head,
}

/// Restrictions on the manifests to load.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LoadOptions {
    /// Exclusive upper bound on the sequence.
    pub below: Option<WalSeq>,
    /// Whether the `head` copy may substitute for a corrupt manifest.
    pub head: bool,
}

impl LoadOptions {
    /// No restrictions.
    pub const ANY: Self = Self {
        below: None,
        head: true,
    };
}

/// The result of loading manifests.
#[derive(Debug, Default)]
pub struct LoadOutcome<T> {
    /// The states.
    pub states: T,
    /// Errors for the corrupt manifests that were skipped, newest first.
    pub damaged: Vec<Error>,
}

/// Loads the newest readable manifest. If the newest is corrupt, falls back to the `head` copy; if that is corrupt or
/// stale, to an older manifest, from which the log is replayed.
///
/// Errors: `Unavailable`; `unknown_format` for any manifest read.
pub async fn load_newest(
    bucket: &dyn Bucket,
    id: NamespaceId,
    options: LoadOptions,
) -> Result<LoadOutcome<Option<(State, Origin)>>> {
    let LoadOutcome {
        states,
        damaged: damaged_manifests,
    } = list_newest(bucket, id, 1, options.below).await?;
    let mut newest_state = states.into_iter().next();
    let mut origin = Origin::Manifest;
    if !damaged_manifests.is_empty()
        && options.head
        && let Some(copy) = load_head(bucket, id).await?
        && newest_state
            .as_ref()
            .is_none_or(|state| state.seq < copy.seq)
        && options.below.is_none_or(|below_seq| copy.seq < below_seq)
    {
        tracing::warn!(namespace = %id, seq = %copy.seq, "manifest is damaged, using its head copy");
        (newest_state, origin) = (Some(copy), Origin::Head);
    }
    Ok(LoadOutcome {
        states: newest_state.map(|state| (state, origin)),
        damaged: damaged_manifests,
    })
}

/// Loads the manifest at `seq`, if it exists. Errors: `Unavailable`; `Corrupted`; `unknown_format`.
pub async fn load_at(bucket: &dyn Bucket, id: NamespaceId, seq: WalSeq) -> Result<Option<State>> {
    load_by_key(bucket, id, &path::manifest(id, seq), None).await
}

async fn list_newest(
    bucket: &dyn Bucket,
    id: NamespaceId,
    count: usize,
    below_seq: Option<WalSeq>,
) -> Result<LoadOutcome<Vec<State>>> {
    let mut outcome: LoadOutcome<Vec<State>> = LoadOutcome::default();
    for ListEntry { key, .. } in bucket.list(&path::manifest_prefix(id), None, None).await? {
        if outcome.states.len() == count {
            break;
        }
        match load_by_key(bucket, id, &key, below_seq).await {
            Ok(state) => outcome.states.extend(state),
            Err(error) if error.kind() == ErrorKind::Corrupted => {
                tracing::error!(object_key = %key, error = %error, "manifest is damaged");
                outcome.damaged.push(error);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(outcome)
}

/// Returns `None` if the manifest was deleted after being listed, or is excluded by `below_seq`.
async fn load_by_key(
    bucket: &dyn Bucket,
    id: NamespaceId,
    key: &str,
    below_seq: Option<WalSeq>,
) -> Result<Option<State>> {
    let seq = path::parse_manifest(id, key)?;
    if below_seq.is_some_and(|below_seq| seq >= below_seq) {
        return Ok(None);
    }
    let decode = |bytes: bytes::Bytes| codec::decode(key, Some(seq), &bytes);
    let read_result = read_verified(key, || bucket.get(key), decode);
    Ok(read_result.await?.found())
}

/// Loads the `head` copy of the newest manifest, if it exists and is intact.
async fn load_head(bucket: &dyn Bucket, id: NamespaceId) -> Result<Option<State>> {
    let key = path::head(id);
    let decode = |bytes: bytes::Bytes| codec::decode(&key, None, &bytes);
    match read_verified(&key, || bucket.get(&key), decode).await {
        Ok(outcome) => Ok(outcome.found()),
        Err(error) if error.kind() == ErrorKind::Corrupted => Ok(None),
        Err(error) => Err(error),
    }
}
