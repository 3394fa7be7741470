//! The evidence of a column's cells for its type. Each cell narrows the possible types; none is kept.

use std::collections::BTreeMap;

use super::cell::{self, DateOrder, Style};
use super::column::{Kind, is_missing};
use super::lists;
use crate::files::excerpt;
use crate::rows::cast::is_exact;
use crate::types::document::RawValue;

/// Currency and unit symbols.
const UNIT_SYMBOLS: [char; 5] = ['$', '€', '£', '¥', '%'];
/// Short fractions that are remembered, to find two spellings of one number, and their length.
const SPELLINGS_MAX: usize = 1_024;
const SPELLING_BYTES_MAX: usize = 8;
/// The digits that a float keeps, and that programs print of one.
const FLOAT_DIGITS_MAX: usize = 17;
const PRINTED_DIGITS_MAX: usize = 19;

/// The evidence of one column.
#[derive(Debug, Clone, Default)]
pub(super) struct Evidence {
    /// Cells that have a value, and the first of them.
    pub(super) n_values: u64,
    pub(super) first_value: String,
    /// By [`Style::ALL`].
    numbers: [Numbers; 2],
    /// The first number whose value depends on the format, with its line.
    pub(super) ambiguous_number: Option<(String, u64)>,
    /// Whether some comma is surely a decimal sign, and whether some has a single digit after it, as in the list `2,3`.
    has_sure_comma: bool,
    has_doubtful_comma: bool,
    /// For each pair of literals.
    booleans: [BooleanEvidence; cell::BOOLEAN_PAIRS],
    /// By [`DateOrder::ALL`].
    lacks_date_order: [bool; 3],
    has_non_list: bool,
    has_non_amount: bool,
    /// Whether a value is no network address, and whether one is no code of grouped digits either.
    has_non_address: bool,
    has_non_grouped_code: bool,
    pub(super) has_abbreviated_list: bool,
    /// Whether a value that is no plain integer has a digit, as a code has and a word such as `Total` has not.
    has_code: bool,
    /// Numbers such as `3.1`, each with its digits after the point.
    spellings: BTreeMap<u64, usize>,
    /// A number that is also written with other trailing zeros.
    pub(super) respelled_number: Option<String>,
    /// Whether a fraction is padded as only a decimal is: `3.05`, `3.00`.
    has_padded_fraction: bool,
}

/// The cells that are numbers in one format.
#[derive(Debug, Clone, Default)]
pub(super) struct Numbers {
    pub(super) count: u64,
    /// The first cell that is none.
    pub(super) first_other: Option<String>,
    n_integers: u64,
    pub(super) has_float: bool,
    pub(super) has_negative: bool,
    /// Whether an integer is above the largest `int`.
    pub(super) has_uint: bool,
    /// The first integer that a float cannot hold.
    pub(super) large_integer: Option<String>,
    /// The first fraction with more digits than a float holds.
    pub(super) long_fraction: Option<String>,
}

/// The values of a column, as one pair of boolean literals reads them.
#[derive(Debug, Clone, Copy, Default)]
struct BooleanEvidence {
    has_false: bool,
    has_true: bool,
    has_other: bool,
}

impl Numbers {
    fn add(&mut self, text: &str, number: Option<&RawValue>) {
        let example = || excerpt(text);
        match number {
            Some(RawValue::Float(value)) => {
                (self.has_float, self.has_negative) = (true, self.has_negative || *value < 0.0);
                // As an id, `1e5` is a code.
                self.n_integers += u64::from(value.fract() == 0.0 && !text.contains(['e', 'E']));
                if self.long_fraction.is_none() && has_too_many_digits(text) {
                    self.long_fraction = Some(example());
                }
            }
            Some(integer) => {
                self.n_integers += 1;
                self.has_uint |= matches!(integer, RawValue::Uint(_));
                self.has_negative |= matches!(integer, RawValue::Int(..0));
                if !matches!(integer, RawValue::Int(value) if is_exact(*value)) {
                    self.large_integer.get_or_insert_with(example);
                }
            }
            None => {
                self.first_other.get_or_insert_with(example);
            }
        }
        self.count += u64::from(number.is_some());
    }
}

/// Whether a number has more digits than a float holds, beyond those that programs print of any float.
fn has_too_many_digits(text: &str) -> bool {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unzip();
    let significant = mantissa
        .unwrap_or(text)
        .trim_matches(|sign: char| !matches!(sign, '1'..='9'));
    let digits_max = exponent.map_or(FLOAT_DIGITS_MAX, |_| PRINTED_DIGITS_MAX);
    significant.bytes().filter(u8::is_ascii_digit).count() > digits_max
}

impl Evidence {
    pub(super) fn add(&mut self, cell: &str, line: u64) {
        let text = cell.trim();
        if is_missing(text) {
            return;
        }
        if self.n_values == 0 {
            self.first_value = excerpt(text);
        }
        self.n_values += 1;
        self.add_number(text, line);
        for (pair, seen) in self.booleans.iter_mut().enumerate() {
            if !seen.has_other {
                match cell::boolean(text, pair) {
                    Some(false) => seen.has_false = true,
                    Some(true) => seen.has_true = true,
                    None => seen.has_other = true,
                }
            }
        }
        for (order, is_lacking) in DateOrder::ALL.into_iter().zip(&mut self.lacks_date_order) {
            *is_lacking = *is_lacking || Kind::Date(order).read(text).is_none();
        }
        if !self.has_non_list && lists::parse(text).is_none() {
            (self.has_non_list, self.has_abbreviated_list) = (true, lists::is_abbreviated(text));
        }
        self.has_non_amount = self.has_non_amount || !is_amount(text);
        self.has_non_address = self.has_non_address || !cell::is_address(text);
        self.has_non_grouped_code = self.has_non_grouped_code || !cell::resembles_code(text);
    }

