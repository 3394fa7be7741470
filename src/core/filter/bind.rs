//! Binding: resolves a filter's attribute names and operand types against the schema.

use std::sync::Arc;

use super::bound::{BoundFilter, Comparison, Target};
use super::json;
use super::members::Members;
use super::numbers::{Neighbours, equal_elements};
use super::pattern::{Pattern, Syntax};
use super::tokens::TokenTest;
use crate::error::{Error, Result};
use crate::rows::raw;
use crate::text::{self, QueryTokens, TextQueryError};
use crate::types::document::RawValue;
use crate::types::filter::{CompareOp, Filter, ListOp, PatternOp, TokenOp};
use crate::types::{
    Analysis, AttrId, AttributeType, DocId, FullText, IdKind, NamespaceSchema, ScalarType, Value,
    limits,
};

/// Binds a filter. Errors: `InvalidRequest` for an attribute that is unknown, is a vector or lacks the option that the
/// operator needs, for an operand of the wrong type, and for a pattern that is invalid or too large.
///
/// Recursion depth is bounded by the parser's depth limit.
pub fn bind(filter: &Filter, schema: &NamespaceSchema) -> Result<BoundFilter> {
    if !schema.nesting.is_empty()
        && let Some(bound) = json::bind(filter, schema)?
    {
        return Ok(bound);
    }
    Ok(match filter {
        Filter::And(children) => BoundFilter::And(bind_all(children, schema)?),
        Filter::Or(children) => BoundFilter::Or(bind_all(children, schema)?),
        Filter::Not(child) => not(bind(child, schema)?),
        Filter::Compare {
            attribute,
            op,
            value,
        } => Leaf::find(attribute, op.name(), schema)?
            .filterable()?
            .compare(*op, value)?,
        Filter::Id(id) => match raw::lenient_id(schema.id_kind, id) {
            Ok(id) => Leaf::find("id", "Eq", schema)?.compare(CompareOp::Eq, &raw::of_id(&id))?,
            Err(_) => BoundFilter::Constant(false),
        },
        Filter::Present { attribute } => match schema.get(attribute) {
            Some(vector) if !vector.kind.may_filter() => not(BoundFilter::Missing(vector.id)),
            _ => Leaf::find(attribute, "IS NOT NULL", schema)?.compare_null(CompareOp::NotEq),
        },
        Filter::Json { attribute, .. } => {
            return Err(filter_error(
                attribute,
                "expected an attribute of type json, or a path into one",
            ));
        }
        Filter::In {
            attribute,
            values,
            negated,
        } => {
            let op = if *negated { "NotIn" } else { "In" };
            let bound = Leaf::find(attribute, op, schema)?
                .filterable()?
                .is_in(values)?;
            if *negated { not(bound) } else { bound }
        }
        Filter::List {
            attribute,
            op,
            value,
        } => Leaf::find(attribute, op.name(), schema)?
            .filterable()?
            .list(*op, value)?,
        Filter::Tokens {
            attribute,
            op,
            value,
            last_as_prefix,
        } => Leaf::find(attribute, op.name(), schema)?.tokens(*op, value, *last_as_prefix)?,
        Filter::Terms {
            attribute,
            op,
            terms,
            slop,
        } => Leaf::find(attribute, op.name(), schema)?.terms(*op, terms.clone(), *slop)?,
        Filter::TermRange { attribute, range } => {
            let leaf = Leaf::find(attribute, "a term range", schema)?;
            let pattern = Pattern::of_term_range(leaf.full_text()?.1, range.clone());
            BoundFilter::Matches {
                target: leaf.target,
                pattern: Arc::new(pattern),
            }
        }
        Filter::Fuzzy {
            attribute,
            value,
            edits,
            case_sensitive,
        } => Leaf::find(attribute, "Fuzzy", schema)?.fuzzy(value, edits, !case_sensitive)?,
        Filter::Pattern {
            attribute,
            op,
            value,
        } => Leaf::find(attribute, op.name(), schema)?.pattern(*op, value)?,
    })
}

fn bind_all(children: &[Filter], schema: &NamespaceSchema) -> Result<Vec<BoundFilter>> {
    children.iter().map(|child| bind(child, schema)).collect()
}

