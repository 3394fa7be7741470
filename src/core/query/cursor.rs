//! Pagination cursors: opaque strings that identify the next page and the state it is read from.
//!
//! Layout, in unpadded URL-safe base64: version (1), namespace (16), sequence (8, little-endian), position (the key of the last
//! row or group returned), CRC-32C of the preceding bytes (4, little-endian). The layout is not a public API.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use uuid::Uuid;

use super::request::AsOf;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::types::{DocId, NamespaceId, WalSeq};

const VERSION: u8 = 1;
/// No valid cursor is longer, as ids and sort values are limited in size.
const TEXT_BYTES_MAX: usize = 128 << 10;

/// The start of the next page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cursor {
    /// The namespace.
    pub namespace: NamespaceId,
    /// The state that all pages read.
    pub seq: WalSeq,
    /// The encoded sort key of the last row or group returned.
    pub place: Arc<[u8]>,
}

impl Cursor {
    /// The state that it reads.
    pub fn as_of(&self) -> AsOf {
        AsOf {
            seq: self.seq,
            namespace: Some(self.namespace),
        }
    }

    /// Encodes the cursor for the query with this `fingerprint`.
    pub fn to_text(&self, fingerprint: u64) -> String {
        let mut bytes = vec![VERSION];
        bytes.extend(self.namespace.0.as_bytes());
        bytes.extend(self.seq.0.to_le_bytes());
        bytes.extend(&*self.place);
        let checksum = compute_checksum(&bytes, fingerprint);
        bytes.extend(checksum.to_le_bytes());
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Parses a cursor. Errors: `InvalidRequest` with code `cursor_invalid` unless it was issued for this `fingerprint`.
    pub fn parse(text: &str, fingerprint: u64) -> Result<Self> {
        read(text, fingerprint).ok_or_else(|| {
            invalid("expected the `next_cursor` of a query with the same `rank_by`, `filters`, `aggregate_by` and `group_by`")
        })
    }
}

/// Encodes the place after a document in a change feed.
pub fn place_of_id(id: &DocId) -> Arc<[u8]> {
    match id {
        DocId::Uint(id) => [&[0][..], &id.to_be_bytes()].concat(),
        DocId::Uuid(id) => [&[1][..], id.as_bytes()].concat(),
        DocId::String(id) => [&[2][..], id.as_bytes()].concat(),
    }
    .into()
}

/// Decodes the result of [`place_of_id`]. Errors: `InvalidRequest` with code `cursor_invalid`.
pub fn id_of_place(position: &[u8]) -> Result<DocId> {
    let id = match position.split_first() {
        Some((0, bytes)) => bytes
            .try_into()
            .ok()
            .map(u64::from_be_bytes)
            .map(DocId::Uint),
        Some((1, bytes)) => Uuid::from_slice(bytes).ok().map(DocId::Uuid),
        Some((2, bytes)) => std::str::from_utf8(bytes)
            .ok()
            .map(|id| DocId::String(id.into())),
        _ => None,
    };
    id.ok_or_else(|| invalid("expected the `next_cursor` of a change feed"))
}

/// Builds the `cursor_invalid` error.
pub(super) fn invalid(why: &str) -> Error {
    let message = format!("`cursor` is invalid: {why}");
    Error::new(ErrorKind::InvalidRequest, Code::CursorInvalid, message)
}

fn read(text: &str, fingerprint: u64) -> Option<Cursor> {
    if text.len() > TEXT_BYTES_MAX {
        return None;
    }
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    let (bytes, checksum) = bytes.split_last_chunk::<4>()?;
    if u32::from_le_bytes(*checksum) != compute_checksum(bytes, fingerprint) {
        return None;
    }
    let (version, bytes) = bytes.split_first()?;
    let (namespace, bytes) = bytes.split_first_chunk::<16>()?;
    let (seq, place) = bytes.split_first_chunk::<8>()?;
    (*version == VERSION).then(|| Cursor {
        namespace: NamespaceId(Uuid::from_bytes(*namespace)),
        seq: WalSeq(u64::from_le_bytes(*seq)),
        place: place.into(),
    })
}

/// Seeds the checksum with the fingerprint, so a cursor from another query fails the check.
fn compute_checksum(bytes: &[u8], fingerprint: u64) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&fingerprint.to_le_bytes()), bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cursor() -> Cursor {
        Cursor {
            namespace: NamespaceId(Uuid::from_u128(7)),
            seq: WalSeq(300),
            place: [1, 0, 255, 3].into(),
        }
    }

    #[test]
    fn cursor_round_trips_and_is_refused_for_another_query() {
        let text = cursor().to_text(11);
        assert_eq!(Cursor::parse(&text, 11).expect("reads"), cursor());
        let error = Cursor::parse(&text, 12).expect_err("another question");
        assert_eq!(error.code(), Code::CursorInvalid);
    }

    #[test]
    fn altered_or_truncated_cursor_is_refused() {
        let text = cursor().to_text(11);
        for at in 0..text.len() {
            let mut changed: Vec<char> = text.chars().collect();
            changed[at] = if changed[at] == 'A' { 'B' } else { 'A' };
            let changed: String = changed.into_iter().collect();
            assert!(Cursor::parse(&changed, 11).is_err(), "{at}");
            assert!(Cursor::parse(&text[..at], 11).is_err(), "{at}");
        }
        let long = "A".repeat(TEXT_BYTES_MAX + 1);
        for other in ["", "true", "\u{e9}", text.trim_end_matches('A'), &long] {
            if other != text {
                assert!(Cursor::parse(other, 11).is_err(), "{}", other.len());
            }
        }
    }
}
