//! Lookup of the binary parts that follow the head of a footer, and of the sections that it lists.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::error::Result;
use crate::format::frame::corrupt;

/// The parts of the footer of the index file `key`.
pub(super) struct Parts<'a> {
    pub(super) key: &'a str,
    pub(super) spans: &'a BTreeMap<String, (u64, u64)>,
    pub(super) bytes: &'a [u8],
}

impl<'a> Parts<'a> {
    /// Like `get`, for a part that may be absent.
    pub(super) fn find(&self, name: &str) -> Result<Option<&'a [u8]>> {
        let is_present = self.spans.contains_key(name);
        is_present.then(|| self.get(name)).transpose()
    }

    pub(super) fn get(&self, name: &str) -> Result<&'a [u8]> {
        let span = self.spans.get(name);
        let part_bytes = span.and_then(|(start, end)| {
            let (start, end) = (usize::try_from(*start).ok()?, usize::try_from(*end).ok()?);
            self.bytes.get(start..end)
        });
        part_bytes.ok_or_else(|| {
            let expectation = format!("a range of {} bytes", self.bytes.len());
            corrupt(
                self.key,
                &format!("part `{name}`"),
                expectation,
                format_args!("{span:?}"),
            )
        })
    }
}

pub(super) fn section(
    key: &str,
    sections: &BTreeMap<String, (u64, u64)>,
    name: &str,
) -> Result<Range<u64>> {
    match sections.get(name) {
        Some((start, end)) if start <= end => Ok(*start..*end),
        other => Err(corrupt(
            key,
            &format!("section `{name}`"),
            "a range",
            format_args!("{other:?}"),
        )),
    }
}
