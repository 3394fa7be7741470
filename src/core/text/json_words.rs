//! The words of a text in a JSON value, under the [`WordRules`] of a filter.

use rust_stemmers::{Algorithm, Stemmer};

use super::char_filter::is_unspaced;
use super::folding::fold_to_ascii;
use super::grams::{Grams, each_gram};
use crate::error::cancellation::checkpoint;
use crate::types::Language;
use crate::types::filter::WordRules;

/// The purpose for which a text is cut into words.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TextUse {
    /// A stored text, in which words are looked up.
    Stored,
    /// The words that are looked up.
    Query,
    /// Either side of the comparison with a phrase.
    Phrase,
}

/// Returns the words in the order of the text.
pub fn json_words(text: &str, rules: &WordRules, text_use: TextUse) -> Vec<String> {
    let is_cut = |letter: char| rules.cuts_unspaced_scripts && is_unspaced(letter);
    let is_gap = |letter: char| {
        if rules.keeps_punctuation {
            letter.is_whitespace()
        } else {
            !letter.is_alphanumeric()
        }
    };
    let grams = match text_use {
        TextUse::Stored => Grams::LettersAndPairs,
        TextUse::Query => Grams::Pairs,
        TextUse::Phrase => Grams::Letters,
    };
    let stemmer = rules.stemmer.map(algorithm).map(Stemmer::create);
    let mut words = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        let (spaced, from_run) = rest.split_at(rest.find(is_cut).unwrap_or(rest.len()));
        let pieces = spaced.split(is_gap).filter(|piece| !piece.is_empty());
        words.extend(pieces.filter_map(|piece| word(piece, rules, stemmer.as_ref(), text_use)));
        let run_end = from_run.find(|letter| !is_cut(letter));
        let (run, after_run) = from_run.split_at(run_end.unwrap_or(from_run.len()));
        if !run.is_empty() {
            each_gram(run, grams, |gram| {
                words.push(run[gram.range].to_owned());
                true
            });
        }
        rest = after_run;
    }
    words
}

fn word(
    piece: &str,
    rules: &WordRules,
    stemmer: Option<&Stemmer>,
    text_use: TextUse,
) -> Option<String> {
    checkpoint();
    let mut word = if rules.folds_to_ascii {
        fold_to_ascii(piece)
    } else if rules.cuts_unspaced_scripts {
        // Qdrant's multilingual tokenizer drops accents, but keeps this letter.
        Vec::from_iter(piece.split('ß').map(fold_to_ascii)).join("ß")
    } else {
        piece.to_owned()
    };
    if !rules.keeps_case {
        word = word.to_lowercase();
    }
    let is_prefix = rules.matches_prefixes && text_use == TextUse::Query;
    if !is_prefix && rules.stop_words.contains(&word) {
        return None;
    }
    if let Some(stemmer) = stemmer {
        word = stemmer.stem(&word).into_owned();
    }
    let n_chars = word.chars().count();
    let max_chars = rules.max_chars.unwrap_or(usize::MAX);
    if n_chars < rules.min_chars {
        return None;
    }
    if is_prefix {
        return Some(word.chars().take(max_chars).collect());
    }
    (rules.matches_prefixes || n_chars <= max_chars).then_some(word)
}

fn algorithm(language: Language) -> Algorithm {
    match language {
        Language::Arabic => Algorithm::Arabic,
        Language::Danish => Algorithm::Danish,
        Language::Dutch => Algorithm::Dutch,
        Language::English => Algorithm::English,
        Language::Finnish => Algorithm::Finnish,
        Language::French => Algorithm::French,
        Language::German => Algorithm::German,
        Language::Greek => Algorithm::Greek,
        Language::Hungarian => Algorithm::Hungarian,
        Language::Italian => Algorithm::Italian,
        Language::Norwegian => Algorithm::Norwegian,
        Language::Portuguese => Algorithm::Portuguese,
        Language::Romanian => Algorithm::Romanian,
        Language::Russian => Algorithm::Russian,
        Language::Spanish => Algorithm::Spanish,
        Language::Swedish => Algorithm::Swedish,
        Language::Tamil => Algorithm::Tamil,
        Language::Turkish => Algorithm::Turkish,
    }
}
