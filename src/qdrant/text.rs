//! The options of a text index, which decide what `match` takes for a word. Pure.

use super::field::{Field, unsupported};
use crate::error::Result;
use crate::types::Language;
use crate::types::filter::{JsonTest, TokenOp, WordRules};
use elacsym_engine::text::listed_stop_words;

/// The options of the text index at a path. Without an index, words are whole and in any case.
#[derive(Debug, Clone, Default)]
pub(super) struct TextIndex {
    rules: WordRules,
    /// Whether Qdrant would cut the scripts without spaces by a dictionary.
    is_multilingual: bool,
}

/// Qdrant's lists of stop words are those of NLTK too, but its English one is older and lacks these.
const NEWER_ENGLISH_WORDS: &str = "he'd he'll he's i'd i'll i'm i've it'd it'll she'd she'll they'd they'll they're they've we'd we'll we're we've";

fn words_of_language<'a>(name: &Field<'_>) -> Result<Vec<&'a str>> {
    let (language, words) = listed_stop_words(name.text()?).ok_or_else(|| {
        unsupported(format_args!(
            "the `stopwords` of the language {:.100}: list them in `custom`",
            name.value.to_string()
        ))
    })?;
    let is_newer = |word: &str| {
        language == Language::English && NEWER_ENGLISH_WORDS.split(' ').any(|newer| newer == word)
    };
    Ok(words
        .iter()
        .copied()
        .filter(|word| !is_newer(word))
        .collect())
}

fn stop_words<'a>(field: &Field<'a>) -> Result<Vec<&'a str>> {
    if field.value.is_string() {
        return words_of_language(field);
    }
    let mut words = field.several("custom", Field::text)?;
    words.extend(field.several("languages", words_of_language)?.concat());
    Ok(words)
}

impl TextIndex {
    /// Errors: `InvalidRequest`, also for the options that depend on Qdrant's own rules.
    pub(super) fn parse(params: &Field<'_>) -> Result<Self> {
        let missing_options = [
            ("`stemmer`", params.get("stemmer").is_some()),
            (
                "`ascii_folding`",
                params.optional("ascii_folding", Field::flag)? == Some(true),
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
        let stop_words = params
            .optional("stopwords", stop_words)?
            .into_iter()
            .flatten();
        let spelling = |word: &str| {
            if keeps_case {
                word.to_owned()
            } else {
                word.to_lowercase()
            }
        };
        Ok(Self {
            rules: WordRules {
                keeps_punctuation: tokenizer == Some("whitespace"),
                keeps_case,
                matches_prefixes: tokenizer == Some("prefix"),
                min_chars: params.optional("min_token_len", Field::count)?.unwrap_or(0),
                max_chars: params.optional("max_token_len", Field::count)?,
                stop_words: stop_words.map(spelling).collect(),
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
