//! Marked values, and the search for them in the decoded objects of a store and on a cache disk.

use std::collections::BTreeMap;

use arrow_array::Array;
use arrow_data::ArrayData;
use async_trait::async_trait;
use bytes::Bytes;
use elacsym_engine::error::Result;
use elacsym_engine::format::wal;
use elacsym_engine::store::ListEntry;
use elacsym_engine::store::cache::{ClearStamp, Disk, PartKey, StoredPart};
use harness::store::Store;
use parking_lot::Mutex;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;

/// A value that occurs nowhere else. Statistics may cut a string, so its start alone is searched for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Mark {
    Id(u64),
    /// The text and the vector of one upsert.
    Version(u64),
    /// The value of the attribute that gets dropped, in one upsert.
    Note(u64),
}

impl Mark {
    pub(super) fn text(self) -> String {
        match self {
            Self::Id(n) => format!("qi{n:04}z"),
            Self::Version(n) => format!("qv{n:04}z"),
            Self::Note(n) => format!("qn{n:04}z"),
        }
    }

    fn is_in(self, bytes: &[u8]) -> bool {
        let contains = |part: &[u8]| memchr::memmem::find(bytes, part).is_some();
        let has_vector = |n| contains(&vector(n).map(f32::to_le_bytes).concat());
        contains(self.text().as_bytes()) || matches!(self, Self::Version(n) if has_vector(n))
    }
}

pub(super) fn vector(version: u64) -> [f32; 4] {
    [1.0, 2.0, 3.0, 5.0].map(|factor: f32| (factor * (version as f32 + 0.37)).sin())
}

fn append_buffers(data: &ArrayData, bytes: &mut Vec<u8>) {
    for buffer in data.buffers() {
        bytes.extend(buffer.as_slice());
    }
    for child in data.child_data() {
        append_buffers(child, bytes);
    }
}

/// The bytes of an object, followed by all that it holds compressed.
fn decode(key: &str, object: &Bytes) -> Vec<u8> {
    let (mut bytes, mut arrays) = (object.to_vec(), Vec::new());
    if object.starts_with(b"PAR1") {
        let reader = ParquetRecordBatchReaderBuilder::try_new(object.clone()).expect("Parquet");
        for batch in reader.build().expect("a reader") {
            arrays.extend(batch.expect("rows").columns().iter().cloned());
        }
    } else if key.contains("/wal/") && !wal::is_erased(object) {
        let slot = wal::decode(key, object).expect("a slot");
        bytes.extend(format!("{:?}", slot.entry).bytes());
        let upserts = slot.effects.upserts.iter();
        arrays.extend(upserts.flat_map(|batch| batch.columns().iter().cloned()));
        arrays.extend(slot.effects.deletes);
    }
    for array in arrays {
        append_buffers(&array.to_data(), &mut bytes);
    }
    bytes
}

/// Names the objects that hold a mark. The terms of an index file cannot be searched for, so one counts unless a state lists it.
pub(super) fn find_in_store(store: &Store, marks: &[Mark]) -> BTreeMap<String, Option<Mark>> {
    let (mut holders, mut states) = (BTreeMap::new(), String::new());
    let entries = store.list("", None, None);
    for ListEntry { key, .. } in &entries {
        let bytes = decode(key, &store.get(key, u64::MAX).expect("an object"));
        let mark = marks.iter().copied().find(|mark| mark.is_in(&bytes));
        holders.extend(mark.map(|mark| (key.clone(), Some(mark))));
        if key.contains("/manifest/") || key.contains("/wal/") {
            states.push_str(&String::from_utf8_lossy(&bytes));
        }
    }
    for ListEntry { key, .. } in entries {
        if key.starts_with("ns/") && key.ends_with(".idx") && !states.contains(&key) {
            holders.entry(key).or_default();
        }
    }
    holders
}

/// A cache disk that can be searched, and outlives its node.
#[derive(Debug, Default)]
pub(super) struct OpenDisk(Mutex<(BTreeMap<PartKey, StoredPart>, ClearStamp)>);

impl OpenDisk {
    pub(super) fn find(&self, marks: &[Mark]) -> Option<Mark> {
        let disk = self.0.lock();
        let mut marks = marks.iter().copied();
        marks.find(|mark| disk.0.values().any(|part| mark.is_in(&part.bytes)))
    }
}

#[async_trait]
impl Disk for OpenDisk {
    fn capacity_bytes(&self) -> u64 {
        1 << 30
    }

    fn may_have(&self, key: &PartKey) -> bool {
        self.0.lock().0.contains_key(key)
    }

    async fn get(&self, key: &PartKey) -> Option<StoredPart> {
        self.0.lock().0.get(key).cloned()
    }

    fn put(&self, key: PartKey, part: StoredPart) {
        self.0.lock().0.insert(key, part);
    }

    fn stamp(&self) -> ClearStamp {
        self.0.lock().1
    }

    async fn clear(&self, stamp: ClearStamp) -> Result<()> {
        *self.0.lock() = (BTreeMap::new(), stamp);
        Ok(())
    }
}
