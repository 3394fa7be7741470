//! Reads the batches of a Parquet file. Each row group is read twice: first its pages are measured, then as many rows are
//! decoded at a time as fit in memory.

use std::fs::File;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::RecordBatch;
use parquet::arrow::arrow_reader::{
    ArrowReaderMetadata, ParquetRecordBatchReader, ParquetRecordBatchReaderBuilder,
};
use parquet::basic::{ConvertedType, Type};
use parquet::column::page::PageReader;
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::serialized_reader::SerializedPageReader;

use super::disk::SpoolFile;
use super::reader::{ReadOutcome, reserve};
use crate::error::Result;
use crate::files::footer::{self, not_parquet};
use crate::files::pages::{BATCH_SIZES, ChunkMemory, PageHeader, check_codec};
use crate::files::pandas::{self, RangeIndex};
use crate::runtime::Lease;

pub(super) const MAGIC: &[u8] = b"PAR1";
/// Bytes after the footer: its length, and the magic.
const TRAILER_BYTES: u64 = 8;
/// Bytes in which the header of a page is looked for, in turn. Statistics can make it large.
const HEADER_BYTES: [u64; 3] = [1 << 10, 64 << 10, 16 << 20];
/// Memory that a batch may take beyond that of a single row, bytes.
const BATCH_BYTES: u64 = 32 << 20;
const SMALLER_PAGES_ADVICE: &str = "write smaller pages and row groups, with fewer values in a row";

/// Reader of row groups.
pub(super) struct RowGroupReader {
    metadata: ArrowReaderMetadata,
    metadata_bytes: u64,
    /// Index of the current row group.
    group: usize,
    /// The number of its columns that have been measured, and their memory for each batch size in bytes.
    n_measured_columns: usize,
    memory: [u64; BATCH_SIZES],
    chunk: Option<ChunkScan>,
    batches: Option<ParquetRecordBatchReader>,
    lease: Lease,
}

/// A column chunk that is being measured.
struct ChunkScan {
    pages: SerializedPageReader<File>,
    /// The bytes of the file that `pages` has not read yet.
    unscanned_range: Range<u64>,
    memory: ChunkMemory,
}

impl RowGroupReader {
    /// Errors: as [`Self::next`].
    pub(super) fn open(file: &mut SpoolFile, mut lease: Lease) -> Result<Self> {
        let end = file.bytes().saturating_sub(TRAILER_BYTES);
        let trailer = file.read(end, TRAILER_BYTES)?;
        let length = trailer.strip_suffix(MAGIC).and_then(<[u8]>::first_chunk);
        let length = length.map(|length| u64::from(u32::from_le_bytes(*length)));
        let length = length
            .filter(|length| *length <= end)
            .ok_or_else(|| not_parquet("no footer"))?;
        let mut reserve =
            |bytes| reserve(&mut lease, bytes, "the footer", "write fewer row groups");
        reserve(length)?;
        let footer = file.read(end - length, length)?;
        let metadata_bytes = footer::measure(&footer)?;
        reserve(metadata_bytes)?;
        Ok(Self {
            metadata: footer::decode(&footer)?,
            metadata_bytes,
            group: 0,
            n_measured_columns: 0,
            memory: [0; BATCH_SIZES],
            chunk: None,
            batches: None,
            lease,
        })
    }

    /// The index of pandas, if only the metadata holds it.
    pub(super) fn range_index(&self) -> Option<RangeIndex> {
        let file = self.metadata.metadata().file_metadata();
        let mut pairs = file.key_value_metadata()?.iter();
        let pair = pairs.find(|pair| pair.key == pandas::METADATA_KEY)?;
        RangeIndex::parse(pair.value.as_ref()?).filter(|index| index.fits(file.num_rows()))
    }

    /// Whether the file may have text that the library takes for UTF-8 without checking it.
    pub(super) fn has_unchecked_text(&self) -> bool {
        let mut columns = self.metadata.parquet_schema().columns().iter();
        columns.any(|column| {
            column.physical_type() == Type::BYTE_ARRAY
                && column.converted_type() != ConvertedType::UTF8
        })
    }

