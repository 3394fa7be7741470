//! The plain spelling of Latin letters, for finding words whose accents were left out.

use std::sync::LazyLock;

use super::analyzer::Analyzer;
use crate::types::tokens::Derivation;
use crate::types::{Analysis, Tokenizer};

/// Latin letters with accents, ascending, each with its ASCII spelling.
static ACCENTED_LETTERS: LazyLock<Vec<(char, Box<str>)>> = LazyLock::new(|| {
    let mut letters = ascii_spellings(('\u{c0}'..='\u{24f}').chain('\u{1e00}'..='\u{1eff}'));
    letters.retain(|(_, plain)| plain.bytes().all(|byte| byte.is_ascii_alphabetic()));
    letters
});

/// All letters and digits that have an ASCII spelling, ascending: also ligatures, and phonetic, circled and wide forms.
static FOLDED_CHARACTERS: LazyLock<Vec<(char, Box<str>)>> = LazyLock::new(|| {
    let blocks = [
        '\u{80}'..='\u{2af}',
        '\u{1d00}'..='\u{2c7f}',
        '\u{a720}'..='\u{a7ff}',
        '\u{fb00}'..='\u{fb06}',
        '\u{ff00}'..='\u{ff5e}',
    ];
    ascii_spellings(blocks.into_iter().flatten())
});

fn ascii_spellings(characters: impl Iterator<Item = char>) -> Vec<(char, Box<str>)> {
    let mut analyzer = Analyzer::new(&Analysis {
        tokenizer: Tokenizer::WordV4,
        case_sensitive: true,
        ascii_folding: true,
        ..Analysis::default()
    });
    let mut spellings = Vec::new();
    for character in characters {
        analyzer.each_token(&character.to_string(), &mut |plain| {
            if plain.is_ascii() {
                spellings.push((character, plain.into()));
            }
        });
    }
    spellings
}

/// Replaces each character that has an ASCII spelling, as the option `ascii_folding` does.
pub(super) fn fold_to_ascii(word: &str) -> String {
    let mut folded = String::with_capacity(word.len());
    for character in word.chars() {
        match FOLDED_CHARACTERS.binary_search_by_key(&character, |(known, _)| *known) {
            Ok(position) => folded.push_str(&FOLDED_CHARACTERS[position].1),
            Err(_) => folded.push(character),
        }
    }
    folded
}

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
