//! Converts documents into one batch of rows in the layout of the extended schema.

use std::collections::BTreeMap;

use arrow_array::RecordBatch;

use super::embedding::{check_document, value_of};
use super::infer::{mismatch, row_label, with_row_context};
use super::row_list::RowList;
use crate::error::{Error, Result};
use crate::format::wal::check_frame_size;
use crate::rows::build::{ColumnBuilder, ColumnKind, RowsBuilder};
use crate::rows::layout;
use crate::rows::offsets::push_bytes;
use crate::rows::raw::{self, Mismatch};
use crate::rows::sparse::Width;
use crate::rows::{PatchedAttribute, padded_bytes};
use crate::types::document::{Document, RawAttributes, RawValue};
use crate::types::multi_vector::{MultiVector, encoded_list, encoding_name};
use crate::types::{AttrId, AttributeType, DocId, NamespaceSchema, RowMap, Value, limits};
use crate::vector::muvera::Encoder;

/// The target column of an attribute: its position and the values it accepts.
#[derive(Debug, Clone, Copy)]
struct ColumnTarget {
    attr: AttrId,
    position: usize,
    kind: AttributeType,
    filterable: bool,
    is_required: bool,
    multi_vector: Option<MultiVector>,
}

/// The reason a value cannot be stored.
enum Refusal {
    /// The value does not have the attribute's type.
    Mismatch(Mismatch),
    /// The value is too large, or an internal error occurred.
    Other(Error),
}

impl From<Mismatch> for Refusal {
    fn from(mismatch: Mismatch) -> Self {
        Self::Mismatch(mismatch)
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Self::Other(error)
    }
}

/// Builds the rows of documents whose ids are bound already and whose attributes are all in the schema.
pub(super) fn build(
    schema: &NamespaceSchema,
    documents: &[Document],
    ids: Vec<DocId>,
) -> Result<(Vec<DocId>, RecordBatch)> {
    build_rows(schema, RowList::Upserts, documents, ids, None)?.finish()
}

/// Like `build`, for patches: also returns the attributes that each sets, and requires no vectors.
pub(super) fn build_patches(
    schema: &NamespaceSchema,
    row_list: RowList,
    patches: &[Document],
    ids: Vec<DocId>,
) -> Result<(Vec<DocId>, RecordBatch, Vec<PatchedAttribute>)> {
    let mut set_rows = BTreeMap::new();
    let (ids, rows) = build_rows(schema, row_list, patches, ids, Some(&mut set_rows))?.finish()?;
    let set_rows = set_rows.into_iter();
    let set_rows = set_rows
        .map(|(attr, rows)| PatchedAttribute { attr, rows })
        .collect();
    Ok((ids, rows, set_rows))
}

