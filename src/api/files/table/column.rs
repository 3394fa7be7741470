//! Column type inference from the cells of the first piece.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::cell::{self, DateOrder, Style};
use super::{Heading, Row, TableOptions, excerpt};
use crate::error::{Error, Result};
use crate::rows::raw;
use crate::types::document::RawValue;
use crate::types::{AttributeType, ScalarType};

/// Column of a table.
#[derive(Debug)]
pub(super) struct Column {
    /// Name of the attribute.
    pub(super) name: Arc<str>,
    pub(super) is_id: bool,
    /// Whether the column is unnamed and blank.
    pub(super) is_empty: bool,
    pub(super) kind: Kind,
}

impl Column {
    /// Parses a fraction in a column of integers, for which the load may widen the attribute.
    pub(super) fn fraction(&self, cell: &str, style: Style, separator: u8) -> Option<RawValue> {
        let [point, comma] = Style::ALL.map(|style| cell::number(cell.trim(), style));
        // Integers are no evidence for the decimal separator: `1.500` may be 1500.
        let is_ambiguous = separator == b';' && point.zip(comma).is_some_and(|(a, b)| a != b);
        let number = cell::number(cell.trim(), style)?;
        let is_fraction = matches!(number, RawValue::Float(value) if value.fract() != 0.0);
        (self.kind == Kind::Int && !self.is_id && is_fraction && !is_ambiguous).then_some(number)
    }
}

/// The cell type of a column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Text,
    Int,
    Float,
    /// Booleans, with the index of their literal pair.
    Bool(usize),
    Date(DateOrder),
    /// Lists, as JSON.
    List,
}

/// Case-insensitive markers for a missing value in a non-text column.
const MISSING_MARKERS: [&str; 13] = [
    "na", "n/a", "#n/a", "nan", "null", "none", "nat", "-", "#div/0!", "#value!", "#ref!",
    "#name?", "#num!",
];

/// Currency and unit symbols.
const UNIT_SYMBOLS: [char; 5] = ['$', '€', '£', '¥', '%'];

/// Whether a cell has no value.
fn is_missing(cell: &str) -> bool {
    let cell = cell.trim();
    cell.is_empty()
        || MISSING_MARKERS
            .iter()
            .any(|word| word.eq_ignore_ascii_case(cell))
}

impl Kind {
    /// Parses a cell; `None` on a type mismatch.
    pub(super) fn read(self, cell: &str, style: Style) -> Option<RawValue> {
        if self == Self::Text {
            return Some(if cell.is_empty() {
                RawValue::Null
            } else {
                RawValue::String(Arc::from(cell::text(cell)))
            });
        }
        let text = cell.trim();
        if is_missing(text) {
            return Some(RawValue::Null);
        }
        match self {
            Self::Text => None,
            Self::Int => match cell::number(text, style)? {
                RawValue::Float(value) => RawValue::integer_of(value).map(RawValue::Int),
                value => Some(value),
            },
            Self::Float => match cell::number(text, style)? {
                RawValue::Int(value) => Some(RawValue::Float(value as f64)),
                value => Some(value),
            },
            Self::Bool(pair) => cell::boolean(text, pair).map(RawValue::Bool),
            Self::Date(order) => cell::date(text, order).filter(
                |date| matches!(date, RawValue::String(iso) if raw::datetime(iso).is_some()),
            ),
            Self::List => parse_list(text),
        }
    }

    /// The attribute type; `None` if it is inferred from the values.
    pub(super) fn attribute(self) -> Option<AttributeType> {
        let scalar = match self {
            Self::Text => ScalarType::String,
            Self::Int => ScalarType::Int,
            Self::Float => ScalarType::Float,
            Self::Bool(_) => ScalarType::Bool,
            Self::Date(_) => ScalarType::Datetime,
            Self::List => return None,
        };
        Some(AttributeType::Scalar(scalar))
    }

    pub(super) fn expected(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Int => "an integer",
            Self::Float => "a number",
            Self::Bool(_) => "true or false",
            Self::Date(_) => "a date",
            Self::List => "a list such as [1, 2]",
        }
    }
}

/// Parses a list of numbers or strings, or a sparse vector.
fn parse_list(text: &str) -> Option<RawValue> {
    if text.starts_with('{') {
        // A sparse vector.
        let entries = serde_json::from_str::<BTreeMap<String, f64>>(text).ok()?;
        let entries = entries.into_iter();
        let entries = entries.map(|(name, weight)| (name.into(), RawValue::Float(weight)));
        return Some(RawValue::Object(entries.collect()));
    }
    if !(text.starts_with('[') && text.ends_with(']')) {
        return None;
    }
    if let Ok(values) = serde_json::from_str::<Vec<f64>>(text) {
        let integers = !text.contains(['.', 'e', 'E']);
        return Some(if values.is_empty() {
            RawValue::Array(Vec::new())
        } else {
            RawValue::Numbers { values, integers }
        });
    }
    let texts = serde_json::from_str::<Vec<String>>(text).ok()?;
    let texts = texts.into_iter().map(|text| RawValue::String(text.into()));
    Some(RawValue::Array(texts.collect()))
}

