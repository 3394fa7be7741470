//! Documents of a bulk load, as JSON.

use std::sync::Arc;

use super::rows::{Row, Rows};
use crate::error::{Error, ErrorKind, Result};
use crate::files::json::RawDocuments;
use crate::files::{Failure, Names as ColumnNames, Piece};
use crate::runtime::Meter;
use crate::types::document::{Document, RawValue};
use crate::types::nesting::is_below;
use crate::types::{limits, system};
use crate::wire::json::reader as json;
use crate::wire::json::reader::{HEAP_BYTES, Scope};
use crate::wire::json::value::{AnyRaw, Names};

/// The field whose entries are attributes of a document that has no others: `{"id": 1, "vector": [..], "attributes": {..}}`.
const ATTRIBUTES_FIELD: &str = "attributes";

/// The place of a document's id.
#[derive(Debug, Clone)]
pub(crate) enum IdSource {
    /// A field of the document.
    Field(String),
    /// A value inside objects, by their keys joined with dots. It may be tagged with its type, as in `{"$oid": ".."}`.
    Path(String),
    /// The position of the document in its file, whatever fields it has.
    RowNumber,
}

/// Whether the error is due to memory rather than the document's content.
fn is_memory_error(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::TooLarge | ErrorKind::Unavailable)
}

/// Parses the documents of a piece, recording a failure for each invalid one. With `first_row_number`, a document without an id
/// gets its number.
///
/// Errors: `TooLarge` or `Unavailable` if memory is short.
pub(crate) fn parse_texts(
    texts: &RawDocuments,
    names: &ColumnNames,
    (id_source, first_row_number): (&IdSource, Option<u64>),
    keeps_object: &dyn Fn(&str) -> bool,
    meter: &Meter,
) -> Result<Piece> {
    let (id, first_row_number) = match id_source {
        IdSource::Field(name) => (Some(name.as_str()), first_row_number),
        // The documents get a number until their ids are taken out.
        IdSource::Path(_) => (None, Some(0)),
        IdSource::RowNumber => (None, first_row_number),
    };
    let mut piece = Piece::default();
    match parse_list(&texts.list, id, first_row_number, meter) {
        Ok(documents) if documents.len() == texts.lines.len() => {
            piece.documents = documents;
            piece.lines.clone_from(&texts.lines);
        }
        Err(error) if is_memory_error(&error) => return Err(error),
        // Parse one by one to isolate the invalid documents.
        _ => {
            for ((range, line), index) in texts.places.iter().zip(&texts.lines).zip(0..) {
                match parse_document(
                    &texts.list[range.clone()],
                    id,
                    first_row_number.map(|row_number| row_number + index),
                    meter,
                ) {
                    Ok(document) => {
                        piece.documents.push(document);
                        piece.lines.push(*line);
                    }
                    Err(error) if is_memory_error(&error) => return Err(error),
                    Err(error) => {
                        meter.charge((size_of::<Failure>() + error.message().len()) as u64)?;
                        piece.failures.push(Failure {
                            line: *line,
                            error: error.message().replacen("the body", "the document", 1),
                        });
                    }
                }
            }
        }
    }
    if let IdSource::Path(path) = id_source {
        take_ids(&mut piece, path);
    }
    for document in &mut piece.documents {
        if let Some(name) = flatten(document, names, keeps_object, meter)?
            && piece.notes.is_empty()
        {
            let note = format!(
                "nested objects were flattened into attributes such as `{name}`; the option `nested` keeps them"
            );
            piece.notes.push(note);
        }
    }
    Ok(piece)
}

/// Parses one value. Errors: as for a body.
pub(crate) fn parse_value(text: &str, meter: &Meter) -> Result<RawValue> {
    let scope = Scope::new(meter);
    json::parse(text.as_bytes(), &scope, AnyRaw(&scope))
}

/// Moves the value at `path` to the id of each document. One without it becomes a failure.
fn take_ids(piece: &mut Piece, path: &str) {
    let documents = std::mem::take(&mut piece.documents);
    for (mut document, line) in documents.into_iter().zip(std::mem::take(&mut piece.lines)) {
        match take_value(&mut document.attributes, path).map(without_type_tag) {
            Some(id @ (RawValue::Int(_) | RawValue::Uint(_) | RawValue::String(_))) => {
                piece.documents.push(Document { id, ..document });
                piece.lines.push(line);
            }
            _ => piece.failures.push(Failure {
                line,
                error: format!("missing `{path}`: expected an unsigned integer or a string"),
            }),
        }
    }
}

