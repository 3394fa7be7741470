//! Marked values, and the search for them in the decoded objects of a store and on a cache disk.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use arrow_array::Array;
use arrow_data::ArrayData;
use async_trait::async_trait;
use bytes::Bytes;
use elacsym_engine::error::Result;
use elacsym_engine::format::segment::Footer;
use elacsym_engine::format::wal;
use elacsym_engine::index::{IndexCoverage, OrdinalLookup, Pages, Work};
use elacsym_engine::store::cache::{ClearStamp, Disk, PartKey, StoredPart};
use elacsym_engine::types::AttrId;
use memchr::memmem::Finder;
use parking_lot::Mutex;
use parquet::arrow::arrow_reader::ParquetRecordBatchReaderBuilder;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::store::{Store, part};
use crate::vectors::{Codes, Traces, Vector};

/// A value that occurs nowhere else. Statistics may cut a string, so its start alone is searched for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mark {
    Id(u64),
    /// The text and the vector of one upsert.
    Version(u64),
    /// The value of the attribute that gets dropped, in one upsert.
    Note(u64),
}

impl Mark {
    pub fn text(self) -> String {
        match self {
            Self::Id(n) => format!("qi{n:04}z"),
            Self::Version(n) => format!("qv{n:04}z"),
            Self::Note(n) => format!("qn{n:04}z"),
        }
    }
}

pub fn vector(version: u64) -> Vector {
    let component = |i: usize| xxh3_64_with_seed(&version.to_le_bytes(), i as u64) >> 40;
    std::array::from_fn(|i| component(i) as f32 / (1 << 23) as f32 - 1.0)
}

fn append_buffers(data: &ArrayData, bytes: &mut Vec<u8>) {
    for buffer in data.buffers() {
        bytes.extend(buffer.as_slice());
    }
    for child in data.child_data() {
        append_buffers(child, bytes);
    }
}

/// An object, decoded.
#[derive(Debug)]
struct Contents {
    /// The bytes, followed by all that it holds compressed or front-coded.
    bytes: Vec<u8>,
    /// `None` for the working file of a build.
    traces: Option<Traces>,
}

fn decode(key: &str, object: &Bytes) -> Contents {
    let (mut bytes, mut arrays, mut traces) =
        (object.to_vec(), Vec::new(), Some(Traces::default()));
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
    } else if key.ends_with(".vix") {
        traces = Traces::of_file(key, object);
    } else if key.ends_with(".idx") {
        let footer = Footer::find(key, object)
            .expect("an index file")
            .expect("a footer");
        for column in footer.columns() {
            bytes.extend(dictionaries(&footer, column.attr, object).bytes());
            if let Some(index) = footer.vector_index(column.attr) {
                traces = Traces::of_clusters(&part(object, &index.clusters));
            }
        }
    }
    for array in arrays {
        append_buffers(&array.to_data(), &mut bytes);
    }
    Contents { bytes, traces }
}

/// The tokens and the values that an index file has for an attribute.
fn dictionaries(footer: &Footer, attr: AttrId, file: &Bytes) -> String {
    let tokens = footer.text(attr).map(|index| {
        let all = [String::new()];
        let blocks = index.blocks_with_prefixes(&all).into_iter();
        let blocks: Vec<_> = blocks
            .map(|range| (range.clone(), part(file, &range)))
            .collect();
        let tokens = index.terms(&all, &blocks, |_| true).expect("tokens");
        assert_eq!(tokens.len(), index.n_tokens() as usize);
        tokens
    });
    let values = match footer.indexed(attr) {
        IndexCoverage::By(index) => index.dictionary().map(|dictionary| {
            let ordinals = (0..dictionary.n_values()).collect();
            let values =
                OrdinalLookup::new(Arc::clone(&index), ordinals).resume(&mut Pages::whole(file));
            values.expect("values").expect("no further read")
        }),
        _ => None,
    };
    format!("{tokens:?} {values:?}")
}

type Objects = Vec<(String, Bytes)>;

fn read_objects(store: &Store, is_wanted: impl Fn(&str) -> bool) -> Objects {
    let keys = store
        .list("", None, None)
        .into_iter()
        .map(|entry| entry.key);
    let read = |key: String| {
        let object = store.get(&key, u64::MAX).expect("an object");
        (key, object)
    };
    keys.filter(|key| is_wanted(key)).map(read).collect()
}

/// The decoded objects of a store at one time.
#[derive(Debug)]
pub struct Scan(BTreeMap<String, Contents>);

impl Scan {
    pub fn of(store: &Store) -> Self {
        Self::of_objects(&read_objects(store, |_| true))
    }

