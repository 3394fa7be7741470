//! Log slots: a fixed 128-byte header, which anchor checks read on its own, followed by a body of frames.
//!
//! Format: `docs/format/wal.md`.

mod rows;

use bytes::{Bytes, BytesMut};
use xxhash_rust::xxh3::xxh3_128;

use super::effects::Effects;
use super::frame::{self, Cursor, corrupt, unknown_format};
use super::json;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::lsm::{Entry, Link, SlotHeader};
use crate::rows::{layout, memory_bytes};
use crate::types::{Nonce, SlotHash, SlotName, Timestamp, VectorElement, WalSeq, limits};
use rows::{add_vectors, encode_error, push_deletes, push_rows, read_deletes, read_ipc};

/// First bytes of every slot.
pub const MAGIC: [u8; 8] = *b"ELACWAL\0";
/// Size of the header, which is all that an anchor check reads.
pub const HEADER_BYTES: usize = 128;
const CHECKED_BYTES: usize = HEADER_BYTES - 4;

/// Smaller frames are not worth compressing.
const COMPRESS_BYTES_MIN: usize = 512;
const ZSTD_LEVEL: i32 = 1;

/// Frame types; numbers are permanent.
const FRAME_ENTRY: u16 = 1;
const FRAME_ROWS: u16 = 2;
const FRAME_VECTORS: u16 = 3;
const FRAME_DELETES: u16 = 4;
const FRAME_VECTORS_F16: u16 = 5;
const FRAME_VECTORS_I8: u16 = 6;

const CODEC_RAW: u16 = 0;
const CODEC_ZSTD: u16 = 1;

/// A decoded slot.
#[derive(Debug, Clone, PartialEq)]
pub struct Slot {
    /// The log position and the writer's nonce.
    pub header: SlotHeader,
    /// The log entry.
    pub entry: Entry,
    /// The rows of a write entry; empty for every other kind.
    pub effects: Effects,
}

/// A slot body, encoded once and reused with a new header when the create is retried.
#[derive(Debug, Clone)]
pub struct Body {
    level: u16,
    kind: u16,
    /// Room for the header, then the body.
    object: Bytes,
    hash: u128,
    digest: [u8; 32],
}

impl Body {
    /// Encodes an entry and its rows.
    pub fn encode(entry: &Entry, effects: &Effects) -> Result<Self> {
        let upserts = effects.upserts.as_ref().filter(|rows| rows.num_rows() > 0);
        // Reserve up front: rows are large, and growing the buffer would cause repeated copies and page faults.
        let rows_bytes = upserts.map_or(0, memory_bytes);
        let mut object = Vec::with_capacity(2 * HEADER_BYTES + rows_bytes);
        object.resize(HEADER_BYTES, 0);
        push_frame(&mut object, FRAME_ENTRY, 0, &json::encode(entry)?)?;
        if let Some(rows) = upserts {
            push_rows(&mut object, rows)?;
        }
        if let Some(ids) = effects.deletes.as_ref().filter(|ids| !ids.is_empty()) {
            push_deletes(&mut object, ids)?;
        }
        let body = object.get(HEADER_BYTES..).unwrap_or_default();
        Ok(Self {
            level: entry.level(),
            kind: kind_number(entry),
            hash: xxh3_128(body),
            digest: *blake3::hash(body).as_bytes(),
            object: Bytes::from(object),
        })
    }

    /// Bytes of the body.
    pub fn len(&self) -> usize {
        self.object.len() - HEADER_BYTES
    }

    /// Whether the body is empty; it never is, it has an entry frame.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the complete object. Copies the body only if the result of an earlier call is still referenced.
    pub fn seal(&mut self, header: &SlotHeader) -> Bytes {
        let header = self.header(header);
        let object = std::mem::take(&mut self.object).try_into_mut();
        let mut object = object.unwrap_or_else(|shared| BytesMut::from(&shared[..]));
        if let Some(header_bytes) = object.get_mut(..HEADER_BYTES) {
            header_bytes.copy_from_slice(&header);
        }
        self.object = object.freeze();
        self.object.clone()
    }

