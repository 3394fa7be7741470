//! The location of each kind of data in a segment's files, for cost estimates: exact from the footer, or approximate from the log.

use std::collections::BTreeMap;
use std::ops::Range;

use super::clusters::is_indexed;
use super::footer::Footer;
use super::region::Region;
use super::signs::has_sign_list;
use super::{indexes, metadata};
use crate::lsm::Segment;
use crate::types::{
    AttrId, AttributeSchema, AttributeType, Bound, DistanceMetric, IdKind, NamespaceSchema,
    ScalarType,
};
use crate::vector::ivf::cluster_count;
use crate::vector::leaves::{sign_centroid_bytes, sign_code_bytes};
use crate::vector::rabitq::{RowCodeBits, scan_bytes};

/// Rows of a Parquet row group.
const GROUP_ROWS: u64 = 131_072;
/// The share of a full-text attribute in the unexplained bytes of a file, relative to another string.
const TEXT_WEIGHT: f64 = 10.0;
/// The same of sparse vectors.
const SPARSE_WEIGHT: f64 = 3.0;
/// The size of the positions, relative to the rest of a text index.
const POSITIONS_SHARE: f64 = 0.5;
/// The share of that rest which the dictionary takes.
const DICTIONARY_SHARE: f64 = 0.2;

/// The byte ranges of a segment's regions. A column has one for each row group.
#[derive(Debug, Clone, Default)]
pub struct Layout(BTreeMap<Region, Vec<Range<u64>>>);

impl Layout {
    /// The ranges of a region; empty if the segment has none.
    pub fn ranges(&self, region: Region) -> &[Range<u64>] {
        self.0.get(&region).map_or(&[], Vec::as_slice)
    }

    /// The size of a region in bytes.
    pub fn bytes(&self, region: Region) -> u64 {
        self.ranges(region)
            .iter()
            .map(|range| range.end - range.start)
            .sum()
    }

    /// Reads the layout from a footer.
    pub fn of(footer: &Footer) -> Self {
        let parquet = footer.parquet().metadata();
        let columns = footer
            .columns()
            .iter()
            .map(|column| (Some(column.attr), column.root));
        let columns = columns
            .chain([(None, 0)])
            .map(|(attr, root)| (Region::Column(attr), metadata::chunks(parquet, root)));
        let mut regions: BTreeMap<Region, Vec<Range<u64>>> = columns.collect();
        for (name, (start, end)) in footer.sections() {
            let Some(region) = indexes::region_of(name) else {
                continue;
            };
            // The parts of an attribute's index are adjacent.
            let ranges = regions.entry(region).or_default();
            match ranges.first_mut() {
                None => ranges.push(*start..*end),
                Some(range) => *range = range.start.min(*start)..range.end.max(*end),
            }
        }
        Self(regions)
    }

    /// Approximates the layout from a segment's sizes and statistics. Types fix the size of vectors, codes and numbers; strings
    /// share the rest of each file.
    pub fn guess(segment: &Segment, schema: &NamespaceSchema) -> Self {
        let rows = segment.rows as f64;
        let id_bytes = match (schema.id_kind, &segment.stats.id_max) {
            (Some(IdKind::Uint) | None, _) => 8.0,
            (_, Bound::String(id)) => 4.0 + id.len() as f64,
            _ => 16.0,
        };
        let id_column = if schema.id_kind == Some(IdKind::Uuid) {
            16.0
        } else {
            id_bytes / 4.0
        };
        let mut columns = vec![(Region::Column(None), Size::Fixed(rows * id_column))];
        let mut sections = vec![(Region::Ids, Size::Fixed(rows * (id_bytes + 4.0)))];
        let is_stored = |attribute: &&AttributeSchema| {
            segment
                .texts
                .as_ref()
                .is_none_or(|texts| attribute.id < texts.before)
        };
        for attribute in schema.attributes.values().filter(is_stored) {
            let attr = attribute.id;
            let size = value_size(segment, attribute);
            columns.push((Region::Column(Some(attr)), size));
            match attribute.kind {
                AttributeType::Vector { dims, element } => sections.extend(vector_sections(
                    attr,
                    segment.rows,
                    dims as usize,
                    element.bytes(),
                )),
                AttributeType::Sparse | AttributeType::SparseF32 => {
                    sections.push((Region::Index(attr), size))
                }
                _ if attribute.filterable && !segment.unindexed.contains(&attr) => {
                    sections.push((Region::Index(attr), size))
                }
                _ => {}
            }
            if attribute.full_text.is_some() {
                sections.push((
                    Region::Positions(attr),
                    Size::Share(TEXT_WEIGHT * POSITIONS_SHARE),
                ));
                sections.push((
                    Region::Postings(attr),
                    Size::Share(TEXT_WEIGHT * (1.0 - DICTIONARY_SHARE)),
                ));
                sections.push((
                    Region::Terms(attr),
                    Size::Share(TEXT_WEIGHT * DICTIONARY_SHARE),
                ));
                sections.push((Region::Lengths(attr), Size::Fixed(rows)));
            }
        }
        columns.sort_by_key(|(region, _)| *region);
        sections.sort_by_key(|(region, _)| file_order(*region));
        let mut regions = BTreeMap::new();
        lay_out(
            &mut regions,
            &columns,
            segment.parquet.bytes,
            segment.rows.div_ceil(GROUP_ROWS),
        );
        lay_out(&mut regions, &sections, segment.footer.offset, 1);
        Self(regions)
    }
}

