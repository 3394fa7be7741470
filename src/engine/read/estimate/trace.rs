//! Turns the modelled reads of one segment into store requests, as the cache would: whole blocks, coalesced, less those it holds.

use std::collections::BTreeSet;
use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::format::segment::{Layout, Region};
use crate::namespace::Prefetch;
use crate::segment::{CachedSegment, SegmentReader};
use crate::types::NamespaceSchema;
use crate::types::limits::FILE_BLOCK_BYTES;

/// Except for single vectors, reads of a larger file are joined as in a file of this size, across wide gaps. With the narrow gaps of a
/// large file, the estimate for a sparse query was three times its real requests.
const MEDIUM_FILE_BYTES: u64 = 16 << 20;

/// A step of a query that waits for the one before. Each with a request is a wave.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    Footer,
    Directory,
    Lists,
    Residual,
    Ranking,
    Candidates,
    Attributes,
}

/// The unit in which ranges are fetched and cached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    /// Whole blocks, which later reads share.
    Blocks,
    /// Whole blocks, of which only the range is kept.
    Pieces,
    /// The range itself.
    Bytes,
}

/// A range of a region.
pub(super) type Read = (Region, Range<u64>);

/// The requests that a query makes to one segment.
pub(super) struct Trace<'a> {
    pub(super) reader: &'a SegmentReader,
    pub(super) layout: Layout,
    /// The segment's metadata, if it is in memory.
    pub(super) metadata: Option<CachedSegment<'a>>,
    is_cold: bool,
    is_on_disk: bool,
    /// Bytes that come with the footer, until it is read.
    lead: Option<u64>,
    /// Blocks that earlier reads have brought in: whether of the documents, and the number.
    blocks: BTreeSet<(bool, u64)>,
    pieces: BTreeSet<(Region, u64)>,
    pub(super) stages: BTreeSet<Stage>,
    pub(super) requests: u64,
    pub(super) bytes: u64,
}

/// A number from 0 to 1 that depends only on the arguments.
pub(super) fn draw(key: &[u8], draw_index: u64) -> f64 {
    (xxh3_64_with_seed(key, draw_index) >> 11) as f64 / (1_u64 << 53) as f64
}

impl<'a> Trace<'a> {
    /// Starts a trace; with `is_cold`, the cache counts as empty.
    pub(super) fn new(
        reader: &'a SegmentReader,
        schema: &NamespaceSchema,
        prefetch: &Prefetch,
        is_remote: bool,
        is_cold: bool,
    ) -> Self {
        let (segment, metadata) = (reader.segment(), reader.cached());
        let is_on_disk = !is_cold && metadata.is_none() && reader.is_on_disk();
        let needs_footer = is_cold || (metadata.is_none() && !is_on_disk);
        let lead = if is_cold {
            prefetch.lead(segment, reader.cache().rule())
        } else {
            reader.lead_bytes(segment.footer.lead)
        };
        let mut trace = Self {
            reader,
            layout: metadata.as_ref().map_or_else(
                || Layout::guess(segment, schema),
                |metadata| Layout::of(metadata.footer()),
            ),
            metadata,
            is_cold,
            is_on_disk,
            lead: needs_footer.then_some(lead),
            blocks: BTreeSet::new(),
            pieces: BTreeSet::new(),
            stages: BTreeSet::new(),
            requests: 0,
            bytes: 0,
        };
        // Opening a remote namespace prefetches the footers of pruned segments too.
        if is_cold && is_remote {
            trace.open();
        }
        trace
    }

    /// Whether the cache counts.
    pub(super) fn is_warm(&self) -> bool {
        !self.is_cold
    }

    /// Reads the footer, unless it is at hand.
    fn open(&mut self) {
        let Some(lead) = self.lead.take() else { return };
        let footer = self.reader.segment().footer;
        self.count(Stage::Footer, lead + footer.bytes);
        let blocks = (footer.offset - lead).div_ceil(FILE_BLOCK_BYTES)
            ..footer.offset.div_ceil(FILE_BLOCK_BYTES);
        self.blocks
            .extend(blocks.filter(|_| lead > 0).map(|block| (false, block)));
    }

    /// The ranges of a whole region.
    pub(super) fn region_reads(&self, region: Region) -> Vec<Read> {
        self.layout
            .ranges(region)
            .iter()
            .map(|range| (region, range.clone()))
            .collect()
    }

