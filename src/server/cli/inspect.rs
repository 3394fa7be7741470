//! `elacsym inspect`: prints a stored object, or lists a prefix.

use serde_json::{Value as Json, json};

use super::startup;
use crate::config::Settings;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::access::{self, AccessCheckpoint, AccessEntry, CreatorRecord};
use crate::format::backup::{BACKUPS, Backup, BackupManifest};
use crate::format::record::{self, Genesis, Hint, Marker, NameRecord, StoreRecord};
use crate::format::segment::Footer;
use crate::format::usage::{self, UsageRecord};
use crate::format::{deletions, dirty, manifest, path, vector_index, wal};
use crate::node::Parts;
use crate::store::Bucket;

/// Size of the first read from the end of an index file.
const FIRST_SUFFIX_BYTES: u64 = 256 << 10;

/// Prints the object at `key`, or lists the keys under it.
pub(super) fn inspect(settings: &Settings, key: &str) -> Result<()> {
    startup::runtime()?.block_on(async {
        let url = &settings.storage.url;
        startup::check_store_exists(url).await?;
        let node_parts = Parts::open_unchecked(settings).await?;
        if key.is_empty() || key.ends_with('/') {
            for entry in node_parts.bucket.list(key, None, None).await? {
                println!("{:>12}  {}", entry.size_bytes, entry.key);
            }
            return Ok(());
        }
        let bucket = &*node_parts.bucket;
        // The name of a backup may end like a file of a segment.
        let file_name = key.rsplit_once('.').filter(|_| !key.contains("!/names/"));
        let description = match file_name {
            Some((stem, "idx" | "parquet")) => describe_segment(bucket, key, stem).await?,
            _ => {
                let object = bucket.get(key).await?.found();
                let object = object.ok_or_else(|| not_found(bucket, key))?;
                describe(key, &object.bytes)?
            }
        };
        let text = serde_json::to_string_pretty(&description).map_err(|error| {
            Error::internal("cannot render the object as JSON").with_source(error)
        })?;
        println!("{text}");
        Ok(())
    })
}

fn not_found(bucket: &dyn Bucket, key: &str) -> Error {
    let message = format!("object `{key}` was not found in {}", bucket.url());
    Error::new(ErrorKind::NotFound, Code::ObjectNotFound, message)
}

async fn size_of_object(bucket: &dyn Bucket, key: &str) -> Result<Option<u64>> {
    let entries = bucket.list(key, None, Some(1)).await?;
    let entry = entries.into_iter().find(|entry| entry.key == key);
    Ok(entry.map(|entry| entry.size_bytes))
}

/// Finds the footer of an index file by reading progressively larger suffixes.
async fn read_footer(bucket: &dyn Bucket, key: &str, size: u64) -> Result<Footer> {
    let mut suffix_bytes = FIRST_SUFFIX_BYTES;
    loop {
        let range = size.saturating_sub(suffix_bytes)..size;
        let object = bucket.get_range(key, range).await?.found();
        let suffix = object.ok_or_else(|| not_found(bucket, key))?.bytes;
        if let Some(footer) = Footer::find(key, &suffix)? {
            return Ok(footer);
        }
        if suffix_bytes >= size {
            return Err(Error::corrupted(format!(
                "object `{key}` is damaged: end: expected a footer, found none"
            )));
        }
        suffix_bytes = suffix_bytes.saturating_mul(8);
    }
}

/// Describes either file of a segment. The two files have different stems in a backup and after a rebuild.
async fn describe_segment(bucket: &dyn Bucket, key: &str, stem: &str) -> Result<Json> {
    let index_key = format!("{stem}.idx");
    let documents_key = format!("{stem}.parquet");
    let index_size = size_of_object(bucket, &index_key).await?;
    let documents_size = size_of_object(bucket, &documents_key).await?;
    let own_size = if key == index_key {
        index_size
    } else {
        documents_size
    };
    let own_size = own_size.ok_or_else(|| not_found(bucket, key))?;
    let Some(index_size) = index_size else {
        return Ok(json!({"index": null, "documents": {"key": key, "bytes": own_size}}));
    };
    let footer = read_footer(bucket, &index_key, index_size).await?;
    let columns = footer.columns().iter().map(
        |column| json!({"attribute": column.attr, "type": column.kind, "nulls": column.nulls}),
    );
    Ok(json!({
        "index": {"key": index_key, "bytes": index_size, "footer_at": footer.index_sums().bytes()},
        "documents": {
            "key": documents_size.map(|_| documents_key),
            "bytes": footer.parquet_sums().bytes(),
        },
        "rows": footer.rows(),
        "row_order": footer.row_order(),
        "logical_bytes": footer.logical_bytes(),
        "id_kind": footer.id_kind(),
        "columns": columns.collect::<Vec<_>>(),
        "stats": to_json(footer.stats())?,
        "sections": to_json(footer.sections())?,
    }))
}

