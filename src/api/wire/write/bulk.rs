//! Documents of a bulk load, as JSON.

use std::sync::Arc;

use super::rows::{Row, Rows};
use crate::error::{Error, ErrorKind, Result};
use crate::files::json::RawDocuments;
use crate::files::{Failure, Names as ColumnNames, Piece};
use crate::runtime::Meter;
use crate::types::document::{Document, RawValue};
use crate::types::limits;
use crate::wire::json::reader as json;
use crate::wire::json::reader::{HEAP_BYTES, Scope};
use crate::wire::json::value::Names;

/// The field whose entries are attributes of the document itself: `{"id": 1, "vector": [..], "attributes": {..}}`.
const ATTRIBUTES_FIELD: &str = "attributes";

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
    first_row_number: Option<u64>,
    keeps_object: &dyn Fn(&str) -> bool,
    meter: &Meter,
) -> Result<Piece> {
    let id = names.id.as_deref().unwrap_or("id");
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

fn parse_list(
    list: &[u8],
    id: &str,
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
    id: &str,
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
        !names.renamed.contains_key(&**name) && !matches!(value, RawValue::Object(_))
    };
    if document.attributes.iter().all(is_flat) {
        return Ok(None);
    }
    let mut last_flattened_name = None;
    let mut flat_attributes = Vec::with_capacity(document.attributes.len());
    for (name, value) in std::mem::take(&mut document.attributes) {
        match value {
            RawValue::Object(entries) if &*name == ATTRIBUTES_FIELD => {
                for (name, value) in entries {
                    flatten_value(
                        names.of(&name),
                        value,
                        keeps_object,
                        meter,
                        &mut flat_attributes,
                    )?;
                }
            }
            value => {
                let is_object = matches!(value, RawValue::Object(_)) && !keeps_object(&name);
                flatten_value(
                    names.of(&name),
                    value,
                    keeps_object,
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
    document.attributes = flat_attributes;
    Ok(last_flattened_name)
}

fn flatten_value(
    name: Arc<str>,
    value: RawValue,
    keeps_object: &dyn Fn(&str) -> bool,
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
                flatten_value(name, value, keeps_object, meter, flat_attributes)?;
            }
        }
        value => flat_attributes.push((name, value)),
    }
    Ok(())
}
