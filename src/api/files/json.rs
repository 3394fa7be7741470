//! JSON files: NDJSON, an array of documents, or concatenated documents in any layout.

use std::ops::Range;

use super::{PIECE_ROWS, PieceBuffer};
use crate::error::{Error, Result};

/// The unparsed documents of a piece.
#[derive(Debug, Default)]
pub struct RawDocuments {
    /// All documents as one JSON array.
    pub list: Vec<u8>,
    /// Byte range of each document in `list`.
    pub places: Vec<Range<usize>>,
    /// First line of each document in the file, 1-based.
    pub lines: Vec<u64>,
}

/// Splits JSON text at document boundaries without parsing it.
#[derive(Debug, Default)]
pub struct Splitter {
    buffer: PieceBuffer,
    layout: Option<Layout>,
    /// Lines consumed so far.
    lines: u64,
    /// Arrays around the documents that have been opened and not closed.
    n_open_arrays: u64,
}

/// The layout of documents in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Layout {
    /// A document per line, so a malformed one does not affect the others.
    Lines,
    /// Free-form; commas and an enclosing array are optional.
    FreeForm,
}

impl Splitter {
    /// Appends input.
    pub fn push(&mut self, text: &[u8]) {
        self.buffer.text.extend_from_slice(text);
    }

    /// Bytes of input that wait for their piece.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.buffer.text.len()
    }

    /// Returns the next piece; `is_eof` marks the end of input. Errors: `InvalidRequest` for an oversized document, or an array
    /// that is never closed.
    pub fn piece(&mut self, is_eof: bool) -> Result<Option<RawDocuments>> {
        let (layout, mut ranges) = (&mut self.layout, Vec::new());
        let piece_text = self.buffer.cut(is_eof, |text, is_last_window| {
            let layout = *layout.get_or_insert_with(|| detect_layout(text));
            let end = match layout {
                Layout::Lines if is_last_window => text.len(),
                Layout::Lines => text
                    .iter()
                    .rposition(|byte| *byte == b'\n')
                    .map_or(0, |offset| offset + 1),
                Layout::FreeForm => text.len(),
            };
            ranges = match layout {
                Layout::Lines => line_ranges(&text[..end]),
                Layout::FreeForm => document_ranges(text, is_last_window),
            };
            if ranges.len() < PIECE_ROWS && (is_last_window || layout == Layout::Lines) {
                return Ok(end);
            }
            Ok(ranges.last().map_or(0, |range| range.end))
        });
        let piece_text = piece_text?;
        if let Some(text) = &piece_text {
            self.count_open_arrays(text, &ranges);
        }
        if is_eof && self.buffer.text.is_empty() && self.n_open_arrays > 0 {
            return Err(Error::invalid(
                "the file is cut off: expected `]` after its last document, found its end",
            ));
        }
        let Some(text) = piece_text else {
            return Ok(None);
        };
        let mut texts = RawDocuments {
            list: Vec::with_capacity(text.len() + 2),
            ..RawDocuments::default()
        };
        let (mut counted_end, mut line) = (0, self.lines + 1);
        texts.list.push(b'[');
        for range in ranges {
            line += count_newlines(&text[counted_end..range.start]);
            counted_end = range.start;
            if texts.list.len() > 1 {
                texts.list.push(b',');
            }
            let start = texts.list.len();
            texts.list.extend_from_slice(&text[range]);
            texts.places.push(start..texts.list.len());
            texts.lines.push(line);
        }
        texts.list.push(b']');
        self.lines += count_newlines(&text);
        Ok(Some(texts))
    }

    /// Counts the brackets between the `documents` of a piece.
    fn count_open_arrays(&mut self, text: &[u8], documents: &[Range<usize>]) {
        let starts = [0]
            .into_iter()
            .chain(documents.iter().map(|range| range.end));
        let ends = documents
            .iter()
            .map(|range| range.start)
            .chain([text.len()]);
        for byte in starts.zip(ends).flat_map(|(start, end)| &text[start..end]) {
            match byte {
                b'[' => self.n_open_arrays += 1,
                b']' => self.n_open_arrays = self.n_open_arrays.saturating_sub(1),
                _ => {}
            }
        }
        // A document that is cut off fails by itself, with its line.
        if documents
            .last()
            .is_some_and(|last| value_end(text, last.start).is_none())
        {
            self.n_open_arrays = 0;
        }
    }
}

