//! The common envelope: a 64-byte header, then the payload. Wraps segment footers and all objects except slots and segment
//! files.
//!
//! Format: `docs/format/envelope.md`.

use xxhash_rust::xxh3::xxh3_128;

use crate::error::{Code, Error, ErrorKind, Fact, Result};

/// First bytes of every enveloped object.
pub const MAGIC: [u8; 8] = *b"ELACSYM\0";
/// The base format level, readable by every version.
pub const LEVEL: u16 = 1;
/// The newest supported format level, written only for objects that require it.
pub const NEWEST_LEVEL: u16 = 17;
/// The newest format level of the builds that record no level in `STORE` and in their heartbeats.
pub const UNRECORDED_LEVEL: u16 = 16;
/// Bytes before the payload.
pub const HEADER_BYTES: usize = 64;
/// Offset of the header's reserved bytes, which extend to the checksum.
const RESERVED_OFFSET: usize = 40;
/// Bytes of the header that its checksum covers.
const CHECKED_BYTES: usize = HEADER_BYTES - 4;

/// The kind of an enveloped object. The numbers must never change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
#[repr(u16)]
pub enum ObjectKind {
    /// `STORE`.
    Store = 1,
    /// A name record.
    Name = 2,
    /// A namespace's birth record.
    Genesis = 3,
    /// A manifest, and the advisory copies of it.
    Manifest = 4,
    /// The advisory hint of a name.
    Hint = 5,
    /// The footer of a segment's index file.
    Footer = 6,
    /// A bitmap of deleted rows.
    Deletions = 7,
    /// A dirty hint.
    Dirty = 8,
    /// A quarantine marker.
    Marker = 9,
    /// Clusters of joined segments, which are no longer written or read.
    Joined = 10,
    /// The files that a branch needs of its source.
    Pin = 11,
    /// The record that completes a backup.
    Backup = 12,
    /// The contents of a backup.
    BackupManifest = 13,
    /// An entry of the access log.
    AccessEntry = 14,
    /// The keys and tenants at an entry of the access log.
    AccessCheckpoint = 15,
    /// Usage counters.
    Usage = 16,
    /// The namespaces that a key or a token's subject has created.
    Creator = 17,
    /// The directory of a vector index.
    VectorDirectory = 18,
    /// The map from the row numbers of a vector index to the rows of a segment.
    RowMap = 19,
    /// The root of a vector index that is a tree.
    VectorTree = 20,
    /// The empty object that takes the place of an erased slot.
    ErasedSlot = 21,
}

/// Wraps a payload of level 1.
pub fn seal(kind: ObjectKind, payload: &[u8]) -> Vec<u8> {
    seal_at(kind, LEVEL, payload)
}

/// Wraps a payload that requires format level `level`.
pub(super) fn seal_at(kind: ObjectKind, level: u16, payload: &[u8]) -> Vec<u8> {
    let mut object = Vec::with_capacity(HEADER_BYTES + payload.len());
    object.extend_from_slice(&MAGIC);
    object.extend_from_slice(&(kind as u16).to_le_bytes());
    object.extend_from_slice(&level.to_le_bytes());
    object.extend_from_slice(&0u32.to_le_bytes());
    object.extend_from_slice(&(payload.len() as u64).to_le_bytes());
    object.extend_from_slice(&xxh3_128(payload).to_le_bytes());
    object.resize(CHECKED_BYTES, 0);
    let crc = crc32c::crc32c(&object);
    object.extend_from_slice(&crc.to_le_bytes());
    object.extend_from_slice(payload);
    object
}

/// Unwraps an object of level 1 and verifies it.
///
/// Errors: `Corrupted` naming `key`, expected and found; `Unavailable` with code `unknown_format` for a newer level or flag,
/// since the object may be valid and this version too old.
pub fn open<'a>(key: &str, kind: ObjectKind, bytes: &'a [u8]) -> Result<&'a [u8]> {
    let (level, payload) = open_any(key, kind, bytes)?;
    check_level(key, level, LEVEL)?;
    Ok(payload)
}

/// Unwraps and verifies an object of any known level; also returns the level. Errors: as `open`.
pub(super) fn open_any<'a>(
    key: &str,
    kind: ObjectKind,
    bytes: &'a [u8],
) -> Result<(u16, &'a [u8])> {
    let mut header = Cursor::new(key, bytes);
    header.magic(&MAGIC)?;
    let found_kind = header.u16()?;
    let level = header.u16()?;
    let flags = header.u32()?;
    let length = header.u64()?;
    let hash = header.u128()?;
    let checked_bytes = bytes.get(..CHECKED_BYTES);
    let crc = bytes.get(CHECKED_BYTES..HEADER_BYTES);
    match (checked_bytes, crc) {
        (Some(checked_bytes), Some(crc)) if crc32c::crc32c(checked_bytes).to_le_bytes() == *crc => {
        }
        _ => return Err(header.corrupt("header checksum", "a matching crc32c", "another")),
    }
    check_known(key, level, flags)?;
    header.reserved("reserved bytes 40 to 59", CHECKED_BYTES - RESERVED_OFFSET)?;
    if found_kind != kind as u16 {
        return Err(header.corrupt("object kind", kind as u16, found_kind));
    }
    let payload = bytes.get(HEADER_BYTES..).unwrap_or_default();
    if payload.len() as u64 != length {
        return Err(header.corrupt("payload length", length, payload.len()));
    }
    let found_hash = xxh3_128(payload);
    if found_hash != hash {
        return Err(header.corrupt(
            "payload hash",
            format_args!("{hash:032x}"),
            format_args!("{found_hash:032x}"),
        ));
    }
    Ok((level, payload))
}

