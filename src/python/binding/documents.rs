//! The documents of a write: from rows, from columns, or from a table in Arrow's stream format.

use std::io::Cursor;
use std::sync::Arc;

use arrow_ipc::reader::StreamReader;
use elacsym_api::Tenant;
use elacsym_api::files::Names;
use elacsym_api::files::columns::Columns;
use elacsym_api::tenancy::existing;
use elacsym_api::wire::query::reply::encode;
use elacsym_api::wire::write::body::WriteDocuments;
use elacsym_api::wire::write::builder::DocumentBuilder;
use elacsym_engine::error::{Code, Error, ErrorKind, Result};
use elacsym_engine::types::document::{Document, RawAttributes, RawValue, SchemaSpec};
use elacsym_engine::types::limits::REQUEST_BODY_BYTES_MAX;
use elacsym_engine::types::write::WriteBatch;
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict};
use serde_json::{Map, Value};

use super::errors::exception;
use super::input::{invalid, to_json, to_name, to_raw};

/// The size that counts for a value besides its text or numbers.
const VALUE_BYTES: usize = 8;

/// A write whose Python objects have all been read.
#[derive(Default)]
pub(super) struct WriteInput {
    documents: WriteDocuments,
    options: Map<String, Value>,
    /// The types of a table's columns that their values would not reveal.
    column_types: SchemaSpec,
}

impl WriteInput {
    pub(super) fn new(fields: &Bound<'_, PyDict>) -> PyResult<Self> {
        let mut input = Self::default();
        for (name, value) in fields.iter().filter(|(_, value)| !value.is_none()) {
            let name = to_name(&name)?;
            let documents = match name {
                "upsert_rows" | "patch_rows" => input.read_rows(name, &value)?,
                "upsert_columns" | "patch_columns" => match value.cast::<PyBytes>() {
                    Ok(table) => input.read_table(table, name == "patch_columns")?,
                    Err(_) => input.read_columns(name, value.cast()?)?,
                },
                "deletes" => {
                    let ids = value.try_iter()?.map(|id| to_raw(&id?));
                    input.documents.deletes = Some(ids.collect::<PyResult<_>>()?);
                    continue;
                }
                _ => {
                    input.options.insert(name.to_owned(), to_json(&value)?);
                    continue;
                }
            };
            let (operation, field) = match name.starts_with("upsert") {
                true => ("upsert", &mut input.documents.upserts),
                false => ("patch", &mut input.documents.patches),
            };
            if field.replace(documents).is_some() {
                return Err(invalid(
                    fields.py(),
                    format!("expected `{operation}_rows` or `{operation}_columns`, found both"),
                ));
            }
        }
        Ok(input)
    }

    fn read_rows(&mut self, field: &str, rows: &Bound<'_, PyAny>) -> PyResult<Vec<Document>> {
        let (mut builder, mut documents) = (DocumentBuilder::default(), Vec::new());
        for row in rows.try_iter()? {
            let index = documents.len();
            let place = || format!("{field}[{index}]");
            let RawValue::Object(values) = to_raw(&row?)? else {
                return Err(invalid(
                    rows.py(),
                    format!("{}: expected a dict such as {{\"id\": 1}}", place()),
                ));
            };
            let document = self.build(&mut builder, values);
            documents
                .push(document.map_err(|error| exception(rows.py(), &error.within(&place())))?);
        }
        Ok(documents)
    }

    fn read_columns(
        &mut self,
        field: &str,
        columns: &Bound<'_, PyDict>,
    ) -> PyResult<Vec<Document>> {
        let (py, mut cells, mut n_rows) = (columns.py(), Vec::new(), None);
        for (name, column) in columns {
            let (name, length) = (Arc::<str>::from(to_name(&name)?), column.len()?);
            if length != *n_rows.get_or_insert(length) {
                let expected = n_rows.unwrap_or(length);
                return Err(invalid(
                    py,
                    format!(
                        "{field}: expected columns of equal length, found {length} values in `{name}` and {expected} before"
                    ),
                ));
            }
            cells.push((name, column.try_iter()?));
        }
        let (mut builder, mut documents) = (DocumentBuilder::default(), Vec::new());
        for row in 0..n_rows.unwrap_or(0) {
            let mut values = Vec::with_capacity(cells.len());
            for (name, column) in &mut cells {
                let value = column
                    .next()
                    .map_or(Ok(RawValue::Null), |cell| to_raw(&cell?))?;
                values.push((Arc::clone(name), value));
            }
            let document = self.build(&mut builder, values);
            documents.push(
                document.map_err(|error| {
                    exception(py, &error.within(&format!("{field}, row {row}")))
                })?,
            );
        }
        Ok(documents)
    }

