//! Parser for the JSON array syntax of filters.

use serde_json::Value as Json;

use super::json::parse_region;
use super::sql::parse_sql;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::types::document::RawValue;
use crate::types::filter::{CompareOp, Filter, JsonTest, ListOp, PatternOp, TokenOp};
use crate::types::geo::Region;
use crate::types::json::JsonPath;
use crate::types::limits;

/// Maximum edit distance of a fuzzy filter.
const FUZZY_EDITS_MAX: u64 = crate::types::limits::FUZZY_EDITS_MAX as u64;

/// A leaf operator, grouped by operand type.
#[derive(Debug, Clone, Copy)]
enum Operator {
    Compare(CompareOp),
    Membership { negated: bool },
    List(ListOp),
    Pattern(PatternOp),
    Tokens(TokenOp),
}

/// Looks up a supported operator by name.
fn operator(name: &str) -> Option<Operator> {
    let compare = CompareOp::ALL.into_iter().find(|op| op.name() == name);
    let list = || ListOp::ALL.into_iter().find(|op| op.name() == name);
    let pattern = || PatternOp::ALL.into_iter().find(|op| op.name() == name);
    let tokens = || TokenOp::ALL.into_iter().find(|op| op.name() == name);
    match name {
        "In" => Some(Operator::Membership { negated: false }),
        "NotIn" => Some(Operator::Membership { negated: true }),
        _ => compare
            .map(Operator::Compare)
            .or_else(|| list().map(Operator::List))
            .or_else(|| pattern().map(Operator::Pattern))
            .or_else(|| tokens().map(Operator::Tokens)),
    }
}

/// The fuzzy substring operator.
const FUZZY_OPERATOR: &str = "Fuzzy";

/// Whether the public API has a filter operator of this name.
pub fn is_operator(name: &str) -> bool {
    name == FUZZY_OPERATOR || operator(name).is_some() || parse_region(name, &Json::Null).is_some()
}

/// Parses `filters`, in array syntax or as text (see `parse_sql`). Errors: see `parse_at`.
pub fn parse(json: &Json) -> Result<Filter> {
    parse_at("filters", json)
}

/// Parses a filter in array syntax or as text. `root` is its request key, which starts the path in error messages.
///
/// Errors: `Malformed` for a wrong shape or an unknown operator, `InvalidRequest` (`unsupported`) for an
/// unimplemented feature of the public API, `InvalidRequest` beyond the depth and size limits.
pub fn parse_at(root: &str, json: &Json) -> Result<Filter> {
    if let Json::String(text) = json {
        return parse_sql(root, text);
    }
    let mut parser = Parser {
        path: root.to_owned(),
        nodes: 0,
        patterns: 0,
    };
    let filter = parser.filter(json, 1)?;
    if filter.token_bytes() > limits::FILTER_TOKEN_BYTES_MAX {
        let what = "bytes of text for token operators";
        return Err(parser.limit_error(what, limits::FILTER_TOKEN_BYTES_MAX));
    }
    Ok(filter)
}

/// Converts a JSON value without coercion; number lists stay flat if f64 represents them exactly.
pub fn raw(json: &Json) -> RawValue {
    match json {
        Json::Null => RawValue::Null,
        Json::Bool(value) => RawValue::Bool(*value),
        Json::Number(number) => raw_number(number),
        Json::String(text) => RawValue::String(text.as_str().into()),
        Json::Object(entries) => RawValue::Object(
            entries
                .iter()
                .map(|(name, value)| (name.as_str().into(), raw(value)))
                .collect(),
        ),
        Json::Array(items) => {
            number_array(items).unwrap_or_else(|| RawValue::Array(items.iter().map(raw).collect()))
        }
    }
}

fn raw_number(number: &serde_json::Number) -> RawValue {
    if let Some(value) = number.as_i64() {
        RawValue::Int(value)
    } else if let Some(value) = number.as_u64() {
        RawValue::Uint(value)
    } else {
        // Always finite: the JSON parser rejects numbers outside the range of f64.
        RawValue::Float(number.as_f64().unwrap_or(0.0))
    }
}

