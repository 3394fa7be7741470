//! Converts Arrow and Parquet columns to documents.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arrow_array::cast::AsArray;
use arrow_array::{Array, ArrayRef, RecordBatch};
use arrow_buffer::NullBuffer;
use arrow_schema::{DataType, Field};

use super::arrays::{Conversion, ListKind, UUID_BYTES, Unreadable, ValueReader, attribute_type};
use super::pandas::period_starts;
use super::{Names, Piece, VECTOR_ATTRIBUTE, excerpt};
use crate::error::{Error, Result};
use crate::format::segment::restore_unsigned;
use crate::types::document::{AttributeSpec, Document, RawValue, SchemaSpec};
use crate::types::{AttributeType, IdKind, ScalarType};

/// The entry of a schema's metadata by which the Python package marks a matrix. Its rows count from 0, like other bare vectors.
const BARE_VECTORS_KEY: &str = "elacsym:bare_vectors";

/// Converter from record batches to documents.
#[derive(Debug)]
pub struct Columns {
    names: Names,
    /// Whether to number rows from 1 if there is no id column.
    numbers_rows: bool,
    /// Whether a null is a value, as in a patch, where it removes the attribute.
    keeps_nulls: bool,
    /// Whether floats without a value get their type too.
    types_empty_columns: bool,
    /// The names of the file's columns.
    labels: Vec<String>,
    rows: u64,
    row_offset: u64,
    schema: SchemaSpec,
    /// The types that the namespace and the load declare.
    declared_types: BTreeMap<String, AttributeType>,
    noted_conversions: BTreeSet<(Arc<str>, Conversion)>,
}

impl Columns {
    /// Creates a converter for one file.
    pub fn new(names: Names, numbers_rows: bool) -> Self {
        Self {
            names,
            numbers_rows,
            keeps_nulls: false,
            types_empty_columns: false,
            labels: Vec::new(),
            rows: 0,
            row_offset: 0,
            schema: SchemaSpec::default(),
            declared_types: BTreeMap::new(),
            noted_conversions: BTreeSet::new(),
        }
    }

    /// Gives the documents a null for each missing value.
    #[must_use]
    pub fn keeping_nulls(mut self) -> Self {
        self.keeps_nulls = true;
        self
    }

    /// Numbers the rows after those of earlier files.
    pub(crate) fn with_row_offset(mut self, row_offset: u64) -> Self {
        self.row_offset = row_offset;
        self
    }

    /// Gives every column its type, for a schema that later rows cannot add to.
    pub(crate) fn typing_empty_columns(mut self, is_enabled: bool) -> Self {
        self.types_empty_columns = is_enabled;
        self
    }

    /// The names of the file's columns. Available after the first batch.
    pub(crate) fn labels(&self) -> &[String] {
        &self.labels
    }

    /// Reads decimals and lists as the types that their attributes have.
    #[must_use]
    pub fn with_types(mut self, types: BTreeMap<String, AttributeType>) -> Self {
        self.declared_types = types;
        self
    }

    /// Column types that cannot be inferred from values. Available after the first batch.
    pub fn schema(&self) -> &SchemaSpec {
        &self.schema
    }

    /// Converts a batch to documents. Errors: `InvalidRequest` for an unsupported type, too large an integer or a missing id
    /// column.
    pub fn piece(&mut self, batch: &RecordBatch) -> Result<Piece> {
        let fields = batch.schema();
        let names: Vec<&str> = fields
            .fields()
            .iter()
            .map(|field| field.name().as_str())
            .collect();
        let ids = self
            .names
            .find_id_column(&names, self.numbers_rows, "the file")?;
        let has_bare_vectors = fields.metadata().contains_key(BARE_VECTORS_KEY);
        let first_row_number = self.rows + 1;
        let row_numbers = (first_row_number..).take(batch.num_rows());
        let mut piece = Piece {
            documents: row_numbers
                .clone()
                .map(|row_number| Document {
                    id: RawValue::Uint(self.row_offset + row_number - u64::from(has_bare_vectors)),
                    attributes: Vec::with_capacity(names.len()),
                })
                .collect(),
            lines: row_numbers.collect(),
            ..Piece::default()
        };
        if self.rows == 0 {
            piece.notes = self.names.unknown_exclusions(&names);
            self.labels = names.iter().map(|name| (*name).to_owned()).collect();
        }
        self.rows += batch.num_rows() as u64;
        for (column_index, column) in batch.columns().iter().enumerate() {
            let field = fields.field(column_index);
            let column = &restore_unsigned(column, field);
            if Some(column_index) == ids {
                let starts = period_starts(field, column)?;
                let column = starts.as_ref().unwrap_or(column);
                if *column.data_type() == DataType::FixedSizeBinary(UUID_BYTES) {
                    self.schema.id_kind = Some(IdKind::Uuid);
                }
                let mut reader = ValueReader {
                    decimal_type: Some(ScalarType::Uint),
                    ..ValueReader::default()
                };
                let values = reader.values(column);
                let values =
                    values.map_err(|cause| unreadable_ids_error(names[column_index], &cause))?;
                for (document, id) in piece.documents.iter_mut().zip(values) {
                    document.id = id;
                }
            } else if !self.names.is_excluded(names[column_index]) {
                let name = self.names.of(&Arc::from(names[column_index]));
                self.push(&name, (field, column), None, &mut piece)?;
            }
        }
        Ok(piece)
    }

