//! The options of an import.

use std::sync::Arc;

use crate::error::Result;
use crate::files::Names;
use crate::runtime::{MemoryBudget, Meter};
use crate::types::DistanceMetric;
use crate::types::document::SchemaSpec;
use crate::wire::namespace::schema::parse_schema_body;
use crate::wire::parameters::Parameters;

/// The accepted parameter names.
const PARAMETER_NAMES: [&str; 14] = [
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
];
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
    /// Whether objects in JSON input stay objects, instead of becoming attributes with dotted names.
    pub(super) is_nested: bool,
    pub(super) is_dry_run: bool,
    /// The format; overrides the content type.
    pub(super) format: Option<String>,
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

    /// Applies a single parameter. Their order matters, since `vector` and `map` may name the same column.
    fn with_parameter(mut self, name: &str, value: &str) -> Result<Self> {
        let parameter = Parameters::from_iter([(name, value)]);
        match name {
            "id" => return Ok(self.id_column(value)),
            "vector" => return Ok(self.vector_column(value)),
            "encoding" => return Ok(self.encoding(value)),
            "format" => return Ok(self.format(value)),
            "schema" => return self.schema(value),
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
            "ttl_seconds" => self.ttl_seconds = parameter.seconds(name)?,
            "number_rows" => self.numbers_rows = parameter.flag(name)?,
            "nested" => self.is_nested = parameter.flag(name)?,
            _ => self.is_dry_run = parameter.flag(name)?,
        }
        Ok(self)
    }
}

fn parse_rename(text: &str) -> Option<(String, Arc<str>)> {
    let (column, attribute) = text.split_once('=')?;
    (!column.is_empty() && !attribute.is_empty()).then(|| (column.to_owned(), Arc::from(attribute)))
}
