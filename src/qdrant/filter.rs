//! Qdrant's filters as those of the engine. What cannot be translated exactly is refused. Pure.

use std::collections::BTreeMap;
use std::ops::{Bound, RangeInclusive};

use serde_json::Value;
use uuid::Uuid;

use super::collection::PAYLOAD;
use super::field::{Field, unsupported};
use super::point::{PointId, has_id};
use super::text::words_test;
use super::vector::Space;
use crate::error::cancellation::checkpoint;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::rows::json::{microseconds, to_raw};
use crate::types::document::RawValue;
use crate::types::filter::{Filter, JsonTest, TokenOp, WordRules};
use crate::types::geo::{GeoPoint, Region};
use crate::types::json::{JsonPath, Step, between};
use crate::types::{limits, order_bits};

const CLAUSES: [&str; 4] = ["must", "should", "must_not", "min_should"];
const TESTS: [&str; 9] = [
    "key",
    "match",
    "range",
    "geo_bounding_box",
    "geo_radius",
    "geo_polygon",
    "values_count",
    "is_empty",
    "is_null",
];
/// The fields by which a condition is told from other parts of a formula.
pub(super) const CONDITION_FIELDS: [&str; 10] = [
    "key",
    "is_empty",
    "is_null",
    "has_id",
    "has_vector",
    "nested",
    "must",
    "should",
    "must_not",
    "min_should",
];
/// Levels of filters in one another. Each takes up to three of the engine's.
const DEPTH_MAX: usize = limits::FILTER_DEPTH_MAX / 3;

/// The text that `min_should` may repeat in one filter. A query keeps several forms of its filter.
const REPEATED_BYTES_MAX: usize = 16 << 20;

/// The parts of a collection on which the meaning of a filter depends.
#[derive(Debug, Clone)]
pub(super) struct Context {
    pub(super) spaces: Vec<Space>,
    /// By the text of their paths.
    pub(super) indexes: BTreeMap<String, PayloadIndex>,
}

/// The type of a payload index, as far as it decides what matches.
#[derive(Debug, Clone)]
pub(super) enum PayloadIndex {
    Text(Box<WordRules>),
    Uuid,
    Integer,
    Other,
}

/// The stored values that an operand of `match` stands for under an index.
fn equal_values(operand: &Value, index: Option<&PayloadIndex>) -> Vec<RawValue> {
    let mut values = vec![to_raw(operand)];
    match (index, operand) {
        (Some(PayloadIndex::Uuid), Value::String(text)) => {
            let forms = Uuid::try_parse(text)
                .into_iter()
                .flat_map(|uuid| [uuid.hyphenated().to_string(), uuid.simple().to_string()]);
            let spellings = forms.flat_map(|form| [form.to_uppercase(), form]);
            let others = spellings.filter(|spelling| spelling != text);
            values.extend(others.map(|spelling| to_raw(&spelling.into())));
        }
        (Some(PayloadIndex::Integer), Value::Number(number)) => {
            let is_exact = |integer: &i64| *integer as f64 as i128 == i128::from(*integer);
            let exact = number.as_i64().filter(is_exact);
            values.extend(exact.map(|integer| RawValue::Float(integer as f64)));
        }
        _ => {}
    }
    values
}

/// The filter that matches every point.
pub(super) fn everything() -> Filter {
    Filter::And(Vec::new())
}

pub(super) fn not(filter: Filter) -> Filter {
    Filter::Not(Box::new(filter))
}

/// A test of the payload.
pub(super) fn at(path: &JsonPath, test: JsonTest) -> Filter {
    Filter::Json {
        attribute: PAYLOAD.to_owned(),
        path: path.clone(),
        test,
    }
}

/// Translates a filter. Errors: `InvalidRequest`, `Malformed`.
pub(super) fn parse(field: &Field<'_>, context: &Context) -> Result<Filter> {
    Parser::new(context).filter(field)
}