    /// Returns the header with the slot's hash filled in, if the slot is part of a hash chain.
    pub fn hashed(&self, header: SlotHeader) -> SlotHeader {
        hashed(header, &self.header(&header), self.digest)
    }

    fn header(&self, header: &SlotHeader) -> Vec<u8> {
        let mut header_bytes = Vec::with_capacity(HEADER_BYTES);
        header_bytes.extend_from_slice(&MAGIC);
        header_bytes.extend_from_slice(&slot_level(header, self.level).to_le_bytes());
        header_bytes.extend_from_slice(&self.kind.to_le_bytes());
        header_bytes.extend_from_slice(&0u32.to_le_bytes());
        header_bytes.extend_from_slice(&header.nonce.0.to_le_bytes());
        header_bytes.extend_from_slice(&header.seq.0.to_le_bytes());
        header_bytes.extend_from_slice(&header.slot.block.to_le_bytes());
        header_bytes.extend_from_slice(&header.slot.idx.to_le_bytes());
        header_bytes.extend_from_slice(&0u32.to_le_bytes());
        header_bytes.extend_from_slice(&header.written_at.0.to_le_bytes());
        header_bytes.extend_from_slice(&(self.len() as u64).to_le_bytes());
        header_bytes.extend_from_slice(&self.hash.to_le_bytes());
        let previous_hash = header.link.and_then(|link| link.previous);
        header_bytes.extend_from_slice(&previous_hash.map_or([0; 32], |hash| hash.0));
        header_bytes.resize(CHECKED_BYTES, 0);
        let crc = crc32c::crc32c(&header_bytes);
        header_bytes.extend_from_slice(&crc.to_le_bytes());
        header_bytes
    }
}

/// The format level of a slot whose entry requires `level`.
fn slot_level(header: &SlotHeader, level: u16) -> u16 {
    match header.link {
        Some(_) => level.max(Link::LEVEL),
        None => level,
    }
}

/// Fills in the slot hash: `BLAKE3(header bytes || BLAKE3(body))`.
fn hashed(header: SlotHeader, bytes: &[u8], body: [u8; 32]) -> SlotHeader {
    let link = header.link.map(|link| {
        let hash = blake3::Hasher::new().update(bytes).update(&body).finalize();
        Link {
            hash: Some(SlotHash(*hash.as_bytes())),
            ..link
        }
    });
    SlotHeader { link, ..header }
}

struct Header {
    slot_header: SlotHeader,
    level: u16,
    kind: u16,
    hash: u128,
}

fn decode_full_header(key: &str, bytes: &[u8]) -> Result<Header> {
    let mut cursor = Cursor::new(key, bytes);
    cursor.magic(&MAGIC)?;
    let level = cursor.u16()?;
    let kind = cursor.u16()?;
    let flags = cursor.u32()?;
    let nonce = Nonce(cursor.u128()?);
    let seq = WalSeq(cursor.u64()?);
    let block = cursor.u64()?;
    let idx = cursor.u32()?;
    let reserved_word = cursor.u32()?;
    let written_at = Timestamp(i64::from_le_bytes(cursor.u64()?.to_le_bytes()));
    let body_bytes = cursor.u64()?;
    let hash = cursor.u128()?;
    match (
        bytes.get(..CHECKED_BYTES),
        bytes.get(CHECKED_BYTES..HEADER_BYTES),
    ) {
        (Some(checked), Some(crc)) if crc32c::crc32c(checked).to_le_bytes() == *crc => {}
        _ => return Err(cursor.corrupt("header checksum", "a matching crc32c", "another")),
    }
    frame::check_known(key, level, flags)?;
    if reserved_word != 0 {
        return Err(unknown_format(
            key,
            "reserved bytes 52 to 55",
            0,
            reserved_word,
        ));
    }
    let link = match level {
        Link::LEVEL.. => {
            let previous_hash = SlotHash(cursor.array()?);
            Some(Link {
                previous: (previous_hash.0 != [0; 32]).then_some(previous_hash),
                hash: None,
            })
        }
        _ => {
            cursor.reserved("reserved bytes 88 to 119", 32)?;
            None
        }
    };
    cursor.reserved("reserved bytes 120 to 123", 4)?;
    Ok(Header {
        slot_header: SlotHeader {
            seq,
            slot: SlotName { block, idx },
            nonce,
            written_at,
            body_bytes,
            link,
        },
        level,
        kind,
        hash,
    })
}