fn number_array(items: &[Json]) -> Option<RawValue> {
    let mut integers = true;
    let mut values = Vec::with_capacity(items.len());
    for item in items {
        let Json::Number(number) = item else {
            return None;
        };
        let value = match raw_number(number) {
            RawValue::Int(value) => to_exact_f64(i128::from(value))?,
            RawValue::Uint(value) => to_exact_f64(i128::from(value))?,
            RawValue::Float(value) => {
                integers = false;
                value
            }
            _ => return None,
        };
        values.push(value);
    }
    (!values.is_empty()).then_some(RawValue::Numbers { values, integers })
}

/// Converts an integer to f64, unless another integer maps to the same float.
fn to_exact_f64(value: i128) -> Option<f64> {
    let float = value as f64;
    RawValue::integer_of(float).map(|_| float)
}

struct Parser {
    path: String,
    nodes: usize,
    patterns: usize,
}

impl Parser {
    fn filter(&mut self, json: &Json, depth: usize) -> Result<Filter> {
        if depth > limits::FILTER_DEPTH_MAX {
            return Err(self.limit_error("levels", limits::FILTER_DEPTH_MAX));
        }
        self.count_nodes(1)?;
        let Json::Array(parts) = json else {
            return Err(self.malformed("a filter array", type_name(json)));
        };
        match parts.as_slice() {
            [Json::String(name), Json::Array(children)] if name == "And" => {
                Ok(Filter::And(self.children(children, depth)?))
            }
            [Json::String(name), Json::Array(children)] if name == "Or" => {
                Ok(Filter::Or(self.children(children, depth)?))
            }
            [Json::String(name), child] if name == "Not" => {
                let child = self.with_path_index(1, |parser| parser.filter(child, depth + 1))?;
                Ok(Filter::Not(Box::new(child)))
            }
            [Json::String(name), other] if name == "And" || name == "Or" => self
                .with_path_index(1, |parser| {
                    Err(parser.malformed("a list of filters", type_name(other)))
                }),
            [Json::String(attribute), Json::String(op), operands @ ..] => {
                self.leaf(attribute, op, operands)
            }
            [Json::String(_), other, ..] => self.with_path_index(1, |parser| {
                Err(parser.malformed("the name of an operator", type_name(other)))
            }),
            [Json::String(_)] => Err(self.malformed("[attribute, operator, value]", "1 element")),
            [other, ..] => self.with_path_index(0, |parser| {
                Err(parser.malformed("the name of an attribute or operator", type_name(other)))
            }),
            [] => Err(self.malformed("a filter array", "an empty array")),
        }
    }

    fn children(&mut self, children: &[Json], depth: usize) -> Result<Vec<Filter>> {
        self.with_path_index(1, |parser| {
            children
                .iter()
                .enumerate()
                .map(|(index, child)| {
                    parser.with_path_index(index, |parser| parser.filter(child, depth + 1))
                })
                .collect()
        })
    }

    fn leaf(&mut self, attribute: &str, op: &str, operands: &[Json]) -> Result<Filter> {
        if op == FUZZY_OPERATOR {
            return self.fuzzy(attribute, operands);
        }
        let first_operand = operands.first().filter(|_| operands.len() == 1);
        if let Some(region) = parse_region(op, first_operand.unwrap_or(&Json::Null)) {
            let region = self.with_path_index(2, |parser| {
                region.map_err(|form| parser.malformed(form, "something else"))
            })?;
            if let Region::Polygon(rings) = &region {
                self.count_nodes(rings.iter().map(Vec::len).sum())?;
            }
            return Ok(Filter::Json {
                attribute: attribute.to_owned(),
                path: JsonPath::default(),
                test: JsonTest::Within(region),
            });
        }
        let Some(operator) = operator(op) else {
            let found_text = format!("`{}`", op.chars().take(64).collect::<String>());
            return self.with_path_index(1, |parser| {
                Err(parser.malformed("the name of an operator", &found_text))
            });
        };
        let (operands, options) = match (operator, operands) {
            (Operator::Tokens(_), [operand, options]) => {
                (std::slice::from_ref(operand), Some(options))
            }
            _ => (operands, None),
        };
        let last_as_prefix = match options {
            None => false,
            Some(options) => self.with_path_index(3, |parser| parser.last_as_prefix(options))?,
        };
        let [operand] = operands else {
            let found_text = format!("{} elements", operands.len() + 2);
            return Err(self.malformed("[attribute, operator, value]", &found_text));
        };
        let attribute = attribute.to_owned();
        self.with_path_index(2, |parser| match operator {
            Operator::Tokens(op) => Ok(Filter::Tokens {
                attribute,
                op,
                value: parser.operand(operand)?,
                last_as_prefix,
            }),
            operator => parser.test(attribute, operator, operand),
        })
    }

