//! Store checks that run before the first write.
//!
//! A new store gets all conformance checks. Over HTTP they run once per location and leave a certificate in the bucket; a copied
//! bucket has a different location. Each later start tries to create the certificate again, which the store must reject.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, try_join};
use uuid::Uuid;

use super::parts::Parts;
use crate::boxed;
use crate::config::{Settings, StorageSettings};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::path;
use crate::format::record::{self, StoreRecord};
use crate::format::retention::RetentionPeriod;
use crate::store::gate::Gate;
use crate::store::local::network_file_system;
use crate::store::{
    Attempts, CreateOutcome, StoreError, StoreKind, conformance, create_once, probe,
};
use crate::types::{NamespaceId, limits};

/// Version of the conformance suite.
const CONFORMANCE_VERSION: u32 = 2;
/// Maximum attempts for a write whose response is lost.
const WRITE_ATTEMPTS_MAX: u32 = 4;

impl Parts {
    /// Opens the store and checks that it is safe to write to. Errors: `Unavailable` naming the store and the failed check.
    #[boxed]
    pub async fn open(settings: &Settings) -> Result<Self> {
        let mut node_parts = Self::open_unchecked(settings).await?;
        match check(&node_parts, &settings.storage, settings.wal.format_level).await? {
            StoreStatus::New => node_parts.is_new = true,
            StoreStatus::Writable => {}
            StoreStatus::Unwritable => drop(node_parts.add_gate()),
        }
        Ok(node_parts)
    }

    /// Like [`Self::open`], but returns the check to be awaited, so that reads can begin beside it. No write passes unchecked.
    #[boxed]
    pub async fn open_with_check(
        settings: &Settings,
    ) -> Result<(Self, BoxFuture<'static, Result<()>>)> {
        let unchecked = Self::open_unchecked(settings).await?;
        let (mut node_parts, storage) = (unchecked.clone(), settings.storage.clone());
        let format_level = settings.wal.format_level;
        let gate = node_parts.add_gate();
        let check = async move {
            if check(&unchecked, &storage, format_level).await? != StoreStatus::Unwritable {
                gate.open();
            }
            Ok(())
        };
        Ok((node_parts, Box::pin(check)))
    }

    fn add_gate(&mut self) -> Arc<Gate> {
        let probe_key = path::probe(self.entropy.next_u128());
        let (bucket, entropy) = (Arc::clone(&self.bucket), Arc::clone(&self.entropy));
        let gate = Arc::new(Gate::new(bucket, entropy, probe_key));
        self.bucket = Arc::clone(&gate) as _;
        gate
    }
}

/// The result of a store's checks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StoreStatus {
    /// Passed them, and was set up.
    New,
    /// Passed them.
    Writable,
    /// Exists, and rejects writes. It still serves queries, and must be checked before its first write.
    Unwritable,
}

/// Checks the store's conformance, and sets up a new store at `format_level`. Errors: `Unavailable` naming the store and the failed check.
async fn check(
    node_parts: &Parts,
    storage: &StorageSettings,
    format_level: u16,
) -> Result<StoreStatus> {
    let bucket = &*node_parts.bucket;
    // In a directory, put-if-absent is `link(2)`, which works or fails but is never ignored.
    let needs_certificate = bucket.kind() == StoreKind::Http;
    let certificate = path::certificate(CONFORMANCE_VERSION, &node_parts.location);
    let has_certificate =
        async { Ok(needs_certificate && !bucket.get(&certificate).await?.is_missing()) };
    let (record, has_certificate) = try_join(bucket.get(path::STORE), has_certificate).await?;
    let is_in_use = record
        .into_bytes()
        .map(|bytes| record::decode::<StoreRecord>(path::STORE, &bytes))
        .transpose()?
        .is_some();
    check_file_system(node_parts, storage)?;
    if is_in_use && !needs_certificate {
        return Ok(StoreStatus::Writable);
    }
    let is_certified = is_in_use && has_certificate;
    let outcome = if is_certified {
        check_put_if_absent(node_parts, &certificate).await
    } else {
        check_conformance(node_parts).await
    };
    // Outages are transient, so an uncertified store fails this start and is checked on the next.
    let may_serve = |error: &Error| match error.code() {
        Code::StoreUnavailable => is_in_use,
        Code::Unavailable => is_certified,
        _ => false,
    };
    match outcome {
        Err(error) if may_serve(&error) => {
            tracing::warn!(
                error = error.message(),
                "store was not checked; it will be checked once it accepts writes"
            );
            return Ok(StoreStatus::Unwritable);
        }
        outcome => outcome?,
    }
    if !is_in_use {
        let mut record = StoreRecord {
            store: NamespaceId(Uuid::from_u128(node_parts.entropy.next_u128())),
            conformance: CONFORMANCE_VERSION,
            level: None,
        };
        // A store with names has only lost this record, and nothing tells its level or its promises.
        if bucket.list(path::NAMES, None, Some(1)).await?.is_empty() {
            record = record.at_level(format_level);
            // A new store has a record of its retention periods, in which nothing is promised yet.
            for period in RetentionPeriod::ALL {
                bucket.put(&period.marker(0), Bytes::new()).await?;
            }
        }
        // Another node may pass the same test at the same time: either record will do.
        create_once(bucket, path::STORE, Bytes::from(record::encode(&record))).await?;
    }
    if needs_certificate && !is_certified {
        create_once(bucket, &certificate, Bytes::new()).await?;
    }
    Ok(if is_in_use {
        StoreStatus::Writable
    } else {
        StoreStatus::New
    })
}

