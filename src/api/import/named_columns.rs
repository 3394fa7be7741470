//! Looks for the columns that the options of a load name, so that a misspelled name does not pass in silence.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::options::ImportOptions;
use crate::error::{Error, Result};
use crate::files::excerpt;
use crate::types::document::{Document, RawValue};
use crate::types::nesting::is_below;

/// Columns that a refusal lists.
const LISTED_COLUMNS_MAX: usize = 20;

/// The columns that a file has not shown so far.
pub(super) struct NamedColumns {
    /// By the name in the option.
    missing: BTreeMap<String, NamedColumn>,
    /// The first columns of the file; `None` until it has had a row.
    listing: Option<String>,
    /// Whether an earlier piece has gone to be written, so that a refusal would leave a part of the file.
    has_earlier_piece: bool,
}

struct NamedColumn {
    attribute: Arc<str>,
    is_required: bool,
}

impl NamedColumns {
    pub(super) fn new(options: &ImportOptions) -> Self {
        let names = (options.names.renamed.keys())
            .chain(options.column_types.keys())
            .chain(&options.json_columns)
            .chain(&options.required_columns);
        let column = |name: &String| NamedColumn {
            attribute: options.names.of(&name.as_str().into()),
            is_required: options.required_columns.contains(name),
        };
        Self {
            missing: names.map(|name| (name.clone(), column(name))).collect(),
            listing: None,
            has_earlier_piece: false,
        }
    }

    /// Looks at the next documents. `columns` has the names in the file, if its format lists them.
    pub(super) fn look_at(&mut self, documents: &[Document], columns: Option<&[String]>) {
        let Some(first) = documents.first().filter(|_| !self.missing.is_empty()) else {
            return;
        };
        self.has_earlier_piece = self.listing.is_some();
        self.missing.retain(|name, column| {
            let has_value = |document: &Document| has_path(&document.attributes, &column.attribute);
            let is_listed = |label: &String| label == name || *label == *column.attribute;
            !columns.unwrap_or_default().iter().any(is_listed) && !documents.iter().any(has_value)
        });
        self.listing.get_or_insert_with(|| {
            let names: Vec<&str> = match columns {
                Some(columns) => columns.iter().map(String::as_str).collect(),
                None => first.attributes.iter().map(|(name, _)| &**name).collect(),
            };
            let names = names.into_iter().take(LISTED_COLUMNS_MAX);
            Vec::from_iter(names.map(excerpt)).join(", ")
        });
    }

    /// Returns a note for each missing column, once no more can come. Errors: `InvalidRequest` if it is required, and no
    /// row has been written.
    pub(super) fn finish(&mut self) -> Result<Vec<String>> {
        let Some(listing) = &self.listing else {
            return Ok(Vec::new());
        };
        let report = |(name, column): (String, NamedColumn)| {
            let problem = format!(
                "the file has no column `{}`, which an option names",
                excerpt(&name)
            );
            if column.is_required && !self.has_earlier_piece {
                return Err(Error::invalid(format!(
                    "{problem}: expected one of {listing}"
                )));
            }
            Ok(problem)
        };
        std::mem::take(&mut self.missing)
            .into_iter()
            .map(report)
            .collect()
    }
}

/// Whether there is a value at a path, or below it. The parser bounds the depth.
fn has_path(entries: &[(Arc<str>, RawValue)], path: &str) -> bool {
    entries.iter().any(|(name, value)| match value {
        RawValue::Object(children) if is_below(path, name) => {
            has_path(children, &path[name.len() + 1..])
        }
        _ => **name == *path || is_below(name, path),
    })
}
