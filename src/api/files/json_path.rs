//! JSON documents that wrap their rows, such as `{"total": 2, "products": [..]}`.

use super::excerpt;
use super::json::{text_end, value_end};
use crate::error::{Error, Result};

/// Bytes of the longest key that can be part of a path.
const KEY_BYTES_MAX: usize = 1_024;
/// Fields of a document that are looked at for advice.
const FIELDS_MAX: usize = 1_024;

/// Passes on the lists at a path, and of the other text only the line breaks, so that lines keep their numbers.
#[derive(Debug)]
pub(crate) struct ListsAtPath {
    path: String,
    depth: usize,
    /// For each open object on the way to the path, the bytes of the path that lead to it, with their dot.
    matched_bytes: Vec<usize>,
    /// The same for the value that follows, if its key is on the way.
    next_match: Option<usize>,
    /// The last string, with its quotes.
    key: Vec<u8>,
    is_in_string: bool,
    is_escaped: bool,
    /// The depth of the list that is being passed on.
    list_depth: Option<usize>,
    is_found: bool,
}

impl ListsAtPath {
    /// `path` has the keys from the outside in, joined by dots.
    pub(crate) fn new(path: &str) -> Self {
        Self {
            path: format!("{path}."),
            depth: 0,
            matched_bytes: Vec::new(),
            next_match: None,
            key: Vec::new(),
            is_in_string: false,
            is_escaped: false,
            list_depth: None,
            is_found: false,
        }
    }

    /// Filters the next text in place. Errors: `InvalidRequest` at the end of a file that has no such list, or is cut off.
    pub(crate) fn filter(&mut self, text: &mut Vec<u8>, is_last: bool) -> Result<()> {
        text.retain(|byte| {
            let was_in_list = self.list_depth.is_some();
            self.advance(*byte);
            was_in_list || self.list_depth.is_some() || *byte == b'\n'
        });
        let path = excerpt(self.path.trim_end_matches('.'));
        match (is_last, self.depth, self.is_found) {
            (true, 1.., _) => Err(Error::invalid(
                "the file is cut off: expected the end of its document",
            )),
            (true, 0, false) => Err(Error::invalid(format!(
                "`path`: expected a list at `{path}`, found none; join the keys that lead to it by dots"
            ))),
            _ => Ok(()),
        }
    }

    fn advance(&mut self, byte: u8) {
        let is_on_the_way = self.depth == self.matched_bytes.len();
        if self.is_in_string {
            if is_on_the_way && self.key.len() < KEY_BYTES_MAX {
                self.key.push(byte);
            }
            self.is_in_string = self.is_escaped || byte != b'"';
            self.is_escaped = !self.is_escaped && byte == b'\\';
            return;
        }
        match byte {
            b'"' => {
                self.is_in_string = true;
                self.key.clear();
                self.key.push(byte);
            }
            b':' if is_on_the_way => self.next_match = self.match_key(),
            b',' => self.next_match = None,
            b'{' | b'[' => {
                let next_match = self.next_match.take().or((self.depth == 0).then_some(0));
                match (byte, next_match) {
                    (b'{', Some(n_bytes)) => self.matched_bytes.push(n_bytes),
                    (b'[', Some(n_bytes)) if n_bytes == self.path.len() => {
                        (self.list_depth, self.is_found) = (Some(self.depth), true);
                    }
                    _ => {}
                }
                self.depth += 1;
            }
            b'}' | b']' => {
                (self.depth, self.next_match) = (self.depth.saturating_sub(1), None);
                self.matched_bytes.truncate(self.depth);
                self.list_depth = self.list_depth.filter(|depth| *depth < self.depth);
            }
            _ => {}
        }
    }

    fn match_key(&self) -> Option<usize> {
        let key: String = serde_json::from_slice(&self.key).ok()?;
        let rest = self.path[*self.matched_bytes.last()?..].strip_prefix(&key)?;
        Some(self.path.len() - rest.strip_prefix('.')?.len())
    }
}

/// The first fields of an object, each with the text of its value.
pub(crate) fn fields(object: &[u8]) -> Vec<(String, &[u8])> {
    let mut rest = object.strip_prefix(b"{").unwrap_or_default();
    let next_field = || {
        let key = rest.trim_ascii_start();
        let (key, after_key) = key.split_at(text_end(key, 0).filter(|_| key.starts_with(b"\""))?);
        let value = after_key
            .trim_ascii_start()
            .strip_prefix(b":")?
            .trim_ascii_start();
        let (value, after_value) = value.split_at(value_end(value, 0)?);
        rest = after_value
            .trim_ascii_start()
            .strip_prefix(b",")
            .unwrap_or_default();
        Some((serde_json::from_slice(key).ok()?, value))
    };
    std::iter::from_fn(next_field).take(FIELDS_MAX).collect()
}

/// The path of the first list of objects in a document, down to the second level.
pub(crate) fn list_of_objects(document: &[u8]) -> Option<String> {
    let is_list = |value: &[u8]| {
        value
            .strip_prefix(b"[")
            .is_some_and(|items| items.trim_ascii_start().starts_with(b"{"))
    };
    let find = |object| {
        fields(object)
            .into_iter()
            .find(|(_, value)| is_list(value))
            .map(|(key, _)| key)
    };
    let inner_path = |(key, value)| Some(format!("{key}.{}", find(value)?));
    find(document).or_else(|| fields(document).into_iter().find_map(inner_path))
}

/// Whether a document is a table as pandas saves one by default: an object for each column, whose keys are the rows.
pub(crate) fn has_object_for_each_column(document: &[u8]) -> bool {
    let first_key = |value| fields(value).into_iter().next().map(|(key, _)| key);
    let mut first_keys = fields(document)
        .into_iter()
        .map(|(_, value)| first_key(value));
    let Some(Some(first_row)) = first_keys.next() else {
        return false;
    };
    first_row.parse::<u64>().is_ok() && first_keys.all(|key| key.as_ref() == Some(&first_row))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filtered(path: &str, text: &str, step: usize) -> Result<String> {
        let (mut lists, mut output) = (ListsAtPath::new(path), Vec::new());
        for chunk in text.as_bytes().chunks(step) {
            let mut chunk = chunk.to_vec();
            lists.filter(&mut chunk, false)?;
            output.extend(chunk);
        }
        lists.filter(&mut Vec::new(), true)?;
        Ok(String::from_utf8(output).expect("UTF-8"))
    }

    #[test]
    fn only_the_lists_at_the_path_pass_however_the_text_is_chunked() {
        let text = r#"{"rows": [0], "n": "\"a\": [", "x": {"a": {"rows": [1]}},
            "\u0061": {"b": [{"rows": [2]}], "rows": [{"rows": [3], "t": "]"}]}}
            {"a.rows": [4]}"#;
        for step in [1, 2, 7, 999] {
            let lists = filtered("a.rows", text, step).expect("found");
            assert_eq!(lists, "\n[{\"rows\": [3], \"t\": \"]\"}]\n[4]");
        }
        let missing = filtered("a.b.rows", text, 9).expect_err("no list");
        assert!(missing.message().contains("`a.b.rows`"), "{missing}");
        let cut = filtered("rows", &text[..30], 9).expect_err("cut off");
        assert!(cut.message().contains("cut off"), "{cut}");
    }
}
