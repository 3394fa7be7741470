//! Index repair: a file that fails a read becomes suspect, is verified, and is rebuilt if corrupt.
//!
//! A false alarm costs only one full read. A file that does not match the state is replaced by a new file and a log entry,
//! never overwritten. `index_build.rs` does the build.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;

use super::handle::Namespace;
use super::index_build::{BuildOutcome, BuildTarget};
use super::read::{MissingObject, is_missing};
use crate::error::{Error, ErrorKind, Result};
use crate::format::segment::{self as codec, Footer};
use crate::lsm::{Segment, SegmentId, State};
use crate::runtime::clock::sleep_ms;
use crate::segment::missing;

/// Time for which a verified index file is not suspected again, in milliseconds.
const WHOLE_MS: u64 = 60 * 1_000;
/// Read attempts before a file is declared corrupt, since corruption may happen in transit.
const READS_MAX: u32 = 2;
/// Attempts of a manual repair while another node holds the claim.
const REBUILD_TRIES_MAX: u32 = 3;

/// Index files of live segments that failed a read.
#[derive(Debug, Default)]
pub(crate) struct Suspects(Mutex<SuspectFiles>);

#[derive(Debug, Default)]
struct SuspectFiles {
    /// The suspect index file of each segment.
    open: BTreeMap<SegmentId, String>,
    /// Files verified as intact, with the expiry of that result in monotonic milliseconds.
    whole: BTreeMap<SegmentId, (String, u64)>,
}

impl Suspects {
    /// Whether any file is suspect.
    pub(super) fn any(&self) -> bool {
        !self.0.lock().open.is_empty()
    }

    /// Adds a suspect unless it was recently verified. Returns whether the file is suspect.
    fn add(&self, segment: &Segment, now_ms: u64) -> bool {
        let mut known = self.0.lock();
        known.whole.retain(|_, (_, until_ms)| *until_ms > now_ms);
        let path = &segment.index.path;
        if known
            .whole
            .get(&segment.id)
            .is_some_and(|(whole, _)| whole == path)
        {
            return false;
        }
        known.open.insert(segment.id, path.clone());
        true
    }

    /// Returns the segments of `state` with a suspect file, and forgets those since merged or reindexed.
    pub(super) fn of(&self, state: &State) -> Vec<Arc<Segment>> {
        let mut known = self.0.lock();
        let mut found = Vec::new();
        known.open.retain(|id, path| match state.segment(*id) {
            Some(segment) if segment.index.path == *path => {
                found.push(Arc::clone(segment));
                true
            }
            _ => false,
        });
        found
    }

    fn clear(&self, segment: &Segment) {
        self.0.lock().open.remove(&segment.id);
    }

    fn clear_for(&self, segment: &Segment, until_ms: u64) {
        let mut known = self.0.lock();
        known.open.remove(&segment.id);
        let whole = (segment.index.path.clone(), until_ms);
        known.whole.insert(segment.id, whole);
    }
}

/// The outcome of a request to rebuild an index file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RebuildOutcome {
    /// The file was replaced.
    Done,
    /// The file is intact, or the newest state does not reference it.
    Nothing,
}

impl Namespace {
    /// Schedules a rebuild if `error` names a live segment's index file as unreadable. Returns immediately.
    pub(super) fn consider_repair(self: &Arc<Self>, error: &Error) {
        if error.kind() != ErrorKind::Corrupted && !is_missing(error) {
            return;
        }
        let Some(object) = error.object() else {
            return;
        };
        let view = self.view();
        let mut segments = view.state.segments.iter();
        let Some(segment) = segments.find(|segment| segment.index.path == object) else {
            return;
        };
        let now = self.shared.clock.monotonic_ms();
        if self.builder.suspects.add(segment, now) {
            self.consider_index_build(&view);
        }
    }

    /// Whether a suspect index file is corrupt or missing. If so, logs and marks it. Errors: `Unavailable`.
    pub(super) async fn is_index_damaged(&self, segment: &Arc<Segment>) -> Result<bool> {
        let found = self.damage_of_index(segment).await?;
        match &found {
            Some(damage) => self.shared.note_damage(damage),
            None => {
                let now = self.shared.clock.monotonic_ms();
                let until_ms = now.saturating_add(WHOLE_MS);
                self.builder.suspects.clear_for(segment, until_ms);
            }
        }
        Ok(found.is_some())
    }

    async fn damage_of_index(&self, segment: &Arc<Segment>) -> Result<Option<Error>> {
        let file = &segment.index;
        let mut reads = 0;
        loop {
            let found = self.shared.bucket.get(&file.path).await?.into_bytes();
            reads += 1;
            let Some(bytes) = found else {
                return Ok(match self.gone(missing(&file.path)).await? {
                    MissingObject::Lost(damage) => Some(damage),
                    MissingObject::Replaced(_) => None,
                });
            };
            let segment = Arc::clone(segment);
            let prove = move || {
                let file = &segment.index;
                codec::verify_object(file, &bytes)?;
                let start = usize::try_from(segment.footer.offset).unwrap_or(usize::MAX);
                let footer = bytes.get(start..).unwrap_or_default();
                Footer::open(&file.path, &segment.footer, footer).map(drop)
            };
            match self.shared.compute.run_background(prove).await? {
                Ok(()) => return Ok(None),
                Err(error) if reads < READS_MAX => {
                    tracing::debug!(namespace = %self.name, error = %error.chain(), "verification failed, rereading index");
                }
                Err(error) if error.kind() == ErrorKind::Corrupted => return Ok(Some(error)),
                Err(error) => return Err(error),
            }
        }
    }

    /// Records that a segment's corrupt index file was replaced.
    pub(super) fn note_repaired(&self, damaged: &Segment) {
        self.builder.suspects.clear(damaged);
        self.compactor.forget_damaged(damaged.id);
        self.shared.metrics.index_build.repairs_total.inc();
        tracing::warn!(
            namespace = %self.name,
            segment = %damaged.id,
            object_key = %damaged.index.path,
            "rebuilt unreadable index from the documents"
        );
    }

    /// Rebuilds an index file if it is corrupt, and waits for completion.
    ///
    /// Errors: `Corrupted` if the documents are corrupt too; `Unavailable`, also if another node holds the claim.
    pub(super) async fn rebuild_index(self: &Arc<Self>, index: &str) -> Result<RebuildOutcome> {
        let turn = self.shared.index_builds.acquire().await;
        let _turn = turn.map_err(|_| Error::unavailable("the server is shutting down"))?;
        for looks in 0..REBUILD_TRIES_MAX {
            if looks > 0 {
                sleep_ms(self.again_ms()).await;
            }
            let view = self.current_view().await?;
            let mut segments = view.state.segments.iter();
            let Some(segment) = segments.find(|segment| segment.index.path == index) else {
                return Ok(RebuildOutcome::Nothing);
            };
            let target = BuildTarget {
                segment: Arc::clone(segment),
                is_suspect: true,
            };
            match self.build_index(&target).await? {
                BuildOutcome::Done(state) => {
                    self.put_manifest(&state).await;
                    return Ok(RebuildOutcome::Done);
                }
                BuildOutcome::Nothing => return Ok(RebuildOutcome::Nothing),
                BuildOutcome::Busy => {}
            }
        }
        Err(Error::unavailable(format!(
            "an index of namespace `{}` is being built by another node",
            self.name
        )))
    }
}