    fn add_number(&mut self, text: &str, line: u64) {
        let may_be_number =
            text.starts_with(|first: char| first.is_ascii_digit() || "-\u{2212}.,".contains(first));
        let has_sign = may_be_number && text.contains(['.', ',']);
        let point = may_be_number
            .then(|| cell::number(text, Style::Point))
            .flatten();
        let comma = match has_sign {
            true => cell::number(text, Style::Comma),
            false => point.clone(),
        };
        self.numbers[0].add(text, point.as_ref());
        self.numbers[1].add(text, comma.as_ref());
        let is_integer = matches!(point, Some(RawValue::Int(_) | RawValue::Uint(_)));
        let is_whole = matches!(point, Some(RawValue::Float(value)) if value.fract() == 0.0 && !text.contains(['e', 'E']));
        self.has_code |=
            !is_integer && !is_whole && text.contains(|sign: char| sign.is_ascii_digit());
        match (&point, &comma, text.rsplit_once(',')) {
            (Some(point), Some(comma), _) if point != comma => {
                self.ambiguous_number
                    .get_or_insert_with(|| (excerpt(text), line));
            }
            (None, Some(_), Some((whole, fraction))) => {
                self.has_sure_comma |= whole.trim_start_matches('-') == "0"
                    || whole.contains('.')
                    || fraction.starts_with('0')
                    || fraction.ends_with('0');
                self.has_doubtful_comma |= fraction.len() == 1;
            }
            _ => {}
        }
        if let (Some(RawValue::Float(value)), Some((_, fraction))) = (point, text.split_once('.')) {
            self.add_spelling(text, value, fraction);
        }
    }

    fn add_spelling(&mut self, text: &str, value: f64, fraction: &str) {
        self.has_padded_fraction |= fraction.len() > 1 && fraction.starts_with('0');
        if self.has_padded_fraction
            || text.len() > SPELLING_BYTES_MAX
            || text.contains(['e', 'E', ',', '-'])
        {
            return;
        }
        match self.spellings.get(&value.to_bits()) {
            Some(n_digits) if *n_digits != fraction.len() => {
                self.respelled_number.get_or_insert_with(|| text.to_owned());
            }
            None if self.spellings.len() < SPELLINGS_MAX => {
                self.spellings.insert(value.to_bits(), fraction.len());
            }
            _ => {}
        }
    }

    pub(super) fn numbers(&self, style: Style) -> &Numbers {
        &self.numbers[usize::from(style == Style::Comma)]
    }

    /// Whether every value is a number in this format.
    pub(super) fn fits(&self, style: Style) -> bool {
        self.numbers(style).count == self.n_values
    }

    /// Whether every value only looks like a grouped number. A user who names the decimal separator expects such numbers.
    pub(super) fn has_grouped_codes(&self, is_decimal_given: bool) -> bool {
        self.n_values > 0
            && !self.has_non_grouped_code
            && !(is_decimal_given && self.has_non_address)
    }

    /// Whether its commas may separate the items of lists.
    pub(super) fn has_doubtful_commas(&self) -> bool {
        self.has_doubtful_comma && !self.has_sure_comma
    }

    /// Whether numbers such as `3.1` and `3.10` are meant to differ, as sections and versions do.
    pub(super) fn has_versions(&self) -> bool {
        self.respelled_number.is_some() && !self.has_padded_fraction
    }

    /// Whether the values are integer ids. A stray row, such as a trailing total, is rejected rather than turn all into strings.
    pub(super) fn has_integer_ids(&self, style: Style) -> bool {
        let numbers = self.numbers(style);
        numbers.n_integers == self.n_values
            || (2 * numbers.n_integers > self.n_values && !self.has_code)
    }

    /// Except for `true` and `false`, both literals must occur: `NO` alone could be a country code.
    pub(super) fn has_booleans(&self) -> bool {
        let mut pairs = self.booleans.iter().enumerate();
        pairs
            .any(|(pair, seen)| !seen.has_other && (pair == 0 || (seen.has_false && seen.has_true)))
    }

    /// The orders in which every value is a date.
    pub(super) fn date_orders(&self) -> Vec<DateOrder> {
        let orders = DateOrder::ALL.into_iter().zip(self.lacks_date_order);
        orders
            .filter_map(|(order, is_lacking)| (!is_lacking).then_some(order))
            .collect()
    }

    pub(super) fn has_lists(&self) -> bool {
        !self.has_non_list
    }

    /// Whether every value is a number with a currency or a percent sign.
    pub(super) fn has_amounts(&self) -> bool {
        !self.has_non_amount
    }
}

fn is_amount(text: &str) -> bool {
    let number = text.trim_matches(|sign: char| UNIT_SYMBOLS.contains(&sign) || sign == ' ');
    number.len() < text.len()
        && Style::ALL
            .into_iter()
            .any(|style| cell::number(number, style).is_some())
}
