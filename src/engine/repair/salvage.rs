//! Salvage: makes a log with a corrupt or missing slot readable again, at the cost of that slot's documents.
//!
//! This is the only code that overwrites a slot, and only when an operator accepts the loss or deletes the namespace. The
//! replacement is a no-op entry that keeps the slot's schema, which later documents may need. Servers that applied the
//! original slot still have its documents in memory and must be restarted.

use std::sync::Arc;

use bytes::Bytes;

use crate::catalog::Catalog;
use crate::catalog::name::{self, NameBinding};
use crate::error::{Error, ErrorKind, Result};
use crate::format::wal::{self as codec, Body};
use crate::format::{Effects, path};
use crate::lsm::{Entry, Rotation, SlotHeader, State};
use crate::manifest::{self, LoadOptions};
use crate::namespace::{not_found, open_log_at};
use crate::store::create_once;
use crate::types::{NamespaceId, NamespaceName, NamespaceSchema, Nonce, SlotName, WalSeq};
use crate::wal::gap_error;

/// Maximum slots discarded per log. Beyond this, restore from a backup.
const DISCARDED_SLOTS_MAX: usize = 1_000;
/// Attribute ids that a lost slot may have assigned: the per-namespace maximum.
const RESERVED_ATTRIBUTE_IDS: u32 = 1_024;

/// Replaces corrupt and missing log slots, and returns their keys.
pub(crate) async fn accept_loss(catalog: &Catalog, name: &NamespaceName) -> Result<Vec<String>> {
    let bucket = &*catalog.shared.bucket;
    let NameBinding::Live { id, record, .. } = name::resolve(bucket, name).await? else {
        return Err(not_found(name));
    };
    let mut lost_slots = Vec::new();
    loop {
        let open_result = catalog.open_incarnation(name, id, record).await;
        let (slot, error) = match open_result {
            Ok(namespace) => match namespace.find_gap().await? {
                Some(slot) => (slot, gap_error(id, slot)),
                None => return Ok(lost_slots),
            },
            Err(error) => match damaged_slot(id, &error) {
                Some(slot) => (slot, error),
                None => return Err(error),
            },
        };
        let key = path::slot(id, slot);
        if lost_slots.contains(&key) || lost_slots.len() == DISCARDED_SLOTS_MAX {
            return Err(error);
        }
        replace_slot(catalog, id, slot).await?;
        tracing::warn!(namespace = %name, object_key = %key, "discarded damaged slot and its documents");
        lost_slots.push(key);
        // An open handle still reflects the old log.
        if let Some(open) = catalog.get(name) {
            catalog.forget(&open);
        }
    }
}

async fn replace_slot(catalog: &Catalog, id: NamespaceId, slot: SlotName) -> Result<()> {
    let bucket = &*catalog.shared.bucket;
    let key = path::slot(id, slot);
    let damaged_bytes = bucket.get(&key).await?.into_bytes();
    let loaded_manifest = manifest::load_newest(bucket, id, LoadOptions::ANY).await?;
    let newest_state = loaded_manifest.states.map(|(state, _)| state);
    let first_needed = newest_state
        .as_ref()
        .and_then(|newest_state| newest_state.blocks.first());
    if damaged_bytes.is_none() && first_needed.is_some_and(|block| slot.block < block.number) {
        // A replacement slot would be mistaken for the head of a block.
        return Err(Error::unavailable(format!(
            "object `{key}` was truncated meanwhile: try again"
        )));
    }
    let header = replacement_header(
        catalog,
        id,
        slot,
        damaged_bytes.as_ref(),
        newest_state.as_ref(),
    );
    let header = header.await?;
    let slot_bytes = damaged_bytes.as_ref();
    let original_entry = slot_bytes.and_then(|bytes| codec::decode_entry(&key, bytes));
    let entry = match (header.seq, original_entry) {
        // This slot is already a replacement.
        (_, Some(lost @ Entry::Lost { .. })) => lost,
        (WalSeq(1), _) => Entry::Init {
            created_at_ms: newest_state
                .as_ref()
                .map_or(header.written_at, |newest_state| newest_state.created_at)
                .0,
            rotation: newest_state
                .map(|newest_state| newest_state.rotation)
                .filter(|rotation| *rotation != Rotation::default()),
        },
        (seq, original_entry) => Entry::Lost {
            bytes: header.body_bytes,
            schema: match original_entry {
                Some(Entry::Write(write)) => write.schema,
                _ => replacement_schema(catalog, id, seq).await?,
            },
        },
    };
    let mut body = Body::encode(&entry, &Effects::default())?;
    let bytes = body.seal(&header);
    match damaged_bytes {
        Some(_) => bucket.put(&key, bytes).await?,
        // If another server wins the race, keep its slot.
        None => drop(create_once(bucket, &key, bytes).await?),
    }
    Ok(())
}