fn not(filter: BoundFilter) -> BoundFilter {
    match filter {
        BoundFilter::Constant(value) => BoundFilter::Constant(!value),
        BoundFilter::Not(inner) => *inner,
        other => BoundFilter::Not(Box::new(other)),
    }
}

/// The type of a leaf's attribute.
#[derive(Debug, Clone, Copy)]
enum Shape {
    /// The id, with its kind if already known.
    Id(Option<IdKind>),
    Scalar(ScalarType),
    Array(ScalarType),
    /// A list attribute that has only ever been empty.
    ArrayUnknown,
}

/// A resolved attribute, with the operator's name for error messages.
#[derive(Debug)]
struct Leaf<'a> {
    name: &'a str,
    op: &'static str,
    target: Target,
    shape: Shape,
    options: Options,
}

/// Schema options that determine the operators an attribute supports.
#[derive(Debug, Clone, Copy)]
struct Options {
    filterable: bool,
    glob: bool,
    regex: bool,
    fuzzy: bool,
    full_text: Option<FullText>,
}

impl<'a> Leaf<'a> {
    fn find(name: &'a str, op: &'static str, schema: &NamespaceSchema) -> Result<Self> {
        if name == "id" {
            return Ok(Self {
                name,
                op,
                target: Target::Id,
                shape: Shape::Id(schema.id_kind),
                options: Options {
                    filterable: true,
                    glob: false,
                    regex: false,
                    fuzzy: false,
                    full_text: None,
                },
            });
        }
        if schema.nesting.get(name).is_some() {
            let text = format!("`{name}` holds objects: filter on a path below it, `{name}.<key>`");
            return Err(filter_error(name, &text));
        }
        let attribute = schema
            .get(name)
            .ok_or_else(|| filter_error(name, &format!("attribute `{name}` not found")))?;
        let shape = match attribute.kind {
            AttributeType::Vector { .. } => {
                let text = format!("{op} does not work on the vector attribute `{name}`");
                return Err(filter_error(name, &text));
            }
            AttributeType::Bytes | AttributeType::Sparse | AttributeType::SparseF32 => {
                let kind = attribute.type_name();
                let text = format!("attribute `{name}` is not filterable: it is of type {kind}");
                return Err(filter_error(name, &text));
            }
            AttributeType::Scalar(kind) => Shape::Scalar(kind),
            AttributeType::Array(kind) => Shape::Array(kind),
            AttributeType::ArrayUnknown => Shape::ArrayUnknown,
        };
        Ok(Self {
            name,
            op,
            target: Target::Attribute(attribute.id),
            shape,
            options: Options {
                filterable: attribute.filterable,
                glob: attribute.glob,
                regex: attribute.regex,
                fuzzy: attribute.fuzzy,
                full_text: attribute.full_text,
            },
        })
    }

    fn filterable(self) -> Result<Self> {
        if self.options.filterable {
            return Ok(self);
        }
        let text = format!("attribute `{}` is not filterable", self.name);
        Err(filter_error(self.name, &text))
    }

    fn compare(&self, op: CompareOp, value: &RawValue) -> Result<BoundFilter> {
        let comparison = match op {
            CompareOp::Eq | CompareOp::NotEq => Comparison::Eq,
            CompareOp::Lt => Comparison::Lt,
            CompareOp::Lte => Comparison::Lte,
            CompareOp::Gt => Comparison::Gt,
            CompareOp::Gte => Comparison::Gte,
        };
        let is_list = matches!(self.shape, Shape::Array(_) | Shape::ArrayUnknown);
        if is_list && comparison != Comparison::Eq {
            let text = format!("type mismatch, {} does not work on arrays", self.op);
            return Err(filter_error(self.name, &text));
        }
        if *value == RawValue::Null {
            return Ok(self.compare_null(op));
        }
        let test = if is_list {
            let elements: Option<Vec<Value>> = self.elements(value)?.into_iter().collect();
            elements.map(|elements| (comparison, Value::Array(elements.into())))
        } else {
            self.test(comparison, value)?
        };
        let bound = match test {
            Some((comparison, operand)) => BoundFilter::Compare {
                target: self.target,
                comparison,
                operand,
            },
            None if matches!(op, CompareOp::Lt | CompareOp::Lte) => {
                self.compare_null(CompareOp::Eq)
            }
            None => BoundFilter::Constant(false),
        };
        Ok(if op == CompareOp::NotEq {
            not(bound)
        } else {
            bound
        })
    }

