//! The tokenizer of a local model. All of it blocks.

use std::collections::HashMap;
use std::fmt;

use tokenizers::{Encoding, PreTokenizerWrapper, Tokenizer, TruncationParams};

use crate::models::input::{TokenLimit, UnreadTexts};
use crate::types::lock::Mutex;

/// The usual spellings of the token for everything that a model does not know.
const UNKNOWN_TOKENS: [&str; 2] = ["[UNK]", "<unk>"];

/// The words whose tokens are remembered, and the bytes of the longest.
const KNOWN_WORDS_MAX: usize = 200_000;
const KNOWN_WORD_BYTES_MAX: usize = 100;

/// The tokens of a text, without the special ones around it.
#[derive(Clone, Copy, Default)]
struct TokenCounts {
    n_tokens: usize,
    n_unknown: usize,
}

impl TokenCounts {
    fn are_mostly_unknown(self) -> bool {
        self.n_unknown > 0 && 2 * self.n_unknown >= self.n_tokens
    }
}

/// A tokenizer with the settings of its model.
pub(in crate::models) struct Vocabulary {
    tokenizer: Tokenizer,
    max_tokens: usize,
    is_lowercase: bool,
    unknown_id: Option<u32>,
    /// The tokens around every text.
    n_special: usize,
    /// The tokens of words, if a text has just those of its words. An import measures each word many times, and a tokenizer is slow.
    known_words: Option<Mutex<HashMap<Box<str>, TokenCounts>>>,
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
        let parts_words = matches!(
            tokenizer.get_pre_tokenizer(),
            Some(PreTokenizerWrapper::BertPreTokenizer(_) | PreTokenizerWrapper::Whitespace(_))
        );
        Ok(Self {
            n_special: tokenizer.encode_fast("", true).map_err(invalid)?.len(),
            known_words: parts_words.then(Mutex::default),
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

    /// The tokens of a text over the limit.
    pub(in crate::models) fn share(&self, text: &str) -> f64 {
        (self.count(text).n_tokens + self.n_special) as f64 / self.max_tokens as f64
    }

    /// Whether at least half of the tokens of a text are unknown.
    pub(in crate::models) fn is_unknown(&self, text: &str) -> bool {
        self.count(text).are_mostly_unknown()
    }

    fn count(&self, text: &str) -> TokenCounts {
        let Some(known_words) = &self.known_words else {
            return self.count_anew(text);
        };
        let mut known_words = known_words.lock();
        let mut sum = TokenCounts::default();
        // BERT drops the other kinds of white space that are control characters, and so joins the words around them.
        for word in text
            .split([' ', '\n', '\t'])
            .filter(|word| !word.is_empty())
        {
            let counts = known_words.get(word).copied().unwrap_or_else(|| {
                let counts = self.count_anew(word);
                if known_words.len() >= KNOWN_WORDS_MAX {
                    known_words.clear();
                }
                if word.len() <= KNOWN_WORD_BYTES_MAX {
                    known_words.insert(word.into(), counts);
                }
                counts
            });
            sum.n_tokens += counts.n_tokens;
            sum.n_unknown += counts.n_unknown;
        }
        sum
    }

    /// A text that cannot be tokenized counts as empty, and is refused when it is embedded.
    fn count_anew(&self, text: &str) -> TokenCounts {
        let tokens = self.tokenizer.encode_fast(self.clean(text), false);
        tokens.map_or_else(|_| TokenCounts::default(), |tokens| self.counts_of(&tokens))
    }

    /// Counts a text with its tokens if the model does not read it whole.
    pub(super) fn check(&self, text: &str, tokens: &Encoding) -> UnreadTexts {
        UnreadTexts {
            n_cut: u64::from(tokens.len() >= self.max_tokens && self.goes_on(text)),
            n_unknown: u64::from(self.counts_of(tokens).are_mostly_unknown()),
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

    fn counts_of(&self, tokens: &Encoding) -> TokenCounts {
        let own_ids = (tokens
            .get_ids()
            .iter()
            .zip(tokens.get_special_tokens_mask()))
        .filter(|(_, is_special)| **is_special == 0);
        let n_unknown = own_ids
            .clone()
            .filter(|(id, _)| Some(**id) == self.unknown_id)
            .count();
        TokenCounts {
            n_tokens: own_ids.count(),
            n_unknown,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn tokens_of_the_remembered_words_are_the_tokens_of_the_text() {
        let tokenizer = json!({
            "version": "1.0",
            "normalizer": {"type": "BertNormalizer", "clean_text": true, "handle_chinese_chars": true, "lowercase": true},
            "pre_tokenizer": {"type": "BertPreTokenizer"},
            "post_processor": {"type": "BertProcessing", "cls": ["[CLS]", 1], "sep": ["[SEP]", 2]},
            "model": {"type": "WordPiece", "unk_token": "[UNK]", "continuing_subword_prefix": "##", "max_input_chars_per_word": 100,
                "vocab": {"[UNK]": 0, "[CLS]": 1, "[SEP]": 2, "sea": 3, "##s": 4, "##sea": 5}},
        });
        let limit = TokenLimit {
            max_tokens: 1,
            is_lowercase: false,
            tokenizer: tokenizer.to_string().into(),
        };
        let vocabulary = Vocabulary::untruncated(&limit).unwrap();
        for text in [
            "",
            " Seas,  séa\nseas\r\n",
            "seas\u{c}sea\u{a0}sea\u{85}s",
            "北京 sea\tx-y",
            "seas seas",
        ] {
            let tokens = vocabulary.tokenize(text, None).unwrap();
            assert_eq!(vocabulary.share(text), tokens.len() as f64, "{text}");
        }
    }
}
