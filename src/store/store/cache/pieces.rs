//! Pieces: ranges that are always read as a unit, cached contiguously so that searches need not concatenate blocks.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use futures::future::{join_all, try_join};

use super::coalesce::RequestLimits;
use super::{Admission, BlockCache, CachedFile, Part, PartKey, assemble, fetch};
use crate::boxed;
use crate::error::{Error, Fact, Result};
use crate::store::count;

/// Pieces extracted concurrently. There may be thousands, each reading whole blocks from disk.
const EXTRACT_CONCURRENCY: usize = 32;

/// A piece with a checksum of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SummedPiece {
    /// The bytes in the file; not empty.
    pub range: Range<u64>,
    /// The crc32c of those bytes.
    pub checksum: u32,
}

impl BlockCache {
    /// Reads ascending pieces of a file that needs no block checksums. Pieces at most `gap_bytes` apart share a request. Fetched
    /// pieces are cached on disk, and with [`Admission::Keep`] in memory.
    ///
    /// Errors: `Corrupted` if a piece fails its checksum twice; otherwise as [`BlockCache::read`]. Cancel safe.
    pub async fn read_summed(
        &self,
        file: &CachedFile,
        summed_pieces: &[SummedPiece],
        gap_bytes: u64,
        admission: Admission,
    ) -> Result<Vec<Bytes>> {
        let ranges: Vec<Range<u64>> = summed_pieces
            .iter()
            .map(|piece| piece.range.clone())
            .collect();
        let (mut pieces, misses) = self.cached_pieces(file, &ranges).await;
        let n_hits = pieces.len() - misses.len();
        self.0.metrics.observe_read(n_hits, 0, misses.len());
        let missing_ranges: Vec<Range<u64>> =
            misses.iter().map(|index| ranges[*index].clone()).collect();
        let limits = RequestLimits {
            gap_bytes,
            ..RequestLimits::CACHE
        };
        let fetched = fetch::scattered_ranges(&self.0, file, &missing_ranges, limits).await?;
        for (index, mut piece) in misses.into_iter().zip(fetched.pieces) {
            if crc32c::crc32c(&piece) != summed_pieces[index].checksum {
                piece = self.refetch(file, &summed_pieces[index]).await?;
            }
            let key = key(file, &ranges[index]);
            pieces[index] = Some(match admission {
                Admission::Keep if fetched.is_in_page_cache => self.cache_piece(file, key, piece),
                Admission::Keep => self.cache_copy(file, key, &piece),
                Admission::Bypass => {
                    self.0.disk.put_of(file, key, &piece);
                    piece
                }
            });
        }
        self.observe_used_bytes();
        Ok(pieces.into_iter().flatten().collect())
    }

    /// Fetches ascending ranges without verifying or caching them: for checksums, whose damage shows when they are compared.
    ///
    /// Errors: `Unavailable`, as [`BlockCache::read`]. Cancel safe.
    pub async fn read_unverified(
        &self,
        file: &CachedFile,
        ranges: &[Range<u64>],
        gap_bytes: u64,
    ) -> Result<Vec<Bytes>> {
        let limits = RequestLimits {
            gap_bytes,
            ..RequestLimits::CACHE
        };
        Ok(fetch::scattered_ranges(&self.0, file, ranges, limits)
            .await?
            .pieces)
    }

    /// Reads a piece that failed its checksum again, since corruption may happen in transit.
    #[boxed]
    async fn refetch(&self, file: &CachedFile, piece: &SummedPiece) -> Result<Bytes> {
        self.0.metrics.refetched_blocks_total.inc();
        let range = std::slice::from_ref(&piece.range);
        let bytes = fetch::ranges(&self.0, file, range).await?;
        let bytes = bytes.into_iter().next().unwrap_or_default();
        let checksum = crc32c::crc32c(&bytes);
        if checksum == piece.checksum {
            return Ok(bytes);
        }
        self.0.metrics.corrupt_blocks_total.inc();
        let [expected, found] = [piece.checksum, checksum].map(|sum| format!("crc32c {sum:08x}"));
        Err(Error::corrupted(format!(
            "object `{}` is damaged at offset {}: expected {expected}, found {found}",
            file.path, piece.range.start
        ))
        .with_fact(Fact::Object(file.path.to_string()))
        .with_fact(Fact::Offset(piece.range.start))
        .with_fact(Fact::Expected(expected))
        .with_fact(Fact::Found(found)))
    }