/// Like [`parse`], for one condition.
pub(super) fn parse_condition(field: &Field<'_>, context: &Context) -> Result<Filter> {
    Parser::new(context).condition(field)
}

pub(super) fn parse_point(field: &Field<'_>) -> Result<GeoPoint> {
    GeoPoint::of(field.value).ok_or_else(|| field.expected(GeoPoint::FORM))
}

pub(super) fn parse_time(field: &Field<'_>) -> Result<i64> {
    field
        .value
        .as_str()
        .and_then(microseconds)
        .ok_or_else(|| field.expected("a date or a time of RFC 3339"))
}

/// A condition of `min_should`, and what each copy of the condition adds to the filter.
struct Alternative {
    filter: Filter,
    n_nodes: usize,
    n_bytes: usize,
}

struct Parser<'a> {
    context: &'a Context,
    n_nodes: usize,
    repeated_bytes: usize,
    depth: usize,
    /// The path of the elements that `nested` tests; empty outside of it.
    outer_path: JsonPath,
}

impl<'a> Parser<'a> {
    fn new(context: &'a Context) -> Self {
        Self {
            context,
            n_nodes: 0,
            repeated_bytes: 0,
            depth: 0,
            outer_path: JsonPath::default(),
        }
    }

    fn count(&mut self, n_nodes: usize) -> Result<()> {
        checkpoint();
        self.n_nodes = self.n_nodes.saturating_add(n_nodes);
        if self.n_nodes > limits::FILTER_NODES_MAX {
            return Err(Error::invalid(format!(
                "a filter has at most {} conditions and values, found more",
                limits::FILTER_NODES_MAX
            )));
        }
        Ok(())
    }

    fn count_repeated(&mut self, n_bytes: usize) -> Result<()> {
        self.repeated_bytes += n_bytes;
        if self.repeated_bytes > REPEATED_BYTES_MAX {
            let message = format!(
                "`min_should` repeats its conditions: expected at most {REPEATED_BYTES_MAX} bytes of their texts in all, found more; use fewer \
                 or shorter conditions"
            );
            return Err(Error::new(ErrorKind::TooLarge, Code::TooLarge, message));
        }
        Ok(())
    }

