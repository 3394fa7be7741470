//! The forms of `rank_by`; rank expressions are in `score.rs`.

use serde_json::Value;

use super::score::{is_score, parse_ranking_score};
use crate::error::Result;
use crate::filter;
use crate::query::request::{Embed, VectorInput};
use crate::query::request::{OrderKey, RankBy, ScoreExpr};
use crate::types::document::RawValue;
use crate::types::limits;
use crate::wire::json::fields::{FromJson, Object, Optional, object};
use crate::wire::json::reader::{clip, invalid, malformed, unsupported, wrong_type};

const RANK_BY: &str = "rank_by";
pub(super) const EMBED: &str = "Embed";
const ROWS: &str = "Rows";

/// An operator that is not supported for ranking.
const UNSUPPORTED_OPERATOR: &str = "VectorDist";

/// A ranking: `[attribute, "ANN" or "kNN", vector]`, `[attribute, "SparseKNN", weights]`, `[attribute, "asc" or "desc"]`,
/// a list of such orders, or a score such as `[attribute, "BM25", text]`. A vector may be a list of vectors, `["Embed", text]`,
/// `["Embed", text, {"model": name}]` or `["Rows", ids]`. A score may have one `ANN` or `kNN` clause, and then orders the nearest rows.
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "RankBy", with = "Vec<Value>")
)]
pub(crate) struct Ranking {
    pub(crate) search: RankBy,
    /// The score around a vector clause, which is the search then.
    pub(crate) rescore_by: Option<ScoreExpr>,
}

impl FromJson<'_> for Ranking {
    fn from_json(_: &str, value: &Value) -> Result<Self> {
        parse_rank(value)
    }
}

/// Parses `rank_by`.
///
/// Errors: `Malformed` for unknown forms, `InvalidRequest` for unsupported forms and empty or oversized lists.
fn parse_rank(value: &Value) -> Result<Ranking> {
    let Value::Array(items) = value else {
        return Err(wrong_type(RANK_BY, value, "a sequence"));
    };
    let mut rescore_by = None;
    let search = match items.as_slice() {
        [] => Err(invalid(RANK_BY, "empty list: expected at least one key")),
        [Value::Array(_), ..] => parse_keys(items),
        [
            Value::String(attribute),
            Value::String(operator),
            operands @ ..,
        ] if is_attribute_ranking(operator, operands) || !is_score(items) => {
            parse_attribute_ranking(attribute, operator, operands)
        }
        items if is_score(items) => match parse_ranking_score(RANK_BY, value)? {
            (score, None) => Ok(RankBy::Score(score)),
            (score, Some(clause)) => {
                rescore_by = Some(score);
                Ok(parse_rank(clause)?.search)
            }
        },
        _ => Err(unknown_form()),
    }?;
    Ok(Ranking { search, rescore_by })
}

fn parse_attribute_ranking(attribute: &str, operator: &str, operands: &[Value]) -> Result<RankBy> {
    match (operator, operands) {
        ("ANN" | "kNN", [vector]) => Ok(RankBy::Vector {
            attribute: attribute.to_owned(),
            vector: parse_vector(RANK_BY, vector)?,
            exact: operator == "kNN",
        }),
        ("asc" | "desc", []) => Ok(RankBy::Order(vec![OrderKey {
            attribute: attribute.to_owned(),
            descending: operator == "desc",
        }])),
        _ if operator == UNSUPPORTED_OPERATOR => {
            Err(unsupported(format!("`{RANK_BY}`: `{operator}`")))
        }
        ("ANN" | "kNN" | "asc" | "desc", _) => {
            let message = format!(
                "invalid length {}, expected {}",
                operands.len() + 2,
                expected_form(operator)
            );
            Err(malformed(RANK_BY, message))
        }
        _ => Err(malformed(
            RANK_BY,
            format!(
                "unknown ranking `{}`, expected `ANN`, `kNN`, `SparseKNN`, `BM25`, `asc` or `desc`",
                clip(operator)
            ),
        )),
    }
}

/// Whether this ranks by a single attribute, which may share its name with a function.
fn is_attribute_ranking(operator: &str, operands: &[Value]) -> bool {
    match operator {
        "asc" | "desc" => operands.is_empty(),
        "ANN" | "kNN" => operands.len() == 1,
        operator => operator == UNSUPPORTED_OPERATOR,
    }
}

