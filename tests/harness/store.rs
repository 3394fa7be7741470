//! The simulated store: keys and bytes, atomic operations, and optional defects.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use elacsym_engine::store::{ListEntry, StoreKind};
use elacsym_engine::types::Timestamp;
use parking_lot::Mutex;

use crate::keys::KeyService;

/// The lag of a stale replica, milliseconds.
const STALE_MS: u64 = 3_000;

/// A violation of the store contract. Used only in negative controls of the checker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreDefect {
    /// No defect.
    None,
    /// The n-th create of a slot is acknowledged and forgotten.
    Forgets { nth: u64 },
    /// Checks that a key is free, then writes unconditionally a moment later.
    LooksThenWrites,
    /// Reports success for every create.
    EveryCreatorWins,
    /// Serves slot reads from a lagging replica.
    StaleReads,
    /// Serves anchor checks from a replica that still has deleted block heads.
    StaleAnchors,
    /// Deletes every older block of a log at the n-th slot, whatever has been flushed.
    DeletesUnflushed { nth: u64 },
    /// Hides the slots from before the newest manifest from the node that opens last.
    HidesTail,
}

#[derive(Debug, Clone)]
struct Object {
    bytes: Bytes,
    modified: Timestamp,
    appeared_ms: u64,
}

/// The outcome of a create.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CreateStatus {
    Created,
    Exists,
}

#[derive(Debug)]
pub struct Store {
    objects: Mutex<BTreeMap<String, Object>>,
    pub kind: StoreKind,
    pub broken: StoreDefect,
    n_slots_created: Mutex<u64>,
    /// Slots that were deleted, with the contents of the heads.
    graves: Mutex<BTreeMap<String, Bytes>>,
    /// Slots created in blocks whose heads had been deleted.
    n_void_slots: Mutex<u64>,
    /// `None` for a store without customer-managed keys.
    pub key_service: Option<KeyService>,
}

impl Store {
    pub fn new(kind: StoreKind, broken: StoreDefect) -> Self {
        Self {
            objects: Mutex::default(),
            kind,
            broken,
            n_slots_created: Mutex::new(0),
            graves: Mutex::default(),
            n_void_slots: Mutex::new(0),
            key_service: None,
        }
    }

    pub(crate) fn is_free(&self, key: &str) -> bool {
        !self.objects.lock().contains_key(key)
    }

    pub fn create(&self, key: &str, bytes: Bytes, date: Timestamp, now_ms: u64) -> CreateStatus {
        if !self.is_free(key) {
            return match self.broken {
                StoreDefect::EveryCreatorWins if is_slot(key) => CreateStatus::Created,
                _ => CreateStatus::Exists,
            };
        }
        if is_slot(key) {
            let n = {
                let mut n = self.n_slots_created.lock();
                *n += 1;
                *n
            };
            match self.broken {
                StoreDefect::Forgets { nth } if n == nth => return CreateStatus::Created,
                StoreDefect::DeletesUnflushed { nth } if n == nth => self.delete_older_blocks(key),
                _ => {}
            }
            if self.graves.lock().contains_key(&head_beside(key)) {
                *self.n_void_slots.lock() += 1;
            }
        }
        self.put(key, bytes, date, now_ms);
        CreateStatus::Created
    }

    pub fn put(&self, key: &str, bytes: Bytes, date: Timestamp, now_ms: u64) {
        let object = Object {
            bytes,
            modified: date,
            appeared_ms: now_ms,
        };
        self.objects.lock().insert(key.to_owned(), object);
    }

    pub fn get(&self, key: &str, now_ms: u64) -> Option<Bytes> {
        let objects = self.objects.lock();
        let object = objects.get(key)?;
        let hidden = self.broken == StoreDefect::StaleReads
            && is_slot(key)
            && now_ms < object.appeared_ms + STALE_MS;
        (!hidden).then(|| object.bytes.clone())
    }

    pub fn list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Vec<ListEntry> {
        let objects = self.objects.lock();
        objects
            .range(prefix.to_owned()..)
            .take_while(|(key, _)| key.starts_with(prefix))
            .filter(|(key, _)| start_after.is_none_or(|after| key.as_str() > after))
            .take(limit.unwrap_or(usize::MAX))
            .map(|(key, object)| ListEntry {
                key: key.clone(),
                size_bytes: object.bytes.len() as u64,
                last_modified: object.modified,
            })
            .collect()
    }

    pub fn delete(&self, key: &str) {
        let deleted = self.objects.lock().remove(key);
        if let Some(object) = deleted
            && is_slot(key)
        {
            let bytes = if key == head_beside(key) {
                object.bytes
            } else {
                Bytes::new()
            };
            self.graves.lock().insert(key.to_owned(), bytes);
        }
    }

    fn delete_older_blocks(&self, key: &str) {
        let (head, log) = (head_beside(key), log_of(key));
        for listed in self.list(&log, None, None) {
            if listed.key < head {
                self.delete(&listed.key);
            }
        }
    }

    /// A deleted block head, as returned by a store with stale anchors.
    pub(crate) fn ghost(&self, key: &str) -> Option<Bytes> {
        if self.broken != StoreDefect::StaleAnchors || key != head_beside(key) {
            return None;
        }
        self.graves.lock().get(key).cloned()
    }

    /// Whether a store that hides the tail hides this slot.
    pub(crate) fn hides(&self, key: &str) -> bool {
        if self.broken != StoreDefect::HidesTail || !is_slot(key) {
            return false;
        }
        let objects = self.objects.lock();
        let manifests = log_of(key).replace("/wal/", "/manifest/");
        let newest = objects
            .range(manifests.clone()..)
            .next()
            .filter(|(key, _)| key.starts_with(&manifests));
        match (objects.get(key), newest) {
            (Some(slot), Some((_, manifest))) => slot.appeared_ms < manifest.appeared_ms,
            _ => false,
        }
    }

    /// Slots that were deleted, and slots created where their block's head had been deleted.
    pub fn truncation(&self) -> (u64, u64) {
        (self.graves.lock().len() as u64, *self.n_void_slots.lock())
    }

    /// Counts the keys that contain `part`.
    pub fn n_keys(&self, part: &str) -> u64 {
        let objects = self.objects.lock();
        objects.keys().filter(|key| key.contains(part)).count() as u64
    }
}

pub(crate) fn is_slot(key: &str) -> bool {
    key.contains("/wal/")
}

/// The head of the block that a slot lies in.
fn head_beside(key: &str) -> String {
    let block = key.rsplit_once('/').map_or(key, |(block, _)| block);
    format!("{block}/000")
}

/// The prefix of all slots of a slot's log.
fn log_of(key: &str) -> String {
    let log = key.split_once("/wal/").map_or(key, |(log, _)| log);
    format!("{log}/wal/")
}

/// A range of an object, clamped to its length; empty if it starts at or past the end.
pub fn part(bytes: &Bytes, range: &Range<u64>) -> Bytes {
    let len = bytes.len() as u64;
    let end = range.end.min(len);
    let start = range.start.min(end);
    bytes.slice(start as usize..end as usize)
}