    fn fuzzy(&mut self, attribute: &str, operands: &[Json]) -> Result<Filter> {
        let [operand, Json::Object(options)] = operands else {
            let expected_form = "[attribute, \"Fuzzy\", text, {\"max_edit_distance\": [...]}]";
            return Err(self.malformed(expected_form, &format!("{} elements", operands.len() + 2)));
        };
        self.count_pattern()?;
        let names = ["max_edit_distance", "case_sensitive"];
        if let Some(other) = options
            .keys()
            .find(|other| !names.contains(&other.as_str()))
        {
            let found_text = format!("`{}`", other.chars().take(64).collect::<String>());
            return self.with_path_index(3, |parser| {
                Err(parser.malformed("`max_edit_distance` or `case_sensitive`", &found_text))
            });
        }
        let Some(Json::Array(steps)) = options.get("max_edit_distance") else {
            return self.with_path_index(3, |parser| {
                let expected_form =
                    "`max_edit_distance`, a list of {\"min_query_chars\", \"distance\"}";
                Err(parser.malformed(expected_form, "none"))
            });
        };
        self.count_nodes(steps.len())?;
        let case_sensitive = match options.get("case_sensitive") {
            None | Some(Json::Null) => true,
            Some(Json::Bool(flag)) => *flag,
            Some(other) => {
                return self.with_path_index(3, |parser| {
                    Err(parser.malformed("a boolean `case_sensitive`", type_name(other)))
                });
            }
        };
        let mut edits = Vec::with_capacity(steps.len());
        for step in steps {
            let read_u64 = |name: &str| step.get(name).and_then(Json::as_u64);
            let Some((chars, distance)) = read_u64("min_query_chars").zip(read_u64("distance"))
            else {
                return self.with_path_index(3, |parser| {
                    let expected_form = "numbers `min_query_chars` and `distance`";
                    Err(parser.malformed(expected_form, type_name(step)))
                });
            };
            // Guarantees that at least one trigram survives the edits.
            let min_chars = 3 * (distance.min(FUZZY_EDITS_MAX) + 1);
            if distance > FUZZY_EDITS_MAX || chars < min_chars {
                let problem = if distance > FUZZY_EDITS_MAX {
                    format!("`distance` 0 to {FUZZY_EDITS_MAX}, found {distance}")
                } else {
                    format!(
                        "`min_query_chars` of at least {min_chars} for `distance` {distance}, found {chars}"
                    )
                };
                let message = format!("`{}`: `max_edit_distance`: expected {problem}", self.path);
                return Err(Error::invalid(message).with_fact(Fact::Path(self.path.clone())));
            }
            edits.push((usize::try_from(chars).unwrap_or(usize::MAX), distance as u8));
        }
        Ok(Filter::Fuzzy {
            attribute: attribute.to_owned(),
            value: self.with_path_index(2, |parser| parser.operand(operand))?,
            edits,
            case_sensitive,
        })
    }

    fn count_pattern(&mut self) -> Result<()> {
        self.patterns += 1;
        if self.patterns <= limits::FILTER_PATTERNS_MAX {
            Ok(())
        } else {
            Err(self.limit_error("patterns", limits::FILTER_PATTERNS_MAX))
        }
    }

