//! Measures the pages of a Parquet column chunk, so that the library is asked only for as many rows as fit in memory.

use std::io::{self, Read};

use flate2::bufread::MultiGzDecoder;
use lz4_flex::frame::FrameDecoder;
use parquet::basic::{Compression, ConvertedType, Encoding, Type};
use parquet::column::page::Page;
use parquet::file::metadata::ColumnChunkMetaData;

use super::footer::not_parquet;
use super::thrift::Shape::{Any, Bool, Int, Struct};
use super::thrift::{Cursor, Event, Shape, walk};
use crate::error::{Error, Result};

/// The number of batch sizes, which are the powers of two from 1 to 4,096 rows.
pub(crate) const BATCH_SIZES: usize = 13;

const PAGE_HEADER: Shape = Struct(&[
    Int,
    Int,
    Int,
    Int,
    Struct(&[Int, Int, Int, Int]),
    Struct(&[]),
    Struct(&[Int, Int, Bool]),
    Struct(&[Int, Int, Int, Int, Int, Int, Bool, Any]),
]);
/// A type of page that no program writes, and that the library skips.
const INDEX_PAGE: i64 = 1;
/// Memory for a view, the widest of the types of fixed size, bytes.
const VALUE_BYTES: u64 = 16;
/// Memory for the decoder of a column, and for one with the contexts of zstd, bytes.
const DECODER_BYTES: u64 = 16 << 10;
const ZSTD_DECODER_BYTES: u64 = 192 << 10;

/// The sizes that a page declares, bytes.
#[derive(Debug, Default)]
pub(crate) struct PageHeader {
    pub(crate) header_bytes: u64,
    pub(crate) stored_bytes: u64,
    pub(crate) plain_bytes: u64,
    /// The definition and repetition levels that precede the compressed part.
    level_bytes: [u64; 2],
}

impl PageHeader {
    /// Parses the header at the start of `bytes`; `None` if it is invalid or truncated.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let (mut header, mut is_valid, mut levels) = (Self::default(), true, [0; 2]);
        let visit = |path: &[i16], event: Event| {
            let (size, value) = match (path, event) {
                ([1], Event::Int(kind)) => {
                    return is_valid &= (0..=3).contains(&kind) && kind != INDEX_PAGE;
                }
                ([8], Event::StructEnd) => return header.level_bytes = std::mem::take(&mut levels),
                ([2], Event::Int(value)) => (&mut header.plain_bytes, value),
                ([3], Event::Int(value)) => (&mut header.stored_bytes, value),
                ([8, 5], Event::Int(value)) => (&mut levels[0], value),
                ([8, 6], Event::Int(value)) => (&mut levels[1], value),
                _ => return,
            };
            is_valid &= (0..=i64::from(i32::MAX)).contains(&value);
            *size = value as u64;
        };
        header.header_bytes = walk(bytes, PAGE_HEADER, visit)? as u64;
        is_valid.then_some(header)
    }

    /// Checks that a page expands no further than it declares, for the codecs that the library runs without a limit. `read`
    /// returns the page as stored. Errors: `InvalidRequest`.
    pub(crate) fn check_expansion<B: AsRef<[u8]>>(
        &self,
        codec: Compression,
        read: impl FnOnce() -> Result<B>,
    ) -> Result<()> {
        if !matches!(codec, Compression::GZIP(_) | Compression::LZ4) {
            return Ok(());
        }
        let stored_page = read()?;
        let start = self.level_bytes.iter().sum::<u64>() as usize;
        let compressed_page = stored_page.as_ref().get(start..).unwrap_or_default();
        let decoder: Box<dyn Read> = if codec == Compression::LZ4 {
            Box::new(FrameDecoder::new(compressed_page))
        } else {
            Box::new(MultiGzDecoder::new(compressed_page))
        };
        let mut plain_reader = decoder.take(self.plain_bytes + 1);
        // Invalid data is left to the library: a page may be stored without compression, or as LZ4 without frames.
        let _ = io::copy(&mut plain_reader, &mut io::sink());
        if plain_reader.limit() == 0 {
            return Err(not_parquet("a page is larger than it declares"));
        }
        Ok(())
    }
}

/// Refuses the codecs whose expansion is not checked. Errors: `InvalidRequest`.
pub(crate) fn check_codec(codec: Compression) -> Result<()> {
    match codec {
        Compression::BROTLI(_) => Err(unsupported("brotli")),
        Compression::LZO => Err(unsupported("lzo")),
        _ => Ok(()),
    }
}

fn unsupported(codec: &str) -> Error {
    Error::invalid(format!(
        "compression of the Parquet file: expected snappy, zstd, gzip, lz4 or none, found {codec}; write it with one of these"
    ))
}

/// The pages that the batches of one size hold.
#[derive(Debug, Clone, Copy, Default)]
struct BatchPages {
    /// The number of the last batch so far, and the bytes of its pages.
    batch: u64,
    bytes: u64,
    bytes_max: u64,
}