/// Whether the magic, kind and length in the header match. Verifies no checksum.
pub(super) fn is_complete(kind: ObjectKind, bytes: &[u8]) -> bool {
    let has_kind = bytes.get(8..10) == Some(&(kind as u16).to_le_bytes());
    let length = bytes.len().checked_sub(HEADER_BYTES).map(|n| n as u64);
    let declared_length = bytes.get(16..24).and_then(|field| field.try_into().ok());
    has_kind && bytes.starts_with(&MAGIC) && length == declared_length.map(u64::from_le_bytes)
}

/// Rejects an unknown level or flag.
pub(super) fn check_known(key: &str, level: u16, flags: u32) -> Result<()> {
    if (LEVEL..=NEWEST_LEVEL).contains(&level) && flags == 0 {
        return Ok(());
    }
    Err(unknown_format(
        key,
        "level and flags",
        format_args!("level {LEVEL} to {NEWEST_LEVEL} flags 0"),
        format_args!("level {level} flags {flags:#x}"),
    ))
}

/// Rejects an object whose level differs from the one its content requires, which this version cannot interpret.
pub(super) fn check_level(key: &str, found: u16, required: u16) -> Result<()> {
    if found == required {
        return Ok(());
    }
    Err(unknown_format(key, "level", required, found))
}

/// Reads fixed-width little-endian fields from untrusted bytes.
#[derive(Debug)]
pub(super) struct Cursor<'a> {
    key: &'a str,
    unread_bytes: &'a [u8],
    n_read: usize,
}

impl<'a> Cursor<'a> {
    pub(super) fn new(key: &'a str, bytes: &'a [u8]) -> Self {
        Self {
            key,
            unread_bytes: bytes,
            n_read: 0,
        }
    }

    pub(super) fn corrupt(
        &self,
        what: &str,
        expected: impl std::fmt::Display,
        found: impl std::fmt::Display,
    ) -> Error {
        corrupt(self.key, what, expected, found)
    }

    /// Reads reserved bytes. A nonzero value means an unknown format.
    pub(super) fn reserved(&mut self, what: &str, n: usize) -> Result<()> {
        let reserved_bytes = self.bytes(n)?;
        if reserved_bytes.iter().all(|byte| *byte == 0) {
            return Ok(());
        }
        Err(unknown_format(
            self.key,
            what,
            "0",
            reserved_bytes.escape_ascii(),
        ))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unread_bytes.is_empty()
    }

    pub(super) fn bytes(&mut self, n: usize) -> Result<&'a [u8]> {
        let Some((head, unread_bytes)) = self.unread_bytes.split_at_checked(n) else {
            let needed_bytes = self.n_read.saturating_add(n);
            let available_bytes = self.n_read + self.unread_bytes.len();
            return Err(self.corrupt(
                "length",
                format_args!("{needed_bytes} bytes or more"),
                available_bytes,
            ));
        };
        self.unread_bytes = unread_bytes;
        self.n_read += n;
        Ok(head)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut array = [0; N];
        array.copy_from_slice(self.bytes(N)?);
        Ok(array)
    }

    pub(super) fn magic(&mut self, magic: &[u8; 8]) -> Result<()> {
        let found_magic = self.array::<8>()?;
        if found_magic == *magic {
            return Ok(());
        }
        Err(self.corrupt(
            "magic",
            magic.escape_ascii(),
            format_args!("{}", found_magic.escape_ascii()),
        ))
    }

    pub(super) fn u16(&mut self) -> Result<u16> {
        Ok(u16::from_le_bytes(self.array()?))
    }

    pub(super) fn u32(&mut self) -> Result<u32> {
        Ok(u32::from_le_bytes(self.array()?))
    }

    pub(super) fn u64(&mut self) -> Result<u64> {
        Ok(u64::from_le_bytes(self.array()?))
    }

    pub(super) fn u128(&mut self) -> Result<u128> {
        Ok(u128::from_le_bytes(self.array()?))
    }
}

/// Builds the error for data that a newer version may have written.
pub(super) fn unknown_format(
    key: &str,
    what: &str,
    expected: impl std::fmt::Display,
    found: impl std::fmt::Display,
) -> Error {
    Error::new(
        ErrorKind::Unavailable,
        Code::UnknownFormat,
        format!(
            "object `{key}` has an unknown format: {what}: expected {expected}, found {found}; a newer version of elacsym is needed"
        ),
    )
    .with_fact(Fact::Object(key.into()))
}

/// Builds a corruption error from object, field, expected and found.
pub fn corrupt(
    key: &str,
    what: &str,
    expected: impl std::fmt::Display,
    found: impl std::fmt::Display,
) -> Error {
    Error::corrupted(format!(
        "object `{key}` is damaged: {what}: expected {expected}, found {found}"
    ))
    .with_fact(Fact::Object(key.into()))
    .with_fact(Fact::Expected(format!("{what}: {expected}")))
    .with_fact(Fact::Found(found.to_string()))
}