fn describe_deletions(key: &str, bytes: &[u8]) -> Result<Json> {
    let rows = deletions::parse(key, deletions::open(key, bytes)?)?;
    Ok(json!({
        "rows_deleted": rows.len(),
        "first": rows.min(),
        "last": rows.max(),
        "bytes": bytes.len(),
    }))
}

fn describe(key: &str, bytes: &bytes::Bytes) -> Result<Json> {
    match key
        .strip_prefix(BACKUPS)
        .and_then(|key_suffix| key_suffix.split('/').nth(1))
    {
        Some("names") => return to_json(&record::decode::<Backup>(key, bytes)?),
        Some("manifests") => return to_json(&record::decode::<BackupManifest>(key, bytes)?),
        _ => {}
    }
    if key.starts_with(access::ENTRIES) {
        return to_json(&record::decode::<AccessEntry>(key, bytes)?);
    }
    if key.starts_with(access::CHECKPOINTS) {
        return to_json(&record::decode::<AccessCheckpoint>(key, bytes)?);
    }
    if key.starts_with(access::CREATORS) {
        return to_json(&record::decode::<CreatorRecord>(key, bytes)?);
    }
    if key.starts_with(usage::DELTAS) || key.starts_with(usage::TOTALS) {
        return to_json(&record::decode::<UsageRecord>(key, bytes)?);
    }
    if path::parse_pin(path::namespace_of(key), key).is_some() {
        return to_json(&record::decode::<record::Pin>(key, bytes)?);
    }
    if key.ends_with(".dvs") {
        return describe_deletions(key, bytes);
    }
    if key.ends_with(".vix") {
        let kind = vector_index::identify(key, bytes)?;
        return Ok(json!({"vector_index_file": kind, "bytes": bytes.len()}));
    }
    if key.contains("/wal/") {
        return describe_slot(key, bytes);
    }
    if key.contains("/manifest/") || key.ends_with("/head") {
        return to_json(&manifest::decode(key, None, bytes)?);
    }
    if key == path::STORE {
        return to_json(&record::decode::<StoreRecord>(key, bytes)?);
    }
    if key.ends_with("/genesis") {
        return to_json(&record::decode::<Genesis>(key, bytes)?);
    }
    if key.ends_with("/~hint") {
        return to_json(&record::decode::<Hint>(key, bytes)?);
    }
    if key.starts_with(path::DIRTY) {
        return to_json(&dirty::decode(key, bytes)?);
    }
    if key.starts_with(path::QUARANTINE) {
        return to_json(&record::decode::<Marker>(key, bytes)?);
    }
    if key.starts_with(path::NAMES) {
        return to_json(&record::decode::<NameRecord>(key, bytes)?);
    }
    Ok(describe_plain(bytes))
}

/// Describes an object without an envelope: an empty marker, a heartbeat, or a file of an Iceberg table.
fn describe_plain(bytes: &[u8]) -> Json {
    let text = std::str::from_utf8(bytes).ok();
    let contents = text.map(|text| serde_json::from_str(text).unwrap_or_else(|_| Json::from(text)));
    json!({"bytes": bytes.len(), "contents": contents})
}

fn describe_slot(key: &str, bytes: &bytes::Bytes) -> Result<Json> {
    if wal::is_erased(bytes) {
        return Ok(json!({"erased": true}));
    }
    let slot = wal::decode(key, bytes)?;
    Ok(json!({
        "seq": slot.header.seq,
        "block": slot.header.slot.block,
        "idx": slot.header.slot.idx,
        "nonce": slot.header.nonce,
        "written_at": slot.header.written_at.to_rfc3339(),
        "body_bytes": slot.header.body_bytes,
        "previous": slot.header.link.and_then(|link| link.previous),
        "hash": slot.header.link.and_then(|link| link.hash),
        "entry": to_json(&slot.entry)?,
        "rows_upserted": slot.effects.n_upserts(),
        "ids_deleted": slot.effects.n_deletes(),
    }))
}

fn to_json(value: &impl serde::Serialize) -> Result<Json> {
    serde_json::to_value(value)
        .map_err(|error| Error::internal("cannot render the object as JSON").with_source(error))
}
