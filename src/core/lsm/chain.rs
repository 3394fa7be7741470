//! The log's hash chain: each slot records its predecessor's hash, which makes history tamper-evident.

use super::entry::SlotHeader;
use crate::error::{Error, Result};
use crate::types::SlotHash;

/// Checks that a slot links to its predecessor, whose hash is `last`.
///
/// A slot without a link predates hash chains or replaced a corrupt slot; the chain restarts after it. Errors: `Corrupted`.
pub(super) fn check(last: Option<SlotHash>, slot: &SlotHeader) -> Result<()> {
    let (Some(last), Some(link)) = (last, slot.link) else {
        return Ok(());
    };
    if link.previous == Some(last) {
        return Ok(());
    }
    let found_previous = link.previous.map(|previous| previous.to_string());
    Err(Error::corrupted(format!(
        "log slot {} does not follow the one before it: expected the hash {last}, found {}",
        slot.seq,
        found_previous.as_deref().unwrap_or("none")
    )))
}