/// Infers the column types and the number format. Errors: `InvalidRequest` if the number format is ambiguous.
pub(super) fn infer_columns(
    names: &[Heading],
    rows: &[Row],
    separator: u8,
    options: &TableOptions,
    notes: &mut Vec<String>,
) -> Result<(Vec<Column>, Style)> {
    let style = infer_style(names, rows, separator, options)?;
    let mut columns = Vec::with_capacity(names.len());
    for (column_index, name) in names.iter().enumerate() {
        let (name, is_id) = name.clone().unwrap_or_else(|| (Arc::from(""), false));
        let cells = move || rows.iter().map(move |row| row.cell(column_index));
        let declared_or_existing_kind = if is_id {
            options
                .text_ids
                .map(|is_text| if is_text { Kind::Text } else { Kind::Int })
        } else {
            options
                .types
                .get(&*name)
                .and_then(|kind| known_kind(*kind, cells, options))
        };
        let kind = match declared_or_existing_kind {
            Some(kind) => kind,
            // Reject a stray row, such as a trailing total, rather than turn all ids into strings.
            None if is_id && has_mostly_integers(cells, style) => Kind::Int,
            None => infer_kind(&name, cells, style, options, notes),
        };
        columns.push(Column {
            is_empty: name.is_empty(),
            // An id is an integer or a string.
            kind: if is_id && kind != Kind::Int {
                Kind::Text
            } else {
                kind
            },
            name,
            is_id,
        });
    }
    Ok((columns, style))
}

/// The cell type for an attribute of known type; `None` to infer it.
fn known_kind<'a, I: Iterator<Item = &'a str>>(
    kind: AttributeType,
    cells: impl Fn() -> I,
    options: &TableOptions,
) -> Option<Kind> {
    match kind {
        AttributeType::Scalar(ScalarType::String | ScalarType::Uuid) | AttributeType::Bytes => {
            Some(Kind::Text)
        }
        AttributeType::Scalar(ScalarType::Int | ScalarType::Uint) => Some(Kind::Int),
        AttributeType::Scalar(ScalarType::Float) => Some(Kind::Float),
        AttributeType::Scalar(ScalarType::Bool) => {
            Some(Kind::Bool(detect_boolean_pair(&cells).unwrap_or(0)))
        }
        AttributeType::Scalar(ScalarType::Datetime) => {
            Some(detect_date_order(&cells, options).map_or(Kind::Text, Kind::Date))
        }
        AttributeType::Array(_)
        | AttributeType::ArrayUnknown
        | AttributeType::Vector { .. }
        | AttributeType::Sparse => Some(Kind::List),
    }
}

fn infer_kind<'a, I: Iterator<Item = &'a str>>(
    name: &str,
    cells: impl Fn() -> I,
    style: Style,
    options: &TableOptions,
    notes: &mut Vec<String>,
) -> Kind {
    let present_cells = || cells().filter(|cell| !is_missing(cell));
    if present_cells().next().is_none() {
        return Kind::Text;
    }
    let fits_all_cells = |kind: Kind| present_cells().all(|cell| kind.read(cell, style).is_some());
    // `12.0` makes it a float column.
    let is_integer =
        |cell: &str| matches!(cell::number(cell.trim(), style), Some(RawValue::Int(_)));
    if present_cells().all(is_integer) {
        return Kind::Int;
    }
    if let Some(kind) = [Kind::Float, Kind::List]
        .into_iter()
        .find(|kind| fits_all_cells(*kind))
    {
        return kind;
    }
    if let Some(pair) = detect_boolean_pair(&cells) {
        return Kind::Bool(pair);
    }
    if let Some(order) = detect_date_order(&cells, options) {
        return Kind::Date(order);
    }
    if fits_all_cells(Kind::Date(DateOrder::DayMonthYear)) {
        notes.push(format!(
            "column `{name}` is text: dates such as `{}` may begin with the day or the month (`dates`)",
            excerpt(present_cells().next().unwrap_or_default().trim())
        ));
    }
    let is_amount = |cell: &str| {
        let bare_amount = cell
            .trim()
            .trim_matches(|sign: char| UNIT_SYMBOLS.contains(&sign) || sign == ' ');
        bare_amount.len() < cell.trim().len() && cell::number(bare_amount, style).is_some()
    };
    if present_cells().all(is_amount) {
        notes.push(format!(
            "column `{name}` is text, since its numbers have units (`{}`)",
            excerpt(present_cells().next().unwrap_or_default().trim())
        ));
        return Kind::Text;
    }
    let non_numeric_cell = present_cells().find(|cell| cell::number(cell.trim(), style).is_none());
    if let Some(non_numeric_cell) = non_numeric_cell
        && 2 * present_cells()
            .filter(|cell| cell::number(cell.trim(), style).is_some())
            .count()
            > present_cells().count()
    {
        notes.push(format!(
            "column `{name}` is text, since `{}` is not a number, unlike most of its values",
            excerpt(non_numeric_cell.trim())
        ));
    }
    Kind::Text
}