fn count_newlines(text: &[u8]) -> u64 {
    text.iter().filter(|byte| **byte == b'\n').count() as u64
}

/// Detects the layout from whether the first document fills exactly one line.
fn detect_layout(text: &[u8]) -> Layout {
    let text = text.trim_ascii_start();
    if text.first() != Some(&b'{') {
        return match text.first() {
            Some(b'[') => Layout::FreeForm,
            _ => Layout::Lines,
        };
    }
    let line = text.split(|byte| *byte == b'\n').next().unwrap_or_default();
    match document_ranges(line, false).first() {
        Some(first_range) if first_range.end == line.trim_ascii_end().len() => Layout::Lines,
        Some(_) => Layout::FreeForm,
        None if line.len() == text.len() => Layout::Lines,
        None => Layout::FreeForm,
    }
}

/// Ranges of the non-blank lines that fit a piece, trimmed.
fn line_ranges(text: &[u8]) -> Vec<Range<usize>> {
    let mut ranges = Vec::new();
    let mut start = 0;
    for line in text.split(|byte| *byte == b'\n') {
        let trimmed_start = start + line.len() - line.trim_ascii_start().len();
        let trimmed_end = trimmed_start + line.trim_ascii().len();
        if trimmed_end > trimmed_start {
            ranges.push(trimmed_start..trimmed_end);
        }
        if ranges.len() == PIECE_ROWS {
            break;
        }
        start += line.len() + 1;
    }
    ranges
}

/// Ranges of the complete values at top level or in a top-level array. `is_last_window` includes a trailing incomplete one.
fn document_ranges(text: &[u8], is_last_window: bool) -> Vec<Range<usize>> {
    let mut ranges = Vec::new();
    let mut offset = 0;
    while let Some(byte) = text.get(offset).filter(|_| ranges.len() < PIECE_ROWS) {
        match byte {
            // Ignore the enclosing array's punctuation: the text may start in the middle of it.
            b'[' | b']' | b',' => offset += 1,
            byte if byte.is_ascii_whitespace() => offset += 1,
            _ => {
                let end = value_end(text, offset);
                if end.is_none() && !is_last_window {
                    break;
                }
                let end = end.unwrap_or(text.len());
                ranges.push(offset..end);
                offset = end;
            }
        }
    }
    ranges
}

/// End of the value at `start`; `None` if it is incomplete.
pub(super) fn value_end(text: &[u8], start: usize) -> Option<usize> {
    let mut depth = 0_usize;
    let mut offset = start;
    loop {
        match *text.get(offset)? {
            b'"' => {
                offset = text_end(text, offset)?;
                if depth == 0 {
                    return Some(offset);
                }
                continue;
            }
            b'{' | b'[' => depth += 1,
            // An unmatched bracket counts as a malformed document.
            b'}' | b']' if depth <= 1 => {
                return Some((offset + usize::from(depth == 1)).max(start + 1));
            }
            b'}' | b']' => depth -= 1,
            b',' if depth == 0 => return Some(offset),
            byte if depth == 0 && byte.is_ascii_whitespace() => return Some(offset),
            _ => {}
        }
        offset += 1;
    }
}

