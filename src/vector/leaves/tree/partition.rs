//! The bytes of a partition's centroids: its *head*, with an entry for each group, and then the page of each group.

use super::group::{Group, GroupEntry, page_bytes};
use crate::error::Result;
use crate::leaves::bytes::{Reader, corrupted, put_words};
use crate::rabitq::{RowCodeBits, Space};

/// The 32-bit fields of an entry, which the code of the mean follows.
const ENTRY_WORDS: usize = 5;

/// Encodes the centroids of a partition with at least one group.
pub fn encode_partition(groups: &[Group], checksum: impl Fn(&[u8]) -> u32) -> Vec<u8> {
    let (mut head, mut pages) = (Vec::new(), Vec::new());
    put_words(&mut head, [groups.len() as u32]);
    for group in groups {
        let page = group.encode();
        let entry = group.entry(checksum(&page));
        put_words(
            &mut head,
            [entry.bits.count(), entry.n_ranked, entry.n_blocks],
        );
        put_words(&mut head, [entry.checksum, entry.bias.to_bits()]);
        head.extend(&group.centroids.mean_codes);
        pages.extend(page);
    }
    head.extend(pages);
    head
}

/// Decodes all groups of a partition, whose bytes the caller has verified. Errors: `Corrupted`.
pub fn decode_partition(space: &Space, bytes: &[u8]) -> Result<Vec<Group>> {
    let (dims, mut reader, mut groups) = (space.padded_dims(), Reader(bytes), Vec::new());
    for (entry, mean_code) in read_head(dims, &mut reader)? {
        let page = reader.read_bytes(1, page_bytes(dims, entry.bits))?;
        groups.push(Group::decode(dims, entry, mean_code, page)?);
    }
    reader.finish().map(|()| groups)
}

/// The size of a head of `n_groups`, which is also the offset of the next group's entry in a longer head.
pub(super) fn head_bytes(dims: usize, n_groups: u32) -> u64 {
    let entry_bytes = ENTRY_WORDS * size_of::<u32>() + RowCodeBits::Eight.row_bytes(dims);
    size_of::<u32>() as u64 + u64::from(n_groups) * entry_bytes as u64
}

/// Reads the number of groups with which a head begins.
pub(super) fn read_group_count(reader: &mut Reader<'_>) -> Result<u32> {
    match reader.read_u32()? {
        0 => Err(corrupted("a partition with centroids, found none")),
        n_groups => Ok(n_groups),
    }
}

/// Reads the entry of each group, with the code of its mean.
pub(super) fn read_head<'a>(
    dims: usize,
    reader: &mut Reader<'a>,
) -> Result<Vec<(GroupEntry, &'a [u8])>> {
    let n_groups = read_group_count(reader)?;
    read_entries(dims, n_groups, reader)
}

/// Reads a part of a head.
pub(super) fn read_entries<'a>(
    dims: usize,
    n_groups: u32,
    reader: &mut Reader<'a>,
) -> Result<Vec<(GroupEntry, &'a [u8])>> {
    let read_entry = |_| {
        let entry = GroupEntry {
            bits: reader.code_bits()?,
            n_ranked: reader.read_u32()?,
            n_blocks: reader.read_u32()?,
            checksum: reader.read_u32()?,
            bias: reader.floats(1)?[0],
        };
        Ok((
            entry,
            reader.read_bytes(1, RowCodeBits::Eight.row_bytes(dims))?,
        ))
    };
    (0..n_groups).map(read_entry).collect()
}
