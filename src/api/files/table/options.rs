//! The options of a table.

use std::collections::BTreeMap;

use super::column::ColumnType;
use super::quotes::QuoteStyle;
use crate::files::Names;
use crate::types::AttributeType;

/// Options for reading a table. Anything unspecified is inferred.
#[derive(Debug, Clone, Default)]
pub struct TableOptions {
    /// Column renames and the id column.
    pub names: Names,
    /// Known types, by attribute name.
    pub types: BTreeMap<String, AttributeType>,
    /// The types of columns whose attribute has none yet, and the formats of others, by the name in the file.
    pub columns: BTreeMap<String, ColumnType>,
    /// Whether ids are strings; `None` if the namespace has no ids yet.
    pub text_ids: Option<bool>,
    /// Whether to number rows if there is no id column.
    pub numbered: bool,
    /// The rows of earlier files, which the numbers follow.
    pub row_offset: u64,
    /// The decimal separator.
    pub decimal: Option<char>,
    /// Whether dates such as 3/4/2024 begin with the day.
    pub day_first: Option<bool>,
    /// Whether the first row is data.
    pub lacks_header: bool,
    /// The quoting.
    pub quoting: Option<QuoteStyle>,
}

impl TableOptions {
    /// The name of the column of ids.
    pub(super) fn id_name(&self) -> &str {
        self.names.id.as_deref().unwrap_or("id")
    }
}
