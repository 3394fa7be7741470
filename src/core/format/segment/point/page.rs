//! Decodes a Parquet page of the kinds that segments have: version 1, zstd or LZ4, plain or dictionary values.
//!
//! Every function returns `None` for bytes that are malformed.

use std::cell::RefCell;
use std::ops::Range;

use arrow_schema::DataType;
use parquet::basic::Compression;
use zstd::bulk::Decompressor;

/// Page types and encodings, by their numbers in Parquet's `PageHeader`.
const DATA_PAGE: usize = 0;
const DICTIONARY_PAGE: usize = 2;
const PLAIN: usize = 0;
const RLE_DICTIONARY: usize = 8;
/// Field types of Thrift's compact protocol.
const THRIFT_I32: u8 = 5;
const THRIFT_STRUCT: u8 = 12;

thread_local! {
    /// Setting up a context costs more than a page.
    static DECOMPRESSOR: RefCell<Option<Decompressor<'static>>> = const { RefCell::new(None) };
}

/// The compression of a page.
#[derive(Debug, Clone, Copy)]
pub(super) enum Codec {
    Zstd,
    Lz4,
}

impl Codec {
    /// The codec of a column chunk; `None` for one that segments do not use.
    pub(super) fn of(compression: Compression) -> Option<Self> {
        match compression {
            Compression::ZSTD(_) => Some(Self::Zstd),
            Compression::LZ4_RAW => Some(Self::Lz4),
            _ => None,
        }
    }

    /// Expands `stored` to at most `n_bytes`.
    fn decompress(self, stored: &[u8], n_bytes: usize) -> Option<Vec<u8>> {
        match self {
            Self::Zstd => DECOMPRESSOR.with_borrow_mut(|decompressor| {
                if decompressor.is_none() {
                    *decompressor = Decompressor::new().ok();
                }
                decompressor.as_mut()?.decompress(stored, n_bytes).ok()
            }),
            Self::Lz4 => lz4_flex::block::decompress(stored, n_bytes).ok(),
        }
    }
}

/// The properties of a column chunk that its pages share.
#[derive(Debug, Clone, Copy)]
pub(super) struct ChunkFormat {
    pub(super) codec: Codec,
    /// The size and the number of values of the whole chunk, which bound what a page may claim.
    pub(super) bytes_max: u64,
    pub(super) values_max: u64,
}

/// The plain encoding of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ValueWidth {
    Bit,
    Bytes(usize),
    /// A length, then that many bytes.
    Variable,
}

impl ValueWidth {
    /// The width of a column's values, or of the elements of its lists; `None` for other types.
    pub(super) fn of(data_type: &DataType) -> Option<Self> {
        let value_type = match data_type {
            DataType::List(element) => element.data_type(),
            other => other,
        };
        match value_type {
            DataType::Boolean => Some(Self::Bit),
            DataType::Int64 | DataType::UInt64 | DataType::Float64 | DataType::Timestamp(..) => {
                Some(Self::Bytes(8))
            }
            DataType::FixedSizeBinary(16) => Some(Self::Bytes(16)),
            DataType::Utf8 | DataType::Binary => Some(Self::Variable),
            _ => None,
        }
    }

    /// The bytes that an array has in place of a null.
    pub(super) fn zeros(self) -> &'static [u8] {
        let n_bytes = match self {
            Self::Bit => 1,
            Self::Bytes(n_bytes) => n_bytes,
            Self::Variable => 0,
        };
        [0; 16].get(..n_bytes).unwrap_or_default()
    }
}

/// The plain values of a page, such as a column's dictionary.
#[derive(Debug)]
pub struct PageValues {
    body: Vec<u8>,
    /// The offset of the first value.
    start: usize,
    width: ValueWidth,
    /// The offset of each value of variable width.
    offsets: Vec<u32>,
}

impl PageValues {
    /// Decodes a dictionary page.
    pub(super) fn of_dictionary(
        bytes: &[u8],
        width: ValueWidth,
        format: ChunkFormat,
    ) -> Option<Self> {
        let page = RawPage::decompress(bytes, format)?;
        (page.page_type == DICTIONARY_PAGE && page.encoding == PLAIN).then_some(())?;
        Self::new(page.body, 0, width)
    }

