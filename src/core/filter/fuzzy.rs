//! Fuzzy substring matching by edit distance.

use crate::error::cancellation::checkpoint;

/// Characters of a text between two checks for cancellation.
const CHECKED_CHARS: usize = 4_096;
/// Maximum query length in bytes, and therefore in characters.
const QUERY_BYTES_MAX: usize = crate::types::limits::PATTERN_BYTES_MAX;

/// A query and its maximum number of substitutions, insertions and deletions.
#[derive(Debug)]
pub(super) struct FuzzyMatcher {
    query: Vec<char>,
    edits: u16,
    fold_case: bool,
}

impl FuzzyMatcher {
    pub(super) fn new(query: &str, edits: u8, fold_case: bool) -> Self {
        let query = if fold_case {
            query.to_lowercase()
        } else {
            query.to_owned()
        };
        Self {
            query: query.chars().take(QUERY_BYTES_MAX).collect(),
            edits: edits.into(),
            fold_case,
        }
    }

    /// Computes, for each character in turn, the minimum edit distance between the query and any substring ending there
    /// (Sellers, 1980).
    pub(super) fn matches(&self, text: &str) -> bool {
        let n_query = self.query.len();
        // Distance from each prefix of the query to the closest substring that ends here.
        let mut distances = [0_u16; QUERY_BYTES_MAX + 1];
        for (distance, number) in distances.iter_mut().zip(0..).take(n_query + 1) {
            *distance = number;
        }
        let mut n_chars = 0;
        let mut match_ends_at = |character: char| {
            n_chars += 1;
            if n_chars % CHECKED_CHARS == 0 {
                checkpoint();
            }
            let (mut diagonal, mut previous) = (0, 0);
            for (query_char, distance) in self.query.iter().zip(&mut distances[1..]) {
                let substitution = diagonal + u16::from(*query_char != character);
                diagonal = *distance;
                *distance = substitution.min(diagonal + 1).min(previous + 1);
                previous = *distance;
            }
            previous <= self.edits
        };
        let matches_empty = n_query <= usize::from(self.edits);
        if self.fold_case {
            matches_empty
                || text
                    .chars()
                    .flat_map(char::to_lowercase)
                    .any(&mut match_ends_at)
        } else {
            matches_empty || text.chars().any(match_ends_at)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::FuzzyMatcher;

    /// Reference Levenshtein distance.
    fn distance(a: &[char], b: &[char]) -> usize {
        match (a, b) {
            ([], rest) | (rest, []) => rest.len(),
            ([x, a @ ..], [y, b @ ..]) if x == y => distance(a, b),
            ([_, less_a @ ..], [_, less_b @ ..]) => {
                let both = distance(less_a, less_b);
                1 + both.min(distance(less_a, b)).min(distance(a, less_b))
            }
        }
    }

    #[test]
    fn fuzzy_match_agrees_with_edit_distance_over_all_substrings() {
        let texts = [
            "", "turbo", "a trbuo", "xturbx", "tarbo!", "TURBO", "tuorb", "túrbo",
        ];
        for text in texts {
            for (edits, fold_case) in [(0, false), (1, false), (2, false), (1, true)] {
                let matcher = FuzzyMatcher::new("turbo", edits, fold_case);
                let compared = if fold_case {
                    text.to_lowercase()
                } else {
                    text.to_owned()
                };
                let all: Vec<char> = compared.chars().collect();
                let query: Vec<char> = "turbo".chars().collect();
                let parts = (0..=all.len()).flat_map(|to| (0..=to).map(move |from| from..to));
                let expected = parts
                    .map(|part| distance(&query, &all[part]))
                    .any(|distance| distance <= usize::from(edits));
                assert_eq!(matcher.matches(text), expected, "{text} within {edits}");
            }
        }
    }

    #[test]
    fn fuzzy_match_folds_the_case_of_both_query_and_text() {
        for (query, text) in [
            ("turbo", "a TURBO"),
            ("TURBO", "a turbo"),
            ("Túrbo", "tÚRBO"),
        ] {
            let matches = |fold_case| FuzzyMatcher::new(query, 0, fold_case).matches(text);
            assert!(matches(true), "{query} in {text}");
            assert!(!matches(false), "{query} in {text}");
        }
    }
}
