//! Vector codes and ids of hot segments, held in contiguous memory and addressed by offset.

use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::types::UInt64Type;
use arrow_array::{Array, ArrayRef};
use arrow_select::concat::concat;
use bytes::Bytes;
use futures::TryStreamExt;

use super::load_trigger::{DueLoad, LoadTrigger};
use super::reader::{OpenSegment, SegmentReader};
use super::warm::PART_BYTES;
use crate::error::{Error, Result};
use crate::format::segment::{Footer, VectorClusters};
use crate::rows;
use crate::store::cache::Admission;
use crate::types::{AttrId, Bound, DocId};
use crate::vector::kernel::prefetch;

/// A segment's ids may take at most 1/N of the memory for codes.
const IDS_MEMORY_DIVISOR: u64 = 8;

/// Cache charge of the placeholder for non-resident codes.
const PLACEHOLDER_BYTES: u64 = 256;

/// Tells a segment's codes from its ids and full vectors, whose cache keys also begin with its path.
const CODES_KEY_SUFFIX: &str = "/codes";

/// The codes of one cluster.
#[derive(Debug, Clone, Copy)]
pub struct Codes<'a> {
    /// Scan codes, and the rows of its slots.
    pub scan: &'a [u8],
    /// Row codes.
    pub rows: &'a [u8],
}

/// The codes of one segment's vector attribute, once fully loaded.
#[derive(Debug, Default)]
pub struct ResidentCodes {
    whole_sections: Option<[Section; 2]>,
    /// Counts the bytes that searches have read cluster by cluster.
    load_trigger: Arc<LoadTrigger>,
}

/// A section of the index file.
#[derive(Debug)]
struct Section {
    start: u64,
    bytes: Vec<u8>,
}

impl Section {
    fn new(start: u64, bytes: Vec<u8>) -> Self {
        Self { start, bytes }
    }

    fn slice(&self, range: &Range<u64>) -> &[u8] {
        let offset = |file_offset: u64| file_offset.saturating_sub(self.start) as usize;
        let slice = self.bytes.get(offset(range.start)..offset(range.end));
        slice.unwrap_or_default()
    }
}

impl ResidentCodes {
    /// Claims the load of all codes, unless one is under way.
    pub(crate) fn begin_load(&self) -> Option<DueLoad> {
        self.load_trigger.begin_load()
    }

    /// Whether all codes are in memory.
    pub fn is_whole(&self) -> bool {
        self.whole_sections.is_some()
    }

    /// The codes of a cluster; `None` if they must be fetched.
    pub fn of(&self, clusters: &VectorClusters, cluster: usize) -> Option<Codes<'_>> {
        let [scan, rows] = self.whole_sections.as_ref()?;
        Some(Codes {
            scan: scan.slice(&clusters.scan_codes(cluster)),
            rows: rows.slice(&clusters.row_codes(cluster)),
        })
    }

    /// The row codes of all clusters; `None` if they must be fetched.
    pub fn row_codes(&self) -> Option<&[u8]> {
        let [_, rows] = self.whole_sections.as_ref()?;
        Some(&rows.bytes)
    }

    /// Whether no search has fetched any codes yet.
    pub fn is_untouched(&self) -> bool {
        !self.is_whole() && !self.load_trigger.has_counted()
    }

    /// Records that a search fetched `n_bytes` of codes. Returns their load once `all_bytes` would have cost no more.
    pub fn record_reads(&self, n_bytes: u64, all_bytes: u64) -> Option<DueLoad> {
        self.load_trigger.add(n_bytes, all_bytes)
    }
}

/// The ids of all rows of a segment.
#[derive(Debug, Clone)]
pub enum ResidentIds {
    /// Numbers without a gap, which the segment's statistics imply.
    Consecutive(RangeInclusive<u64>),
    /// The column, cached under the path of the index file.
    Column(Arc<ArrayRef>),
}

impl ResidentIds {
    /// The id of a row; `None` beyond the last.
    pub fn get(&self, row: u32) -> Option<DocId> {
        match self {
            Self::Consecutive(ids) => ids.clone().nth(row as usize).map(DocId::Uint),
            Self::Column(ids) => {
                ((row as usize) < ids.len()).then(|| rows::id_at(ids, row as usize))
            }
        }
    }

    /// Prefetches the numeric ids of rows about to be returned.
    pub fn prefetch(&self, rows: &[u32]) {
        if let Self::Column(ids) = self
            && let Some(ids) = ids.as_primitive_opt::<UInt64Type>()
        {
            let ids = rows
                .iter()
                .filter_map(|row| ids.values().get(*row as usize));
            ids.for_each(|id| prefetch(std::slice::from_ref(id)));
        }
    }
}

impl SegmentReader {
    /// The ids of all rows, if they need no read.
    pub fn resident_ids(&self) -> Option<ResidentIds> {
        if let Some(ids) = self.consecutive_ids() {
            return Some(ResidentIds::Consecutive(ids));
        }
        let key = || Arc::clone(self.path());
        let column = self.cache().codes((self.shortcuts(), 0), key);
        column.map(ResidentIds::Column)
    }

    /// The ids, if they are numbers without a gap. Rows are sorted by id, and no id occurs twice.
    pub fn consecutive_ids(&self) -> Option<RangeInclusive<u64>> {
        let (stats, n_rows) = (&self.segment().stats, self.segment().rows);
        let (Bound::Uint(min), Bound::Uint(max)) = (&stats.id_min, &stats.id_max) else {
            return None;
        };
        (max.checked_sub(*min)? == n_rows.checked_sub(1)?).then_some(*min..=*max)
    }

