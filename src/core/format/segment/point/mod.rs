//! Point reads: a few rows of a segment, from just the pages that hold them.
//!
//! Arrow's reader sets up codecs, level decoders and the dictionary for each column of each row group, which costs many times
//! a small page. Read `PointRead::plan` first, then `page.rs`.

mod array;
mod page;

use std::ops::Range;
use std::sync::Arc;

use arrow_array::{ArrayRef, RecordBatch, UInt32Array};
use arrow_schema::{DataType, SchemaRef};
use bytes::Bytes;

use self::array::ArrayDraft;
use self::page::{ChunkFormat, Codec, DataPage, ValueWidth};
use super::columns::projection;
use super::footer::Footer;
use super::metadata;
use crate::error::{Error, Fact, Result};
use crate::rows::layout;
use crate::types::AttrId;

pub use self::page::PageValues;

/// The most rows of a point read. Their values fit an array, even at 8 MiB each.
const ROWS_MAX: usize = super::BATCH_ROWS_LARGE;

/// A read of a few rows. The caller fetches [`Self::ranges`], and verifies them against the footer's checksums.
#[derive(Debug)]
pub struct PointRead {
    key: Arc<str>,
    schema: SchemaRef,
    rows: Vec<u32>,
    columns: Vec<ColumnPlan>,
    ranges: Vec<Range<u64>>,
    decoded_bytes: u64,
}

/// The result of a point read.
#[derive(Debug)]
pub struct PointRows {
    /// The rows, as [`super::ColumnRead`] returns them.
    pub batch: RecordBatch,
    /// The dictionaries that were decoded, by their offset in the file, for the next read.
    pub dictionaries: Vec<(u64, Arc<PageValues>)>,
}

/// The sources of one column. Each takes the next of the read's ranges.
#[derive(Debug)]
enum ColumnPlan {
    Pages(Vec<ChunkPlan>),
    /// Whether each row has a vector.
    Vectors(Vec<bool>),
}

/// The pages of one row group.
#[derive(Debug)]
struct ChunkPlan {
    dictionary: ChunkDictionary,
    /// The first row of each page, and how many of the read's rows it holds.
    pages: Vec<(u32, usize)>,
    max_definition_level: u32,
    format: ChunkFormat,
}

#[derive(Debug)]
enum ChunkDictionary {
    Absent,
    Decoded(Arc<PageValues>),
    /// At this offset, before the pages.
    Stored(u64),
}

impl PointRead {
    /// Plans a read like [`super::ColumnRead::new`]; `None` if that must do it: for many rows or none, and for sparse vectors.
    ///
    /// `find_dictionary` returns the dictionary at an offset, if an earlier read has decoded it.
    pub fn plan(
        footer: &Footer,
        (attrs, with_id): (&[AttrId], bool),
        rows: &[u32],
        find_dictionary: impl Fn(u64) -> Option<Arc<PageValues>>,
    ) -> Option<Self> {
        if rows.len() > ROWS_MAX
            || !rows.is_sorted_by(|a, b| a < b)
            || *rows.last()? >= footer.rows()
        {
            return None;
        }
        let (roots, schema) = projection(footer, attrs, with_id);
        let mut read = Self {
            key: Arc::clone(footer.key()),
            schema: Arc::clone(&schema),
            rows: rows.to_vec(),
            columns: Vec::with_capacity(roots.len()),
            ranges: Vec::new(),
            decoded_bytes: 0,
        };
        let fields = schema.fields().iter().skip(usize::from(!with_id));
        for (root, field) in roots.into_iter().zip(fields) {
            let column = match field.data_type() {
                DataType::FixedSizeList(..) => {
                    let pages = footer.vector_pages(layout::attr_of(field.name())?)?;
                    let ranges: Vec<_> = rows.iter().map(|row| pages.range_of(*row)).collect();
                    read.ranges.extend(ranges.iter().flatten().cloned());
                    read.decoded_bytes += pages.vector_bytes() * rows.len() as u64;
                    ColumnPlan::Vectors(ranges.iter().map(Option::is_some).collect())
                }
                data_type => {
                    ValueWidth::of(data_type)?;
                    ColumnPlan::Pages(read.plan_pages(footer, root, &find_dictionary)?)
                }
            };
            read.columns.push(column);
        }
        Some(read)
    }

