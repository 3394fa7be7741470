//! Index builds for live segments that predate a filterable attribute, or whose index file is corrupt or missing.
//!
//! For each segment: read the documents, claim, build, upload, commit. The commit applies only while the claim is active
//! and the segment still has the index file being replaced. Until then, queries scan the documents. Rows are immutable, so
//! flushes run concurrently. Any number of nodes may build: the claim prevents duplicate work, and if it does not, one
//! result is discarded. `repair.rs` detects corruption.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use parking_lot::Mutex;

use super::backoff::BackgroundJob;
use super::claims::{ClaimOutcome, Claims};
use super::handle::{Namespace, View};
use super::read::{MissingObject, is_missing};
use super::repair::Suspects;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::path;
use crate::format::segment::{self as codec, RebuiltIndex};
use crate::lsm::entry::ClaimKind;
use crate::lsm::state::Lifecycle;
use crate::lsm::{Entry, IndexUpdate, Segment, SegmentId, State, indexing};
use crate::segment::missing;
use crate::types::WalSeq;

/// Poll interval while another node holds the claim, in milliseconds.
const POLL_MS: u64 = 1_000;
/// Read attempts per document file, since corruption may happen in transit.
const READS_MAX: u32 = 2;

/// This node's index build state for a namespace.
#[derive(Debug, Default)]
pub(crate) struct Builder {
    job: BackgroundJob,
    pub(super) claims: Mutex<Claims>,
    pub(super) suspects: Suspects,
}

/// A segment that needs a new index file.
#[derive(Debug, Clone)]
pub(super) struct BuildTarget {
    pub(super) segment: Arc<Segment>,
    /// Whether the index file is suspect. It is replaced only if corruption is confirmed.
    pub(super) is_suspect: bool,
}

impl BuildTarget {
    /// Whether the build is still needed in `state`.
    fn is_wanted(&self, state: &State) -> bool {
        let id = self.segment.id;
        let Some(now) = state.segment(id) else {
            return false;
        };
        let is_same = now.index.path == self.segment.index.path;
        (self.is_suspect && is_same) || indexing::lacking(state).any(|segment| segment.id == id)
    }
}

/// The outcome of building one segment's index file.
pub(super) enum BuildOutcome {
    /// The index was committed, with the resulting state.
    Done(Arc<State>),
    /// The segment needs no build, or no longer exists.
    Nothing,
    /// Another node holds the claim.
    Busy,
}

impl Namespace {
    /// Starts building the view's missing and corrupt indexes, unless a build is running.
    pub(super) fn consider_index_build(self: &Arc<Self>, view: &View) {
        let is_due = view.state.life == Lifecycle::Live && self.wants_index(view);
        if !is_due || self.shared.shutdown.is_triggered() {
            return;
        }
        self.spawn_job(|this| &this.builder.job, |this| this.build_step().boxed());
    }

    fn wants_index(&self, view: &View) -> bool {
        view.lacks_index() || self.builder.suspects.any()
    }

    /// Builds indexes under the node-wide permit. Returns `true` if more are needed.
    async fn build_step(self: &Arc<Self>) -> bool {
        let shutdown = &self.shared.shutdown;
        let built = tokio::select! {
            biased;
            // One at a time on a node: each takes a few times a segment's memory.
            turn = self.shared.index_builds.acquire() => match turn {
                Ok(_turn) => self.build_indexes().await,
                Err(_) => return false,
            },
            () = shutdown.triggered() => return false,
        };
        let gone = matches!(&built, Err(error) if error.code() == Code::NamespaceNotFound);
        if let Err(error) = &built
            && !gone
        {
            let now = self.shared.clock.monotonic_ms();
            self.builder.job.backoff.note_failure(now);
            self.shared.metrics.index_build.failures_total.inc();
            self.shared.note_damage(error);
            tracing::warn!(namespace = %self.name, error = %error.chain(), "index build failed");
        }
        // The same task handles retries and newly needed indexes.
        let is_over = gone || shutdown.is_triggered() || !self.wants_index(&self.view());
        self.builder.job.end_step(!is_over)
    }