/// Refuses a directory on a network file system, unless the settings allow it.
pub fn check_file_system(node_parts: &Parts, storage: &StorageSettings) -> Result<()> {
    let directory = node_parts
        .bucket
        .url()
        .strip_prefix("file://")
        .filter(|_| !storage.allow_network_fs);
    match directory.and_then(|directory| network_file_system(Path::new(directory))) {
        None => Ok(()),
        Some(kind) => Err(unfit_error(
            node_parts,
            &format!(
                "expected a local file system, found {kind}, where one machine can miss the writes of another; if only one machine \
             uses the directory, set `storage.allow_network_fs = true`"
            ),
        )),
    }
}

/// Compares the clock that dates a remote store's objects with the `Date` of its responses, and with this machine's clock.
///
/// Errors: `Unavailable` naming the clock that differs.
#[boxed]
pub async fn check_clocks(node_parts: &Parts) -> Result<()> {
    let bucket = &*node_parts.bucket;
    if bucket.kind() != StoreKind::Http {
        return Ok(());
    }
    let key = path::probe(node_parts.entropy.next_u128());
    bucket.put(&key, Bytes::new()).await?;
    let (listing, read) = try_join(bucket.list(&key, None, Some(1)), bucket.get(&key)).await?;
    bucket.delete(&key).await?;
    let Some(written_at) = listing.first().map(|object| object.last_modified) else {
        return Err(unfit_error(node_parts, &"a new object is not listed"));
    };
    let date = read.found().and_then(|object| object.store_date);
    for (clock, time) in [
        ("the `Date` header, which a proxy may have set,", date),
        ("this machine's clock", Some(node_parts.clock.now())),
    ] {
        if let Some(time) = time
            && time.0.abs_diff(written_at.0) > limits::CLOCK_SKEW_MS_MAX
        {
            return Err(Error::unavailable(format!(
                "store {} dates a new object {}, but {clock} says {}: correct the wrong clock",
                node_parts.location,
                written_at.to_rfc3339(),
                time.to_rfc3339()
            )));
        }
    }
    Ok(())
}

/// Runs all conformance checks. Errors: `Unavailable` naming the store and the failed first write or check.
#[boxed]
pub async fn check_conformance(node_parts: &Parts) -> Result<()> {
    let (bucket, entropy) = (&*node_parts.bucket, &*node_parts.entropy);
    retry_write(node_parts, || async {
        probe(
            bucket,
            &path::probe(entropy.next_u128()),
            conformance::PROBE_BYTES,
        )
        .await
    })
    .await?;
    conformance::check(bucket, entropy)
        .await
        .map_err(|violation| unfit_error(node_parts, &violation))
}

async fn check_put_if_absent(node_parts: &Parts, existing_key: &str) -> Result<()> {
    let overwrites = || async {
        match node_parts.bucket.create(existing_key, Bytes::new()).await? {
            CreateOutcome::Created { .. } => Ok(true),
            CreateOutcome::Exists => Ok(false),
            CreateOutcome::Unknown(error) => Err(error),
        }
    };
    if retry_write(node_parts, overwrites).await? {
        return Err(unfit_error(
            node_parts,
            &"no put-if-absent: expected a conditional write to an existing key to fail, found it accepted",
        ));
    }
    Ok(())
}

/// Retries a write until its outcome is known.
async fn retry_write<T: Send, F>(node_parts: &Parts, attempt: impl Fn() -> F + Send) -> Result<T>
where
    F: Future<Output = Result<T, StoreError>> + Send,
{
    let (mut attempts, mut attempts_left) = (Attempts::default(), WRITE_ATTEMPTS_MAX);
    loop {
        let error = match attempt().await {
            Ok(outcome) => return Ok(outcome),
            Err(error) if error.lacks_put_if_absent() => {
                return Err(unfit_error(node_parts, &error));
            }
            Err(error) => error,
        };
        attempts_left -= 1;
        if attempts_left == 0
            || !error.is_transient()
            || !node_parts
                .bucket
                .back_off(&mut attempts, error.retry_after_ms())
                .await
        {
            let message = format!(
                "store {} does not accept writes: {error}",
                node_parts.location
            );
            return Err(if error.is_transient() {
                Error::unavailable(message)
            } else {
                Error::new(ErrorKind::Unavailable, Code::StoreUnavailable, message)
            });
        }
    }
}

fn unfit_error(node_parts: &Parts, reason: &dyn std::fmt::Display) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        Code::StoreUnfit,
        format!("store {} cannot be used: {reason}", node_parts.location),
    )
}
