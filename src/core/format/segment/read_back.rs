//! The helpers of all checks that read a new segment back.

use std::ops::Range;

use bytes::Bytes;

use crate::error::{Error, Result};

/// Placeholder key in errors about files that are still being sealed.
pub(super) const PLACEHOLDER_KEY: &str = "segment being sealed";

pub(super) fn slice_file(file: &Bytes, range: Range<u64>) -> Result<&[u8]> {
    let start = usize::try_from(range.start).ok();
    let end = usize::try_from(range.end).ok();
    start
        .zip(end)
        .and_then(|(start, end)| file.get(start..end))
        .ok_or_else(|| mismatch("length of the file"))
}

pub(super) fn mismatch(what: &str) -> Error {
    Error::internal(format!(
        "sealed segment failed read-back verification: mismatch in {what}"
    ))
}
