//! Iceberg's manifests, which list files with their statistics, and the list of a snapshot's manifests.

use std::ops::Range;

use serde_json::{Value, json};

use super::avro::{Encoder, optional, record, required};
use super::schema::{Float16Columns, columns};
use crate::format::segment::{ID_FIELD_ID, column_id};
use crate::lsm::Segment;
use crate::types::{Bound, NamespaceSchema};

const STATUS_ADDED: i64 = 1;
/// The field id that Iceberg reserves for the data file of a deleted position.
const FILE_PATH_FIELD_ID: u64 = 2_147_483_546;

/// The kind of the files in a manifest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    Data = 0,
    Deletes = 1,
}

/// A data file or a deletion vector.
#[derive(Debug)]
pub(super) struct FileEntry {
    pub(super) url: String,
    pub(super) rows: u64,
    pub(super) bytes: u64,
    pub(super) columns: Vec<ColumnStats>,
    /// For a deletion vector, the URL of its data file and its own place in the Puffin file.
    pub(super) vector: Option<(String, Range<u64>)>,
}

/// The statistics of a column in a data file. Bounds are in Iceberg's binary form.
#[derive(Debug)]
pub(super) struct ColumnStats {
    field_id: u64,
    nulls: u64,
    is_float: bool,
    bounds: [Option<Vec<u8>>; 2],
}

/// An encoded manifest, as its list describes it.
#[derive(Debug)]
pub(super) struct ManifestEntry {
    pub(super) url: String,
    pub(super) bytes: u64,
    pub(super) content: Content,
    pub(super) n_files: u64,
    pub(super) rows: u64,
}

/// The statistics of a segment's id and of its attributes that have some.
pub(super) fn column_stats(
    segment: &Segment,
    schema: &NamespaceSchema,
    float16: Float16Columns,
) -> Vec<ColumnStats> {
    let column = |field_id, nulls, min: Option<&Bound>, max: Option<&Bound>| ColumnStats {
        field_id,
        nulls,
        is_float: matches!(min, Some(Bound::Float(_))),
        bounds: match max {
            // Readers see negative numbers, which lie outside these bounds.
            Some(Bound::Uint(max)) if i64::try_from(*max).is_err() => [None, None],
            _ => [min.map(encode_bound), max.map(encode_bound)],
        },
    };
    let stats = &segment.stats;
    let attributes = columns(schema, float16).filter_map(|(_, attribute)| {
        let stats = stats.attribute(attribute.id)?;
        Some(column(
            column_id(attribute.id),
            stats.nulls,
            stats.min.as_ref(),
            stats.max.as_ref(),
        ))
    });
    let id = column(ID_FIELD_ID, 0, Some(&stats.id_min), Some(&stats.id_max));
    [id].into_iter().chain(attributes).collect()
}

/// The statistics of a deletion vector. Without them, pyiceberg pairs every vector with every data file.
pub(super) fn vector_stats(data_url: &str) -> Vec<ColumnStats> {
    let bound = Some(data_url.as_bytes().to_vec());
    vec![ColumnStats {
        field_id: FILE_PATH_FIELD_ID,
        nulls: 0,
        is_float: false,
        bounds: [bound.clone(), bound],
    }]
}

fn encode_bound(bound: &Bound) -> Vec<u8> {
    match bound {
        Bound::Bool(value) => vec![u8::from(*value)],
        Bound::Int(value) => value.to_le_bytes().into(),
        Bound::Uint(bits) | Bound::Float(bits) => bits.to_le_bytes().into(),
        Bound::Datetime(ms) => ms.saturating_mul(1_000).to_le_bytes().into(),
        Bound::Uuid(value) => value.as_bytes().into(),
        Bound::String(text) => text.as_bytes().into(),
    }
}

