//! Pieces: ranges that are always read as a unit, cached contiguously so that searches need not concatenate blocks.

use std::ops::Range;

use bytes::Bytes;
use futures::future::try_join;

use super::{Admission, BlockCache, CachedFile, Part, PartKey, ReadRule, assemble, fetch};
use crate::boxed;
use crate::error::{Error, ErrorKind, Fact, Result};
use crate::store::count;

/// Pieces that are cut from their blocks at a time. There may be thousands, each reading whole blocks from disk.
const CUT_PIECES_MAX: usize = 128;
/// The requests to a file after which its checksums are read in whole blocks, which only pay once more searches follow.
const EARLY_REQUESTS_MAX: u64 = 16;

/// A piece with a checksum of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SummedPiece {
    /// The bytes in the file; not empty.
    pub range: Range<u64>,
    /// The crc32c of those bytes.
    pub checksum: u32,
}

impl BlockCache {
    /// Reads ascending pieces of a file that needs no block checksums, by [`Self::rule`] or a rule derived from that.
    ///
    /// Errors: `Corrupted` if a piece fails its checksum twice; otherwise as [`BlockCache::read`]. Cancel safe.
    pub async fn read_summed(
        &self,
        rule: ReadRule,
        file: &CachedFile,
        summed_pieces: &[SummedPiece],
        admission: Admission,
    ) -> Result<Vec<Bytes>> {
        let n_clearings = *self.0.n_clearings.read();
        let ranges: Vec<Range<u64>> = summed_pieces
            .iter()
            .map(|piece| piece.range.clone())
            .collect();
        let (mut pieces, mut misses) = self.cached_pieces(file, &ranges).await;
        let n_hits = pieces.len() - misses.len();
        let block_admission = admission.min(Admission::Spare);
        for (index, piece) in self
            .cut_from_blocks(rule, file, &ranges, &misses, block_admission)
            .await?
        {
            // The blocks are unverified, so a piece that fails is fetched by itself.
            if crc32c::crc32c(&piece) == summed_pieces[index].checksum {
                if admission == Admission::Keep {
                    self.keep_in_memory(key(file, &ranges[index]), &piece, n_clearings);
                }
                pieces[index] = Some(piece);
            }
        }
        misses.retain(|index| pieces[*index].is_none());
        self.0.metrics.observe_read(n_hits, 0, misses.len());
        let missing_ranges = select(&ranges, &misses);
        let gap_bytes = rule.gap_bytes(file.bytes);
        let fetched =
            fetch::scattered_ranges(&self.0, file, &missing_ranges, gap_bytes, admission).await?;
        for (index, mut piece) in misses.into_iter().zip(fetched.pieces) {
            if crc32c::crc32c(&piece) != summed_pieces[index].checksum {
                piece = self.refetch(file, &summed_pieces[index]).await?;
            }
            if admission != Admission::Bypass && !fetched.is_in_page_cache {
                piece = Bytes::copy_from_slice(&piece);
            }
            self.admit(file, &ranges[index], &piece, admission, n_clearings);
            pieces[index] = Some(piece);
        }
        self.observe_used_bytes();
        Ok(pieces.into_iter().flatten().collect())
    }