    /// A missing value equals null and sorts below every other.
    fn compare_null(&self, op: CompareOp) -> BoundFilter {
        let missing_filter = match self.target {
            Target::Id => BoundFilter::Constant(false),
            Target::Attribute(attr) => BoundFilter::Missing(attr),
        };
        match op {
            CompareOp::Eq | CompareOp::Lte => missing_filter,
            CompareOp::NotEq | CompareOp::Gt => not(missing_filter),
            CompareOp::Lt => BoundFilter::Constant(false),
            CompareOp::Gte => BoundFilter::Constant(true),
        }
    }

    /// Coerces a list to the attribute's elements; `None` for each that no element can equal.
    fn elements(&self, value: &RawValue) -> Result<Vec<Option<Value>>> {
        let Shape::Array(kind) = self.shape else {
            // All lists so far are empty.
            let elements = raw::list_len(value).map(|len| vec![None; len]);
            return elements.ok_or_else(|| self.mismatch("[]unknown", &format_operand(value)));
        };
        let expected_type = format!("[]{}", kind.name());
        if raw::list_len(value).is_none() {
            return Err(self.mismatch(&expected_type, &format_operand(value)));
        }
        if let Some(numbers) = equal_elements(kind, value) {
            return Ok(numbers);
        }
        let mut items = Vec::new();
        let push_item = |item| {
            items.push(Some(item));
            Ok(())
        };
        raw::elements(kind, value, push_item, |actual| {
            self.mismatch(&expected_type, &actual.found)
        })?;
        Ok(items)
    }

    /// Restates a comparison of one value or element in its own type; `None` if none can pass it.
    fn test(
        &self,
        comparison: Comparison,
        value: &RawValue,
    ) -> Result<Option<(Comparison, Value)>> {
        let neighbours = match self.shape {
            Shape::Id(None | Some(IdKind::Uint)) => Neighbours::of(ScalarType::Uint, value),
            Shape::Scalar(kind) | Shape::Array(kind) => Neighbours::of(kind, value),
            Shape::Id(_) | Shape::ArrayUnknown => None,
        };
        if let Some(neighbours) = neighbours {
            return Ok(neighbours.test(comparison));
        }
        let operand = match self.shape {
            Shape::Id(kind) => match raw::doc_id(kind, value) {
                Ok(DocId::Uint(id)) => Value::Uint(id),
                Ok(DocId::Uuid(id)) => Value::Uuid(id),
                Ok(DocId::String(id)) => Value::String(id.into()),
                Err(_) => {
                    let expected = kind.map_or("an id", IdKind::name);
                    return Err(self.mismatch(expected, &format_operand(value)));
                }
            },
            Shape::Scalar(kind) | Shape::Array(kind) => raw::scalar(kind, value)
                .map_err(|_| self.mismatch(kind.name(), &format_operand(value)))?,
            // Lists that are all empty have no element.
            Shape::ArrayUnknown => return Ok(None),
        };
        Ok(Some((comparison, operand)))
    }

    fn is_in(&self, values: &[RawValue]) -> Result<BoundFilter> {
        let mut operands = Vec::with_capacity(values.len());
        for value in values {
            operands.extend(
                self.test(Comparison::Eq, value)?
                    .map(|(_, operand)| operand),
            );
        }
        self.membership(&operands)
    }

    fn membership(&self, operands: &[Value]) -> Result<BoundFilter> {
        match Members::of(operands) {
            Some(members) => Ok(BoundFilter::In {
                target: self.target,
                members,
            }),
            None if operands.is_empty() => Ok(BoundFilter::Constant(false)),
            None => Err(self.mismatch("operands of one type", "several types")),
        }
    }

