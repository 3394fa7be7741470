//! The cached index of joined segments, and the builds of its partial indexes and slot filters.

use std::sync::{Arc, Weak};

use super::partial::{Masks, PartialIndexes};
use crate::error::Result;
use crate::runtime::ComputePool;
use crate::runtime::allocator::use_huge_pages;
use crate::segment::SegmentReader;
use crate::store::cache::BlockCache;
use crate::types::AttrId;
use crate::vector::ivf::{JointIndex, RowSlot, SlotFilter};

/// A filter gets a partial index if it matches at most one in this many joined rows. Together, these indexes may add the same
/// fraction to the memory of the joined codes.
pub(in crate::read) const PARTIAL_INDEX_DIVISOR: usize = 8;

/// The share of that memory that slot filters may take.
const SLOT_FILTER_BUDGET_DIVISOR: u64 = 32;

/// The joined codes of a set of segments.
#[derive(Debug)]
pub(crate) struct JoinedIndex {
    pub(in crate::read) joint: JointIndex,
    pub(in crate::read) partial: PartialIndexes<JointIndex>,
    /// Partial indexes of broader filters. The cache owns them and keeps them in spare memory.
    pub(in crate::read) large: PartialIndexes<Weak<JointIndex>>,
    pub(in crate::read) slot_filters: PartialIndexes<SlotFilter>,
    /// The hash of each segment's index file.
    pub(in crate::read) members: Vec<u128>,
}

/// A pending build of a partial index or slot filter over a filter's matches.
#[derive(Debug)]
pub(in crate::read) struct PartialBuild {
    pub(in crate::read) shared: Arc<JoinedIndex>,
    pub(in crate::read) masks: Masks,
    pub(in crate::read) kind: BuildKind,
}

#[derive(Debug)]
pub(in crate::read) enum BuildKind {
    Index,
    /// An index that the cache keeps under a key.
    LargeIndex(Arc<BlockCache>, Arc<str>),
    SlotFilter,
}

/// Returns the joined index that contains a segment, and the segment's position among its members.
pub(crate) fn joined_index(
    reader: &SegmentReader,
    attribute: AttrId,
) -> Option<(Arc<JoinedIndex>, usize)> {
    let found: Arc<JoinedIndex> = reader
        .cache()
        .codes((reader.shortcuts(), attribute.0), || key(reader, attribute))?;
    let hash = reader.segment().index.hash;
    let place = found.members.iter().position(|member| *member == hash)?;
    Some((found, place))
}

/// Caches the joined codes of `segments` and releases their individual codes.
pub(in crate::read) fn keep(joint: JointIndex, segments: &[SegmentReader], attribute: AttrId) {
    // Each segment's key maps to the index and is charged an equal share.
    let n_bytes = joint.memory_bytes()
        + joint.memory_bytes() / PARTIAL_INDEX_DIVISOR as u64
        + joint.memory_bytes() / SLOT_FILTER_BUDGET_DIVISOR;
    let n_bytes = n_bytes / segments.len().max(1) as u64;
    let members = segments.iter().map(|reader| reader.segment().index.hash);
    let shared = Arc::new(JoinedIndex {
        joint,
        partial: PartialIndexes::default(),
        large: PartialIndexes::default(),
        slot_filters: PartialIndexes::default(),
        members: members.collect(),
    });
    for reader in segments {
        reader.release_codes(attribute);
        let cache = reader.cache();
        cache.keep_codes(&key(reader, attribute), Arc::clone(&shared), n_bytes);
    }
}

pub(in crate::read) fn key(reader: &SegmentReader, attribute: AttrId) -> Arc<str> {
    format!("{}#{}/joined", reader.segment().index.path, attribute.0).into()
}

impl PartialBuild {
    /// Runs the build and caches the result with the joined codes. Errors: from the pool.
    pub(in crate::read) async fn run(self, compute: &ComputePool) -> Result<()> {
        let make = move || {
            let (
                JoinedIndex {
                    joint,
                    partial,
                    large,
                    slot_filters,
                    ..
                },
                masks,
            ) = (&*self.shared, &self.masks);
            match self.kind {
                BuildKind::Index => {
                    let index = partial_index(joint, places(joint, masks).collect());
                    let n_bytes = index.memory_bytes();
                    partial.keep(
                        masks,
                        index,
                        n_bytes,
                        joint.memory_bytes() / PARTIAL_INDEX_DIVISOR as u64,
                    );
                }
                BuildKind::LargeIndex(cache, key) => {
                    cache.evict_codes(&key, |_| false);
                    let places: Vec<RowSlot> = places(joint, masks).collect();
                    let row_bytes = joint.memory_bytes() / joint.clusters().rows() as u64;
                    // The build holds two copies of the codes.
                    if 2 * row_bytes * places.len() as u64 <= cache.spare_bytes() {
                        let index = Arc::new(partial_index(joint, places));
                        // A budget of one: the key holds a single index.
                        large.keep(masks, Arc::downgrade(&index), 1, 1);
                        let n_bytes = index.memory_bytes();
                        cache.keep_in_spare(&key, index, n_bytes);
                    }
                }
                BuildKind::SlotFilter => {
                    let filter = slot_filter(joint, masks);
                    let n_bytes = filter.memory_bytes();
                    slot_filters.keep(
                        masks,
                        filter,
                        n_bytes,
                        joint.memory_bytes() / SLOT_FILTER_BUDGET_DIVISOR,
                    );
                }
            }
        };
        compute.run_background(make).await
    }
}

/// The index positions of the rows in `masks`.
pub(in crate::read) fn places(joint: &JointIndex, masks: &Masks) -> impl Iterator<Item = RowSlot> {
    masks.iter().flat_map(|(member, mask)| {
        // A segment's row count fits in a u32.
        let numbers = mask.iter().map(|row| joint.number(*member, row as u32));
        numbers.filter_map(|number| joint.slots().place(number))
    })
}

fn partial_index(joint: &JointIndex, mut places: Vec<RowSlot>) -> JointIndex {
    let index = joint.partial(&mut places);
    index.arrays().for_each(use_huge_pages);
    index
}

pub(in crate::read) fn slot_filter(joint: &JointIndex, masks: &Masks) -> SlotFilter {
    SlotFilter::new(joint.clusters(), places(joint, masks))
}