    /// The range of `n_bytes` at `position`, from 0 to 1, in a region.
    pub(super) fn read_at(&self, region: Region, position: f64, n_bytes: f64) -> Option<Read> {
        let ranges = self.layout.ranges(region);
        let scaled_position = position * ranges.len() as f64;
        let range = ranges.get(scaled_position as usize)?;
        let n_bytes = (n_bytes.ceil() as u64).clamp(1, (range.end - range.start).max(1));
        // Pieces tile their region.
        let n_pieces = ((range.end - range.start) / n_bytes).max(1);
        let start = range.start + n_bytes * (scaled_position.fract() * n_pieces as f64) as u64;
        Some((region, start..start + n_bytes))
    }

    /// Makes the requests for ranges of one file that are read together.
    pub(super) fn read(&mut self, stage: Stage, unit: Unit, mut reads: Vec<Read>) {
        self.open();
        reads.retain(|(region, range)| {
            !range.is_empty()
                && (unit == Unit::Blocks || self.pieces.insert((*region, range.start)))
        });
        reads.sort_unstable_by_key(|(_, range)| range.start);
        let cached_segment = self.metadata.as_ref().filter(|_| !self.is_cold);
        let mut absent_ranges: Vec<Range<u64>> = Vec::new();
        for same_region in reads
            .chunk_by(|a, b| a.0 == b.0)
            .filter(|_| !self.is_on_disk)
        {
            let region = same_region[0].0;
            let is_documents = matches!(region, Region::Column(_));
            let in_pieces = cached_segment
                .filter(|_| unit != Unit::Blocks)
                .map_or(0.0, |cached_segment| cached_segment.share_in_pieces(region));
            for (_, range) in same_region {
                let is_cached = |range: &Range<u64>| {
                    cached_segment.is_some_and(|cached_segment| cached_segment.holds(region, range))
                };
                if unit != Unit::Blocks
                    && (is_cached(range) || draw(b"piece", range.start) < in_pieces)
                {
                    continue;
                }
                let blocks = range.start / FILE_BLOCK_BYTES..range.end.div_ceil(FILE_BLOCK_BYTES);
                let file_bytes = self.file_bytes(is_documents);
                for block in blocks {
                    let block_range =
                        block * FILE_BLOCK_BYTES..((block + 1) * FILE_BLOCK_BYTES).min(file_bytes);
                    let is_first_read = match unit {
                        Unit::Blocks => self.blocks.insert((is_documents, block)),
                        Unit::Pieces | Unit::Bytes => !self.blocks.contains(&(is_documents, block)),
                    };
                    // The last byte tells a block from a piece that starts with it.
                    if is_first_read
                        && !block_range.is_empty()
                        && !is_cached(&(block_range.end - 1..block_range.end))
                    {
                        absent_ranges.push(if unit == Unit::Bytes {
                            block_range.start.max(range.start)..block_range.end.min(range.end)
                        } else {
                            block_range
                        });
                    }
                }
            }
        }
        absent_ranges.sort_unstable_by_key(|range| range.start);
        absent_ranges.dedup_by_key(|range| range.start);
        let is_in_documents = matches!(reads.first(), Some((Region::Column(_), _)));
        let file_bytes = self.file_bytes(is_in_documents);
        let rule = self.reader.cache().rule();
        if rule.is_small(file_bytes) && !absent_ranges.is_empty() {
            let blocks = 0..file_bytes.div_ceil(FILE_BLOCK_BYTES);
            self.blocks
                .extend(blocks.map(|block| (is_in_documents, block)));
            return self.count(stage, file_bytes);
        }
        let file_bytes = if unit == Unit::Bytes && is_in_documents {
            file_bytes
        } else {
            file_bytes.min(MEDIUM_FILE_BYTES)
        };
        for request in rule.requests(file_bytes, &absent_ranges) {
            self.count(
                stage,
                absent_ranges[request.end - 1]
                    .end
                    .saturating_sub(absent_ranges[request.start].start),
            );
        }
    }

    fn file_bytes(&self, is_documents: bool) -> u64 {
        let segment = self.reader.segment();
        if is_documents {
            segment.parquet.bytes
        } else {
            segment.footer.offset
        }
    }

    fn count(&mut self, stage: Stage, n_bytes: u64) {
        self.stages.insert(stage);
        self.requests += 1;
        self.bytes += n_bytes;
    }
}