    fn list(&self, op: ListOp, value: &RawValue) -> Result<BoundFilter> {
        let Target::Attribute(attr) = self.target else {
            return Err(self.wrong_attribute_type("an array attribute", "`id`"));
        };
        if let Shape::Scalar(kind) = self.shape {
            return Err(self.wrong_attribute_type("an array attribute", kind.name()));
        }
        match op {
            ListOp::Contains => self.contains(std::slice::from_ref(value)),
            ListOp::NotContains => self.contains(std::slice::from_ref(value)).map(not),
            ListOp::ContainsAny => self.contains_any(value),
            ListOp::NotContainsAny => self.contains_any(value).map(not),
            ListOp::AnyLt => self.any_element(attr, Comparison::Lt, value),
            ListOp::AnyLte => self.any_element(attr, Comparison::Lte, value),
            ListOp::AnyGt => self.any_element(attr, Comparison::Gt, value),
            ListOp::AnyGte => self.any_element(attr, Comparison::Gte, value),
        }
    }

    fn contains(&self, values: &[RawValue]) -> Result<BoundFilter> {
        if let Some(actual) = values.iter().find(|value| !self.can_be_element(value)) {
            return Err(self.mismatch("an element", &format_operand(actual)));
        }
        self.is_in(values)
    }

    fn contains_any(&self, value: &RawValue) -> Result<BoundFilter> {
        let operands: Vec<Value> = self.elements(value)?.into_iter().flatten().collect();
        self.membership(&operands)
    }

    fn any_element(
        &self,
        attr: AttrId,
        comparison: Comparison,
        value: &RawValue,
    ) -> Result<BoundFilter> {
        if !self.can_be_element(value) {
            return Err(self.mismatch("an element", &format_operand(value)));
        }
        let Some((comparison, operand)) = self.test(comparison, value)? else {
            return Ok(BoundFilter::Constant(false));
        };
        Ok(BoundFilter::AnyElement {
            attr,
            comparison,
            operand,
        })
    }

    /// Rejects nulls and nested lists when the element type is still unknown.
    fn can_be_element(&self, value: &RawValue) -> bool {
        let is_unknown = matches!(self.shape, Shape::ArrayUnknown);
        !is_unknown || (*value != RawValue::Null && raw::list_len(value).is_none())
    }

    fn full_text(&self) -> Result<(AttrId, Analysis)> {
        let (Some(text), Target::Attribute(attr)) = (self.options.full_text, self.target) else {
            let text = format!("{} needs `full_text_search` in the schema", self.op);
            return Err(filter_error(self.name, &text));
        };
        Ok((attr, text.analysis))
    }

    fn tokens(&self, op: TokenOp, value: &RawValue, last_as_prefix: bool) -> Result<BoundFilter> {
        let (_, analysis) = self.full_text()?;
        let query_tokens = match text::parse(&analysis, value, last_as_prefix) {
            Ok(query_tokens) => query_tokens,
            Err(TextQueryError::Type(expected)) => {
                return Err(self.mismatch(expected, &format_operand(value)));
            }
            Err(TextQueryError::Length(length)) => {
                let max_chars = limits::TEXT_QUERY_CHARS_MAX;
                let text = format!(
                    "{} takes at most {max_chars} characters, found {length}",
                    self.op
                );
                return Err(filter_error(self.name, &text));
            }
        };
        self.terms(op, query_tokens, 0)
    }

    fn terms(&self, op: TokenOp, query_tokens: QueryTokens, slop: u32) -> Result<BoundFilter> {
        let (attr, analysis) = self.full_text()?;
        // A query without tokens matches nothing.
        if query_tokens.is_empty() {
            return Ok(BoundFilter::Constant(false));
        }
        Ok(BoundFilter::Tokens {
            attr,
            test: Arc::new(TokenTest {
                analysis,
                op,
                asked: query_tokens,
                slop,
            }),
        })
    }

