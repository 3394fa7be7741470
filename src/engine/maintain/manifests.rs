//! Writing, listing and retention of manifests.

use std::sync::Arc;

use crate::boxed;
use crate::error::{Error, ErrorKind, Fact, Result};
use crate::format::path;
use crate::lsm::{State, truncate};
use crate::manifest::{self, WriteStatus};
use crate::namespace::{Namespace, NodeState};
use crate::store::ListEntry;
use crate::types::{NamespaceId, Timestamp, WalSeq, limits};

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

/// Returns the listed manifests that history retention keeps, and whether it also covers the states before the first of them.
pub(super) async fn retained_manifests(
    namespace: &Namespace,
    manifests: &[(WalSeq, Timestamp)],
) -> Result<(Vec<WalSeq>, bool)> {
    let history_ms = namespace.shared.options.history_ms;
    let now = match history_ms {
        0 => Timestamp(0),
        _ => namespace.shared.store_time_or_own().await?,
    };
    let retained_seqs = truncate::retained(manifests, now, history_ms);
    let are_all_young = truncate::n_young(manifests, now, history_ms) == retained_seqs.len();
    let covers_start = are_all_young && retained_seqs.len() < limits::HISTORY_MANIFESTS_MAX;
    Ok((retained_seqs, covers_start))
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
    for seq in seqs.filter(|seq| state.has_released(*seq)) {
        let key = path::manifest(namespace.id(), seq);
        namespace.shared.bucket.delete(&key).await?;
    }
    Ok(())
}

/// Logs and skips an unrecognized object, so that it does not block cleanup.
pub(super) fn skip_unrecognized<T>(namespace: &Namespace, error: &Error) -> Option<T> {
    tracing::warn!(namespace = %namespace.name, error = %error.chain(), "skipping unrecognized object");
    None
}
