//! Store verification: rereads and hashes every object that a namespace's states reference.
//!
//! A check is read-only (`repair.rs` is opt-in) and holds only the states and one chunk of one object in memory. It is safe
//! while servers run: a missing object is rechecked against a fresh state. Read `survey.rs` first; `format::references`
//! decides what is referenced.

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

use std::sync::Arc;

use crate::error::{Code, Error, ErrorKind, Result};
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
use survey::Survey;

/// Attempts to check a namespace that changes concurrently.
const TRIES_MAX: u32 = 4;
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
}

impl CheckReport {
    /// Whether all required objects are present and intact.
    pub fn is_clean(&self) -> bool {
        self.damaged == 0 && self.missing == 0
    }
}

/// Checks one live namespace, or all namespaces and the store record, streaming findings to `tell`.
///
/// For dropped namespaces only the end of the log is checked, and the rest is reported as skipped. Errors: `NotFound` for
/// the name; `Unavailable` if the store fails, leaving the check incomplete. Cancel safe: nothing changes.
pub async fn check(
    bucket: Arc<dyn Bucket>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    only: Option<&NamespaceName>,
    tell: &mut (dyn FnMut(&Finding) + Send),
) -> Result<CheckReport> {
    let mut checker = Checker {
        bucket,
        clock,
        entropy,
        done: CheckReport::default(),
        markers: Markers::default(),
        only: only.is_some(),
        tell,
    };
    if only.is_none() {
        checker.load_markers(None).await?;
    }
    // A store that no server has used has no record of its own yet.
    if only.is_none() && !checker.bucket.list("", None, Some(1)).await?.is_empty() {
        checker
            .small(path::STORE, "every server", |key, bytes| {
                record::decode::<StoreRecord>(key, bytes).map(drop)
            })
            .await?;
    }
    let found = checker.names(only).await?;
    if only.is_none() {
        checker.dirty_hints().await?;
        checker.access().await?;
    }
    checker.report_markers();
    match only {
        Some(name) if !found => Err(not_found(name)),
        _ => Ok(checker.done),
    }
}

/// A check in progress.
struct Checker<'a> {
    bucket: Arc<dyn Bucket>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    done: CheckReport,
    markers: Markers,
    /// Whether a single name is checked. Its markers are then loaded once it is resolved.
    only: bool,
    tell: &'a mut (dyn FnMut(&Finding) + Send),
}

/// The result of verifying an object.
enum Verdict {
    Whole,
    Damaged(Error),
    Missing,
}

