//! Diagnoses invalid JSON and suggests a fix. Runs only after the parser has rejected a body.

use std::str;

use crate::error::{Code, Error, ErrorKind};
use crate::files::json;

/// Maximum characters of input quoted in a message.
const QUOTED_CHARS_MAX: usize = 100;

/// Explains a parse failure as `InvalidRequest` with code `not_json`.
pub(crate) fn not_json(body: &[u8], error: &serde_json::Error) -> Error {
    let cause = diagnose_encoding(body)
        .or_else(|| word(body, error))
        .unwrap_or_else(|| {
            format!(
                "the body is not JSON: {error}{}",
                quote_unexpected(body, error)
            )
        });
    Error::new(ErrorKind::InvalidRequest, Code::NotJson, cause)
}

/// Locates the first byte that JSON in UTF-8 cannot have. UTF-16 may be valid UTF-8, but has zeros.
fn diagnose_encoding(body: &[u8]) -> Option<String> {
    let offset = match str::from_utf8(body) {
        Ok(text) => text.find('\0')?,
        Err(error) if error.error_len().is_none() => {
            return Some("the body is truncated: it ends within a character".to_owned());
        }
        Err(error) => error.valid_up_to(),
    };
    let byte = body.get(offset)?;
    let lines = || body[..offset].split(|byte| *byte == b'\n');
    let line = lines().count();
    let column = 1 + lines().next_back()?.len();
    Some(format!(
        "the body is not JSON in UTF-8: byte 0x{byte:02x} at line {line} column {column} is invalid: save or send it as UTF-8"
    ))
}

/// Byte offsets of the failing line and of the error itself.
fn error_offsets(body: &[u8], error: &serde_json::Error) -> Option<(usize, usize)> {
    let line_start = match error.line().checked_sub(2) {
        None => 0,
        Some(n) => {
            let line_breaks = body.iter().enumerate().filter(|(_, byte)| **byte == b'\n');
            1 + line_breaks.map(|(offset, _)| offset).nth(n)?
        }
    };
    Some((line_start, line_start + error.column().saturating_sub(1)))
}

/// Quotes the text found instead of a value, such as a comment.
fn quote_unexpected(body: &[u8], error: &serde_json::Error) -> String {
    let cause = error.to_string();
    let is_prefix = |start: &&str| cause.starts_with(*start);
    let has_position = ["expected value", "key must be"].iter().any(is_prefix);
    let error_offsets = error_offsets(body, error).filter(|_| has_position);
    let remaining_bytes = error_offsets
        .and_then(|(_, offset)| body.get(offset..))
        .unwrap_or_default();
    let line = remaining_bytes
        .split(|byte| *byte == b'\n')
        .next()
        .unwrap_or_default();
    match String::from_utf8_lossy(line).trim() {
        "" => String::new(),
        text => format!(", found `{}`", text.chars().take(20).collect::<String>()),
    }
}

/// Diagnoses and locates a non-JSON literal such as `NaN` or `None`.
fn word(body: &[u8], error: &serde_json::Error) -> Option<String> {
    let (line_start, offset) = error_offsets(body, error)?;
    let is_word_byte =
        |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'+' | b'_');
    let bytes_before = body
        .get(..offset)?
        .iter()
        .rev()
        .take_while(|byte| is_word_byte(byte));
    let start = offset - bytes_before.count();
    let word = body
        .get(start..)?
        .split(|byte| !is_word_byte(byte))
        .next()?;
    let word = str::from_utf8(word).ok()?;
    let advice = match word
        .trim_start_matches(['-', '+'])
        .to_ascii_lowercase()
        .as_str()
    {
        "nan" | "infinity" | "inf" => {
            "which JSON does not allow: send null, or leave the attribute out, where a value is missing"
        }
        "none" | "undefined" | "nil" => "which JSON does not allow: send null",
        "true" | "false" if word.starts_with(char::is_uppercase) => {
            "which JSON writes in lower case"
        }
        _ => return None,
    };
    let location = JsonPath::locate(body, start).name();
    Some(format!(
        "the body is not JSON: {location}found {word}, {advice} (line {} column {})",
        error.line(),
        start - line_start + 1
    ))
}

/// An array or object that encloses a byte.
#[derive(Debug, Clone, Copy)]
struct Container<'a> {
    /// Offset of the opening bracket.
    start: usize,
    /// Key of the child that holds the byte.
    key: Key<'a>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Key<'a> {
    /// Name in a map, as written between its quotes.
    Name(&'a [u8]),
    /// Index in a list.
    Index(usize),
}

/// The path to a byte, derived from brackets, commas and strings alone. The rest of the body may be invalid.
#[derive(Debug)]
struct JsonPath<'a> {
    body: &'a [u8],
    containers: Vec<Container<'a>>,
}

