//! The other ways in which documents write a number: with separators between its digits or without, as a version, or as a subscript.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};

use crate::error::Result;
use crate::error::cancellation::checkpoint;
use crate::filter::RowMask;
use crate::index::{Occurrences, Term};
use crate::text::QueryTokens;

/// Digits of a number that may be written in any groups, as an ISBN or a telephone number is.
const CODE_DIGITS: RangeInclusive<usize> = 7..=24;
const SUBSCRIPTS: [char; 10] = ['₀', '₁', '₂', '₃', '₄', '₅', '₆', '₇', '₈', '₉'];
const SUPERSCRIPTS: [char; 10] = ['⁰', '¹', '²', '³', '⁴', '⁵', '⁶', '⁷', '⁸', '⁹'];
const THOUSANDS_SEPARATORS: [&str; 3] = [",", ".", "'"];

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// The other spellings of a typed word that is a number or has digits. `has_decimal_point` tells that `1.250` is no thousand.
pub(super) fn other_spellings(word: &str, has_decimal_point: bool) -> Vec<String> {
    let word = word.trim_matches(|sign: char| !sign.is_alphanumeric());
    if !word.contains(char::is_numeric) {
        return Vec::new();
    }
    let mut spellings = regrouped(word, has_decimal_point);
    spellings.extend(code_digits(word));
    let number = word.strip_prefix(['v', 'V']).unwrap_or(word);
    if number.contains('.') && number.split('.').all(is_digits) {
        spellings.extend([number.to_owned(), format!("v{number}")]);
    } else if word.starts_with(char::is_alphabetic) {
        spellings.extend(with_other_digits(word));
    }
    spellings.retain(|spelling| spelling != word);
    spellings
}

/// An amount without separators of thousands, and with each kind of them.
fn regrouped(word: &str, has_decimal_point: bool) -> Vec<String> {
    // Whether a separator would be read as something else.
    let is_ambiguous = |separator: &str, n_digits: usize, fraction: &str| {
        fraction.starts_with(separator) || (separator == "." && has_decimal_point && n_digits <= 6)
    };
    let read = |separator: &str| {
        let end = word.find(|sign: char| !sign.is_ascii_digit() && !separator.contains(sign));
        let (whole, fraction) = word.split_at(end.unwrap_or(word.len()));
        let digits = whole.replace(separator, "");
        let is_amount = (fraction.is_empty()
            || fraction.strip_prefix(['.', ',']).is_some_and(is_digits))
            && !digits.starts_with('0')
            && (whole == digits
                || (whole == in_thousands(&digits, separator)
                    && !is_ambiguous(separator, digits.len(), fraction)));
        (is_amount && digits.len() > 3).then_some((digits, fraction))
    };
    let Some((digits, fraction)) = THOUSANDS_SEPARATORS.into_iter().find_map(read) else {
        return Vec::new();
    };
    let separators = THOUSANDS_SEPARATORS.into_iter();
    let separators =
        separators.filter(|separator| !is_ambiguous(separator, digits.len(), fraction));
    let spell = |separator| in_thousands(&digits, separator) + fraction;
    separators.chain([""]).map(spell).collect()
}

fn in_thousands(digits: &str, separator: &str) -> String {
    let groups = digits.as_bytes().rchunks(3).rev();
    Vec::from_iter(groups.map(String::from_utf8_lossy)).join(separator)
}

/// A word with its digits on the line, below it and above it.
fn with_other_digits(word: &str) -> [String; 3] {
    let plain = std::array::from_fn(|digit| char::from(b'0' + digit as u8));
    let styles = [plain, SUBSCRIPTS, SUPERSCRIPTS];
    let value = |sign: char| {
        styles
            .iter()
            .find_map(|style| style.iter().position(|digit| *digit == sign))
    };
    styles.map(|style| {
        word.chars()
            .map(|sign| value(sign).map_or(sign, |digit| style[digit]))
            .collect()
    })
}

/// The digits of a long number, without its hyphens and slashes.
fn code_digits(word: &str) -> Option<String> {
    let digits = word.replace(['-', '/', '\u{2010}', '\u{2011}', '\u{2013}'], "");
    (is_digits(&digits) && CODE_DIGITS.contains(&digits.len())).then_some(digits)
}

/// A long number, which documents may write in any groups of digits. Each group is a term of its own.
#[derive(Debug, Clone)]
pub struct Code {
    digits: String,
    /// The groups that are looked for, ascending.
    terms: Vec<Term>,
}

/// A way to write a code: a bit for each digit that ends a group.
pub type GroupEnds = u32;

