//! Stop words of the languages for which `alyze` has none: the lists of NLTK, from the `stop-words` crate.
//!
//! The lists decide what is indexed, so the crate's version is exact, and a test holds their checksums.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use super::char_filter::CharFilter;
use crate::types::{Analysis, Language};

/// The languages, with their codes and the words of each list that count. After its function words, the Arabic list goes on with
/// months, currencies, numbers and other words that people search for.
const LISTS: [(Language, &str, usize); 5] = [
    (Language::Arabic, "ar", 248),
    (Language::Greek, "el", usize::MAX),
    (Language::Romanian, "ro", usize::MAX),
    (Language::Tamil, "ta", usize::MAX),
    (Language::Turkish, "tr", usize::MAX),
];

/// Each list in folded form, without and with stemming, which keeps some Arabic letters apart.
static FOLDED_LISTS: [[OnceLock<BTreeSet<String>>; 2]; LISTS.len()] =
    [const { [const { OnceLock::new() }; 2] }; LISTS.len()];

/// A list of stop words. Each has one spelling there, so words are compared in folded form, whatever the tokenizer.
#[derive(Debug)]
pub(super) struct Stopwords {
    words: &'static BTreeSet<String>,
    filter: CharFilter,
}

impl Stopwords {
    /// The list of an analysis' language, if it is one of these.
    pub(super) fn of(analysis: &Analysis) -> Option<Self> {
        let mut lists = LISTS.iter().zip(&FOLDED_LISTS);
        let ((_, code, n_words), folded_lists) =
            lists.find(|((language, ..), _)| *language == analysis.language)?;
        let mut filter = CharFilter::new(&Analysis {
            language: analysis.language,
            stemming: analysis.stemming,
            ..Analysis::default()
        });
        let words = folded_lists[usize::from(analysis.stemming)].get_or_init(|| {
            let words = stop_words::get(code).iter().take(*n_words);
            words.map(|word| fold(&mut filter, word)).collect()
        });
        Some(Self { words, filter })
    }

    /// Whether a word, as it stands in a text, is a stop word.
    pub(super) fn contains(&mut self, word: &str) -> bool {
        self.words.contains(&fold(&mut self.filter, word))
    }
}

fn fold(filter: &mut CharFilter, word: &str) -> String {
    filter.read(word);
    filter.text().to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_those_that_stored_indexes_were_built_with() {
        let checksums =
            LISTS.map(|(_, code, _)| crc32c::crc32c(stop_words::get(code).join(" ").as_bytes()));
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
