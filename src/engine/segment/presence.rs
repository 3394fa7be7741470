//! The parts of a segment that are cached, for cost estimates and plans. No I/O.

use std::ops::Range;
use std::sync::Arc;

use super::reader::{OpenSegment, SegmentReader};
use crate::format::segment::{Footer, Region};
use crate::types::AttrId;

/// Rows, clusters or blocks that are sampled from a region.
const SAMPLES_PER_REGION: u64 = 16;

/// A segment whose footer is in memory.
pub struct CachedSegment<'a> {
    reader: &'a SegmentReader,
    files: Arc<OpenSegment>,
}

impl SegmentReader {
    /// The segment as cached; `None` if its footer is not in memory.
    pub fn cached(&self) -> Option<CachedSegment<'_>> {
        Some(CachedSegment {
            reader: self,
            files: self.cache().decoded(self.path())?,
        })
    }

    /// Whether the footer is in the disk cache, as the data of earlier queries then is.
    pub fn is_on_disk(&self) -> bool {
        let segment = self.segment();
        self.cache().holds_source(
            self.cache().name_of(segment.index.hash),
            segment.footer.offset,
        )
    }
}

impl CachedSegment<'_> {
    /// The footer.
    pub fn footer(&self) -> &Footer {
        &self.files.footer
    }

    /// Whether the cache holds a range of the file that `region` lies in.
    pub fn holds(&self, region: Region, range: &Range<u64>) -> bool {
        let file = match region {
            Region::Column(_) => &self.files.parquet,
            _ => &self.files.index,
        };
        self.reader.cache().holds(file, range)
    }

    /// Whether the full vector of a row is resident or cached.
    pub fn holds_vector(&self, attr: AttrId, row: u32) -> bool {
        let pages = self.footer().vector_pages(attr);
        let range = pages.and_then(|pages| pages.range_of(row));
        range.is_some_and(|range| self.holds(Region::Column(Some(attr)), &range))
            || self.reader.resident_vectors(attr).is_some()
    }

    /// Estimates the share of a region that is resident, or cached in pieces, which [`Self::holds`] finds only by their bounds.
    pub fn share_in_pieces(&self, region: Region) -> f64 {
        let (reader, footer) = (self.reader, self.footer());
        let sample = |n_items: u64| {
            (0..SAMPLES_PER_REGION).map(move |sample_index| {
                (2 * sample_index + 1) * n_items / (2 * SAMPLES_PER_REGION)
            })
        };
        let rows = || {
            sample(footer.rows().into())
                .map(|row| row as u32)
                .collect::<Vec<u32>>()
        };
        let pieces: Vec<Range<u64>> = match region {
            Region::Ids if reader.resident_ids().is_some() => return 1.0,
            Region::Ids => footer
                .row_id_reads(&rows())
                .into_iter()
                .flatten()
                .map(|read| read.range)
                .collect(),
            Region::Centroids(attr) => {
                return f64::from(u8::from(reader.cached_clusters(attr).is_some()));
            }
            Region::ScanCodes(attr) | Region::RowCodes(attr) => {
                match reader.cached_clusters(attr) {
                    None => Vec::new(),
                    Some(_) if reader.resident_codes(attr).is_whole() => return 1.0,
                    Some(clusters) => {
                        let codes =
                            sample(clusters.clusters.len() as u64).map(|cluster| match region {
                                Region::ScanCodes(_) => clusters.scan_codes(cluster as usize),
                                _ => clusters.row_codes(cluster as usize),
                            });
                        codes.map(|codes| clusters.piece_of(&codes)).collect()
                    }
                }
            }
            Region::Signs(attr) => {
                let list = footer.sign_list(attr);
                let n_vectors = footer.vector_pages(attr).map_or(0, |pages| pages.values());
                sample(n_vectors.into())
                    .filter_map(|vector| Some(list?.piece(vector as usize / list?.piece_codes())))
                    .collect()
            }
            Region::Column(Some(attr)) | Region::Checksums(attr)
                if reader.resident_vectors(attr).is_some() =>
            {
                return 1.0;
            }
            Region::Column(Some(attr)) => {
                let pages = footer.vector_pages(attr);
                rows()
                    .into_iter()
                    .filter_map(|row| pages?.range_of(row))
                    .collect()
            }
            _ => Vec::new(),
        };
        pieces
            .iter()
            .filter(|piece| self.holds(region, piece))
            .count() as f64
            / pieces.len().max(1) as f64
    }

    /// The posting lists of the sorted `tokens` and `prefix`; `None` unless their dictionary blocks are in memory.
    pub fn posting_lists(
        &self,
        attr: AttrId,
        tokens: &[Box<str>],
        prefix: Option<&str>,
    ) -> Option<Vec<Range<u64>>> {
        let index = self.footer().text(attr)?;
        let piece = |range: Range<u64>| {
            Some((
                range.clone(),
                self.reader.cache().piece(&self.files.index, &range)?,
            ))
        };
        let blocks: Vec<_> = index
            .blocks(tokens, prefix)
            .into_iter()
            .map(piece)
            .collect::<Option<_>>()?;
        Some(index.find(tokens, prefix, &blocks).ok()?.lists())
    }
}

impl std::fmt::Debug for CachedSegment<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.reader.fmt(f)
    }
}