/// Decodes the header alone, as an anchor check does; `bytes` may be longer.
///
/// Errors: `Corrupted`; `Unavailable` for an unknown format.
pub fn decode_header(key: &str, bytes: &[u8]) -> Result<SlotHeader> {
    Ok(decode_full_header(key, bytes)?.slot_header)
}

/// Decodes and verifies a whole slot.
///
/// Errors: `Corrupted` naming the object and the fault; `Unavailable` with code `unknown_format` for an unknown level or entry
/// kind, after which the server must stop serving the namespace.
pub fn decode(key: &str, bytes: &Bytes) -> Result<Slot> {
    let mut header = decode_full_header(key, bytes)?;
    let (head, body) = bytes.split_at_checked(HEADER_BYTES).unwrap_or_default();
    if body.len() as u64 != header.slot_header.body_bytes {
        return Err(corrupt(
            key,
            "body length",
            header.slot_header.body_bytes,
            body.len(),
        ));
    }
    let body_hash = xxh3_128(body);
    if body_hash != header.hash {
        return Err(corrupt(
            key,
            "body hash",
            format_args!("{:032x}", header.hash),
            format_args!("{body_hash:032x}"),
        ));
    }
    if header.slot_header.link.is_some() {
        header.slot_header = hashed(header.slot_header, head, *blake3::hash(body).as_bytes());
    }
    decode_body(key, &header, body)
}

/// Salvages the entry of a possibly corrupt slot; `None` if the entry itself is corrupt.
pub fn decode_entry(key: &str, bytes: &[u8]) -> Option<Entry> {
    let header = decode_full_header(key, bytes).ok()?;
    let mut cursor = Cursor::new(key, bytes.get(HEADER_BYTES..)?);
    let first_frame = read_frame(key, &mut cursor).ok()?;
    let entry: Entry = json::decode(key, "entry", &first_frame.bytes).ok()?;
    (first_frame.kind == FRAME_ENTRY && kind_number(&entry) == header.kind).then_some(entry)
}

fn decode_body(key: &str, header: &Header, body: &[u8]) -> Result<Slot> {
    check_kind(key, header.kind)?;
    let mut cursor = Cursor::new(key, body);
    let first_frame = read_frame(key, &mut cursor)?;
    if first_frame.kind != FRAME_ENTRY {
        let expected_frame = "1, the entry, as the first frame";
        return Err(corrupt(key, "frame type", expected_frame, first_frame.kind));
    }
    check_no_attribute(key, &first_frame)?;
    let entry: Entry = json::decode(key, "entry", &first_frame.bytes)?;
    if kind_number(&entry) != header.kind {
        return Err(corrupt(key, "entry kind", header.kind, kind_number(&entry)));
    }
    frame::check_level(
        key,
        header.level,
        slot_level(&header.slot_header, entry.level()),
    )?;
    let effects = decode_effects(key, &entry, &mut cursor)?;
    Ok(Slot {
        header: header.slot_header,
        entry,
        effects,
    })
}