    fn filter(&mut self, field: &Field<'_>) -> Result<Filter> {
        field.allow_only(&CLAUSES)?;
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(field.invalid(format_args!(
                "a filter has at most {DEPTH_MAX} levels, found more"
            )));
        }
        let mut all = field.several("must", |item| self.condition(item))?;
        let any = field.several("should", |item| self.condition(item))?;
        all.extend((!any.is_empty()).then_some(Filter::Or(any)));
        all.extend(field.several("must_not", |item| self.condition(item).map(not))?);
        if let Some(clause) = field.get("min_should") {
            let sized = |item: &Field<'_>| {
                let n_earlier = self.n_nodes;
                let earlier_bytes = self.repeated_bytes;
                let filter = self.condition(item)?;
                Ok(Alternative {
                    filter,
                    n_nodes: self.n_nodes - n_earlier,
                    n_bytes: text_bytes(item.value) + self.repeated_bytes - earlier_bytes,
                })
            };
            let conditions = clause.required("conditions")?.list(sized)?;
            all.push(self.at_least(clause.required("min_count")?.positive_count()?, &conditions)?);
        }
        self.depth -= 1;
        Ok(<[Filter; 1]>::try_from(all).map_or_else(Filter::And, |[only]| only))
    }

    /// Splits the conditions in halves, and tries each share of the count.
    fn at_least(&mut self, count: usize, conditions: &[Alternative]) -> Result<Filter> {
        if count == 0 || count > conditions.len() {
            return Ok(if count == 0 {
                everything()
            } else {
                Filter::Or(Vec::new())
            });
        }
        if count == 1 || count == conditions.len() {
            self.count(conditions.iter().map(|condition| condition.n_nodes).sum())?;
            self.count_repeated(conditions.iter().map(|condition| condition.n_bytes).sum())?;
            let copies = conditions
                .iter()
                .map(|condition| condition.filter.clone())
                .collect();
            return Ok(if count == 1 {
                Filter::Or(copies)
            } else {
                Filter::And(copies)
            });
        }
        let (first, second) = conditions.split_at(conditions.len() / 2);
        let shares = count.saturating_sub(second.len())..=count.min(first.len());
        let both = |share| {
            Ok(Filter::And(vec![
                self.at_least(share, first)?,
                self.at_least(count - share, second)?,
            ]))
        };
        shares.map(both).collect::<Result<_>>().map(Filter::Or)
    }

    fn condition(&mut self, field: &Field<'_>) -> Result<Filter> {
        self.count(1)?;
        if let Some(key) = field.get("key") {
            return self.tests(field, &key.json_path()?);
        }
        let Ok((name, operand)) = field.one_of(&[
            "is_empty",
            "is_null",
            "has_id",
            "has_vector",
            "nested",
            "slice",
        ]) else {
            return self.filter(field);
        };
        field.allow_only(&[name])?;
        Ok(match name {
            "is_empty" => at(&operand.required("key")?.json_path()?, JsonTest::Empty),
            "is_null" => at(&operand.required("key")?.json_path()?, JsonTest::Null),
            "nested" => {
                let mut path = operand.required("key")?.json_path()?;
                path.0.pop_if(|step| *step == Step::Each);
                let n_outer_steps = self.outer_path.0.len();
                self.outer_path
                    .0
                    .extend(path.0.iter().cloned().chain([Step::Each]));
                let filter = self.filter(&operand.required("filter")?)?;
                self.outer_path.0.truncate(n_outer_steps);
                at(&path, JsonTest::Element(Box::new(filter)))
            }
            "slice" => {
                return Err(unsupported(
                    "the condition `slice`: page with `scroll` instead",
                ));
            }
            // An element has neither an id nor vectors.
            _ if !self.outer_path.0.is_empty() => Filter::Or(Vec::new()),
            "has_id" => {
                self.count(operand.items()?.len())?;
                has_id(&operand.list(PointId::parse)?)
            }
            _ => {
                let name = operand.text()?;
                let spaces = self
                    .context
                    .spaces
                    .iter()
                    .filter(|space| space.name == name);
                Filter::Or(
                    spaces
                        .map(|space| Filter::Present {
                            attribute: space.attribute.clone(),
                        })
                        .collect(),
                )
            }
        })
    }

    /// A condition with several tests holds if any does.
    fn tests(&mut self, field: &Field<'_>, path: &JsonPath) -> Result<Filter> {
        field.allow_only(&TESTS)?;
        let mut tests = Vec::new();
        for (name, operand) in TESTS[1..]
            .iter()
            .filter_map(|name| Some((*name, field.get(name)?)))
        {
            let test = at(path, self.test(name, &operand, path)?);
            tests.push(if operand.value == false {
                not(test)
            } else {
                test
            });
        }
        if tests.is_empty() {
            return Err(field.out_of_range(format_args!(
                "At least one field condition must be specified: expected one of `{}` beside `key`",
                TESTS[1..].join("`, `")
            )));
        }
        Ok(<[Filter; 1]>::try_from(tests).map_or_else(Filter::Or, |[only]| only))
    }

    fn test(&mut self, name: &str, operand: &Field<'_>, path: &JsonPath) -> Result<JsonTest> {
        let point = |name: &str| parse_point(&operand.required(name)?);
        Ok(match name {
            "match" => self.matching(operand, path)?,
            "range" if operand.object()?.values().any(Value::is_string) => {
                JsonTest::Times(range(operand, |bound| {
                    parse_time(bound).map(order_bits::of_int)
                })?)
            }
            "range" => JsonTest::Numbers(range(operand, |bound| {
                bound.number().map(order_bits::of_float)
            })?),
            "values_count" => JsonTest::Count(range(operand, |bound| Ok(bound.count()? as u64))?),
            "geo_bounding_box" => {
                JsonTest::Within(Region::Box(point("top_left")?, point("bottom_right")?))
            }
            "geo_radius" => JsonTest::Within(Region::Circle(
                point("center")?,
                operand.required("radius")?.number()?,
            )),
            "geo_polygon" => {
                let mut rings = vec![ring(&operand.required("exterior")?)?];
                rings.extend(operand.several("interiors", ring)?);
                self.count(rings.iter().map(Vec::len).sum())?;
                JsonTest::Within(Region::Polygon(rings))
            }
            "is_empty" => operand.flag().map(|_| JsonTest::Empty)?,
            _ => operand.flag().map(|_| JsonTest::Null)?,
        })
    }

    fn matching(&mut self, field: &Field<'_>, path: &JsonPath) -> Result<JsonTest> {
        let (name, operand) = field.one_of(&[
            "value", "any", "except", "text", "text_any", "phrase", "prefix",
        ])?;
        field.allow_only(&[name])?;
        let indexes = &self.context.indexes;
        let index = indexes.get(&self.outer_path.join(path).to_string());
        let words = |op| {
            let rules = match index {
                Some(PayloadIndex::Text(rules)) => WordRules::clone(rules),
                _ => WordRules::default(),
            };
            words_test(op, operand.text()?, rules)
        };
        match name {
            "value" => match to_raw(operand.value) {
                RawValue::String(_) | RawValue::Int(_) | RawValue::Bool(_) => {
                    Ok(JsonTest::OneOf(equal_values(operand.value, index)))
                }
                _ => {
                    Err(operand.expected("a string, an integer or a bool; use `range` for a float"))
                }
            },
            "any" | "except" => {
                self.count(operand.items()?.len())?;
                let items = operand.value.as_array().map_or(&[][..], Vec::as_slice);
                if !items.iter().all(Value::is_string) && !items.iter().all(Value::is_i64) {
                    return Err(operand.invalid("expected only strings or only integers"));
                }
                let values =
                    Vec::from_iter(items.iter().flat_map(|item| equal_values(item, index)));
                self.count(values.len() - items.len())?;
                Ok(if name == "any" {
                    JsonTest::OneOf(values)
                } else {
                    JsonTest::NoneOf(values)
                })
            }
            "text" => words(TokenOp::All),
            "text_any" => words(TokenOp::Any),
            "phrase" => words(TokenOp::Sequence),
            _ => Ok(JsonTest::Prefix(operand.text()?.to_owned())),
        }
    }
}

