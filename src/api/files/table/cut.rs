//! Finds the end of a piece before parsing it. A cell of one byte becomes a value of dozens, so the size of the text is no bound.

use super::quotes::QuoteStyle;
use super::rows::Dialect;
use crate::error::Result;
use crate::files::{PIECE_MEMORY_BYTES, ROW_BYTES, check_row};

/// Memory for a cell without its text, bytes.
const CELL_BYTES: u64 = 72;
/// Memory for a number in a list and for half a string in one, bytes. Charged to every comma and quote, and to spaces in brackets.
const COMMA_BYTES: u64 = 8;
const QUOTE_BYTES: u64 = 32;
/// Cells of a piece, counting those that short rows leave out: inference visits them, and the write stores them as nulls.
const CELLS_MAX: usize = 5 << 20;
/// The parser skips this at the start of its input.
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// A complete row.
struct RowExtent {
    end: usize,
    n_cells: usize,
    memory: u64,
}

/// The end of the last complete row that fits a piece, or 0, and the memory for the rows in bytes. `width` is the number of
/// columns, unknown in the first piece. Errors: `TooLarge` for a row.
pub(super) fn piece_end(
    text: &[u8],
    dialect: Dialect,
    width: Option<usize>,
    is_last_window: bool,
) -> Result<(usize, u64)> {
    // The first piece is the sample for the types of the columns.
    let memory_max = width.map_or(2 * PIECE_MEMORY_BYTES, |_| PIECE_MEMORY_BYTES);
    let (mut width, mut n_rows) = (width.unwrap_or(0), 0);
    let (mut end, mut memory) = (0, 0);
    while end < text.len() {
        if matches!(text[end], b'\n' | b'\r') {
            end += 1;
            continue;
        }
        let Some(row) = row_at(text, end, dialect, is_last_window) else {
            break;
        };
        (width, n_rows) = (width.max(row.n_cells), n_rows + 1);
        if n_rows > 1 && (memory + row.memory > memory_max || n_rows * width > CELLS_MAX) {
            break;
        }
        check_row(row.memory)?;
        (end, memory) = (row.end, memory + row.memory);
    }
    Ok((end, memory))
}

/// Measures the row at `start`; `None` if it is incomplete. A quoted line break does not end a row.
fn row_at(text: &[u8], start: usize, dialect: Dialect, is_last_window: bool) -> Option<RowExtent> {
    let Dialect { separator, quoting } = dialect;
    let has_mark = start == 0 && text.starts_with(BYTE_ORDER_MARK);
    let mut offset = if has_mark {
        BYTE_ORDER_MARK.len()
    } else {
        start
    };
    let (mut n_cells, mut list_bytes, mut is_in_brackets) = (1, 0, false);
    // `may_open` holds at the start of a cell, and after a closing quote: a doubled quote is an escape.
    let (mut is_quoted, mut may_open) = (false, true);
    while offset < text.len() {
        let byte = text[offset];
        offset += 1;
        match byte {
            b'\\' if is_quoted && quoting == QuoteStyle::Backslash => {
                offset = text.len().min(offset + 1)
            }
            b'"' if quoting == QuoteStyle::None => list_bytes += QUOTE_BYTES,
            b'"' => {
                list_bytes += QUOTE_BYTES;
                (is_quoted, may_open) = (!is_quoted && may_open, is_quoted);
            }
            b'\n' | b'\r' if !is_quoted => return Some(extent(start, offset, n_cells, list_bytes)),
            _ if byte == separator && !is_quoted => (n_cells, may_open) = (n_cells + 1, true),
            b',' => (list_bytes, may_open) = (list_bytes + COMMA_BYTES, false),
            b' ' | b'\n' if is_in_brackets => {
                (list_bytes, may_open) = (list_bytes + COMMA_BYTES, false)
            }
            b'[' | b'{' | b']' | b'}' => {
                (is_in_brackets, may_open) = (matches!(byte, b'[' | b'{'), false)
            }
            _ => may_open = false,
        }
    }
    is_last_window.then(|| extent(start, offset, n_cells, list_bytes))
}

fn extent(start: usize, end: usize, n_cells: usize, list_bytes: u64) -> RowExtent {
    RowExtent {
        end,
        n_cells,
        // The text is held as a record and as values.
        memory: ROW_BYTES + n_cells as u64 * CELL_BYTES + 2 * (end - start) as u64 + list_bytes,
    }
}
