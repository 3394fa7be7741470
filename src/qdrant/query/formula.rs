//! Formulas over the scores of earlier stages and the payload. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::error::cancellation::checkpoint;
use crate::error::{Error, Result};
use crate::field::Field;
use crate::filter::{CONDITION_FIELDS, Context, parse_condition, parse_point, parse_time};
use crate::point::PointId;
use crate::rows::json::microseconds;
use crate::selection::payload_of;
use crate::types::filter::Filter;
use crate::types::geo::GeoPoint;
use crate::types::json::JsonPath;
use crate::types::limits;
use elacsym_engine::query::reply::Row;

type Function = fn(f64) -> f64;

/// The functions of one number.
const FUNCTIONS: [(&str, Function); 6] = [
    ("neg", |number| -number),
    ("abs", f64::abs),
    ("sqrt", f64::sqrt),
    ("exp", f64::exp),
    ("log10", f64::log10),
    ("ln", f64::ln),
];
const OPERATORS: [&str; 10] = [
    "sum",
    "mult",
    "div",
    "pow",
    "geo_distance",
    "datetime",
    "datetime_key",
    "lin_decay",
    "exp_decay",
    "gauss_decay",
];
/// Levels of a formula.
const DEPTH_MAX: usize = 32;
const MICROSECONDS_PER_SECOND: f64 = 1e6;

/// The way in which a value of the payload becomes a number.
#[derive(Debug, Clone, Copy)]
enum Measure {
    Number,
    Seconds,
    MetresFrom(GeoPoint),
}

impl Measure {
    fn of(self, value: &Value) -> Option<f64> {
        match self {
            Self::Number => value.as_f64(),
            Self::Seconds => Some(microseconds(value.as_str()?)? as f64 / MICROSECONDS_PER_SECOND),
            Self::MetresFrom(origin) => Some(GeoPoint::of(value)?.distance(origin)),
        }
    }

    /// The kind of value that it needs, for messages.
    fn form(self) -> &'static str {
        match self {
            Self::Number => "number",
            Self::Seconds => "time",
            Self::MetresFrom(_) => "point",
        }
    }
}

#[derive(Debug, Clone)]
enum Expression {
    Constant(f64),
    /// The score in a list, and the default for a point that is not in it.
    Score(usize, f64),
    Payload {
        name: String,
        path: JsonPath,
        measure: Measure,
        /// The measure of the default, if that has the right form.
        default: Option<f64>,
        /// Qdrant reads an indexed path from its index, which has no nulls.
        skips_null: bool,
    },
    /// 1 if the condition with this number holds, else 0.
    Condition(usize),
    Function(&'static str, Function, Box<Expression>),
    Sum(Vec<Expression>),
    Product(Vec<Expression>),
    Quotient(Box<[Expression; 2]>, Option<f64>),
    Power(Box<[Expression; 2]>),
    /// Falls from 1 with the distance of two values, to `midpoint` at `scale`: in a line, or with this power in the exponent.
    Decay {
        operands: Box<[Expression; 2]>,
        scale: f64,
        midpoint: f64,
        power: Option<i32>,
    },
}

/// A formula, and the conditions in it.
#[derive(Debug, Clone)]
pub(super) struct Formula {
    root: Expression,
    conditions: Vec<Filter>,
    pub(super) reads_payload: bool,
}

struct Parser<'a> {
    defaults: &'a Value,
    context: &'a Context,
    n_lists: usize,
    conditions: Vec<Filter>,
    reads_payload: bool,
    n_nodes: usize,
    depth: usize,
}

