//! The metadata of a table: its current snapshot, and a tag for each named one.

use std::collections::BTreeMap;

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
    /// The start of the name of each property that tells why an attribute is no column.
    const OMITTED_COLUMN_PREFIX: &'static str = "elacsym.omitted-column.";

    /// Encodes the metadata of a table in the bucket at `root`, and the file that holds it.
    pub fn encode(&self, root: &str, namespace: NamespaceId) -> (Value, File) {
        let current = &self.current;
        let mut schemas = BTreeMap::from([(current.schema_id, &current.schema)]);
        let mut snapshots = vec![current];
        let mut omitted_tags = self.omitted_tags.clone();
        let mut refs = Map::new();
        refs.insert(
            Self::MAIN_BRANCH.to_owned(),
            json!({"snapshot-id": current.id, "type": "branch"}),
        );
        for (name, snapshot) in &self.tags {
            if **schemas
                .entry(snapshot.schema_id)
                .or_insert(&snapshot.schema)
                != snapshot.schema
            {
                let reason = "its columns have the same hash as those of another snapshot";
                omitted_tags.push((name.clone(), reason.to_owned()));
                continue;
            }
            snapshots.push(snapshot);
            refs.insert(
                name.clone(),
                json!({"snapshot-id": snapshot.id, "type": "tag"}),
            );
        }
        snapshots.sort_by_key(|snapshot| (snapshot.seq, snapshot.id));
        snapshots.dedup_by_key(|snapshot| snapshot.id);
        let mut properties = Map::new();
        properties.insert("elacsym.seq".to_owned(), current.seq.0.to_string().into());
        // Asks other programs never to delete the files, which belong to the namespace.
        properties.insert("gc.enabled".to_owned(), "false".into());
        for (name, reason) in &omitted_tags {
            properties.insert(
                format!("elacsym.omitted-tag.{name}"),
                reason.as_str().into(),
            );
        }
        for name in &current.omitted_columns {
            properties.insert(
                format!("{}{name}", Self::OMITTED_COLUMN_PREFIX),
                "Iceberg has no type for 16-bit floats: DuckDB, Polars and pyiceberg read them from the catalog's namespace `float16`".into(),
            );
        }
        let fields = schemas
            .values()
            .filter_map(|schema| schema.get("fields")?.as_array())
            .flatten();
        let updated_ms = current.written_at.0.saturating_sub(BACKDATING_MS).max(0);
        let metadata = json!({
            "format-version": 3,
            "table-uuid": namespace.to_string(),
            "location": format!("{root}/{}", path::all_of(namespace).trim_end_matches('/')),
            "last-sequence-number": snapshots.iter().map(|snapshot| snapshot.seq.0).max(),
            "last-updated-ms": updated_ms,
            "last-column-id": fields.flat_map(field_ids).max(),
            "next-row-id": snapshots.iter().map(|snapshot| snapshot.stored_rows).max(),
            "schemas": schemas.values().collect::<Vec<_>>(),
            "current-schema-id": current.schema_id,
            "partition-specs": [{"spec-id": 0, "fields": []}],
            "default-spec-id": 0,
            "last-partition-id": LAST_PARTITION_ID,
            "sort-orders": [{"order-id": 0, "fields": []}],
            "default-sort-order-id": 0,
            "properties": properties,
            "current-snapshot-id": current.id,
            "snapshots": snapshots.iter().map(|snapshot| snapshot.to_json()).collect::<Value>(),
            "snapshot-log": [{"snapshot-id": current.id, "timestamp-ms": updated_ms}],
            "metadata-log": [],
            "refs": refs,
        });
        let bytes = metadata.to_string().into_bytes();
        // ClickHouse requires a version first, and holds it in a signed integer of 32 bits.
        let version = current.manifest.0 % (1 << 31);
        let name = format!("{version:05}-{:016x}.metadata.json", xxh3_64(&bytes));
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