impl<'a> JsonPath<'a> {
    /// Finds the path to the byte at `end`, which must be outside a string.
    fn locate(body: &'a [u8], end: usize) -> Self {
        let mut containers: Vec<Container<'a>> = Vec::new();
        let mut offset = 0;
        while let Some(byte) = body.get(offset).filter(|_| offset < end) {
            let mut next_offset = offset + 1;
            match (byte, containers.last_mut()) {
                (b'{', _) => containers.push(Container {
                    start: offset,
                    key: Key::Name(b""),
                }),
                (b'[', _) => containers.push(Container {
                    start: offset,
                    key: Key::Index(0),
                }),
                (b'}' | b']', _) => {
                    containers.pop();
                }
                (b',', Some(container)) => {
                    if let Key::Index(idx) = &mut container.key {
                        *idx += 1;
                    }
                }
                (b'"', container) => {
                    next_offset = text_end(body, offset);
                    let is_name = body[next_offset..].trim_ascii_start().starts_with(b":");
                    if let Some(Container { key, .. }) = container
                        && is_name
                    {
                        *key = Key::Name(&body[offset + 1..next_offset - 1]);
                    }
                }
                _ => {}
            }
            offset = next_offset;
        }
        Self { body, containers }
    }

    /// Formats the location, followed by `: `. Documents are identified by row and id, as in other errors; the rest by path.
    fn name(&self) -> String {
        let quote = |text: &[u8]| -> String {
            String::from_utf8_lossy(text)
                .chars()
                .take(QUOTED_CHARS_MAX)
                .collect()
        };
        let keys: Vec<Key<'a>> = self
            .containers
            .iter()
            .map(|container| container.key)
            .collect();
        let (subject, row, attribute, id) = match keys.as_slice() {
            [Key::Name(field), Key::Index(row), Key::Name(attribute), ..]
                if field.ends_with(b"_rows") =>
            {
                let id = self.child(self.containers[2].start, Key::Name(b"id"));
                (*field, *row, *attribute, id)
            }
            [Key::Name(field), Key::Name(attribute), Key::Index(row), ..]
                if field.ends_with(b"_columns") =>
            {
                let ids = self.child(self.containers[1].start, Key::Name(b"id"));
                let id = ids.and_then(|ids| self.child(ids, Key::Index(*row)));
                (*field, *row, *attribute, id)
            }
            [] => return String::new(),
            path => {
                let steps = path.iter().enumerate().map(|(index, key)| match key {
                    Key::Name(name) if index == 0 => quote(name),
                    Key::Name(name) => format!(".{}", quote(name)),
                    Key::Index(idx) => format!("[{idx}]"),
                });
                return format!("`{}`: ", steps.collect::<String>());
            }
        };
        let operation = if subject.starts_with(b"patch") {
            "patch"
        } else {
            "upsert"
        };
        let id = id.map_or(String::new(), |id| {
            format!(" (id {})", quote(self.scalar(id)))
        });
        format!(
            "{operation} row {row}{id}: attribute `{}`: ",
            quote(attribute)
        )
    }

    /// Finds the start of a child of the list or map that begins at `start`.
    fn child(&self, start: usize, target: Key<'_>) -> Option<usize> {
        let mut depth = 0_usize;
        let mut current_key = Key::Index(0);
        let mut offset = start + 1;
        loop {
            let byte = *self.body.get(offset)?;
            let mut next_offset = offset + 1;
            let text = if byte == b'"' {
                next_offset = text_end(self.body, offset);
                self.body.get(offset + 1..next_offset - 1)
            } else {
                None
            };
            let is_name = text.is_some()
                && self.body[next_offset..]
                    .trim_ascii_start()
                    .starts_with(b":");
            match byte {
                _ if depth > 0 && !matches!(byte, b'{' | b'[' | b'}' | b']') => {}
                b'"' if is_name => current_key = Key::Name(text?),
                b',' => {
                    if let Key::Index(idx) = &mut current_key {
                        *idx += 1;
                    }
                }
                b':' | b' ' | b'\t' | b'\r' | b'\n' => {}
                b'}' | b']' => depth = depth.checked_sub(1)?,
                _ if depth == 0 && current_key == target => return Some(offset),
                b'{' | b'[' => depth += 1,
                _ => {}
            }
            offset = next_offset;
        }
    }

    /// The number or quoted string at `start`.
    fn scalar(&self, start: usize) -> &'a [u8] {
        let remaining_bytes = &self.body[start..];
        let end = match remaining_bytes.first() {
            Some(b'"') => text_end(self.body, start) - start,
            _ => remaining_bytes
                .iter()
                .position(|byte| matches!(byte, b',' | b'}' | b']') || byte.is_ascii_whitespace())
                .unwrap_or(remaining_bytes.len()),
        };
        &remaining_bytes[..end]
    }
}

/// Offset past the string whose opening quote is at `start`, or the end of the body.
fn text_end(body: &[u8], start: usize) -> usize {
    json::text_end(body, start).unwrap_or(body.len())
}
