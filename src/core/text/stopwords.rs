//! Stop words: the lists of NLTK, from the `stop-words` crate.
//!
//! In the languages for which `alyze` has none, they decide what is indexed, so the crate's version is exact, and a test holds their checksums.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use super::char_filter::CharFilter;
use crate::types::{Analysis, Language};

/// The words of the Arabic list that count. After its function words, it goes on with months, currencies, numbers and other words that
/// people search for.
const ARABIC_WORDS: usize = 248;

/// Each list in folded form, without and with stemming, which keeps some Arabic letters apart.
static FOLDED_LISTS: [[OnceLock<BTreeSet<String>>; 2]; Language::ALL.len()] =
    [const { [const { OnceLock::new() }; 2] }; Language::ALL.len()];

/// A list of stop words. Each has one spelling there, so words are compared in folded form, whatever the tokenizer.
#[derive(Debug)]
pub(super) struct Stopwords {
    words: &'static BTreeSet<String>,
    filter: CharFilter,
}

impl Stopwords {
    /// The list of an analysis' language.
    pub(super) fn of(analysis: &Analysis) -> Self {
        let folded_lists = &FOLDED_LISTS[analysis.language as usize];
        let n_words = match analysis.language {
            Language::Arabic => ARABIC_WORDS,
            _ => usize::MAX,
        };
        let mut filter = CharFilter::new(&Analysis {
            language: analysis.language,
            stemming: analysis.stemming,
            ..Analysis::default()
        });
        let words = folded_lists[usize::from(analysis.stemming)].get_or_init(|| {
            let words = stop_words::get(code(analysis.language))
                .iter()
                .take(n_words);
            words.map(|word| fold(&mut filter, word)).collect()
        });
        Self { words, filter }
    }

    /// Whether a word, as it stands in a text, is a stop word.
    pub(super) fn contains(&mut self, word: &str) -> bool {
        self.words.contains(&fold(&mut self.filter, word))
    }
}

/// Whether a typed word says little in the language of an analysis.
pub fn is_stop_word(analysis: &Analysis, word: &str) -> bool {
    let word = word.trim_matches(|character: char| !character.is_alphanumeric());
    Stopwords::of(analysis).contains(word)
}

/// The whole list of the language with this name or code, as it is spelled there.
pub fn listed_stop_words(name: &str) -> Option<(Language, &'static [&'static str])> {
    let language = Language::ALL
        .into_iter()
        .find(|language| [language.name(), code(*language)].contains(&name))?;
    Some((language, stop_words::get(code(language))))
}

fn code(language: Language) -> &'static str {
    match language {
        Language::Arabic => "ar",
        Language::Danish => "da",
        Language::Dutch => "nl",
        Language::English => "en",
        Language::Finnish => "fi",
        Language::French => "fr",
        Language::German => "de",
        Language::Greek => "el",
        Language::Hungarian => "hu",
        Language::Italian => "it",
        Language::Norwegian => "no",
        Language::Portuguese => "pt",
        Language::Romanian => "ro",
        Language::Russian => "ru",
        Language::Spanish => "es",
        Language::Swedish => "sv",
        Language::Tamil => "ta",
        Language::Turkish => "tr",
    }
}

fn fold(filter: &mut CharFilter, word: &str) -> String {
    filter.read(word);
    filter.text().to_lowercase()
}

#[cfg(test)]
mod tests {

    #[test]
    fn lists_are_those_that_stored_indexes_were_built_with() {
        let checksums = ["ar", "el", "ro", "ta", "tr"]
            .map(|code| crc32c::crc32c(stop_words::get(code).join(" ").as_bytes()));
        assert_eq!(
            checksums,
            [
                0x2b80_617a,
                0xc90d_abd3,
                0x0da3_d4e7,
                0x60c9_0bca,
                0xd925_6cdd
            ]
        );
    }
}
