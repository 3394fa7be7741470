//! The indexes that a segment keeps for its attributes.
//!
//! A new kind implements [`SegmentIndex`] and joins [`KINDS`]. Sealing, decoding, verification, cost estimates and warm-ups then cover it.

mod attributes;
mod codes;
mod interface;
mod text;
mod vector_pages;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use self::interface::{SealedColumn, SegmentIndex, StoredColumn, TextSums};
use super::clusters::VectorIndex;
use super::head::{Head, names};
use super::parts::Parts;
use super::read_back::mismatch;
use super::region::Region;
use super::signs::SignList;
use super::tenants::TenantCodes;
use super::vectors::VectorPages;
use crate::error::Result;
use crate::index::{AttributeIndex, SparseIndex, TextIndex};
use crate::rows::layout::attributes_in_order;
use crate::types::{AttrId, AttributeSchema};

pub(super) use self::interface::{IndexDraft, SealedRows};

/// In the order in which the indexes of an attribute are built and opened.
const KINDS: [Kind; 7] = [
    Kind::of::<VectorPages>(Zone::Vectors),
    Kind::of::<VectorIndex>(Zone::Vectors),
    Kind::of::<Arc<SignList>>(Zone::Vectors),
    Kind::of::<Arc<TenantCodes>>(Zone::Vectors),
    Kind::of::<Arc<TextIndex>>(Zone::Texts),
    Kind::of::<Arc<AttributeIndex>>(Zone::Attributes),
    Kind::of::<Arc<SparseIndex>>(Zone::Attributes),
];

/// A stretch of the index file. The later ones are nearer to the footer, and may be fetched with it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Zone {
    Vectors,
    Texts,
    Attributes,
}

type Opened = Arc<dyn SegmentIndex>;

struct Kind {
    zone: Zone,
    build: fn(&mut IndexDraft<'_>, &AttributeSchema) -> Result<()>,
    open: fn(&StoredColumn<'_>) -> Result<Option<Opened>>,
    region_of: fn(&str) -> Option<Region>,
}

impl Kind {
    const fn of<T: SegmentIndex>(zone: Zone) -> Self {
        Self {
            zone,
            build: T::build,
            open: |stored| Ok(T::open(stored)?.map(|index| Arc::new(index) as Opened)),
            region_of: T::region_of,
        }
    }
}

/// Appends all indexes. Returns the starts of the last term dictionary and of the attributes' indexes, which searches read first.
pub(super) fn build(draft: &mut IndexDraft<'_>) -> Result<[usize; 2]> {
    let schema = draft.rows.schema;
    let by_number = attributes_in_order(schema);
    let by_number = || by_number.iter().map(|(_, attribute)| *attribute);
    build_zone(draft, Zone::Vectors, by_number())?;
    build_zone(draft, Zone::Texts, schema.attributes.values())?;
    let attributes_start = draft.file.len();
    build_zone(draft, Zone::Attributes, by_number())?;
    Ok([
        draft.terms_start.unwrap_or(attributes_start),
        attributes_start,
    ])
}

fn build_zone<'a>(
    draft: &mut IndexDraft<'_>,
    zone: Zone,
    attributes: impl Iterator<Item = &'a AttributeSchema>,
) -> Result<()> {
    for attribute in attributes {
        for kind in KINDS.iter().filter(|kind| kind.zone == zone) {
            (kind.build)(draft, attribute)?;
        }
    }
    Ok(())
}

/// The region that a section of the index file belongs to.
pub(super) fn region_of(section: &str) -> Option<Region> {
    let of_kind = KINDS.iter().find_map(|kind| (kind.region_of)(section));
    of_kind.or((section == names::IDS).then_some(Region::Ids))
}

/// The decoded indexes of a segment.
#[derive(Debug, Clone, Default)]
pub(super) struct Indexes(BTreeMap<AttrId, Vec<Opened>>);

impl Indexes {
    /// Errors: `Corrupted`.
    pub(super) fn open(head: &Head, parts: &Parts<'_>) -> Result<Self> {
        let mut indexes = BTreeMap::new();
        for (&attr, column) in &head.columns {
            let mut opened = Vec::new();
            for kind in &KINDS {
                let index = (kind.open)(&StoredColumn {
                    attr,
                    column,
                    head,
                    parts,
                    earlier: &opened,
                })?;
                opened.extend(index);
            }
            indexes.insert(attr, opened);
        }
        Ok(Self(indexes))
    }

    pub(super) fn get<T: SegmentIndex>(&self, attr: AttrId) -> Option<&T> {
        interface::find(self.0.get(&attr)?)
    }

    /// Compares the indexes of a new segment with its rows. Errors: `Internal`.
    pub(super) fn verify(
        &self,
        rows: SealedRows<'_>,
        file: &Bytes,
        text_sums: &TextSums,
    ) -> Result<()> {
        for (&attr, indexes) in &self.0 {
            let sealed = SealedColumn {
                attr,
                rows,
                file,
                text_sums,
                indexes,
            };
            indexes.iter().try_for_each(|index| index.verify(&sealed))?;
        }
        let has_text = |attr: &AttrId| self.get::<Arc<TextIndex>>(*attr).is_some();
        if !text_sums.keys().all(has_text) {
            return Err(mismatch("texts"));
        }
        Ok(())
    }

    pub(super) fn seldom_read_ranges(
        &self,
        is_covered: impl Fn(AttrId) -> bool,
    ) -> Vec<Range<u64>> {
        let mut ranges = Vec::new();
        for (&attr, indexes) in &self.0 {
            for index in indexes {
                ranges.extend(index.seldom_read_ranges(is_covered(attr)));
            }
        }
        ranges.sort_by_key(|range| range.start);
        ranges
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let indexes = self.0.values().flatten();
        indexes.map(|index| index.footer_bytes()).sum()
    }
}
