//! Rank expressions: scores composed of filters, attributes and subexpressions.

use serde_json::{Map, Value};

use crate::error::Result;
use crate::filter;
use crate::query::request::{Curve, ScoreExpr};
use crate::types::{limits, numbers};
use crate::wire::json::fields::{FromJson, non_null};
use crate::wire::json::reader::{clip, invalid, malformed, unknown_field, wrong_type};

/// Functions over subexpressions or an attribute.
const SCORE_FUNCTIONS: [&str; 7] = [
    "Sum",
    "Max",
    "Product",
    "Attribute",
    "Saturate",
    "Decay",
    "Dist",
];

/// The score of a row before the ranking stage.
const RELEVANCE: &str = "Relevance";

/// Ranks by a sparse vector.
const SPARSE_OPERATOR: &str = "SparseKNN";

/// Scores text.
const BM25_OPERATOR: &str = "BM25";

/// Units of a duration and their milliseconds; `ms` before `m` and `s`.
const DURATION_UNITS: [(&str, f64); 6] = [
    ("ms", 1.0),
    ("s", 1_000.0),
    ("m", 60_000.0),
    ("h", 3_600_000.0),
    ("d", 86_400_000.0),
    ("w", 604_800_000.0),
];

/// Whether an array is a rank expression, judging by its first two elements.
pub(crate) fn is_score(items: &[Value]) -> bool {
    match items {
        [Value::String(_), Value::String(operator), ..]
            if operator == SPARSE_OPERATOR || operator == BM25_OPERATOR =>
        {
            true
        }
        [Value::String(_), Value::String(op), ..] if filter::is_operator(op) => true,
        [Value::String(name)] if name == RELEVANCE => true,
        [Value::String(name), ..] => {
            SCORE_FUNCTIONS.contains(&name.as_str()) || is_connective(name)
        }
        _ => false,
    }
}

/// Parses a rank expression found at `path`.
///
/// Errors: `Malformed` for unknown forms; `InvalidRequest` for numbers out of range or excessive depth or size; any filter error.
pub(crate) fn parse_score(path: &str, value: &Value) -> Result<ScoreExpr> {
    Parser::new(path, Place::Alone).expr(value, 1)
}

/// Like [`parse_score`], for `rescore_by`, which may have `Relevance`.
pub(crate) fn parse_rescore(path: &str, value: &Value) -> Result<ScoreExpr> {
    Parser::new(path, Place::AfterSearch).expr(value, 1)
}

/// Like [`parse_score`], for `rank_by`, which may have one vector clause. Returns that too; the score has `Relevance` in its place.
pub(crate) fn parse_ranking_score<'v>(
    path: &str,
    value: &'v Value,
) -> Result<(ScoreExpr, Option<&'v Value>)> {
    let mut parser = Parser::new(path, Place::Ranking);
    Ok((parser.expr(value, 1)?, parser.vector_clause))
}

/// The use of a score, which decides on some of its clauses.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Ranking,
    AfterSearch,
    Alone,
}

struct Parser<'a, 'v> {
    path: &'a str,
    place: Place,
    clauses: usize,
    vector_clause: Option<&'v Value>,
}

impl<'a, 'v> Parser<'a, 'v> {
    fn new(path: &'a str, place: Place) -> Self {
        Self {
            path,
            place,
            clauses: 0,
            vector_clause: None,
        }
    }

