//! Deletion vectors, in a Puffin file.

use std::ops::Range;

use roaring::RoaringBitmap;
use serde_json::json;

use crate::format::deletions;

const FILE_MAGIC: &[u8] = b"PFA1";
const VECTOR_MAGIC: &[u8] = &[0xd1, 0xd3, 0x39, 0x64];
/// The field id that Iceberg reserves for the position of a row in its file.
const POSITION_FIELD_ID: u32 = 2_147_483_645;

/// Encodes the hidden rows of one data file. Returns the file, and the range of the vector in it.
pub(super) fn encode(data_file: &str, rows: &RoaringBitmap) -> (Vec<u8>, Range<u64>) {
    // A 64-bit bitmap with one part, whose upper bits are 0.
    let vector = [
        VECTOR_MAGIC,
        &1_u64.to_le_bytes(),
        &0_u32.to_le_bytes(),
        &deletions::encode(rows),
    ]
    .concat();
    let length = (vector.len() as u32).to_be_bytes();
    let mut file = [
        FILE_MAGIC,
        &length,
        &vector,
        &crc32fast::hash(&vector).to_be_bytes(),
    ]
    .concat();
    let blob = FILE_MAGIC.len() as u64..file.len() as u64;
    let footer = json!({"blobs": [{
        "type": "deletion-vector-v1",
        "fields": [POSITION_FIELD_ID],
        "snapshot-id": -1,
        "sequence-number": -1,
        "offset": blob.start,
        "length": blob.end - blob.start,
        "properties": {"referenced-data-file": data_file, "cardinality": rows.len().to_string()},
    }]})
    .to_string();
    let (footer_length, no_flags) = ((footer.len() as u32).to_le_bytes(), [0; 4]);
    file.extend(
        [
            FILE_MAGIC,
            footer.as_bytes(),
            &footer_length,
            &no_flags,
            FILE_MAGIC,
        ]
        .concat(),
    );
    (file, blob)
}
