//! Token predicates on text.

use crate::text::{Analyzer, QueryTokens};
use crate::types::filter::TokenOp;
use crate::types::{Analysis, Tokenizer};

/// Position gap between list elements, so that no phrase spans two of them.
const POSITION_GAP: usize = 1 << 16;

/// A predicate on the tokens of a text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenTest {
    /// The analyzer settings.
    pub analysis: Analysis,
    /// The match mode: all tokens, any token, or a phrase.
    pub op: TokenOp,
    /// The query tokens; never empty.
    pub asked: QueryTokens,
    /// The positions by which the tokens of a phrase may be displaced, in total.
    pub slop: u32,
}

/// A token of a phrase, found in a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Occurrence {
    /// The token's position in the phrase, and its number among the query tokens.
    token: (usize, usize),
    position: usize,
}

/// Reusable state for matching many rows.
pub(super) struct Matcher<'a> {
    test: &'a TokenTest,
    analyzer: Analyzer,
    /// Sorted query tokens with their positions; duplicates are kept only for phrases.
    query_tokens: Vec<(&'a str, usize)>,
    /// The occurrences of a phrase's tokens in the current row.
    occurrences: Vec<Occurrence>,
    /// Match flags for the query tokens.
    is_matched: Vec<bool>,
}

impl TokenTest {
    /// Whether the predicate is independent of token positions.
    pub fn ignores_positions(&self) -> bool {
        self.op != TokenOp::Sequence
    }

    /// Whether all tokens are required rather than any.
    pub fn requires_all(&self) -> bool {
        self.op != TokenOp::Any
    }

    /// The all-tokens form of this predicate: a necessary condition for a phrase match.
    #[must_use]
    pub fn each(&self) -> Self {
        Self {
            op: TokenOp::All,
            slop: 0,
            ..self.clone()
        }
    }

    pub(super) fn matcher(&self) -> Matcher<'_> {
        let tokens = self.asked.tokens.iter();
        let mut query_tokens: Vec<(&str, usize)> = tokens
            .map(|(position, token)| (&**token, *position))
            .collect();
        query_tokens.sort_unstable();
        if self.ignores_positions() {
            query_tokens.dedup_by_key(|(token, _)| *token);
        }
        Matcher {
            analyzer: Analyzer::new(&self.analysis),
            occurrences: Vec::new(),
            is_matched: vec![false; query_tokens.len() + 1],
            query_tokens,
            test: self,
        }
    }
}

impl Matcher<'_> {
    /// Whether the texts of a row, taken together, match.
    pub(super) fn matches_texts<'t>(&mut self, texts: impl Iterator<Item = &'t str>) -> bool {
        let Self {
            test,
            analyzer,
            query_tokens,
            occurrences,
            is_matched,
        } = self;
        occurrences.clear();
        is_matched.fill(false);
        let (prefix, n_tokens) = (test.asked.prefix.as_ref(), query_tokens.len());
        let n_terms = n_tokens + usize::from(prefix.is_some());
        let n_required = match test.op {
            TokenOp::Any => 1,
            TokenOp::All => n_terms,
            // Positions matter too, so there is no early exit.
            TokenOp::Sequence => usize::MAX,
        };
        let gap = match test.analysis.tokenizer {
            Tokenizer::PreTokenizedArray => 0,
            _ => POSITION_GAP,
        };
        let (mut base, mut n_matched) = (0, 0);
        for text in texts {
            let mut next_position = base;
            analyzer.each(text, |token| {
                let position = base + token.position;
                next_position = position + 1;
                let first_index = query_tokens.partition_point(|(other, _)| *other < token.text);
                let equal_tokens = query_tokens.iter().enumerate().skip(first_index);
                let equal_tokens = equal_tokens.take_while(|(_, (other, _))| *other == token.text);
                let matched_prefix = prefix.filter(|(_, prefix)| token.text.starts_with(&**prefix));
                let query_positions = equal_tokens
                    .map(|(token_index, (_, query_position))| (token_index, *query_position));
                for (token_index, query_position) in query_positions
                    .chain(matched_prefix.map(|(query_position, _)| (n_tokens, *query_position)))
                {
                    n_matched +=
                        usize::from(!std::mem::replace(&mut is_matched[token_index], true));
                    if test.op == TokenOp::Sequence {
                        occurrences.push(Occurrence {
                            token: (query_position, token_index),
                            position,
                        });
                    }
                }
                n_matched < n_required
            });
            if n_matched >= n_required {
                return true;
            }
            base = next_position + gap;
        }
        n_matched == n_terms && has_phrase(occurrences, test.slop as usize)
    }
}

/// Whether an occurrence of each token can be chosen so that the displacements between neighbours add up to at most `slop`. As in
/// tantivy, a word in between costs 1 and a transposition 2.
fn has_phrase(occurrences: &mut [Occurrence], slop: usize) -> bool {
    occurrences.sort_unstable();
    let mut tokens = occurrences.chunk_by(|a, b| a.token == b.token);
    // The last occurrence of each partial match, with the slop that it has used; ascending by position.
    let mut partial_matches: Vec<(Occurrence, usize)> = tokens
        .next()
        .unwrap_or_default()
        .iter()
        .map(|first| (*first, 0))
        .collect();
    for token in tokens {
        let extend_match = |next: &Occurrence| {
            let due_position = |last: &Occurrence| last.position + (next.token.0 - last.token.0);
            let first_candidate = partial_matches
                .partition_point(|(last, _)| due_position(last) + slop < next.position);
            let within_slop = partial_matches[first_candidate..]
                .iter()
                .take_while(|(last, _)| due_position(last) <= next.position + slop);
            // A repeated word needs two occurrences.
            let within_slop = within_slop
                .filter(|(last, _)| last.position != next.position || last.token.0 == next.token.0);
            let used_slop = within_slop
                .map(|(last, used_slop)| used_slop + due_position(last).abs_diff(next.position))
                .min()?;
            (used_slop <= slop).then_some((*next, used_slop))
        };
        partial_matches = token.iter().filter_map(extend_match).collect();
    }
    !partial_matches.is_empty()
}