/// Encodes a manifest whose files all belong to one snapshot.
pub(super) fn encode_manifest(
    content: Content,
    files: &[FileEntry],
    snapshot_id: i64,
    seq: u64,
    schema_id: u32,
    schema: &Value,
) -> Vec<u8> {
    let mut out = Encoder::default();
    for file in files {
        out.long(STATUS_ADDED)
            .some()
            .long(snapshot_id)
            .some()
            .count(seq)
            .some()
            .count(seq);
        let format = if file.vector.is_some() {
            "PUFFIN"
        } else {
            "PARQUET"
        };
        out.long(content as i64)
            .bytes(&file.url)
            .bytes(format)
            .count(file.rows)
            .count(file.bytes);
        let mut counts = |count: &dyn Fn(&ColumnStats) -> Option<u64>| {
            let counts: Vec<_> = file
                .columns
                .iter()
                .filter_map(|column| Some((column.field_id, count(column)?)))
                .collect();
            out.some().items(&counts, |out, (field_id, count)| {
                out.count(*field_id).count(*count);
            });
        };
        counts(&|_| Some(file.rows));
        counts(&|column| Some(column.nulls));
        counts(&|column| column.is_float.then_some(0));
        for side in 0..2 {
            let bounds = file
                .columns
                .iter()
                .filter_map(|column| Some((column.field_id, column.bounds.get(side)?.as_ref()?)));
            out.some()
                .items(&bounds.collect::<Vec<_>>(), |out, (field_id, bound)| {
                    out.count(*field_id).bytes(bound);
                });
        }
        // The first row id is inherited from the list.
        out.none();
        match &file.vector {
            Some((data_file, blob)) => out
                .some()
                .bytes(data_file)
                .some()
                .count(blob.start)
                .some()
                .count(blob.end - blob.start),
            None => out.none().none().none(),
        };
    }
    let content_name = match content {
        Content::Data => "data",
        Content::Deletes => "deletes",
    };
    let metadata = [
        ("schema", schema.to_string()),
        ("schema-id", schema_id.to_string()),
        ("partition-spec", "[]".to_owned()),
        ("partition-spec-id", "0".to_owned()),
        ("format-version", "3".to_owned()),
        ("content", content_name.to_owned()),
    ];
    out.into_file(files.len(), &manifest_schema(), &metadata)
}

fn manifest_schema() -> Value {
    let by_column = |id: u32, name: &str, key_id: u32, value_type: &str| {
        let fields = [
            required(key_id, "key", "int"),
            required(key_id + 1, "value", value_type),
        ];
        let items = record(&format!("k{key_id}_v{}", key_id + 1), &fields);
        optional(
            id,
            name,
            json!({"type": "array", "logicalType": "map", "items": items}),
        )
    };
    let file = [
        required(134, "content", "int"),
        required(100, "file_path", "string"),
        required(101, "file_format", "string"),
        required(102, "partition", record("r102", &[])),
        required(103, "record_count", "long"),
        required(104, "file_size_in_bytes", "long"),
        by_column(109, "value_counts", 119, "long"),
        by_column(110, "null_value_counts", 121, "long"),
        by_column(137, "nan_value_counts", 138, "long"),
        by_column(125, "lower_bounds", 126, "bytes"),
        by_column(128, "upper_bounds", 129, "bytes"),
        optional(142, "first_row_id", "long"),
        optional(143, "referenced_data_file", "string"),
        optional(144, "content_offset", "long"),
        optional(145, "content_size_in_bytes", "long"),
    ];
    let entry = [
        required(0, "status", "int"),
        optional(1, "snapshot_id", "long"),
        optional(3, "sequence_number", "long"),
        optional(4, "file_sequence_number", "long"),
        required(2, "data_file", record("r2", &file)),
    ];
    record("manifest_entry", &entry)
}

/// Encodes the list of a snapshot's manifests.
pub(super) fn encode_list(manifests: &[ManifestEntry], snapshot_id: i64, seq: u64) -> Vec<u8> {
    let mut out = Encoder::default();
    for manifest in manifests {
        out.bytes(&manifest.url)
            .count(manifest.bytes)
            .long(0)
            .long(manifest.content as i64);
        out.count(seq).count(seq).long(snapshot_id);
        out.count(manifest.n_files)
            .count(0)
            .count(0)
            .count(manifest.rows)
            .count(0)
            .count(0);
        // No partitions.
        out.some().long(0);
        match manifest.content {
            Content::Data => out.some().count(0),
            Content::Deletes => out.none(),
        };
    }
    let summary = [
        required(509, "contains_null", "boolean"),
        optional(518, "contains_nan", "boolean"),
        optional(510, "lower_bound", "bytes"),
        optional(511, "upper_bound", "bytes"),
    ];
    let fields = [
        required(500, "manifest_path", "string"),
        required(501, "manifest_length", "long"),
        required(502, "partition_spec_id", "int"),
        required(517, "content", "int"),
        required(515, "sequence_number", "long"),
        required(516, "min_sequence_number", "long"),
        required(503, "added_snapshot_id", "long"),
        required(504, "added_files_count", "int"),
        required(505, "existing_files_count", "int"),
        required(506, "deleted_files_count", "int"),
        required(512, "added_rows_count", "long"),
        required(513, "existing_rows_count", "long"),
        required(514, "deleted_rows_count", "long"),
        optional(
            507,
            "partitions",
            json!({"type": "array", "element-id": 508, "items": record("r508", &summary)}),
        ),
        optional(520, "first_row_id", "long"),
    ];
    let metadata = [
        ("snapshot-id", snapshot_id.to_string()),
        ("sequence-number", seq.to_string()),
        ("first-row-id", "0".to_owned()),
        ("format-version", "3".to_owned()),
    ];
    out.into_file(
        manifests.len(),
        &record("manifest_file", &fields),
        &metadata,
    )
}
