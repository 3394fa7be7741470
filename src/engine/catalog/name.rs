//! Name resolution: each name has a dense sequence of records that binds it to an incarnation, or to none.

use std::ops::Range;

use bytes::Bytes;

use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::format::path::{self, NameKey};
use crate::format::record::{self, Genesis, Hint, NameRecord};
use crate::format::{corrupt, live};
use crate::lsm::invariant;
use crate::runtime::{FailPoint, failpoint};
use crate::store::{Bucket, ListEntry, Ownership, StoreKind, create_once, read_verified};
use crate::types::{NamespaceId, NamespaceName};

/// The deletions of a name through which an undelete looks back.
pub(crate) const UNDELETE_DEPTH: usize = 32;

/// The result of resolving a name.
#[derive(Debug)]
pub(crate) enum NameBinding {
    /// The name is unbound. Record `next_record` would bind it.
    Nothing {
        /// Number of the record to create.
        next_record: u64,
    },
    /// The name is bound to an incarnation.
    Live {
        /// The incarnation's id.
        id: NamespaceId,
        /// Number of the binding record.
        record: u64,
        /// Whether an undelete wrote that record.
        is_restore: bool,
    },
}

/// Resolves a name: one LIST concurrent with the hint read, then a read of the newest record.
///
/// Errors: `Unavailable`; `Corrupted` if the records are not dense or not readable.
#[boxed]
pub(crate) async fn resolve(bucket: &dyn Bucket, name: &NamespaceName) -> Result<NameBinding> {
    let (newest_record, hint) = find_newest_record(bucket, name).await?;
    read_binding(bucket, name, newest_record, hint.map(|hint| hint.namespace)).await
}

/// Finds the number of a name's newest record, and its hint if that can be read. Errors: as `resolve`.
pub(crate) async fn find_newest_record(
    bucket: &dyn Bucket,
    name: &NamespaceName,
) -> Result<(u64, Option<Hint>)> {
    let prefix = path::name_prefix(name);
    let (listing, hint) = futures::join!(bucket.list(&prefix, None, None), read_hint(bucket, name));
    let listing = listing?;
    // Without the slash, the prefix is compared with the folder's own name.
    if !listing.is_empty()
        && bucket.may_ignore_case()
        && bucket
            .list(prefix.trim_end_matches('/'), None, Some(1))
            .await?
            .is_empty()
    {
        let message = format!(
            "namespace `{name}` differs only by letter case from another, live or deleted, and the store's file system ignores \
             case: choose another name"
        );
        return Err(Error::new(
            ErrorKind::Conflict,
            Code::NamespaceCaseConflict,
            message,
        ));
    }
    let record_number = newest_record(name, &listing)?;
    Ok((record_number, hint))
}

/// Reads the hint of a name. The hint is advisory, so an unreadable one is ignored.
async fn read_hint(bucket: &dyn Bucket, name: &NamespaceName) -> Option<Hint> {
    let key = path::name_hint(name);
    let bytes = bucket.get(&key).await.ok()?.into_bytes()?;
    let hint: Hint = record::decode(&key, &bytes).ok()?;
    invariant::check(&hint.state, None).ok()?;
    Some(hint)
}

/// The result of the first round trip to a name.
pub(crate) struct FirstLook {
    pub(crate) newest_record: u64,
    /// The binding, unless the newest record is yet to be read.
    pub(crate) binding: Option<NameBinding>,
    pub(crate) hint: Option<Hint>,
}

/// Like [`find_newest_record`]. A remote store charges as much for a LIST as for a dozen reads, so there it lists only a name that
/// has a second record, or whose objects disagree.
pub(crate) async fn look(bucket: &dyn Bucket, name: &NamespaceName) -> Result<FirstLook> {
    if bucket.kind() != StoreKind::Http {
        let (newest_record, hint) = find_newest_record(bucket, name).await?;
        return Ok(FirstLook {
            newest_record,
            binding: None,
            hint,
        });
    }
    let [first_key, second_key] = [1, 2].map(|number| path::name_record(name, number));
    let (first, second, hint) = futures::join!(
        bucket.get(&first_key),
        bucket.get(&second_key),
        read_hint(bucket, name)
    );
    let first_record = (first?.into_bytes()).map(|bytes| record::decode(&first_key, &bytes));
    let hinted_id = hint.as_ref().map(|hint| hint.namespace);
    let (newest_record, binding) = match (first_record, second?.is_missing()) {
        (None, true) if hint.is_none() => (0, None),
        (Some(Ok(NameRecord::Created { namespace: id })), true)
            if hinted_id.is_none_or(|hinted_id| hinted_id == id) =>
        {
            let binding = NameBinding::Live {
                id,
                record: 1,
                is_restore: false,
            };
            (1, Some(binding))
        }
        _ => {
            let listing = bucket.list(&path::name_prefix(name), None, None).await?;
            (newest_record(name, &listing)?, None)
        }
    };
    Ok(FirstLook {
        newest_record,
        binding,
        hint,
    })
}