impl Parser<'_> {
    fn variable(&mut self, field: &Field<'_>, measure: Measure) -> Result<Expression> {
        let name = field.text()?;
        let Some(rest) = name.strip_prefix("$score") else {
            let path = field.json_path()?;
            self.reads_payload = true;
            return Ok(Expression::Payload {
                name: name.to_owned(),
                skips_null: self.context.indexes.contains_key(&path.to_string()),
                path,
                measure,
                default: measure.of(&self.defaults[name]),
            });
        };
        let number = if rest.is_empty() {
            Some(0)
        } else {
            rest.strip_prefix('[')
                .and_then(|rest| rest.strip_suffix(']')?.parse().ok())
        };
        let number = number.filter(|number| *number < self.n_lists);
        let number = number.ok_or_else(|| {
            field.expected(&format!(
                "`$score`, or `$score[n]` for one of the {} prefetches",
                self.n_lists
            ))
        })?;
        let default = self
            .defaults
            .get(format!("$score[{number}]"))
            .or(self.defaults.get("$score").filter(|_| number == 0));
        Ok(Expression::Score(
            number,
            default.and_then(Value::as_f64).unwrap_or(0.0),
        ))
    }

    fn expression(&mut self, field: &Field<'_>) -> Result<Expression> {
        if self.depth == DEPTH_MAX {
            return Err(Error::invalid(format!(
                "a formula has at most {DEPTH_MAX} levels, found more"
            )));
        }
        self.depth += 1;
        let expression = self.operation(field);
        self.depth -= 1;
        expression
    }

    fn operation(&mut self, field: &Field<'_>) -> Result<Expression> {
        self.n_nodes += 1;
        if self.n_nodes > limits::RANK_CLAUSES_MAX {
            return Err(Error::invalid(format!(
                "a formula has at most {} parts, found more",
                limits::RANK_CLAUSES_MAX
            )));
        }
        if !field.value.is_object() {
            return if field.value.is_string() {
                self.variable(field, Measure::Number)
            } else {
                field.number().map(Expression::Constant)
            };
        }
        if field.one_of(&CONDITION_FIELDS).is_ok() {
            self.conditions.push(parse_condition(field, self.context)?);
            return Ok(Expression::Condition(self.conditions.len() - 1));
        }
        if let Some((name, function, operand)) = FUNCTIONS
            .into_iter()
            .find_map(|(name, function)| Some((name, function, field.get(name)?)))
        {
            return Ok(Expression::Function(
                name,
                function,
                Box::new(self.expression(&operand)?),
            ));
        }
        let (name, operand) = field.one_of(&OPERATORS)?;
        let mut part = |name: &str| self.expression(&operand.required(name)?);
        Ok(match name {
            "sum" => Expression::Sum(operand.list(|item| self.expression(item))?),
            "mult" => Expression::Product(operand.list(|item| self.expression(item))?),
            "div" => Expression::Quotient(
                Box::new([part("left")?, part("right")?]),
                operand.optional("by_zero_default", Field::number)?,
            ),
            "pow" => Expression::Power(Box::new([part("base")?, part("exponent")?])),
            "geo_distance" => self.variable(
                &operand.required("to")?,
                Measure::MetresFrom(parse_point(&operand.required("origin")?)?),
            )?,
            "datetime" => {
                Expression::Constant(parse_time(&operand)? as f64 / MICROSECONDS_PER_SECOND)
            }
            "datetime_key" => self.variable(&operand, Measure::Seconds)?,
            _ => {
                let target = if operand.get("target").is_some() {
                    part("target")?
                } else {
                    Expression::Constant(0.0)
                };
                let scale = operand.optional("scale", Field::number)?.unwrap_or(1.0);
                let midpoint = operand.optional("midpoint", Field::number)?.unwrap_or(0.5);
                let power = [("exp_decay", 1), ("gauss_decay", 2)]
                    .into_iter()
                    .find_map(|(own_name, power)| (own_name == name).then_some(power));
                if scale <= 0.0
                    || !(0.0..=1.0).contains(&midpoint)
                    || (power.is_some() && midpoint.fract() == 0.0)
                {
                    return Err(operand
                        .invalid("expected a `scale` above 0, and a `midpoint` between 0 and 1"));
                }
                Expression::Decay {
                    operands: Box::new([part("x")?, target]),
                    scale,
                    midpoint,
                    power,
                }
            }
        })
    }
}

/// The inputs of a formula for one point.
struct Inputs<'a> {
    id: &'a PointId,
    payload: Value,
    lists: &'a [BTreeMap<PointId, f64>],
    matches: &'a [BTreeSet<PointId>],
}

