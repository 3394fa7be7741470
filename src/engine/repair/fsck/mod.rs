//! Store verification: rereads and hashes every object that a namespace's states reference.
//!
//! A check is read-only (`repair.rs` is opt-in) and holds only the states and one chunk of one object in memory. It is safe
//! while servers run: where a read contradicts an earlier one, the earlier one is repeated before anything is reported. Read
//! `survey.rs` first; `format::references` decides what is referenced.

mod access;
mod dropped;
mod markers;
mod names;
mod objects;
mod pins;
mod repair;
mod survey;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::boxed;
use crate::catalog::store_level;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::live;
use crate::format::record::{self, Genesis, StoreRecord};
use crate::format::references::Reachability;
use crate::format::{corrupt, dirty, path};
use crate::namespace::not_found;
use crate::store::Bucket;
use crate::types::{Clock, Entropy, NamespaceId, NamespaceName};
use markers::Markers;
pub use markers::QuarantineStatus;
pub use repair::Repair;
pub(crate) use repair::check_and_repair;
use survey::StateScan;

/// Attempts to check a namespace that changes concurrently.
const CHECK_ATTEMPTS_MAX: u32 = 4;
/// Keys per list request.
const KEYS_PER_REQUEST: usize = 1_000;

/// A finding of a check, reported in order of discovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Finding {
    /// The stored bytes differ from those written.
    Damaged {
        /// The object.
        object: String,
        /// The location, and the expected and actual values.
        error: String,
    },
    /// A required object is missing.
    Missing {
        /// The object.
        object: String,
        /// The referrer.
        needed_by: String,
    },
    /// A corrupt advisory copy or hint. Servers ignore it, and later rewrite or delete it.
    Advisory {
        /// The object.
        object: String,
        /// A description of the problem.
        error: String,
    },
    /// A corrupt or missing object that only historical states reference. It expires with them.
    Past {
        /// The object.
        object: String,
        /// A description of the problem.
        error: String,
    },
    /// An object that nothing refers to or ever will: it costs space only.
    Orphan {
        /// The object.
        object: String,
        /// The object's size.
        bytes: u64,
    },
    /// A server marked an object as corrupt.
    Quarantined {
        /// The object.
        object: String,
        /// The marker, which may be removed once the object is intact.
        marker: String,
        /// The object's current status.
        now: QuarantineStatus,
    },
    /// Objects that are not read.
    Skipped {
        /// The key prefix.
        object: String,
        /// The reason.
        why: String,
    },
}

/// The summary of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct CheckReport {
    /// Live namespaces checked.
    pub namespaces: u64,
    /// Dropped namespaces whose end of log was checked.
    pub dropped: u64,
    /// Objects read.
    pub objects: u64,
    /// Bytes read.
    pub bytes: u64,
    /// Findings of corruption.
    pub damaged: u64,
    /// Objects that are missing.
    pub missing: u64,
    /// Corrupt advisory copies and hints.
    pub advisory: u64,
    /// Corrupt or missing objects that only historical states reference.
    pub past: u64,
    /// Dirty hints, including corrupt ones.
    pub dirty_hints: u64,
    /// Objects that nothing refers to.
    pub orphans: u64,
    /// Total size of the orphans.
    pub orphan_bytes: u64,
    /// Objects that servers have marked as corrupt.
    pub quarantined: u64,
    /// Quarantined objects that are intact again or no longer referenced.
    pub mended: u64,
    /// Prefixes that were not read.
    pub skipped: u64,
    /// Live namespaces with an embedding, whose vectors `check_embeddings` can check.
    pub embedded: u64,
}

impl CheckReport {
    /// Whether all required objects are present and intact.
    pub fn is_clean(&self) -> bool {
        self.damaged == 0 && self.missing == 0
    }
}

/// Checks one live namespace, or all namespaces and the store record, streaming findings to `on_finding`.
///
/// For dropped namespaces only the end of the log is checked, and the rest is reported as skipped. So are the namespaces whose
/// encryption keys are revoked. Errors: `NotFound` or `PermissionDenied` for
/// the name; `Unavailable` if the store fails, leaving the check incomplete. Cancel safe: nothing changes.
#[boxed]
pub async fn check(
    bucket: Arc<dyn Bucket>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    only: Option<&NamespaceName>,
    on_finding: &mut (dyn FnMut(&Finding) + Send),
) -> Result<CheckReport> {
    // A damaged record is reported below.
    let level = store_level(&*bucket).await;
    let mut checker = Checker {
        has_live_markers: level.is_ok_and(|level| level >= live::LEVEL),
        bucket,
        clock,
        entropy,
        summary: CheckReport::default(),
        markers: Markers::default(),
        only: only.is_some(),
        on_finding,
    };
    if only.is_none() {
        checker.load_markers(None).await?;
    }
    // A store that no server has used has no record of its own yet.
    if only.is_none() && !checker.bucket.list("", None, Some(1)).await?.is_empty() {
        checker
            .check_required(path::STORE, "every server", |key, bytes| {
                record::decode::<StoreRecord>(key, bytes).map(drop)
            })
            .await?;
    }
    let has_live_name = checker.check_names(only).await?;
    if only.is_none() {
        checker.check_dirty_hints().await?;
        checker.check_access().await?;
    }
    checker.report_markers();
    match only {
        Some(name) if !has_live_name => Err(not_found(name)),
        _ => Ok(checker.summary),
    }
}

