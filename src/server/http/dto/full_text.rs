//! The `full_text_search` options of an attribute.

use serde_json::{Map, Value, json};

use super::json::{invalid, unknown_field, unknown_variant, wrong_type};
use super::query::given;
use crate::error::Result;
use crate::types::{Factor, FullText, FullTextChange, Language, Tokenizer};

const OPTIONS: [&str; 11] = [
    "tokenizer",
    "language",
    "stemming",
    "remove_stopwords",
    "case_sensitive",
    "ascii_folding",
    "max_token_length",
    "k1",
    "b",
    "k3",
    "index_prefixes",
];

/// Parses the options: `None` if absent, `Some(None)` to disable full-text search.
///
/// Errors: `Malformed` for wrong shapes and unknown options or values; `InvalidRequest` for a length out of range.
pub(super) fn parse_full_text(
    path: &str,
    value: Option<&Value>,
) -> Result<Option<Option<FullTextChange>>> {
    let at = format!("{path}.full_text_search");
    let options = match value {
        None | Some(Value::Null) => return Ok(None),
        Some(Value::Bool(false)) => return Ok(Some(None)),
        Some(Value::Bool(true)) => return Ok(Some(Some(FullTextChange::default()))),
        Some(Value::Object(options)) => options,
        Some(other) => return Err(wrong_type(&at, other, "a boolean or a map")),
    };
    if let Some(other) = options
        .keys()
        .find(|name| !OPTIONS.contains(&name.as_str()))
    {
        return Err(unknown_field(other, &OPTIONS));
    }
    let options = Options { at: &at, options };
    // Accepted and ignored: prefix search needs no separate index.
    options.flag("index_prefixes")?;
    let tokenizers = Tokenizer::ALL.map(|tokenizer| (tokenizer.name(), tokenizer));
    let languages = Language::ALL.map(|language| (language.name(), language));
    Ok(Some(Some(FullTextChange {
        tokenizer: word(&at, options.options, "tokenizer", &tokenizers)?,
        language: word(&at, options.options, "language", &languages)?,
        stemming: options.flag("stemming")?,
        remove_stopwords: options.flag("remove_stopwords")?,
        case_sensitive: options.flag("case_sensitive")?,
        ascii_folding: options.flag("ascii_folding")?,
        max_token_length: options.length("max_token_length")?,
        k1: options.factor("k1")?,
        b: options.factor("b")?,
        k3: options.factor("k3")?,
    })))
}

/// Parses an enumerated option; `None` if absent. Errors: `Malformed`.
pub(super) fn word<T: Copy>(
    at: &str,
    options: &Map<String, Value>,
    name: &str,
    words: &[(&str, T)],
) -> Result<Option<T>> {
    let at = format!("{at}.{name}");
    match given(options, name) {
        None => Ok(None),
        Some(Value::String(word)) => match words.iter().find(|(known, _)| known == word) {
            Some((_, known)) => Ok(Some(*known)),
            None => {
                let names: Vec<&str> = words.iter().map(|(name, _)| *name).collect();
                Err(unknown_variant(&at, word, &names))
            }
        },
        Some(other) => Err(wrong_type(&at, other, "a string")),
    }
}

struct Options<'a> {
    at: &'a str,
    options: &'a Map<String, Value>,
}

impl Options<'_> {
    /// Parses an option with `read`, if present.
    fn given<T>(&self, name: &str, read: impl Fn(&str, &Value) -> Result<T>) -> Result<Option<T>> {
        let value = given(self.options, name);
        let at = format!("{}.{name}", self.at);
        value.map(|value| read(&at, value)).transpose()
    }

    fn flag(&self, name: &str) -> Result<Option<bool>> {
        self.given(name, |at, value| {
            let flag = value.as_bool();
            flag.ok_or_else(|| wrong_type(at, value, "a boolean"))
        })
    }

    fn length(&self, name: &str) -> Result<Option<u8>> {
        self.given(name, |at, value| {
            let length = value.as_u64();
            let length = length.ok_or_else(|| wrong_type(at, value, "an unsigned integer"))?;
            u8::try_from(length)
                .map_err(|_| invalid(at, format!("expected 1 to 254, found {length}")))
        })
    }

    fn factor(&self, name: &str) -> Result<Option<Factor>> {
        self.given(name, |at, value| {
            let number = value.as_f64().map(Factor);
            number.ok_or_else(|| wrong_type(at, value, "a number"))
        })
    }
}

/// Renders all options, including defaults.
pub(super) fn full_text_view(text: &FullText) -> Value {
    let FullText {
        analysis,
        k1,
        b,
        k3,
    } = text;
    json!({
        "tokenizer": analysis.tokenizer.name(),
        "language": analysis.language.name(),
        "stemming": analysis.stemming,
        "remove_stopwords": analysis.remove_stopwords,
        "case_sensitive": analysis.case_sensitive,
        "ascii_folding": analysis.ascii_folding,
        "max_token_length": analysis.max_token_length,
        "k1": k1.0,
        "b": b.0,
        "k3": k3.0,
    })
}