/// `set_rows` collects the rows that set each attribute; `None` for upserts.
pub(super) fn build_rows(
    schema: &NamespaceSchema,
    row_list: RowList,
    documents: &[Document],
    ids: Vec<DocId>,
    mut set_rows: Option<&mut BTreeMap<AttrId, Vec<u32>>>,
) -> Result<RowsBuilder> {
    let targets: RowMap<&str, ColumnTarget> = layout::attributes_in_order(schema)
        .into_iter()
        .enumerate()
        .map(|(position, (name, attribute))| {
            let target = ColumnTarget {
                attr: attribute.id,
                position,
                kind: attribute.kind,
                filterable: attribute.filterable,
                is_required: attribute.is_required(),
                multi_vector: attribute.multi_vector,
            };
            (name, target)
        })
        .collect();
    let required_vectors: Vec<(&str, usize)> = schema
        .vectors()
        .into_iter()
        .filter(|(_, attribute)| set_rows.is_none() && attribute.is_required())
        .filter_map(|(name, _)| Some((name, targets.get(name)?.position)))
        .collect();
    let embeddings: Vec<_> = schema.embeddings().collect();
    let indexed_lists = schema.attributes.iter().filter_map(|(name, attribute)| {
        let shape = attribute
            .multi_vector
            .filter(|shape| shape.is_indexed && !documents.is_empty())?;
        Some((
            name.as_str(),
            Encoder::new(shape.dims as usize, schema.metric_of(attribute.id)?),
        ))
    });
    let encoders: Vec<(&str, Encoder)> = indexed_lists.collect();
    // Before the columns are allocated: sparse rows take thousands of times the size of their request.
    check_frame_size(padded_bytes(schema, documents.len()))?;
    let mut rows = RowsBuilder::new(schema, documents.len());
    let mut scratch = Vec::new();
    for (row, (document, id)) in documents.iter().zip(ids).enumerate() {
        let mut bytes = id_bytes(&id);
        let encodings = encodings_of(&encoders, document);
        // A derived document brings the encodings that were stored with it.
        let attributes = document.attributes.iter();
        let attributes =
            attributes.filter(|(name, _)| encoders.is_empty() || encoded_list(name).is_none());
        for (name, value) in attributes.chain(&encodings) {
            let Some(target) = targets.get(name.as_ref()) else {
                // Only nulls name attributes that inference did not add.
                continue;
            };
            let column = rows
                .column(target.position)
                .ok_or_else(|| Error::internal("an attribute has no column"))?;
            if column.len() > row {
                let error = Error::invalid(format!("attribute `{name}` occurs twice"));
                return Err(with_row_context(row_list, row, document, &error));
            }
            if let Some(set_rows) = &mut set_rows {
                set_rows.entry(target.attr).or_default().push(row as u32);
            }
            bytes +=
                push(column, *target, value, &mut scratch).map_err(|refusal| match refusal {
                    Refusal::Mismatch(type_mismatch) => {
                        mismatch(row_list, row, document, name, &type_mismatch)
                    }
                    Refusal::Other(error) => {
                        let text = format!("attribute `{name}`: {}", error.message());
                        with_row_context(
                            row_list,
                            row,
                            document,
                            &Error::new(error.kind(), error.code(), text),
                        )
                    }
                })?;
        }
        for (name, position) in &required_vectors {
            let is_missing = rows
                .column(*position)
                .is_none_or(|column| column.len() == row);
            if is_missing {
                let type_mismatch = missing_vector_mismatch(targets[name].kind);
                return Err(mismatch(row_list, row, document, name, &type_mismatch));
            }
        }
        for (target, embedding) in &embeddings {
            check_document(target, embedding, &document.attributes, set_rows.is_some())
                .map_err(|error| with_row_context(row_list, row, document, &error))?;
        }
        if bytes > limits::DOCUMENT_BYTES_MAX {
            let message = format!(
                "{}: a document has at most {} bytes, found {bytes}",
                row_label(row_list, row, document),
                limits::DOCUMENT_BYTES_MAX
            );
            return Err(row_list.locate(row, Error::invalid(message)));
        }
        rows.end_row(id);
    }
    Ok(rows)
}

/// The hidden vectors of the indexed lists that a document sets. An invalid list is reported with its own column.
fn encodings_of(encoders: &[(&str, Encoder)], document: &Document) -> RawAttributes {
    let encoding = |(name, encoder): &(&str, Encoder)| {
        let numbers = raw::multi_vector(value_of(&document.attributes, name)?, encoder.dims())
            .unwrap_or_default();
        let vector = match numbers.is_empty() {
            true => RawValue::Null,
            false => raw::of_vector(&encoder.document(&numbers)),
        };
        Some((encoding_name(name).into(), vector))
    };
    encoders.iter().filter_map(encoding).collect()
}