/// An upper bound on the memory for reading a column chunk.
#[derive(Debug)]
pub(crate) struct ChunkMemory {
    /// The highest repetition and definition level.
    max_levels: [i16; 2],
    is_byte_array: bool,
    /// Whether the library copies byte arrays instead of viewing them.
    is_decimal: bool,
    /// Memory for a value and its levels, bytes.
    cell_bytes: u64,
    /// The longest value that is copied each time it is repeated, bytes.
    repeated_bytes: u64,
    /// Memory for the decoder and the dictionary, bytes.
    fixed_bytes: u64,
    n_rows: u64,
    /// Values of the last row so far, and of the longest; nulls count.
    row_values: u64,
    row_values_max: u64,
    batches: [BatchPages; BATCH_SIZES],
}

impl ChunkMemory {
    pub(crate) fn new(chunk: &ColumnChunkMetaData) -> Self {
        let column = chunk.column_descr();
        let width = match column.physical_type() {
            Type::FIXED_LEN_BYTE_ARRAY => column.type_length().max(0) as u64,
            _ => 0,
        };
        let is_zstd = matches!(chunk.compression(), Compression::ZSTD(_));
        Self {
            max_levels: [column.max_rep_level(), column.max_def_level()],
            is_byte_array: column.physical_type() == Type::BYTE_ARRAY,
            is_decimal: column.converted_type() == ConvertedType::DECIMAL,
            cell_bytes: VALUE_BYTES + width + 4 + 8 * column.max_rep_level() as u64,
            repeated_bytes: 0,
            fixed_bytes: if is_zstd {
                ZSTD_DECODER_BYTES
            } else {
                DECODER_BYTES
            },
            n_rows: 0,
            row_values: 0,
            row_values_max: 1,
            batches: [BatchPages::default(); BATCH_SIZES],
        }
    }

    /// The memory for reading batches of `1 << size` rows, bytes.
    pub(crate) fn bytes(&self, size: usize) -> u64 {
        // Buffers grow by doubling.
        let value_bytes = 2 * (self.cell_bytes + self.repeated_bytes);
        let values = self.row_values_max.saturating_mul(value_bytes << size);
        values.saturating_add(self.fixed_bytes + self.batches[size].bytes_max)
    }

    /// Counts the next page. Its values are read only if that takes at most `memory_max` bytes. Errors: `InvalidRequest`.
    pub(crate) fn add(&mut self, page: &Page, memory_max: u64) -> Result<()> {
        self.try_add(page, memory_max)
            .ok_or_else(|| not_parquet("invalid page"))
    }

    fn try_add(&mut self, page: &Page, memory_max: u64) -> Option<()> {
        let (mut cursor, n_values) = (Cursor(page.buffer()), u64::from(page.num_values()));
        let mut bytes = page.buffer().len() as u64;
        let [max_repetition, max_definition] = self.max_levels;
        let (encoding, repetitions) = match page {
            Page::DictionaryPage { .. } => {
                self.fixed_bytes += 2 * bytes + VALUE_BYTES * n_values;
                while self.is_byte_array
                    && self.is_decimal
                    && let Some(entry) = take_length_prefixed(&mut cursor)
                {
                    self.repeated_bytes = self.repeated_bytes.max(entry.len() as u64);
                }
                return Some(());
            }
            Page::DataPage {
                rep_level_encoding,
                def_level_encoding,
                ..
            } => {
                let repetitions =
                    levels(&mut cursor, *rep_level_encoding, max_repetition, n_values)?;
                levels(&mut cursor, *def_level_encoding, max_definition, n_values)?;
                (*rep_level_encoding, repetitions)
            }
            Page::DataPageV2 {
                rep_levels_byte_len,
                def_levels_byte_len,
                ..
            } => {
                let repetitions = cursor.take(u64::from(*rep_levels_byte_len))?;
                cursor.take(u64::from(*def_levels_byte_len))?;
                (Encoding::RLE, repetitions)
            }
        };
        // A list may go on from the page before.
        let first_row = self.n_rows.saturating_sub(u64::from(max_repetition > 0));
        if max_repetition == 0 {
            self.n_rows += n_values;
        } else if encoding == Encoding::RLE {
            self.add_runs(Cursor(repetitions), n_values)?;
        } else {
            self.add_packed(repetitions, n_values)?;
        }
        let n_lists = match page.encoding() {
            Encoding::DELTA_LENGTH_BYTE_ARRAY => 1,
            Encoding::DELTA_BYTE_ARRAY => 2,
            _ => 0,
        };
        // The library decodes the lengths of all values at once.
        bytes += n_lists * 4 * n_values;
        if n_lists > 0 && bytes <= memory_max && !cursor.0.is_empty() {
            let longest_bytes = max_length(&mut cursor, n_values)?;
            if n_lists == 2 {
                // Each value repeats a prefix of the one before.
                let longest_bytes = longest_bytes + max_length(&mut cursor, n_values)?;
                self.repeated_bytes = self.repeated_bytes.max(longest_bytes.min(bytes));
            }
        }
        let last_row = first_row.max(self.n_rows.saturating_sub(1));
        for (size, pages) in self.batches.iter_mut().enumerate() {
            // Views keep their pages for as long as the batch lives.
            let is_kept = self.is_byte_array && first_row >> size <= pages.batch;
            pages.bytes = if is_kept { pages.bytes + bytes } else { bytes };
            pages.bytes_max = pages.bytes_max.max(pages.bytes);
            pages.batch = last_row >> size;
            if pages.batch != first_row >> size {
                pages.bytes = bytes;
            }
        }
        Some(())
    }

