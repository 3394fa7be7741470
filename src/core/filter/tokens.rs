//! Token predicates on text.

use crate::text::{Analyzer, QueryTokens};
use crate::types::filter::TokenOp;
use crate::types::{Analysis, Tokenizer};

/// Position gap between list elements, so that no phrase spans two of them.
const GAP: usize = 1 << 16;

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
    wanted: Vec<(&'a str, usize)>,
    /// The occurrences of a phrase's tokens in the current row.
    occurrences: Vec<Occurrence>,
    /// Match flags for the query tokens.
    found: Vec<bool>,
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
        let mut wanted: Vec<(&str, usize)> = tokens.map(|(at, token)| (&**token, *at)).collect();
        wanted.sort_unstable();
        if self.ignores_positions() {
            wanted.dedup_by_key(|(token, _)| *token);
        }
        Matcher {
            analyzer: Analyzer::new(&self.analysis),
            occurrences: Vec::new(),
            found: vec![false; wanted.len() + 1],
            wanted,
            test: self,
        }
    }
}

impl Matcher<'_> {
    /// Whether the texts of a row, taken together, match.
    pub(super) fn fits<'t>(&mut self, texts: impl Iterator<Item = &'t str>) -> bool {
        let Self {
            test,
            analyzer,
            wanted,
            occurrences,
            found,
        } = self;
        occurrences.clear();
        found.fill(false);
        let (prefix, n_wanted) = (test.asked.prefix.as_ref(), wanted.len());
        let n_asked = n_wanted + usize::from(prefix.is_some());
        let enough = match test.op {
            TokenOp::Any => 1,
            TokenOp::All => n_asked,
            // Positions matter too, so there is no early exit.
            TokenOp::Sequence => usize::MAX,
        };
        let gap = match test.analysis.tokenizer {
            Tokenizer::PreTokenizedArray => 0,
            _ => GAP,
        };
        let (mut base, mut n_found) = (0, 0);
        for text in texts {
            let mut next = base;
            analyzer.each(text, |token| {
                let position = base + token.position;
                next = position + 1;
                let from = wanted.partition_point(|(other, _)| *other < token.text);
                let same = wanted.iter().enumerate().skip(from);
                let same = same.take_while(|(_, (other, _))| *other == token.text);
                let begun = prefix.filter(|(_, prefix)| token.text.starts_with(&**prefix));
                let places = same.map(|(at, (_, place))| (at, *place));
                for (at, place) in places.chain(begun.map(|(place, _)| (n_wanted, *place))) {
                    n_found += usize::from(!std::mem::replace(&mut found[at], true));
                    if test.op == TokenOp::Sequence {
                        occurrences.push(Occurrence {
                            token: (place, at),
                            position,
                        });
                    }
                }
                n_found < enough
            });
            if n_found >= enough {
                return true;
            }
            base = next + gap;
        }
        n_found == n_asked && has_phrase(occurrences, test.slop as usize)
    }
}

/// Whether an occurrence of each token can be chosen so that the displacements between neighbours add up to at most `slop`. As in
/// tantivy, a word in between costs 1 and a transposition 2.
fn has_phrase(occurrences: &mut [Occurrence], slop: usize) -> bool {
    occurrences.sort_unstable();
    let mut tokens = occurrences.chunk_by(|a, b| a.token == b.token);
    // The last occurrence of each partial match, with the slop that it has used; ascending by position.
    let mut ends: Vec<(Occurrence, usize)> = tokens
        .next()
        .unwrap_or_default()
        .iter()
        .map(|first| (*first, 0))
        .collect();
    for token in tokens {
        let extend = |next: &Occurrence| {
            let expected = |last: &Occurrence| last.position + (next.token.0 - last.token.0);
            let from = ends.partition_point(|(last, _)| expected(last) + slop < next.position);
            let near = ends[from..]
                .iter()
                .take_while(|(last, _)| expected(last) <= next.position + slop);
            // A repeated word needs two occurrences.
            let near = near
                .filter(|(last, _)| last.position != next.position || last.token.0 == next.token.0);
            let used = near
                .map(|(last, used)| used + expected(last).abs_diff(next.position))
                .min()?;
            (used <= slop).then_some((*next, used))
        };
        ends = token.iter().filter_map(extend).collect();
    }
    !ends.is_empty()
}
