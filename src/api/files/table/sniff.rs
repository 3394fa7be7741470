//! Detects the separator.

use super::options::TableOptions;
use super::quotes::QuoteStyle;
use super::rows::{Dialect, SAMPLE_ROWS, parse_rows, usual_width};
use super::single_column::{NO_SEPARATOR, is_single_column};

const SEPARATORS: [u8; 4] = *b",;\t|";
/// Bytes sampled to detect the separator.
const SAMPLE_BYTES: usize = 64 << 10;

/// Picks the separator that splits the most rows into the same number of cells.
pub(super) fn separator(text: &[u8], options: &TableOptions) -> u8 {
    if let Some(directive_separator) = declared_separator(text) {
        return directive_separator;
    }
    let sample = &text[..text.len().min(SAMPLE_BYTES)];
    let is_whole = sample.len() == text.len();
    let sample_rows = |separator: u8| {
        let dialect = Dialect {
            separator,
            // A quote that is never closed would hide all later rows.
            quoting: options.quoting.unwrap_or_else(|| {
                match QuoteStyle::Double.first_fault(sample, separator) {
                    Some((_, _, true)) if is_whole => QuoteStyle::None,
                    _ => QuoteStyle::Double,
                }
            }),
        };
        let mut rows = parse_rows(sample, dialect, 0);
        rows.retain(|row| !row.is_empty());
        rows
    };
    let best_separator = SEPARATORS.into_iter().max_by_key(|separator| {
        let mut rows = sample_rows(*separator);
        // The last row may be truncated.
        rows.truncate(SAMPLE_ROWS.min(rows.len().saturating_sub(1)).max(1));
        let (width, n_rows) = usual_width(&rows);
        // Ties go to the earlier separator.
        let preference = SEPARATORS
            .iter()
            .rev()
            .position(|candidate| candidate == separator);
        (width > 1, n_rows, width, preference)
    });
    let separator = best_separator.unwrap_or(b',');
    if separator != b',' || options.lacks_header {
        return separator;
    }
    let mut rows = sample_rows(separator);
    rows.truncate(SAMPLE_ROWS.min(rows.len().saturating_sub(usize::from(!is_whole))));
    if is_single_column(&rows, options.id_name()) {
        NO_SEPARATOR
    } else {
        separator
    }
}

/// Parses the `sep=;` directive that spreadsheets write on the first line.
fn declared_separator(text: &[u8]) -> Option<u8> {
    match text.get(..5)? {
        [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', separator]
            if !b"\r\n\"".contains(separator) =>
        {
            Some(*separator)
        }
        _ => None,
    }
}
