//! The types of columns, and how a cell of each is read.

use std::sync::Arc;

use super::cell::{self, DateOrder, Style};
use super::lists;
use crate::rows::raw;
use crate::types::document::RawValue;
use crate::types::{AttributeType, ScalarType};

/// The type of a column, with the format of its cells.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ColumnType(pub(super) Kind);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    Int(Style),
    Uint(Style),
    Float(Style),
    Bool,
    Date(DateOrder),
    List,
}

const TYPE_NAMES: [(&str, Kind); 12] = [
    ("string", Kind::Text),
    ("int", Kind::Int(Style::Point)),
    ("uint", Kind::Uint(Style::Point)),
    ("float", Kind::Float(Style::Point)),
    ("int_comma", Kind::Int(Style::Comma)),
    ("uint_comma", Kind::Uint(Style::Comma)),
    ("float_comma", Kind::Float(Style::Comma)),
    ("bool", Kind::Bool),
    ("ymd", Kind::Date(DateOrder::YearMonthDay)),
    ("dmy", Kind::Date(DateOrder::DayMonthYear)),
    ("mdy", Kind::Date(DateOrder::MonthDayYear)),
    ("list", Kind::List),
];

impl ColumnType {
    /// Parses a name such as `float_comma` or `dmy`.
    pub fn parse(name: &str) -> Option<Self> {
        let entry = TYPE_NAMES
            .iter()
            .find(|(known_name, _)| *known_name == name);
        entry.map(|(_, kind)| Self(*kind))
    }

    /// The name that [`Self::parse`] takes.
    pub fn name(self) -> &'static str {
        let entry = TYPE_NAMES.iter().find(|(_, kind)| *kind == self.0);
        entry.map_or("string", |(name, _)| name)
    }
}

/// Case-insensitive markers for a missing value in a non-text column.
const MISSING_MARKERS: [&str; 14] = [
    "na", "n/a", "#n/a", "nan", "null", "none", "nat", "-", "\\n", "#div/0!", "#value!", "#ref!",
    "#name?", "#num!",
];

/// Whether a trimmed cell has no value.
pub(super) fn is_missing(cell: &str) -> bool {
    cell.is_empty()
        || MISSING_MARKERS
            .iter()
            .any(|word| word.eq_ignore_ascii_case(cell))
}

impl Kind {
    /// Parses a cell; `None` on a type mismatch.
    pub(super) fn read(self, cell: &str) -> Option<RawValue> {
        let text = cell.trim();
        match self {
            Self::Text if cell.is_empty() => Some(RawValue::Null),
            Self::Text => Some(RawValue::String(Arc::from(cell::text(cell)))),
            _ if is_missing(text) => Some(RawValue::Null),
            Self::Int(style) | Self::Uint(style) => match cell::number(text, style)? {
                RawValue::Float(value) => RawValue::integer_of(value).map(RawValue::Int),
                value => Some(value),
            },
            Self::Float(style) => match cell::number(text, style)? {
                RawValue::Int(value) => Some(RawValue::Float(value as f64)),
                value => Some(value),
            },
            Self::Bool => (0..cell::BOOLEAN_PAIRS)
                .find_map(|pair| cell::boolean(text, pair))
                .map(RawValue::Bool),
            Self::Date(order) => cell::date(text, order).filter(
                |date| matches!(date, RawValue::String(iso) if raw::datetime(iso).is_some()),
            ),
            Self::List => lists::parse(text).or_else(|| lists::parse_vectors(text)),
        }
    }

    /// Parses a fraction in a column of integers, for which the load may widen the attribute.
    pub(super) fn read_fraction(self, cell: &str, separator: u8) -> Option<RawValue> {
        let Self::Int(style) = self else { return None };
        let [point, comma] = Style::ALL.map(|style| cell::number(cell.trim(), style));
        // Integers are no evidence for the decimal separator: `1.500` may be 1500.
        let is_ambiguous = separator == b';' && point.zip(comma).is_some_and(|(a, b)| a != b);
        let number = cell::number(cell.trim(), style)?;
        let is_fraction = matches!(number, RawValue::Float(value) if value.fract() != 0.0);
        (is_fraction && !is_ambiguous).then_some(number)
    }

    /// The number format; `None` unless the column has numbers.
    pub(super) fn style(self) -> Option<Style> {
        match self {
            Self::Int(style) | Self::Uint(style) | Self::Float(style) => Some(style),
            Self::Text | Self::Bool | Self::Date(_) | Self::List => None,
        }
    }

    /// The attribute type; `None` if it is inferred from the values.
    pub(super) fn attribute(self) -> Option<AttributeType> {
        let scalar = match self {
            Self::Text => ScalarType::String,
            Self::Int(_) => ScalarType::Int,
            Self::Uint(_) => ScalarType::Uint,
            Self::Float(_) => ScalarType::Float,
            Self::Bool => ScalarType::Bool,
            Self::Date(_) => ScalarType::Datetime,
            Self::List => return None,
        };
        Some(AttributeType::Scalar(scalar))
    }

    pub(super) fn expected(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Int(_) | Self::Uint(_) => "an integer",
            Self::Float(_) => "a number",
            Self::Bool => "true or false",
            Self::Date(_) => "a date",
            Self::List => "a list such as [1, 2]",
        }
    }
}