impl Code {
    /// `None` unless a typed word is such a number.
    pub fn new(word: &str) -> Option<Self> {
        let digits = code_digits(word.trim_matches(|sign: char| !sign.is_alphanumeric()))?;
        let groups = (0..digits.len())
            .flat_map(|start| (start + 1..=digits.len()).map(move |end| start..end));
        let groups = groups.filter(|group| group.len() < digits.len());
        let texts: BTreeSet<&str> = groups.map(|group| &digits[group]).collect();
        let term = |text: &str| Term {
            text: text.into(),
            is_prefix: false,
        };
        let terms = texts.into_iter().map(term).collect();
        Some(Self { digits, terms })
    }

    /// The groups that are looked for, ascending.
    pub fn terms(&self) -> &[Term] {
        &self.terms
    }

    fn term(&self, group: Range<usize>) -> Option<usize> {
        let text = &self.digits[group];
        self.terms
            .binary_search_by(|term| (*term.text).cmp(text))
            .ok()
    }

    /// Keeps the groups that documents have, and that other such groups complete to the number. Takes the document frequency of each
    /// term, and returns the sum for those that are left.
    pub fn keep_stored(&mut self, frequencies: &[u64]) -> u64 {
        let n_digits = self.digits.len();
        let stored = |group: Range<usize>| self.term(group).filter(|term| frequencies[*term] > 0);
        let mut is_reached = vec![true];
        for end in 1..=n_digits {
            is_reached
                .push((0..end).any(|start| is_reached[start] && stored(start..end).is_some()));
        }
        let mut ends = Vec::from_iter(is_reached[n_digits].then_some(n_digits));
        let mut kept = BTreeSet::new();
        for start in (0..n_digits).rev().filter(|start| is_reached[*start]) {
            let terms = Vec::from_iter(ends.iter().filter_map(|end| stored(start..*end)));
            ends.extend((!terms.is_empty()).then_some(start));
            kept.extend(terms);
        }
        self.terms = kept.iter().map(|term| self.terms[*term].clone()).collect();
        kept.into_iter().map(|term| frequencies[term]).sum()
    }

    /// The groupings in which some of `rows` have the number. `groups` has the positions of [`Self::terms`]. Errors: `Corrupted`.
    pub fn groupings(&self, groups: &Occurrences, rows: &RowMask) -> Result<BTreeSet<GroupEnds>> {
        let n_digits = self.digits.len();
        // For each number of leading digits, the grouping that spells them, by its row and the position after it.
        let mut beginnings = vec![BTreeMap::<(u32, usize), GroupEnds>::new(); n_digits + 1];
        let mut first_rows = RowMask::none(rows.len());
        for term in (1..n_digits).filter_map(|end| self.term(0..end)) {
            groups.add_rows(term, rows, &mut first_rows)?;
        }
        for start in 0..n_digits {
            checkpoint();
            let before = std::mem::take(&mut beginnings[start]);
            let mut rows = Vec::from_iter(before.keys().map(|(row, _)| *row));
            rows.extend(
                first_rows
                    .iter()
                    .take_while(|_| start == 0)
                    .map(|row| row as u32),
            );
            rows.dedup();
            for (end, after) in beginnings.iter_mut().enumerate().skip(start + 1) {
                let Some(term) = self.term(start..end) else {
                    continue;
                };
                groups.each_in(term, &rows, |index, occurrence| {
                    let grouping = before.get(&(rows[index], occurrence.position));
                    if let Some(grouping) = grouping.copied().or((start == 0).then_some(0)) {
                        after.insert(
                            (rows[index], occurrence.position + 1),
                            grouping | 1 << (end - 1),
                        );
                    }
                })?;
            }
        }
        Ok(beginnings[n_digits].values().copied().collect())
    }

    /// The phrase of a grouping.
    pub fn phrase(&self, grouping: GroupEnds) -> QueryTokens {
        let mut start = 0;
        let ends = (1..=self.digits.len()).filter(|end| grouping >> (end - 1) & 1 == 1);
        let groups = ends.map(|end| self.digits[std::mem::replace(&mut start, end)..end].into());
        QueryTokens {
            tokens: groups.enumerate().collect(),
            prefix: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::other_spellings;

    #[test]
    fn number_is_respelled_only_where_its_value_stays() {
        for (word, expected) in [
            ("1250", "1,250 1'250"),
            ("$1,250.50", "1'250.50 1250.50"),
            ("1.250", "v1.250"),
            ("1,25", ""),
            ("0042", ""),
            ("3.5", "v3.5"),
            ("V2.10.3", "2.10.3 v2.10.3"),
            ("10-20", ""),
            ("030/123-456", "030123456"),
            ("H₂O", "H2O H²O"),
        ] {
            assert_eq!(other_spellings(word, true).join(" "), expected, "{word}");
        }
        assert_eq!(other_spellings("1.250,50", false), ["1'250,50", "1250,50"]);
    }
}
