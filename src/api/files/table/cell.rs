//! Parsers for numbers, dates and booleans in cells.

use std::sync::Arc;

use chrono::NaiveDate;

use crate::types::document::RawValue;

/// The number format of a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Style {
    /// `1234.5`, `1,234.5`.
    #[default]
    Point,
    /// `1234,5`, `1.234,5`.
    Comma,
}

impl Style {
    pub(super) const ALL: [Self; 2] = [Self::Point, Self::Comma];

    /// The decimal separator and the thousands separator.
    fn separators(self) -> (char, char) {
        match self {
            Self::Point => ('.', ','),
            Self::Comma => (',', '.'),
        }
    }
}

/// Other thousands separators: ISO, French and Swiss.
const SPACES: [char; 4] = ['\u{a0}', '\u{202f}', ' ', '\''];

/// Parses an integer or float. `None` for anything else, including codes such as `007` and `+49170`.
pub(super) fn number(text: &str, style: Style) -> Option<RawValue> {
    let (sign, digits) = match text.strip_prefix(['-', '\u{2212}']) {
        Some(digits) => ("-", digits),
        None => ("", text),
    };
    let (decimal, group) = style.separators();
    let (integer_part, fraction) = match digits.split_once(decimal) {
        Some((integer_part, fraction)) => (integer_part, Some(fraction)),
        None => (digits, None),
    };
    let (integer_part, exponent) = match (fraction, integer_part.find(['e', 'E'])) {
        (None, Some(split_offset)) => {
            (&integer_part[..split_offset], &integer_part[split_offset..])
        }
        _ => (integer_part, ""),
    };
    let space = SPACES
        .into_iter()
        .find(|space| integer_part.contains(*space));
    let integer_part = strip_grouping(integer_part, space.unwrap_or(group))?;
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let has_valid_integer_part =
        is_digits(&integer_part) || (integer_part.is_empty() && fraction.is_some());
    if !has_valid_integer_part {
        return None;
    }
    if integer_part.len() > 1 && integer_part.starts_with('0') {
        return None;
    }
    if fraction.is_none() && exponent.is_empty() {
        let text = format!("{sign}{integer_part}");
        let integer = text.parse().map(RawValue::Int);
        return integer.or_else(|_| text.parse().map(RawValue::Uint)).ok();
    }
    let fraction = fraction.unwrap_or("0");
    let digits_end = fraction.find(['e', 'E']).unwrap_or(fraction.len());
    if !is_digits(&fraction[..digits_end]) {
        return None;
    }
    let text = format!("{sign}{integer_part}.{fraction}{exponent}");
    let value: f64 = text.parse().ok()?;
    value.is_finite().then_some(RawValue::Float(value))
}

/// Strips thousands separators. `None` if they are misplaced.
fn strip_grouping(integer_part: &str, group: char) -> Option<String> {
    if !integer_part.contains(group) {
        return Some(integer_part.to_owned());
    }
    let mut groups = integer_part.split(group);
    let first_group = groups.next()?;
    let is_grouped = (1..=3).contains(&first_group.len()) && groups.all(|group| group.len() == 3);
    is_grouped.then(|| integer_part.replace(group, ""))
}

/// Whether a text is an IPv4 address, or has three or more full groups of digits, as telephone and account numbers do. Commas
/// group only numbers.
pub(super) fn resembles_code(text: &str) -> bool {
    let has_full_groups = |sign: char| {
        let is_full =
            |group: &str| group.len() == 3 && group.bytes().all(|byte| byte.is_ascii_digit());
        text.split(sign).all(is_full)
    };
    is_address(text)
        || (text.len() >= "000.000.000".len() && ['.', ' '].into_iter().any(has_full_groups))
}

pub(super) fn is_address(text: &str) -> bool {
    text.parse::<std::net::Ipv4Addr>().is_ok()
}

pub(super) const BOOLEAN_PAIRS: usize = 10;
/// Pairs of localized boolean literals that spreadsheets write.
const BOOLEAN_LITERALS: [(&str, &str); BOOLEAN_PAIRS] = [
    ("true", "false"),
    ("yes", "no"),
    ("wahr", "falsch"),
    ("ja", "nein"),
    ("vrai", "faux"),
    ("oui", "non"),
    ("verdadero", "falso"),
    ("vero", "falso"),
    ("sí", "no"),
    ("waar", "onwaar"),
];

/// Parses a boolean using the literals at index `pair`.
pub(super) fn boolean(text: &str, pair: usize) -> Option<bool> {
    let (true_literal, false_literal) = BOOLEAN_LITERALS.get(pair)?;
    let text = text.to_lowercase();
    (text == *true_literal)
        .then_some(true)
        .or_else(|| (text == *false_literal).then_some(false))
}

/// Order of day, month and year.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DateOrder {
    /// 2024-03-31, 2024/03/31.
    YearMonthDay,
    /// 31.03.2024, 31/3/2024.
    DayMonthYear,
    /// 3/31/2024.
    MonthDayYear,
}

