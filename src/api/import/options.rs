//! The options of an import.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::error::Result;
use crate::files::Names;
use crate::files::plan::Plan;
use crate::files::table::{ColumnType, QuoteStyle, TableOptions};
use crate::files::text::Text;
use crate::runtime::{MemoryBudget, Meter};
use crate::types::document::{RawValue, SchemaSpec};
use crate::types::encryption::Encryption;
use crate::types::write::WriteBatch;
use crate::types::{AttributeType, DistanceMetric, IdKind, NamespaceSchema};
use crate::wire::encryption::parse_encryption;
use crate::wire::namespace::schema::parse_schema_body;
use crate::wire::parameters::Parameters;

/// The accepted parameter names.
const PARAMETER_NAMES: [&str; 26] = [
    "ttl_seconds",
    "nested",
    "on_error",
    "id",
    "vector",
    "map",
    "number_rows",
    "encoding",
    "decimal",
    "dates",
    "schema",
    "distance_metric",
    "dry_run",
    "format",
    "header",
    "quoting",
    "column",
    "exclude",
    "path",
    "set",
    "json",
    "object",
    "row_offset",
    "long_text",
    "require",
    "encryption",
];
/// The largest `row_offset`. Numbers stay far below the largest id.
const ROW_OFFSET_MAX: u64 = 1 << 53;
const COLUMN_SYNTAX: &str = "NAME=TYPE, with string, int, uint, float, int_comma, uint_comma, float_comma, bool, ymd, dmy, mdy or list";
/// Memory limit for parsing a schema, bytes.
const SCHEMA_MEMORY_BYTES_MAX: u64 = 1 << 20;

/// Options for reading a file. Whatever is not set is inferred from its content.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct ImportOptions {
    pub(super) skips_invalid_rows: bool,
    pub(super) names: Names,
    pub(super) numbers_rows: bool,
    pub(super) encoding: Option<String>,
    pub(super) decimal: Option<char>,
    pub(super) day_first: Option<bool>,
    pub(super) schema: SchemaSpec,
    pub(super) metric: Option<DistanceMetric>,
    pub(super) ttl_seconds: Option<u64>,
    /// The encryption that the namespace has, or gets if the load creates it.
    pub(super) encryption: Option<Encryption>,
    /// Whether objects in JSON input stay objects, instead of becoming attributes with dotted names.
    pub(super) is_nested: bool,
    pub(super) is_dry_run: bool,
    /// The format; overrides the content type.
    pub(super) format: Option<String>,
    lacks_header: bool,
    pub(super) quoting: Option<QuoteStyle>,
    pub(super) column_types: BTreeMap<String, ColumnType>,
    /// The columns without which the file is refused.
    pub(super) required_columns: BTreeSet<String>,
    /// Whether the rows only fix the schema of a distributed load.
    pub(super) is_sample: bool,
    /// The path of the rows in a JSON document.
    pub(super) path: Option<String>,
    /// Attributes that every document gets.
    pub(super) constants: Vec<(Arc<str>, RawValue)>,
    /// The columns that hold JSON text, and the objects that columns with dotted names make up.
    pub(super) json_columns: BTreeSet<String>,
    pub(super) objects: BTreeSet<String>,
    pub(super) row_offset: u64,
    /// Whether a long text makes an attribute of the namespace unfilterable, as it does a new one.
    pub(super) unfilters_long_text: bool,
}

impl ImportOptions {
    /// Parses the parameters of a bulk load. Errors: `InvalidRequest` naming the first invalid one and its valid values.
    pub fn parse(parameters: &Parameters) -> Result<Self> {
        let mut options = Self::default();
        for (name, value) in parameters.only(&PARAMETER_NAMES)?.pairs() {
            options = options.with_parameter(name, value)?;
        }
        Ok(options)
    }

    /// Sets the format, which overrides the content type and the file name: `ndjson`, `json`, `csv`, `tsv`, `parquet`, `arrow`,
    /// `npy` or `fvecs`.
    pub fn format(mut self, format: &str) -> Self {
        self.format = Some(format.to_owned());
        self
    }