/// The expected size of a region.
#[derive(Debug, Clone, Copy)]
enum Size {
    Fixed(f64),
    /// A weight in the bytes that fixed regions leave.
    Share(f64),
}

fn value_size(segment: &Segment, attribute: &AttributeSchema) -> Size {
    let stats = segment.stats.attribute(attribute.id);
    let n_present = segment
        .rows
        .saturating_sub(stats.map_or(0, |stats| stats.nulls)) as f64;
    let packed_size = |n_values: f64| Size::Fixed(n_present * n_values.max(2.0).log2() / 8.0);
    if let Some(values) = stats.and_then(|stats| stats.values.as_ref()) {
        return packed_size(values.len() as f64);
    }
    match attribute.kind {
        AttributeType::Vector { dims, element } => {
            Size::Fixed(n_present * f64::from(dims) * element.bytes() as f64)
        }
        AttributeType::Scalar(ScalarType::Int | ScalarType::Uint | ScalarType::Datetime) => {
            packed_size(
                stats
                    .and_then(|stats| stats.numbers())
                    .map_or(f64::from(u32::MAX), |(min, max)| max - min),
            )
        }
        AttributeType::Scalar(ScalarType::Float) => Size::Fixed(n_present * 6.0),
        AttributeType::Scalar(ScalarType::Uuid) => Size::Fixed(n_present * 16.0),
        AttributeType::Scalar(ScalarType::Bool) => packed_size(2.0),
        AttributeType::Sparse | AttributeType::SparseF32 => Size::Share(SPARSE_WEIGHT),
        _ if attribute.filterable && attribute.full_text.is_none() => Size::Share(1.0),
        _ => Size::Share(TEXT_WEIGHT),
    }
}

fn vector_sections(
    attr: AttrId,
    rows: u64,
    dims: usize,
    element_bytes: usize,
) -> Vec<(Region, Size)> {
    let mut sections = vec![(Region::Checksums(attr), 4 * rows as usize)];
    if is_indexed(rows, dims * element_bytes) {
        let (rows, padded) = (rows as usize, dims.next_multiple_of(64));
        let n_clusters = cluster_count(rows);
        // The last block of a cluster is half empty on average.
        sections.push((
            Region::ScanCodes(attr),
            scan_bytes(rows + 32 * n_clusters, padded) + 4 * rows,
        ));
        sections.push((
            Region::RowCodes(attr),
            rows * RowCodeBits::Four.row_bytes(padded),
        ));
        if has_sign_list(rows as u64, padded) {
            let code_bytes = rows * sign_code_bytes(DistanceMetric::Cosine, padded);
            let centroid_bytes = n_clusters * sign_centroid_bytes(padded);
            sections.push((Region::Signs(attr), centroid_bytes + code_bytes));
        }
        sections.push((
            Region::Centroids(attr),
            n_clusters * (12 + 4 * padded) + 4 * dims,
        ));
    }
    sections
        .into_iter()
        .map(|(region, bytes)| (region, Size::Fixed(bytes as f64)))
        .collect()
}

/// The order in which `seal` writes the sections.
fn file_order(region: Region) -> (u8, Option<AttrId>) {
    match region {
        Region::Column(_) | Region::Ids => (0, None),
        Region::Checksums(attr)
        | Region::ScanCodes(attr)
        | Region::RowCodes(attr)
        | Region::Signs(attr) => (1, Some(attr)),
        Region::Positions(attr)
        | Region::Postings(attr)
        | Region::Terms(attr)
        | Region::Lengths(attr) => (2, Some(attr)),
        Region::Index(attr) => (3, Some(attr)),
        Region::Centroids(attr) => (4, Some(attr)),
    }
}

/// Lays regions out in order so that they fill a file of `n_groups` equal parts.
fn lay_out(
    regions: &mut BTreeMap<Region, Vec<Range<u64>>>,
    sizes: &[(Region, Size)],
    file_bytes: u64,
    n_groups: u64,
) {
    let (fixed, shares) = sizes
        .iter()
        .fold((0.0, 0.0), |(fixed, shares), (_, size)| match size {
            Size::Fixed(bytes) => (fixed + bytes, shares),
            Size::Share(weight) => (fixed, shares + weight),
        });
    let variable_bytes = (file_bytes as f64 - fixed).max(file_bytes as f64 / 100.0);
    let scale = file_bytes as f64
        / n_groups as f64
        / (fixed + if shares > 0.0 { variable_bytes } else { 0.0 });
    let mut start = 0;
    for (region, size) in (0..n_groups).flat_map(|_| sizes) {
        let bytes = match size {
            Size::Fixed(bytes) => *bytes,
            Size::Share(weight) => variable_bytes * weight / shares,
        };
        let end = (start + (bytes * scale) as u64).min(file_bytes);
        regions.entry(*region).or_default().push(start..end);
        start = end;
    }
}