    fn expr(&mut self, value: &'v Value, depth: usize) -> Result<ScoreExpr> {
        self.clauses += 1;
        let limit_error = |subject: &str, limit: usize| {
            invalid(
                self.path,
                format!("too many {subject}: expected at most {limit}"),
            )
        };
        if depth > limits::RANK_DEPTH_MAX {
            return Err(limit_error("levels", limits::RANK_DEPTH_MAX));
        }
        if self.clauses > limits::RANK_CLAUSES_MAX {
            return Err(limit_error("clauses", limits::RANK_CLAUSES_MAX));
        }
        let items = match value {
            Value::Array(items) => items.as_slice(),
            Value::Number(number) => {
                let message = format!("expected a clause, found the number {number}");
                return Err(invalid(self.path, message));
            }
            other => return Err(wrong_type(self.path, other, "a rank expression")),
        };
        match items {
            [
                Value::String(attribute),
                Value::String(operator),
                operands @ ..,
            ] if operator == BM25_OPERATOR => self.text(attribute, operands),
            [
                Value::String(attribute),
                Value::String(operator),
                operands @ ..,
            ] if operator == SPARSE_OPERATOR => self.sparse(attribute, operands),
            [Value::String(_), Value::String(operator), _]
                if matches!(operator.as_str(), "ANN" | "kNN") =>
            {
                if self.place != Place::Ranking || self.vector_clause.replace(value).is_some() {
                    let message = format!(
                        "`{operator}` may stand once, in `rank_by`: fuse several searches with `queries`"
                    );
                    return Err(invalid(self.path, message));
                }
                Ok(ScoreExpr::Relevance)
            }
            [Value::String(name)] if name == RELEVANCE => match self.place {
                Place::AfterSearch => Ok(ScoreExpr::Relevance),
                _ => Err(invalid(self.path, "`Relevance` belongs in `rescore_by`")),
            },
            [Value::String(_), Value::String(op), ..] if filter::is_operator(op) => {
                Ok(ScoreExpr::Filter(filter::parse_at(self.path, value)?))
            }
            [Value::String(name), ..] if is_connective(name) => {
                Ok(ScoreExpr::Filter(filter::parse_at(self.path, value)?))
            }
            [Value::String(name), Value::String(attribute)] if name == "Attribute" => {
                Ok(ScoreExpr::Attribute(attribute.clone()))
            }
            [Value::String(name), Value::Array(clauses)] if name == "Sum" => {
                Ok(ScoreExpr::Sum(self.exprs(clauses, depth)?))
            }
            [Value::String(name), Value::Array(clauses)] if name == "Max" => {
                self.max(clauses, depth)
            }
            [Value::String(name), weight @ Value::Number(_), clause]
            | [Value::String(name), clause, weight @ Value::Number(_)]
                if name == "Product" =>
            {
                Ok(ScoreExpr::Product {
                    weight: self.at_least_zero("a weight", weight)?,
                    clause: Box::new(self.expr(clause, depth + 1)?),
                })
            }
            [Value::String(name), clause, Value::Object(options)] if name == "Saturate" => {
                Ok(ScoreExpr::Saturate {
                    clause: Box::new(self.expr(clause, depth + 1)?),
                    curve: self.curve(options)?,
                })
            }
            [Value::String(name), clause, Value::Object(options)] if name == "Decay" => {
                Ok(ScoreExpr::Decay {
                    clause: Box::new(self.expr(clause, depth + 1)?),
                    curve: self.curve(options)?,
                })
            }
            [Value::String(name), operand, origin] if name == "Dist" => self.dist(operand, origin),
            [Value::String(name), ..] if SCORE_FUNCTIONS.contains(&name.as_str()) => {
                let message = format!("expected {}", expected_form(name));
                Err(invalid(self.path, message))
            }
            _ => Err(malformed(
                self.path,
                "unknown clause: expected a filter, or one of BM25, SparseKNN, Sum, Max, Product, Attribute, Saturate, Decay, Dist",
            )),
        }
    }

    fn exprs(&mut self, clauses: &'v [Value], depth: usize) -> Result<Vec<ScoreExpr>> {
        let clauses = clauses.iter().map(|clause| self.expr(clause, depth + 1));
        clauses.collect()
    }

    fn max(&mut self, items: &'v [Value], depth: usize) -> Result<ScoreExpr> {
        let mut clauses = Vec::new();
        let mut floor: Option<f64> = None;
        for item in items {
            if item.is_number() {
                let constant = self.at_least_zero("a number in `Max`", item)?;
                floor = Some(floor.map_or(constant, |floor| floor.max(constant)));
            } else {
                clauses.push(self.expr(item, depth + 1)?);
            }
        }
        Ok(ScoreExpr::Max { clauses, floor })
    }

    fn sparse(&mut self, attribute: &str, operands: &[Value]) -> Result<ScoreExpr> {
        match operands {
            [vector @ Value::Object(_)] => Ok(ScoreExpr::Sparse {
                attribute: attribute.to_owned(),
                vector: filter::raw(vector),
            }),
            [other] => Err(wrong_type(self.path, other, "a map of numbers")),
            _ => {
                let expected_syntax =
                    format!("[attribute, \"{SPARSE_OPERATOR}\", {{dimension: weight}}]");
                let message = format!(
                    "invalid length {}, expected {expected_syntax}",
                    operands.len() + 2
                );
                Err(malformed(self.path, message))
            }
        }
    }

