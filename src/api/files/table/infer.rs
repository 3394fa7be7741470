//! Decides the types of a table's columns from their evidence. A guess is taken only if it loses nothing, or with a note.

use super::cell::{self, DateOrder, Style};
use super::column::Kind;
use super::evidence::Evidence;
use super::header::Heading;
use super::options::TableOptions;
use crate::error::{Error, Result};
use crate::files::VECTOR_ATTRIBUTE;
use crate::rows::raw;
use crate::types::{AttributeType, ScalarType};

/// The type of a column.
#[derive(Debug, Clone)]
pub(super) struct Decision {
    pub(super) kind: Kind,
    /// Whether it comes from the cells, rather than from the namespace or an option.
    pub(super) is_guess: bool,
    /// A note for the user, if the type may surprise.
    pub(super) note: Option<String>,
}

/// The number format that a column shows by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum OwnStyle {
    Known(Style),
    /// Both formats read every cell, but disagree on a value.
    Either,
    Unknown,
}

/// Decides the type of each column. Errors: `InvalidRequest` if the number format is ambiguous.
pub(super) fn decide(
    columns: &[(&Heading, &Evidence)],
    separator: u8,
    options: &TableOptions,
) -> Result<Vec<Decision>> {
    let own_styles: Vec<OwnStyle> = columns
        .iter()
        .map(|(heading, evidence)| own_style(heading, evidence, separator, options))
        .collect();
    let [has_point, has_comma] =
        Style::ALL.map(|style| own_styles.contains(&OwnStyle::Known(style)));
    let usual_style = match options.decimal {
        Some(',') => Some(Style::Comma),
        Some(_) => Some(Style::Point),
        // Comma-separated files use a decimal point; semicolon-separated ones may use either.
        None if has_comma => (!has_point && separator != b',').then_some(Style::Comma),
        None => (has_point || separator != b';').then_some(Style::Point),
    };
    let mut decisions = Vec::with_capacity(columns.len());
    for ((heading, evidence), own_style) in columns.iter().zip(own_styles) {
        let style = match (own_style, usual_style, &evidence.ambiguous_number) {
            (OwnStyle::Known(style), ..) | (_, Some(style), _) => style,
            (OwnStyle::Either, None, Some((cell, line))) => {
                return Err(Error::invalid(format!(
                    "line {line}: `{cell}` is an ambiguous number: specify the decimal separator (`decimal`, `.` or `,`)"
                )));
            }
            _ => Style::Point,
        };
        let mut decision = decide_column(heading, evidence, style, options);
        if decision.kind.style().is_some() && decision.note.is_none() {
            decision.note = style_note(heading, evidence, (own_style, style), separator);
        }
        decisions.push(decision);
    }
    Ok(decisions)
}

fn own_style(
    heading: &Heading,
    evidence: &Evidence,
    separator: u8,
    options: &TableOptions,
) -> OwnStyle {
    let declared_type = options.types.get(&*heading.name);
    let is_text = declared_type == Some(&AttributeType::Scalar(ScalarType::String));
    if let Some(given_type) = options.columns.get(&heading.label) {
        return given_type
            .0
            .style()
            .map_or(OwnStyle::Unknown, OwnStyle::Known);
    }
    match Style::ALL.map(|style| evidence.fits(style)) {
        _ if is_text || options.decimal.is_some() || evidence.has_versions() => OwnStyle::Unknown,
        _ if declared_type.is_none() && evidence.has_grouped_codes(false) => OwnStyle::Unknown,
        [true, false] => OwnStyle::Known(Style::Point),
        // Between commas, points alone are no evidence: `1.100.200` may be a version.
        [false, true]
            if separator == b','
                && declared_type.is_none()
                && !evidence.numbers(Style::Comma).has_float =>
        {
            OwnStyle::Unknown
        }
        [false, true]
            if separator != b',' || declared_type.is_some() || !evidence.has_doubtful_commas() =>
        {
            OwnStyle::Known(Style::Comma)
        }
        [true, true] if evidence.ambiguous_number.is_some() => OwnStyle::Either,
        _ => OwnStyle::Unknown,
    }
}

/// The note for a number format that is unusual for the separator, or that other columns have decided.
fn style_note(
    heading: &Heading,
    evidence: &Evidence,
    (own_style, style): (OwnStyle, Style),
    separator: u8,
) -> Option<String> {
    let label = &heading.label;
    match (own_style, style, &evidence.ambiguous_number) {
        (OwnStyle::Known(Style::Comma), ..) if separator == b',' => Some(format!(
            "column `{label}` was read with a decimal comma (`decimal`)"
        )),
        (OwnStyle::Either, _, Some((cell, _)))
            if separator != b',' && (style == Style::Comma || cell.contains(',')) =>
        {
            let number = raw::show(&cell::number(cell, style)?);
            let is_thousands = cell.contains(',') == (style == Style::Point);
            let meaning = if is_thousands {
                "a separator of thousands"
            } else {
                "a decimal comma"
            };
            Some(format!(
                "column `{label}`: `{cell}` was read as {number}, with {meaning} (`decimal`, `column`)"
            ))
        }
        _ => None,
    }
}

