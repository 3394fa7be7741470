//! The terms under which documents may have a typed word, other than itself and its stem.

use super::analyzer::Analyzer;
use super::derived::{COMPOUND_PART_LETTERS_MIN, ending_term, forms_compounds, identifier_parts};
use crate::types::tokens::{Derivation, QueryTokens};
use crate::types::{Analysis, Tokenizer};

/// Letters from which a word is looked for as a part of an identifier.
pub const PART_LETTERS_MIN: usize = 2;
/// Like `PART_LETTERS_MIN`, for an unfinished word.
pub const UNFINISHED_PART_LETTERS_MIN: usize = 3;
/// Letters from which a stem is looked for at the start of compounds. A shorter one begins too many other words, as that of `Daten`.
const BEGINNING_STEM_LETTERS_MIN: usize = 5;
/// Letters that a word must keep without its attached words, or as a stem.
const BASE_LETTERS_MIN: usize = 3;
const UMLAUTS: [(&str, &str); 3] = [("ä", "ae"), ("ö", "oe"), ("ü", "ue")];
/// The articles, conjunctions and prepositions that a script attaches to the next word.
const ARABIC_PROCLITICS: &[&str] = &[
    "", "ال", "و", "ب", "ل", "ف", "ك", "وال", "بال", "لل", "فال", "كال",
];
const HEBREW_PROCLITICS: &[&str] = &[
    "", "ה", "ו", "ב", "ל", "מ", "כ", "ש", "וה", "וב", "ול", "ומ", "מה", "שה", "שב", "של", "כש",
];

/// The inflectional endings of Hindi, after Ramanathan and Rao (2003), "A Lightweight Stemmer for Hindi".
const HINDI_ENDINGS: &str = "ो े ू ु ी ि ा कर ाओ िए ाई ाए ने नी ना ते ीं ती ता ां ों ें ाकर ाइए ाईं ाया ेगी ेगा ोगी ोगे ाने ाना ाते ाती ाता \
    तीं ाओं ाएं ुओं ुएं ुआं ाएगी ाएगा ाओगी ाओगे एंगी ेंगी एंगे ेंगे ूंगी ूंगा ातीं नाओं नाएं ताओं ताएं ियों ियां ाएंगी ाएंगे ाऊंगी ाऊंगा ाइयों ाइयां";
/// Characters of the shortest Hindi stem. The postpositions share their one letter with many verbs.
const HINDI_STEM_LETTERS_MIN: usize = 2;

/// Whether a character is of the script of Hindi.
pub fn is_devanagari(character: char) -> bool {
    matches!(character, '\u{900}'..='\u{97f}')
}

/// The other words that have the stem of a Hindi word.
fn hindi_inflections(word: &str) -> Vec<String> {
    fn stem(word: &str) -> &str {
        let stems = HINDI_ENDINGS
            .split(' ')
            .filter_map(|ending| word.strip_suffix(ending));
        let stems = stems.filter(|stem| stem.chars().count() >= HINDI_STEM_LETTERS_MIN);
        stems.min_by_key(|stem| stem.len()).unwrap_or(word)
    }
    let own_stem = stem(word);
    let endings = HINDI_ENDINGS.split(' ').chain([""]);
    let words = endings.map(|ending| format!("{own_stem}{ending}"));
    words
        .filter(|other| other != word && stem(other) == own_stem)
        .collect()
}

/// The spellings of an analyzed word with its umlauts written out or restored, with other words attached to it, or with other endings.
pub fn other_spellings(word: &str) -> Vec<String> {
    if word.starts_with(is_devanagari) {
        return hindi_inflections(word);
    }
    let proclitics = match word.chars().next() {
        Some('\u{5d0}'..='\u{5ea}') => HEBREW_PROCLITICS,
        Some('\u{621}'..='\u{64a}') => ARABIC_PROCLITICS,
        _ => &[],
    };
    let bases = proclitics
        .iter()
        .filter_map(|proclitic| word.strip_prefix(proclitic))
        .filter(|base| base.chars().count() >= BASE_LETTERS_MIN);
    let attach = |base| (proclitics.iter()).map(move |proclitic| format!("{proclitic}{base}"));
    let mut spellings: Vec<String> = bases.flat_map(attach).collect();
    let (mut written_out, mut restored) = (word.to_owned(), word.to_owned());
    for (umlaut, pair) in UMLAUTS {
        written_out = written_out.replace(umlaut, pair);
        restored = restored.replace(pair, umlaut);
    }
    spellings.extend([written_out, restored]);
    spellings.retain(|spelling| spelling != word);
    spellings
}

/// The queries for the identifiers that hold a word, or all parts of it. Empty unless the analysis indexes parts.
pub fn in_identifiers(analysis: &Analysis, word: &str, is_prefix: bool) -> Vec<QueryTokens> {
    let word = word.trim_matches(|character: char| !character.is_alphanumeric());
    let mut queries = Vec::new();
    if analysis.tokenizer != Tokenizer::MultilingualV2 || word.chars().count() < PART_LETTERS_MIN {
        return queries;
    }
    let parts = Some(identifier_parts(word)).filter(|parts| parts.len() > 1);
    let parts = parts.unwrap_or_else(|| vec![word]);
    let part_term = |analysis: &Analysis, part: &str| {
        let term = Derivation::Part.term(&unmarked_term(analysis, part)?);
        // All parts of an identifier have its position.
        Some((0, term.into()))
    };
    let tokens = parts.iter().map(|part| part_term(analysis, part));
    queries.extend(tokens.collect::<Option<_>>().map(|tokens| QueryTokens {
        tokens,
        prefix: None,
    }));
    if is_prefix && parts.len() == 1 && word.chars().count() >= UNFINISHED_PART_LETTERS_MIN {
        queries.extend(part_term(&analysis.as_written(), word).map(|(_, term)| prefix_query(term)));
    }
    queries
}

/// The queries for the compounds that begin or end with a word. Empty unless the analysis indexes endings.
pub fn in_compounds(analysis: &Analysis, word: &str) -> Vec<QueryTokens> {
    if analysis.tokenizer != Tokenizer::MultilingualV2 || !forms_compounds(analysis.language) {
        return Vec::new();
    }
    let letters = |term: &String| term.chars().count();
    let written = unmarked_term(&analysis.as_written(), word)
        .filter(|written| letters(written) >= COMPOUND_PART_LETTERS_MIN);
    let stem = unmarked_term(analysis, word).filter(|stem| letters(stem) >= BASE_LETTERS_MIN);
    let Some((written, stem)) = written.zip(stem) else {
        return Vec::new();
    };
    let ending = ending_term(&stem);
    let beginning = match analysis.stemming && letters(&stem) >= BEGINNING_STEM_LETTERS_MIN {
        true => Derivation::Stem.term(&stem),
        false => written,
    };
    vec![prefix_query(beginning.into()), prefix_query(ending.into())]
}

fn prefix_query(prefix: Box<str>) -> QueryTokens {
    QueryTokens {
        tokens: Vec::new(),
        prefix: Some((0, prefix)),
    }
}

fn unmarked_term(analysis: &Analysis, word: &str) -> Option<String> {
    let mut terms = Vec::new();
    Analyzer::without_marks(analysis).each_token(word, &mut |term| terms.push(term.to_owned()));
    <[_; 1]>::try_from(terms).ok().map(|[term]| term)
}
