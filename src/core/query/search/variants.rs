//! Variants of a word: the other ways in which documents write it, with accents, with punctuation, apart or together.
//!
//! Tokenizers keep these apart, so the search asks for all that occur. The caller finds out which do.

use super::numbers;
use crate::text::spellings::{self, PART_LETTERS_MIN, UNFINISHED_PART_LETTERS_MIN};
use crate::text::{
    QueryTokens, accented_forms, analyze_query, has_other_spelling, is_stop_word, is_unspaced,
    push_folded,
};
use crate::types::tokens::Derivation;
use crate::types::{Analysis, Language, Tokenizer};

/// Letters of the longest word that has variants.
const LETTERS_MAX: usize = 32;
/// Stored terms that are tried for one word, the shortest first.
const STORED_TERMS_MAX: usize = 24;
/// Punctuation that tokenizers keep between letters.
const INNER_PUNCTUATION: [char; 4] = ['\'', '.', '_', '\u{2019}'];
/// The weights of the variants of a word that occurs as typed. They are powers of two, so that many share a clause.
const WEIGHT_MAX: f64 = 0.5;
const WEIGHT_MIN: f64 = 1.0 / 64.0;

/// The share of a word's score that its written form gives, if the index has its stem too. A stop word gets no more.
pub(super) const WRITTEN_FORM_WEIGHT: f64 = 0.2;

/// A word of a search, in one full-text attribute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TypedWord {
    /// The word as typed.
    pub text: String,
    /// The attribute.
    pub attribute: String,
    /// The analyzed word, with a prefix if it is unfinished.
    pub terms: QueryTokens,
    /// The stem, if the index has that beside the word.
    pub stem: Option<QueryTokens>,
    /// The analysis that gives `terms`, and that of the attribute.
    analysis: Analysis,
    stored_analysis: Analysis,
    /// The runs of letters and digits, without accents.
    parts: Vec<String>,
    /// The parts joined, and the term of that.
    key: String,
    key_term: Option<Box<str>>,
    /// The beginning that both share, and its letters.
    head: String,
    head_letters: u64,
    /// The word written together with the one before it and the one after it.
    compounds: Vec<Compound>,
}

/// Two neighbouring words of a search, written together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Compound {
    pub(super) text: String,
    pub(super) is_prefix: bool,
}

/// A variant that documents have.
#[derive(Debug, Clone, PartialEq)]
pub struct Variant {
    /// The word that it stands for.
    pub word: TypedWord,
    /// A term, a prefix or a phrase.
    pub terms: QueryTokens,
    /// The factor on its score.
    pub weight: f64,
}

impl Variant {
    /// Whether it is a single term or an identifier that writes a word, given without the punctuation around it.
    pub fn spells(&self, word: &str) -> bool {
        let text = self
            .word
            .text
            .trim_matches(|letter: char| !letter.is_alphanumeric());
        let is_identifier = (self.terms.tokens.iter())
            .all(|(_, term)| Derivation::of(&**term) == Some(Derivation::Part));
        text == word && (!self.is_phrase() || is_identifier)
    }

    pub(super) fn is_phrase(&self) -> bool {
        n_terms(&self.terms) > 1
    }
}

