//! The head of a footer: the columns of a segment, and the names and places of its sections and parts.

use std::collections::BTreeMap;

use arrow_schema::FieldRef;
use serde::{Deserialize, Serialize};

use crate::index::{Section, TextSection};
use crate::types::{AttrId, AttributeType, IdKind, Stats};

/// Names of sections and parts. Per-attribute names end in the attribute number.
pub(super) mod names {
    pub(in super::super) const IDS: &str = "ids";
    pub(in super::super) const CHECKS: &str = "checks.";
    pub(in super::super) const CLUSTERS: &str = "clusters.";
    pub(in super::super) const SCAN_CODES: &str = "codes.scan.";
    pub(in super::super) const ROW_CODES: &str = "codes.rows.";
    pub(in super::super) const SIGN_CODES: &str = "codes.signs.";
    pub(in super::super) const SIGNS: &str = "signs.";
    pub(in super::super) const TENANT_CODES: &str = "codes.tenants.";
    pub(in super::super) const TENANTS: &str = "tenants.";
    pub(in super::super) const PARQUET: &str = "parquet";
    pub(in super::super) const PARQUET_SUMS: &str = "sums.parquet";
    pub(in super::super) const INDEX_SUMS: &str = "sums.index";
    pub(in super::super) const ID_DIRECTORY: &str = "ids.directory";
    pub(in super::super) const ID_FILTER: &str = "ids.filter";
    pub(in super::super) const ID_CHECKS: &str = "ids.checks";
    pub(in super::super) const PAGES: &str = "pages.";
    pub(in super::super) const PRESENT: &str = "present.";
    pub(in super::super) const ATTRIBUTE: &str = "attr.";
    pub(in super::super) const TEXT: &str = "text.";
}

/// The sort order of a segment's rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RowOrder {
    /// Ascending by id.
    Ids,
}

/// A range of bytes, written `[start, end]`.
pub(super) type Span = (u64, u64);

/// The JSON table of contents at the start of a footer.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Head {
    pub(super) rows: u64,
    pub(super) row_order: RowOrder,
    pub(super) logical_bytes: u64,
    pub(super) id_kind: IdKind,
    pub(super) parquet_bytes: u64,
    /// Attributes by number.
    pub(super) columns: BTreeMap<AttrId, ColumnHead>,
    pub(super) stats: Stats,
    /// Parts of the index file before the footer.
    pub(super) sections: BTreeMap<String, Span>,
    /// Parts of the footer, with offsets relative to the end of this head.
    pub(super) parts: BTreeMap<String, Span>,
}

/// A column of the segment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ColumnHead {
    #[serde(rename = "type")]
    pub(super) kind: AttributeType,
    pub(super) nulls: u64,
}

/// An attribute's column in a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Column {
    /// The attribute.
    pub attr: AttrId,
    /// The name of the attribute when the segment was written.
    pub name: Box<str>,
    /// The type when the segment was written; only `[]unknown` can have been refined since.
    pub kind: AttributeType,
    /// Rows without a value.
    pub nulls: u64,
    /// The root column index in the Parquet file.
    pub(super) root: usize,
    /// The Arrow field in the layout of `rows`.
    pub(super) field: FieldRef,
}

/// The name of a section of an attribute's text index.
pub(super) fn text_section_name(attr: AttrId, section: TextSection) -> String {
    format!("{}{}.{}", names::TEXT, attr.0, section.name())
}

/// The name of a section of an attribute's index.
pub(super) fn section_name(attr: AttrId, section: Section) -> String {
    format!("{}{}.{}", names::ATTRIBUTE, attr.0, section.name())
}