    fn plan_pages(
        &mut self,
        footer: &Footer,
        root: usize,
        find_dictionary: &impl Fn(u64) -> Option<Arc<PageValues>>,
    ) -> Option<Vec<ChunkPlan>> {
        let file = footer.parquet().metadata();
        let leaf = metadata::leaves(file, root).start;
        let (mut chunks, mut later_rows, mut group_start) = (Vec::new(), &self.rows[..], 0);
        for (group_index, group_end) in footer.row_group_ends().enumerate() {
            let first_row = std::mem::replace(&mut group_start, group_end);
            let rows;
            (rows, later_rows) =
                later_rows.split_at(later_rows.partition_point(|row| *row < group_end));
            if rows.is_empty() {
                continue;
            }
            let chunk = file.row_groups().get(group_index)?.columns().get(leaf)?;
            let codec = Codec::of(chunk.compression())?;
            let page_index = file.page_index_for_row_group(group_index);
            let locations = page_index.page_locations(leaf)?;
            // The footer has checked that these offsets lie in the file.
            let dictionary = match chunk.dictionary_page_offset().map(|offset| offset as u64) {
                None => ChunkDictionary::Absent,
                Some(offset) => find_dictionary(offset)
                    .map_or(ChunkDictionary::Stored(offset), ChunkDictionary::Decoded),
            };
            if let ChunkDictionary::Stored(offset) = dictionary {
                self.ranges.push(offset..chunk.data_page_offset() as u64);
                self.decoded_bytes += chunk.data_page_offset() as u64 - offset;
            }
            let bytes_max = u64::try_from(chunk.uncompressed_size()).ok()?;
            let mut pages: Vec<(u32, usize)> = Vec::new();
            for row in rows {
                let row_in_group = i64::from(row - first_row);
                let next_page =
                    locations.partition_point(|page| page.first_row_index <= row_in_group);
                let page = locations.get(next_page.checked_sub(1)?)?;
                let page_row = first_row + page.first_row_index as u32;
                match pages.last_mut() {
                    Some((last_page_row, n_rows)) if *last_page_row == page_row => *n_rows += 1,
                    _ => {
                        let (start, n_bytes) =
                            (page.offset as u64, page.compressed_page_size as u64);
                        pages.push((page_row, 1));
                        self.ranges.push(start..start + n_bytes);
                        self.decoded_bytes += n_bytes.max(bytes_max / locations.len() as u64);
                    }
                }
            }
            chunks.push(ChunkPlan {
                dictionary,
                pages,
                max_definition_level: u32::try_from(chunk.column_descr().max_def_level()).ok()?,
                format: ChunkFormat {
                    codec,
                    bytes_max,
                    values_max: u64::try_from(chunk.num_values()).ok()?,
                },
            });
        }
        later_rows.is_empty().then_some(chunks)
    }

    /// The ranges of the Parquet file that [`Self::decode`] needs.
    pub fn ranges(&self) -> &[Range<u64>] {
        &self.ranges
    }

    /// The bytes that those ranges expand to, judging by the average page of each column.
    pub fn decoded_bytes(&self) -> u64 {
        self.decoded_bytes
    }

    /// Decodes the rows from the bytes of [`Self::ranges`]. Errors: `Corrupted` naming the object.
    pub fn decode(self, bytes: &[Bytes]) -> Result<PointRows> {
        self.try_decode(bytes).ok_or_else(|| {
            Error::corrupted(format!(
                "object `{}` is damaged: cannot decode the pages of its rows",
                self.key
            ))
            .with_fact(Fact::Object(self.key.to_string()))
        })
    }

    fn try_decode(&self, bytes: &[Bytes]) -> Option<PointRows> {
        let (mut pieces, mut dictionaries) = (bytes.iter(), Vec::new());
        let mut arrays: Vec<ArrayRef> = Vec::with_capacity(self.schema.fields().len());
        if self.columns.len() < self.schema.fields().len() {
            arrays.push(Arc::new(UInt32Array::from(self.rows.clone())));
        }
        for (column, field) in self
            .columns
            .iter()
            .zip(self.schema.fields().iter().skip(arrays.len()))
        {
            let data_type = field.data_type();
            arrays.push(match column {
                ColumnPlan::Vectors(are_present) => {
                    array::vectors(data_type, are_present, &mut pieces)?
                }
                ColumnPlan::Pages(chunks) => {
                    self.decode_pages(data_type, chunks, &mut pieces, &mut dictionaries)?
                }
            });
        }
        let batch = RecordBatch::try_new(Arc::clone(&self.schema), arrays).ok()?;
        Some(PointRows {
            batch,
            dictionaries,
        })
    }

    fn decode_pages<'a>(
        &self,
        data_type: &DataType,
        chunks: &[ChunkPlan],
        pieces: &mut impl Iterator<Item = &'a Bytes>,
        new_dictionaries: &mut Vec<(u64, Arc<PageValues>)>,
    ) -> Option<ArrayRef> {
        let (width, is_list) = (
            ValueWidth::of(data_type)?,
            matches!(data_type, DataType::List(_)),
        );
        let (mut draft, mut rows) = (ArrayDraft::default(), self.rows.iter());
        for chunk in chunks {
            let format = chunk.format;
            let dictionary = match &chunk.dictionary {
                ChunkDictionary::Absent => None,
                ChunkDictionary::Decoded(values) => Some(Arc::clone(values)),
                ChunkDictionary::Stored(offset) => {
                    let values =
                        Arc::new(PageValues::of_dictionary(pieces.next()?, width, format)?);
                    new_dictionaries.push((*offset, Arc::clone(&values)));
                    Some(values)
                }
            };
            for (first_row, n_rows) in &chunk.pages {
                let levels = (is_list, chunk.max_definition_level);
                let mut page =
                    DataPage::decode(pieces.next()?, width, levels, format, dictionary.as_deref())?;
                for row in rows.by_ref().take(*n_rows) {
                    let values = page.seek((row - first_row) as usize)?;
                    for value in values.clone().unwrap_or_default() {
                        draft.push_value(page.value(value)?);
                    }
                    if values.is_none() && !is_list {
                        draft.push_value(width.zeros());
                    }
                    draft.end_row(values.is_some());
                }
            }
        }
        draft.finish(data_type)
    }
}