    fn of_objects(objects: &Objects) -> Self {
        Self(
            objects
                .iter()
                .map(|(key, object)| (key.clone(), decode(key, object)))
                .collect(),
        )
    }

    fn traces(&self) -> Vec<&Traces> {
        self.0
            .values()
            .filter_map(|contents| contents.traces.as_ref())
            .collect()
    }

    /// Names the objects that hold a mark, each with one of them.
    pub fn find(&self, marks: &[Mark]) -> BTreeMap<String, Mark> {
        let (files, mut holders) = (self.traces(), BTreeMap::new());
        for mark in marks {
            let text = Finder::new(&mark.text()).into_owned();
            let vector = match mark {
                Mark::Version(version) => Some(vector(*version)),
                Mark::Id(_) | Mark::Note(_) => None,
            };
            let forms = vector.map(|vector| {
                (
                    vector,
                    Finder::new(vector.map(f32::to_le_bytes).as_flattened()).into_owned(),
                    Codes::of(&vector, &files),
                )
            });
            for (key, Contents { bytes, traces }) in &self.0 {
                let has_vector = forms.as_ref().is_some_and(|(vector, floats, codes)| {
                    floats.find(bytes).is_some()
                        || traces.as_ref().is_some_and(|traces| {
                            traces.has_centroid(vector, &files)
                                || traces.codes.iter().any(|code| codes.contains(*code))
                        })
                });
                if has_vector || text.find(bytes).is_some() {
                    holders.insert(key.clone(), *mark);
                }
            }
        }
        holders
    }

    /// Names the files of vector indexes that may hide a mark: they cannot be read, or have a code of none of the first `n_versions`.
    pub fn unexplained(&self, n_versions: u64) -> Vec<&String> {
        let files = self.traces();
        let known: Vec<Codes> = (0..n_versions)
            .map(|version| Codes::of(&vector(version), &files))
            .collect();
        let is_known = |code: &u64| known.iter().any(|codes| codes.contains(*code));
        let is_explained = |traces: &Traces| traces.codes.iter().all(is_known);
        let others = self
            .0
            .iter()
            .filter(|(_, contents)| !contents.traces.as_ref().is_some_and(is_explained));
        others.map(|(key, _)| key).collect()
    }
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    memchr::memmem::find(bytes, part).is_some()
}

/// A cache disk that can be searched, and outlives its node.
pub struct OpenDisk {
    store: Arc<Store>,
    /// Each part with the files of the store when it was read, since it cannot be decoded by itself.
    parts: Mutex<BTreeMap<PartKey, (StoredPart, Objects)>>,
    stamp: Mutex<ClearStamp>,
}

impl fmt::Debug for OpenDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OpenDisk")
    }
}

impl OpenDisk {
    pub fn new(store: &Arc<Store>) -> Self {
        Self {
            store: Arc::clone(store),
            parts: Mutex::default(),
            stamp: Mutex::default(),
        }
    }

    /// Finds a mark in a part, or in every file that the part may come from.
    pub fn find(&self, marks: &[Mark]) -> Option<Mark> {
        self.parts.lock().values().find_map(|(part, files)| {
            let mut sources = files.clone();
            sources.retain(|(_, file)| contains(file, &part.bytes));
            if sources.is_empty() {
                let contents = Contents {
                    bytes: part.bytes.to_vec(),
                    traces: None,
                };
                return Scan([(String::new(), contents)].into())
                    .find(marks)
                    .into_values()
                    .next();
            }
            let mut related = files.clone();
            related.retain(|file| file.0.ends_with(".vix") || sources.contains(file));
            let holders = Scan::of_objects(&related).find(marks);
            let found: Option<Vec<&Mark>> =
                sources.iter().map(|(key, _)| holders.get(key)).collect();
            found?.pop().copied()
        })
    }
}

#[async_trait]
impl Disk for OpenDisk {
    fn capacity_bytes(&self) -> u64 {
        1 << 30
    }

    fn may_have(&self, key: &PartKey) -> bool {
        self.parts.lock().contains_key(key)
    }

    async fn get(&self, key: &PartKey) -> Option<StoredPart> {
        self.parts.lock().get(key).map(|(part, _)| part.clone())
    }

    fn put(&self, key: PartKey, part: StoredPart) {
        let files = read_objects(&self.store, |key| key.contains("/seg/"));
        self.parts.lock().insert(key, (part, files));
    }

    fn stamp(&self) -> ClearStamp {
        *self.stamp.lock()
    }

    async fn clear(&self, stamp: ClearStamp) -> Result<()> {
        self.parts.lock().clear();
        *self.stamp.lock() = stamp;
        Ok(())
    }
}
