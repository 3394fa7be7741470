//! Copies into a new namespace, and restores in place.

use std::sync::Arc;

use bytes::Bytes;

use super::source::{Capture, Source, Transfer, TransferRestarts};
use crate::boxed;
use crate::catalog::Catalog;
use crate::error::{Error, Result};
use crate::format::erasure::ErasureMarker;
use crate::format::path;
use crate::lsm::entry::ClaimKind;
use crate::lsm::{Checkpoint, Entry, RestoreSource, State, settings};
use crate::maintain;
use crate::namespace::{Namespace, NodeState, snapshot_in};
use crate::types::encryption::Encryption;
use crate::types::quota::Footprint;
use crate::types::{NamespaceId, NamespaceName, NamespaceSchema, WalSeq};

/// The claim in the keys of a new namespace's files. No entry has this position.
const PRE_LOG_CLAIM: WalSeq = WalSeq(0);

/// The result of a branch, copy or restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CopyReport {
    /// The position of the commit in the destination.
    pub seq: WalSeq,
    /// The number of documents, hidden ones included.
    pub rows: u64,
    /// The size of the files that were copied; 0 for a branch or a snapshot.
    pub copied_bytes: u64,
    /// The position of the state that a restore in place has replaced. An undo since then brings it back.
    pub replaced_seq: Option<WalSeq>,
}

impl CopyReport {
    /// Reports a namespace that was just forked, so that all its rows are in segments.
    pub(crate) fn for_new_namespace(state: &State, copied_bytes: u64) -> Self {
        Self {
            seq: state.seq,
            rows: state
                .segments
                .iter()
                .map(|segment| segment.live_rows())
                .sum(),
            copied_bytes,
            replaced_seq: None,
        }
    }

    /// Reports a restore in place that was committed at `seq`.
    fn for_restore(seq: WalSeq, checkpoint: &Checkpoint, copied_bytes: u64) -> Self {
        Self {
            seq,
            rows: checkpoint.rows(),
            copied_bytes,
            replaced_seq: Some(WalSeq(seq.0 - 1)),
        }
    }
}

/// Creates `target` with copies of the source's files, under `encryption` or else that of the source.
///
/// Errors: `Conflict` if it exists; `NotFound` for the source; `Corrupted`, `Unavailable`, `OutcomeUnknown`. Cancel safe when run
/// on its own task.
#[boxed]
pub(crate) async fn copy_to_new(
    catalog: &Arc<Catalog>,
    target: &NamespaceName,
    source: &Source,
    encryption: Option<&Encryption>,
) -> Result<CopyReport> {
    let shared = &catalog.shared;
    let vacancy = catalog.vacancy(target).await?;
    let mut capture = source.capture(shared).await?;
    let key = match encryption {
        Some(encryption) => encryption.key().cloned(),
        None => settings::encryption_key(&capture.checkpoint.config),
    };
    let fork = catalog.begin_fork(vacancy, None, key).await?;
    let preparation = async {
        if let Some(origin) = source.origin_for(target) {
            let heir = fork.id;
            put_marker(shared, target, ErasureMarker::Restore { heir, origin }).await?;
        }
        let (checkpoint, copied_bytes) = copy_files(
            shared,
            source,
            &mut capture,
            Destination::New(target, fork.id),
        )
        .await?;
        Ok((fork.begin_log(&checkpoint, None).await?, copied_bytes))
    };
    match preparation.await {
        Ok((log, copied_bytes)) => {
            let state = fork.publish(log, capture.receipts).await?;
            Ok(CopyReport::for_new_namespace(&state, copied_bytes))
        }
        Err(error) => Err(fork.fail(error).await),
    }
}

/// Replaces the documents and the schema of a namespace with copies of the source's. Errors: as `copy_to_new` and `write`.
pub(crate) async fn copy_over(
    namespace: &Arc<Namespace>,
    source: &Source,
    erasure_limit: Option<WalSeq>,
) -> Result<CopyReport> {
    let shared = &namespace.shared;
    maintain::check_writable(namespace, &namespace.live_view().await?.state)?;
    let mut capture = source.capture(shared).await?;
    if let Some(key) = settings::encryption_key(&capture.checkpoint.config)
        && namespace.view().state.encryption_key().as_ref() != Some(&key)
    {
        return Err(Error::invalid(format!(
            "the backup is encrypted under key `{}`, which namespace `{}` does not have: restore it to a new `target`",
            key.name, namespace.name
        )));
    }
    let claim_commit = maintain::commit_with(namespace, |state, _| {
        maintain::check_writable(namespace, state)?;
        Ok(Some(Entry::Claim {
            claim: ClaimKind::Write,
            inputs: Vec::new(),
        }))
    });
    let claim = claim_commit
        .await?
        .ok_or_else(|| maintain::contended_error(namespace))?;
    let is_own = capture.namespace == namespace.id();
    let origin = (source.origin_for(&namespace.name)).filter(|origin| *origin != namespace.id());
    let restoration = async {
        let (checkpoint, copied_bytes) = copy_files(
            shared,
            source,
            &mut capture,
            Destination::Existing(namespace, claim),
        )
        .await?;
        let source = RestoreSource::Claim(claim);
        let own_seq = is_own.then_some(checkpoint.seq);
        let commit = maintain::restore(namespace, source, &checkpoint, own_seq, erasure_limit);
        let seq = match origin {
            Some(origin) => join_lineage(namespace, origin, commit).await?,
            None => commit.await?,
        };
        Ok(CopyReport::for_restore(seq, &checkpoint, copied_bytes))
    };
    let restoration = restoration.await;
    if restoration.is_err() {
        maintain::abort_claim(namespace, ClaimKind::Write, claim).await;
        maintain::consider_collection(namespace);
    }
    restoration
}

