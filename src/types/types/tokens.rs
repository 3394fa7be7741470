//! Analyzed query text.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The tokens of a query.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct QueryTokens {
    /// The tokens in order, with positions relative to the first.
    pub tokens: Vec<(usize, Box<str>)>,
    /// The last token, if it is matched as a prefix; not included in `tokens`.
    pub prefix: Option<(usize, Box<str>)>,
}

impl QueryTokens {
    /// Creates the query for tokens in any order.
    pub fn of(tokens: impl IntoIterator<Item = Box<str>>) -> Self {
        Self {
            tokens: tokens.into_iter().enumerate().collect(),
            prefix: None,
        }
    }

    /// Whether the query has neither tokens nor a prefix.
    pub fn is_empty(&self) -> bool {
        self.tokens.is_empty() && self.prefix.is_none()
    }

    /// The distinct tokens in ascending order, with their frequencies.
    pub fn counts(&self) -> Vec<(Box<str>, u32)> {
        let mut sorted_tokens: Vec<&Box<str>> =
            self.tokens.iter().map(|(_, token)| token).collect();
        sorted_tokens.sort_unstable();
        let mut counts: Vec<(Box<str>, u32)> = Vec::with_capacity(sorted_tokens.len());
        for token in sorted_tokens {
            match counts.last_mut() {
                Some((last, count)) if last == token => *count += 1,
                _ => counts.push((token.clone(), 1)),
            }
        }
        counts
    }
}

/// The tokens, separated by spaces, with `*` after the prefix.
impl fmt::Display for QueryTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let exact_tokens = self.tokens.iter().map(|(_, token)| token.to_string());
        let words: Vec<String> = exact_tokens
            .chain(self.prefix.iter().map(|(_, prefix)| format!("{prefix}*")))
            .collect();
        f.write_str(&words.join(" "))
    }
}