impl TypedWord {
    /// Analyzes a word; `None` if it cannot have variants.
    pub(super) fn new(
        text: &str,
        is_prefix: bool,
        (attribute, stored_analysis): (&str, Analysis),
        compounds: &[Compound],
    ) -> Option<Self> {
        let analysis = stored_analysis.as_written();
        if analysis.tokenizer == Tokenizer::PreTokenizedArray
            || text.chars().count() > LETTERS_MAX
            || text.contains(is_unspaced)
        {
            return None;
        }
        let unstemmed = Analysis {
            stemming: false,
            remove_stopwords: false,
            ..analysis
        };
        let tokens = analyze_query(&unstemmed, &[text], false).tokens;
        let folded: Vec<String> = tokens.iter().map(|(_, token)| fold(token)).collect();
        let parts = folded.iter().flat_map(|token| split_parts(token));
        let parts: Vec<String> = parts.map(str::to_owned).collect();
        let key = parts.concat();
        let mut terms = analyze_query(&analysis, &[text], false);
        if is_prefix {
            terms.prefix = analyze_query(&analysis, &[text], true).prefix;
        }
        let key_term = only_term(&analysis, &key);
        let pairs = key.chars().zip(key_term.as_deref().unwrap_or(&key).chars());
        let head: String = pairs.take_while(|(a, b)| a == b).map(|(a, _)| a).collect();
        (!key.is_empty() && !terms.is_empty()).then(|| Self {
            text: text.to_owned(),
            attribute: attribute.to_owned(),
            key_term,
            head_letters: letter_bits(&head),
            head,
            compounds: compounds.to_vec(),
            terms,
            stem: (stored_analysis.has_both_forms())
                .then(|| analyze_query(&stored_analysis, &[text], false)),
            analysis,
            stored_analysis,
            parts,
            key,
        })
    }

    /// The factor on its rarity in the score of a row that has it as typed.
    pub fn weight(&self) -> f64 {
        match self.stem.is_some() && is_stop_word(&self.analysis, &self.text) {
            true => WRITTEN_FORM_WEIGHT,
            false => 1.0,
        }
    }

    /// Whether its variants stand in for a stem, so that it needs them in a search of any length.
    pub fn has_inflections(&self) -> bool {
        self.key.starts_with(spellings::is_devanagari)
    }

    fn is_prefix(&self) -> bool {
        self.terms.prefix.is_some()
    }

    /// The beginnings of the terms that write this word with accents or punctuation. Terms that hold it as a later part may begin
    /// with anything.
    pub fn dictionary_prefixes(&self) -> Vec<String> {
        let mut prefixes = Vec::new();
        let offsets = self
            .key
            .char_indices()
            .map(|(offset, letter)| (offset, Some(letter)));
        for (offset, letter) in offsets.chain([(self.key.len(), None)]) {
            let accented = letter.into_iter().flat_map(accented_forms);
            let punctuation = INNER_PUNCTUATION.into_iter().filter(|_| offset > 0);
            let head = &self.key[..offset];
            prefixes.extend(
                accented
                    .chain(punctuation)
                    .map(|next| format!("{head}{next}")),
            );
        }
        prefixes
    }

    /// The variants to look up: single terms, prefixes, and the parts of identifiers and formulas. `stored_terms` are those of the dictionary that pass [`may_write_any`].
    pub fn candidates(&self, stored_terms: &[Box<str>]) -> Vec<QueryTokens> {
        let mut candidates: Vec<QueryTokens> = Vec::new();
        let mut add = |candidate: Option<QueryTokens>| {
            let is_new = |terms: &QueryTokens| !self.covers(terms) && !candidates.contains(terms);
            let candidate = candidate.filter(is_new);
            candidates.extend(candidate);
            candidates.len()
        };
        for term in stored_terms {
            if add(self.as_variant(term)) == STORED_TERMS_MAX {
                break;
            }
        }
        // Without its point, `3.5` is another number.
        if self.parts.len() == 1 || self.key.contains(char::is_alphabetic) {
            add(self.analyzed(&self.key, self.is_prefix()));
        }
        if let [owner, ending] = &self.parts[..]
            && ending == "s"
        {
            add(self.analyzed(owner, false));
        }
        let has_decimal_point = self.analysis.language == Language::English;
        for spelling in numbers::other_spellings(&self.text, has_decimal_point) {
            add(Some(analyze_query(&self.analysis, &[&spelling], false))
                .filter(|terms| !terms.is_empty()));
        }
        for compound in &self.compounds {
            add(self.analyzed(&compound.text, compound.is_prefix));
        }
        if let [(_, term)] = &self.terms.tokens[..] {
            for spelling in spellings::other_spellings(term) {
                add(self.analyzed(&spelling, false));
                if self.is_prefix() {
                    add(self.analyzed(&spelling, true));
                }
            }
        }
        if !is_stop_word(&self.analysis, &self.text) {
            let (analysis, text) = (&self.stored_analysis, &self.text);
            let identifiers = spellings::in_identifiers(analysis, text, self.is_prefix());
            for terms in [identifiers, spellings::in_compounds(analysis, text)].concat() {
                add(Some(terms));
            }
        }
        candidates
    }

