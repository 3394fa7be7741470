//! The plain spelling of Latin letters, for finding words whose accents were left out.

use std::sync::LazyLock;

use super::analyzer::Analyzer;
use crate::types::tokens::Derivation;
use crate::types::{Analysis, Tokenizer};

/// Latin letters with accents, ascending, each with its ASCII spelling.
static ACCENTED_LETTERS: LazyLock<Vec<(char, Box<str>)>> = LazyLock::new(|| {
    let mut analyzer = Analyzer::new(&Analysis {
        tokenizer: Tokenizer::WordV4,
        case_sensitive: true,
        ascii_folding: true,
        ..Analysis::default()
    });
    let mut letters = Vec::new();
    for letter in ('\u{c0}'..='\u{24f}').chain('\u{1e00}'..='\u{1eff}') {
        analyzer.each_token(&letter.to_string(), &mut |plain| {
            if plain.bytes().all(|byte| byte.is_ascii_alphabetic()) {
                letters.push((letter, plain.into()));
            }
        });
    }
    letters
});

/// Appends a character without its accent. A combining accent appends nothing.
pub fn push_folded(character: char, text: &mut String) {
    if character.is_ascii() {
        return text.push(character);
    }
    match ACCENTED_LETTERS.binary_search_by_key(&character, |(letter, _)| *letter) {
        Ok(position) => text.push_str(&ACCENTED_LETTERS[position].1),
        Err(_) if matches!(character, '\u{300}'..='\u{36f}') => {}
        Err(_) => text.push(character),
    }
}

/// The accented letters whose plain spelling begins with `letter`.
pub fn accented_forms(letter: char) -> impl Iterator<Item = char> {
    let letters = ACCENTED_LETTERS.iter();
    letters.filter_map(move |(accented, plain)| plain.starts_with(letter).then_some(*accented))
}

/// Whether a term may be typed in another way: it has Latin accents, or punctuation between letters.
pub fn has_other_spelling(term: &str) -> bool {
    let is_marked = |character: char| {
        !character.is_alphanumeric()
            || matches!(character, '\u{c0}'..='\u{24f}' | '\u{1e00}'..='\u{1eff}')
    };
    term.contains(is_marked) && term.contains(char::is_alphabetic) && Derivation::of(term).is_none()
}