    /// Fetches and verifies ranges like [`BlockCache::read`], but [`Admission::Keep`] caches the ranges instead of their blocks.
    ///
    /// Errors and cancel safety: as [`BlockCache::read`].
    pub async fn read_pieces(
        &self,
        file: &CachedFile,
        ranges: &[Range<u64>],
        admission: Admission,
    ) -> Result<Vec<Bytes>> {
        let (mut pieces, missing_indexes) = self.cached_pieces(file, ranges).await;
        if missing_indexes.is_empty() {
            self.0.metrics.observe_read(ranges.len(), 0, 0);
        } else {
            let missing_ranges: Vec<Range<u64>> = missing_indexes
                .iter()
                .map(|index| ranges[*index].clone())
                .collect();
            let fetched_pieces = self.read_uncached(file, &missing_ranges).await?;
            for (index, piece) in missing_indexes.into_iter().zip(fetched_pieces) {
                pieces[index] = Some(match admission {
                    Admission::Keep => self.cache_copy(file, key(file, &ranges[index]), &piece),
                    Admission::Bypass => piece,
                });
            }
            self.observe_used_bytes();
        }
        Ok(pieces.into_iter().flatten().collect())
    }

    /// Reads ranges without caching their blocks.
    #[boxed]
    async fn read_uncached(&self, file: &CachedFile, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        self.read(file, ranges, Admission::Bypass).await
    }

    /// Reads and caches ascending ranges that have their own checksums. Fetches only them, and gaps of up to `gap_bytes`.
    /// Ranges that the page cache holds evict nothing from memory: few are read twice, and caching one costs more than reading it.
    ///
    /// `sums` returns the crc32c of the uncached ranges, given their indexes in `ranges`, and runs concurrently with
    /// the fetch. A mismatch falls back to [`BlockCache::read`], which detects corruption.
    ///
    /// Errors: those of [`BlockCache::read`] and `sums`. Cancel safe.
    pub async fn read_checksummed<F>(
        &self,
        file: &CachedFile,
        ranges: &[Range<u64>],
        gap_bytes: u64,
        sums: impl FnOnce(Vec<usize>) -> F,
    ) -> Result<Vec<Bytes>>
    where
        F: Future<Output = Result<Vec<u32>>>,
    {
        let (mut pieces, mut missing_indexes) = self.cached_pieces(file, ranges).await;
        let is_in_blocks = |index: &usize| self.may_hold_first_block(file, &ranges[*index]);
        let in_blocks: Vec<usize> = missing_indexes
            .iter()
            .copied()
            .filter(is_in_blocks)
            .collect();
        for indexes in in_blocks.chunks(EXTRACT_CONCURRENCY) {
            let extractions = indexes
                .iter()
                .map(|index| self.extract_cached(file, &ranges[*index]));
            for (index, piece) in indexes.iter().zip(join_all(extractions).await) {
                pieces[*index] = piece;
            }
        }
        missing_indexes.retain(|index| pieces[*index].is_none());
        let n_hits = pieces.len() - missing_indexes.len();
        self.0
            .metrics
            .observe_read(n_hits, 0, missing_indexes.len());
        if !missing_indexes.is_empty() {
            let missing_ranges: Vec<Range<u64>> = missing_indexes
                .iter()
                .map(|index| ranges[*index].clone())
                .collect();
            let limits = RequestLimits {
                gap_bytes,
                ..RequestLimits::CACHE
            };
            let requests = fetch::scattered_ranges(&self.0, file, &missing_ranges, limits);
            let (sums, fetched) = try_join(sums(missing_indexes.clone()), requests).await?;
            let mut sums = sums.into_iter();
            let should_cache = !(fetched.is_in_page_cache && self.0.memory.is_nearly_full());
            for (index, mut piece) in missing_indexes.into_iter().zip(fetched.pieces) {
                if sums.next() != Some(crc32c::crc32c(&piece)) {
                    let range = std::slice::from_ref(&ranges[index]);
                    let fetched_pieces = self.read_uncached(file, range).await?;
                    piece = fetched_pieces.into_iter().next().unwrap_or_default();
                }
                match should_cache {
                    true => piece = self.cache_copy(file, key(file, &ranges[index]), &piece),
                    false => self.0.disk.put_of(file, key(file, &ranges[index]), &piece),
                }
                pieces[index] = Some(piece);
            }
            if should_cache {
                self.observe_used_bytes();
            }
        }
        Ok(pieces.into_iter().flatten().collect())
    }

