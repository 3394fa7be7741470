//! Unigrams and bigrams for scripts without word spacing.

use std::ops::Range;

/// An n-gram of a run, used as a term.
pub(super) struct Gram {
    /// Byte range within the run.
    pub(super) range: Range<usize>,
    /// Index of the first letter within the run.
    pub(super) position: usize,
    /// Length in letters.
    pub(super) length: usize,
}

/// The n-grams to emit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Grams {
    /// Unigrams only.
    Letters,
    /// Unigrams and bigrams: for indexing, so that one-letter queries match too.
    LettersAndPairs,
    /// Bigrams, or the unigram of a one-letter run: for queries.
    Pairs,
}

/// Emits the n-grams of a run in order. Returns the run's length in letters, or `None` once `visit` returns false.
pub(super) fn each_gram(
    run: &str,
    grams: Grams,
    mut visit: impl FnMut(Gram) -> bool,
) -> Option<usize> {
    let starts = run.char_indices().skip(1);
    let starts = starts.filter(|(_, letter)| !is_mark(*letter));
    let mut ends = starts.map(|(start, _)| start).chain([run.len()]);
    let (mut start, mut end) = (0, ends.next()?);
    for position in 0.. {
        let next_end = ends.next();
        let is_sole_letter = position == 0 && next_end.is_none();
        let letter = (grams != Grams::Pairs || is_sole_letter).then_some((end, 1));
        let pair = next_end.filter(|_| grams != Grams::Letters);
        for (end, length) in letter.into_iter().chain(pair.map(|end| (end, 2))) {
            let gram = Gram {
                range: start..end,
                position,
                length,
            };
            if !visit(gram) {
                return None;
            }
        }
        let Some(next_end) = next_end else {
            return Some(position + 1);
        };
        (start, end) = (end, next_end);
    }
    None
}

/// Whether a character is a combining mark in one of these scripts.
fn is_mark(character: char) -> bool {
    matches!(
        character,
        // Thai, Lao.
        '\u{e31}' | '\u{e34}'..='\u{e3a}' | '\u{e47}'..='\u{e4e}'
            | '\u{eb1}' | '\u{eb4}'..='\u{ebc}' | '\u{ec8}'..='\u{ece}'
            // Burmese.
            | '\u{102b}'..='\u{103e}' | '\u{1056}'..='\u{1059}' | '\u{105e}'..='\u{1060}'
            | '\u{1062}'..='\u{1064}' | '\u{1067}'..='\u{106d}' | '\u{1071}'..='\u{1074}'
            | '\u{1082}'..='\u{108d}' | '\u{108f}'
            // Khmer.
            | '\u{17b4}'..='\u{17d3}' | '\u{17dd}'
            // Kana.
            | '\u{3099}'..='\u{309a}'
    )
}