/// Decodes the frames after the entry: rows, their vectors by ascending attribute, deleted ids.
fn decode_effects(key: &str, entry: &Entry, cursor: &mut Cursor<'_>) -> Result<Effects> {
    let mut effects = Effects::default();
    // Rank and attribute of the previous frame. The pair must strictly increase, which rules out duplicates.
    let mut previous_key = (0, 0);
    while !cursor.is_empty() {
        let frame = read_frame(key, cursor)?;
        if !matches!(entry, Entry::Write(_)) {
            let found_frame = format_args!("one of type {}", frame.kind);
            return Err(corrupt(
                key,
                "frame after a non-write entry",
                "none",
                found_frame,
            ));
        }
        let element = frame_element(frame.kind);
        let rank = match frame.kind {
            FRAME_ROWS => 1,
            FRAME_DELETES => 3,
            _ if element.is_some() => 2,
            other => return Err(corrupt(key, "frame type", "2 to 6 after the entry", other)),
        };
        let order_key = (rank, frame.attr);
        if order_key <= previous_key {
            let frame_order = format_args!("rows, vectors by attribute, deletes, each once");
            let found_frame = format_args!("type {} attribute {}", frame.kind, frame.attr);
            return Err(corrupt(key, "frame order", frame_order, found_frame));
        }
        previous_key = order_key;
        match (frame.kind, element) {
            (_, Some(element)) => {
                let rows = effects
                    .upserts
                    .take()
                    .ok_or_else(|| corrupt(key, "frame order", "rows before vectors", "none"))?;
                let vectors = (frame.attr, element, frame.bytes.as_slice());
                effects.upserts = Some(add_vectors(key, rows, vectors)?);
            }
            (FRAME_ROWS, _) => {
                check_no_attribute(key, &frame)?;
                effects.upserts = Some(read_ipc(key, &frame.bytes)?);
            }
            _ => {
                check_no_attribute(key, &frame)?;
                effects.deletes = Some(read_deletes(key, &frame.bytes)?);
            }
        }
    }
    if let Some(rows) = &effects.upserts {
        layout::check(rows)
            .map_err(|error| corrupt(key, "rows", "the layout of documents", error))?;
    }
    Ok(effects)
}

fn check_no_attribute(key: &str, frame: &Frame) -> Result<()> {
    if frame.attr == 0 {
        return Ok(());
    }
    let description = format!("attribute of a frame of type {}", frame.kind);
    Err(corrupt(key, &description, 0, frame.attr))
}

/// The element type of a vector frame; `None` for other frames.
fn frame_element(kind: u16) -> Option<VectorElement> {
    let mut elements = VectorElement::ALL.into_iter();
    elements.find(|element| vector_frame_type(*element) == kind)
}

fn vector_frame_type(element: VectorElement) -> u16 {
    match element {
        VectorElement::F32 => FRAME_VECTORS,
        VectorElement::F16 => FRAME_VECTORS_F16,
        VectorElement::I8 => FRAME_VECTORS_I8,
    }
}

/// The object that replaces a truncated slot whose contents must go before the slot itself may.
pub fn erased_slot() -> Vec<u8> {
    frame::seal_at(
        frame::ObjectKind::ErasedSlot,
        crate::lsm::erasure::LEVEL,
        &[],
    )
}

/// Whether a slot, or a read of its header, is such an object.
pub fn is_erased(bytes: &[u8]) -> bool {
    bytes.len() == frame::HEADER_BYTES && bytes == erased_slot()
}

/// The permanent number of an entry kind. 16 (parts of a large write) is reserved.
fn kind_number(entry: &Entry) -> u16 {
    match entry {
        Entry::Init { .. } => 1,
        Entry::Write(_) => 2,
        Entry::Claim { .. } => 3,
        Entry::Abort { .. } => 4,
        Entry::Flush { .. } => 5,
        Entry::Schema { .. } => 6,
        Entry::Configure { .. } => 7,
        Entry::Compact { .. } => 8,
        Entry::IndexBuild { .. } => 9,
        Entry::Pin { .. } => 10,
        Entry::Unpin { .. } => 11,
        Entry::Truncate { .. } => 12,
        Entry::Drop { .. } => 13,
        Entry::Undrop { .. } => 14,
        Entry::Reap => 15,
        Entry::SetLevel { .. } => 17,
        Entry::Lost { .. } => 18,
        Entry::Fork { .. } => 19,
        Entry::Snapshots { .. } => 20,
        Entry::Restore { .. } => 21,
        Entry::VectorIndex { .. } => 22,
        Entry::DropVectorIndex { .. } => 23,
        Entry::Erase { .. } => 24,
    }
}