    /// Names the column or field that holds the ids, by default `id`.
    pub fn id_column(mut self, name: &str) -> Self {
        self.names.id = Some(name.to_owned());
        self
    }

    /// Names the column or field that holds the vectors, by default `vector`.
    pub fn vector_column(self, name: &str) -> Self {
        self.rename(name, "vector")
    }

    /// Stores a column or field under another name.
    pub fn rename(mut self, column: &str, attribute: &str) -> Self {
        self.names
            .renamed
            .insert(column.to_owned(), Arc::from(attribute));
        self
    }

    /// Gives rows without an id their number, from 1.
    pub fn number_rows(mut self, is_enabled: bool) -> Self {
        self.numbers_rows = is_enabled;
        self
    }

    /// Reports invalid rows and continues, instead of failing at the first.
    pub fn skip_invalid_rows(mut self, is_enabled: bool) -> Self {
        self.skips_invalid_rows = is_enabled;
        self
    }

    /// Keeps the objects of JSON documents, instead of flattening them to names such as `address.city`.
    pub fn nested(mut self, is_enabled: bool) -> Self {
        self.is_nested = is_enabled;
        self
    }

    /// Sets the text encoding, such as `shift_jis`.
    pub fn encoding(mut self, name: &str) -> Self {
        self.encoding = Some(name.to_owned());
        self
    }

    /// Says whether the numbers of a table have a decimal comma or a decimal point.
    pub fn decimal_comma(mut self, is_comma: bool) -> Self {
        self.decimal = Some(if is_comma { ',' } else { '.' });
        self
    }

    /// Says whether dates such as 3/4/2024 begin with the day or the month.
    pub fn day_first(mut self, is_day_first: bool) -> Self {
        self.day_first = Some(is_day_first);
        self
    }

    /// Says whether the first row of a table names its columns. Without a header they are `column_1`, `column_2` and so on.
    pub fn header(mut self, has_header: bool) -> Self {
        self.lacks_header = !has_header;
        self
    }

    /// Says how a table quotes its cells.
    pub fn quoting(mut self, quoting: QuoteStyle) -> Self {
        self.quoting = Some(quoting);
        self
    }

    /// Leaves out a column or field, with all that it holds.
    pub fn exclude(mut self, name: &str) -> Self {
        self.names.excluded.insert(name.to_owned());
        self
    }

    /// Names the list of the rows inside a JSON document, such as `data.products`.
    pub fn path(mut self, path: &str) -> Self {
        self.path = Some(path.to_owned());
        self
    }

    /// Numbers rows, and bare vectors, after so many rows of earlier files.
    pub fn row_offset(mut self, n_rows: u64) -> Self {
        self.row_offset = n_rows.min(ROW_OFFSET_MAX);
        self
    }

    /// Declares attributes in the JSON of a write's `schema`, such as `{"year": "int"}`. Errors: as for such a write.
    pub fn schema(mut self, json: &str) -> Result<Self> {
        // The limit of the meter is the only bound.
        let budget = MemoryBudget::new("schemas", u64::MAX, 0);
        let meter = Meter::new(budget, 0, SCHEMA_MEMORY_BYTES_MAX);
        self.schema = parse_schema_body(json.as_bytes(), &meter)?;
        Ok(self)
    }

    /// Sets the distance metric. The first write with vectors fixes it, by default to cosine distance.
    pub fn metric(mut self, metric: DistanceMetric) -> Self {
        self.metric = Some(metric);
        self
    }

    /// Lets documents without an expiry of their own expire after so many seconds.
    pub fn ttl_seconds(mut self, seconds: u64) -> Self {
        self.ttl_seconds = Some(seconds);
        self
    }

    /// Previews the schema and the first rows, and writes nothing.
    pub fn dry_run(mut self, is_enabled: bool) -> Self {
        self.is_dry_run = is_enabled;
        self
    }

