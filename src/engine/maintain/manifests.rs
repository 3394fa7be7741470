//! Writing, listing and retention of manifests.

use std::sync::Arc;

use super::delete::delete_objects;
use crate::boxed;
use crate::error::{Error, ErrorKind, Fact, Result};
use crate::format::path;
use crate::format::retention::RetentionPeriod;
use crate::lsm::State;
use crate::lsm::truncate::HistoryWindow;
use crate::manifest::{self, WriteStatus};
use crate::namespace::{Namespace, NodeState};
use crate::store::ListEntry;
use crate::types::{NamespaceId, Timestamp, WalSeq};

/// Writes a manifest. Failures are only logged, since the log is authoritative.
#[boxed]
pub(crate) async fn put_manifest(namespace: &Namespace, state: &State) {
    match manifest::write(
        &*namespace.shared.bucket,
        namespace.id(),
        &namespace.name,
        state,
    )
    .await
    {
        Ok(WriteStatus::Done) => {}
        Ok(WriteStatus::Diverged) => namespace.shared.metrics.wal.divergence_alarms_total.inc(),
        Err(error) => {
            tracing::warn!(namespace = %namespace.name, error = %error.chain(), "manifest was not written");
        }
    }
}

/// Writes the hint of a name without a manifest. A failure is only logged.
pub(crate) async fn refresh_hint(namespace: &Namespace, state: &State) {
    let bucket = &*namespace.shared.bucket;
    if let Err(error) = manifest::put_hint(bucket, namespace.id(), &namespace.name, state).await {
        tracing::info!(namespace = %namespace.name, error = %error.chain(), "cannot write the hint");
    }
}

/// Writes a manifest that something will depend on, without its copies. Errors: `Unavailable`, `OutcomeUnknown`; `Corrupted`.
pub(crate) async fn create_manifest(
    shared: &NodeState,
    id: NamespaceId,
    state: &State,
) -> Result<()> {
    match manifest::create(&*shared.bucket, id, state).await? {
        WriteStatus::Done => Ok(()),
        WriteStatus::Diverged => {
            shared.metrics.wal.divergence_alarms_total.inc();
            let key = path::manifest(id, state.seq);
            Err(Error::corrupted(format!(
                "object `{key}` does not match the state replayed from the log"
            ))
            .with_fact(Fact::Object(key)))
        }
    }
}

/// Lists all manifests with their write times, newest first.
pub(crate) async fn list_manifests(namespace: &Namespace) -> Result<Vec<(WalSeq, Timestamp)>> {
    let prefix = path::manifest_prefix(namespace.id());
    let listing = namespace.shared.bucket.list(&prefix, None, None).await?;
    let manifest = |object: ListEntry| match path::parse_manifest(namespace.id(), &object.key) {
        Ok(seq) => Some((seq, object.last_modified)),
        Err(error) => skip_unrecognized(namespace, &error),
    };
    Ok(listing.into_iter().filter_map(manifest).collect())
}

/// The end and the length of the time for which history is kept. Errors: `Unavailable`.
pub(super) async fn history_window(namespace: &Namespace, dry_run: bool) -> Result<HistoryWindow> {
    let shared = &namespace.shared;
    let length_ms = shared.retention_ms(RetentionPeriod::History).await?;
    let end = match length_ms {
        0 => shared.clock.now(),
        _ => shared.deletion_time(dry_run).await?,
    };
    Ok(HistoryWindow { end, length_ms })
}

/// Loads a manifest. Returns `None` if it is missing or corrupt.
pub(super) async fn load_manifest(namespace: &Namespace, seq: WalSeq) -> Result<Option<State>> {
    match manifest::load_at(&*namespace.shared.bucket, namespace.id(), seq).await {
        Err(error) if error.kind() == ErrorKind::Corrupted => {
            namespace.shared.report_damage(&error);
            Ok(None)
        }
        loaded => loaded,
    }
}

/// Deletes the manifests in `seqs` that an applied truncation has released.
pub(super) async fn delete_manifests(
    namespace: &Namespace,
    seqs: impl Iterator<Item = WalSeq>,
) -> Result<()> {
    let state = Arc::clone(&namespace.view().state);
    let released_seqs = seqs.filter(|seq| state.has_released(*seq));
    let keys = released_seqs.map(|seq| path::manifest(namespace.id(), seq));
    delete_objects(&namespace.shared, keys.collect())
        .await
        .map(drop)
}

/// Logs and skips an unrecognized object, so that it does not block cleanup.
pub(super) fn skip_unrecognized<T>(namespace: &Namespace, error: &Error) -> Option<T> {
    tracing::warn!(namespace = %namespace.name, error = %error.chain(), "skipping unrecognized object");
    None
}