/// Resolves a name from its newest record. `hinted_id` is the incarnation in its hint. Errors: as `resolve`.
pub(crate) async fn read_binding(
    bucket: &dyn Bucket,
    name: &NamespaceName,
    newest_record: u64,
    hinted_id: Option<NamespaceId>,
) -> Result<NameBinding> {
    if newest_record.is_multiple_of(2) {
        return Ok(NameBinding::Nothing {
            next_record: newest_record + 1,
        });
    }
    let key = path::name_record(name, newest_record);
    let read_result = read_verified(
        &key,
        || bucket.get(&key),
        |bytes| record::decode(&key, &bytes),
    );
    let name_record = read_result.await?.found().ok_or_else(|| {
        Error::corrupted(format!("name record `{key}` was listed and is missing"))
            .with_fact(Fact::Object(key.clone()))
    })?;
    match name_record {
        NameRecord::Created { namespace: id } | NameRecord::Restored { namespace: id } => {
            if hinted_id.is_some_and(|hinted_id| hinted_id != id) {
                // Either the hint is from an earlier incarnation, or the record belongs to another name.
                check_birth_name(bucket, id, name, &key).await?;
            }
            Ok(NameBinding::Live {
                id,
                record: newest_record,
                is_restore: matches!(name_record, NameRecord::Restored { .. }),
            })
        }
        NameRecord::Dropped { .. } => Err(Error::corrupted(format!(
            "name record `{key}` is odd: expected `created`, found `dropped`"
        ))
        .with_fact(Fact::Object(key.clone()))),
    }
}

/// Checks that the incarnation in record `key` was created under `name`.
async fn check_birth_name(
    bucket: &dyn Bucket,
    id: NamespaceId,
    name: &NamespaceName,
    key: &str,
) -> Result<()> {
    let genesis = path::genesis(id);
    let decode = |bytes: Bytes| record::decode::<Genesis>(&genesis, &bytes);
    let read_result = read_verified(&genesis, || bucket.get(&genesis), decode);
    let birth = match read_result.await {
        // The incarnation cannot be opened either, and a caller that only needs its id must not fail.
        Err(error) if error.code() == Code::EncryptionKeyUnavailable => return Ok(()),
        birth => birth?.found(),
    };
    match birth {
        Some(birth) if birth.name() != name.as_str() => {
            Err(corrupt(key, "name", name, birth.name()))
        }
        // Without its birth record there is nothing to compare with.
        Some(_) | None => Ok(()),
    }
}

/// Returns the highest record number in a listing, or 0. Records are dense, so a gap is corruption.
pub(crate) fn newest_record(name: &NamespaceName, listing: &[ListEntry]) -> Result<u64> {
    let mut newest_number = 0;
    for object in listing {
        if let (_, NameKey::Record(record_number)) = path::parse_name_key(&object.key)? {
            if record_number != newest_number + 1 {
                return Err(Error::corrupted(format!(
                    "records of name `{name}` have a gap: expected {}, found {record_number}",
                    newest_number + 1
                ))
                .with_fact(Fact::Object(path::name_record(name, newest_number + 1))));
            }
            newest_number = record_number;
        }
    }
    Ok(newest_number)
}

/// Returns the numbers of the last `n_max` drop records among `records`, the newest first.
pub(crate) fn last_drop_records(records: Range<u64>, n_max: usize) -> Vec<u64> {
    let drop_records = records.rev().filter(|number| number.is_multiple_of(2));
    drop_records.take(n_max).collect()
}

/// Returns the incarnation that record `record_number` drops. Errors: `Unavailable`; `Corrupted`.
pub(crate) async fn read_dropped_incarnation(
    bucket: &dyn Bucket,
    name: &NamespaceName,
    record_number: u64,
) -> Result<NamespaceId> {
    let key = path::name_record(name, record_number);
    let decode = |bytes: Bytes| record::decode::<NameRecord>(&key, &bytes);
    let read_result = read_verified(&key, || bucket.get(&key), decode);
    match read_result.await?.found() {
        Some(NameRecord::Dropped { namespace }) => Ok(namespace),
        other => Err(corrupt(
            &key,
            "record",
            "`dropped`",
            match other {
                Some(_) => "`created`",
                None => "none",
            },
        )),
    }
}

/// Creates record `record_number` of a name. `Ours` means that the record took effect.
pub(crate) async fn put_record(
    bucket: &dyn Bucket,
    name: &NamespaceName,
    record_number: u64,
    entry: NameRecord,
) -> Result<Ownership> {
    let bytes = Bytes::from(record::encode(&entry));
    let key = path::name_record(name, record_number);
    let create_failpoint = failpoint::reach(FailPoint::CreateNameRecord);
    if create_failpoint.before().await.is_some() {
        return Err(Error::unavailable("failpoint n1"));
    }
    let create_outcome = create_once(bucket, &key, bytes.clone()).await;
    match create_failpoint.after().await {
        // Simulate a lost response: the retry finds the first create.
        Some(_) => create_once(bucket, &key, bytes).await,
        None => create_outcome,
    }
}

/// Overwrites a corrupt record.
pub(crate) async fn overwrite_record(
    bucket: &dyn Bucket,
    key: &str,
    entry: &NameRecord,
) -> Result<()> {
    let bytes = Bytes::from(record::encode(entry));
    Ok(bucket.put(key, bytes).await?)
}

/// Creates the marker that must precede the binding record `record_number`. Errors: `Unavailable`.
pub(super) async fn mark_live(
    bucket: &dyn Bucket,
    name: &NamespaceName,
    record_number: u64,
) -> Result<()> {
    let marker = live::marker(name, record_number);
    Ok(bucket.put(&marker, Bytes::new()).await?)
}
