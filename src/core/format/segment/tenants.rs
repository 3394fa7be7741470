//! The codes of a vector attribute in the order of the tenants, so that a tenant's search reads only its own.
//!
//! Format: `docs/format/vectors.md`.

use std::ops::Range;

use arrow_array::RecordBatch;

use super::clusters::{SEED, Vectors};
use super::space::{decode_space, encode_space};
use crate::error::Result;
use crate::format::frame::{Cursor, corrupt};
use crate::index::tenants::{Tenants, key_of};
use crate::rows;
use crate::types::{AttrId, DistanceMetric};
use crate::vector::ivf::build;
use crate::vector::leaves::{append_blocks, listed_block_bytes};
use crate::vector::rabitq::{BLOCK_ROWS, Space};

/// A tenant with this many rows gets blocks of its own, in which similar rows lie together. Smaller ones share theirs.
const OWN_BLOCKS_ROWS_MIN: usize = 2 * BLOCK_ROWS;
/// The most components that are ordered at once.
const ORDERED_COMPONENTS_MAX: usize = 4 << 20;
/// The bytes of blocks that are read and cached together.
const PIECE_BYTES: usize = 64 << 10;

/// Consecutive blocks, and the first and the last key in them.
#[derive(Debug, Clone)]
struct Run {
    keys: [u32; 2],
    blocks: Range<u32>,
}

/// The directory of those codes in one segment.
#[derive(Debug)]
pub struct TenantCodes {
    tenant: AttrId,
    /// The space of the codes.
    pub space: Space,
    /// Under dot product, the norm that queries are scaled to; otherwise 0.
    pub query_norm: f32,
    runs: Vec<Run>,
    section: Range<u64>,
}

/// A range of the index file that is read as a unit, and the bytes in it that a search needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TenantPiece {
    /// The bytes to fetch.
    pub range: Range<u64>,
    /// Whole blocks among them.
    pub blocks: Range<usize>,
}

impl TenantCodes {
    /// The pieces that hold the rows of some tenants, ascending; `None` if the codes are ordered by another attribute.
    pub fn pieces(&self, tenants: &Tenants) -> Option<Vec<TenantPiece>> {
        let block_bytes = listed_block_bytes(&self.space);
        let (piece_blocks, mut pieces) =
            (PIECE_BYTES.div_ceil(block_bytes), Vec::<TenantPiece>::new());
        let mut n_passed = 0;
        for key in &tenants.keys {
            let start = n_passed.max(self.runs.partition_point(|run| run.keys[1] < *key));
            n_passed = start.max(self.runs.partition_point(|run| run.keys[0] <= *key));
            for block in self
                .runs
                .get(start..n_passed)?
                .iter()
                .flat_map(|run| run.blocks.clone())
            {
                let (piece, position) =
                    (block as usize / piece_blocks, block as usize % piece_blocks);
                let offset =
                    |piece: usize| self.section.start + (piece * piece_blocks * block_bytes) as u64;
                let blocks = position * block_bytes..(position + 1) * block_bytes;
                match pieces.last_mut() {
                    Some(last) if last.range.start == offset(piece) => last.blocks.end = blocks.end,
                    _ => pieces.push(TenantPiece {
                        range: offset(piece)..offset(piece + 1).min(self.section.end),
                        blocks,
                    }),
                }
            }
        }
        (self.tenant == tenants.attr).then_some(pieces)
    }

    /// Decodes the directory of the blocks in `section`. Errors: `Corrupted` naming `key`.
    pub(super) fn decode(key: &str, dims: u32, section: Range<u64>, bytes: &[u8]) -> Result<Self> {
        let mut cursor = Cursor::new(key, bytes);
        let tenant = AttrId(cursor.u32()?);
        let (space, query_norm) = decode_space(&mut cursor, dims)?;
        let (mut runs, mut n_blocks, mut last_key) = (Vec::new(), 0_u32, 0);
        while !cursor.is_empty() {
            let keys = [cursor.u32()?, cursor.u32()?];
            if !(last_key..=keys[1]).contains(&keys[0]) {
                return Err(corrupt(key, "keys of tenants", "ascending", keys[0]));
            }
            let blocks = n_blocks..n_blocks.saturating_add(cursor.u32()?);
            (n_blocks, last_key) = (blocks.end, keys[1]);
            runs.push(Run { keys, blocks });
        }
        let (expected, found) = (
            u64::from(n_blocks) * listed_block_bytes(&space) as u64,
            section.end - section.start,
        );
        if expected != found {
            return Err(corrupt(key, "bytes of tenants' codes", expected, found));
        }
        Ok(Self {
            tenant,
            space,
            query_norm,
            runs,
            section,
        })
    }

