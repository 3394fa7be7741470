//! The log's hash chain: each slot records its predecessor's hash, which makes history tamper-evident.

use super::entry::{Entry, SlotHeader};
use super::types::Link;
use crate::error::{Error, Result};
use crate::types::{SlotHash, WalSeq};

/// The link of a slot. The replacement of a corrupt slot has none, even if its format level gives the header a field for one.
pub(super) fn link_of(header: &SlotHeader, entry: &Entry) -> Option<Link> {
    if matches!(entry, Entry::Lost { .. }) {
        return None;
    }
    header.link
}

/// Checks that a slot links to its predecessor, whose hash is `last`.
///
/// A slot without a link predates hash chains or replaced a corrupt slot; the chain restarts after it. Errors: `Corrupted`.
pub(super) fn check(last: Option<SlotHash>, seq: WalSeq, link: Option<Link>) -> Result<()> {
    let (Some(last), Some(link)) = (last, link) else {
        return Ok(());
    };
    if link.previous == Some(last) {
        return Ok(());
    }
    let found_previous = link.previous.map(|previous| previous.to_string());
    Err(Error::corrupted(format!(
        "log slot {seq} does not follow the one before it: expected the hash {last}, found {}",
        found_previous.as_deref().unwrap_or("none")
    )))
}