/// Builds the header of a replacement slot, keeping the original's body size.
async fn replacement_header(
    catalog: &Catalog,
    id: NamespaceId,
    slot: SlotName,
    damaged_bytes: Option<&Bytes>,
    newest_state: Option<&State>,
) -> Result<SlotHeader> {
    let key = path::slot(id, slot);
    let header = damaged_bytes.and_then(|bytes| codec::decode_header(&key, bytes).ok());
    let header = header.filter(|header| header.slot == slot);
    let mut blocks = newest_state
        .into_iter()
        .flat_map(|newest_state| &newest_state.blocks);
    let block = blocks.find(|block| block.number == slot.block);
    let seq = match (&header, block) {
        (Some(header), _) => header.seq,
        (None, Some(block)) => WalSeq(block.first_seq.0 + u64::from(slot.idx)),
        (None, None) => seq_after_neighbour(catalog, id, slot).await?,
    };
    // Other nodes anchor on the nonce of this block's head.
    let nonce = match (block.filter(|_| slot.idx == 0), &header) {
        (Some(block), _) => block.head_nonce,
        (None, Some(header)) => header.nonce,
        (None, None) => Nonce(catalog.shared.entropy.next_u128()),
    };
    let body_bytes = match (&header, damaged_bytes) {
        (Some(header), _) => header.body_bytes,
        (None, Some(bytes)) => bytes.len().saturating_sub(codec::HEADER_BYTES) as u64,
        (None, None) => {
            let rotation =
                newest_state.map_or_else(Rotation::default, |newest_state| newest_state.rotation);
            infer_body_bytes(catalog, id, slot, rotation).await?
        }
    };
    Ok(SlotHeader {
        seq,
        slot,
        nonce,
        written_at: catalog.shared.clock.now(),
        body_bytes,
        // The link that the next slot expects is unknown.
        link: None,
    })
}

async fn seq_after_neighbour(catalog: &Catalog, id: NamespaceId, slot: SlotName) -> Result<WalSeq> {
    let bucket = &*catalog.shared.bucket;
    let key = path::slot(id, slot);
    let listing = bucket.list(&path::wal_prefix(id), None, None).await?;
    let previous_object = listing.iter().rfind(|object| object.key < key);
    let Some(previous_object) = previous_object else {
        return Ok(WalSeq(1));
    };
    let header = 0..codec::HEADER_BYTES as u64;
    let bytes = bucket.get_range(&previous_object.key, header).await?;
    let bytes = bytes.into_bytes().unwrap_or_default();
    Ok(codec::decode_header(&previous_object.key, &bytes)?
        .seq
        .next())
}

/// Infers a missing slot's body size: enough to fill its block if the block rotated by size, otherwise 0.
async fn infer_body_bytes(
    catalog: &Catalog,
    id: NamespaceId,
    slot: SlotName,
    rotation: Rotation,
) -> Result<u64> {
    let log = path::wal_prefix(id);
    let (mut slots, mut bytes, mut has_later_block) = (1, 0, false);
    for object in catalog.shared.bucket.list(&log, None, None).await? {
        let other_slot = path::parse_slot(id, &object.key)?;
        has_later_block |= other_slot.block > slot.block;
        if other_slot.block == slot.block {
            slots += 1;
            bytes += object.size_bytes.saturating_sub(codec::HEADER_BYTES as u64);
        }
    }
    let was_rotated_by_size = has_later_block && slots < rotation.slots_max;
    Ok(if was_rotated_by_size {
        rotation.bytes_max.saturating_sub(bytes)
    } else {
        0
    })
}

/// Returns the schema before a slot, reserving the attribute ids the slot may have assigned: later documents may use
/// them, so they must not be reused. `None` if a manifest has the schema after the slot.
async fn replacement_schema(
    catalog: &Catalog,
    id: NamespaceId,
    seq: WalSeq,
) -> Result<Option<Arc<NamespaceSchema>>> {
    let wal = catalog.shared.wal(id);
    let previous_seq = WalSeq(seq.0.saturating_sub(1));
    let past_log = open_log_at(&catalog.shared, &wal, previous_seq).await?;
    Ok(past_log.map(|past_log| {
        let mut schema = NamespaceSchema::clone(&past_log.log.state.schema);
        schema.next_attr_id = schema.next_attr_id.saturating_add(RESERVED_ATTRIBUTE_IDS);
        Arc::new(schema)
    }))
}

/// The slot that `error` reports as corrupt or missing.
pub(super) fn damaged_slot(id: NamespaceId, error: &Error) -> Option<SlotName> {
    let keys = [error.object(), error.slot()].into_iter();
    let mut slots = keys.filter_map(|key| path::parse_slot(id, key?).ok());
    (error.kind() == ErrorKind::Corrupted)
        .then(|| slots.next())
        .flatten()
}
