//! Token predicates on text.

use crate::error::cancellation::checkpoint;
use crate::text::{Analyzer, QueryTokens};
use crate::types::Analysis;
use crate::types::filter::TokenOp;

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

/// The order that a phrase asks of its tokens. They are numbered in sorted order, each once, and the prefix follows them.
#[derive(Debug, Clone)]
pub struct Phrase {
    /// The position in the phrase and the number of each token, in order.
    tokens: Vec<(usize, usize)>,
    slop: usize,
}

/// Reusable state for matching many rows.
pub(super) struct Matcher<'a> {
    test: &'a TokenTest,
    analyzer: Analyzer,
    /// The distinct query tokens, sorted. The prefix has the index after theirs.
    query_tokens: Vec<&'a str>,
    phrase: Option<Phrase>,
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

    /// The phrase that it tests for; `None` if it ignores positions.
    pub fn phrase(&self) -> Option<Phrase> {
        let query_tokens = (!self.ignores_positions()).then(|| self.sorted_tokens())?;
        let number = |token: &str| query_tokens.partition_point(|other| *other < token);
        let tokens = self
            .asked
            .tokens
            .iter()
            .map(|(position, token)| (*position, number(token)));
        let prefix = self
            .asked
            .prefix
            .iter()
            .map(|(position, _)| (*position, query_tokens.len()));
        let mut tokens: Vec<(usize, usize)> = tokens.chain(prefix).collect();
        tokens.sort_unstable();
        Some(Phrase {
            tokens,
            slop: self.slop as usize,
        })
    }

    /// The distinct tokens, ascending, and the prefix: what an index is asked for.
    pub fn terms(&self) -> (Vec<Box<str>>, Option<&str>) {
        let tokens = self.sorted_tokens().into_iter().map(Box::from);
        (
            tokens.collect(),
            self.asked.prefix.as_ref().map(|(_, prefix)| &**prefix),
        )
    }

    fn sorted_tokens(&self) -> Vec<&str> {
        let mut tokens: Vec<&str> = self
            .asked
            .tokens
            .iter()
            .map(|(_, token)| &**token)
            .collect();
        tokens.sort_unstable();
        tokens.dedup();
        tokens
    }

    pub(super) fn matcher(&self) -> Matcher<'_> {
        let (query_tokens, phrase) = (self.sorted_tokens(), self.phrase());
        let n_tokens = query_tokens.len();
        Matcher {
            analyzer: Analyzer::new(&self.analysis),
            positions: vec![Vec::new(); phrase.as_ref().map_or(0, |_| n_tokens + 1)],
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
        let mut n_matched = 0;
        analyzer.each_in_row(texts, |token, occurrence| {
            let equal_token = query_tokens.binary_search(&token).ok();
            let matched_prefix = prefix.filter(|(_, prefix)| token.starts_with(&**prefix));
            for index in equal_token
                .into_iter()
                .chain(matched_prefix.map(|_| n_tokens))
            {
                n_matched += usize::from(!std::mem::replace(&mut is_matched[index], true));
                if test.op == TokenOp::Sequence {
                    positions[index].push(occurrence.position);
                }
            }
            n_matched < n_required
        });
        match phrase {
            Some(phrase) => n_matched == n_terms && phrase.occurs(positions),
            None => n_matched >= n_required,
        }
    }
}

impl Phrase {
    /// The most steps that [`Self::occurs`] takes for a position.
    pub fn cost(&self) -> u64 {
        self.tokens.len() as u64 * (2 * self.slop as u64 + 1)
    }

    /// Whether a row has the phrase, given where it has each token, by number.
    pub fn occurs(&self, positions: &mut [Vec<usize>]) -> bool {
        checkpoint();
        let [(first_offset, first_index), later_tokens @ ..] = &self.tokens[..] else {
            return false;
        };
        positions.iter_mut().for_each(|list| list.sort_unstable());
        if self.slop > 0 {
            return is_within_slop(&self.tokens, positions, self.slop);
        }
        positions[*first_index].iter().any(|start| {
            later_tokens.iter().all(|(offset, index)| {
                checkpoint();
                positions[*index]
                    .binary_search(&(start + offset - first_offset))
                    .is_ok()
            })
        })
    }
}

/// Whether an occurrence of each token can be chosen so that the displacements between neighbours add up to at most `slop`. As in
/// tantivy, a word in between costs 1 and a transposition 2.
fn is_within_slop(phrase: &[(usize, usize)], positions: &[Vec<usize>], slop: usize) -> bool {
    let Some((_, first_index)) = phrase.first() else {
        return false;
    };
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
