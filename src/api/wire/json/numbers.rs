//! Single-pass parser for arrays of numbers, most of which are vectors.

/// Longer integers may not be exactly representable as f64.
const EXACT_DIGITS_MAX: usize = 15;

/// Counts the elements of an array that starts with a number; otherwise `None`. `text` must be one JSON value.
pub(crate) fn count(text: &str) -> Option<usize> {
    let list = text.strip_prefix('[')?.trim_ascii_start();
    if !matches!(list.as_bytes().first()?, b'-' | b'0'..=b'9') {
        return None;
    }
    Some(1 + list.bytes().filter(|byte| *byte == b',').count())
}

/// Reads a list that [`count`] has counted: its numbers, and whether all were written as integers.
///
/// `None` for a non-number, a number out of range or an integer that f64 may round; the caller falls back to the general parser.
pub(crate) fn read(text: &str, n_numbers: usize) -> Option<(Vec<f64>, bool)> {
    let mut remaining_bytes = text.strip_prefix('[')?.as_bytes();
    let mut numbers = Vec::with_capacity(n_numbers);
    let mut all_integers = true;
    loop {
        remaining_bytes = remaining_bytes.trim_ascii_start();
        // The float parser accepts `inf` and `nan`, but JSON does not.
        if !matches!(remaining_bytes.first()?, b'-' | b'0'..=b'9') {
            return None;
        }
        let (number, len) = fast_float2::parse_partial::<f64, _>(remaining_bytes).ok()?;
        let (literal, after_literal) = remaining_bytes.split_at_checked(len)?;
        if all_integers || len > EXACT_DIGITS_MAX {
            let is_integer_literal = is_integer(literal);
            if is_integer_literal && len > EXACT_DIGITS_MAX {
                return None;
            }
            all_integers &= is_integer_literal;
        }
        if !number.is_finite() {
            return None;
        }
        numbers.push(number);
        remaining_bytes = after_literal.trim_ascii_start();
        match remaining_bytes.split_first()? {
            (b',', after_literal) => remaining_bytes = after_literal,
            (b']', _) => return Some((numbers, all_integers)),
            _ => return None,
        }
    }
}

/// Whether a number has neither fraction nor exponent. `-0` is a float, since integers have no negative zero.
fn is_integer(literal: &[u8]) -> bool {
    literal != b"-0"
        && !literal
            .iter()
            .any(|byte| matches!(byte, b'.' | b'e' | b'E'))
}
