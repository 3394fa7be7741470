//! Tests of whole values from typed text: `price:<10`, `made:2002-10-02`, `colour:Red`.

use std::ops::Bound;

use crate::rows::raw;
use crate::types::document::RawValue;
use crate::types::filter::{CompareOp, Filter, ListOp, PatternOp, TermRange};
use crate::types::{AttributeType, IdKind, NamespaceSchema, ScalarType, Timestamp};

const DAY_MS: i64 = 86_400_000;

/// An attribute whose values are tested as a whole.
#[derive(Debug, Clone, Copy)]
pub(super) struct Column<'a> {
    name: &'a str,
    pub(super) kind: ScalarType,
    is_list: bool,
}

/// The first and the last value that a text stands for: a date covers a day. A fraction lies between two integers, so its first
/// value is the larger.
type Span = (RawValue, RawValue);

impl<'a> Column<'a> {
    /// Looks up `id` or an attribute; `None` if it has no comparable values.
    pub(super) fn find(name: &'a str, schema: &NamespaceSchema) -> Option<Self> {
        let (kind, is_list) = match (name, schema.id_kind) {
            ("id", Some(IdKind::Uint)) => (ScalarType::Uint, false),
            ("id", Some(IdKind::Uuid)) => (ScalarType::Uuid, false),
            ("id", _) => (ScalarType::String, false),
            _ => match schema.get(name)?.kind {
                AttributeType::Scalar(kind) => (kind, false),
                AttributeType::Array(kind) => (kind, true),
                _ => return None,
            },
        };
        Some(Self {
            name,
            kind,
            is_list,
        })
    }

    /// Tests for a value, or a prefix of text; `None` if `text` is not of the column's type. Text ignores case, except in ids.
    pub(super) fn equals(self, text: &str, is_prefix: bool) -> Option<Filter> {
        let ignores_case = self.name != "id" && text.to_lowercase() != text.to_uppercase();
        if self.kind == ScalarType::String && (is_prefix || ignores_case) {
            let escaped_chars = text.chars().flat_map(|character| {
                character
                    .is_ascii_punctuation()
                    .then_some('\\')
                    .into_iter()
                    .chain([character])
            });
            let glob: String = escaped_chars.chain(is_prefix.then_some('*')).collect();
            let op = if ignores_case {
                PatternOp::IGlob
            } else {
                PatternOp::Glob
            };
            return Some(Filter::Pattern {
                attribute: self.name.to_owned(),
                op,
                value: RawValue::String(glob.into()),
            });
        }
        Some(match self.span(text)? {
            (first, last) if first == last => self.compare(CompareOp::Eq, first),
            (first, last) => Filter::And(vec![
                self.compare(CompareOp::Gte, first),
                self.compare(CompareOp::Lte, last),
            ]),
        })
    }

    /// Tests for a range; `None` if a bound is not of the column's type. Missing values never match.
    pub(super) fn range_filter(self, (low, high): &TermRange) -> Option<Filter> {
        let low = match low {
            Bound::Included(text) => self.compare(CompareOp::Gte, self.span(text)?.0),
            Bound::Excluded(text) => self.compare(CompareOp::Gt, self.span(text)?.1),
            Bound::Unbounded => Filter::Present {
                attribute: self.name.to_owned(),
            },
        };
        let high = match high {
            Bound::Included(text) => self.compare(CompareOp::Lte, self.span(text)?.1),
            Bound::Excluded(text) => self.compare(CompareOp::Lt, self.span(text)?.0),
            Bound::Unbounded => return Some(low),
        };
        Some(Filter::And(vec![low, high]))
    }

    fn compare(self, op: CompareOp, value: RawValue) -> Filter {
        let attribute = self.name.to_owned();
        if !self.is_list {
            return Filter::Compare {
                attribute,
                op,
                value,
            };
        }
        let op = match op {
            CompareOp::Eq => ListOp::Contains,
            CompareOp::NotEq => ListOp::NotContains,
            CompareOp::Lt => ListOp::AnyLt,
            CompareOp::Lte => ListOp::AnyLte,
            CompareOp::Gt => ListOp::AnyGt,
            CompareOp::Gte => ListOp::AnyGte,
        };
        Filter::List {
            attribute,
            op,
            value,
        }
    }

    fn span(self, text: &str) -> Option<Span> {
        let point = |value: RawValue| Some((value.clone(), value));
        let parse_float = || text.parse::<f64>().ok().filter(|float| float.is_finite());
        match self.kind {
            ScalarType::String | ScalarType::Uuid => point(RawValue::String(text.into())),
            ScalarType::Int | ScalarType::Uint | ScalarType::Float => {
                point(match (text.parse(), text.parse()) {
                    (Ok(signed), _) => RawValue::Int(signed),
                    (_, Ok(unsigned)) => RawValue::Uint(unsigned),
                    _ => RawValue::Float(parse_float()?),
                })
            }
            ScalarType::Bool => match text.to_ascii_lowercase().as_str() {
                "true" | "yes" => point(RawValue::Bool(true)),
                "false" | "no" => point(RawValue::Bool(false)),
                _ => None,
            },
            ScalarType::Datetime => {
                let (first, last) = period(text)?;
                let value = |time: Timestamp| RawValue::String(time.to_rfc3339().into());
                Some((value(first), value(last)))
            }
        }
    }
}

/// The first and last millisecond of a year, a month or a day in UTC, or of an ISO 8601 time.
pub(super) fn period(text: &str) -> Option<(Timestamp, Timestamp)> {
    let end_of_day = |day: Timestamp| Timestamp(day.0 + DAY_MS - 1);
    let day = |rest: &str| raw::datetime(&format!("{text}{rest}"));
    match text.len() {
        4 => Some((day("-01-01")?, end_of_day(day("-12-31")?))),
        7 => Some((
            day("-01")?,
            end_of_day(["-31", "-30", "-29", "-28"].into_iter().find_map(day)?),
        )),
        10 => day("").map(|day| (day, end_of_day(day))),
        _ => day("").map(|time| (time, time)),
    }
}