    /// Reads ascending checksums, whose damage shows when they are compared. The first reads of a remote file fetch just these,
    /// unverified and uncached.
    ///
    /// Errors and cancel safety: as [`BlockCache::read`].
    pub async fn read_checksums(
        &self,
        file: &CachedFile,
        ranges: &[Range<u64>],
    ) -> Result<Vec<Bytes>> {
        let rule = self.0.rule;
        let is_early = rule.is_priced()
            && !rule.is_small(file.bytes)
            && self.0.rents.lock().n_requests(file.hash) < EARLY_REQUESTS_MAX
            && !ranges.iter().any(|range| self.holds(file, range));
        if !is_early {
            return self.read(file, ranges, Admission::Keep).await;
        }
        let gap_bytes = rule.narrow_gap_bytes();
        let fetched = fetch::scattered_ranges(&self.0, file, ranges, gap_bytes, Admission::Spare);
        Ok(fetched.await?.pieces)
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

    /// Fetches and verifies ranges like [`BlockCache::read`], but memory keeps the ranges instead of their blocks.
    ///
    /// Errors and cancel safety: as [`BlockCache::read`].
    pub async fn read_pieces(
        &self,
        file: &CachedFile,
        ranges: &[Range<u64>],
    ) -> Result<Vec<Bytes>> {
        let n_clearings = *self.0.n_clearings.read();
        let (mut pieces, misses) = self.cached_pieces(file, ranges).await;
        if misses.is_empty() {
            self.0.metrics.observe_read(ranges.len(), 0, 0);
        } else {
            let fetched_pieces = self.read_spare(file, &select(ranges, &misses)).await?;
            for (index, piece) in misses.into_iter().zip(fetched_pieces) {
                let key = key(file, &ranges[index]);
                pieces[index] = Some(self.keep_in_memory(key, &piece, n_clearings));
            }
            self.observe_used_bytes();
        }
        Ok(pieces.into_iter().flatten().collect())
    }

    /// Reads ranges whose blocks evict nothing from memory.
    #[boxed]
    async fn read_spare(&self, file: &CachedFile, ranges: &[Range<u64>]) -> Result<Vec<Bytes>> {
        self.read(file, ranges, Admission::Spare).await
    }

    /// Reads and caches ascending ranges that have their own checksums, and so need not be fetched in whole blocks.
    /// Ranges that the page cache holds evict nothing from memory: few are read twice, and caching one costs more than reading it.
    ///
    /// `gap_bytes` comes from the [`rule`](Self::rule). `sums` returns the crc32c of the uncached ranges, given their indexes in `ranges`, and runs concurrently with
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
        let n_clearings = *self.0.n_clearings.read();
        let (mut pieces, mut misses) = self.cached_pieces(file, ranges).await;
        let n_hits = pieces.len() - misses.len();
        if !misses.is_empty() {
            let cut_pieces = self.cut_and_keep(file, ranges, &misses, n_clearings);
            for (index, piece) in cut_pieces.await? {
                pieces[index] = Some(piece);
            }
            misses.retain(|index| pieces[*index].is_none());
        }
        self.0.metrics.observe_read(n_hits, 0, misses.len());
        if !misses.is_empty() {
            let missing_ranges = select(ranges, &misses);
            let requests =
                fetch::scattered_ranges(&self.0, file, &missing_ranges, gap_bytes, Admission::Keep);
            let (sums, fetched) = try_join(sums(misses.clone()), requests).await?;
            let mut sums = sums.into_iter();
            let admission = if fetched.is_in_page_cache && self.0.memory.is_nearly_full() {
                Admission::Spare
            } else {
                Admission::Keep
            };
            for (index, mut piece) in misses.into_iter().zip(fetched.pieces) {
                if sums.next() != Some(crc32c::crc32c(&piece)) {
                    let range = std::slice::from_ref(&ranges[index]);
                    let fetched_pieces = self.read_spare(file, range).await?;
                    piece = fetched_pieces.into_iter().next().unwrap_or_default();
                }
                if admission == Admission::Keep {
                    piece = Bytes::copy_from_slice(&piece);
                }
                self.admit(file, &ranges[index], &piece, admission, n_clearings);
                pieces[index] = Some(piece);
            }
            if admission == Admission::Keep {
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

    /// Like [`Self::cut_from_blocks`]. Memory keeps the blocks from the disk while it has room, and otherwise just the pieces.
    #[boxed]
    async fn cut_and_keep(
        &self,
        file: &CachedFile,
        ranges: &[Range<u64>],
        indexes: &[usize],
        n_clearings: u64,
    ) -> Result<Vec<(usize, Bytes)>> {
        let admission = if self.0.memory.is_nearly_full() {
            Admission::Spare
        } else {
            Admission::Keep
        };
        let pieces = self.cut_from_blocks(self.0.rule, file, ranges, indexes, admission);
        let pieces = pieces.await?;
        for (index, piece) in &pieces {
            let first_block = assemble::block_range(&ranges[*index]).start;
            if !self.0.memory.contains(&file.key(first_block)) {
                self.keep_in_memory(key(file, &ranges[*index]), piece, n_clearings);
            }
        }
        Ok(pieces)
    }

    /// Reads the ranges at `indexes` that lie in cached blocks, or in a file that is wanted whole. Leaves out what damage keeps from
    /// being read so, since a piece may be intact in a damaged block. Errors: `Unavailable`.
    async fn cut_from_blocks(
        &self,
        rule: ReadRule,
        file: &CachedFile,
        ranges: &[Range<u64>],
        indexes: &[usize],
        admission: Admission,
    ) -> Result<Vec<(usize, Bytes)>> {
        let is_wanted_whole = rule.is_small(file.bytes)
            || (admission != Admission::Bypass && self.0.is_claimed(file));
        let is_in_blocks = |index: &usize| {
            let range = &ranges[*index];
            is_wanted_whole
                || (assemble::check_range(file, range).is_ok()
                    && assemble::block_range(range).all(|block| self.0.holds(&file.key(block))))
        };
        let indexes: Vec<usize> = indexes.iter().copied().filter(is_in_blocks).collect();
        let mut pieces = Vec::with_capacity(indexes.len());
        for indexes in indexes.chunks(CUT_PIECES_MAX) {
            match Box::pin(self.read(file, &select(ranges, indexes), admission)).await {
                Ok(cut_pieces) => pieces.extend(indexes.iter().copied().zip(cut_pieces)),
                Err(error) if error.kind() == ErrorKind::Unavailable => return Err(error),
                Err(_) => {}
            }
        }
        Ok(pieces)
    }

    /// Caches a fetched piece that has an allocation of its own, unless the cache was emptied since its read began.
    pub(super) fn admit(
        &self,
        file: &CachedFile,
        range: &Range<u64>,
        piece: &Bytes,
        admission: Admission,
        n_clearings: u64,
    ) {
        let clearing_lock = self.0.n_clearings.read();
        if admission == Admission::Bypass || *clearing_lock != n_clearings {
            return;
        }
        self.0.disk.put_of(file, key(file, range), piece);
        if self.0.admits_to_memory(file, admission, piece.len() as u64) {
            self.0.memory.insert(key(file, range), piece.clone());
        }
    }

    /// Like [`Self::admit`], for a piece that was cut from cached blocks, which the disk need not hold twice. Returns the copy.
    fn keep_in_memory(&self, key: PartKey, piece: &[u8], n_clearings: u64) -> Bytes {
        let copy = Bytes::copy_from_slice(piece);
        let clearing_lock = self.0.n_clearings.read();
        if *clearing_lock == n_clearings {
            self.0.memory.insert(key, copy.clone());
        }
        copy
    }

    /// Updates the gauge, which locks every shard.
    pub(super) fn observe_used_bytes(&self) {
        let used_bytes = self.0.memory.used_bytes();
        self.0.metrics.used_bytes.set(used_bytes as i64);
    }
}

pub(super) fn key(file: &CachedFile, range: &Range<u64>) -> PartKey {
    PartKey {
        hash: file.hash,
        part: Part::Piece(range.start),
    }
}

fn select(ranges: &[Range<u64>], indexes: &[usize]) -> Vec<Range<u64>> {
    indexes.iter().map(|index| ranges[*index].clone()).collect()
}

/// Returns the indexes of the misses.
fn missing_indexes(pieces: &[Option<Bytes>]) -> Vec<usize> {
    let indexes = pieces.iter().zip(0..);
    indexes
        .filter(|(piece, _)| piece.is_none())
        .map(|(_, index)| index)
        .collect()
}
