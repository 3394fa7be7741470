//! Decides whether an erasure has to make the servers empty their caches.
//!
//! The bucket cannot tell: a cache may hold a value that merges removed long ago, and a repetition finds nothing that its failed
//! predecessor has removed. So an erasure is idle only if an earlier one is noted as announced, and nothing has changed since.

use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::ErasureWork;
use crate::error::Result;
use crate::lsm::erasure_notes::Announcement;
use crate::maintain::commit::commit_notes;
use crate::namespace::Namespace;

/// Hashes the ids and lifecycles of namespaces, in any order. The values of a relative leave without an entry in a target's log.
pub(crate) fn family_hash(family: &[&Arc<Namespace>]) -> u64 {
    let hashes = family.iter().map(|relative| {
        let life = relative.view().state.life;
        xxh3_64_with_seed(relative.id().0.as_bytes(), life as u64)
    });
    hashes.fold(0, u64::wrapping_add)
}

/// The announcement that already covers all that an erasure has done in a namespace, if there is one.
pub(crate) fn earlier_announcement(
    namespace: &Namespace,
    work: &ErasureWork,
) -> Option<Announcement> {
    let (mark_seq, announcement) = (*namespace.idle_mark.lock())?;
    let is_covered = namespace.view().state.erasure?.changed_seq == mark_seq
        && announcement.family_hash == work.family_hash
        && work.segments.is_empty()
        && work.deleted_files == 0;
    is_covered.then_some(announcement)
}

/// Notes that entry `access_seq` of the access log has announced an erasure. Errors: `NotFound`, `Unavailable`.
pub(crate) async fn note_announcement(
    namespace: &Arc<Namespace>,
    work: &ErasureWork,
    access_seq: u64,
) -> Result<()> {
    let announcement = Announcement {
        covered_seq: work.covered_seq,
        family_hash: work.family_hash,
        access_seq,
    };
    commit_notes(namespace, |_| announcement.to_notes()).await
}