    /// Builds all missing and corrupt index files sequentially.
    ///
    /// Errors: the first corruption, once the other segments are done; any other error immediately. No documents are lost.
    async fn build_indexes(self: &Arc<Self>) -> Result<()> {
        let mut tried: BTreeSet<SegmentId> = BTreeSet::new();
        let (mut newest, mut damage) = (None, None);
        if self.builder.suspects.any() {
            // Another node may have replaced them.
            self.current_view().await?;
        }
        while !self.shared.shutdown.is_triggered() {
            let view = self.view();
            let Some(target) = self.next_target(&view, &tried) else {
                break;
            };
            tried.insert(target.segment.id);
            match self.build_index(&target).await {
                Ok(BuildOutcome::Done(state)) => newest = Some(state),
                Ok(BuildOutcome::Nothing) => {}
                Ok(BuildOutcome::Busy) => {
                    let now = self.shared.clock.monotonic_ms();
                    self.builder
                        .job
                        .backoff
                        .until(now.saturating_add(self.again_ms()));
                    break;
                }
                Err(error) if error.kind() == ErrorKind::Corrupted => {
                    damage.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }
        if let Some(state) = newest {
            self.put_manifest(&state).await;
            self.consider_collection();
        }
        match damage {
            Some(damage) => Err(damage),
            None => {
                self.builder.job.backoff.note_success();
                Ok(())
            }
        }
    }

    /// Retry delay when another node holds the claim, in milliseconds.
    pub(super) fn again_ms(&self) -> u64 {
        self.shared.options.claim_patience_ms.max(POLL_MS)
    }

    /// Returns the next untried segment, suspects first.
    fn next_target(&self, view: &View, tried: &BTreeSet<SegmentId>) -> Option<BuildTarget> {
        let suspects = self.builder.suspects.of(&view.state);
        let mut suspects = suspects.into_iter().map(|segment| (segment, true));
        let mut lacking =
            indexing::lacking(&view.state).map(|segment| (Arc::clone(segment), false));
        let is_new = |(segment, _): &(Arc<Segment>, bool)| !tried.contains(&segment.id);
        let found = suspects.find(is_new).or_else(|| lacking.find(is_new));
        found.map(|(segment, is_suspect)| BuildTarget {
            segment,
            is_suspect,
        })
    }

    pub(super) async fn build_index(
        self: &Arc<Self>,
        target: &BuildTarget,
    ) -> Result<BuildOutcome> {
        let began_ms = self.shared.clock.monotonic_ms();
        let segment = &target.segment;
        let id = segment.id;
        if target.is_suspect && !self.is_index_damaged(segment).await? {
            return Ok(BuildOutcome::Nothing);
        }
        if self.is_claimed(ClaimKind::IndexBuild).await? {
            return Ok(BuildOutcome::Busy);
        }
        // Surface read errors before claiming: a failure after that costs two slots.
        let documents = match self.read_documents(segment).await {
            Err(error) if is_missing(&error) => match self.gone(error).await? {
                MissingObject::Lost(damage) => return Err(damage),
                MissingObject::Replaced(_) => return Ok(BuildOutcome::Nothing),
            },
            read => read?,
        };
        let claimed = self.claim(ClaimKind::IndexBuild, |log| !target.is_wanted(&log.state));
        let (claim, view) = match claimed.await? {
            ClaimOutcome::Nothing(_) => return Ok(BuildOutcome::Nothing),
            ClaimOutcome::Busy => return Ok(BuildOutcome::Busy),
            ClaimOutcome::Ours(claim, view) => (claim, view),
        };
        let built = match view.state.segment(id) {
            Some(segment) => self.build_under(claim, segment, &view, documents).await,
            None => Err(self.discarded("its segment is gone")),
        };
        if built.is_err() {
            self.abort(ClaimKind::IndexBuild, claim).await;
            // Merged meanwhile: the output has all indexes required at that time.
            if self.view().state.segment(id).is_none() {
                return Ok(BuildOutcome::Nothing);
            }
        }
        let state = built?;
        if target.is_suspect {
            self.note_repaired(segment);
        }
        let elapsed_ms = self.shared.clock.monotonic_ms().saturating_sub(began_ms);
        let metrics = &self.shared.metrics.index_build;
        metrics.seconds.observe(elapsed_ms as f64 / 1_000.0);
        metrics.rows_total.inc_by(segment.rows);
        tracing::debug!(namespace = %self.name, segment = %id, "index built");
        Ok(BuildOutcome::Done(state))
    }

    /// Builds, uploads and commits an index file under a claim.
    async fn build_under(
        self: &Arc<Self>,
        claim: WalSeq,
        segment: &Arc<Segment>,
        view: &View,
        documents: Bytes,
    ) -> Result<Arc<State>> {
        let key = path::segment_index(self.id(), claim, 0);
        let shared = self.clusters_to_share(view, segment.rows).await;
        let work = {
            let (segment, schema) = (Arc::clone(segment), Arc::clone(&view.schema));
            let key = key.clone();
            move || {
                let built = codec::reindex(&segment, &documents, &schema, &shared)?;
                let index = codec::object_ref(key, &built.index);
                Ok::<_, Error>((built, index))
            }
        };
        let (built, index) = self.shared.compute.run_background(work).await??;
        let RebuiltIndex {
            index: file,
            footer,
            stats,
            unindexed,
            texts,
        } = built;
        self.put_new(&key, file).await?;
        let built = Box::new(IndexUpdate {
            segment: segment.id,
            base: segment.index.path.clone(),
            index,
            footer,
            stats,
            unindexed,
            texts: Some(texts),
        });
        let entry = Entry::IndexBuild { claim, built };
        let committed = self.commit_claimed(claim, entry).await?;
        committed.map_err(|reason| self.discarded(reason))
    }

    /// Reads a segment's whole document file and verifies its hash.
    async fn read_documents(&self, segment: &Arc<Segment>) -> Result<Bytes> {
        let file = &segment.parquet;
        let mut reads = 0;
        loop {
            let found = self.shared.bucket.get(&file.path).await?.into_bytes();
            let bytes = found.ok_or_else(|| missing(&file.path))?;
            let (proved, expected) = (bytes.clone(), file.clone());
            let prove = move || codec::verify_object(&expected, &proved);
            let proved = self.shared.compute.run_background(prove).await?;
            reads += 1;
            match proved {
                Ok(()) => return Ok(bytes),
                Err(error) if reads == READS_MAX => return Err(error),
                Err(_) => {}
            }
        }
    }

    fn discarded(&self, reason: &str) -> Error {
        Error::unavailable(format!(
            "index build of namespace `{}` was discarded: {reason}",
            self.name
        ))
    }
}