    fn text(&self, attribute: &str, operands: &[Value]) -> Result<ScoreExpr> {
        let (query, options) = match operands {
            [query] => (query, None),
            [query, Value::Object(options)] => (query, Some(options)),
            [_, other] => return Err(wrong_type(self.path, other, "a map of options")),
            _ => {
                let expected_syntax = format!("[attribute, \"{BM25_OPERATOR}\", text]");
                let message = format!(
                    "invalid length {}, expected {expected_syntax}",
                    operands.len() + 2
                );
                return Err(malformed(self.path, message));
            }
        };
        let name = "last_as_prefix";
        if let Some(other) = options.and_then(|entries| entries.keys().find(|other| *other != name))
        {
            return Err(unknown_field(other, &[name]));
        }
        if !matches!(query, Value::String(_) | Value::Array(_)) {
            return Err(wrong_type(self.path, query, "text"));
        }
        Ok(ScoreExpr::Text {
            attribute: attribute.to_owned(),
            query: filter::raw(query),
            last_as_prefix: match options.and_then(|options| non_null(options, name)) {
                None => false,
                Some(flag) => bool::from_json(name, flag)?,
            },
        })
    }

    fn dist(&mut self, operand: &Value, origin: &Value) -> Result<ScoreExpr> {
        match operand.as_array().map(Vec::as_slice) {
            Some([Value::String(name), Value::String(attribute)]) if name == "Attribute" => {
                Ok(ScoreExpr::Dist {
                    attribute: attribute.clone(),
                    origin: filter::raw(origin),
                })
            }
            _ => Err(invalid(
                self.path,
                format!("expected {}", expected_form("Dist")),
            )),
        }
    }

    fn curve(&self, options: &Map<String, Value>) -> Result<Curve> {
        for name in options.keys() {
            if !matches!(name.as_str(), "midpoint" | "exponent") {
                return Err(unknown_field(name, &["midpoint", "exponent"]));
            }
        }
        let midpoint = non_null(options, "midpoint")
            .ok_or_else(|| malformed(self.path, "missing field `midpoint`"))?;
        let (midpoint, is_duration) = match midpoint {
            Value::String(text) => (self.duration(text)?, true),
            number => (self.above_zero("`midpoint`", number)?, false),
        };
        let exponent = match non_null(options, "exponent") {
            None => 1.0,
            Some(number) => self.above_zero("`exponent`", number)?,
        };
        Ok(Curve {
            midpoint,
            is_duration,
            exponent,
        })
    }

    /// Parses a duration such as `6h` into milliseconds.
    fn duration(&self, text: &str) -> Result<f64> {
        let duration_ms = DURATION_UNITS.iter().find_map(|(unit, ms)| {
            let amount_text = text.strip_suffix(unit)?;
            let is_decimal = amount_text
                .bytes()
                .all(|byte| byte.is_ascii_digit() || byte == b'.');
            let amount = amount_text.parse::<f64>().ok().filter(|_| is_decimal)?;
            let duration = amount * ms;
            (duration > 0.0 && duration.is_finite()).then_some(duration)
        });
        duration_ms.ok_or_else(|| {
            let message = format!(
                "expected a duration such as `6h` (ms, s, m, h, d, w), found `{}`",
                clip(text)
            );
            invalid(self.path, message)
        })
    }

    fn above_zero(&self, subject: &str, value: &Value) -> Result<f64> {
        let number = self.number(subject, value)?;
        numbers::positive(number)
            .map_err(|problem| invalid(self.path, format!("{subject}: {problem}")))?;
        Ok(number)
    }

    fn at_least_zero(&self, subject: &str, value: &Value) -> Result<f64> {
        let number = self.number(subject, value)?;
        numbers::not_negative(number)
            .map_err(|problem| invalid(self.path, format!("{subject}: {problem}")))?;
        Ok(number)
    }

    fn number(&self, subject: &str, value: &Value) -> Result<f64> {
        value
            .as_f64()
            .ok_or_else(|| wrong_type(self.path, value, &format!("{subject}, a number")))
    }
}

fn is_connective(name: &str) -> bool {
    matches!(name, "And" | "Or" | "Not")
}

fn expected_form(function: &str) -> &'static str {
    match function {
        "Sum" => "[\"Sum\", [clause, ...]]",
        "Max" => "[\"Max\", [clause or number, ...]]",
        "Product" => "[\"Product\", weight, clause]",
        "Attribute" => "[\"Attribute\", attribute]",
        "Saturate" => "[\"Saturate\", clause, {\"midpoint\": number}]",
        "Decay" => "[\"Decay\", clause, {\"midpoint\": number}]",
        _ => "[\"Dist\", [\"Attribute\", attribute], value]",
    }
}