    fn new(body: Vec<u8>, start: usize, width: ValueWidth) -> Option<Self> {
        let (mut offsets, mut rest) = (Vec::new(), body.get(start..)?);
        while width == ValueWidth::Variable && !rest.is_empty() {
            offsets.push(u32::try_from(body.len() - rest.len()).ok()?);
            take_sized(&mut rest)?;
        }
        Some(Self {
            body,
            start,
            width,
            offsets,
        })
    }

    fn get(&self, index: usize) -> Option<&[u8]> {
        let values = self.body.get(self.start..)?;
        match self.width {
            ValueWidth::Bit => Some(if values.get(index / 8)? >> (index % 8) & 1 == 1 {
                &[1]
            } else {
                &[0]
            }),
            ValueWidth::Bytes(n_bytes) => values.get(index.checked_mul(n_bytes)?..)?.get(..n_bytes),
            ValueWidth::Variable => {
                take_sized(&mut self.body.get(*self.offsets.get(index)? as usize..)?)
            }
        }
    }

    /// Memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.body.capacity() + 4 * self.offsets.capacity()
    }
}

/// A page of rows, which is read forwards.
pub(super) struct DataPage<'a> {
    /// For each null, empty list and value: 0 if it begins a row. Empty unless the rows are lists.
    repetition_levels: Vec<u32>,
    /// For each of them: 0 for a null row, the maximum for a value. Empty if every row has one value.
    definition_levels: Vec<u32>,
    max_definition_level: u32,
    values: DataValues<'a>,
    /// The next row, with its first level and its first value.
    next_row: usize,
    next_level: usize,
    next_value: usize,
}

enum DataValues<'a> {
    Plain(PageValues),
    Indexes(Vec<u32>, &'a PageValues),
}

impl<'a> DataPage<'a> {
    /// Decodes a data page.
    pub(super) fn decode(
        bytes: &[u8],
        width: ValueWidth,
        (is_list, max_definition_level): (bool, u32),
        format: ChunkFormat,
        dictionary: Option<&'a PageValues>,
    ) -> Option<Self> {
        let page = RawPage::decompress(bytes, format).filter(|page| page.page_type == DATA_PAGE)?;
        let mut rest = &page.body[..];
        let mut take_levels = |max_level: u32| match max_level {
            0 => Some(Vec::new()),
            _ => unpack(take_sized(&mut rest)?, max_level.ilog2() + 1, page.n_levels),
        };
        let repetition_levels = take_levels(u32::from(is_list))?;
        let definition_levels = take_levels(max_definition_level)?;
        let values = match (page.encoding, rest.split_first()) {
            (PLAIN, _) => {
                let start = page.body.len() - rest.len();
                DataValues::Plain(PageValues::new(page.body, start, width)?)
            }
            (RLE_DICTIONARY, Some((n_bits, packed))) => {
                let n_gaps = definition_levels
                    .iter()
                    .filter(|level| **level < max_definition_level);
                let indexes = unpack(packed, u32::from(*n_bits), page.n_levels - n_gaps.count())?;
                DataValues::Indexes(indexes, dictionary?)
            }
            _ => return None,
        };
        Some(Self {
            repetition_levels,
            definition_levels,
            max_definition_level,
            values,
            next_row: 0,
            next_level: 0,
            next_value: 0,
        })
    }