    /// The phrases that write this word apart. It is cut anywhere if `is_unknown`, and else only between letters and digits.
    pub fn splits(&self, is_unknown: bool) -> Vec<QueryTokens> {
        let phrase = |parts: &[&str]| analyze_query(&self.analysis, parts, self.is_prefix());
        let mut splits = Vec::new();
        if self.parts.len() > 1 && self.terms.tokens.len() == 1 && is_unknown {
            splits.push(phrase(&Vec::from_iter(
                self.parts.iter().map(String::as_str),
            )));
        }
        let ends_with_digit = |text: &str| text.ends_with(char::is_numeric);
        for (offset, letter) in self.key.char_indices().skip(1) {
            let (head, tail) = self.key.split_at(offset);
            let is_long = |half: &str| half.chars().nth(PART_LETTERS_MIN - 1).is_some();
            let is_within_letters = !ends_with_digit(head) && !letter.is_numeric();
            let may_split = ends_with_digit(head) != letter.is_numeric()
                || (is_unknown
                    && is_within_letters
                    && is_long(head)
                    && (is_long(tail) || self.is_prefix()));
            if may_split && self.parts.len() == 1 {
                splits.push(phrase(&[head, tail]));
            }
        }
        splits.retain(|split| n_terms(split) > 1);
        splits
    }

    /// Whether the word as typed already matches a single term or prefix.
    fn covers(&self, candidate: &QueryTokens) -> bool {
        let own_prefix = self.terms.prefix.as_ref().map(|(_, prefix)| &**prefix);
        let is_completion = |text: &str| own_prefix.is_some_and(|prefix| text.starts_with(prefix));
        match (&candidate.tokens[..], &candidate.prefix) {
            ([(_, term)], _) => {
                is_completion(term) || self.terms.tokens.iter().any(|(_, own)| own == term)
            }
            ([], Some((_, prefix))) => is_completion(prefix),
            _ => false,
        }
    }

    /// A text as one term or prefix; `None` if it is none, or several.
    fn analyzed(&self, text: &str, is_prefix: bool) -> Option<QueryTokens> {
        let terms = analyze_query(&self.analysis, &[text], is_prefix);
        (n_terms(&terms) == 1).then_some(terms)
    }

    /// The query for a stored term, if it writes this word or holds it as a part.
    fn as_variant(&self, term: &str) -> Option<QueryTokens> {
        let folded = fold(term);
        if !self.may_be_in(&folded, letter_bits(&folded)) {
            return None;
        }
        if self.is_prefix()
            && let Some(prefix) = beginning_that_spells(term, &self.key)
        {
            return Some(QueryTokens {
                tokens: Vec::new(),
                prefix: Some((0, prefix.into())),
            });
        }
        let is_word = |part: &str| {
            part == self.key
                || self.key_term.as_deref() == Some(part)
                || (self.analysis.stemming
                    && self.key_term.is_some()
                    && only_term(&self.analysis, part) == self.key_term)
        };
        let n_letters = self.key.chars().count();
        let holds_word = |part: &str| {
            (n_letters >= PART_LETTERS_MIN && is_word(part))
                || (n_letters >= UNFINISHED_PART_LETTERS_MIN
                    && self.is_prefix()
                    && part.starts_with(&self.key))
        };
        let has_indexed_parts = self.analysis.tokenizer == Tokenizer::MultilingualV2;
        (is_word(&split_parts(&folded).collect::<String>())
            || (!has_indexed_parts && split_parts(&folded).any(holds_word))
            || self.ends_stem(&folded))
        .then(|| QueryTokens::of([term.into()]))
    }

