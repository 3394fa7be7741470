//! The metadata of a table: its current snapshot, and a tag for each named one.

use serde_json::{Map, Value, json};
use xxhash_rust::xxh3::xxh3_64;

use super::snapshot::{File, Snapshot};
use crate::format::path;
use crate::types::NamespaceId;

/// The number below the first that Iceberg gives a partition field.
const LAST_PARTITION_ID: u32 = 999;
/// The time by which a table's last update is dated back. DuckDB refuses a table that is newer than its query, and the query's own
/// request may cause the flush.
const BACKDATING_MS: i64 = 60_000;

/// The snapshots of a table.
#[derive(Debug)]
pub struct Table {
    /// The newest state.
    pub current: Snapshot,
    /// The named snapshots.
    pub tags: Vec<(String, Snapshot)>,
    /// The named snapshots that cannot be shown, each with the reason.
    pub omitted_tags: Vec<(String, String)>,
}

impl Table {
    /// The name of the current snapshot, which no tag may have.
    pub const MAIN_BRANCH: &'static str = "main";

    /// Encodes the metadata of a table in the bucket at `root`, and the file that holds it.
    pub fn encode(&self, root: &str, namespace: NamespaceId) -> (Value, File) {
        let current = &self.current;
        let mut snapshots: Vec<&Snapshot> = self
            .tags
            .iter()
            .map(|(_, snapshot)| snapshot)
            .chain([current])
            .collect();
        snapshots.sort_by_key(|snapshot| (snapshot.seq, snapshot.id));
        snapshots.dedup_by_key(|snapshot| snapshot.id);
        let mut schemas: Vec<&[Value]> = Vec::new();
        for snapshot in &snapshots {
            if !schemas.contains(&snapshot.fields.as_slice()) {
                schemas.push(&snapshot.fields);
            }
        }
        let schema_id = |snapshot: &Snapshot| {
            schemas
                .iter()
                .position(|fields| *fields == snapshot.fields)
                .unwrap_or(0)
        };
        let mut refs = Map::new();
        refs.insert(
            Self::MAIN_BRANCH.to_owned(),
            json!({"snapshot-id": current.id, "type": "branch"}),
        );
        for (name, snapshot) in &self.tags {
            refs.insert(
                name.clone(),
                json!({"snapshot-id": snapshot.id, "type": "tag"}),
            );
        }
        let mut properties = Map::new();
        properties.insert("elacsym.seq".to_owned(), current.seq.0.to_string().into());
        // Asks other programs never to delete the files, which belong to the namespace.
        properties.insert("gc.enabled".to_owned(), "false".into());
        for (name, reason) in &self.omitted_tags {
            properties.insert(
                format!("elacsym.omitted-tag.{name}"),
                reason.as_str().into(),
            );
        }
        let fields = || schemas.iter().copied().flatten();
        let updated_ms = current.written_at.0.saturating_sub(BACKDATING_MS).max(0);
        let metadata = json!({
            "format-version": 3,
            "table-uuid": namespace.to_string(),
            "location": format!("{root}/{}", path::all_of(namespace).trim_end_matches('/')),
            "last-sequence-number": snapshots.iter().map(|snapshot| snapshot.seq.0).max(),
            "last-updated-ms": updated_ms,
            "last-column-id": fields().flat_map(field_ids).max(),
            "next-row-id": snapshots.iter().map(|snapshot| snapshot.stored_rows).max(),
            "schemas": schemas.iter().enumerate().map(|(id, fields)| json!({"type": "struct", "schema-id": id, "fields": fields})).collect::<Value>(),
            "current-schema-id": schema_id(current),
            "partition-specs": [{"spec-id": 0, "fields": []}],
            "default-spec-id": 0,
            "last-partition-id": LAST_PARTITION_ID,
            "sort-orders": [{"order-id": 0, "fields": []}],
            "default-sort-order-id": 0,
            "properties": properties,
            "current-snapshot-id": current.id,
            "snapshots": snapshots.iter().map(|snapshot| snapshot.to_json(schema_id(snapshot))).collect::<Value>(),
            "snapshot-log": [{"snapshot-id": current.id, "timestamp-ms": updated_ms}],
            "metadata-log": [],
            "refs": refs,
        });
        let bytes = metadata.to_string().into_bytes();
        let name = format!("{:016x}.metadata.json", xxh3_64(&bytes));
        let key = path::iceberg_file(namespace, current.manifest, &name);
        (metadata, File { key, bytes })
    }
}

/// The ids of a field and of its parts.
fn field_ids(field: &Value) -> impl Iterator<Item = u64> {
    let parts = ["element-id", "key-id", "value-id"]
        .map(|part| field.get("type").and_then(|kind| kind.get(part)));
    parts
        .into_iter()
        .chain([field.get("id")])
        .filter_map(|id| id?.as_u64())
}