    /// Parses the options of a token operator.
    fn last_as_prefix(&self, options: &Json) -> Result<bool> {
        let Json::Object(fields) = options else {
            return Err(self.malformed("a map of options", type_name(options)));
        };
        let name = "last_as_prefix";
        if let Some(other) = fields.keys().find(|other| *other != name) {
            let found_text = format!("`{}`", other.chars().take(64).collect::<String>());
            return Err(self.malformed(&format!("`{name}`"), &found_text));
        }
        match fields.get(name) {
            None | Some(Json::Null) => Ok(false),
            Some(Json::Bool(flag)) => Ok(*flag),
            Some(other) => Err(self.malformed("a boolean", type_name(other))),
        }
    }

    fn test(&mut self, attribute: String, operator: Operator, operand: &Json) -> Result<Filter> {
        Ok(match operator {
            Operator::Compare(op) => Filter::Compare {
                attribute,
                op,
                value: self.operand(operand)?,
            },
            Operator::Membership { negated } => Filter::In {
                attribute,
                values: self.list(operand)?,
                negated,
            },
            Operator::List(op) => Filter::List {
                attribute,
                op,
                value: self.operand(operand)?,
            },
            // Token operators take options and are handled in `leaf`.
            Operator::Tokens(_) => return Err(self.malformed("another operator", "one on tokens")),
            Operator::Pattern(op) => {
                self.count_pattern()?;
                Filter::Pattern {
                    attribute,
                    op,
                    value: self.operand(operand)?,
                }
            }
        })
    }

    fn operand(&mut self, json: &Json) -> Result<RawValue> {
        match json {
            Json::Object(map) if map.contains_key("$ref_new") => {
                Err(unsupported("`$ref_new` in a condition".to_owned()))
            }
            Json::Object(_) => Err(self.malformed("a value, a list or null", "object")),
            Json::Array(items) => {
                self.count_nodes(items.len())?;
                Ok(raw(json))
            }
            _ => Ok(raw(json)),
        }
    }

    /// Parses the operands of `In`. A scalar counts as a one-element list: the public API's own tests rely on this for
    /// array attributes.
    fn list(&mut self, json: &Json) -> Result<Vec<RawValue>> {
        let Json::Array(items) = json else {
            return match json {
                Json::Null => Err(self.malformed("a list", "null")),
                _ => Ok(vec![self.operand(json)?]),
            };
        };
        self.count_nodes(items.len())?;
        let first_type = items.first().map(type_name);
        for (index, item) in items.iter().enumerate() {
            let found_text = type_name(item);
            if Some(found_text) != first_type || matches!(found_text, "null" | "array" | "object") {
                return self.with_path_index(index, |parser| {
                    Err(parser.malformed("values of one type, none of them null", found_text))
                });
            }
        }
        Ok(items.iter().map(raw).collect())
    }

    fn count_nodes(&mut self, nodes: usize) -> Result<()> {
        self.nodes = self.nodes.saturating_add(nodes);
        if self.nodes > limits::FILTER_NODES_MAX {
            return Err(self.limit_error("nodes", limits::FILTER_NODES_MAX));
        }
        Ok(())
    }

    /// Runs `step` with `index` appended to the error path.
    fn with_path_index<T>(
        &mut self,
        index: usize,
        step: impl FnOnce(&mut Self) -> Result<T>,
    ) -> Result<T> {
        let len = self.path.len();
        self.path.push_str(&format!("[{index}]"));
        let result = step(self);
        self.path.truncate(len);
        result
    }

    fn malformed(&self, expected: &str, found_text: &str) -> Error {
        let message = format!("`{}`: expected {expected}, found {found_text}", self.path);
        Error::malformed(message).with_fact(Fact::Path(self.path.clone()))
    }

    fn limit_error(&self, what: &str, max: usize) -> Error {
        let message = format!("`{}`: a filter has at most {max} {what}", self.path);
        Error::invalid(message).with_fact(Fact::Path(self.path.clone()))
    }
}

fn type_name(json: &Json) -> &'static str {
    match json {
        Json::Null => "null",
        Json::Bool(_) => "bool",
        Json::Number(_) => "number",
        Json::String(_) => "string",
        Json::Array(_) => "array",
        Json::Object(_) => "object",
    }
}

fn unsupported(what: String) -> Error {
    Error::new(
        ErrorKind::InvalidRequest,
        Code::Unsupported,
        format!("{what} is not supported by this version"),
    )
}
