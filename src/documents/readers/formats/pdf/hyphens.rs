//! The words that are broken at the end of a line, where unpdf puts a space after the hyphen.
//!
//! The hyphen may part the syllables of `sec-tion`, or belong to `third-party`. The other words of the file tell which.

use std::collections::BTreeSet;

const BREAK: &str = "- ";
/// The words after a hyphen that stands for the end of a compound, as in "pre- and postwar".
const CONJUNCTIONS: [&str; 13] = [
    "and", "or", "to", "und", "oder", "bis", "sowie", "bzw", "et", "ou", "of", "och", "og",
];
/// Letters from which a half that is a word suggests a compound. Many syllables are shorter words.
const COMPOUND_PART_LETTERS_MIN: usize = 4;

/// The words of a file that are not broken, in small letters. Two with a hyphen between them count as a word too.
pub(super) struct Vocabulary {
    words: BTreeSet<String>,
    /// Whether the file surely breaks words between their syllables.
    is_hyphenated: bool,
}

/// The halves around the hyphen between two texts, if it may break a word.
fn halves<'a>(before: &'a str, after: &'a str) -> Option<(&'a str, &'a str)> {
    let head = &before[before.trim_end_matches(char::is_alphabetic).len()..];
    let tail = &after[..after.len() - after.trim_start_matches(char::is_alphabetic).len()];
    let is_broken = head.ends_with(char::is_lowercase) && tail.starts_with(char::is_lowercase);
    (is_broken && !CONJUNCTIONS.contains(&tail)).then_some((head, tail))
}

impl Vocabulary {
    pub(super) fn new(texts: impl Iterator<Item = String>) -> Self {
        let mut words = BTreeSet::new();
        let mut broken_words = Vec::new();
        for text in texts {
            let mut parts = Vec::from_iter(text.split(BREAK));
            for index in 1..parts.len() {
                let before = parts[index - 1];
                let after = parts[index];
                if let Some((head, tail)) = halves(before, after) {
                    broken_words.push([head, tail].concat().to_lowercase());
                    parts[index - 1] = &before[..before.len() - head.len()];
                    parts[index] = &after[tail.len()..];
                }
            }
            let is_separator = |sign: char| !sign.is_alphabetic() && sign != '-';
            for compound in parts.iter().flat_map(|part| part.split(is_separator)) {
                let own_words = Vec::from_iter(compound.split('-').map(str::to_lowercase));
                words.extend(own_words.windows(2).map(|pair| pair.join("-")));
                words.extend(own_words);
            }
        }
        Self {
            is_hyphenated: broken_words.iter().any(|word| words.contains(word)),
            words,
        }
    }

    fn has(&self, word: &str) -> bool {
        self.words.contains(&word.to_lowercase())
    }

    /// Mends the broken words of a text. A doubtful one keeps its hyphen, and is also returned without, so that both are found.
    pub(super) fn without_breaks(&self, text: &str) -> (String, Vec<String>) {
        let mut parts = text.split(BREAK);
        let mut mended = parts.next().unwrap_or_default().to_owned();
        let mut other_readings = Vec::new();
        for part in parts {
            let is_part =
                |half: &str| half.chars().count() >= COMPOUND_PART_LETTERS_MIN && self.has(half);
            let joint = match halves(&mended, part) {
                None => BREAK,
                Some((head, tail)) if self.has(&[head, tail].concat()) => "",
                Some((head, tail)) if self.has(&[head, tail].join("-")) => "-",
                Some((head, tail)) if self.is_hyphenated && !is_part(head) && !is_part(tail) => "",
                Some((head, tail)) => {
                    other_readings.push([head, tail].concat());
                    "-"
                }
            };
            mended.extend([joint, part]);
        }
        (mended, other_readings)
    }
}

#[cfg(test)]
mod tests {
    use super::Vocabulary;

    #[test]
    fn hyphen_at_the_end_of_a_line_goes_or_stays_as_the_other_words_suggest() {
        let others = "- pre- and postwar, a - b, 3- fold, Anglo- Saxon, well-known- ";
        for (text, expected, other_readings) in [
            (others, others, ""),
            (
                "a third- party client",
                "a third-party client",
                "thirdparty",
            ),
            ("Third-party, third- party", "Third-party, third-party", ""),
            (
                "Section, sec- tion, ap- proach",
                "Section, section, approach",
                "",
            ),
            (
                "tion- al tional party third- party",
                "tional tional party third-party",
                "thirdparty",
            ),
        ] {
            let (mended, readings) =
                Vocabulary::new([text.to_owned()].into_iter()).without_breaks(text);
            assert_eq!((&*mended, &*readings.join(" ")), (expected, other_readings));
        }
    }
}