/// End of the string whose opening quote is at `start`; `None` if it is unterminated.
pub fn text_end(text: &[u8], start: usize) -> Option<usize> {
    let mut offset = start + 1;
    loop {
        match *text.get(offset)? {
            b'"' => return Some(offset + 1),
            b'\\' => offset += 2,
            _ => offset += 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(text: &str) -> Vec<(u64, String)> {
        let mut splitter = Splitter::default();
        splitter.push(text.as_bytes());
        let mut documents = Vec::new();
        while let Some(texts) = splitter.piece(true).expect("documents") {
            let list_text = std::str::from_utf8(&texts.list).expect("UTF-8");
            for (range, line) in texts.places.iter().zip(texts.lines) {
                documents.push((line, list_text[range.clone()].to_owned()));
            }
        }
        documents
    }

    #[test]
    fn ndjson_arrays_and_multiline_json_split_into_documents() {
        let (a, b) = (
            r#"{"id":1,"t":"a]}\"\n,["}"#,
            r#"{"id":2,"v":[1,2],"o":{"x":{}}}"#,
        );
        let documents_at_lines = |lines: [u64; 2]| {
            let texts = [a.to_owned(), b.to_owned()];
            lines.into_iter().zip(texts).collect::<Vec<_>>()
        };
        assert_eq!(split(&format!("{a}\n{b}")), documents_at_lines([1, 2]));
        assert_eq!(
            split(&format!("\r\n{a}\r\n\r\n{b}\r\n")),
            documents_at_lines([2, 4])
        );
        assert_eq!(split(&format!("{a}\r{b}\r")), documents_at_lines([1, 1]));
        assert_eq!(split(&format!("[{a},{b}]")), documents_at_lines([1, 1]));
        assert_eq!(
            split(&format!("[\n  {a},\n  {b}\n]\n")),
            documents_at_lines([2, 3])
        );
        let multiline_document = b.replace(',', ",\n");
        assert_eq!(
            split(&format!("{multiline_document}\n{multiline_document}")),
            [(1, multiline_document.clone()), (5, multiline_document)]
        );
        assert_eq!(split(""), []);
        assert_eq!(split("[]"), []);
    }

    #[test]
    fn json_array_cut_at_any_byte_is_refused_or_ends_in_an_invalid_document() {
        let text = r#"[{"id":1,"t":"]"}, {"id":2,"v":[1]} ]"#;
        for length in 1..text.len() {
            let mut splitter = Splitter::default();
            splitter.push(&text.as_bytes()[..length]);
            let is_reported = match splitter.piece(true) {
                Ok(texts) => {
                    let list = texts.expect("a piece").list;
                    serde_json::from_slice::<serde_json::Value>(&list).is_err()
                }
                Err(error) => error.message().contains("cut off"),
            };
            assert!(is_reported, "{}", &text[..length]);
        }
    }

    #[test]
    fn malformed_ndjson_line_does_not_swallow_the_next_line() {
        let text = "{\"id\":1}\n{\"id\":2,\"t\":\"\n{\"id\":3}\n";
        let lines: Vec<u64> = split(text).into_iter().map(|(line, _)| line).collect();
        assert_eq!(lines, [1, 2, 3]);
    }

    #[test]
    fn json_piece_sizes_do_not_depend_on_input_chunking() {
        let line = format!("{{\"id\":1,\"t\":\"{}\"}}\n", "x".repeat(1_000));
        let text = line.repeat(20_000);
        let of_step = |step: usize| {
            let mut splitter = Splitter::default();
            let mut sizes = Vec::new();
            for chunk in text.as_bytes().chunks(step) {
                splitter.push(chunk);
                while let Some(texts) = splitter.piece(false).expect("documents") {
                    sizes.push(texts.places.len());
                }
            }
            while let Some(texts) = splitter.piece(true).expect("documents") {
                sizes.push(texts.places.len());
            }
            sizes
        };
        let sizes = of_step(60_000);
        assert_eq!(sizes.iter().sum::<usize>(), 20_000);
        assert!(sizes.len() > 2);
        assert_eq!(of_step(text.len()), sizes);
    }
}