fn check_kind(key: &str, kind: u16) -> Result<()> {
    if matches!(kind, 1..=15 | 17..=24) {
        return Ok(());
    }
    Err(unknown_format(
        key,
        "entry kind",
        "1 to 15 or 17 to 23",
        kind,
    ))
}

struct Frame {
    kind: u16,
    attr: u32,
    bytes: Vec<u8>,
}

/// Frame header, 24 bytes: type u16, codec u16, attribute u32, raw length u64, stored length u64.
fn push_frame(out: &mut Vec<u8>, kind: u16, attr: u32, raw: &[u8]) -> Result<()> {
    check_frame_size(raw.len())?;
    let zstd_bytes = if frame_element(kind).is_none() && raw.len() >= COMPRESS_BYTES_MIN {
        Some(zstd::bulk::compress(raw, ZSTD_LEVEL).map_err(encode_error)?)
    } else {
        None
    };
    let (codec, stored_bytes) = match &zstd_bytes {
        Some(zstd_bytes) if zstd_bytes.len() < raw.len() => (CODEC_ZSTD, zstd_bytes.as_slice()),
        _ => (CODEC_RAW, raw),
    };
    out.extend_from_slice(&kind.to_le_bytes());
    out.extend_from_slice(&codec.to_le_bytes());
    out.extend_from_slice(&attr.to_le_bytes());
    out.extend_from_slice(&(raw.len() as u64).to_le_bytes());
    out.extend_from_slice(&(stored_bytes.len() as u64).to_le_bytes());
    out.extend_from_slice(stored_bytes);
    Ok(())
}

/// Checks that rows of this size fit a frame. Errors: `TooLarge`.
pub fn check_frame_size(bytes: usize) -> Result<()> {
    let limit = limits::FRAME_BYTES_MAX;
    if bytes <= limit {
        return Ok(());
    }
    let message = format!(
        "the rows of a write take at most {limit} bytes as columns, missing attributes included, found {bytes}: \
         send fewer rows at a time"
    );
    Err(Error::new(ErrorKind::TooLarge, Code::TooLarge, message)
        .with_fact(Fact::Limit(limit as u64)))
}

fn read_frame(key: &str, cursor: &mut Cursor<'_>) -> Result<Frame> {
    let kind = cursor.u16()?;
    let codec = cursor.u16()?;
    let attr = cursor.u32()?;
    let raw_len = bounded_length(key, "frame length", cursor.u64()?)?;
    let stored_len = bounded_length(key, "stored frame length", cursor.u64()?)?;
    let stored_bytes = cursor.bytes(stored_len)?;
    let bytes = match codec {
        CODEC_RAW => stored_bytes.to_vec(),
        CODEC_ZSTD => zstd::bulk::decompress(stored_bytes, raw_len)
            .map_err(|error| corrupt(key, "compressed frame", "valid zstd", error))?,
        other => return Err(corrupt(key, "frame codec", "0 or 1", other)),
    };
    if bytes.len() != raw_len {
        return Err(corrupt(key, "frame length", raw_len, bytes.len()));
    }
    Ok(Frame { kind, attr, bytes })
}

fn bounded_length(key: &str, what: &str, length: u64) -> Result<usize> {
    usize::try_from(length)
        .ok()
        .filter(|length| *length <= limits::FRAME_READ_BYTES_MAX)
        .ok_or_else(|| {
            corrupt(
                key,
                what,
                format_args!("at most {}", limits::FRAME_READ_BYTES_MAX),
                length,
            )
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_log_frame_is_refused_on_write_but_accepted_on_read() {
        let (mut out, length) = (Vec::new(), limits::FRAME_BYTES_MAX + 1);
        let error = push_frame(&mut out, 1, 0, &vec![0; length]).expect_err("too large");
        assert_eq!((error.code(), out.len()), (Code::TooLarge, 0));
        assert_eq!(
            bounded_length("slot", "length", length as u64).ok(),
            Some(length)
        );
        assert!(bounded_length("slot", "length", 1 << 32).is_err());
    }
}