fn text_bytes(value: &Value) -> usize {
    match value {
        Value::String(text) => text.len(),
        Value::Array(items) => items.iter().map(text_bytes).sum(),
        Value::Object(entries) => entries.values().map(text_bytes).sum(),
        Value::Null | Value::Bool(_) | Value::Number(_) => 0,
    }
}

fn range(
    field: &Field<'_>,
    read: impl Fn(&Field<'_>) -> Result<u64>,
) -> Result<RangeInclusive<u64>> {
    field.allow_only(&["gt", "gte", "lt", "lte"])?;
    let bound = |name, kind: fn(u64) -> Bound<u64>| {
        Ok::<_, Error>(field.optional(name, &read)?.map_or(Bound::Unbounded, kind))
    };
    let lower = [
        bound("gt", Bound::Excluded)?,
        bound("gte", Bound::Included)?,
    ];
    Ok(between(
        &lower,
        &[
            bound("lt", Bound::Excluded)?,
            bound("lte", Bound::Included)?,
        ],
    ))
}

fn ring(field: &Field<'_>) -> Result<Vec<GeoPoint>> {
    let points = field.required("points")?.list(parse_point)?;
    if points.len() < 4 || points.first() != points.last() {
        return Err(
            field.invalid("expected a closed line of at least 4 points, whose last is its first")
        );
    }
    Ok(points)
}
