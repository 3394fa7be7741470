//! The input that a model reads whole: its limits, and a measure of texts against them. Pure.

use std::sync::Arc;

#[cfg(feature = "local-models")]
use super::local::Vocabulary;
#[cfg(not(feature = "local-models"))]
use super::no_local::Vocabulary;
use crate::error::{Error, Result};

/// The tokens that begin and end a text.
const SPECIAL_TOKENS: usize = 2;

/// The lengths at which a model cuts a document.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InputLimits {
    /// The text that precedes each document.
    pub prefix: String,
    /// Maximum bytes, with the prefix.
    pub max_bytes: u64,
    /// The limit of a local model. The tokenizers of providers are unknown.
    pub tokens: Option<TokenLimit>,
}

/// The tokens that a local model reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenLimit {
    /// Maximum tokens, with the prefix and the special ones.
    pub max_tokens: usize,
    /// Whether a text is put in lower case first.
    pub is_lowercase: bool,
    /// The content of `tokenizer.json`.
    pub tokenizer: Arc<str>,
}

/// The numbers of texts that a model has not read whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct UnreadTexts {
    /// Texts that were cut.
    pub n_cut: u64,
    /// Texts that consist mostly of unknown tokens.
    pub n_unknown: u64,
}

impl std::ops::AddAssign for UnreadTexts {
    fn add_assign(&mut self, other: Self) {
        self.n_cut += other.n_cut;
        self.n_unknown += other.n_unknown;
    }
}

impl UnreadTexts {
    /// The notes that tell a user of them.
    pub fn notes(self) -> Vec<String> {
        let Self { n_cut, n_unknown } = self;
        let notes = [
            (
                n_cut,
                "texts that are too long for the model, which has read only their beginnings",
            ),
            (
                n_unknown,
                "texts in a script that the model cannot read, so that only their words find them; a multilingual model can",
            ),
        ];
        let notes = notes.into_iter().filter(|(count, _)| *count > 0);
        notes
            .map(|(count, texts)| format!("{texts}: {count}"))
            .collect()
    }
}

/// Measures texts as a model would read them.
#[derive(Debug)]
pub struct InputGauge {
    prefix: String,
    max_bytes: u64,
    safe_bytes: usize,
    vocabulary: Option<Vocabulary>,
}

impl InputGauge {
    /// Blocks. Errors: `InvalidRequest` if the tokenizer cannot be read.
    pub fn new(limits: InputLimits) -> Result<Self> {
        let vocabulary = limits.tokens.as_ref().map(Vocabulary::untruncated);
        let max_tokens = (limits.tokens.as_ref()).map_or(u64::MAX, |tokens| {
            tokens.max_tokens.saturating_sub(SPECIAL_TOKENS) as u64
        });
        Ok(Self {
            safe_bytes: (max_tokens.min(limits.max_bytes) as usize)
                .saturating_sub(limits.prefix.len()),
            prefix: limits.prefix,
            max_bytes: limits.max_bytes,
            vocabulary: vocabulary.transpose().map_err(Error::invalid)?,
        })
    }

    /// The bytes of a text that fit even if each is a token.
    pub fn safe_bytes(&self) -> usize {
        self.safe_bytes
    }

    /// The share of the model's input that a text fills. Above 1, it is cut.
    pub fn share(&self, text: &str) -> f64 {
        let share = (self.prefix.len() + text.len()) as f64 / self.max_bytes as f64;
        match &self.vocabulary {
            Some(vocabulary) if share <= 1.0 => {
                share.max(vocabulary.share(&[&self.prefix, text].concat()))
            }
            _ => share,
        }
    }

    /// Counts a text if the model would not read it whole.
    pub fn check(&self, text: &str) -> UnreadTexts {
        let is_unknown =
            (self.vocabulary.as_ref()).is_some_and(|vocabulary| vocabulary.is_unknown(text));
        UnreadTexts {
            n_cut: u64::from(self.share(text) > 1.0),
            n_unknown: u64::from(is_unknown),
        }
    }
}
