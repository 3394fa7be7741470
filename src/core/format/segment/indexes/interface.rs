//! The interface that every kind of index has, and the inputs of its steps.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Range;
use std::sync::Arc;

use arrow_array::RecordBatch;
use bytes::Bytes;

use crate::error::{Error, Result};
use crate::format::segment::clusters::Codes;
use crate::format::segment::footer_draft::FooterDraft;
use crate::format::segment::head::{ColumnHead, Head};
use crate::format::segment::parts::{Parts, section};
use crate::format::segment::region::Region;
use crate::types::{AttrId, AttributeSchema, NamespaceSchema};

/// An index of one attribute in a segment, as its footer describes it.
pub(in crate::format::segment) trait SegmentIndex:
    Any + Debug + Send + Sync
{
    /// Appends the index, unless the attribute needs none of this kind.
    fn build(draft: &mut IndexDraft<'_>, attribute: &AttributeSchema) -> Result<()>
    where
        Self: Sized;

    /// Decodes the index; `None` if the column has none of this kind. Errors: `Corrupted`.
    fn open(stored: &StoredColumn<'_>) -> Result<Option<Self>>
    where
        Self: Sized;

    /// The region that a section belongs to, if the section is of this kind.
    fn region_of(_section: &str) -> Option<Region>
    where
        Self: Sized,
    {
        None
    }

    /// Compares a new index with its rows, as far as `build` and `open` have not. Errors: `Internal`.
    fn verify(&self, _sealed: &SealedColumn<'_>) -> Result<()> {
        Ok(())
    }

    /// The ranges that a warm-up loads last. `is_covered` tells whether a vector index has the rows.
    fn seldom_read_ranges(&self, _is_covered: bool) -> Vec<Range<u64>> {
        Vec::new()
    }

    /// The memory that the decoded index takes, bytes.
    fn footer_bytes(&self) -> usize;
}

/// The indexes of one attribute.
pub(super) type ColumnIndexes = [Arc<dyn SegmentIndex>];

pub(super) fn find<T: SegmentIndex>(indexes: &ColumnIndexes) -> Option<&T> {
    (indexes.iter()).find_map(|index| (&**index as &dyn Any).downcast_ref())
}

/// The name of a part or a section that belongs to an attribute.
pub(super) fn name_of(prefix: &str, attr: AttrId) -> String {
    format!("{prefix}{}", attr.0)
}

/// The attribute that a section belongs to, if its name has this prefix.
pub(super) fn attribute_of(section: &str, prefix: &str) -> Option<AttrId> {
    let number = section.strip_prefix(prefix)?.split('.').next()?;
    number.parse().ok().map(AttrId)
}

/// The expected checksums of each text index: of each row's tokens, and of all positions.
pub(super) type TextSums = BTreeMap<AttrId, (Vec<u64>, u64)>;

/// The sorted rows of a new segment.
#[derive(Clone, Copy)]
pub(in crate::format::segment) struct SealedRows<'a> {
    pub(in crate::format::segment) chunks: &'a [RecordBatch],
    pub(in crate::format::segment) schema: &'a NamespaceSchema,
    pub(in crate::format::segment) parquet: &'a Bytes,
}

/// An index file under construction.
pub(in crate::format::segment) struct IndexDraft<'a> {
    pub(super) rows: SealedRows<'a>,
    pub(super) footer: &'a mut FooterDraft,
    pub(super) file: &'a mut Vec<u8>,
    /// Made beside the Parquet file, since they take longest.
    pub(super) codes: Codes,
    /// The end of the last posting lists.
    pub(super) terms_start: Option<usize>,
    /// The sections that every search reads first, to be appended next to the footer.
    pub(in crate::format::segment) lead_sections: Vec<(String, Vec<u8>)>,
    pub(in crate::format::segment) text_sums: TextSums,
    /// Attributes that have values but no index because they are not filterable.
    pub(in crate::format::segment) unindexed: Vec<AttrId>,
}

impl<'a> IndexDraft<'a> {
    pub(in crate::format::segment) fn new(
        rows: SealedRows<'a>,
        footer: &'a mut FooterDraft,
        file: &'a mut Vec<u8>,
        codes: Codes,
    ) -> Self {
        Self {
            rows,
            footer,
            file,
            codes,
            terms_start: None,
            lead_sections: Vec::new(),
            text_sums: TextSums::new(),
            unindexed: Vec::new(),
        }
    }

    pub(super) fn has_values(&self, attr: AttrId) -> bool {
        let head = &self.footer.head;
        (head.columns.get(&attr)).is_some_and(|column| column.nulls < head.rows)
    }

    /// The offset of the next section.
    pub(super) fn offset(&self) -> u64 {
        self.file.len() as u64
    }

    pub(super) fn add_section(&mut self, name: String, bytes: &[u8]) {
        self.footer.section(name, self.file, bytes);
    }

    pub(super) fn add_part(&mut self, prefix: &str, attr: AttrId, bytes: &[u8]) {
        self.footer.part(name_of(prefix, attr), bytes);
    }
}

/// A column in a footer that is being decoded.
pub(in crate::format::segment) struct StoredColumn<'a> {
    pub(super) attr: AttrId,
    pub(super) column: &'a ColumnHead,
    pub(super) head: &'a Head,
    pub(super) parts: &'a Parts<'a>,
    /// Its indexes of the kinds that come earlier.
    pub(super) earlier: &'a ColumnIndexes,
}

impl<'a> StoredColumn<'a> {
    pub(super) fn key(&self) -> &'a str {
        self.parts.key
    }

    /// The rows of the segment, which the footer has found to fit.
    pub(super) fn n_rows(&self) -> u32 {
        self.head.rows as u32
    }

    pub(super) fn part(&self, prefix: &str) -> Result<Option<&'a [u8]>> {
        self.parts.find(&name_of(prefix, self.attr))
    }

    pub(super) fn section(&self, name: &str) -> Result<Range<u64>> {
        section(self.key(), &self.head.sections, name)
    }

    /// Adds the object and the part to an error from decoding that part.
    pub(super) fn locate(&self, prefix: &str, error: Error) -> Error {
        let name = name_of(prefix, self.attr);
        error.within(&format!("object `{}`, `{name}`", self.key()))
    }
}

/// A column of a new segment, as it was read back.
pub(in crate::format::segment) struct SealedColumn<'a> {
    pub(super) attr: AttrId,
    pub(super) rows: SealedRows<'a>,
    pub(super) file: &'a Bytes,
    pub(super) text_sums: &'a TextSums,
    pub(super) indexes: &'a ColumnIndexes,
}