    pub(super) fn memory_bytes(&self) -> usize {
        size_of_val(&*self.runs) + 4 * size_of_val(self.space.origin())
    }
}

/// Returns the section and its directory for an attribute that has vectors. Rows without a tenant are left out.
pub(super) fn build(
    chunks: &[RecordBatch],
    attr: AttrId,
    tenant: AttrId,
    metric: DistanceMetric,
) -> (Vec<u8>, Vec<u8>) {
    let vectors = Vectors::from_chunks(chunks, attr);
    let (dims, n_vectors) = (vectors.dims, vectors.len());
    let space = build::space(metric, dims, n_vectors, SEED, |index, out| {
        vectors.read(index, out)
    });
    let row_keys = chunks.iter().flat_map(|chunk| {
        (0..chunk.num_rows()).map(|row| key_of(&rows::value_at(chunk, tenant, row)))
    });
    let row_keys: Vec<Option<u32>> = row_keys.collect();
    let keyed = |index: u32| Some(((*row_keys.get(vectors.row(index)? as usize)?)?, index));
    let mut keyed_vectors: Vec<(u32, u32)> = (0..n_vectors).filter_map(keyed).collect();
    keyed_vectors.sort_unstable();
    let (mut section, mut runs, mut max_norm_squared) = (Vec::new(), Vec::new(), 0.0_f32);
    for run in divide(
        &keyed_vectors,
        (ORDERED_COMPONENTS_MAX / dims).next_multiple_of(BLOCK_ROWS),
    ) {
        let mut values = vec![0.0; run.len() * dims];
        for ((_, index), vector) in run.iter().zip(values.chunks_exact_mut(dims)) {
            vectors.read(*index, vector);
            max_norm_squared =
                max_norm_squared.max(vector.iter().map(|x| x * x).sum::<f32>().min(f32::MAX));
        }
        let rows: Vec<u32> = run
            .iter()
            .filter_map(|(_, index)| vectors.row(*index))
            .collect();
        append_blocks(&space, &rows, &values, &mut section);
        runs.extend(
            [run.first(), run.last()]
                .into_iter()
                .flatten()
                .map(|(key, _)| *key),
        );
        runs.push(run.len().div_ceil(BLOCK_ROWS) as u32);
    }
    let query_norm = if metric == DistanceMetric::DotProduct {
        max_norm_squared.sqrt()
    } else {
        0.0
    };
    let mut directory = tenant.0.to_le_bytes().to_vec();
    directory.extend(encode_space(&space, query_norm));
    directory.extend(runs.into_iter().flat_map(u32::to_le_bytes));
    (section, directory)
}

/// Divides vectors that are sorted by key into runs: up to `max_rows` of a large tenant, or a block of small ones.
fn divide(mut keyed_vectors: &[(u32, u32)], max_rows: usize) -> Vec<&[(u32, u32)]> {
    let (mut runs, mut n_shared) = (Vec::new(), 0);
    for n_rows in keyed_vectors.chunk_by(|a, b| a.0 == b.0).map(<[_]>::len) {
        if n_rows < OWN_BLOCKS_ROWS_MIN {
            n_shared += n_rows;
            continue;
        }
        for (count, run_rows) in [
            (std::mem::take(&mut n_shared), BLOCK_ROWS),
            (n_rows, max_rows),
        ] {
            runs.extend(
                keyed_vectors
                    .split_off(..count)
                    .unwrap_or_default()
                    .chunks(run_rows),
            );
        }
    }
    runs.extend(keyed_vectors.chunks(BLOCK_ROWS));
    runs
}