    fn fuzzy(
        &self,
        value: &RawValue,
        edits: &[(usize, u8)],
        fold_case: bool,
    ) -> Result<BoundFilter> {
        self.check_text()?;
        if !self.options.fuzzy {
            let text = format!("{} needs `fuzzy: true` in the schema", self.op);
            return Err(filter_error(self.name, &text));
        }
        let RawValue::String(query) = value else {
            return Err(self.mismatch("string", &format_operand(value)));
        };
        let n_chars = query.chars().count();
        let applicable_edits = edits.iter().filter(|(min_chars, _)| *min_chars <= n_chars);
        match applicable_edits.map(|(_, edits)| *edits).max() {
            // The query is shorter than every `min_query_chars`.
            None => Ok(BoundFilter::Constant(false)),
            Some(edits) => self.matches(query, Syntax::Fuzzy { edits, fold_case }),
        }
    }

    /// Errors: `InvalidRequest` if the attribute is not text.
    fn check_text(&self) -> Result<()> {
        match self.shape {
            Shape::Scalar(ScalarType::String)
            | Shape::Array(ScalarType::String)
            | Shape::ArrayUnknown
            | Shape::Id(None | Some(IdKind::String)) => Ok(()),
            Shape::Scalar(kind) => Err(self.wrong_attribute_type("text", kind.name())),
            Shape::Array(kind) => {
                Err(self.wrong_attribute_type("text", &format!("[]{}", kind.name())))
            }
            Shape::Id(Some(kind)) => Err(self.wrong_attribute_type("text", kind.name())),
        }
    }

    fn matches(&self, source: &str, syntax: Syntax) -> Result<BoundFilter> {
        let pattern = Pattern::compile(source, syntax).map_err(|reason| {
            let text = format!("invalid pattern of {}: {reason}", self.op);
            filter_error(self.name, &text)
        })?;
        Ok(BoundFilter::Matches {
            target: self.target,
            pattern: Arc::new(pattern),
        })
    }

    fn pattern(&self, op: PatternOp, value: &RawValue) -> Result<BoundFilter> {
        self.check_text()?;
        let Options {
            filterable,
            glob,
            regex,
            ..
        } = self.options;
        if op == PatternOp::Regex && !regex {
            let text = format!("{} needs `regex: true` in the schema", self.op);
            return Err(filter_error(self.name, &text));
        }
        if op != PatternOp::Regex && !(filterable || glob) {
            let text = format!(
                "{} needs `glob: true` or `filterable: true` in the schema",
                self.op
            );
            return Err(filter_error(self.name, &text));
        }
        let RawValue::String(source) = value else {
            return Err(self.mismatch("string", &format_operand(value)));
        };
        let (syntax, negated) = Syntax::of(op);
        let bound = self.matches(source, syntax)?;
        Ok(if negated { not(bound) } else { bound })
    }

    fn wrong_attribute_type(&self, expected: &str, actual: &str) -> Error {
        let text = format!(
            "type mismatch, {} works on {expected}, but `{}` is {actual}",
            self.op, self.name
        );
        filter_error(self.name, &text)
    }

    fn mismatch(&self, expected: &str, actual: &str) -> Error {
        let text = format!(
            "type mismatch, {} expects {expected}, but got {actual}",
            self.op
        );
        filter_error(self.name, &text)
    }
}

/// Formats an operand in the style of the API's messages: text and short lists in single quotes, `'[a, b]'`.
fn format_operand(value: &RawValue) -> String {
    const ELEMENTS_MAX: usize = 8;
    let element = |value: &RawValue| match value {
        RawValue::String(text) => text.chars().take(64).collect(),
        other => raw::show(other),
    };
    match value {
        RawValue::String(text) if text.len() <= 64 => format!("'{text}'"),
        RawValue::Array(values) if values.len() <= ELEMENTS_MAX => {
            let elements: Vec<String> = values.iter().map(element).collect();
            format!("'[{}]'", elements.join(", "))
        }
        RawValue::Numbers { values, .. } if values.len() <= ELEMENTS_MAX => {
            let elements: Vec<String> = values.iter().map(f64::to_string).collect();
            format!("'[{}]'", elements.join(", "))
        }
        other => raw::show(other),
    }
}

fn filter_error(name: &str, text: &str) -> Error {
    let name: String = name.chars().take(200).collect();
    Error::invalid(format!("filter error in key `{name}`: {text}"))
}
