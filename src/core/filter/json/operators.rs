//! The operators of the API at a path. A list passes if any of its elements does, and numbers compare by their value.

use std::ops::Bound;

use serde_json::Value as Json;

use super::terms::lower;
use super::test::PathTest;
use crate::error::{Error, Result};
use crate::filter::BoundFilter;
use crate::filter::pattern::{Pattern, Syntax};
use crate::rows::{json, raw};
use crate::types::document::RawValue;
use crate::types::filter::{CompareOp, Filter, JsonTest, ListOp};
use crate::types::geo::{GeoPoint, Region};
use crate::types::json::{JsonPath, between, terms_name};
use crate::types::{AttrId, NamespaceSchema, order_bits};

/// A path in a filterable attribute.
struct Place {
    attr: AttrId,
    terms_attr: AttrId,
    path: JsonPath,
}

/// Binds a leaf; `None` unless it names a JSON attribute or a path into one. Errors: `InvalidRequest`.
pub(in crate::filter) fn bind(
    leaf: &Filter,
    schema: &NamespaceSchema,
) -> Result<Option<BoundFilter>> {
    let Some(name) = leaf.attribute() else {
        return Ok(None);
    };
    let bind = || {
        let Some((attribute, path)) = schema.nesting.json_path(name)? else {
            return Ok(None);
        };
        let attrs = schema
            .get(attribute)
            .zip(schema.get(&terms_name(attribute)));
        let (values, terms) = attrs
            .ok_or_else(|| Error::invalid(format!("attribute `{attribute}` is not filterable")))?;
        Place {
            attr: values.id,
            terms_attr: terms.id,
            path,
        }
        .bind(leaf)
        .map(Some)
    };
    bind().map_err(|error: Error| error.within(&format!("filter error in key `{name:.200}`")))
}

fn not(filter: BoundFilter) -> BoundFilter {
    BoundFilter::Not(Box::new(filter))
}

fn scalar_expected(found: &RawValue) -> Error {
    Error::invalid(format!(
        "expected a string, number or bool, found {}",
        raw::show(found)
    ))
}

impl Place {
    fn test(&self, test: JsonTest) -> Result<BoundFilter> {
        Ok(lower(
            PathTest::new(self.path.clone(), test)?,
            self.attr,
            self.terms_attr,
        ))
    }

    fn bind(mut self, leaf: &Filter) -> Result<BoundFilter> {
        match leaf {
            Filter::Json { path, test, .. } => {
                self.path = self.path.join(path);
                self.test(test.clone())
            }
            Filter::Present { .. } => self.test(JsonTest::Empty).map(not),
            Filter::Compare { op, value, .. } => self.compare(*op, value),
            Filter::In {
                values,
                negated: false,
                ..
            } => self.one_of(values),
            Filter::In { values, .. } => self.one_of(values).map(not),
            Filter::List { op, value, .. } => {
                let operands = || match json::to_raw(&value.to_json()) {
                    RawValue::Array(items) => self.one_of(&items),
                    other => Err(Error::invalid(format!(
                        "expected a list, found {}",
                        raw::show(&other)
                    ))),
                };
                match op {
                    ListOp::Contains => self.one_of(std::slice::from_ref(value)),
                    ListOp::NotContains => self.one_of(std::slice::from_ref(value)).map(not),
                    ListOp::ContainsAny => operands(),
                    ListOp::NotContainsAny => operands().map(not),
                    ListOp::AnyLt => self.range(CompareOp::Lt, value),
                    ListOp::AnyLte => self.range(CompareOp::Lte, value),
                    ListOp::AnyGt => self.range(CompareOp::Gt, value),
                    ListOp::AnyGte => self.range(CompareOp::Gte, value),
                }
            }
            Filter::Tokens {
                op,
                value: RawValue::String(text),
                last_as_prefix: false,
                ..
            } => self.test(JsonTest::Words(*op, text.to_string(), Box::default())),
            Filter::Pattern {
                op,
                value: RawValue::String(source),
                ..
            } => {
                let (syntax, is_negated) = Syntax::of(*op);
                let pattern = Pattern::compile(source, syntax).map_err(|reason| {
                    Error::invalid(format!("invalid pattern of {}: {reason}", op.name()))
                })?;
                let filter = lower(
                    PathTest::of_pattern(self.path, pattern)?,
                    self.attr,
                    self.terms_attr,
                );
                Ok(if is_negated { not(filter) } else { filter })
            }
            _ => Err(Error::invalid(
                "JSON takes comparisons, lists, regions, and the words or the pattern of a text: for anything else, use a string attribute",
            )),
        }
    }

