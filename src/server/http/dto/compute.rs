//! `compute_attributes`: values computed for each result row.

use serde_json::{Map, Value};

use super::full_text::word;
use super::json::{clip, invalid, malformed, unknown_field, wrong_type};
use super::query::{given, unsigned};
use super::rank::parse_vector;
use super::score::{is_score, parse_score};
use crate::error::Result;
use crate::query::request::Compute;
use crate::text::{FragmentBy, HighlightOptions, OffsetUnit};
use crate::types::limits;

const AT: &str = "compute_attributes";
const HIGHLIGHT: &str = "Highlight";
/// Default and maximum number of highlight fragments.
const FRAGMENTS: u64 = 3;
const FRAGMENTS_MAX: u64 = 1_024;

/// Parses the computed attributes, sorted by name.
///
/// Errors: `Malformed` for unknown forms, `InvalidRequest` for too many attributes or invalid values.
pub(super) fn parse_compute(fields: &Map<String, Value>) -> Result<Vec<(String, Compute)>> {
    let computed = match given(fields, AT) {
        None => return Ok(Vec::new()),
        Some(Value::Object(computed)) => computed,
        Some(other) => return Err(wrong_type(AT, other, "a map")),
    };
    if computed.len() > limits::COMPUTE_ATTRIBUTES_MAX {
        let message = format!(
            "expected at most {}, found {}",
            limits::COMPUTE_ATTRIBUTES_MAX,
            computed.len()
        );
        return Err(invalid(AT, message));
    }
    let computed = computed.iter().map(|(name, expr)| {
        let at = format!("{AT}.{}", clip(name));
        Ok((name.clone(), parse_one(&at, expr)?))
    });
    computed.collect()
}

fn parse_one(at: &str, value: &Value) -> Result<Compute> {
    let Value::Array(parts) = value else {
        return Err(wrong_type(at, value, "an expression"));
    };
    match parts.as_slice() {
        [Value::String(attribute), Value::String(how), vector] if how == "VectorDist" => {
            Ok(Compute::VectorDist {
                attribute: attribute.clone(),
                vector: parse_vector(at, vector)?,
            })
        }
        [Value::String(name), Value::String(attribute)] if name == HIGHLIGHT => {
            parse_highlight(at, attribute, &Map::new())
        }
        [
            Value::String(name),
            Value::String(attribute),
            Value::Object(options),
        ] if name == HIGHLIGHT => parse_highlight(at, attribute, options),
        [Value::String(_), Value::String(how), ..]
            if matches!(how.as_str(), "ANN" | "kNN" | "asc" | "desc") =>
        {
            let message =
                format!("`{how}` orders rows: expected `VectorDist` or a rank expression");
            Err(invalid(at, message))
        }
        parts if is_score(parts) => Ok(Compute::Score(parse_score(at, value)?)),
        _ => Err(malformed(
            at,
            "unknown form: expected [attribute, \"VectorDist\", vector], [\"Highlight\", attribute] or a rank expression",
        )),
    }
}

fn parse_highlight(at: &str, attribute: &str, options: &Map<String, Value>) -> Result<Compute> {
    const OPTIONS: [&str; 4] = [
        "fragment_by",
        "fragment_limit",
        "include_offsets",
        "rank_fragments_by",
    ];
    if let Some(other) = options
        .keys()
        .find(|name| !OPTIONS.contains(&name.as_str()))
    {
        return Err(unknown_field(other, &OPTIONS));
    }
    let by = FragmentBy::ALL.map(|by| (by.name(), by));
    let units = OffsetUnit::ALL.map(|unit| (unit.name(), unit));
    let limit = match given(options, "fragment_limit") {
        None => FRAGMENTS,
        Some(value) => unsigned("fragment_limit", value)?,
    };
    if !(1..=FRAGMENTS_MAX).contains(&limit) {
        let message = format!("`fragment_limit`: expected 1 to {FRAGMENTS_MAX}, found {limit}");
        return Err(invalid(at, message));
    }
    let rank_by = given(options, "rank_fragments_by").map(|rank| parse_score(at, rank));
    Ok(Compute::Highlight {
        attribute: attribute.to_owned(),
        form: HighlightOptions {
            by: word(at, options, "fragment_by", &by)?.unwrap_or(FragmentBy::Sentence),
            // At most 1,024.
            limit: limit as usize,
            offsets: word(at, options, "include_offsets", &units)?,
        },
        rank_by: rank_by.transpose()?,
    })
}
