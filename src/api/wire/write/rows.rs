//! Deserializes rows, columns and id lists directly into typed documents.

use std::fmt;

use serde::de::{DeserializeSeed, MapAccess, SeqAccess, Unexpected, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue as RawJson;

use crate::error::{Error, Result};
use crate::types::document::{Document, RawValue};
use crate::wire::json::escapes;
use crate::wire::json::reader::{
    HEAP_BYTES, Name, Scope, Step, list_bytes, shape_error, type_mismatch_error,
};
use crate::wire::json::value::{AnyRaw, Names};

/// Memory overhead of an interned name.
const NAME_BYTES: usize = 4 * size_of::<(Name, Name, usize)>() + HEAP_BYTES;

const EXPECTED_ID: &str = "an id: an unsigned integer or a string";

type ParseResult<T, E> = std::result::Result<T, E>;

/// Reads `upsert_rows`; `None` for null.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Rows<'a> {
    pub(crate) scope: &'a Scope<'a>,
    pub(crate) names: &'a Names,
    /// Name of the id field; `None` if all rows are numbered.
    pub(crate) id: Option<&'a str>,
    /// The number of the first row, if rows without an id get their number as one.
    pub(crate) first_row_number: Option<u64>,
}

impl<'de> DeserializeSeed<'de> for Rows<'_> {
    type Value = Option<Vec<Document>>;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> ParseResult<Self::Value, D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Rows<'_> {
    type Value = Option<Vec<Document>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a sequence")
    }

    fn visit_unit<E>(self) -> ParseResult<Self::Value, E> {
        Ok(None)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> ParseResult<Self::Value, A::Error> {
        let mut documents = Vec::new();
        loop {
            let row = Row {
                rows: self,
                row_idx: documents.len(),
            };
            let step = Step::Index(row.row_idx);
            match self.scope.within(step, || seq.next_element_seed(row))? {
                Some(document) => self.scope.push(&mut documents, document)?,
                None => return Ok(Some(documents)),
            }
        }
    }
}

/// Reads one document.
#[derive(Debug, Clone, Copy)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(
        rename = "Document",
        with = "serde_json::Map<String, serde_json::Value>"
    )
)]
#[cfg_attr(feature = "schema", schemars(
    description = "An id and attributes. A vector is a list of numbers, or base64 of little-endian float32.",
    extend("required" = ["id"], "properties" = {"id": {"$ref": "#/components/schemas/Id"}})
))]
pub(crate) struct Row<'a> {
    pub(crate) rows: Rows<'a>,
    /// The row's index in its batch.
    pub(crate) row_idx: usize,
}

impl<'de> DeserializeSeed<'de> for Row<'_> {
    type Value = Document;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> ParseResult<Document, D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Row<'_> {
    type Value = Document;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> ParseResult<Document, A::Error> {
        let scope = self.rows.scope;
        let mut id = None;
        let mut attributes = Vec::new();
        while let Some(name) = map.next_key_seed(Key {
            rows: self.rows,
            row_idx: self.row_idx,
        })? {
            let step = Step::Field(Name::clone(&name));
            let is_id = Some(&*name) == self.rows.id;
            let value = scope.within(step, || {
                if is_id {
                    map.next_value_seed(Id(scope))
                } else {
                    map.next_value_seed(AnyRaw(scope))
                }
            })?;
            if is_id {
                id = Some(value)
            } else {
                scope.push(&mut attributes, (name, value))?
            }
        }
        let missing_id_error = || {
            let name = self.rows.id.unwrap_or("id");
            Error::invalid(format!(
                "missing `{name}`: expected an unsigned integer or a string"
            ))
        };
        let row_number_id = || {
            Some(RawValue::Uint(
                self.rows.first_row_number? + self.row_idx as u64,
            ))
        };
        let id = scope.to_serde_result(id.or_else(row_number_id).ok_or_else(missing_id_error))?;
        scope.shrink(&mut attributes);
        Ok(Document { id, attributes })
    }
}

/// An attribute's name as a key of a row.
#[derive(Debug, Clone, Copy)]
struct Key<'a> {
    rows: Rows<'a>,
    row_idx: usize,
}

impl<'de> DeserializeSeed<'de> for Key<'_> {
    type Value = Name;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> ParseResult<Name, D::Error> {
        reader.deserialize_str(self)
    }
}

impl Visitor<'_> for Key<'_> {
    type Value = Name;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an attribute name")
    }

    fn visit_str<E: serde::de::Error>(self, name: &str) -> ParseResult<Name, E> {
        let (scope, names) = (self.rows.scope, self.rows.names);
        let n_interned = names.len();
        let shared_name = scope.to_serde_result(names.intern(name, self.row_idx))?;
        if names.len() > n_interned {
            scope.charge(name.len() + NAME_BYTES)?;
        }
        Ok(shared_name)
    }
}

/// Reads an id: an integer, `1.0` included, or text. Its kind and range are checked against the schema later.
///
/// Errors: 422 for a wrong shape; 400 for a lone surrogate, since replacing it could make distinct ids collide.
#[derive(Debug, Clone, Copy)]
struct Id<'a>(&'a Scope<'a>);