/// Whether more than half of the cells are integers, `1.0` included.
fn has_mostly_integers<'a, I: Iterator<Item = &'a str>>(
    cells: impl Fn() -> I,
    style: Style,
) -> bool {
    let present_cells = || cells().filter(|cell| !is_missing(cell));
    let is_integer = |cell: &&str| Kind::Int.read(cell, style).is_some();
    2 * present_cells().filter(is_integer).count() > present_cells().count()
}

/// Finds the literal pair that matches all cells. Except for `true` and `false`, both literals must occur: `NO` alone could be a
/// country code.
fn detect_boolean_pair<'a, I: Iterator<Item = &'a str>>(cells: &impl Fn() -> I) -> Option<usize> {
    (0..cell::boolean_pair_count()).find(|pair| {
        let (mut n_true, mut n_false) = (0, 0);
        for cell in cells().map(str::trim) {
            match cell::boolean(cell, *pair) {
                Some(true) => n_true += 1,
                Some(false) => n_false += 1,
                None if is_missing(cell) => {}
                None => return false,
            }
        }
        match pair {
            0 => n_true + n_false > 0,
            _ => n_true > 0 && n_false > 0,
        }
    })
}

/// The date order of a column; `None` if a cell is not a date or the order is ambiguous.
fn detect_date_order<'a, I: Iterator<Item = &'a str>>(
    cells: &impl Fn() -> I,
    options: &TableOptions,
) -> Option<DateOrder> {
    let fits_order = |order: DateOrder| {
        let mut dates = cells().map(str::trim).filter(|cell| !cell.is_empty());
        dates.all(|cell| Kind::Date(order).read(cell, Style::Point).is_some())
    };
    let has_values = cells().any(|cell| !cell.trim().is_empty());
    if !has_values {
        return None;
    }
    if fits_order(DateOrder::YearMonthDay) {
        return Some(DateOrder::YearMonthDay);
    }
    match (
        fits_order(DateOrder::DayMonthYear),
        fits_order(DateOrder::MonthDayYear),
    ) {
        (true, true) => options.day_first.map(|day_first| {
            if day_first {
                DateOrder::DayMonthYear
            } else {
                DateOrder::MonthDayYear
            }
        }),
        (true, false) => Some(DateOrder::DayMonthYear),
        (false, true) => Some(DateOrder::MonthDayYear),
        (false, false) => None,
    }
}

/// Infers the number format from the unambiguous columns.
fn infer_style(
    names: &[Heading],
    rows: &[Row],
    separator: u8,
    options: &TableOptions,
) -> Result<Style> {
    match options.decimal {
        Some(',') => return Ok(Style::Comma),
        Some(_) => return Ok(Style::Point),
        None => {}
    }
    let text = AttributeType::Scalar(ScalarType::String);
    let is_text = |name: &str| options.types.get(name) == Some(&text);
    let (mut has_commas, mut ambiguous_cell) = (false, None);
    for (column_index, name) in names.iter().enumerate() {
        if name.as_ref().is_none_or(|(name, _)| is_text(name)) {
            continue;
        }
        match style_evidence(column_index, rows) {
            StyleEvidence::Point => return Ok(Style::Point),
            StyleEvidence::Comma => has_commas = true,
            StyleEvidence::Either(cell) => ambiguous_cell = ambiguous_cell.or(Some(cell)),
            StyleEvidence::Nothing => {}
        }
    }
    match ambiguous_cell {
        _ if has_commas => Ok(Style::Comma),
        // Comma-separated files use a decimal point; semicolon-separated ones may use either.
        Some((cell, line)) if separator == b';' => Err(Error::invalid(format!(
            "line {line}: `{}` is an ambiguous number: specify the decimal separator (`decimal`, \
             `.` or `,`)",
            excerpt(&cell)
        ))),
        _ => Ok(Style::Point),
    }
}

/// A column's evidence for the number format.
enum StyleEvidence {
    Nothing,
    Point,
    Comma,
    /// Both formats parse every cell, but disagree on the value of this one.
    Either((String, u64)),
}

fn style_evidence(column_index: usize, rows: &[Row]) -> StyleEvidence {
    let (mut fits_style, mut ambiguous_cell) = ([true; 2], None);
    for row in rows {
        let cell = row.cell(column_index).trim();
        if is_missing(cell) {
            continue;
        }
        let number_by_style = Style::ALL.map(|style| cell::number(cell, style));
        for (is_style_possible, parsed_number) in fits_style.iter_mut().zip(&number_by_style) {
            *is_style_possible &= parsed_number.is_some();
        }
        if fits_style == [false; 2] {
            return StyleEvidence::Nothing;
        }
        if number_by_style[0] != number_by_style[1] && ambiguous_cell.is_none() {
            ambiguous_cell = Some((cell.to_owned(), row.line));
        }
    }
    match (fits_style, ambiguous_cell) {
        ([true, false], _) => StyleEvidence::Point,
        ([false, true], _) => StyleEvidence::Comma,
        (_, Some(cell)) => StyleEvidence::Either(cell),
        _ => StyleEvidence::Nothing,
    }
}