    /// Adds a piece's plan to the schema and the metric that are sent with its documents, given the schema before the load.
    pub(super) fn declare(
        &self,
        old_schema: &NamespaceSchema,
        declarations: &mut WriteBatch,
        plan: Plan,
    ) {
        declarations.encryption.clone_from(&self.encryption);
        let needs_metric = old_schema.metric.is_none() && plan.has_vectors;
        // The others are those of single attributes.
        let mut declared_metrics = self
            .schema
            .attributes
            .values()
            .filter_map(|spec| spec.metric);
        let declared_metric =
            || declared_metrics.find(|metric| old_schema.metric.is_none() && metric.has_index());
        let metric = self
            .metric
            .or(declarations.distance_metric)
            .or_else(declared_metric);
        declarations.distance_metric = metric.or(needs_metric.then_some(DistanceMetric::Cosine));
        if plan.schema != SchemaSpec::default() {
            let schema = declarations.schema.get_or_insert_default();
            schema.attributes.extend(plan.schema.attributes);
            schema.drops.extend(plan.schema.drops);
            schema.id_kind = schema.id_kind.or(plan.schema.id_kind);
        }
    }

    /// The attributes that the columns of JSON text become. The option may name a renamed column by either name, and the new names come first.
    pub(super) fn renamed_json_columns(&self) -> BTreeSet<String> {
        let renamed = &self.names.renamed;
        let attribute = |name: &String| {
            let is_new_name = renamed.values().any(|new_name| **new_name == **name);
            let new_name = renamed.get(name).filter(|_| !is_new_name);
            new_name.map_or_else(|| name.clone(), ToString::to_string)
        };
        self.json_columns.iter().map(attribute).collect()
    }

    /// The types of the attributes that the namespace has and the load declares.
    pub(super) fn types(&self, schema: &NamespaceSchema) -> BTreeMap<String, AttributeType> {
        // Files hold a list of vectors as a list, though it is stored as bytes.
        let in_files = |kind, is_multi_vector| {
            if is_multi_vector {
                AttributeType::ArrayUnknown
            } else {
                kind
            }
        };
        let existing_types = schema.attributes.iter().map(|(name, attribute)| {
            (
                name.clone(),
                in_files(attribute.kind, attribute.multi_vector.is_some()),
            )
        });
        let declared_types = self.schema.attributes.iter().map(|(name, spec)| {
            (
                name.clone(),
                in_files(spec.kind, spec.multi_vector.is_some()),
            )
        });
        existing_types.chain(declared_types).collect()
    }

    /// The attributes of type `json`, in the namespace or in these options.
    pub(super) fn json_attributes(&self, schema: &NamespaceSchema) -> Vec<String> {
        let stored = schema
            .attributes
            .keys()
            .filter(|name| schema.nesting.is_json(name));
        let declared = self
            .schema
            .attributes
            .iter()
            .filter(|(_, spec)| spec.is_json);
        stored
            .chain(declared.map(|(name, _)| name))
            .cloned()
            .collect()
    }

    pub(super) fn for_table(&self, schema: &NamespaceSchema) -> TableOptions {
        let id_kind = self.schema.id_kind.or(schema.id_kind);
        TableOptions {
            names: self.names.clone(),
            types: self.types(schema),
            columns: self.column_types.clone(),
            text_ids: id_kind.map(|kind| kind != IdKind::Uint),
            numbered: self.numbers_rows,
            row_offset: self.row_offset,
            decimal: self.decimal,
            day_first: self.day_first,
            lacks_header: self.lacks_header,
            quoting: self.quoting,
        }
    }

    /// Errors: `InvalidRequest` for an unknown encoding.
    pub(super) fn text_decoder(&self) -> Result<Text> {
        Text::new(self.encoding.as_deref())
    }

