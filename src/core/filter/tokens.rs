//! Token predicates on text.

use crate::error::cancellation::checkpoint;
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

/// Reusable state for matching many rows.
pub(super) struct Matcher<'a> {
    test: &'a TokenTest,
    analyzer: Analyzer,
    /// The distinct query tokens, sorted. The prefix has the index after theirs.
    query_tokens: Vec<&'a str>,
    /// The tokens of a phrase in order: the position in it, and the index. Empty for other tests.
    phrase: Vec<(usize, usize)>,
    /// By index, where the current row has the tokens of a phrase. A token that the phrase repeats has one list.
    positions: Vec<Vec<usize>>,
    /// Match flags, by index.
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
        let mut query_tokens: Vec<&str> = tokens.clone().map(|(_, token)| &**token).collect();
        query_tokens.sort_unstable();
        query_tokens.dedup();
        let n_tokens = query_tokens.len();
        let mut phrase = Vec::new();
        if !self.ignores_positions() {
            let index = |token: &str| query_tokens.partition_point(|other| *other < token);
            phrase.extend(tokens.map(|(position, token)| (*position, index(token))));
            phrase.extend((self.asked.prefix.iter()).map(|(position, _)| (*position, n_tokens)));
            phrase.sort_unstable();
        }
        Matcher {
            analyzer: Analyzer::new(&self.analysis),
            positions: vec![Vec::new(); phrase.len().min(n_tokens + 1)],
            is_matched: vec![false; n_tokens + 1],
            query_tokens,
            phrase,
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
            phrase,
            positions,
            is_matched,
        } = self;
        checkpoint();
        positions.iter_mut().for_each(Vec::clear);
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
                let equal_token = query_tokens.binary_search(&token.text).ok();
                let matched_prefix = prefix.filter(|(_, prefix)| token.text.starts_with(&**prefix));
                for index in equal_token
                    .into_iter()
                    .chain(matched_prefix.map(|_| n_tokens))
                {
                    n_matched += usize::from(!std::mem::replace(&mut is_matched[index], true));
                    if test.op == TokenOp::Sequence {
                        positions[index].push(position);
                    }
                }
                n_matched < n_required
            });
            if n_matched >= n_required {
                return true;
            }
            base = next_position + gap;
        }
        n_matched == n_terms && has_phrase(phrase, positions, test.slop as usize)
    }
}

/// Whether an occurrence of each token can be chosen so that the displacements between neighbours add up to at most `slop`. As in
/// tantivy, a word in between costs 1 and a transposition 2.
fn has_phrase(phrase: &[(usize, usize)], positions: &mut [Vec<usize>], slop: usize) -> bool {
    let Some((_, first_index)) = phrase.first() else {
        return false;
    };
    positions.iter_mut().for_each(|list| list.sort_unstable());
    // The last position of each partial match, with the slop that it has used; ascending.
    let first_positions = positions[*first_index].iter();
    let mut partial_matches: Vec<(usize, usize)> = first_positions.map(|at| (*at, 0)).collect();
    for ((last_offset, _), (offset, index)) in phrase.iter().zip(&phrase[1..]) {
        let step = offset - last_offset;
        let extend_match = |next: &usize| {
            checkpoint();
            let first_candidate =
                partial_matches.partition_point(|(last, _)| last + step + slop < *next);
            let within_slop = partial_matches[first_candidate..]
                .iter()
                .take_while(|(last, _)| last + step <= next + slop);
            // A repeated word needs two occurrences.
            let within_slop = within_slop.filter(|(last, _)| last != next || step == 0);
            let used_slop = within_slop
                .map(|(last, used_slop)| used_slop + (last + step).abs_diff(*next))
                .min()?;
            (used_slop <= slop).then_some((*next, used_slop))
        };
        partial_matches = positions[*index].iter().filter_map(extend_match).collect();
    }
    !partial_matches.is_empty()
}
