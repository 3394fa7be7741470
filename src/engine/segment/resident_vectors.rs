//! Full vectors of a hot segment in contiguous memory, so that re-ranking reads neither the block cache nor the bucket.

use std::sync::Arc;

use futures::TryStreamExt;

use super::load_trigger::DueLoad;
use super::reader::SegmentReader;
use super::vectors::VectorPiece;
use crate::error::Result;
use crate::filter::RowMask;
use crate::rows::vectors::decode;
use crate::store::StoreKind;
use crate::store::cache::Purpose;
use crate::types::{AttrId, VectorElement};
use crate::vector::kernel::prefetch;

/// Reading a vector by itself costs about as much as loading this many, from a remote store and from a local one.
const LOADED_ROWS_PER_REMOTE_READ: u64 = 64;
const LOADED_ROWS_PER_LOCAL_READ: u64 = 16;
/// Minimum vectors read by themselves before a load, so that a few searches never start one.
const READS_BEFORE_LOAD_MIN: u64 = 2_048;
/// A file counts as cached from one block in this many on. A server of a sharded namespace holds only its share.
const CACHED_DIVISOR: u64 = 8;
const SAMPLED_BLOCK_STRIDE: u32 = 7;

/// The vectors of one attribute by row, in the width that they are stored in; zeros for a row without one.
#[derive(Debug)]
pub struct ResidentVectors {
    element: VectorElement,
    row_bytes: usize,
    bytes: Vec<u8>,
}

impl ResidentVectors {
    /// Bytes of one vector.
    pub fn row_bytes(&self) -> usize {
        self.row_bytes
    }

    /// Prefetches the vector of a row.
    pub fn prefetch(&self, row: u32) {
        prefetch(self.stored_bytes(row).unwrap_or_default());
    }

    /// Prefetches the first cache line of a row's vector.
    pub fn prefetch_start(&self, row: u32) {
        let first_byte = self.stored_bytes(row).and_then(|bytes| bytes.get(..1));
        prefetch(first_byte.unwrap_or_default());
    }

    /// The vector of a row, decoded into `scratch` where it is not stored as `f32`; `None` beyond the last row.
    pub fn get<'a>(&'a self, row: u32, scratch: &'a mut Vec<f32>) -> Option<&'a [f32]> {
        let stored_bytes = self.stored_bytes(row)?;
        let is_native = cfg!(target_endian = "little") && self.element == VectorElement::F32;
        if is_native && let Ok(vector) = bytemuck::try_cast_slice(stored_bytes) {
            return Some(vector);
        }
        scratch.clear();
        decode(self.element, stored_bytes, scratch);
        Some(scratch)
    }

    fn stored_bytes(&self, row: u32) -> Option<&[u8]> {
        let start = row as usize * self.row_bytes;
        self.bytes.get(start..start + self.row_bytes)
    }

    fn copy(&mut self, piece: &VectorPiece) {
        let targets = self
            .bytes
            .chunks_exact_mut(self.row_bytes)
            .skip(piece.rows().start as usize);
        for (row, target) in piece.rows().zip(targets) {
            let vector = piece
                .at(row)
                .and_then(|position| piece.bytes().chunks_exact(self.row_bytes).nth(position));
            if let Some(vector) = vector {
                target.copy_from_slice(vector);
            }
        }
    }
}

impl SegmentReader {
    /// The full vectors of an attribute, if resident.
    pub fn resident_vectors(&self, attr: AttrId) -> Option<Arc<ResidentVectors>> {
        self.cache()
            .codes((self.shortcuts(), attr.0), || self.vectors_key(attr))
    }

    /// Records that a search read `n_rows` vectors one by one. Returns their load once all of them would have cost no more.
    pub fn record_vector_reads(&self, n_rows: usize) -> Option<DueLoad> {
        let rows_per_read = match self.bucket().kind() {
            StoreKind::Http => LOADED_ROWS_PER_REMOTE_READ,
            StoreKind::Local | StoreKind::Memory => LOADED_ROWS_PER_LOCAL_READ,
        };
        let threshold = READS_BEFORE_LOAD_MIN.max(self.segment().rows / rows_per_read);
        self.vector_trigger().add(n_rows as u64, threshold)
    }

    /// Loads the ids, and then the full vectors of an attribute, as far as they fit. Errors: as `vectors`. Cancel safe.
    pub async fn load_rows(&self, attr: AttrId, load: DueLoad) -> Result<()> {
        self.load_ids().await?;
        self.load_vectors(attr).await?;
        load.finish(self.resident_vectors(attr).is_some());
        Ok(())
    }

    /// Loads the full vectors of an attribute if the cache has memory to spare.
    ///
    /// Errors: as `vectors`. Cancel safe.
    pub async fn load_vectors(&self, attr: AttrId) -> Result<()> {
        let footer = self.footer().await?;
        let Some(pages) = footer.vector_pages(attr) else {
            return Ok(());
        };
        let (element, dims, n_rows) = (
            pages.element(),
            pages.dims() as usize,
            footer.rows() as usize,
        );
        let row_bytes = dims * element.bytes();
        let n_bytes = n_rows as u64 * row_bytes as u64;
        if !self.has_room_for_vectors(n_bytes) || self.resident_vectors(attr).is_some() {
            return Ok(());
        }
        let mut vectors = ResidentVectors {
            element,
            row_bytes,
            bytes: vec![0; n_rows * row_bytes],
        };
        let all_rows = RowMask::all(n_rows);
        let mut windows = self
            .vectors(attr, dims, &all_rows, &Purpose::load(), |pieces| {
                Ok(pieces.to_vec())
            })
            .await?;
        while let Some(pieces) = windows.try_next().await? {
            pieces.iter().for_each(|piece| vectors.copy(piece));
        }
        // Another segment may have taken the room meanwhile.
        if self.has_room_for_vectors(n_bytes) {
            self.cache()
                .keep_in_spare(&self.vectors_key(attr), Arc::new(vectors), n_bytes);
        }
        Ok(())
    }

    /// Whether `n_bytes` of vectors may become resident. If many of their blocks are cached, as after a warm-up, a second copy
    /// gains little, and must not evict the only copy of others.
    fn has_room_for_vectors(&self, n_bytes: u64) -> bool {
        let (cache, file) = (self.cache(), &self.segment().parquet);
        n_bytes <= cache.spare_bytes()
            && (n_bytes <= cache.unused_bytes()
                || cache.kept_bytes(file, SAMPLED_BLOCK_STRIDE) < file.bytes / CACHED_DIVISOR)
    }

    fn vectors_key(&self, attr: AttrId) -> Arc<str> {
        format!("{}#{}/vectors", self.path(), attr.0).into()
    }
}