/// Adds one cell; returns its logical bytes.
fn push(
    column: &mut ColumnBuilder,
    target: ColumnTarget,
    value: &RawValue,
    scratch: &mut Vec<f32>,
) -> Result<usize, Refusal> {
    if *value == RawValue::Null {
        if target.is_required {
            return Err(missing_vector_mismatch(target.kind).into());
        }
        column.push_null();
        return Ok(0);
    }
    let mut bytes = 0;
    column.push_with::<Refusal>(|kind| match (kind, target.kind) {
        (ColumnKind::Scalar(builder), AttributeType::Scalar(scalar)) => {
            let value = raw::scalar(scalar, value)?;
            bytes = scalar_bytes(&value);
            check_size(bytes, bytes, target.filterable)?;
            Ok(builder.push(&value)?)
        }
        (ColumnKind::List(builder), AttributeType::Array(element)) => {
            let push = |item: Value| -> Result<(), Refusal> {
                let item_bytes = scalar_bytes(&item);
                bytes += item_bytes;
                check_size(item_bytes, bytes, target.filterable)?;
                Ok(builder.push_element(&item)?)
            };
            raw::elements(element, value, push, Refusal::from)?;
            Ok(builder.close()?)
        }
        (ColumnKind::List(builder), AttributeType::ArrayUnknown) => match raw::list_len(value) {
            Some(0) => Ok(builder.close()?),
            // A list with elements would have given the attribute its type.
            _ => Err(Mismatch::new(target.kind.to_string(), raw::show(value)).into()),
        },
        (ColumnKind::Bytes(builder), AttributeType::Bytes) => {
            let value = match target.multi_vector {
                Some(shape) => raw::multi_vector(value, shape.dims as usize)?
                    .into_iter()
                    .flat_map(f32::to_le_bytes)
                    .collect(),
                None => raw::bytes(value)?,
            };
            bytes = value.len();
            check_size(bytes, bytes, target.filterable)?;
            Ok(push_bytes(builder, &value)?)
        }
        (ColumnKind::Sparse(builder), AttributeType::Sparse | AttributeType::SparseF32) => {
            let width = Width::of(target.kind);
            let entries = match width {
                Width::Half => raw::sparse(value)?,
                Width::Single => raw::sparse_query(value)?,
            };
            bytes = entries
                .iter()
                .map(|(name, _)| name.len() + width.bytes())
                .sum();
            check_size(bytes, bytes, target.filterable)?;
            Ok(builder.push(&entries)?)
        }
        (ColumnKind::Vector(builder), AttributeType::Vector { dims, element }) => {
            raw::vector_of(element, value, scratch)?;
            if scratch.len() != dims as usize {
                let found_text = format!("a vector of {} dimensions", scratch.len());
                return Err(Mismatch::new(target.kind.to_string(), found_text).into());
            }
            bytes = scratch.len() * element.bytes();
            Ok(builder.push(scratch)?)
        }
        _ => Err(Error::internal("a column does not match its attribute's type").into()),
    })?;
    Ok(bytes)
}

fn missing_vector_mismatch(kind: AttributeType) -> Mismatch {
    Mismatch::new(format!("{kind}: every row carries every vector"), "nothing")
}

fn check_size(element_bytes: usize, total_bytes: usize, filterable: bool) -> Result<(), Error> {
    if filterable && element_bytes > limits::FILTERABLE_VALUE_BYTES_MAX {
        return Err(Error::invalid(format!(
            "a filterable value has at most {} bytes, found {element_bytes}: declare it in `schema` with \"filterable\": false, \
             and with \"full_text_search\": true to search it as text; or let long texts make their attributes unfilterable, by \
             the setting `server.long_text = \"unfilter\"` or a load's `long_text`, which leave a `tenant` attribute filterable",
            limits::FILTERABLE_VALUE_BYTES_MAX
        )));
    }
    if total_bytes > limits::ATTRIBUTE_VALUE_BYTES_MAX {
        return Err(Error::invalid(format!(
            "a value has at most {} bytes, found {total_bytes}",
            limits::ATTRIBUTE_VALUE_BYTES_MAX
        )));
    }
    Ok(())
}

fn scalar_bytes(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Bool(_) => 1,
        Value::Uuid(_) => 16,
        _ => 8,
    }
}

fn id_bytes(id: &DocId) -> usize {
    match id {
        DocId::Uint(_) => 8,
        DocId::Uuid(_) => 16,
        DocId::String(text) => text.len(),
    }
}
