//! Tokenization of full-text queries.

use super::analyzer::Analyzer;
use super::char_filter::is_unspaced;
use crate::types::document::RawValue;
use crate::types::tokens::QueryTokens;
use crate::types::{Analysis, Tokenizer, limits};

/// The reason an operand is not a valid text query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TextQueryError {
    /// Wrong type; holds the expected one.
    Type(&'static str),
    /// Longer than [`limits::TEXT_QUERY_CHARS_MAX`]; holds the length in characters.
    Length(usize),
}

/// Tokenizes an operand: a string or a list of strings. Errors: wrong type or too long.
pub fn parse(
    analysis: &Analysis,
    value: &RawValue,
    last_as_prefix: bool,
) -> Result<QueryTokens, TextQueryError> {
    let expected_type = match analysis.tokenizer {
        Tokenizer::PreTokenizedArray => "[]string",
        _ => "string",
    };
    let has_valid_type = expected_type == "string" || !matches!(value, RawValue::String(_));
    let texts = as_strings(value).filter(|_| has_valid_type);
    let texts = texts.ok_or(TextQueryError::Type(expected_type))?;
    let length = texts.iter().map(|text| text.chars().count()).sum();
    if length <= limits::TEXT_QUERY_CHARS_MAX {
        Ok(analyze_query(analysis, &texts, last_as_prefix))
    } else {
        Err(TextQueryError::Length(length))
    }
}

fn as_strings(value: &RawValue) -> Option<Vec<&str>> {
    match value {
        RawValue::Array(values) => values.iter().map(as_string).collect(),
        value => Some(vec![as_string(value)?]),
    }
}

fn as_string(value: &RawValue) -> Option<&str> {
    match value {
        RawValue::String(text) => Some(text),
        _ => None,
    }
}

/// Tokenizes query strings with the analysis used for indexing.
///
/// With `last_as_prefix`, the last word skips stemming and stop word removal; only case and diacritics are folded.
pub fn analyze_query(analysis: &Analysis, texts: &[&str], last_as_prefix: bool) -> QueryTokens {
    let tokenize = |analysis: &Analysis| {
        let mut analyzer = Analyzer::for_query(analysis);
        let mut tokens: Vec<(usize, Box<str>)> = Vec::new();
        let mut base = 0;
        for text in texts {
            let mut next_position = base;
            analyzer.each(text, |token| {
                next_position = next_position.max(base + token.position + token.position_length);
                tokens.push((base + token.position, token.text.into()));
                true
            });
            // An element of a pre-tokenized list takes a position even if it yields no token.
            base = next_position
                .max(base + usize::from(analysis.tokenizer == Tokenizer::PreTokenizedArray));
        }
        tokens
    };
    let mut tokens = tokenize(analysis);
    let mut prefix = None;
    if last_as_prefix {
        let plain_analysis = Analysis {
            stemming: false,
            remove_stopwords: false,
            ..*analysis
        };
        // N-grams of a script without spaces already match inside longer words and need no prefix search.
        let is_gram = |(_, token): &(usize, Box<str>)| {
            analysis.tokenizer.is_multilingual() && token.chars().next().is_some_and(is_unspaced)
        };
        prefix = tokenize(&plain_analysis)
            .pop()
            .filter(|last| !is_gram(last));
        if let Some((position, _)) = &prefix {
            tokens.retain(|(other, _)| other != position);
        }
    }
    let first_position = tokens.iter().chain(&prefix).map(|(position, _)| *position);
    let first_position = first_position.min().unwrap_or(0);
    let rebase_position = |(position, token)| (position - first_position, token);
    QueryTokens {
        tokens: tokens.into_iter().map(rebase_position).collect(),
        prefix: prefix.map(rebase_position),
    }
}