impl DateOrder {
    pub(super) const ALL: [Self; 3] = [Self::YearMonthDay, Self::DayMonthYear, Self::MonthDayYear];
}

/// Converts a date with an optional time to ISO 8601.
pub(super) fn date(text: &str, order: DateOrder) -> Option<RawValue> {
    if let Some(month_name_date) = date_with_month_name(text) {
        return Some(month_name_date);
    }
    let (date, time) = match text.split_once([' ', 'T', 't']) {
        Some((date, time)) => (date, Some(time.trim())),
        None => (text, None),
    };
    let sign = date.chars().find(|sign| !sign.is_ascii_digit())?;
    let date_fields: Vec<&str> = date.split(sign).collect();
    let &[a, b, c] = date_fields.as_slice() else {
        return None;
    };
    let (year, month, day) = match (order, sign) {
        (DateOrder::YearMonthDay, '-' | '/' | '.') => (a, b, c),
        (DateOrder::DayMonthYear, '.' | '/' | '-') => (c, b, a),
        (DateOrder::MonthDayYear, '/' | '-') => (c, a, b),
        _ => return None,
    };
    if year.len() != 4 || !(1..=2).contains(&month.len()) || !(1..=2).contains(&day.len()) {
        return None;
    }
    let date = NaiveDate::from_ymd_opt(year.parse().ok()?, month.parse().ok()?, day.parse().ok()?)?;
    let iso_text = match time {
        None => date.to_string(),
        Some(time) => format!("{date}T{}", normalize_time(time)?),
    };
    // The common datetime parser validates the rest of the time.
    Some(RawValue::String(Arc::from(iso_text)))
}

/// Reads `31 Mar 2024`, `March 31, 2024` and the like.
fn date_with_month_name(text: &str) -> Option<RawValue> {
    const MONTHS: [&str; 12] = [
        "january",
        "february",
        "march",
        "april",
        "may",
        "june",
        "july",
        "august",
        "september",
        "october",
        "november",
        "december",
    ];
    let mut date_fields = text
        .split([' ', '-', ',', '.'])
        .filter(|word| !word.is_empty());
    let (a, b, year) = (
        date_fields.next()?,
        date_fields.next()?,
        date_fields.next()?,
    );
    let parse_month = |name: &str| {
        let name = name.to_lowercase();
        let is_name = |month: &str| name.len() >= 3 && month.starts_with(&name);
        MONTHS.iter().position(|month| is_name(month))
    };
    let (month, day) = match (parse_month(a), parse_month(b)) {
        (Some(month), None) => (month, b),
        (None, Some(month)) => (month, a),
        _ => return None,
    };
    let is_complete = date_fields.next().is_none() && year.len() == 4;
    let date = NaiveDate::from_ymd_opt(year.parse().ok()?, month as u32 + 1, day.parse().ok()?)?;
    is_complete.then(|| RawValue::String(Arc::from(date.to_string())))
}

/// Normalizes a time such as `9:05` or `9:05 PM` to a two-digit hour on the 24-hour clock.
fn normalize_time(time: &str) -> Option<String> {
    let uppercase_time = time.to_ascii_uppercase();
    let (clock, hour_offset) = match (
        uppercase_time.strip_suffix("AM"),
        uppercase_time.strip_suffix("PM"),
    ) {
        (Some(clock), _) => (clock.trim_end(), Some(0)),
        (_, Some(clock)) => (clock.trim_end(), Some(12)),
        _ => (uppercase_time.as_str(), None),
    };
    let (hour, after_hour) = clock.split_once(':')?;
    let hour: u32 = hour.parse().ok()?;
    let hour = match hour_offset {
        Some(hour_offset) if (1..=12).contains(&hour) => hour % 12 + hour_offset,
        Some(_) => return None,
        None => hour,
    };
    let has_minutes = after_hour
        .get(..2)?
        .bytes()
        .all(|byte| byte.is_ascii_digit());
    (hour < 24 && has_minutes).then(|| format!("{hour:02}:{after_hour}"))
}

/// Strips the leading quote that stops spreadsheets from evaluating text as a formula.
pub(super) fn text(cell: &str) -> &str {
    match cell.strip_prefix('\'') {
        // A lone quote is an empty string, whereas an empty cell is null.
        Some(unescaped_text)
            if unescaped_text.is_empty() || begins_like_formula(unescaped_text) =>
        {
            unescaped_text
        }
        _ => cell,
    }
}

/// Whether a spreadsheet would evaluate the text or strip its leading quote.
pub(super) fn begins_like_formula(text: &str) -> bool {
    text.starts_with(['=', '+', '-', '@', '\t', '\r', '\''])
}

pub(super) fn is_number_or_date(cell: &str) -> bool {
    let text = cell.trim();
    Style::ALL
        .into_iter()
        .any(|style| number(text, style).is_some())
        || DateOrder::ALL
            .into_iter()
            .any(|order| date(text, order).is_some())
}