fn decide_column(
    heading: &Heading,
    evidence: &Evidence,
    style: Style,
    options: &TableOptions,
) -> Decision {
    let given_kind = options
        .columns
        .get(&heading.label)
        .map(|given_type| given_type.0);
    let known_kind = match heading.is_id {
        true => options.text_ids.map(|is_text| {
            if is_text {
                Kind::Text
            } else {
                Kind::Int(style)
            }
        }),
        false => options.types.get(&*heading.name).map(|attribute_type| {
            let order = match given_kind {
                Some(Kind::Date(order)) => Some(order),
                _ => date_order(evidence, options),
            };
            kind_of_attribute(*attribute_type, style, order)
        }),
    };
    if let Some(kind) = known_kind.or(given_kind) {
        return Decision {
            kind,
            is_guess: false,
            note: None,
        };
    }
    let (kind, reason) = match heading.is_id {
        _ if evidence.has_grouped_codes(options.decimal.is_some()) => {
            let reason = format!(
                "is text, since values such as `{}` look like codes: if they are numbers, give its type (`column`)",
                evidence.first_value
            );
            (Kind::Text, Some(reason))
        }
        true if evidence.has_integer_ids(style) => (Kind::Int(style), None),
        true => (Kind::Text, None),
        false if &*heading.name == VECTOR_ATTRIBUTE => (Kind::List, None),
        false => guess(evidence, style, options),
    };
    Decision {
        kind,
        is_guess: true,
        note: reason.map(|reason| format!("column `{}` {reason}", heading.label)),
    }
}

fn kind_of_attribute(
    attribute_type: AttributeType,
    style: Style,
    order: Option<DateOrder>,
) -> Kind {
    match attribute_type {
        AttributeType::Scalar(ScalarType::String | ScalarType::Uuid) | AttributeType::Bytes => {
            Kind::Text
        }
        AttributeType::Scalar(ScalarType::Int) => Kind::Int(style),
        AttributeType::Scalar(ScalarType::Uint) => Kind::Uint(style),
        AttributeType::Scalar(ScalarType::Float) => Kind::Float(style),
        AttributeType::Scalar(ScalarType::Bool) => Kind::Bool,
        // As text, the cells may still be serial days or Unix times.
        AttributeType::Scalar(ScalarType::Datetime) => order.map_or(Kind::Text, Kind::Date),
        AttributeType::Array(_)
        | AttributeType::ArrayUnknown
        | AttributeType::Vector { .. }
        | AttributeType::Sparse
        | AttributeType::SparseF32 => Kind::List,
    }
}

/// The date order of a column; `None` if a cell is not a date or the order is ambiguous.
fn date_order(evidence: &Evidence, options: &TableOptions) -> Option<DateOrder> {
    match evidence.date_orders()[..] {
        _ if evidence.n_values == 0 => None,
        [order] | [order @ DateOrder::YearMonthDay, ..] => Some(order),
        [day_first, month_first] => options
            .day_first
            .map(|is_day_first| if is_day_first { day_first } else { month_first }),
        _ => None,
    }
}

/// The type that the cells suggest, and the rest of a sentence about the column if it may surprise.
fn guess(evidence: &Evidence, style: Style, options: &TableOptions) -> (Kind, Option<String>) {
    if evidence.n_values == 0 {
        return (Kind::Text, None);
    }
    if evidence.fits(style) {
        return guess_number(evidence, style);
    }
    let kind = match date_order(evidence, options) {
        _ if evidence.has_lists() => Kind::List,
        _ if evidence.has_booleans() => Kind::Bool,
        Some(order) => Kind::Date(order),
        None => return (Kind::Text, reason_for_text(evidence, style)),
    };
    (kind, None)
}

fn guess_number(evidence: &Evidence, style: Style) -> (Kind, Option<String>) {
    let numbers = evidence.numbers(style);
    let as_text = |reason: String| {
        (
            Kind::Text,
            Some(format!(
                "is text, since {reason}: declare it as `float` to round (`schema`)"
            )),
        )
    };
    match (&numbers.large_integer, &evidence.respelled_number) {
        (Some(integer), _) if numbers.has_float || (numbers.has_uint && numbers.has_negative) => {
            as_text(format!(
                "no type of number holds `{integer}` beside its other values"
            ))
        }
        (_, Some(number)) if style == Style::Point && evidence.has_versions() => {
            let reason = format!(
                "is text, since it has `{number}` also with other trailing zeros: declare it as `float` if they are equal (`schema`)"
            );
            (Kind::Text, Some(reason))
        }
        // `12.0` makes it a float column.
        _ if numbers.has_float => {
            let rounded = |number| {
                format!(
                    "has numbers such as `{number}` that were rounded: declare it as `string` to keep all digits (`schema`)"
                )
            };
            (
                Kind::Float(style),
                numbers.long_fraction.as_ref().map(rounded),
            )
        }
        _ if numbers.has_uint => (Kind::Uint(style), None),
        _ => (Kind::Int(style), None),
    }
}

fn reason_for_text(evidence: &Evidence, style: Style) -> Option<String> {
    let (first_value, numbers) = (&evidence.first_value, evidence.numbers(style));
    let other_style = if style == Style::Point {
        Style::Comma
    } else {
        Style::Point
    };
    if !evidence.date_orders().is_empty() {
        Some(format!(
            "is text: dates such as `{first_value}` may begin with the day or the month (`dates`)"
        ))
    } else if evidence.has_amounts() {
        Some(format!(
            "is text, since its numbers have units (`{first_value}`)"
        ))
    } else if evidence.has_abbreviated_list {
        Some(
            "is text, since its lists are shortened by `...`: save them whole, as with `tolist()`"
                .to_owned(),
        )
    } else if evidence.fits(other_style) {
        let cell = numbers.first_other.as_ref()?;
        Some(format!(
            "is text, since `{cell}` is a number only with another decimal separator (`decimal`)"
        ))
    } else {
        let cell = numbers
            .first_other
            .as_ref()
            .filter(|_| 2 * numbers.count > evidence.n_values)?;
        Some(format!(
            "is text, since `{cell}` is not a number, unlike most of its values"
        ))
    }
}
