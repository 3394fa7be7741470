//! The options of a text index, which decide what `match` takes for a word. Pure.

use super::field::{Field, unsupported};
use crate::error::Result;
use crate::types::filter::{JsonTest, TokenOp, WordRules};

/// The options of the text index at a path. Without an index, words are whole and in any case.
#[derive(Debug, Clone, Default)]
pub(super) struct TextIndex {
    rules: WordRules,
    /// Whether Qdrant would cut the scripts without spaces by a dictionary.
    is_multilingual: bool,
}

impl TextIndex {
    /// Errors: `InvalidRequest`, also for the options that depend on Qdrant's own lists and rules.
    pub(super) fn parse(params: &Field<'_>) -> Result<Self> {
        let stop_words = params.get("stopwords");
        let has_language = |words: &Field<'_>| {
            words.value.is_string()
                || words.value["languages"]
                    .as_array()
                    .is_some_and(|names| !names.is_empty())
        };
        let missing_options = [
            ("`stemmer`", params.get("stemmer").is_some()),
            (
                "`ascii_folding`",
                params.optional("ascii_folding", Field::flag)? == Some(true),
            ),
            (
                "the `stopwords` of a language",
                stop_words.as_ref().is_some_and(has_language),
            ),
        ];
        if let Some((option, _)) = missing_options.into_iter().find(|(_, is_set)| *is_set) {
            return Err(unsupported(format_args!(
                "{option} in a text index: leave it out"
            )));
        }
        let tokenizer = params.optional("tokenizer", |name| match name.text()? {
            name @ ("word" | "whitespace" | "prefix" | "multilingual") => Ok(name),
            _ => Err(name.expected("`word`, `whitespace`, `prefix` or `multilingual`")),
        })?;
        // Qdrant's multilingual tokenizer has only lower case.
        let keeps_case = params.optional("lowercase", Field::flag)? == Some(false)
            && tokenizer != Some("multilingual");
        let spelling = |word: &Field<'_>| {
            word.text().map(|word| {
                if keeps_case {
                    word.to_owned()
                } else {
                    word.to_lowercase()
                }
            })
        };
        let stop_words =
            stop_words.map_or(Ok(Vec::new()), |words| words.several("custom", spelling))?;
        Ok(Self {
            rules: WordRules {
                keeps_punctuation: tokenizer == Some("whitespace"),
                keeps_case,
                matches_prefixes: tokenizer == Some("prefix"),
                min_chars: params.optional("min_token_len", Field::count)?.unwrap_or(0),
                max_chars: params.optional("max_token_len", Field::count)?,
                stop_words: stop_words.into_iter().collect(),
                looks_inside: false,
            },
            is_multilingual: tokenizer == Some("multilingual"),
        })
    }

    /// The test for the words of a text. Errors: `InvalidRequest` where Qdrant would find other points.
    pub(super) fn test(&self, op: TokenOp, text: &str) -> Result<JsonTest> {
        // Thai to Tibetan and Myanmar, Khmer, and the scripts of East Asia.
        let lacks_spaces = |letter| matches!(letter, '\u{e00}'..='\u{109f}' | '\u{1780}'..='\u{17ff}' | '\u{2e80}'..='\u{9fff}');
        if self.is_multilingual && text.chars().any(lacks_spaces) {
            return Err(unsupported(
                "a script without spaces under the tokenizer `multilingual`: search it with sparse vectors",
            ));
        }
        if self.rules.matches_prefixes && op == TokenOp::Sequence {
            return Err(unsupported(
                "`phrase` under the tokenizer `prefix`: use `text`",
            ));
        }
        Ok(JsonTest::Words(
            op,
            text.to_owned(),
            Box::new(self.rules.clone()),
        ))
    }
}
