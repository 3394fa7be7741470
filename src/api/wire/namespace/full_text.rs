//! The `full_text_search` options of an attribute.

use serde::Serialize;
use serde_json::Value;

use crate::error::Result;
use crate::types::{Factor, FullText, FullTextChange, Language, Tokenizer};
use crate::wire::json::common::Keyword;
use crate::wire::json::fields::{FromJson, Optional, object};
use crate::wire::json::reader::invalid;

object! {
    /// Options of full-text search.
    pub(crate) struct FullTextOptions<'a> {
        /// The tokenizer that splits text into terms.
        tokenizer: Optional<'a, Keyword<Tokenizer>>,
        /// The language for stemming and stop words.
        language: Optional<'a, Keyword<Language>>,
        /// Whether words are reduced to their stems.
        stemming: Optional<'a, bool>,
        /// Whether stop words are removed.
        remove_stopwords: Optional<'a, bool>,
        /// Whether matching is case-sensitive.
        case_sensitive: Optional<'a, bool>,
        /// Whether accented letters are folded to ASCII.
        ascii_folding: Optional<'a, bool>,
        /// Maximum length of a token, 1 to 254.
        max_token_length: Optional<'a, TokenLength>,
        /// BM25 term frequency saturation.
        k1: Optional<'a, f64>,
        /// BM25 document length normalization.
        b: Optional<'a, f64>,
        /// BM25 query term frequency saturation.
        k3: Optional<'a, f64>,
        /// Has no effect: prefix search needs no separate index.
        index_prefixes: Optional<'a, bool>,
    }
}

impl FullTextOptions<'_> {
    /// Validates the options. Errors: `Malformed` for wrong shapes or names; `InvalidRequest` for a length out of range.
    pub(crate) fn to_change(&self) -> Result<FullTextChange> {
        self.index_prefixes.get()?;
        Ok(FullTextChange {
            tokenizer: self.tokenizer.get()?.map(|tokenizer| tokenizer.0),
            language: self.language.get()?.map(|language| language.0),
            stemming: self.stemming.get()?,
            remove_stopwords: self.remove_stopwords.get()?,
            case_sensitive: self.case_sensitive.get()?,
            ascii_folding: self.ascii_folding.get()?,
            max_token_length: self.max_token_length.get()?.map(|length| length.0),
            k1: self.k1.get()?.map(Factor),
            b: self.b.get()?.map(Factor),
            k3: self.k3.get()?.map(Factor),
        })
    }
}

#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
struct TokenLength(u8);

impl FromJson<'_> for TokenLength {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let length = u64::from_json(path, value)?;
        u8::try_from(length)
            .map(Self)
            .map_err(|_| invalid(path, format!("expected 1 to 254, found {length}")))
    }
}

/// The effective options of full-text search, including defaults.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub(crate) struct FullTextConfig {
    /// Whether accented letters are folded to ASCII.
    ascii_folding: bool,
    /// BM25 document length normalization.
    b: f64,
    /// Whether matching is case-sensitive.
    case_sensitive: bool,
    /// BM25 term frequency saturation.
    k1: f64,
    /// BM25 query term frequency saturation.
    k3: f64,
    /// The language for stemming and stop words.
    language: &'static str,
    /// Maximum length of a token, 1 to 254.
    max_token_length: u8,
    /// Whether stop words are removed.
    remove_stopwords: bool,
    /// Whether words are reduced to their stems.
    stemming: bool,
    /// The tokenizer that splits text into terms.
    tokenizer: &'static str,
}

impl From<&FullText> for FullTextConfig {
    fn from(text: &FullText) -> Self {
        Self {
            ascii_folding: text.analysis.ascii_folding,
            b: text.b.0,
            case_sensitive: text.analysis.case_sensitive,
            k1: text.k1.0,
            k3: text.k3.0,
            language: text.analysis.language.name(),
            max_token_length: text.analysis.max_token_length,
            remove_stopwords: text.analysis.remove_stopwords,
            stemming: text.analysis.stemming,
            tokenizer: text.analysis.tokenizer.name(),
        }
    }
}