    /// Adds a column to the documents. A struct gives an attribute for each field, with no value where one of its `parent_nulls` is.
    fn push(
        &mut self,
        name: &Arc<str>,
        (field, column): (&Field, &ArrayRef),
        parent_nulls: Option<&NullBuffer>,
        piece: &mut Piece,
    ) -> Result<()> {
        if let Some(parent) = column.as_struct_opt() {
            let nulls = NullBuffer::union(parent_nulls, parent.nulls());
            for (field, child) in parent.fields().iter().zip(parent.columns()) {
                let child_name = Arc::from(format!("{name}.{}", field.name()));
                if !self.names.is_excluded(&child_name) {
                    self.push(
                        &self.names.of(&child_name),
                        (field, child),
                        nulls.as_ref(),
                        piece,
                    )?;
                }
            }
            return Ok(());
        }
        let mut reader = ValueReader::default();
        let starts = period_starts(field, column)?;
        reader
            .conversions
            .extend(starts.is_some().then_some(Conversion::PeriodStarts));
        let column = starts.as_ref().unwrap_or(column);
        match self.declared_types.get(&**name) {
            Some(AttributeType::Scalar(kind) | AttributeType::Array(kind)) => {
                reader.decimal_type = Some(*kind)
            }
            Some(AttributeType::Vector { .. }) => reader.list_kind = ListKind::Vector,
            _ if &**name == VECTOR_ATTRIBUTE || has_lists_of_lists(column.data_type()) => {
                reader.list_kind = ListKind::Vector
            }
            Some(_) => {}
            None => reader.list_kind = ListKind::Undeclared,
        }
        let values = reader.values(column);
        let values = values.map_err(|cause| unreadable_error(name, &cause))?;
        // pandas gives floats to a column without values, whatever the next batch or file may hold.
        let is_untyped = *column.data_type() == DataType::Float64
            && !self.types_empty_columns
            && values.iter().all(|value| *value == RawValue::Null);
        if let Some(kind) = attribute_type(column.data_type()).filter(|_| !is_untyped) {
            let spec = AttributeSpec::plain(kind);
            self.schema.attributes.insert(name.to_string(), spec);
        }
        for (row, (document, value)) in piece.documents.iter_mut().zip(values).enumerate() {
            if value != RawValue::Null && parent_nulls.is_none_or(|nulls| nulls.is_valid(row)) {
                document.attributes.push((Arc::clone(name), value));
            } else if self.keeps_nulls {
                document.attributes.push((Arc::clone(name), RawValue::Null));
            }
        }
        for conversion in reader.conversions {
            if self
                .noted_conversions
                .insert((Arc::clone(name), conversion))
            {
                piece.notes.push(conversion_note(name, conversion));
            }
        }
        Ok(())
    }
}

/// Whether a column has the shape of lists of vectors.
fn has_lists_of_lists(kind: &DataType) -> bool {
    fn items(kind: &DataType) -> Option<&DataType> {
        match kind {
            DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
                Some(item.data_type())
            }
            _ => None,
        }
    }
    items(kind)
        .and_then(items)
        .is_some_and(DataType::is_numeric)
}

fn conversion_note(name: &str, conversion: Conversion) -> String {
    let explanation = match conversion {
        Conversion::DroppedListNulls => "has nulls inside lists, which were left out",
        Conversion::MissingForNan => {
            "has NaN, which no attribute can hold, and which was read as a missing value"
        }
        Conversion::RoundedDecimals => {
            "has decimals that were rounded to floats: declare it as `string` (`schema`) to keep all digits"
        }
        Conversion::TruncatedTimes => "has times that were cut to whole milliseconds",
        Conversion::DurationsInSeconds => "has durations, which were read as seconds",
        Conversion::PeriodStarts => "has periods, which were read as the times at which they start",
    };
    format!("`{name}` {explanation}")
}

fn unreadable_error(name: &str, cause: &Unreadable) -> Error {
    Error::invalid(match cause {
        Unreadable::Type(kind) => format!(
            "column `{name}`: expected numbers, text, bytes, booleans, times, or lists, structs and maps of them, found {}; \
             convert the column, or leave it out (`exclude`)",
            excerpt(&kind.to_string())
        ),
        Unreadable::LargeInteger(number) => format!(
            "column `{name}`: expected an integer of 64 bits, found {number}; declare it as `uint`, `string` or `float` (`schema`)"
        ),
    })
}

fn unreadable_ids_error(name: &str, cause: &Unreadable) -> Error {
    let found = match cause {
        Unreadable::Type(kind) => excerpt(&kind.to_string()),
        Unreadable::LargeInteger(number) => number.clone(),
    };
    Error::invalid(format!(
        "column `{name}`: expected ids, which are integers below 2^64, UUIDs or text, found {found}; convert the column, or name \
         another (`id`)"
    ))
}