    /// A missing value equals null and sorts below every other, as in any attribute.
    fn compare(&self, op: CompareOp, value: &RawValue) -> Result<BoundFilter> {
        let missing = || self.test(JsonTest::Empty);
        match (op, value) {
            (CompareOp::Eq | CompareOp::Lte, RawValue::Null) => missing(),
            (CompareOp::NotEq | CompareOp::Gt, RawValue::Null) => missing().map(not),
            (_, RawValue::Null) => Ok(BoundFilter::Constant(op == CompareOp::Gte)),
            (CompareOp::Eq, _) => self.one_of(std::slice::from_ref(value)),
            (CompareOp::NotEq, _) => self.one_of(std::slice::from_ref(value)).map(not),
            (CompareOp::Lt | CompareOp::Lte, _) => {
                Ok(BoundFilter::Or(vec![self.range(op, value)?, missing()?]))
            }
            (CompareOp::Gt | CompareOp::Gte, _) => self.range(op, value),
        }
    }

    fn one_of(&self, values: &[RawValue]) -> Result<BoundFilter> {
        let mut operands = values.to_vec();
        for value in values {
            operands.extend(match value {
                RawValue::Int(integer) => {
                    RawValue::integer_of(*integer as f64).map(|_| RawValue::Float(*integer as f64))
                }
                RawValue::Float(float) => RawValue::integer_of(*float).map(RawValue::Int),
                RawValue::Bool(_) | RawValue::Uint(_) | RawValue::String(_) => None,
                other => return Err(scalar_expected(other)),
            });
        }
        self.test(JsonTest::OneOf(operands))
    }

    fn range(&self, op: CompareOp, value: &RawValue) -> Result<BoundFilter> {
        fn bounds<T>(op: CompareOp, value: T) -> (Bound<T>, Bound<T>) {
            match op {
                CompareOp::Lt => (Bound::Unbounded, Bound::Excluded(value)),
                CompareOp::Lte => (Bound::Unbounded, Bound::Included(value)),
                CompareOp::Gt => (Bound::Excluded(value), Bound::Unbounded),
                _ => (Bound::Included(value), Bound::Unbounded),
            }
        }
        let ordered = |bits: u64| {
            let (lower, upper) = bounds(op, bits);
            between(&[lower], &[upper])
        };
        self.test(match value {
            RawValue::String(text) => json::microseconds(text).map_or_else(
                || JsonTest::Texts(bounds(op, text.to_string())),
                |time| JsonTest::Times(ordered(order_bits::of_int(time))),
            ),
            _ => {
                let number = value.to_json().as_f64();
                let number = number.ok_or_else(|| {
                    Error::invalid(format!(
                        "expected a string or a number, found {}",
                        raw::show(value)
                    ))
                })?;
                JsonTest::Numbers(ordered(order_bits::of_float(number)))
            }
        })
    }
}

/// Parses the operand of a geographic operator; `None` for another operator. Errors: the form that was expected.
pub(in crate::filter) fn parse_region(
    op: &str,
    operand: &Json,
) -> Option<Result<Region, &'static str>> {
    let point = |key: &str| GeoPoint::of(&operand[key]);
    let ring = |points: &Json| {
        let points = points.as_array().filter(|points| points.len() >= 3)?;
        points.iter().map(GeoPoint::of).collect::<Option<Vec<_>>>()
    };
    let has_only = |keys: [&str; 2]| {
        operand
            .as_object()
            .is_some_and(|entries| entries.keys().all(|key| keys.contains(&key.as_str())))
    };
    let (region, keys, form) = match op {
        "GeoRadius" => (
            point("center")
                .zip(operand["meters"].as_f64().filter(|meters| *meters >= 0.0))
                .map(|(center, meters)| Region::Circle(center, meters)),
            ["center", "meters"],
            "`meters` from 0, and a `center` with `lat` and `lon` in degrees",
        ),
        "GeoBox" => (
            point("top_left")
                .zip(point("bottom_right"))
                .map(|(top_left, bottom_right)| Region::Box(top_left, bottom_right)),
            ["top_left", "bottom_right"],
            "`top_left` and `bottom_right`, each with `lat` and `lon` in degrees",
        ),
        "GeoPolygon" => {
            let holes = operand["holes"]
                .as_array()
                .map(Vec::as_slice)
                .or(operand["holes"].is_null().then_some(&[]));
            let rings = holes.and_then(|holes| {
                [&operand["points"]]
                    .into_iter()
                    .chain(holes)
                    .map(ring)
                    .collect()
            });
            (
                rings.map(Region::Polygon),
                ["points", "holes"],
                "3 or more `points` with `lat` and `lon` in degrees, and optionally a list of `holes` of that form",
            )
        }
        _ => return None,
    };
    Some(region.filter(|_| has_only(keys)).ok_or(form))
}
