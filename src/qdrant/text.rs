//! The options that decide what a word is, in a text index and in the model `qdrant/bm25`. Pure.

use super::field::{Field, unsupported};
use crate::error::Result;
use crate::types::Language;
use crate::types::filter::{JsonTest, TokenOp, WordRules};
use elacsym_engine::text::listed_stop_words;

/// Qdrant's lists of stop words are those of NLTK too, but its English one is older and lacks these.
const NEWER_ENGLISH_WORDS: &str = "he'd he'll he's i'd i'll i'm i've it'd it'll she'd she'll they'd they'll they're they've we'd we'll we're we've";

pub(super) fn parse_language(name: &Field<'_>) -> Result<Language> {
    let known = listed_stop_words(&name.text()?.to_lowercase());
    let (language, _) = known.ok_or_else(|| {
        let names = Language::ALL.map(Language::name).join(", ");
        unsupported(format_args!(
            "stems and stop words of the language {:.100}: choose one of {names}, or list stop words in `custom`",
            name.value.to_string()
        ))
    })?;
    Ok(language)
}

fn words_of_language<'a>(language: Language) -> Vec<&'a str> {
    let is_newer = |word: &str| {
        language == Language::English && NEWER_ENGLISH_WORDS.split(' ').any(|newer| newer == word)
    };
    let lists = listed_stop_words(language.name()).into_iter();
    let words = lists.flat_map(|(_, words)| words.iter().copied());
    words.filter(|word| !is_newer(word)).collect()
}

fn parse_stop_words<'a>(field: &Field<'a>) -> Result<Vec<&'a str>> {
    if field.value.is_string() {
        return parse_language(field).map(words_of_language);
    }
    let mut words = field.several("custom", Field::text)?;
    let languages = field.several("languages", parse_language)?;
    words.extend(languages.into_iter().flat_map(words_of_language));
    Ok(words)
}

/// Returns `None` for a stemmer that is turned off.
fn parse_stemmer(field: &Field<'_>) -> Result<Option<Language>> {
    match field.required("type")?.text()? {
        "snowball" => parse_language(&field.required("language")?).map(Some),
        "none" | "disabled" => Ok(None),
        _ => Err(field.expected("the `type` `snowball` with a `language`, or `none`")),
    }
}

/// Reads the options. `language` gives the stop words and the stemmer that the options leave open. Errors: `InvalidRequest`.
pub(super) fn parse_word_rules(
    params: &Field<'_>,
    language: Option<Language>,
) -> Result<WordRules> {
    let tokenizer = params.optional("tokenizer", |name| match name.text()? {
        name @ ("word" | "whitespace" | "prefix" | "multilingual") => Ok(name),
        _ => Err(name.expected("`word`, `whitespace`, `prefix` or `multilingual`")),
    })?;
    let is_multilingual = tokenizer == Some("multilingual");
    // Qdrant's multilingual tokenizer has only lower case.
    let keeps_case = params.optional("lowercase", Field::flag)? == Some(false) && !is_multilingual;
    let stop_words = params
        .optional("stopwords", parse_stop_words)?
        .or_else(|| language.map(words_of_language));
    let spelling = |word: &str| {
        if keeps_case {
            word.to_owned()
        } else {
            word.to_lowercase()
        }
    };
    Ok(WordRules {
        keeps_punctuation: tokenizer == Some("whitespace"),
        keeps_case,
        matches_prefixes: tokenizer == Some("prefix"),
        min_chars: params.optional("min_token_len", Field::count)?.unwrap_or(0),
        max_chars: params.optional("max_token_len", Field::count)?,
        stop_words: stop_words.into_iter().flatten().map(spelling).collect(),
        looks_inside: false,
        folds_to_ascii: params.optional("ascii_folding", Field::flag)? == Some(true),
        stemmer: params
            .optional("stemmer", parse_stemmer)?
            .unwrap_or(language),
        cuts_unspaced_scripts: is_multilingual,
        spans_elements: true,
    })
}

/// The test for the words of a text. Errors: `InvalidRequest` where Qdrant would find other points.
pub(super) fn words_test(op: TokenOp, text: &str, rules: WordRules) -> Result<JsonTest> {
    if rules.matches_prefixes && op == TokenOp::Sequence {
        return Err(unsupported(
            "`phrase` under the tokenizer `prefix`: use `text`",
        ));
    }
    Ok(JsonTest::Words(op, text.to_owned(), Box::new(rules)))
}
