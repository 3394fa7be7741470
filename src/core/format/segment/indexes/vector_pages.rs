//! The pages of a vector column, and the checksums of its vectors.

use std::borrow::Cow;

use arrow_array::RecordBatch;

use super::interface::{IndexDraft, SealedRows, SegmentIndex, StoredColumn, attribute_of, name_of};
use crate::error::Result;
use crate::format::segment::head::names;
use crate::format::segment::metadata;
use crate::format::segment::read_back::{PLACEHOLDER_KEY, mismatch, slice_file};
use crate::format::segment::region::Region;
use crate::format::segment::vectors::{Page, VectorPages};
use crate::rows;
use crate::types::{AttrId, AttributeSchema, AttributeType};

impl SegmentIndex for VectorPages {
    /// Locates the values in the Parquet file, and compares them with the rows.
    fn build(draft: &mut IndexDraft<'_>, attribute: &AttributeSchema) -> Result<()> {
        let AttributeType::Vector { dims, element } = attribute.kind else {
            return Ok(());
        };
        let attr = attribute.id;
        let SealedRows {
            chunks,
            parquet: file,
            ..
        } = draft.rows;
        let parquet_metadata = metadata::decode(PLACEHOLDER_KEY, file.len() as u64, file.clone())?;
        let root = draft.footer.head.columns.range(..attr).count() + 1;
        let extents = metadata::pages(PLACEHOLDER_KEY, parquet_metadata.metadata(), attr, root)?;
        let mut vectors = chunks.iter().flat_map(|chunk| vector_bytes(chunk, attr));
        let mut validity = vec![0_u64; draft.footer.head.rows.div_ceil(64) as usize];
        let (mut pages, mut value, mut checks) = (Vec::new(), 0_u32, Vec::new());
        let mut expected_bytes: Vec<u8> = Vec::new();
        for extent in extents {
            expected_bytes.clear();
            let first_value = value;
            for row in extent.rows.clone() {
                let vector = vectors.next().ok_or_else(|| mismatch("pages of vectors"))?;
                let Some(vector) = vector else {
                    continue;
                };
                let start = expected_bytes.len();
                expected_bytes.extend_from_slice(&vector);
                let bytes = expected_bytes.get(start..).unwrap_or_default();
                checks.extend_from_slice(&crc32c::crc32c(bytes).to_le_bytes());
                if let Some(word) = validity.get_mut((row / 64) as usize) {
                    *word |= 1 << (row % 64);
                }
                value += 1;
            }
            let values_offset = extent.end.saturating_sub(expected_bytes.len() as u64);
            if slice_file(file, values_offset..extent.end)? != expected_bytes {
                return Err(mismatch("bytes of vectors"));
            }
            pages.push(Page {
                first_row: extent.rows.start,
                first_value,
                values_offset,
            });
        }
        if vectors.next().is_some() {
            return Err(mismatch("pages of vectors"));
        }
        let start = draft.offset();
        draft.add_section(name_of(names::CHECKS, attr), &checks);
        let rows = draft.footer.head.rows as u32;
        let validity = (value != rows).then_some(validity);
        let pages = Self::new(
            attr,
            (dims, element),
            rows,
            pages,
            validity,
            start..draft.offset(),
        );
        draft.add_part(names::PAGES, attr, &pages.encode_pages());
        if let Some(validity) = pages.encode_present() {
            draft.add_part(names::PRESENT, attr, &validity);
        }
        Ok(())
    }

    fn open(stored: &StoredColumn<'_>) -> Result<Option<Self>> {
        let AttributeType::Vector { dims, element } = stored.column.kind else {
            return Ok(None);
        };
        let pages = Self::decode(
            stored.key(),
            (stored.attr, (dims, element), stored.n_rows()),
            stored.parts.get(&name_of(names::PAGES, stored.attr))?,
            stored.part(names::PRESENT)?,
            stored.section(&name_of(names::CHECKS, stored.attr))?,
            stored.head.parquet_bytes,
        );
        pages.map(Some)
    }

    fn region_of(section: &str) -> Option<Region> {
        attribute_of(section, names::CHECKS).map(Region::Checksums)
    }

    fn footer_bytes(&self) -> usize {
        self.memory_bytes()
    }
}

/// The bytes of the vectors of a chunk, row by row; `None` for a row without one.
fn vector_bytes(chunk: &RecordBatch, attr: AttrId) -> impl Iterator<Item = Option<Cow<'_, [u8]>>> {
    let nulls = rows::vector_nulls(chunk, attr);
    let vectors = rows::vectors(chunk, attr).into_iter();
    vectors.flat_map(move |vectors| {
        (0..vectors.len()).map(move |row| {
            let has_vector = nulls.is_none_or(|nulls| nulls.is_valid(row));
            has_vector.then(|| vectors.bytes(row..row + 1))
        })
    })
}
