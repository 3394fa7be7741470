//! The tokenizer of a local model. All of it blocks.

use std::fmt;

use tokenizers::{Encoding, Tokenizer, TruncationParams};

use crate::models::input::{TokenLimit, UnreadTexts};

/// The usual spellings of the token for everything that a model does not know.
const UNKNOWN_TOKENS: [&str; 2] = ["[UNK]", "<unk>"];

/// A tokenizer with the settings of its model.
pub(in crate::models) struct Vocabulary {
    tokenizer: Tokenizer,
    max_tokens: usize,
    is_lowercase: bool,
    unknown_id: Option<u32>,
}

impl fmt::Debug for Vocabulary {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Vocabulary").finish_non_exhaustive()
    }
}

impl Vocabulary {
    /// Loads a tokenizer that cuts texts at the limit. Errors: a description of the problem.
    pub(super) fn truncating(limit: &TokenLimit) -> Result<Self, String> {
        let truncation = TruncationParams {
            max_length: limit.max_tokens,
            ..TruncationParams::default()
        };
        Self::load(limit, Some(truncation))
    }

    /// Loads a tokenizer that only measures texts. Errors: a description of the problem.
    pub(in crate::models) fn untruncated(limit: &TokenLimit) -> Result<Self, String> {
        Self::load(limit, None)
    }

    fn load(limit: &TokenLimit, truncation: Option<TruncationParams>) -> Result<Self, String> {
        let invalid = |error| format!("cannot read `tokenizer.json`: {error}");
        let mut tokenizer = Tokenizer::from_bytes(&*limit.tokenizer).map_err(invalid)?;
        // The file has the padding and the limit of the model's training.
        tokenizer
            .with_padding(None)
            .with_truncation(truncation)
            .map_err(invalid)?;
        Ok(Self {
            unknown_id: (UNKNOWN_TOKENS.into_iter()).find_map(|token| tokenizer.token_to_id(token)),
            max_tokens: limit.max_tokens,
            is_lowercase: limit.is_lowercase,
            tokenizer,
        })
    }

    fn clean(&self, text: &str) -> String {
        match self.is_lowercase {
            true => text.trim().to_lowercase(),
            false => text.trim().to_owned(),
        }
    }

    pub(super) fn tokenize(&self, first: &str, second: Option<&str>) -> Result<Encoding, String> {
        let clean = |text: &str| self.clean(text);
        let tokens = match second {
            None => self.tokenizer.encode_fast(clean(first), true),
            Some(second) => self
                .tokenizer
                .encode_fast((clean(first), clean(second)), true),
        };
        tokens.map_err(|error| format!("cannot tokenize a text: {error}"))
    }

    /// The tokens of a text over the limit. One that cannot be tokenized is refused when it is embedded.
    pub(in crate::models) fn share(&self, text: &str) -> f64 {
        let n_tokens = self.tokenize(text, None).map_or(0, |tokens| tokens.len());
        n_tokens as f64 / self.max_tokens as f64
    }

    /// Whether at least half of the tokens of a text are unknown.
    pub(in crate::models) fn is_unknown(&self, text: &str) -> bool {
        (self.tokenize(text, None)).is_ok_and(|tokens| self.are_unknown(&tokens))
    }

    /// Counts a text with its tokens if the model does not read it whole.
    pub(super) fn check(&self, text: &str, tokens: &Encoding) -> UnreadTexts {
        UnreadTexts {
            n_cut: u64::from(tokens.len() >= self.max_tokens && self.goes_on(text)),
            n_unknown: u64::from(self.are_unknown(tokens)),
        }
    }

    /// Whether a text has more than its tokens cover. Only the slower way to tokenize gives their offsets.
    fn goes_on(&self, text: &str) -> bool {
        let text = self.clean(text);
        let tokens = self.tokenizer.encode(text.as_str(), true);
        tokens.is_ok_and(|tokens| {
            tokens
                .get_offsets()
                .iter()
                .all(|(_, end)| *end < text.len())
        })
    }

    fn are_unknown(&self, tokens: &Encoding) -> bool {
        let own_ids = (tokens
            .get_ids()
            .iter()
            .zip(tokens.get_special_tokens_mask()))
        .filter(|(_, is_special)| **is_special == 0);
        let n_unknown = own_ids
            .clone()
            .filter(|(id, _)| Some(**id) == self.unknown_id)
            .count();
        n_unknown > 0 && 2 * n_unknown >= own_ids.count()
    }
}
