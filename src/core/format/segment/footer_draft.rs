//! The footer of a segment that is being sealed.

use xxhash_rust::xxh3::xxh3_128;

use super::dialect::Dialect;
use super::head::Head;
use crate::error::Result;
use crate::format::frame::{self, ObjectKind};
use crate::format::json;
use crate::types::FooterRef;

/// A footer under construction.
#[derive(Debug)]
pub(super) struct FooterDraft {
    pub(super) head: Head,
    pub(super) parts: Vec<u8>,
}

impl FooterDraft {
    pub(super) fn part(&mut self, name: String, bytes: &[u8]) {
        let start = self.parts.len() as u64;
        self.parts.extend_from_slice(bytes);
        let span = (start, self.parts.len() as u64);
        self.head.parts.insert(name, span);
    }

    /// Like [`Self::part`], at the offset where an earlier part ends.
    pub(super) fn insert_part(&mut self, name: String, offset: usize, bytes: &[u8]) {
        self.parts.splice(offset..offset, bytes.iter().copied());
        let (start, length) = (offset as u64, bytes.len() as u64);
        for span in self.head.parts.values_mut().filter(|span| span.0 >= start) {
            *span = (span.0 + length, span.1 + length);
        }
        self.head.parts.insert(name, (start, start + length));
    }

    /// Appends a section to the index file and records its range.
    pub(super) fn section(&mut self, name: String, index: &mut Vec<u8>, bytes: &[u8]) {
        let start = index.len() as u64;
        index.extend_from_slice(bytes);
        let span = (start, index.len() as u64);
        self.head.sections.insert(name, span);
    }

    /// Seals the footer and returns it with a reference to it at `offset` in the index file. Its format level is that of the
    /// Parquet file's `dialect`.
    pub(super) fn seal(&self, offset: u64, dialect: Dialect) -> Result<(Vec<u8>, FooterRef)> {
        let head = json::encode(&self.head)?;
        let mut payload = Vec::with_capacity(4 + head.len() + self.parts.len());
        payload.extend_from_slice(&(head.len() as u32).to_le_bytes());
        payload.extend_from_slice(&head);
        payload.extend_from_slice(&self.parts);
        let footer = frame::seal_at(ObjectKind::Footer, dialect.level(), &payload);
        let footer_ref = FooterRef {
            offset,
            bytes: footer.len() as u64,
            hash: xxh3_128(&footer),
            lead: 0,
        };
        Ok((footer, footer_ref))
    }
}
