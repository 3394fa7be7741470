//! Lookup of the binary parts that follow the head of a footer.

use std::collections::BTreeMap;

use crate::error::Result;
use crate::format::frame::corrupt;

/// The parts of the footer of the index file `key`.
pub(super) struct Parts<'a> {
    pub(super) key: &'a str,
    pub(super) spans: &'a BTreeMap<String, (u64, u64)>,
    pub(super) bytes: &'a [u8],
}

impl<'a> Parts<'a> {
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
