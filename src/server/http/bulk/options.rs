//! Query parameters of a bulk load.

use std::sync::Arc;

use super::super::dto::schema::parse_schema_body;
use super::super::extension::{Parameters, flag_of, known_only, metric_of, seconds_of};
use crate::error::{Error, Result};
use crate::files::Names;
use crate::runtime::Meter;
use crate::types::DistanceMetric;
use crate::types::document::SchemaSpec;

/// The accepted parameter names.
const KNOWN: [&str; 14] = [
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

/// Options of a bulk load.
#[derive(Debug, Default)]
pub(super) struct LoadOptions {
    /// Whether to skip invalid rows instead of aborting.
    pub(super) skips: bool,
    pub(super) names: Names,
    pub(super) numbered: bool,
    pub(super) encoding: Option<String>,
    pub(super) decimal: Option<char>,
    pub(super) day_first: Option<bool>,
    pub(super) schema: SchemaSpec,
    pub(super) metric: Option<DistanceMetric>,
    pub(super) ttl_seconds: Option<u64>,
    /// Whether objects in JSON input stay objects, instead of becoming attributes with dotted names.
    pub(super) is_nested: bool,
    /// Whether to only preview the first rows.
    pub(super) is_dry: bool,
    /// The format; overrides the content type.
    pub(super) format: Option<String>,
}

impl LoadOptions {
    /// Parses the parameters. Errors: `InvalidRequest` naming the parameter and its valid values.
    pub(super) fn parse(parameters: Parameters, meter: &Meter) -> Result<Self> {
        let mut options = Self::default();
        for (name, value) in known_only(parameters, &KNOWN)? {
            let expected = |what: &str| {
                let value: String = value.chars().take(100).collect();
                Error::invalid(format!(
                    "parameter `{name}`: expected {what}, found `{value}`"
                ))
            };
            match name.as_str() {
                "on_error" => {
                    options.skips = match value.as_str() {
                        "abort" => false,
                        "skip" => true,
                        _ => return Err(expected("abort or skip")),
                    }
                }
                "id" => options.names.id = Some(value),
                "vector" => {
                    options.names.renamed.insert(value, Arc::from("vector"));
                }
                "map" => {
                    let (old, new) = value
                        .split_once('=')
                        .filter(|(old, new)| !old.is_empty() && !new.is_empty())
                        .ok_or_else(|| expected("OLD=NEW"))?;
                    options.names.renamed.insert(old.to_owned(), Arc::from(new));
                }
                "number_rows" => options.numbered = flag_of(&name, &value)?,
                "encoding" => options.encoding = Some(value),
                "decimal" => {
                    options.decimal = Some(match value.as_str() {
                        "." | "point" => '.',
                        "," | "comma" => ',',
                        _ => return Err(expected("`.` or `,`")),
                    });
                }
                "dates" => {
                    options.day_first = Some(match value.as_str() {
                        "dmy" => true,
                        "mdy" => false,
                        _ => return Err(expected("dmy or mdy")),
                    });
                }
                "schema" => options.schema = parse_schema_body(value.as_bytes(), meter)?,
                "distance_metric" => options.metric = Some(metric_of(&name, &value)?),
                "ttl_seconds" => options.ttl_seconds = Some(seconds_of(&name, &value)?),
                "nested" => options.is_nested = flag_of(&name, &value)?,
                "format" => options.format = Some(value),
                _ => options.is_dry = flag_of(&name, &value)?,
            }
        }
        Ok(options)
    }
}
