//! `compute_attributes`: values computed for each result row.

use serde_json::{Map, Value};

use super::rank::{EMBED, parse_vector};
use super::score::{is_score, parse_score};
use crate::error::Result;
use crate::query::request::Compute;
use crate::text::{FragmentBy, HighlightOptions, OffsetUnit};
use crate::types::limits;
use crate::types::limits::FRAGMENTS_MAX;
use crate::wire::json::common::Keyword;
use crate::wire::json::fields::{FromJson, Object, Optional, as_object, object};
use crate::wire::json::reader::{clip, invalid, malformed, unsupported, wrong_type};

const HIGHLIGHT: &str = "Highlight";
/// Default and maximum number of highlight fragments.
const DEFAULT_FRAGMENTS: u64 = 3;

/// Expressions by the name of the attribute they compute.
#[derive(Default)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, with = "std::collections::BTreeMap<String, Vec<Value>>")
)]
pub(crate) struct Computations(pub(crate) Vec<(String, Compute)>);

impl FromJson<'_> for Computations {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let computations = as_object(path, value, "a map")?;
        if computations.len() > limits::COMPUTE_ATTRIBUTES_MAX {
            let message = format!(
                "expected at most {}, found {}",
                limits::COMPUTE_ATTRIBUTES_MAX,
                computations.len()
            );
            return Err(invalid(path, message));
        }
        let computations = computations.iter().map(|(name, expr)| {
            let attribute_path = format!("{path}.{}", clip(name));
            Ok((name.clone(), parse_computation(&attribute_path, expr)?))
        });
        computations.collect::<Result<_>>().map(Self)
    }
}

fn parse_computation(path: &str, value: &Value) -> Result<Compute> {
    let Value::Array(items) = value else {
        return Err(wrong_type(path, value, "an expression"));
    };
    match items.as_slice() {
        [Value::String(attribute), Value::String(operator), vector] if operator == "VectorDist" => {
            Ok(Compute::VectorDist {
                attribute: attribute.clone(),
                vector: parse_vector(path, vector)?,
            })
        }
        [Value::String(name), Value::String(attribute)] if name == HIGHLIGHT => {
            parse_highlight(path, attribute, &Map::new())
        }
        [
            Value::String(name),
            Value::String(attribute),
            Value::Object(options),
        ] if name == HIGHLIGHT => parse_highlight(path, attribute, options),
        [Value::String(_), Value::String(operator), ..]
            if matches!(operator.as_str(), "ANN" | "kNN" | "asc" | "desc") =>
        {
            let message =
                format!("`{operator}` orders rows: expected `VectorDist` or a rank expression");
            Err(invalid(path, message))
        }
        items if is_score(items) => Ok(Compute::Score(parse_score(path, value)?)),
        [Value::String(name), ..] if name == EMBED => Err(unsupported(format!(
            "`{path}`: `{EMBED}` outside `VectorDist`"
        ))),
        _ => Err(malformed(
            path,
            "unknown form: expected [attribute, \"VectorDist\", vector], [\"Highlight\", attribute] or a rank expression",
        )),
    }
}

object! {
    struct HighlightFields<'a> {
        /// The unit that text is split into. Defaults to sentences.
        fragment_by: Optional<'a, Keyword<FragmentBy>>,
        /// Maximum number of fragments.
        fragment_limit: Option<&'a Value>,
        /// Returns the positions of matches, in this unit.
        include_offsets: Optional<'a, Keyword<OffsetUnit>>,
        /// A rank expression that orders the fragments.
        rank_fragments_by: Option<&'a Value>,
    }
}

fn parse_highlight(path: &str, attribute: &str, options: &Map<String, Value>) -> Result<Compute> {
    let options = HighlightFields::read(path, options)?;
    let limit = match options.fragment_limit {
        None => DEFAULT_FRAGMENTS,
        Some(value) => u64::from_json("fragment_limit", value)?,
    };
    if !(1..=FRAGMENTS_MAX as u64).contains(&limit) {
        let message = format!("`fragment_limit`: expected 1 to {FRAGMENTS_MAX}, found {limit}");
        return Err(invalid(path, message));
    }
    let rank_by = options
        .rank_fragments_by
        .map(|rank| parse_score(path, rank));
    Ok(Compute::Highlight {
        attribute: attribute.to_owned(),
        form: HighlightOptions {
            by: options
                .fragment_by
                .get()?
                .map_or(FragmentBy::Sentence, |keyword| keyword.0),
            // At most 1,024.
            limit: limit as usize,
            offsets: options.include_offsets.get()?.map(|unit| unit.0),
        },
        rank_by: rank_by.transpose()?,
    })
}
