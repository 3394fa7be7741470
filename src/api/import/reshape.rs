//! Changes to the documents of any format that the options ask for: constants, columns of JSON, and objects made of columns.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::options::ImportOptions;
use crate::error::{Error, ErrorKind, Result};
use crate::files::{Failure, Piece, excerpt};
use crate::runtime::Meter;
use crate::types::document::{Document, RawValue, SchemaSpec};
use crate::wire::write::bulk::parse_value;

/// The changes of one load.
pub(super) struct Reshaper {
    constants: Vec<(Arc<str>, RawValue)>,
    json_columns: BTreeSet<String>,
    /// The attributes of type `json` that a table has as text.
    json_attributes: Vec<String>,
    objects: BTreeSet<String>,
}

impl Reshaper {
    pub(super) fn new(options: &ImportOptions, json_attributes: Vec<String>) -> Self {
        let constants = options
            .constants
            .iter()
            .filter(|(name, _)| !options.names.is_excluded(name));
        Self {
            constants: constants
                .map(|(name, value)| (options.names.of(name), value.clone()))
                .collect(),
            json_columns: options.renamed_json_columns(),
            json_attributes,
            objects: options.objects.clone(),
        }
    }

    /// The types of a file's columns, without those that hold JSON: their values decide.
    pub(super) fn schema(&self, mut file_schema: SchemaSpec) -> SchemaSpec {
        (file_schema.attributes).retain(|name, _| {
            !self.json_columns.contains(name) && !self.json_attributes.contains(name)
        });
        file_schema
    }

    /// Changes the documents of a piece. One with invalid JSON becomes a failure.
    ///
    /// Errors: `InvalidRequest` for a second column of ids; `TooLarge` or `Unavailable` if memory is short.
    pub(super) fn apply(&self, piece: &mut Piece, meter: &Meter) -> Result<()> {
        let mut attributes = piece
            .documents
            .iter()
            .take(1)
            .flat_map(|document| &document.attributes);
        if attributes.any(|(name, _)| &**name == "id") {
            return Err(Error::invalid(
                "the file has `id` beside the column of the ids, and no attribute can have that name: rename it (`map`, as in \
                 `--map id=old_id`), or leave it out (`exclude`)",
            ));
        }
        if self.constants.is_empty()
            && self.json_columns.is_empty()
            && self.json_attributes.is_empty()
            && self.objects.is_empty()
        {
            return Ok(());
        }
        let rows = std::mem::take(&mut piece.documents)
            .into_iter()
            .zip(std::mem::take(&mut piece.lines));
        for (mut document, line) in rows {
            match self.reshape(&mut document, meter) {
                Ok(()) => {
                    piece.documents.push(document);
                    piece.lines.push(line);
                }
                Err(error)
                    if matches!(error.kind(), ErrorKind::TooLarge | ErrorKind::Unavailable) =>
                {
                    return Err(error);
                }
                Err(error) => piece.failures.push(Failure {
                    line,
                    error: error.message().replacen("the body", "the cell", 1),
                }),
            }
        }
        Ok(())
    }

    fn reshape(&self, document: &mut Document, meter: &Meter) -> Result<()> {
        for (name, value) in &self.constants {
            if document.attributes.iter().all(|(other, _)| other != name) {
                document.attributes.push((Arc::clone(name), value.clone()));
            }
        }
        let mut attributes = Vec::with_capacity(document.attributes.len());
        for (name, mut value) in std::mem::take(&mut document.attributes) {
            let is_json_text = matches!(value, RawValue::String(_))
                && self.json_attributes.iter().any(|other| **other == *name);
            if is_json_text || self.json_columns.contains(&*name) {
                value = from_json(value, meter)
                    .map_err(|error| error.within(&format!("column `{}`", excerpt(&name))))?;
            }
            self.nest(&mut attributes, &name, 0, value);
        }
        document.attributes = attributes;
        Ok(())
    }

    /// Adds a value to the `entries` of the object that the first `start` bytes of its path name, or to an object among them.
    fn nest(
        &self,
        entries: &mut Vec<(Arc<str>, RawValue)>,
        path: &Arc<str>,
        start: usize,
        value: RawValue,
    ) {
        let mut dots = path[start..]
            .match_indices('.')
            .map(|(offset, _)| start + offset);
        let Some(end) = dots.find(|end| self.objects.contains(&path[..*end])) else {
            let name = if start == 0 {
                Arc::clone(path)
            } else {
                path[start..].into()
            };
            return entries.push((name, value));
        };
        let is_parent = |(name, value): &(Arc<str>, RawValue)| {
            **name == path[start..end] && matches!(value, RawValue::Object(_))
        };
        let position = entries.iter().rposition(is_parent).unwrap_or_else(|| {
            entries.push((path[start..end].into(), RawValue::Object(Vec::new())));
            entries.len() - 1
        });
        if let RawValue::Object(children) = &mut entries[position].1 {
            self.nest(children, path, end + 1, value);
        }
    }
}

/// Parses a text, or each text of a list.
fn from_json(value: RawValue, meter: &Meter) -> Result<RawValue> {
    let parse = |value| match value {
        RawValue::String(text) => parse_value(&text, meter),
        other => Ok(other),
    };
    match value {
        RawValue::Array(items) => items
            .into_iter()
            .map(parse)
            .collect::<Result<_>>()
            .map(RawValue::Array),
        other => parse(other),
    }
}
