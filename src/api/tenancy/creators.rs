//! The records of creators in the bucket: for each, a sequence of whole states, created with put-if-absent.
//!
//! Old states are deleted, so a slow writer can create a number again. A state therefore counts only if it is still the newest
//! afterwards; otherwise the change is decided anew, and must do no harm when repeated.

use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::access::{self, CreatorRecord, NamespaceLimit};
use crate::format::record;
use crate::store::{Bucket, Ownership, create_once};

/// States that a change may lose to other requests.
const ATTEMPTS_MAX: usize = 50;
/// States that are kept, so that a listing during a change still finds a newer one than any that was deleted.
const CREATOR_STATES_RETAINED: usize = 3;

/// The store of creators' records.
#[derive(Debug)]
pub(super) struct Creators(pub(super) Arc<dyn Bucket>);

impl Creators {
    /// Reads a creator's record. Errors: `Unavailable`, `Corrupted`. Cancel safe.
    pub(super) async fn read(&self, creator: &str) -> Result<CreatorRecord> {
        self.update(creator, |record| async { Ok(record) }).await
    }

    /// Replaces a creator's record by the one that `decide` derives from it, if that differs.
    ///
    /// Errors: those of `decide` and of `read`; `OutcomeUnknown`. Cancel safe: the change may still happen.
    pub(super) async fn update<F>(
        &self,
        creator: &str,
        decide: impl Fn(CreatorRecord) -> F + Send,
    ) -> Result<CreatorRecord>
    where
        F: Future<Output = Result<CreatorRecord>> + Send,
    {
        let prefix = access::creator_prefix(creator);
        for _ in 0..ATTEMPTS_MAX {
            let mut seq = self.list_seqs(&prefix).await?.pop().unwrap_or(0);
            let Some(old_record) = self.state(creator, &prefix, seq).await? else {
                continue;
            };
            let new_record = decide(old_record.clone()).await?;
            let is_changed = new_record != old_record;
            if is_changed {
                seq += 1;
                let (key, bytes) = (
                    access::key(&prefix, seq),
                    record::encode(&new_record).into(),
                );
                if create_once(&*self.0, &key, bytes).await? != Ownership::Ours {
                    continue;
                }
            } else if seq == 0 {
                return Ok(new_record);
            }
            let seqs = self.list_seqs(&prefix).await?;
            if seqs.last() != Some(&seq) {
                continue;
            }
            if is_changed {
                for old_seq in &seqs[..seqs.len().saturating_sub(CREATOR_STATES_RETAINED)] {
                    // The next change tries again.
                    let _ = self.0.delete(&access::key(&prefix, *old_seq)).await;
                }
            }
            return Ok(new_record);
        }
        Err(Error::unavailable(format!(
            "lost the race for the namespaces of key `{creator}` to other requests {ATTEMPTS_MAX} times"
        ))
        .with_retry_after_ms(1_000))
    }

    async fn list_seqs(&self, prefix: &str) -> Result<Vec<u64>> {
        let objects = self.0.list(prefix, None, None).await?;
        Ok(objects
            .iter()
            .filter_map(|object| access::parse_key(prefix, &object.key))
            .collect())
    }

    /// The state of this number; `None` if it has been deleted.
    async fn state(&self, creator: &str, prefix: &str, seq: u64) -> Result<Option<CreatorRecord>> {
        if seq == 0 {
            return Ok(Some(empty_record(creator, NamespaceLimit::Default)));
        }
        let key = access::key(prefix, seq);
        let bytes = self.0.get(&key).await?.into_bytes();
        bytes.map(|bytes| record::decode(&key, &bytes)).transpose()
    }
}

/// The record of a creator without namespaces.
pub(super) fn empty_record(creator: &str, limit: NamespaceLimit) -> CreatorRecord {
    CreatorRecord {
        creator: creator.to_owned(),
        limit,
        reservations: Vec::new(),
    }
}
