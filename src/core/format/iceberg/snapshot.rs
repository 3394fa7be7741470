//! An Iceberg snapshot: the files that describe one state of a namespace.

use roaring::RoaringBitmap;
use serde_json::{Value, json};
use xxhash_rust::xxh3::Xxh3;

use super::manifests::{
    Content, FileEntry, ManifestEntry, column_stats, encode_list, encode_manifest, vector_stats,
};
use super::puffin;
use super::schema::{self, Float16Columns};
use crate::format::{deletions, path};
use crate::lsm::Checkpoint;
use crate::types::{NamespaceId, Timestamp, WalSeq};

/// Part of every snapshot's id. Raise it with any change of the encoding, so that no key gets two contents.
const ENCODING_VERSION: u8 = 2;

/// The documents that a snapshot shows.
#[derive(Debug)]
pub struct Contents {
    /// The schema and the segments.
    pub checkpoint: Checkpoint,
    /// The deleted, expired and soft-deleted rows of each segment.
    pub hidden_rows: Vec<RoaringBitmap>,
    /// The manifest that keeps the segments. The snapshot's files live as long.
    pub manifest: WalSeq,
    /// The time of that manifest's state.
    pub written_at: Timestamp,
    /// Whether attributes with 16-bit floats are among the columns.
    pub float16: Float16Columns,
}

/// An object to store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    /// The key in the bucket.
    pub key: String,
    /// The contents.
    pub bytes: Vec<u8>,
}

/// An encoded snapshot.
#[derive(Debug)]
pub struct Snapshot {
    /// The deletion vectors, the manifests and their list.
    pub files: Vec<File>,
    pub(super) id: i64,
    pub(super) manifest: WalSeq,
    pub(super) seq: WalSeq,
    pub(super) written_at: Timestamp,
    pub(super) schema_id: u32,
    pub(super) schema: Value,
    /// The attributes that are left out for their type.
    pub(super) omitted_columns: Vec<String>,
    /// The rows of its data files, hidden ones included.
    pub(super) stored_rows: u64,
    list_url: String,
    summary: Value,
}

impl Snapshot {
    /// Encodes the contents of a namespace in the bucket at `root`, a URL without a final slash.
    pub fn new(root: &str, namespace: NamespaceId, contents: &Contents) -> Self {
        let Checkpoint {
            seq,
            schema,
            segments,
            ..
        } = &contents.checkpoint;
        let fields = schema::fields(schema, contents.float16);
        let id = snapshot_id(root, contents, &fields);
        let mut files = Vec::new();
        let mut add_file = |suffix: &str, bytes: Vec<u8>| {
            let key =
                path::iceberg_file(namespace, contents.manifest, &format!("{id:016x}.{suffix}"));
            let (url, n_bytes) = (format!("{root}/{key}"), bytes.len() as u64);
            files.push(File { key, bytes });
            (url, n_bytes)
        };
        let (mut data_files, mut vectors) = (Vec::new(), Vec::new());
        for (segment, hidden_rows) in segments.iter().zip(&contents.hidden_rows) {
            if hidden_rows.len() == segment.rows {
                continue;
            }
            let data_url = format!("{root}/{}", segment.parquet.path);
            if !hidden_rows.is_empty() {
                // One file for each, since some readers load all of a Puffin file for any of its vectors.
                let (puffin_file, blob) = puffin::encode(&data_url, hidden_rows);
                let (url, bytes) = add_file(&format!("{}.puffin", vectors.len()), puffin_file);
                vectors.push(FileEntry {
                    url,
                    rows: hidden_rows.len(),
                    bytes,
                    columns: vector_stats(&data_url),
                    vector: Some((data_url.clone(), blob)),
                });
            }
            data_files.push(FileEntry {
                url: data_url,
                rows: segment.rows,
                bytes: segment.parquet.bytes,
                columns: column_stats(segment, schema, contents.float16),
                vector: None,
            });
        }
        let total_rows = |files: &[FileEntry]| files.iter().map(|file| file.rows).sum::<u64>();
        let (schema_id, struct_type) = schema::with_fields(&fields);
        let mut manifests = Vec::new();
        for (content, suffix, entries) in [
            (Content::Data, "data.avro", &data_files),
            (Content::Deletes, "deletes.avro", &vectors),
        ] {
            if !entries.is_empty() {
                let (url, bytes) = add_file(
                    suffix,
                    encode_manifest(content, entries, id, seq.0, schema_id, &struct_type),
                );
                manifests.push(ManifestEntry {
                    url,
                    bytes,
                    content,
                    n_files: entries.len() as u64,
                    rows: total_rows(entries),
                });
            }
        }
        let (list_url, _) = add_file("list.avro", encode_list(&manifests, id, seq.0));
        let stored_rows = total_rows(&data_files);
        let summary = json!({
            "operation": "overwrite",
            "elacsym.seq": seq.0.to_string(),
            "elacsym.rows": (stored_rows - total_rows(&vectors)).to_string(),
            "total-records": stored_rows.to_string(),
            "total-data-files": data_files.len().to_string(),
            "total-delete-files": vectors.len().to_string(),
            "total-position-deletes": total_rows(&vectors).to_string(),
            "total-equality-deletes": "0",
        });
        Self {
            files,
            id,
            manifest: contents.manifest,
            seq: *seq,
            written_at: contents.written_at,
            schema_id,
            schema: struct_type,
            omitted_columns: schema::omitted_columns(schema, contents.float16),
            stored_rows,
            list_url,
            summary,
        }
    }

    /// The entry in the table's list of snapshots.
    pub(super) fn to_json(&self) -> Value {
        json!({
            "snapshot-id": self.id,
            "sequence-number": self.seq.0,
            "timestamp-ms": self.written_at.0,
            "manifest-list": self.list_url,
            "summary": self.summary,
            "schema-id": self.schema_id,
            "first-row-id": 0,
            "added-rows": self.stored_rows,
        })
    }
}

/// A positive hash of all that the files depend on. The manifest stands for the segments; expiry changes the hidden rows without one.
fn snapshot_id(root: &str, contents: &Contents, fields: &[Value]) -> i64 {
    let mut hasher = Xxh3::new();
    let segments = contents.checkpoint.segments.iter();
    let paths: Vec<&str> = segments
        .map(|segment| segment.parquet.path.as_str())
        .collect();
    let identity = json!([
        ENCODING_VERSION,
        root,
        contents.manifest.0,
        contents.checkpoint.seq.0,
        fields,
        paths
    ]);
    hasher.update(identity.to_string().as_bytes());
    for rows in &contents.hidden_rows {
        hasher.update(&deletions::encode(rows));
    }
    (hasher.digest() >> 1).cast_signed().max(1)
}