    /// Whether a folded term is the stem of one that ends with this word: `ann.lee` is stored as `ann.le`, but `lee` as it is.
    fn ends_stem(&self, folded_term: &str) -> bool {
        if !self.analysis.stemming {
            return false;
        }
        let head = folded_term.trim_end_matches(char::is_alphanumeric);
        let ending = &folded_term[head.len()..];
        !head.is_empty()
            && !ending.is_empty()
            && self.key.len() >= PART_LETTERS_MIN
            && self.key.starts_with(ending)
            && only_term(&self.analysis, &format!("{head}{}", self.key)).as_deref()
                == Some(folded_term)
    }

    /// A quick test that every term of a variant passes, once it is folded.
    fn may_be_in(&self, folded_term: &str, term_letters: u64) -> bool {
        let has_head = || {
            let mut letters = folded_term
                .chars()
                .filter(|letter| letter.is_alphanumeric());
            self.head
                .chars()
                .all(|letter| letters.next() == Some(letter))
                || split_parts(folded_term).any(|part| part.starts_with(&self.head))
        };
        (self.head_letters & !term_letters == 0 && has_head()) || self.ends_stem(folded_term)
    }
}

/// Whether a stored term may be a variant of one of the words.
pub fn may_write_any(words: &[TypedWord], term: &str) -> bool {
    let is_in_any = |folded_term: &str| {
        let letters = letter_bits(folded_term);
        words
            .iter()
            .any(|word| word.may_be_in(folded_term, letters))
    };
    match term.is_ascii() {
        true => is_in_any(term) && has_other_spelling(term),
        false => has_other_spelling(term) && is_in_any(&fold(term)),
    }
}

/// The factor on the score of a variant, given the documents that have it, that have the word as typed, and that have any text. A
/// rare variant must not outweigh the word.
pub fn variant_weight(n_with_variant: u64, n_with_word: u64, n_texts: u64) -> f64 {
    let weight = WEIGHT_MAX * rarity(n_with_word, n_texts) / rarity(n_with_variant, n_texts);
    weight.log2().floor().exp2().clamp(WEIGHT_MIN, WEIGHT_MAX)
}

/// The inverse document frequency of BM25.
pub fn rarity(n_with_term: u64, n_texts: u64) -> f64 {
    ((n_texts as f64 + 1.0) / (n_with_term as f64 + 0.5)).ln()
}

/// The letters of a text as a set of bits, some of which stand for several.
pub(super) fn letter_bits(text: &str) -> u64 {
    text.chars()
        .fold(0, |bits, letter| bits | 1 << (u32::from(letter) % 64))
}

fn n_terms(query: &QueryTokens) -> usize {
    query.tokens.len() + usize::from(query.prefix.is_some())
}

pub(super) fn fold(term: &str) -> String {
    let mut folded = String::with_capacity(term.len());
    term.chars()
        .for_each(|letter| push_folded(letter, &mut folded));
    folded
}

fn split_parts(term: &str) -> impl Iterator<Item = &str> {
    let parts = term.split(|letter: char| !letter.is_alphanumeric());
    parts.filter(|part| !part.is_empty())
}

/// The shortest beginning of a term whose letters spell `key`.
fn beginning_that_spells<'a>(term: &'a str, key: &str) -> Option<&'a str> {
    let mut letters = String::new();
    for (offset, letter) in term
        .char_indices()
        .filter(|(_, letter)| letter.is_alphanumeric())
    {
        push_folded(letter, &mut letters);
        if letters.len() >= key.len() {
            return letters
                .starts_with(key)
                .then(|| &term[..offset + letter.len_utf8()]);
        }
    }
    None
}

fn only_term(analysis: &Analysis, text: &str) -> Option<Box<str>> {
    let tokens = analyze_query(analysis, &[text], false).tokens;
    <[_; 1]>::try_from(tokens).ok().map(|[(_, term)]| term)
}
