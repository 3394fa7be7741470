//! Index files that are rebuilt in memory for snapshots.
//!
//! A repair commits a new index file to the newest state, but a snapshot keeps naming the old one. Once a read fails on such a
//! file, the snapshot's views get a replacement, which lives as long as they do and is served as if it were in the store.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use async_trait::async_trait;
use bytes::Bytes;

use super::NodeState;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::format::path::{self, KeyKind};
use crate::format::segment::{self as codec, RebuiltIndex, SharedClusters};
use crate::lsm::{Segment, State};
use crate::segment::{TwoThreadExecutor, missing};
use crate::store::{Bucket, GetOutcome, Layer, ObjectData, StoreError};
use crate::types::lock::Mutex;
use crate::types::{NamespaceSchema, ObjectRef};

/// The end of the key of a file in memory. No stored key has it.
const MEMORY_KEY_SUFFIX: &str = ".memory";
/// Failed files that are remembered. A forgotten one costs another failed attempt.
const SUSPECT_FILES_MAX: usize = 1_024;
/// Repeats of one request, each for at least one more failed file.
const REQUEST_RETRIES_MAX: u32 = 8;

/// The index files that reads have failed on, and their replacements.
#[derive(Debug, Default)]
pub(crate) struct MemoryIndexes {
    suspects: Mutex<VecDeque<String>>,
    /// The number of suspects ever added.
    n_suspects_added: AtomicU64,
    files: Mutex<Vec<(Weak<Segment>, Arc<MemoryIndex>)>>,
}

#[derive(Debug)]
struct MemoryIndex {
    /// The key of the file that it replaces.
    original_path: String,
    schema: Arc<NamespaceSchema>,
    file: ObjectRef,
    rebuilt_index: RebuiltIndex,
}

impl MemoryIndexes {
    /// Remembers the index file that `error` names as corrupt or missing, if any.
    pub(crate) fn record_damage(&self, error: &Error) {
        let is_damage = error.kind() == ErrorKind::Corrupted || error.code() == Code::ObjectMissing;
        let is_index = |key: &&str| is_damage && path::kind_of(key) == KeyKind::Index;
        let Some(key) = error.object().filter(is_index) else {
            return;
        };
        let mut suspects = self.suspects.lock();
        if !suspects.iter().any(|suspect| suspect == key) {
            if suspects.len() == SUSPECT_FILES_MAX {
                suspects.pop_front();
            }
            suspects.push_back(key.to_owned());
            self.n_suspects_added.fetch_add(1, Ordering::AcqRel);
        }
    }

    fn is_suspect(&self, segment: &Segment) -> bool {
        self.suspects.lock().contains(&segment.index.path)
    }

    /// Whether a read has failed on an index file of a state.
    pub(crate) fn has_suspect(&self, state: &State) -> bool {
        let mut segments = state.segments.iter();
        segments.any(|segment| self.is_suspect(segment))
    }

    /// Frees the files that no view uses.
    pub(crate) fn release_unused(&self) {
        let mut files = self.files.lock();
        files.retain(|(user, _)| user.strong_count() > 0);
    }

    fn find(&self, matches_index: impl Fn(&MemoryIndex) -> bool) -> Option<Arc<MemoryIndex>> {
        let files = self.files.lock();
        let mut indexes = files.iter().map(|(_, index)| index);
        indexes.find(|index| matches_index(index)).cloned()
    }

    /// Returns the segment with a replacement, which is served until that segment is dropped.
    fn attach(&self, segment: &Segment, index: Arc<MemoryIndex>) -> Arc<Segment> {
        let segment = Arc::new(Segment {
            index: index.file.clone(),
            footer: index.rebuilt_index.footer,
            stats: index.rebuilt_index.stats.clone(),
            unindexed: index.rebuilt_index.unindexed.clone(),
            texts: Some(index.rebuilt_index.texts.clone()),
            tenant: index.rebuilt_index.tenant,
            ..segment.clone()
        });
        self.release_unused();
        self.files.lock().push((Arc::downgrade(&segment), index));
        segment
    }

    /// Reads a range of a file in memory; `None` for any other key.
    fn read(&self, key: &str, range: &Range<u64>) -> Option<GetOutcome> {
        if !key.ends_with(MEMORY_KEY_SUFFIX) {
            return None;
        }
        let index = self.find(|index| index.file.path == key)?;
        let end = range.end.min(index.file.bytes);
        let range = range.start.min(end) as usize..end as usize;
        Some(GetOutcome::Found(ObjectData {
            bytes: index.rebuilt_index.index.slice(range),
            store_date: None,
        }))
    }
}