fn finite(number: f64, operator: &str) -> Result<f64> {
    if number.is_finite() {
        return Ok(number);
    }
    Err(Error::invalid(format!(
        "the formula produced a non-finite number in `{operator}`: give it `defaults`, or `by_zero_default`"
    )))
}

impl Expression {
    fn eval(&self, inputs: &Inputs<'_>) -> Result<f64> {
        match self {
            Self::Constant(number) => Ok(*number),
            Self::Score(list, default) => {
                Ok(*inputs.lists[*list].get(inputs.id).unwrap_or(default))
            }
            Self::Condition(number) => Ok(f64::from(inputs.matches[*number].contains(inputs.id))),
            Self::Payload {
                name,
                path,
                measure,
                default,
                skips_null,
            } => {
                let mut values = path
                    .elements(&inputs.payload)
                    .filter(|value| !(*skips_null && value.is_null()));
                let number = match (values.next(), values.next()) {
                    (None, _) => *default,
                    (Some(value), None) => measure.of(value),
                    (Some(_), Some(_)) => None,
                };
                let form = measure.form();
                number.ok_or_else(|| Error::invalid(format!("expected one {form} at `{name:.200}` in the payload and/or in the formula defaults, for point {}", inputs.id.to_json())))
            }
            Self::Function(name, function, operand) => {
                finite(function(operand.eval(inputs)?), name)
            }
            Self::Sum(operands) => operands.iter().map(|operand| operand.eval(inputs)).sum(),
            // A factor of 0 guards the later ones, which may have no value then.
            Self::Product(operands) => operands.iter().try_fold(1.0, |product, operand| {
                if product == 0.0 {
                    Ok(0.0)
                } else {
                    Ok(product * operand.eval(inputs)?)
                }
            }),
            Self::Quotient(operands, default) => match operands[0].eval(inputs)? {
                0.0 => Ok(0.0),
                left => {
                    let right = operands[1].eval(inputs)?;
                    finite(
                        default.filter(|_| right == 0.0).unwrap_or(left / right),
                        "div",
                    )
                }
            },
            Self::Power(operands) => finite(
                operands[0].eval(inputs)?.powf(operands[1].eval(inputs)?),
                "pow",
            ),
            Self::Decay {
                operands,
                scale,
                midpoint,
                power,
            } => {
                let distance =
                    (operands[0].eval(inputs)? - operands[1].eval(inputs)?).abs() / scale;
                Ok(
                    power.map_or((1.0 - (1.0 - midpoint) * distance).max(0.0), |power| {
                        midpoint.powf(distance.powi(power))
                    }),
                )
            }
        }
    }
}

impl Formula {
    /// Parses a query with `formula` and `defaults`, over `n_lists` earlier stages.
    pub(super) fn parse(query: &Field<'_>, context: &Context, n_lists: usize) -> Result<Self> {
        let mut parser = Parser {
            defaults: &query.value["defaults"],
            context,
            n_lists: n_lists.max(1),
            conditions: Vec::new(),
            reads_payload: false,
            n_nodes: 0,
            depth: 0,
        };
        let root = parser.expression(&query.required("formula")?)?;
        Ok(Self {
            root,
            conditions: parser.conditions,
            reads_payload: parser.reads_payload,
        })
    }

    pub(super) fn conditions(&self) -> &[Filter] {
        &self.conditions
    }

    /// The score of each row. `matches` has the points that meet each condition. Errors: `InvalidRequest`.
    pub(super) fn scores(
        &self,
        rows: &[Row],
        lists: &[BTreeMap<PointId, f64>],
        matches: &[BTreeSet<PointId>],
    ) -> Result<BTreeMap<PointId, f64>> {
        let score = |row: &Row| {
            checkpoint();
            let id = PointId::stored(&row.id);
            let score = self.root.eval(&Inputs {
                id: &id,
                payload: payload_of(row),
                lists,
                matches,
            })?;
            Ok((id, finite(f64::from(score as f32), "the result")?))
        };
        rows.iter().map(score).collect()
    }
}
