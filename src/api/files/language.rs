//! The choice of a new attribute's text analysis, from a sample of its values.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use whatlang::{Info, Lang};

use crate::types::{FullTextChange, Language};

/// Bytes of a sample, and of one value in it.
const SAMPLE_BYTES_MAX: usize = 32 << 10;
const VALUE_BYTES_MAX: usize = 1 << 10;
/// The average words of a line from which the lack of stems is worth a note.
const PROSE_WORDS_MIN: usize = 6;
/// Characters of the longest term: a SHA-512 digest.
const TOKEN_LENGTH: u8 = 128;

/// The beginnings of the first distinct texts of an attribute. A repeated label would make the detector sure of a wrong language.
#[derive(Debug, Default)]
pub struct TextSample {
    texts: BTreeSet<String>,
    n_bytes: usize,
}

/// The analysis of a new attribute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct AnalysisChoice {
    detected: Option<Lang>,
    stemmer: Option<Language>,
    /// Whether the texts are long enough to have a language. Names and codes have none.
    is_prose: bool,
}

impl TextSample {
    /// Whether further texts are ignored.
    pub fn is_full(&self) -> bool {
        self.n_bytes >= SAMPLE_BYTES_MAX
    }

    /// Adds a text.
    pub fn add(&mut self, text: &str) {
        let beginning = &text[..text.floor_char_boundary(VALUE_BYTES_MAX)];
        if !self.is_full() && !self.texts.contains(beginning) {
            self.n_bytes += beginning.len();
            self.texts.insert(beginning.to_owned());
        }
    }

    /// Whether most of its letters are not of the English alphabet.
    pub(super) fn is_in_other_script(&self) -> bool {
        let characters = self.texts.iter().flat_map(|text| text.chars());
        let letters = characters.filter(|letter| letter.is_alphabetic());
        2 * letters.clone().filter(char::is_ascii).count() < letters.count()
    }

    /// Detects the language. If the detector is not sure, the words get the stems of `fallback`.
    pub fn choose(&self, fallback: Option<Language>) -> AnalysisChoice {
        let text = String::from_iter(self.texts.iter().flat_map(|text| [text.as_str(), "\n"]));
        let info = whatlang::detect(&text).filter(Info::is_reliable);
        let detected = info.map(|info| info.lang());
        AnalysisChoice {
            detected,
            stemmer: detected.map_or(fallback, stemmer),
            is_prose: text.split_whitespace().count() >= PROSE_WORDS_MIN * text.lines().count(),
        }
    }
}

impl AnalysisChoice {
    /// The options of `full_text_search`. Stop words stay in the index, and the search box gives them little weight.
    pub fn options(self) -> FullTextChange {
        FullTextChange {
            language: self.stemmer,
            stemming: self.stemmer.map(|_| true),
            max_token_length: Some(TOKEN_LENGTH),
            ..FullTextChange::default()
        }
    }

    /// The same options, as a request has them.
    pub fn to_json(self) -> Value {
        let language = self.stemmer.unwrap_or(Language::English).name();
        json!({"language": language, "stemming": self.stemmer.is_some(), "max_token_length": TOKEN_LENGTH})
    }

    /// Tells the user of the choice.
    pub fn summary(self, attribute: &str) -> String {
        let manner = match (self.detected.map(Lang::eng_name), self.stemmer) {
            (Some(name), Some(_)) => format!(" in {name}, with its stems"),
            // The search box finds the endings of Hindi without a stemmer.
            (Some(name), None) if self.detected == Some(Lang::Hin) => format!(" in {name}"),
            (Some(name), None) => format!(" in {name}, without stems"),
            (None, Some(language)) => format!(
                " with the stems of `{}`, since its language is unclear",
                language.name()
            ),
            (None, None) if self.is_prose => {
                " without stems, since its language is unclear".to_owned()
            }
            (None, None) => String::new(),
        };
        format!("`{attribute}` is indexed for full-text search{manner}")
    }

    /// The summary, and how a load can name a language that is unclear.
    pub fn note(self, attribute: &str) -> String {
        let summary = self.summary(attribute);
        if self.detected.is_some() || (self.stemmer.is_none() && !self.is_prose) {
            return summary;
        }
        let options = json!({"language": "english", "stemming": true});
        let declaration = json!({attribute: {"type": "string", "full_text_search": options}});
        format!("{summary}: name the language as in {declaration} (`schema`)")
    }
}

fn stemmer(language: Lang) -> Option<Language> {
    Some(match language {
        Lang::Ara => Language::Arabic,
        Lang::Dan => Language::Danish,
        Lang::Nld => Language::Dutch,
        Lang::Eng => Language::English,
        Lang::Fin => Language::Finnish,
        Lang::Fra => Language::French,
        Lang::Deu => Language::German,
        Lang::Ell => Language::Greek,
        Lang::Hun => Language::Hungarian,
        Lang::Ita => Language::Italian,
        Lang::Nob => Language::Norwegian,
        Lang::Por => Language::Portuguese,
        Lang::Ron => Language::Romanian,
        Lang::Rus => Language::Russian,
        Lang::Spa => Language::Spanish,
        Lang::Swe => Language::Swedish,
        Lang::Tam => Language::Tamil,
        Lang::Tur => Language::Turkish,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stemmer_of(texts: &[(&str, usize)]) -> Option<Language> {
        let mut sample = TextSample::default();
        for (text, n_repeats) in texts {
            (0..*n_repeats).for_each(|_| sample.add(text));
        }
        sample.choose(None).stemmer
    }

    #[test]
    fn repeated_labels_have_no_language_but_sentences_have() {
        for (n_unique, n_prints) in [(40, 8), (158, 42)] {
            let labels = [
                ("on paper, unique", n_unique),
                ("on paper, print", n_prints),
            ];
            assert_eq!(stemmer_of(&labels), None);
        }
        let sentence =
            "Die Häuser stehen seit vielen Jahren an der alten Straße, und niemand wohnt darin.";
        assert_eq!(stemmer_of(&[(sentence, 40)]), Some(Language::German));
    }
}