impl NodeState {
    /// Runs a request that may read snapshots, again if it failed on an index file before it committed anything.
    pub(crate) async fn with_memory_indexes<T, F>(
        self: &Arc<Self>,
        mut attempt: impl FnMut() -> F + Send,
    ) -> Result<T>
    where
        F: Future<Output = Result<T>> + Send,
    {
        let (indexes, mut retries) = (&self.store_health.memory_indexes, 0);
        loop {
            let n_suspects_added = indexes.n_suspects_added.load(Ordering::Acquire);
            let error = match Box::pin(attempt()).await {
                Err(error) => error,
                result => return result,
            };
            indexes.record_damage(&error);
            let is_commit_count = |fact: &Fact| matches!(fact, Fact::Commits(_));
            if indexes.n_suspects_added.load(Ordering::Acquire) == n_suspects_added
                || retries == REQUEST_RETRIES_MAX
                || error.kind() == ErrorKind::OutcomeUnknown
                || error.facts().iter().any(is_commit_count)
            {
                return Err(error);
            }
            self.report_damage(&error);
            retries += 1;
        }
    }

    /// Replaces the damaged index files of a snapshot's state. The result is only for reading. Errors: `Unavailable`.
    pub(crate) async fn replace_damaged_indexes(self: &Arc<Self>, state: &mut State) -> Result<()> {
        // One build at a time on a node, as each takes a few times a segment's memory.
        let permit = self.job_permits.index_builds.acquire().await;
        let _permit = permit.map_err(|_| Error::unavailable("the server is shutting down"))?;
        for segment in &mut state.segments {
            if !self.store_health.memory_indexes.is_suspect(segment) {
                continue;
            }
            match self.replacement(segment, &state.schema).await {
                Ok(Some(index)) => {
                    *segment = self.store_health.memory_indexes.attach(segment, index)
                }
                Ok(None) => {}
                // The documents are unreadable too, which only the reads of this segment have to report.
                Err(error)
                    if error.kind() == ErrorKind::Corrupted
                        || error.code() == Code::ObjectMissing =>
                {
                    self.report_damage(&error);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Finds or builds the replacement of a suspect index file; `None` if that file is intact.
    async fn replacement(
        &self,
        segment: &Arc<Segment>,
        schema: &Arc<NamespaceSchema>,
    ) -> Result<Option<Arc<MemoryIndex>>> {
        let (indexes, original_path) = (&self.store_health.memory_indexes, &segment.index.path);
        let existing_index =
            indexes.find(|index| index.original_path == *original_path && index.schema == *schema);
        if existing_index.is_some() {
            return Ok(existing_index);
        }
        if let Some(bytes) = self.bucket.get(original_path).await?.into_bytes() {
            let file = segment.index.clone();
            let is_intact = move || codec::verify_object(&file, &bytes).is_ok();
            if self.compute.run_background(is_intact).await? {
                indexes.suspects.lock().retain(|key| key != original_path);
                return Ok(None);
            }
        }
        let key = &segment.parquet.path;
        let documents = self.bucket.get(key).await?.into_bytes();
        let documents = documents.ok_or_else(|| missing(key))?;
        let (segment, schema) = (Arc::clone(segment), Arc::clone(schema));
        let build = move || {
            let new_index = codec::reindex(
                &segment,
                &documents,
                &schema,
                &SharedClusters::new(),
                &TwoThreadExecutor,
            )?;
            let original_path = segment.index.path.clone();
            let mut file = codec::object_ref(String::new(), &new_index.index);
            // Caches rely on a key never having two contents.
            file.path = format!("{original_path}.{:032x}{MEMORY_KEY_SUFFIX}", file.hash);
            Ok::<_, Error>(MemoryIndex {
                original_path,
                schema,
                file,
                rebuilt_index: new_index,
            })
        };
        let index = self.compute.run_background(build).await??;
        tracing::warn!(object_key = %original_path, "rebuilt unreadable index of a snapshot in memory");
        Ok(Some(Arc::new(index)))
    }
}

/// A bucket layer that serves the index files in memory.
#[derive(Debug)]
pub(super) struct MemoryIndexLayer {
    pub(super) wrapped_bucket: Arc<dyn Bucket>,
    pub(super) indexes: Arc<MemoryIndexes>,
}

#[async_trait]
impl Layer for MemoryIndexLayer {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.wrapped_bucket
    }

    async fn on_get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        match self.indexes.read(key, &(0..u64::MAX)) {
            Some(outcome) => Ok(outcome),
            None => self.wrapped_bucket.get(key).await,
        }
    }

    fn on_try_get_ranges(&self, key: &str, ranges: &[Range<u64>]) -> Option<Vec<Bytes>> {
        // An index in memory is not in the wrapped bucket, so it is read by `on_get_range`.
        self.wrapped().try_get_ranges(key, ranges)
    }

    async fn on_get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        match self.indexes.read(key, &range) {
            Some(outcome) => Ok(outcome),
            None => self.wrapped_bucket.get_range(key, range).await,
        }
    }
}