fn expected_form(operator: &str) -> &'static str {
    match operator {
        "asc" | "desc" => "[attribute, direction]",
        _ => "[attribute, ranking, vector]",
    }
}

fn parse_keys(keys: &[Value]) -> Result<RankBy> {
    if keys.len() > limits::ORDER_KEYS_MAX {
        let message = format!(
            "too many keys: expected at most {}, found {}",
            limits::ORDER_KEYS_MAX,
            keys.len()
        );
        return Err(invalid(RANK_BY, message));
    }
    let parse_key = |key: &Value| match key.as_array().map(Vec::as_slice) {
        Some([Value::String(attribute), Value::String(direction)])
            if matches!(direction.as_str(), "asc" | "desc") =>
        {
            Ok(OrderKey {
                attribute: attribute.clone(),
                descending: direction == "desc",
            })
        }
        _ => Err(malformed(
            RANK_BY,
            "invalid sort key: expected [attribute, \"asc\" or \"desc\"]",
        )),
    };
    keys.iter()
        .map(parse_key)
        .collect::<Result<_>>()
        .map(RankBy::Order)
}

object! {
    struct EmbedOptions<'a> {
        /// The model, in place of the one in the schema.
        model: Optional<'a, &'a str>,
    }
}

fn parse_embed(path: &str, operands: &[Value]) -> Result<VectorInput> {
    let (text, model) = match operands {
        [Value::String(text)] => (text, None),
        [Value::String(text), Value::Object(options)] => {
            (text, EmbedOptions::read(path, options)?.model.get()?)
        }
        _ => {
            return Err(malformed(
                path,
                "unknown form: expected [\"Embed\", text] or [\"Embed\", text, {\"model\": name}]",
            ));
        }
    };
    let mut embed = Embed::new(text.as_str());
    embed.model = model.map(Into::into);
    Ok(embed.into())
}

/// Parses a query vector found at `path`: numbers, base64, a list of vectors, a text to embed, or ids.
pub(crate) fn parse_vector(path: &str, value: &Value) -> Result<VectorInput> {
    match value.as_array().map(Vec::as_slice) {
        Some([Value::String(name), operands @ ..]) if name == EMBED => parse_embed(path, operands),
        Some([Value::String(name), operands @ ..]) if name == ROWS => match operands {
            [Value::Array(ids)] => Ok(VectorInput::Rows(ids.iter().map(filter::raw).collect())),
            [id] => Ok(VectorInput::Rows(vec![filter::raw(id)])),
            _ => Err(malformed(
                path,
                "unknown form: expected [\"Rows\", id] or [\"Rows\", [id, ...]]",
            )),
        },
        _ => parse_values(path, value).map(VectorInput::Values),
    }
}

fn parse_values(path: &str, value: &Value) -> Result<RawValue> {
    let items = match value {
        Value::String(base64) => return Ok(RawValue::String(base64.as_str().into())),
        Value::Array(items) => items,
        other => return Err(wrong_type(path, other, "a vector")),
    };
    match items.as_slice() {
        [] => return Err(invalid(path, "the query vector is empty")),
        [Value::Array(_), ..] => {
            let is_flat = |item: &Value| {
                item.as_array()
                    .is_some_and(|numbers| numbers.first().is_none_or(Value::is_number))
            };
            let parse_item = |item: &Value| match is_flat(item) {
                true => parse_values(path, item),
                false => Err(wrong_type(path, item, "a list of numbers")),
            };
            return items
                .iter()
                .map(parse_item)
                .collect::<Result<_>>()
                .map(RawValue::Array);
        }
        long if long.len() > limits::VECTOR_DIMS_MAX => {
            let message = format!(
                "the query vector is too long: expected at most {} dimensions, found {}",
                limits::VECTOR_DIMS_MAX,
                long.len()
            );
            return Err(invalid(path, message));
        }
        _ => {}
    }
    let parse_component = |component: &Value| {
        component
            .as_f64()
            .ok_or_else(|| wrong_type(path, component, "a number"))
    };
    Ok(RawValue::Numbers {
        values: items.iter().map(parse_component).collect::<Result<_>>()?,
        integers: items.iter().all(|component| !component.is_f64()),
    })
}

fn unknown_form() -> crate::error::Error {
    malformed(
        RANK_BY,
        "unknown form: expected [attribute, \"ANN\" or \"kNN\", vector], [attribute, \"asc\" or \"desc\"] \
         or a list of such orders",
    )
}
