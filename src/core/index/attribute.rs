//! The index of one attribute: its sections and their directory.
//!
//! | values | column | dictionary and lists |
//! |---|---|---|
//! | scalar numbers, booleans, times | values | - |
//! | scalar strings, UUIDs | dictionary ordinals | yes |
//! | lists of anything | - | of their elements |
//!
//! Rows without a value get their own posting list, unless no row or every row lacks one.

use std::ops::Range;
use std::sync::Arc;

use super::column::Column;
use super::cursor::{Reader, corrupt};
use super::dictionary::{Dictionary, StoredList};
use super::postings::ListForm;
use super::term;
use crate::error::Result;
use crate::types::{AttrId, AttributeType, ScalarType};

/// A section of the index file that belongs to an attribute index.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Section {
    /// Numbers in row order.
    Column,
    /// Sorted distinct values.
    Dictionary,
    /// Posting lists of frequent values, or of sparse vector dimensions (with weights).
    Lists,
    /// Rows without a value.
    Missing,
}

impl Section {
    /// All sections.
    pub const ALL: [Self; 4] = [Self::Column, Self::Dictionary, Self::Lists, Self::Missing];

    /// The section name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Column => "column",
            Self::Dictionary => "dictionary",
            Self::Lists => "lists",
            Self::Missing => "missing",
        }
    }
}

/// The scalar type and whether values are lists; `None` for a type that cannot be filtered, sorted or grouped on.
fn indexable_shape(kind: AttributeType) -> Option<(ScalarType, bool)> {
    match kind {
        AttributeType::Scalar(kind) => Some((kind, false)),
        AttributeType::Array(kind) => Some((kind, true)),
        _ => None,
    }
}

/// The directory of an attribute's index in one segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttributeIndex {
    /// The type of its values, or of the elements of its lists.
    pub kind: ScalarType,
    /// Whether its values are lists.
    pub is_list: bool,
    pub(super) n_rows: u32,
    pub(super) n_missing: u32,
    pub(super) column: Option<Column>,
    pub(super) dictionary: Option<Dictionary>,
    pub(super) missing: Option<StoredList>,
}

impl AttributeIndex {
    /// Creates an index with no sections; `None` if the type is not indexable.
    pub(super) fn empty(kind: AttributeType, n_rows: u32, n_missing: u32) -> Option<Self> {
        let (kind, is_list) = indexable_shape(kind)?;
        Some(Self {
            kind,
            is_list,
            n_rows,
            n_missing,
            column: None,
            dictionary: None,
            missing: None,
        })
    }

    /// The segment's row count.
    pub fn n_rows(&self) -> usize {
        self.n_rows as usize
    }

    /// The column in row order; lists have none.
    pub fn column(&self) -> Option<&Column> {
        self.column.as_ref()
    }

    /// The dictionary of distinct values; numeric scalars have none.
    pub fn dictionary(&self) -> Option<&Dictionary> {
        self.dictionary.as_ref()
    }

    /// Whether it has this section.
    fn has_section(&self, section: Section) -> bool {
        match section {
            Section::Column => !self.is_list,
            Section::Dictionary | Section::Lists => self.is_list || !term::is_number(self.kind),
            Section::Missing => self.n_missing > 0 && self.n_missing < self.n_rows,
        }
    }

    /// Encodes the directory.
    pub fn encode(&self) -> Vec<u8> {
        let mut encoded_bytes = Vec::new();
        if let Some(column) = &self.column {
            column.encode(&mut encoded_bytes);
        }
        if let Some(dictionary) = &self.dictionary {
            dictionary.encode(&mut encoded_bytes);
        }
        if let Some(missing) = &self.missing {
            encoded_bytes.push(u8::from(missing.form == ListForm::Roaring));
        }
        encoded_bytes
    }

    /// Decodes the directory of an attribute that is missing in `n_missing` of `n_rows` rows. `locate_section` locates the sections.
    /// Errors: `Corrupted`.
    pub fn decode(
        kind: AttributeType,
        (n_rows, n_missing): (u32, u64),
        locate_section: impl Fn(Section) -> Result<Range<u64>>,
        bytes: &[u8],
    ) -> Result<Self> {
        let n_missing = u32::try_from(n_missing)
            .ok()
            .filter(|n_missing| *n_missing <= n_rows)
            .ok_or_else(|| corrupt("rows without a value", n_rows, n_missing))?;
        let index = Self::empty(kind, n_rows, n_missing);
        let mut index = index.ok_or_else(|| corrupt("type", "one with an index", kind))?;
        let mut reader = Reader::new("directory of an attribute", bytes);
        if index.has_section(Section::Column) {
            let column = Column::decode(&mut reader, n_rows, locate_section(Section::Column)?)?;
            index.column = Some(column);
        }
        if index.has_section(Section::Dictionary) {
            let (entries, lists) = (
                locate_section(Section::Dictionary)?,
                locate_section(Section::Lists)?,
            );
            index.dictionary = Some(Dictionary::decode(&mut reader, entries, lists)?);
        }
        if index.has_section(Section::Missing) {
            let form = match reader.u8()? {
                0 => ListForm::Varints,
                1 => ListForm::Roaring,
                other => return Err(corrupt("form of a list", "0 or 1", other)),
            };
            index.missing = Some(StoredList {
                form,
                range: locate_section(Section::Missing)?,
                count: n_missing,
            });
        }
        reader.end()?;
        Ok(index)
    }

    /// Approximate memory usage in bytes.
    pub fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + self.column.as_ref().map_or(0, Column::memory_bytes)
            + self.dictionary.as_ref().map_or(0, Dictionary::memory_bytes)
    }
}

/// The index status of an attribute in a segment.
#[derive(Debug, Clone)]
pub enum IndexCoverage {
    /// No row has a value.
    Absent,
    /// An index.
    By(Arc<AttributeIndex>),
    /// Values, but no index.
    Not,
}

/// Looks up a segment's index for an attribute.
pub type Lookup<'a> = &'a dyn Fn(AttrId) -> IndexCoverage;