    /// Applies a single parameter. Their order matters, since `vector` and `map` may name the same column.
    fn with_parameter(mut self, name: &str, value: &str) -> Result<Self> {
        let parameter = Parameters::from_iter([(name, value)]);
        match name {
            "id" => return Ok(self.id_column(value)),
            "vector" => return Ok(self.vector_column(value)),
            "encoding" => return Ok(self.encoding(value)),
            "format" => return Ok(self.format(value)),
            "schema" => return self.schema(value),
            "exclude" => return Ok(self.exclude(value)),
            "path" => return Ok(self.path(value)),
            "header" => return Ok(self.header(parameter.flag(name)?)),
            "json" => self.json_columns.extend([value.to_owned()]),
            "require" => self.required_columns.extend([value.to_owned()]),
            "object" => self.objects.extend([value.to_owned()]),
            "column" => {
                self.column_types
                    .extend(parameter.parse(name, COLUMN_SYNTAX, parse_column)?)
            }
            "set" => self
                .constants
                .extend(parameter.parse(name, "NAME=VALUE", parse_constant)?),
            "quoting" => {
                let find = |text: &str| {
                    QuoteStyle::ALL
                        .into_iter()
                        .find(|quoting| quoting.name() == text)
                };
                self.quoting = parameter.parse(name, "double, backslash or none", find)?;
            }
            "row_offset" => {
                let parse =
                    |text: &str| text.parse().ok().filter(|offset| *offset <= ROW_OFFSET_MAX);
                self.row_offset = parameter
                    .parse(name, "a number of rows", parse)?
                    .unwrap_or_default();
            }
            "long_text" => {
                let unfilters =
                    parameter.parse(name, "refuse or unfilter", |action| match action {
                        "refuse" => Some(false),
                        "unfilter" => Some(true),
                        _ => None,
                    })?;
                self.unfilters_long_text = unfilters.unwrap_or_default();
            }
            "map" => self
                .names
                .renamed
                .extend(parameter.parse(name, "OLD=NEW", parse_rename)?),
            "on_error" => {
                let skips_invalid_rows =
                    parameter.parse(name, "abort or skip", |action| match action {
                        "abort" => Some(false),
                        "skip" => Some(true),
                        _ => None,
                    })?;
                self.skips_invalid_rows = skips_invalid_rows.unwrap_or_default();
            }
            "decimal" => {
                self.decimal =
                    parameter.parse(name, "`.` or `,`", |separator| match separator {
                        "." | "point" => Some('.'),
                        "," | "comma" => Some(','),
                        _ => None,
                    })?;
            }
            "dates" => {
                self.day_first = parameter.parse(name, "dmy or mdy", |order| match order {
                    "dmy" => Some(true),
                    "mdy" => Some(false),
                    _ => None,
                })?;
            }
            "distance_metric" => self.metric = parameter.metric(name)?,
            "encryption" => self.encryption = Some(parse_encryption(value)?),
            "ttl_seconds" => self.ttl_seconds = parameter.seconds(name)?,
            "number_rows" => self.numbers_rows = parameter.flag(name)?,
            "nested" => self.is_nested = parameter.flag(name)?,
            _ => self.is_dry_run = parameter.flag(name)?,
        }
        Ok(self)
    }
}

fn parse_column(text: &str) -> Option<(String, ColumnType)> {
    let (column, type_name) = text.rsplit_once('=')?;
    Some((column.to_owned(), ColumnType::parse(type_name)?))
}

/// A value is text, unless it is an integer or a string in JSON.
fn parse_constant(text: &str) -> Option<(Arc<str>, RawValue)> {
    let (name, value) = text.split_once('=').filter(|(name, _)| !name.is_empty())?;
    let value = match serde_json::from_str(value) {
        Ok(integer) => RawValue::Int(integer),
        Err(_) => RawValue::String(
            serde_json::from_str(value)
                .unwrap_or_else(|_| value.to_owned())
                .into(),
        ),
    };
    Some((name.into(), value))
}

fn parse_rename(text: &str) -> Option<(String, Arc<str>)> {
    let (column, attribute) = text.split_once('=')?;
    (!column.is_empty() && !attribute.is_empty()).then(|| (column.to_owned(), Arc::from(attribute)))
}
