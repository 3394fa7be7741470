//! Lists the files of a namespace that its state does not reference, in batches of bounded size.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::error::Result;
use crate::format::path;
use crate::format::references::{Reachability, References};
use crate::lsm::State;
use crate::namespace::Namespace;
use crate::types::{Timestamp, WalSeq};

/// Keys per list request.
const KEYS_PER_REQUEST: usize = 1_000;
/// A batch ends with the page that brings it to this many orphans.
const ORPHANS_PER_BATCH: usize = 10_000;

/// A listing of segment files and deletion bitmaps, and what it has found so far besides orphans.
pub(super) struct OrphanListing<'a> {
    namespace: &'a Namespace,
    state: &'a State,
    references: References,
    /// The objects of a branch's source that the branch no longer references, until the first batch takes them.
    borrowed_orphans: BTreeMap<String, u64>,
    /// The prefixes that are not listed to their end. The listing of the first continues at `start_after`.
    prefixes: VecDeque<String>,
    start_after: Option<String>,
    /// Newest write time and object count of each active claim.
    pub(super) uploads_by_claim: BTreeMap<WalSeq, (Timestamp, u64)>,
    /// Iceberg metadata with its manifest and size. It lives as long as that manifest, which a collection pass may release.
    pub(super) iceberg_files: Vec<(WalSeq, String, u64)>,
}

impl<'a> OrphanListing<'a> {
    /// `state` must have been read before the call. `borrowed_keys` are the objects that a branch holds of its source.
    pub(super) fn new(
        namespace: &'a Namespace,
        state: &'a State,
        borrowed_keys: &BTreeSet<String>,
    ) -> Result<Self> {
        let mut references = References::default();
        references.add_state("the newest state", state)?;
        let unused_keys = borrowed_keys.iter().filter(|key| !references.contains(key));
        let borrowed_orphans = unused_keys.map(|key| (key.clone(), 0)).collect();
        let id = namespace.id();
        Ok(Self {
            namespace,
            state,
            references,
            borrowed_orphans,
            prefixes: [path::segment_prefix(id), path::deletions_prefix(id)].into(),
            start_after: None,
            uploads_by_claim: BTreeMap::new(),
            iceberg_files: Vec::new(),
        })
    }

    pub(super) fn is_complete(&self) -> bool {
        self.prefixes.is_empty()
    }

    /// Returns the next objects of ended claims, with their sizes. Errors: `Unavailable`.
    pub(super) async fn next_batch(&mut self) -> Result<BTreeMap<String, u64>> {
        let mut orphans = std::mem::take(&mut self.borrowed_orphans);
        while orphans.len() < ORPHANS_PER_BATCH
            && let Some(prefix) = self.prefixes.front()
        {
            let bucket = &self.namespace.shared.bucket;
            let page = bucket.list(prefix, self.start_after.as_deref(), Some(KEYS_PER_REQUEST));
            let page = page.await?;
            if page.len() < KEYS_PER_REQUEST {
                self.prefixes.pop_front();
                self.start_after = None;
            } else {
                self.start_after = page.last().map(|last_object| last_object.key.clone());
            }
            let id = self.namespace.id();
            for object in page {
                if let Some(manifest) = path::parse_iceberg_file(id, &object.key) {
                    self.iceberg_files
                        .push((manifest, object.key, object.size_bytes));
                    continue;
                }
                match self.references.reachability(id, self.state, &object.key) {
                    Reachability::Orphan => {
                        orphans.insert(object.key, object.size_bytes);
                    }
                    Reachability::Pending(claim) => self.add_upload(claim, object.last_modified),
                    Reachability::Referenced | Reachability::Newer | Reachability::Unrecognized => {
                    }
                }
            }
        }
        Ok(orphans)
    }

    fn add_upload(&mut self, claim: WalSeq, written_at: Timestamp) {
        let uploads = self.uploads_by_claim.entry(claim);
        let (newest_upload, n_objects) = uploads.or_insert((written_at, 0));
        *newest_upload = written_at.max(*newest_upload);
        *n_objects += 1;
    }
}