impl Checker<'_> {
    fn report(&mut self, finding: Finding) {
        match &finding {
            Finding::Damaged { object, .. } => {
                self.done.damaged += 1;
                self.markers.bad(object);
            }
            Finding::Missing { object, .. } => {
                self.done.missing += 1;
                self.markers.bad(object);
            }
            Finding::Advisory { .. } => self.done.advisory += 1,
            Finding::Past { object, .. } => {
                self.done.past += 1;
                self.markers.bad(object);
            }
            Finding::Orphan { bytes, .. } => {
                self.done.orphans += 1;
                self.done.orphan_bytes += bytes;
            }
            Finding::Quarantined { now, .. } => {
                self.done.quarantined += 1;
                self.done.mended += u64::from(*now != QuarantineStatus::Damaged);
            }
            Finding::Skipped { .. } => self.done.skipped += 1,
        }
        (self.tell)(&finding);
    }

    fn damaged(&mut self, object: &str, error: &Error) {
        self.report(Finding::Damaged {
            object: object.to_owned(),
            error: error.chain(),
        });
    }

    fn missing(&mut self, object: &str, needed_by: &str) {
        self.report(Finding::Missing {
            object: object.to_owned(),
            needed_by: needed_by.to_owned(),
        });
    }

    fn count(&mut self, object: &str, bytes: usize) {
        self.markers.read(object);
        self.done.objects += 1;
        self.done.bytes += bytes as u64;
    }

    /// Reads a small object and decodes it.
    async fn decoded<T>(
        &mut self,
        key: &str,
        decode: impl Fn(&str, &[u8]) -> Result<T>,
    ) -> Result<Option<Result<T>>> {
        let Some(found) = self.bucket.get(key).await?.found() else {
            return Ok(None);
        };
        self.count(key, found.bytes.len());
        Ok(Some(decode(key, &found.bytes)))
    }

    /// Checks a small required object.
    async fn small(
        &mut self,
        key: &str,
        needed_by: &str,
        decode: impl Fn(&str, &[u8]) -> Result<()>,
    ) -> Result<()> {
        match self.decoded(key, decode).await? {
            None => self.missing(key, needed_by),
            Some(Err(error)) => self.damaged(key, &error),
            Some(Ok(())) => {}
        }
        Ok(())
    }

    /// Checks an object that may be missing or stale.
    async fn advisory(
        &mut self,
        key: &str,
        decode: impl Fn(&str, &[u8]) -> Result<()>,
    ) -> Result<()> {
        if let Some(Err(error)) = self.decoded(key, decode).await? {
            let (object, error) = (key.to_owned(), error.chain());
            self.report(Finding::Advisory { object, error });
        }
        Ok(())
    }

    /// Checks the dirty hints: none of them is needed, and none is an orphan.
    async fn dirty_hints(&mut self) -> Result<()> {
        let mut start_after: Option<String> = None;
        loop {
            let listed = self
                .bucket
                .list(path::DIRTY, start_after.as_deref(), Some(KEYS_PER_REQUEST))
                .await?;
            for object in &listed {
                self.done.dirty_hints += 1;
                let decode = |key: &str, bytes: &[u8]| {
                    path::parse_dirty(key)?;
                    dirty::decode(key, bytes).map(drop)
                };
                self.advisory(&object.key, decode).await?;
            }
            match listed.last() {
                Some(last) if listed.len() == KEYS_PER_REQUEST => {
                    start_after = Some(last.key.clone());
                }
                _ => return Ok(()),
            }
        }
    }

    /// Checks one incarnation.
    async fn namespace(
        &mut self,
        id: NamespaceId,
        name: &NamespaceName,
        named_by: &str,
    ) -> Result<()> {
        self.done.namespaces += 1;
        let genesis = path::genesis(id);
        match self.decoded(&genesis, record::decode::<Genesis>).await? {
            None => self.missing(&genesis, named_by),
            Some(Err(error)) => self.damaged(&genesis, &error),
            Some(Ok(born)) if born.name() != name.as_str() => {
                let error = corrupt(
                    named_by,
                    "name",
                    name,
                    format_args!("the birth record of `{}`", born.name()),
                );
                // One of the two is misplaced, but there is no telling which.
                self.damaged(named_by, &error);
                self.damaged(&genesis, &error);
            }
            Some(Ok(_)) => {}
        }
        self.advisory(&path::head(id), |key, bytes| {
            crate::format::manifest::decode(key, None, bytes).map(drop)
        })
        .await?;
        let mut survey = self.settled(id).await?;
        for finding in &survey.findings {
            self.report(finding.clone());
        }
        let gone = self.files(&survey).await?;
        if !gone.is_empty() {
            // They may have been replaced meanwhile, so recheck against the newest state.
            let fresh = self.settled(id).await?;
            for (key, needed_by) in &gone {
                match fresh.references.contains(key) {
                    true if fresh.is_past(key) => {
                        let error = format!("missing, referenced by {needed_by}");
                        let object = key.clone();
                        self.report(Finding::Past { object, error });
                    }
                    true => self.missing(key, needed_by),
                    false => {}
                }
            }
        }
        // Without the newest state, nothing can be called an orphan.
        if survey.newest.is_some() {
            self.own_pin(id, &survey).await?;
            survey.references.add_pinned(self.pinned(id).await?);
            self.strays(id, &survey).await?;
        }
        Ok(())
    }

    /// Repeats the survey until no truncation interferes.
    async fn settled(&mut self, id: NamespaceId) -> Result<Survey> {
        for last in (0..TRIES_MAX).rev() {
            if let Some(survey) = self.survey(id, last == 0).await? {
                return Ok(survey);
            }
        }
        Err(Error::unavailable(format!(
            "namespace {id} was truncated {TRIES_MAX} times while it was being checked"
        )))
    }

    /// Finds unreferenced objects and slots that replay did not reach.
    async fn strays(&mut self, id: NamespaceId, survey: &Survey) -> Result<()> {
        let Some(newest) = &survey.newest else {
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
                let listed = self
                    .bucket
                    .list(&prefix, start_after.as_deref(), Some(KEYS_PER_REQUEST))
                    .await?;
                for object in &listed {
                    let reachability = survey.references.reachability(id, newest, &object.key);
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
                            self.slot_between(id, survey, &object.key).await?;
                        }
                        Reachability::Referenced
                        | Reachability::Pending(_)
                        | Reachability::Newer => {}
                    }
                }
                match listed.last() {
                    Some(last) if listed.len() == KEYS_PER_REQUEST => {
                        start_after = Some(last.key.clone());
                    }
                    _ => break,
                }
            }
        }
        match after_end {
            Some(key) => self.gap(id, survey, &key).await,
            None => Ok(()),
        }
    }
}

/// Whether an error concerns an object rather than access to the store.
fn is_verdict(error: &Error) -> bool {
    error.kind() == ErrorKind::Corrupted || error.code() == Code::UnknownFormat
}
