//! Streaming verification of a whole file.

use std::fmt;

use xxhash_rust::xxh3::Xxh3;

use super::sums::{BlockSums, SUM_BLOCK_BYTES};
use crate::error::Result;
use crate::format::frame::corrupt;
use crate::types::ObjectRef;

/// A file verification in progress.
///
/// Compares a file with its reference and, if available, with its block checksums, which locate the corruption.
pub struct FileCheck<'a> {
    file: &'a ObjectRef,
    sums: Option<&'a BlockSums>,
    hash: Xxh3,
    bytes_read: u64,
}

impl<'a> FileCheck<'a> {
    /// Maximum bytes per push; a multiple of the block size.
    pub const PIECE_BYTES: u64 = 64 * SUM_BLOCK_BYTES as u64;

    /// Begins at the start of the file.
    pub fn new(file: &'a ObjectRef, sums: Option<&'a BlockSums>) -> Self {
        let (hash, bytes_read) = (Xxh3::new(), 0);
        Self {
            file,
            sums,
            hash,
            bytes_read,
        }
    }

    /// The next bytes to read; `None` at the end.
    pub fn next(&self) -> Option<std::ops::Range<u64>> {
        let end = self.file.bytes.min(self.bytes_read + Self::PIECE_BYTES);
        (self.bytes_read < end).then_some(self.bytes_read..end)
    }

    /// Verifies the bytes of the range from `next`. Errors: `Corrupted` naming object, offset, expected and found.
    pub fn push(&mut self, bytes: &[u8]) -> Result<()> {
        let expected_len = self.next().map_or(0, |range| range.end - range.start);
        if bytes.len() as u64 != expected_len {
            let actual_end = self.bytes_read + bytes.len() as u64;
            return Err(corrupt(
                &self.file.path,
                "length",
                self.file.bytes,
                actual_end,
            ));
        }
        if let Some(sums) = self.sums {
            let first_block = self.bytes_read / SUM_BLOCK_BYTES as u64;
            let summed_bytes = sums.bytes().saturating_sub(self.bytes_read);
            let summed_bytes = usize::try_from(summed_bytes).unwrap_or(usize::MAX);
            let summed_bytes = bytes.get(..summed_bytes).unwrap_or(bytes);
            for (block, bytes) in (first_block..).zip(summed_bytes.chunks(SUM_BLOCK_BYTES)) {
                sums.verify(&self.file.path, block, bytes)?;
            }
        }
        self.hash.update(bytes);
        self.bytes_read += expected_len;
        Ok(())
    }

    /// Completes the check; `trailing` holds any bytes read past the expected end. Errors: `Corrupted`.
    pub fn finish(self, trailing: &[u8]) -> Result<()> {
        if !trailing.is_empty() {
            let file_bytes = self.file.bytes;
            return Err(corrupt(&self.file.path, "length", file_bytes, "more"));
        }
        let actual_hash = self.hash.digest128();
        if actual_hash != self.file.hash {
            return Err(corrupt(
                &self.file.path,
                "hash",
                format_args!("{:032x}", self.file.hash),
                format_args!("{actual_hash:032x}"),
            ));
        }
        Ok(())
    }
}

impl fmt::Debug for FileCheck<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileCheck")
            .field("file", self.file)
            .field("read", &self.bytes_read)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
#[allow(clippy::indexing_slicing, reason = "tests index what they made")]
mod tests {
    use super::super::object_ref;
    use super::*;

    fn check(file: &ObjectRef, sums: Option<&BlockSums>, bytes: &[u8]) -> Result<()> {
        let mut check = FileCheck::new(file, sums);
        while let Some(range) = check.next() {
            let end = bytes.len().min(range.end as usize);
            check.push(bytes.get(range.start as usize..end).unwrap_or_default())?;
        }
        check.finish(bytes.get(file.bytes as usize..).unwrap_or_default())
    }

    #[test]
    fn checksum_check_passes_an_intact_file_and_locates_corruption() {
        let bytes: Vec<u8> = (0..5_000_000_u32).map(|n| (n % 251) as u8).collect();
        let file = object_ref("f".to_owned(), &bytes);
        // As in an index file, the checksums do not cover the end.
        let sums = BlockSums::of(bytes.get(..4_900_000).unwrap_or_default());
        for sums in [None, Some(&sums)] {
            check(&file, sums, &bytes).expect("it is whole");
            let mut longer_file = bytes.clone();
            longer_file.push(0);
            for (damaged_file, part) in [
                (&bytes[..4_999_999], "found 4999999"),
                (&longer_file, "more"),
            ] {
                let error = check(&file, sums, damaged_file).expect_err("another length");
                assert!(error.message().contains(part), "{error}");
            }
        }
        for (at, part) in [
            (4_500_000, "block at offset 4456448"),
            (4_950_000, "hash: expected"),
        ] {
            let mut damaged_file = bytes.clone();
            damaged_file[at] ^= 1;
            let error = check(&file, Some(&sums), &damaged_file).expect_err("a flipped bit");
            assert!(error.message().contains(part), "{error}");
        }
        let empty_file = object_ref("f".to_owned(), &[]);
        check(&empty_file, None, &[]).expect("nothing is what was promised");
    }
}