/// A check in progress.
struct Checker<'a> {
    bucket: Arc<dyn Bucket>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    summary: CheckReport,
    markers: Markers,
    /// Whether a single name is checked. Its markers are then loaded once it is resolved.
    only: bool,
    /// Whether lists rely on a marker for every live name.
    has_live_markers: bool,
    on_finding: &'a mut (dyn FnMut(&Finding) + Send),
}

/// The result of verifying an object.
enum Verdict {
    Intact,
    Damaged(Error),
    Missing,
}

impl Checker<'_> {
    fn report(&mut self, finding: Finding) {
        match &finding {
            Finding::Damaged { object, .. } => {
                self.summary.damaged += 1;
                self.markers.record_damage(object);
            }
            Finding::Missing { object, .. } => {
                self.summary.missing += 1;
                self.markers.record_damage(object);
            }
            Finding::Advisory { .. } => self.summary.advisory += 1,
            Finding::Past { object, .. } => {
                self.summary.past += 1;
                self.markers.record_damage(object);
            }
            Finding::Orphan { bytes, .. } => {
                self.summary.orphans += 1;
                self.summary.orphan_bytes += bytes;
            }
            Finding::Quarantined { now, .. } => {
                self.summary.quarantined += 1;
                self.summary.mended += u64::from(*now != QuarantineStatus::Damaged);
            }
            Finding::Skipped { .. } => self.summary.skipped += 1,
        }
        (self.on_finding)(&finding);
    }

    fn report_damaged(&mut self, object: &str, error: &Error) {
        self.report(Finding::Damaged {
            object: object.to_owned(),
            error: error.chain(),
        });
    }

    fn report_missing(&mut self, object: &str, needed_by: &str) {
        self.report(Finding::Missing {
            object: object.to_owned(),
            needed_by: needed_by.to_owned(),
        });
    }

    fn count(&mut self, object: &str, bytes: usize) {
        self.markers.record_read(object);
        self.summary.objects += 1;
        self.summary.bytes += bytes as u64;
    }

    /// Reads a small object and decodes it.
    async fn read_decoded<T>(
        &mut self,
        key: &str,
        decode: impl Fn(&str, &[u8]) -> Result<T>,
    ) -> Result<Option<Result<T>>> {
        let Some(object) = self.bucket.get(key).await?.found() else {
            return Ok(None);
        };
        self.count(key, object.bytes.len());
        Ok(Some(decode(key, &object.bytes)))
    }

    /// Checks a small required object.
    async fn check_required(
        &mut self,
        key: &str,
        needed_by: &str,
        decode: impl Fn(&str, &[u8]) -> Result<()>,
    ) -> Result<()> {
        match self.read_decoded(key, decode).await? {
            None => self.report_missing(key, needed_by),
            Some(Err(error)) => self.report_damaged(key, &error),
            Some(Ok(())) => {}
        }
        Ok(())
    }

    /// Checks an object that may be missing or stale.
    async fn check_advisory(
        &mut self,
        key: &str,
        decode: impl Fn(&str, &[u8]) -> Result<()>,
    ) -> Result<()> {
        if let Some(Err(error)) = self.read_decoded(key, decode).await? {
            let (object, error) = (key.to_owned(), error.chain());
            self.report(Finding::Advisory { object, error });
        }
        Ok(())
    }

    /// Checks the dirty hints: none of them is needed, and none is an orphan.
    async fn check_dirty_hints(&mut self) -> Result<()> {
        let mut start_after: Option<String> = None;
        loop {
            let listing = self
                .bucket
                .list(path::DIRTY, start_after.as_deref(), Some(KEYS_PER_REQUEST))
                .await?;
            for object in &listing {
                self.summary.dirty_hints += 1;
                let decode = |key: &str, bytes: &[u8]| {
                    path::parse_dirty(key)?;
                    dirty::decode(key, bytes).map(drop)
                };
                self.check_advisory(&object.key, decode).await?;
            }
            match listing.last() {
                Some(last_object) if listing.len() == KEYS_PER_REQUEST => {
                    start_after = Some(last_object.key.clone());
                }
                _ => return Ok(()),
            }
        }
    }

    /// Checks one incarnation.
    async fn check_namespace(
        &mut self,
        id: NamespaceId,
        name: &NamespaceName,
        referrer: &str,
    ) -> Result<()> {
        self.summary.namespaces += 1;
        let genesis = path::genesis(id);
        match self
            .read_decoded(&genesis, record::decode::<Genesis>)
            .await?
        {
            None => self.report_missing(&genesis, referrer),
            Some(Err(error)) => self.report_damaged(&genesis, &error),
            Some(Ok(birth)) if birth.name() != name.as_str() => {
                let error = corrupt(
                    referrer,
                    "name",
                    name,
                    format_args!("the birth record of `{}`", birth.name()),
                );
                // One of the two is misplaced, but there is no telling which.
                self.report_damaged(referrer, &error);
                self.report_damaged(&genesis, &error);
            }
            Some(Ok(_)) => {}
        }
        self.check_advisory(&path::head(id), |key, bytes| {
            crate::format::manifest::decode(key, None, bytes).map(drop)
        })
        .await?;
        let mut scan = self.stable_scan(id).await?;
        if scan.is_reaped() {
            self.count_as_dropped();
            return Ok(());
        }
        let schema = scan.newest_state.as_ref().map(|state| &state.schema);
        self.summary.embedded += u64::from(schema.is_some_and(|schema| schema.has_embeddings()));
        for finding in &scan.findings {
            self.report(finding.clone());
        }
        let missing_files = self.check_files(&scan).await?;
        if !missing_files.is_empty() {
            // They may have been replaced meanwhile, so recheck against the newest state.
            let fresh = self.stable_scan(id).await?;
            if fresh.is_reaped() {
                self.count_as_dropped();
                return Ok(());
            }
            for (key, needed_by) in &missing_files {
                match fresh.references.contains(key) {
                    true if fresh.is_only_historical(key) => {
                        let error = format!("missing, referenced by {needed_by}");
                        let object = key.clone();
                        self.report(Finding::Past { object, error });
                    }
                    true => self.report_missing(key, needed_by),
                    false => {}
                }
            }
        }
        // Without the newest state, nothing can be called an orphan.
        if scan.newest_state.is_some() {
            self.check_own_pin(id, &scan).await?;
            scan.references.add_pinned(self.read_pins(id).await?);
            self.check_strays(id, &scan).await?;
        }
        Ok(())
    }

    /// Recounts a namespace that was reaped after its name was read. Its final state lists files, but needs none.
    fn count_as_dropped(&mut self) {
        self.summary.namespaces -= 1;
        self.summary.dropped += 1;
    }

    /// Repeats the scan until it lacks no object, or only those that the one before lacked too. A truncation explains an absence
    /// only once, since the next scan starts from a newer manifest.
    async fn stable_scan(&mut self, id: NamespaceId) -> Result<StateScan> {
        let mut absent_before = BTreeSet::new();
        for _ in 0..CHECK_ATTEMPTS_MAX {
            let scan = self.scan_states(id).await?;
            if scan.absent_keys.is_subset(&absent_before) {
                return Ok(scan);
            }
            absent_before = scan.absent_keys;
        }
        Err(Error::unavailable(format!(
            "namespace {id} was truncated {CHECK_ATTEMPTS_MAX} times while it was being checked: run the check again"
        )))
    }

    /// Finds unreferenced objects and slots that replay did not reach.
    async fn check_strays(&mut self, id: NamespaceId, scan: &StateScan) -> Result<()> {
        let Some(newest_state) = &scan.newest_state else {
            return Ok(());
        };
        let mut after_end = None;
        for prefix in [
            path::wal_prefix(id),
            path::segment_prefix(id),
            path::deletions_prefix(id),
        ] {
            let mut start_after: Option<String> = None;
            loop {
                let listing = self
                    .bucket
                    .list(&prefix, start_after.as_deref(), Some(KEYS_PER_REQUEST))
                    .await?;
                for object in &listing {
                    let reachability = scan.references.reachability(id, newest_state, &object.key);
                    let is_slot = object.key.starts_with(&path::wal_prefix(id));
                    match reachability {
                        Reachability::Orphan | Reachability::Unrecognized => {
                            let (object, bytes) = (object.key.clone(), object.size_bytes);
                            self.report(Finding::Orphan { object, bytes });
                        }
                        Reachability::Newer if is_slot => {
                            after_end.get_or_insert_with(|| object.key.clone());
                        }
                        Reachability::Referenced if is_slot => {
                            self.check_retained_slot(id, scan, &object.key).await?;
                        }
                        Reachability::Referenced
                        | Reachability::Pending(_)
                        | Reachability::Newer => {}
                    }
                }
                match listing.last() {
                    Some(last_object) if listing.len() == KEYS_PER_REQUEST => {
                        start_after = Some(last_object.key.clone());
                    }
                    _ => break,
                }
            }
        }
        match after_end {
            Some(key) => self.check_gap(id, scan, &key).await,
            None => Ok(()),
        }
    }
}

/// Whether an error concerns an object rather than access to the store.
fn is_object_error(error: &Error) -> bool {
    error.kind() == ErrorKind::Corrupted || error.code() == Code::UnknownFormat
}