    /// Returns the pieces cached in memory or on disk, and the indexes of the misses.
    async fn cached_pieces(
        &self,
        file: &CachedFile,
        ranges: &[Range<u64>],
    ) -> (Vec<Option<Bytes>>, Vec<usize>) {
        let keys: Vec<PartKey> = ranges.iter().map(|range| key(file, range)).collect();
        let mut pieces: Vec<_> = keys.iter().map(|key| self.0.memory.get(key)).collect();
        count::record_memory_hit(pieces.iter().flatten().map(Bytes::len).sum());
        let mut missing_indexes = missing_indexes(&pieces);
        if !missing_indexes.is_empty() {
            let keys: Vec<PartKey> = missing_indexes.iter().map(|index| keys[*index]).collect();
            let disk_pieces = self.0.disk.get_all(&keys).await;
            for ((index, key), piece) in missing_indexes.iter().zip(keys).zip(disk_pieces) {
                if let Some(piece) = &piece {
                    self.0.memory.insert(key, piece.clone());
                }
                pieces[*index] = piece;
            }
            missing_indexes.retain(|index| pieces[*index].is_none());
        }
        (pieces, missing_indexes)
    }

    /// Whether [`Self::extract_cached`] is worth trying.
    fn may_hold_first_block(&self, file: &CachedFile, range: &Range<u64>) -> bool {
        let key = file.key(assemble::block_range(range).start);
        self.0.memory.contains(&key) || self.0.disk.may_have(&key)
    }

    /// Extracts a piece from blocks cached in memory or on disk.
    async fn extract_cached(&self, file: &CachedFile, range: &Range<u64>) -> Option<Bytes> {
        assemble::check_range(file, range).ok()?;
        let mut blocks = BTreeMap::new();
        for block_number in assemble::block_range(range) {
            let key = file.key(block_number);
            let block = match self.0.memory.get(&key) {
                Some(block) => {
                    count::record_memory_hit(block.len());
                    block
                }
                None => self.0.disk.get_all(&[key]).await.pop()??,
            };
            blocks.insert(block_number, block);
        }
        assemble::cut(file, std::slice::from_ref(range), &blocks)
            .ok()?
            .pop()
    }

    /// Caches a copy of a piece that may be a slice of a larger buffer.
    fn cache_copy(&self, file: &CachedFile, key: PartKey, piece: &[u8]) -> Bytes {
        self.cache_piece(file, key, Bytes::copy_from_slice(piece))
    }

    fn cache_piece(&self, file: &CachedFile, key: PartKey, piece: Bytes) -> Bytes {
        self.0.disk.put_of(file, key, &piece);
        self.0.memory.insert(key, piece.clone());
        piece
    }

    /// Updates the gauge, which locks every shard.
    pub(super) fn observe_used_bytes(&self) {
        let used_bytes = self.0.memory.used_bytes();
        self.0.metrics.used_bytes.set(used_bytes as i64);
    }
}

fn key(file: &CachedFile, range: &Range<u64>) -> PartKey {
    PartKey {
        hash: file.hash,
        part: Part::Piece(range.start),
    }
}

/// Returns the indexes of the misses.
fn missing_indexes(pieces: &[Option<Bytes>]) -> Vec<usize> {
    let indexes = pieces.iter().zip(0..);
    indexes
        .filter(|(piece, _)| piece.is_none())
        .map(|(_, index)| index)
        .collect()
}
