//! Analyzed text.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Symbols that tell names apart, such as `C++` and `C#`, though tokenizers drop them. Indexes store their order.
pub const SYMBOLS: [char; 6] = ['+', '#', '$', '%', '&', '@'];

/// A set of the symbols `+#$%&@`, with a bit for each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub struct Symbols(pub u8);

impl Symbols {
    /// The symbols among some bytes of a text.
    pub fn among<'a>(bytes: impl IntoIterator<Item = &'a u8>) -> Self {
        let bit = |byte: &u8| {
            SYMBOLS
                .iter()
                .position(|symbol| *symbol == char::from(*byte))
                .map_or(0, |index| 1 << index)
        };
        Self(bytes.into_iter().fold(0, |bits, byte| bits | bit(byte)))
    }

    /// Whether it has all symbols of `other`.
    pub fn contains(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }
}

/// A place at which a row has a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Occurrence {
    /// The position among all tokens of the row.
    pub position: usize,
    /// The symbols right before and after it.
    pub symbols: Symbols,
}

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
