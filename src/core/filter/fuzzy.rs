//! Fuzzy substring matching by edit distance.

/// Maximum query length in bytes, and therefore in characters.
const QUERY_MAX: usize = crate::types::limits::PATTERN_BYTES_MAX;

/// A query and its maximum number of substitutions, insertions and deletions.
#[derive(Debug)]
pub(super) struct FuzzyMatcher {
    query: Vec<char>,
    edits: u16,
    fold_case: bool,
}

impl FuzzyMatcher {
    pub(super) fn new(query: &str, edits: u8, fold_case: bool) -> Self {
        let query = match fold_case {
            true => query.to_lowercase(),
            false => query.to_owned(),
        };
        Self {
            query: query.chars().take(QUERY_MAX).collect(),
            edits: edits.into(),
            fold_case,
        }
    }

    /// Computes, for each character in turn, the minimum edit distance between the query and any substring ending there
    /// (Sellers, 1980).
    pub(super) fn matches(&self, text: &str) -> bool {
        let n_query = self.query.len();
        // Distance from each prefix of the query to the closest substring that ends here.
        let mut distances = [0_u16; QUERY_MAX + 1];
        for (distance, number) in distances.iter_mut().zip(0..).take(n_query + 1) {
            *distance = number;
        }
        let mut ends_near = |character: char| {
            let (mut left, mut before) = (0, 0);
            for (wanted, distance) in self.query.iter().zip(&mut distances[1..]) {
                let other = left + u16::from(*wanted != character);
                left = *distance;
                *distance = other.min(left + 1).min(before + 1);
                before = *distance;
            }
            before <= self.edits
        };
        let is_met = n_query <= usize::from(self.edits);
        match self.fold_case {
            false => is_met || text.chars().any(ends_near),
            true => {
                is_met
                    || text
                        .chars()
                        .flat_map(char::to_lowercase)
                        .any(&mut ends_near)
            }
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
                let near = FuzzyMatcher::new("turbo", edits, fold_case);
                let text = if fold_case {
                    text.to_lowercase()
                } else {
                    text.to_owned()
                };
                let all: Vec<char> = text.chars().collect();
                let query: Vec<char> = "turbo".chars().collect();
                let parts = (0..=all.len()).flat_map(|to| (0..=to).map(move |from| from..to));
                let expected = parts
                    .map(|part| distance(&query, &all[part]))
                    .any(|distance| distance <= usize::from(edits));
                assert_eq!(near.matches(&text), expected, "{text} within {edits}");
            }
        }
    }
}