/// Removes the value at a path, and the objects that this leaves empty.
fn take_value(entries: &mut Vec<(Arc<str>, RawValue)>, path: &str) -> Option<RawValue> {
    if let Some(position) = entries.iter().position(|(name, _)| **name == *path) {
        return Some(entries.remove(position).1);
    }
    let position = entries.iter().position(|(name, _)| is_below(path, name))?;
    let (name, RawValue::Object(children)) = &mut entries[position] else {
        return None;
    };
    let value = take_value(children, &path[name.len() + 1..]);
    if children.is_empty() {
        entries.remove(position);
    }
    value
}

fn without_type_tag(value: RawValue) -> RawValue {
    match &value {
        RawValue::Object(entries) => match &entries[..] {
            [(tag, RawValue::String(digits))] if tag.starts_with("$number") => {
                digits.parse().map_or(RawValue::Null, RawValue::Int)
            }
            [(tag, tagged_value)] if tag.starts_with('$') => tagged_value.clone(),
            _ => value,
        },
        _ => value,
    }
}

fn parse_list(
    list: &[u8],
    id: Option<&str>,
    first_row_number: Option<u64>,
    meter: &Meter,
) -> Result<Vec<Document>> {
    let (scope, names) = (Scope::new(meter), Names::default());
    let rows = Rows {
        scope: &scope,
        names: &names,
        id,
        first_row_number,
    };
    Ok(json::parse(list, &scope, rows)?.unwrap_or_default())
}

fn parse_document(
    text: &[u8],
    id: Option<&str>,
    first_row_number: Option<u64>,
    meter: &Meter,
) -> Result<Document> {
    let (scope, names) = (Scope::new(meter), Names::default());
    let rows = Rows {
        scope: &scope,
        names: &names,
        id,
        first_row_number,
    };
    json::parse(text, &scope, Row { rows, row_idx: 0 })
}

/// Renames attributes and flattens nested objects to names such as `address.city`. Returns the last flattened name.
fn flatten(
    document: &mut Document,
    names: &ColumnNames,
    keeps_object: &dyn Fn(&str) -> bool,
    meter: &Meter,
) -> Result<Option<Arc<str>>> {
    let is_flat = |(name, value): &(Arc<str>, RawValue)| {
        !names.renamed.contains_key(&**name)
            && !names.is_excluded(name)
            && !matches!(value, RawValue::Object(_))
    };
    if document.attributes.iter().all(is_flat) {
        return Ok(None);
    }
    let is_beside_attributes = |(name, _): &(Arc<str>, RawValue)| {
        matches!(&*names.of(name), ATTRIBUTES_FIELD | "vector") || system::is_expiry_field(name)
    };
    let is_envelope = document.attributes.iter().all(is_beside_attributes);
    let mut last_flattened_name = None;
    let mut flat_attributes = Vec::with_capacity(document.attributes.len());
    for (name, value) in std::mem::take(&mut document.attributes) {
        match value {
            _ if names.is_excluded(&name) => {}
            RawValue::Object(entries) if is_envelope && &*name == ATTRIBUTES_FIELD => {
                for (name, value) in entries
                    .into_iter()
                    .filter(|(name, _)| !names.is_excluded(name))
                {
                    flatten_value(
                        names.of(&name),
                        value,
                        (names, keeps_object),
                        meter,
                        &mut flat_attributes,
                    )?;
                }
            }
            value => {
                let name = names.of(&name);
                let is_object = matches!(value, RawValue::Object(_)) && !keeps_object(&name);
                flatten_value(
                    name,
                    value,
                    (names, keeps_object),
                    meter,
                    &mut flat_attributes,
                )?;
                let last_attribute = flat_attributes.last().filter(|_| is_object);
                last_flattened_name = last_attribute
                    .map(|(name, _)| Arc::clone(name))
                    .or(last_flattened_name);
            }
        }
    }
    for path in names.excluded.iter().filter(|path| path.contains('.')) {
        flat_attributes.retain(|(name, _)| !is_below(name, path));
        take_value(&mut flat_attributes, path);
    }
    document.attributes = flat_attributes;
    Ok(last_flattened_name)
}

fn flatten_value(
    name: Arc<str>,
    value: RawValue,
    (names, keeps_object): (&ColumnNames, &dyn Fn(&str) -> bool),
    meter: &Meter,
    flat_attributes: &mut Vec<(Arc<str>, RawValue)>,
) -> Result<()> {
    match value {
        // Each entry repeats the name. One that is too long already is left for the write to refuse.
        RawValue::Object(entries)
            if !keeps_object(&name) && name.len() <= limits::ATTRIBUTE_NAME_BYTES_MAX =>
        {
            for (child_name, value) in entries {
                meter.charge((name.len() + child_name.len() + HEAP_BYTES) as u64)?;
                let name = Arc::from(format!("{name}.{child_name}"));
                if !names.is_excluded(&name) {
                    let rules = (names, keeps_object);
                    flatten_value(names.of(&name), value, rules, meter, flat_attributes)?;
                }
            }
        }
        value => flat_attributes.push((name, value)),
    }
    Ok(())
}