impl<'de> DeserializeSeed<'de> for Id<'_> {
    type Value = RawValue;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> ParseResult<RawValue, D::Error> {
        let text = <&RawJson>::deserialize(reader)?.get();
        let unexpected_value = match AnyRaw(self.0).read(text)? {
            RawValue::String(_) if escapes::has_replaced_surrogate(text) => {
                let message = "an id cannot have half of a surrogate pair, such as `\\ud83d` alone";
                return Err(self.0.refuse(Error::invalid(message)));
            }
            id @ (RawValue::Int(_) | RawValue::Uint(_) | RawValue::String(_)) => return Ok(id),
            RawValue::Float(value) => match RawValue::integer_of(value) {
                Some(id) => return Ok(RawValue::Int(id)),
                None => Unexpected::Float(value),
            },
            RawValue::Null => Unexpected::Unit,
            RawValue::Bool(value) => Unexpected::Bool(value),
            RawValue::Numbers { .. } | RawValue::Array(_) => Unexpected::Seq,
            RawValue::Object(_) => Unexpected::Map,
        };
        Err(type_mismatch_error(unexpected_value, EXPECTED_ID))
    }
}

/// Reads the values of a column, or ids if `ids` is set; `None` for null.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cells<'a> {
    pub(crate) scope: &'a Scope<'a>,
    pub(crate) ids: bool,
}

impl<'de> DeserializeSeed<'de> for Cells<'_> {
    type Value = Option<Vec<RawValue>>;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> ParseResult<Self::Value, D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Cells<'_> {
    type Value = Option<Vec<RawValue>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a sequence")
    }

    fn visit_unit<E>(self) -> ParseResult<Self::Value, E> {
        Ok(None)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> ParseResult<Self::Value, A::Error> {
        let mut cells = Vec::new();
        loop {
            let next_cell = self.scope.within(Step::Index(cells.len()), || {
                if self.ids {
                    seq.next_element_seed(Id(self.scope))
                } else {
                    seq.next_element_seed(AnyRaw(self.scope))
                }
            })?;
            match next_cell {
                Some(cell) => self.scope.push(&mut cells, cell)?,
                None => return Ok(Some(cells)),
            }
        }
    }
}

/// Reads `upsert_columns` into documents; `None` for null.
#[derive(Debug, Clone, Copy)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(with = "std::collections::BTreeMap<String, Vec<serde_json::Value>>")
)]
#[cfg_attr(feature = "schema", schemars(
    description = "Documents as lists of equal length, one for each attribute.",
    extend("required" = ["id"], "properties" = {"id": {"type": "array", "items": {"$ref": "#/components/schemas/Id"}}})
))]
pub(crate) struct Columns<'a>(pub(crate) Rows<'a>);

impl<'de> DeserializeSeed<'de> for Columns<'_> {
    type Value = Option<Vec<Document>>;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> ParseResult<Self::Value, D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Columns<'_> {
    type Value = Option<Vec<Document>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map")
    }

    fn visit_unit<E>(self) -> ParseResult<Self::Value, E> {
        Ok(None)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> ParseResult<Self::Value, A::Error> {
        let scope = self.0.scope;
        let mut ids = None;
        let mut columns = Vec::new();
        while let Some(name) = map.next_key_seed(Key {
            rows: self.0,
            // Not a real row index, so a request with both rows and columns is not misreported as a duplicate field.
            row_idx: usize::MAX - 1,
        })? {
            let cells = Cells {
                scope,
                ids: &*name == "id",
            };
            let step = Step::Field(Name::clone(&name));
            let column = scope.within(step, || {
                map.next_value_seed(cells)?
                    .ok_or_else(|| shape_error("invalid type: null, expected a sequence"))
            })?;
            match &*name {
                "id" => ids = Some(column),
                _ => scope.push(&mut columns, (name, column))?,
            }
        }
        let ids: Vec<RawValue> = scope.to_serde_result(validate_columns(ids, &columns))?;
        scope.charge(documents_bytes(ids.len(), columns.len()))?;
        Ok(Some(transpose(ids, columns)))
    }
}

/// Returns the ids. Errors: `InvalidRequest` if they are missing or a column differs in length.
fn validate_columns(
    ids: Option<Vec<RawValue>>,
    columns: &[(Name, Vec<RawValue>)],
) -> Result<Vec<RawValue>> {
    let ids = ids.ok_or_else(|| Error::invalid("missing column `id`"))?;
    let has_wrong_length = |(_, column): &&(Name, Vec<RawValue>)| column.len() != ids.len();
    match columns.iter().find(has_wrong_length) {
        None => Ok(ids),
        Some((name, column)) => Err(Error::invalid(format!(
            "columns differ in length: expected {} values as in `id`, found {} in `{name}`",
            ids.len(),
            column.len()
        ))),
    }
}

/// Heap size of the documents, excluding their values.
fn documents_bytes(n_documents: usize, n_attributes: usize) -> usize {
    let attributes = list_bytes::<(Name, RawValue)>(n_attributes);
    list_bytes::<Document>(n_documents).saturating_add(n_documents.saturating_mul(attributes))
}

/// Transposes equal-length columns into documents.
fn transpose(ids: Vec<RawValue>, columns: Vec<(Name, Vec<RawValue>)>) -> Vec<Document> {
    let mut documents: Vec<Document> = ids
        .into_iter()
        .map(|id| Document {
            id,
            attributes: Vec::with_capacity(columns.len()),
        })
        .collect();
    for (name, column) in columns {
        for (document, value) in documents.iter_mut().zip(column) {
            document.attributes.push((Name::clone(&name), value));
        }
    }
    documents
}