/// Runs the commit of a restore from another incarnation, and records the link for erasures.
///
/// A link lets an erasure delete documents, so it is confirmed only after the commit. Until then it only has the namespace named.
async fn join_lineage(
    namespace: &Namespace,
    origin: NamespaceId,
    commit: impl Future<Output = Result<WalSeq>>,
) -> Result<WalSeq> {
    let shared = &namespace.shared;
    let name = &namespace.name;
    let heir = namespace.id();
    let attempt = ErasureMarker::RestoreAttempt { heir, origin };
    put_marker(shared, name, attempt).await?;
    let seq = commit.await?;
    if let Err(error) = put_marker(shared, name, ErasureMarker::Restore { heir, origin }).await {
        tracing::warn!(namespace = %name, error = %error.chain(), "erasures will only name the relatives of the restored backup");
    }
    Ok(seq)
}

/// Stores an empty marker.
async fn put_marker(shared: &NodeState, name: &NamespaceName, marker: ErasureMarker) -> Result<()> {
    shared.bucket.put(&marker.key(name), Bytes::new()).await?;
    Ok(())
}

/// Replaces the documents and the schema of a namespace with those of its snapshot. Errors: `NotFound`; as `write`.
pub(crate) async fn restore_snapshot(
    namespace: &Arc<Namespace>,
    name: &str,
    includes_erased: bool,
) -> Result<CopyReport> {
    let snapshot = snapshot_in(&namespace.live_view().await?.state, &namespace.name, name)?;
    let checkpoint = Checkpoint::of(&namespace.snapshot_state(snapshot).await?, snapshot.seq);
    let footprint = namespace
        .checkpoint_footprint(&checkpoint, &namespace.name)
        .await?;
    check_replacement(namespace, (&checkpoint.schema, footprint)).await?;
    let seq = maintain::restore(
        namespace,
        RestoreSource::Snapshot(snapshot.manifest),
        &checkpoint,
        Some(snapshot.seq),
        (!includes_erased).then_some(snapshot.seq),
    )
    .await?;
    Ok(CopyReport::for_restore(seq, &checkpoint, 0))
}

/// Checks the quotas of a restore in place. A namespace that is above one may stay as large as it is.
async fn check_replacement(
    namespace: &Arc<Namespace>,
    contents: (&NamespaceSchema, Footprint),
) -> Result<()> {
    let (quotas, name) = (&namespace.shared.quotas, &namespace.name);
    // The present documents may be damaged, so they are read only if they matter.
    if quotas.check(name, contents).is_ok() {
        return Ok(());
    }
    let view = namespace.live_view().await?;
    let old_footprint = namespace.footprint(&view).await?;
    quotas.check_replacement(name, (&view.schema, old_footprint), contents)
}

/// The schema and size of a copy. Its files may lie in another bucket, so deleted rows are taken to be of average size.
fn estimate_contents(checkpoint: &Checkpoint) -> (&NamespaceSchema, Footprint) {
    let sizes = checkpoint
        .segments
        .iter()
        .map(|segment| segment.live_bytes());
    let footprint = Footprint {
        rows: checkpoint.rows(),
        bytes: sizes.sum(),
    };
    (&checkpoint.schema, footprint)
}

/// The namespace that files are copied into.
#[derive(Clone, Copy)]
enum Destination<'a> {
    New(&'a NamespaceName, NamespaceId),
    /// A namespace whose documents are replaced, and the claim for the files.
    Existing(&'a Arc<Namespace>, WalSeq),
}

/// Copies the files of a source into a namespace. Returns their checkpoint there, and the bytes copied. `capture` is
/// renewed if the source replaces a file meanwhile.
async fn copy_files(
    shared: &NodeState,
    source: &Source,
    capture: &mut Capture,
    destination: Destination<'_>,
) -> Result<(Checkpoint, u64)> {
    let (mut transfer, mut restarts, mut file_numbers) =
        (Transfer::default(), TransferRestarts::default(), 0..);
    loop {
        let (id, claim) = match destination {
            Destination::New(name, id) => {
                shared
                    .quotas
                    .check(name, estimate_contents(&capture.checkpoint))?;
                (id, PRE_LOG_CLAIM)
            }
            Destination::Existing(namespace, claim) => {
                check_replacement(namespace, estimate_contents(&capture.checkpoint)).await?;
                (namespace.id(), claim)
            }
        };
        let checkpoint = transfer.plan(&capture.checkpoint, |file| {
            path::copied_file(
                id,
                claim,
                file_numbers.next().unwrap_or_default(),
                &file.path,
            )
        });
        match transfer.run(shared, capture, &*shared.bucket, false).await {
            Ok(()) => return Ok((checkpoint, transfer.copied_bytes())),
            // No newer files can stand in for those of a past state.
            Err(error) if matches!(source, Source::Past(..)) => return Err(error),
            Err(error) => restarts.allow_retry(error)?,
        }
        *capture = source.capture(shared).await?;
    }
}
