//! The terms that `multilingual_v2` indexes beside a word as it is written: its stem, the parts of an identifier, and its ending.

use super::analyzer::{Analyzer, Token};
use super::char_filter::is_unspaced;
use crate::types::tokens::Derivation;
use crate::types::{Analysis, Language};

/// Letters of the shortest word that is looked for in compounds, and of the shortest compound.
pub(super) const COMPOUND_PART_LETTERS_MIN: usize = 4;
const COMPOUND_LETTERS_MIN: usize = COMPOUND_PART_LETTERS_MIN + 3;
/// Bytes of the shortest part of an identifier that is indexed.
const PART_BYTES_MIN: usize = 2;

/// Adds the derived terms to the words of a document.
pub(super) struct Deriver {
    analysis: Analysis,
    /// Created on first use, since many texts need none.
    normalizer: Option<Box<Analyzer>>,
    term: String,
    parts: Vec<String>,
}

impl Deriver {
    pub(super) fn new(analysis: &Analysis) -> Self {
        Self {
            analysis: *analysis,
            normalizer: None,
            term: String::new(),
            parts: Vec::new(),
        }
    }

    /// Calls `visit` with the terms that derive from a token of `text`, at its position. Returns false once `visit` does.
    pub(super) fn each(
        &mut self,
        text: &str,
        token: &Token<'_>,
        visit: &mut dyn FnMut(Token<'_>) -> bool,
    ) -> bool {
        let Analysis {
            stemming, language, ..
        } = self.analysis;
        let written = text.get(token.range.clone()).unwrap_or(token.text);
        let has_parts = may_have_parts(written);
        if !(stemming || has_parts || forms_compounds(language))
            || token.text.starts_with(is_unspaced)
        {
            return true;
        }
        let mut emit = |text: &str| {
            visit(Token {
                text,
                ..token.clone()
            })
        };
        let mut term = std::mem::take(&mut self.term);
        Derivation::Stem.begin(&mut term);
        if !stemming || !self.normalize(written, &mut term) {
            term.push_str(token.text);
        }
        let stem = &term[1..];
        let is_long = || token.text.chars().count() >= COMPOUND_LETTERS_MIN;
        let mut should_continue = (!stemming || emit(&term))
            && (!(forms_compounds(language) && is_long()) || emit(&ending_term(stem)));
        self.parts.clear();
        for part in identifier_parts(if has_parts { written } else { "" }) {
            Derivation::Part.begin(&mut term);
            if should_continue && self.normalize(part, &mut term) && !self.parts.contains(&term) {
                should_continue = emit(&term);
                self.parts.push(term.clone());
            }
        }
        self.term = term;
        should_continue
    }

    /// Appends a word as a query would have it, without a mark. Returns false, and appends nothing, unless it is one term.
    fn normalize(&mut self, word: &str, term: &mut String) -> bool {
        let normalizer = (self.normalizer)
            .get_or_insert_with(|| Box::new(Analyzer::without_marks(&self.analysis)));
        let (start, mut n_terms) = (term.len(), 0);
        normalizer.each_word(word, |token| {
            term.push_str(token.text);
            n_terms += 1;
            true
        });
        if n_terms != 1 {
            term.truncate(start);
        }
        n_terms == 1
    }
}

/// Whether a language writes compounds as one word.
pub(super) fn forms_compounds(language: Language) -> bool {
    use Language::{Danish, Dutch, Finnish, German, Hungarian, Norwegian, Swedish};
    matches!(
        language,
        Danish | Dutch | Finnish | German | Hungarian | Norwegian | Swedish
    )
}

/// A word backwards, so that a prefix of it finds the compounds with the same last part.
pub(super) fn ending_term(word: &str) -> String {
    let mut term = String::with_capacity(word.len() + 1);
    Derivation::Ending.begin(&mut term);
    term.extend(word.chars().rev());
    term
}

fn is_separator(character: char) -> bool {
    character.is_ascii_punctuation() || character == '\u{2019}'
}

/// A quick test that every identifier passes.
fn may_have_parts(word: &str) -> bool {
    let is_boundary = |character: char| is_separator(character) || character.is_uppercase();
    word.starts_with(is_separator) || word.chars().skip(1).any(is_boundary)
}

/// The parts of a word between its punctuation and its changes of case, as in `np.load_HTTPResponse`. Empty if it has only itself, or
/// no letter.
pub(super) fn identifier_parts(word: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    for run in word.split(is_separator) {
        let (mut start, mut previous) = (0, None::<char>);
        for (offset, letter) in run.char_indices() {
            // The last capital of `HTTPResponse` begins a word, but not that of `URLs`.
            let later_letters = run[offset..].chars().skip(1).take(2);
            let begins_word = || later_letters.filter(|next| next.is_lowercase()).count() == 2;
            if letter.is_uppercase()
                && previous.is_some_and(|previous| previous.is_lowercase() || begins_word())
            {
                parts.push(&run[start..offset]);
                start = offset;
            }
            previous = Some(letter);
        }
        parts.push(&run[start..]);
    }
    if parts.len() < 2 || !word.contains(char::is_alphabetic) {
        return Vec::new();
    }
    parts.retain(|part| part.len() >= PART_BYTES_MIN);
    parts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::text::analyze_query;
    use crate::types::Tokenizer;

    fn analysis(language: Language, stemming: bool) -> Analysis {
        Analysis {
            tokenizer: Tokenizer::MultilingualV2,
            language,
            stemming,
            ..Analysis::default()
        }
    }

    fn terms(analysis: &Analysis, text: &str) -> Vec<String> {
        let mut terms = Vec::new();
        Analyzer::new(analysis).each_token(text, &mut |term| terms.push(term.to_owned()));
        terms
    }

    #[test]
    fn identifiers_are_cut_at_punctuation_and_changes_of_case() {
        for (word, expected) in [
            ("getUserById", "get User By Id"),
            ("HTTPResponseParser", "HTTP Response Parser"),
            ("np.linalg.norm", "np linalg norm"),
            ("__init__", "init"),
            ("utf8Decoder", "utf8 Decoder"),
            ("women's", "women"),
            ("URLs", ""),
            ("E4021", ""),
            ("3.141", ""),
            ("Köln", ""),
        ] {
            assert_eq!(identifier_parts(word).join(" "), expected, "{word}");
        }
    }

    /// Stored indexes have these terms.
    #[test]
    fn word_is_indexed_as_written_and_with_its_marked_stem_ending_and_parts() {
        assert_eq!(
            terms(&analysis(Language::English, true), "Running getUsers 東京"),
            [
                "running",
                "\u{1}run",
                "getusers",
                "\u{1}getus",
                "\u{2}get",
                "\u{2}user",
                "东",
                "东京",
                "京"
            ]
        );
        assert_eq!(
            terms(&analysis(Language::German, false), "Das Rathaus"),
            ["das", "rathaus", "\u{3}suahtar"]
        );
    }

    #[test]
    fn every_term_of_a_query_is_among_those_of_the_same_text_in_a_document() {
        let text = "l'Été İstanbul'da Straßen والكتاب الشجرة ΚΌΣΜΟΥ книгами don’t fooBars ｆｉｌｅｓ りんご";
        for language in Language::ALL {
            for (stemming, ascii_folding) in [(true, false), (true, true), (false, false)] {
                let analysis = Analysis {
                    ascii_folding,
                    ..analysis(language, stemming)
                };
                let stored = terms(&analysis, text);
                for asked in [analysis, analysis.as_written()] {
                    for (_, term) in analyze_query(&asked, &[text], false).tokens {
                        assert!(stored.contains(&term.to_string()), "{asked:?}: {term:?}");
                    }
                }
            }
        }
    }
}