    /// Moves past a later row, and returns the numbers of its values; `None` within if it is null.
    #[allow(
        clippy::option_option,
        reason = "the outer one is that of every function here"
    )]
    pub(super) fn seek(&mut self, row: usize) -> Option<Option<Range<usize>>> {
        if self.max_definition_level == 0 {
            return Some(Some(row..row + 1));
        }
        self.skip_rows(row.checked_sub(self.next_row)?)?;
        let is_null = *self.definition_levels.get(self.next_level)? == 0;
        let first_value = self.next_value;
        self.skip_rows(1)?;
        Some((!is_null).then_some(first_value..self.next_value))
    }

    fn skip_rows(&mut self, n_rows: usize) -> Option<()> {
        let n_levels = match self.repetition_levels.get(self.next_level..) {
            Some(levels) if !self.repetition_levels.is_empty() => {
                let row_starts = (0..).zip(levels).filter(|(_, level)| **level == 0);
                row_starts
                    .map(|(start, _)| start)
                    .chain([levels.len()])
                    .nth(n_rows)?
            }
            _ => n_rows,
        };
        let levels = self
            .definition_levels
            .get(self.next_level..)?
            .get(..n_levels)?;
        self.next_value += levels
            .iter()
            .filter(|level| **level == self.max_definition_level)
            .count();
        self.next_level += n_levels;
        self.next_row += n_rows;
        Some(())
    }

    /// The bytes of a value; one for a bit.
    pub(super) fn value(&self, number: usize) -> Option<&[u8]> {
        match &self.values {
            DataValues::Plain(values) => values.get(number),
            DataValues::Indexes(indexes, dictionary) => {
                dictionary.get(*indexes.get(number)? as usize)
            }
        }
    }
}

/// A page after decompression.
struct RawPage {
    page_type: usize,
    n_levels: usize,
    encoding: usize,
    body: Vec<u8>,
}

impl RawPage {
    /// The body is the end of `bytes`, so only the first fields of the header are parsed.
    fn decompress(bytes: &[u8], format: ChunkFormat) -> Option<Self> {
        let mut header = bytes;
        let page_type = take_next_field(&mut header)?;
        let (n_bytes, n_stored_bytes) =
            (take_next_field(&mut header)?, take_next_field(&mut header)?);
        (header.split_off_first()? & 0xf == THRIFT_STRUCT).then_some(())?;
        let (n_levels, encoding) = (take_next_field(&mut header)?, take_next_field(&mut header)?);
        (n_bytes as u64 <= format.bytes_max && n_levels as u64 <= format.values_max)
            .then_some(())?;
        let stored = header.get(header.len().checked_sub(n_stored_bytes)?..)?;
        let body = format.codec.decompress(stored, n_bytes)?;
        (body.len() == n_bytes).then_some(Self {
            page_type,
            n_levels,
            encoding,
            body,
        })
    }
}

/// Takes a Thrift field that has the next id and a non-negative `i32`.
fn take_next_field(bytes: &mut &[u8]) -> Option<usize> {
    (*bytes.split_off_first()? == 1 << 4 | THRIFT_I32).then_some(())?;
    let zigzag = take_varint(bytes)?;
    (zigzag & 1 == 0).then_some(zigzag as usize >> 1)
}

fn take_varint(bytes: &mut &[u8]) -> Option<u32> {
    let mut number = 0;
    for shift in (0..u32::BITS).step_by(7) {
        let byte = *bytes.split_off_first()?;
        number |= u32::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

/// Takes a `u32` and that many bytes.
fn take_sized<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u32::from_le_bytes(bytes.split_off(..4)?.try_into().ok()?);
    bytes.split_off(..length as usize)
}

/// Decodes `count` numbers of Parquet's hybrid of run lengths and bit packing.
fn unpack(mut bytes: &[u8], n_bits: u32, count: usize) -> Option<Vec<u32>> {
    (n_bits <= u32::BITS).then_some(())?;
    let (mut numbers, n_bits) = (Vec::with_capacity(count), n_bits as usize);
    let word = |bytes: &[u8]| match bytes.first_chunk() {
        Some(word) => u64::from_le_bytes(*word),
        None => (bytes.iter().rev()).fold(0, |word, byte| word << 8 | u64::from(*byte)),
    };
    while numbers.len() < count {
        let (header, n_missing) = (take_varint(&mut bytes)? as usize, count - numbers.len());
        if header & 1 == 0 {
            let number = word(bytes.split_off(..n_bits.div_ceil(8))?) as u32;
            numbers.extend(std::iter::repeat_n(number, n_missing.min(header >> 1)));
        } else {
            // Groups of eight numbers.
            let packed = bytes.split_off(..(header >> 1) * n_bits)?;
            numbers.extend((0..n_missing.min((header >> 1) * 8)).map(|index| {
                let bit = index * n_bits;
                let bits = word(packed.get(bit / 8..).unwrap_or_default()) >> (bit % 8);
                (bits & ((1 << n_bits) - 1)) as u32
            }));
        }
    }
    Some(numbers)
}