    /// Loads the ids of all rows, unless they exceed their share of the memory for codes.
    ///
    /// Errors: from reading the documents. Cancel safe.
    pub async fn load_ids(&self) -> Result<()> {
        let (cache, key) = (self.cache(), self.path());
        if self.resident_ids().is_some() {
            return Ok(());
        }
        let mut id_columns = self.id_columns().await?;
        let (mut id_arrays, mut n_bytes) = (Vec::<ArrayRef>::new(), 0);
        while let Some(id_array) = id_columns.try_next().await? {
            n_bytes += id_array.get_array_memory_size() as u64;
            if n_bytes > cache.codes_room_bytes() / IDS_MEMORY_DIVISOR {
                return Ok(());
            }
            id_arrays.push(id_array);
        }
        let id_arrays: Vec<&dyn Array> = id_arrays.iter().map(|id_array| &**id_array).collect();
        let ids = concat(&id_arrays);
        let ids =
            ids.map_err(|error| Error::internal("cannot join id columns").with_source(error))?;
        cache.keep_codes(key, Arc::<ArrayRef>::new(ids), n_bytes);
        Ok(())
    }

    /// The resident codes of a vector attribute, or a placeholder.
    pub fn resident_codes(&self, attr: AttrId) -> Arc<ResidentCodes> {
        let (cache, key) = (self.cache(), || self.codes_key(attr));
        cache
            .codes((self.shortcuts(), attr.0), key)
            .unwrap_or_else(|| {
                let placeholder = Arc::default();
                cache.keep_codes(&key(), Arc::clone(&placeholder), PLACEHOLDER_BYTES);
                placeholder
            })
    }

    /// Counts bytes of codes that a search found in memory.
    pub fn count_codes(&self, n_bytes: u64) {
        self.cache().count_codes(n_bytes);
    }

    /// Loads all codes of a vector attribute, if they fit.
    ///
    /// Errors: as `footer`, and from the cache; the load can then be retried. Cancel safe.
    pub async fn load_codes(
        &self,
        attr: AttrId,
        clusters: &VectorClusters,
        load: DueLoad,
    ) -> Result<()> {
        let n_bytes = clusters.codes_bytes();
        if n_bytes > self.cache().codes_room_bytes() {
            return Ok(());
        }
        // Searches that began before an earlier load still count their reads.
        if self.resident_codes(attr).is_whole() {
            load.finish(true);
            return Ok(());
        }
        let files = self.open_cached().await?;
        let [scan, rows] = clusters.codes();
        let sections = [
            self.read_section(&files, scan).await?,
            self.read_section(&files, rows).await?,
        ];
        let codes = ResidentCodes {
            whole_sections: Some(sections),
            ..ResidentCodes::default()
        };
        self.cache()
            .keep_codes(&self.codes_key(attr), Arc::new(codes), n_bytes);
        load.finish(true);
        Ok(())
    }

    /// Makes the codes of these attributes resident from `index_file`, which this server has just written, if there is memory to
    /// spare. Otherwise the first searches after a load would read most of them back.
    ///
    /// Errors: `Corrupted` if that is not this segment's file; from the compute pool. Cancel safe.
    pub(crate) async fn keep_written_codes(
        &self,
        attrs: Vec<AttrId>,
        index_file: Bytes,
    ) -> Result<()> {
        let reader = self.clone();
        let keep_codes = move || {
            let (segment, cache) = (reader.segment(), reader.cache());
            let slice = |range: Range<u64>| {
                let bytes = index_file.get(range.start as usize..range.end as usize);
                bytes.unwrap_or_default()
            };
            let footer_bytes = slice(segment.footer.offset..segment.index.bytes);
            let footer = Footer::open(&segment.index.path, &segment.footer, footer_bytes)?;
            for attr in attrs {
                let Some(index) = footer.vector_index(attr) else {
                    continue;
                };
                let n_bytes = index.codes_bytes();
                let ranges = [index.scan_codes, index.row_codes];
                if n_bytes <= cache.spare_bytes() {
                    let copy = |range: Range<u64>| Section::new(range.start, slice(range).to_vec());
                    let codes = ResidentCodes {
                        whole_sections: Some(ranges.map(copy)),
                        ..ResidentCodes::default()
                    };
                    cache.keep_in_spare(&reader.codes_key(attr), Arc::new(codes), n_bytes);
                }
            }
            Ok(())
        };
        self.run(keep_codes).await?
    }

    /// Frees the resident codes of all vector attributes.
    pub(crate) fn evict_codes(&self) {
        let is_other = |key: &str| !key.ends_with(CODES_KEY_SUFFIX);
        self.cache().evict_codes(self.path(), is_other);
    }

    async fn read_section(&self, files: &OpenSegment, range: Range<u64>) -> Result<Section> {
        let mut bytes = Vec::with_capacity((range.end - range.start) as usize);
        for start in range.clone().step_by(PART_BYTES as usize) {
            let read_range = start..range.end.min(start + PART_BYTES);
            let ranges = std::slice::from_ref(&read_range);
            let range_bytes = self.index_ranges(files, ranges, Admission::Spare).await?;
            range_bytes
                .iter()
                .for_each(|chunk| bytes.extend_from_slice(chunk));
        }
        Ok(Section::new(range.start, bytes))
    }

    fn codes_key(&self, attr: AttrId) -> Arc<str> {
        format!("{}#{}{CODES_KEY_SUFFIX}", self.path(), attr.0).into()
    }
}