    /// Counts repetition levels in runs, each of one level or of packed ones.
    fn add_runs(&mut self, mut runs: Cursor<'_>, mut n_values: u64) -> Option<()> {
        while n_values > 0 {
            let header = runs.varint()?;
            let length = u64::from(
                u32::try_from(header >> 1)
                    .ok()
                    .filter(|length| *length > 0)?,
            );
            if header & 1 == 0 {
                self.add_levels(u64::from(runs.byte()?), length.min(n_values));
                n_values = n_values.saturating_sub(length);
            } else {
                // Some programs cut the last run short.
                let n_bytes = (length * bit_width(self.max_levels[0])).min(runs.0.len() as u64);
                self.add_packed(runs.take(n_bytes)?, (8 * length).min(n_values))?;
                n_values = n_values.saturating_sub(8 * length);
            }
        }
        Some(())
    }

    fn add_packed(&mut self, packed_bits: &[u8], n_values: u64) -> Option<()> {
        let width = bit_width(self.max_levels[0]);
        for value_index in 0..n_values {
            self.add_levels(unpack(packed_bits, width, value_index)?, 1);
        }
        Some(())
    }

    /// Counts `count` equal repetition levels. Level 0 starts a row.
    fn add_levels(&mut self, level: u64, count: u64) {
        if level == 0 {
            (self.n_rows, self.row_values) = (self.n_rows + count, 1);
        } else {
            self.row_values += count;
            self.row_values_max = self.row_values_max.max(self.row_values);
        }
    }
}

fn bit_width(max_level: i16) -> u64 {
    u64::from(i16::BITS - max_level.leading_zeros())
}

/// The value at `index` among packed ones of up to 32 bits.
fn unpack(packed_bits: &[u8], width: u64, index: u64) -> Option<u64> {
    let bit = index * width;
    let bytes = packed_bits.get((bit / 8) as usize..(bit + width).div_ceil(8) as usize)?;
    let word = bytes
        .iter()
        .rfold(0, |word, byte| word << 8 | u64::from(*byte));
    Some(word >> (bit % 8) & ((1 << width) - 1))
}

/// Splits off bytes that follow their length.
fn take_length_prefixed<'a>(cursor: &mut Cursor<'a>) -> Option<&'a [u8]> {
    let length = u32::from_le_bytes(*cursor.take(4)?.first_chunk()?);
    cursor.take(u64::from(length))
}

/// Splits off the levels of a page of the first version.
fn levels<'a>(
    cursor: &mut Cursor<'a>,
    encoding: Encoding,
    max_level: i16,
    n_values: u64,
) -> Option<&'a [u8]> {
    match encoding {
        _ if max_level == 0 => Some(&[]),
        Encoding::RLE => take_length_prefixed(cursor),
        _ => cursor.take((n_values * bit_width(max_level)).div_ceil(8)),
    }
}

/// Reads a list of at most `count_max` lengths in `DELTA_BINARY_PACKED`, and returns the greatest.
fn max_length(cursor: &mut Cursor<'_>, count_max: u64) -> Option<u64> {
    let (block_values, n_miniblocks) = (cursor.varint()?, cursor.varint()?);
    let miniblock_values = block_values
        .checked_div(n_miniblocks)
        .filter(|count| *count > 0)?;
    let count = cursor.varint().filter(|count| *count <= count_max)?;
    let mut length = cursor.zigzag()? as u32;
    let (mut longest_bytes, mut n_left) = (length, count.saturating_sub(1));
    while n_left > 0 {
        let min_delta = cursor.zigzag()? as u32;
        for width in cursor.take(n_miniblocks)? {
            if n_left == 0 {
                break;
            }
            let width = Some(u64::from(*width)).filter(|width| *width <= 32)?;
            let packed_bits = cursor
                .take((miniblock_values.checked_mul(width)? / 8).min(cursor.0.len() as u64))?;
            for value_index in 0..miniblock_values.min(n_left) {
                length = length.wrapping_add(min_delta).wrapping_add(unpack(
                    packed_bits,
                    width,
                    value_index,
                )? as u32);
                longest_bytes = longest_bytes.max(length);
            }
            n_left = n_left.saturating_sub(miniblock_values);
        }
    }
    Some(u64::from(longest_bytes))
}
