//! The blocks that leaves consist of: a scan block of 64 entries, then the row of each as a little-endian `u32`.

use crate::rabitq::{
    BLOCK_ROWS, clear_block, copy_scan_code, has_scan_code, put_scan_code, scan_bytes,
};

const ROWS_BYTES: usize = 4 * BLOCK_ROWS;

/// Bytes of one block.
pub(super) fn block_bytes(padded_dims: usize) -> usize {
    scan_bytes(BLOCK_ROWS, padded_dims) + ROWS_BYTES
}

/// Allocates blocks without entries.
pub(super) fn empty_blocks(count: usize, padded_dims: usize) -> Vec<u8> {
    let size = block_bytes(padded_dims);
    let mut blocks = vec![0; count * size];
    for block in blocks.chunks_exact_mut(size) {
        clear_block(&mut block[..size - ROWS_BYTES]);
    }
    blocks
}

/// Writes an entry at a position below 64.
pub(super) fn put_entry(block: &mut [u8], position: usize, code: &[u8], row: u32) {
    let (scan, rows) = block.split_at_mut(block.len() - ROWS_BYTES);
    put_scan_code(code, position, scan);
    rows.as_chunks_mut().0[position] = row.to_le_bytes();
}

/// Like [`put_entry`], with the code at `from_position` of another scan block.
pub(super) fn copy_entry(
    block: &mut [u8],
    position: usize,
    (from, from_position): (&[u8], usize),
    row: u32,
) {
    let (scan, rows) = block.split_at_mut(block.len() - ROWS_BYTES);
    copy_scan_code(from, from_position, scan, position);
    rows.as_chunks_mut().0[position] = row.to_le_bytes();
}

/// Splits a block into its scan block and its rows.
#[inline]
pub(super) fn split(block: &[u8]) -> (&[u8], &[[u8; 4]]) {
    let (scan, rows) = block.split_at(block.len() - ROWS_BYTES);
    (scan, rows.as_chunks().0)
}

/// The entries of a leaf: the scan block of each with its position, and its row.
pub(super) fn entries(
    leaf: &[u8],
    block_bytes: usize,
) -> impl Iterator<Item = ((&[u8], usize), u32)> {
    leaf.chunks_exact(block_bytes).flat_map(|block| {
        let (codes, rows) = split(block);
        let positions = (0..BLOCK_ROWS).filter(move |position| has_scan_code(codes, *position));
        positions.map(move |position| ((codes, position), u32::from_le_bytes(rows[position])))
    })
}