    /// Measures a page, or decodes a batch.
    ///
    /// Errors: `InvalidRequest`, `TooLarge`; `Unavailable` if memory is short, in which case the call can be repeated.
    pub(super) fn next(&mut self, file: &mut SpoolFile) -> Result<ReadOutcome<RecordBatch>> {
        if let Some(batches) = &mut self.batches {
            if let Some(batch) = batches.next() {
                return batch.map(ReadOutcome::Ready).map_err(not_parquet);
            }
            (self.batches, self.group) = (None, self.group + 1);
            (self.n_measured_columns, self.memory) = (0, [0; BATCH_SIZES]);
        }
        let metadata = Arc::clone(self.metadata.metadata());
        let Some(group) = metadata.row_groups().get(self.group) else {
            return Ok(ReadOutcome::NeedInput);
        };
        if group.num_columns() != self.metadata.parquet_schema().num_columns() {
            return Err(not_parquet("a row group has other columns than the schema"));
        }
        if let Some(chunk) = group.columns().get(self.n_measured_columns) {
            // The chunks of an empty row group may point anywhere.
            if group.num_rows() == 0 && chunk.num_values() == 0 && self.n_measured_columns == 0 {
                self.group += 1;
                return Ok(ReadOutcome::Busy(0));
            }
            return self.measure(file, chunk).map(ReadOutcome::Busy);
        }
        let fits_memory = |bytes: &u64| *bytes <= self.memory[0].saturating_add(BATCH_BYTES);
        let size = self.memory.iter().rposition(fits_memory).unwrap_or(0);
        self.reserve(self.memory[size])?;
        let builder = ParquetRecordBatchReaderBuilder::new_with_metadata(
            file.handle()?,
            self.metadata.clone(),
        );
        let batches = builder
            .with_row_groups(vec![self.group])
            .with_batch_size(1 << size)
            .build();
        self.batches = Some(batches.map_err(not_parquet)?);
        Ok(ReadOutcome::Busy(self.metadata_bytes))
    }

    /// Measures the next page of a chunk, and returns its bytes.
    fn measure(&mut self, file: &mut SpoolFile, chunk: &ColumnChunkMetaData) -> Result<u64> {
        let scan = match &mut self.chunk {
            Some(scan) => scan,
            none => none.insert(ChunkScan::new(file, chunk)?),
        };
        if scan.unscanned_range.is_empty() {
            for (size, bytes) in self.memory.iter_mut().enumerate() {
                *bytes = bytes.saturating_add(scan.memory.bytes(size));
            }
            (self.chunk, self.n_measured_columns) = (None, self.n_measured_columns + 1);
            return Ok(0);
        }
        let header = scan.header(file)?;
        let start = scan.unscanned_range.start + header.header_bytes;
        if start + header.stored_bytes > scan.unscanned_range.end {
            return Err(not_parquet("a page ends after its column"));
        }
        let bytes = header.stored_bytes + header.plain_bytes;
        // A chunk that can never fit is refused at the first page that shows it.
        let needed_bytes = scan.memory.bytes(0).saturating_add(self.memory[0]);
        let needed_bytes = if needed_bytes > self.lease.capacity() {
            needed_bytes
        } else {
            bytes
        };
        reserve(
            &mut self.lease,
            needed_bytes.saturating_add(self.metadata_bytes),
            "a row group",
            SMALLER_PAGES_ADVICE,
        )?;
        header.check_expansion(chunk.compression(), || {
            file.read(start, header.stored_bytes)
        })?;
        let page = scan.pages.get_next_page().map_err(not_parquet)?;
        scan.memory.add(
            &page.ok_or_else(|| not_parquet("a page is missing"))?,
            self.lease.capacity(),
        )?;
        scan.unscanned_range.start = start + header.stored_bytes;
        Ok(bytes)
    }

    fn reserve(&mut self, bytes: u64) -> Result<()> {
        reserve(
            &mut self.lease,
            bytes.saturating_add(self.metadata_bytes),
            "a row group",
            SMALLER_PAGES_ADVICE,
        )
    }
}

impl ChunkScan {
    fn new(file: &mut SpoolFile, chunk: &ColumnChunkMetaData) -> Result<Self> {
        check_codec(chunk.compression())?;
        let start = chunk
            .dictionary_page_offset()
            .unwrap_or(chunk.data_page_offset()) as u64;
        let end = start.saturating_add(chunk.compressed_size() as u64);
        if end > file.bytes() {
            return Err(not_parquet("a column lies outside the file"));
        }
        let pages = SerializedPageReader::new(Arc::new(file.handle()?), chunk, 0, None);
        Ok(Self {
            pages: pages.map_err(not_parquet)?,
            unscanned_range: start..end,
            memory: ChunkMemory::new(chunk),
        })
    }

    fn header(&self, file: &mut SpoolFile) -> Result<PageHeader> {
        for length in HEADER_BYTES {
            if let Some(header) = PageHeader::parse(&file.read(self.unscanned_range.start, length)?)
            {
                return Ok(header);
            }
        }
        Err(not_parquet("invalid page header"))
    }
}