    fn read_table(
        &mut self,
        table: &Bound<'_, PyBytes>,
        is_patch: bool,
    ) -> PyResult<Vec<Document>> {
        let (py, bytes) = (table.py(), table.as_bytes());
        let documents = py.detach(|| {
            let unreadable = |error| Error::invalid("cannot read the table").with_source(error);
            let (mut columns, mut builder, mut documents) = (
                Columns::new(Names::default(), false),
                DocumentBuilder::default(),
                Vec::new(),
            );
            if is_patch {
                columns = columns.keeping_nulls();
            }
            for batch in StreamReader::try_new(Cursor::new(bytes), None).map_err(unreadable)? {
                for Document { id, mut attributes } in
                    columns.piece(&batch.map_err(unreadable)?)?.documents
                {
                    attributes.push(("id".into(), id));
                    documents.push(self.build(&mut builder, attributes)?);
                }
            }
            let column_types = columns.schema().clone();
            self.column_types.attributes.extend(column_types.attributes);
            self.column_types.id_kind = self.column_types.id_kind.or(column_types.id_kind);
            Ok(documents)
        });
        documents.map_err(|error: Error| exception(py, &error))
    }

    /// Builds a document from values that include its id, and counts their size.
    fn build(&mut self, builder: &mut DocumentBuilder, values: RawAttributes) -> Result<Document> {
        self.documents.bytes += values
            .iter()
            .map(|(_, value)| value_bytes(value))
            .sum::<usize>();
        if self.documents.bytes > REQUEST_BODY_BYTES_MAX {
            let message = format!(
                "a write is atomic and has at most {REQUEST_BODY_BYTES_MAX} bytes: use `load`, which takes any size"
            );
            return Err(Error::new(ErrorKind::TooLarge, Code::BodyTooLarge, message));
        }
        builder.build_with_id(values)
    }

    /// The bytes by which an idempotency key knows its write again.
    pub(super) fn canonical_bytes(&self) -> Result<Vec<u8>> {
        let WriteDocuments {
            upserts,
            patches,
            deletes,
            ..
        } = &self.documents;
        encode(&(upserts, patches, deletes, &self.options))
    }

    /// Builds the write. The type of a table's column is declared if neither the write nor the namespace has one.
    pub(super) async fn into_batch(self, tenant: &Tenant) -> Result<WriteBatch> {
        let (mut batch, mut column_types) =
            (self.documents.into_batch(&self.options)?, self.column_types);
        if column_types == SchemaSpec::default() {
            return Ok(batch);
        }
        if let Some(description) = existing(tenant.describe().await)? {
            column_types
                .attributes
                .retain(|name, _| description.schema.get(name).is_none());
            column_types.id_kind = column_types
                .id_kind
                .filter(|_| description.schema.id_kind.is_none());
        }
        column_types
            .attributes
            .retain(|name, _| !name.starts_with('$'));
        if column_types != SchemaSpec::default() {
            let schema = batch.schema.get_or_insert_default();
            column_types.attributes.append(&mut schema.attributes);
            (schema.attributes, schema.id_kind) = (
                column_types.attributes,
                schema.id_kind.or(column_types.id_kind),
            );
        }
        Ok(batch)
    }
}

fn value_bytes(value: &RawValue) -> usize {
    VALUE_BYTES
        + match value {
            RawValue::String(text) => text.len(),
            RawValue::Numbers { values, .. } => size_of::<f32>() * values.len(),
            RawValue::Array(items) => items.iter().map(value_bytes).sum(),
            RawValue::Object(entries) => entries
                .iter()
                .map(|(name, value)| name.len() + value_bytes(value))
                .sum(),
            _ => 0,
        }
}
