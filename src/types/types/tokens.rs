//! Analyzed text.

use std::borrow::Cow;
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

/// A kind of term that is indexed beside a word, at its position. It begins with a control character, which no word does, and does not
/// count towards the length of its text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Derivation {
    /// The stem.
    Stem = 1,
    /// A part of an identifier.
    Part = 2,
    /// The word or its stem, backwards.
    Ending = 3,
}

impl Derivation {
    /// The kind of a term; `None` for a word as it is written.
    pub fn of(term: impl AsRef<[u8]>) -> Option<Self> {
        let first_byte = *term.as_ref().first()?;
        [Self::Stem, Self::Part, Self::Ending]
            .into_iter()
            .find(|kind| *kind as u8 == first_byte)
    }

    /// Leaves only the mark of this kind in a buffer.
    pub fn begin(self, term: &mut String) {
        term.clear();
        term.push(char::from(self as u8));
    }

    /// The term of this kind with a text.
    pub fn term(self, text: &str) -> String {
        format!("{}{text}", char::from(self as u8))
    }

    /// The letters of a term, without its mark and in reading order.
    pub fn letters(term: &str) -> Cow<'_, str> {
        match Self::of(term) {
            None => term.into(),
            Some(Self::Stem | Self::Part) => term[1..].into(),
            Some(Self::Ending) => term[1..].chars().rev().collect(),
        }
    }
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

/// The tokens, separated by spaces, with `*` after the prefix. A stem has `~` before it, and a part or an ending `*`.
impl fmt::Display for QueryTokens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let spell = |term: &str, is_prefix: bool| {
            let (before, is_open) = match Derivation::of(term) {
                None => ("", is_prefix),
                Some(Derivation::Stem) => ("~", is_prefix),
                Some(Derivation::Part) => ("*", is_prefix),
                Some(Derivation::Ending) => ("*", false),
            };
            let after = if is_open { "*" } else { "" };
            format!("{before}{}{after}", Derivation::letters(term))
        };
        let exact_tokens = self.tokens.iter().map(|(_, token)| spell(token, false));
        let words: Vec<String> = exact_tokens
            .chain(self.prefix.iter().map(|(_, prefix)| spell(prefix, true)))
            .collect();
        f.write_str(&words.join(" "))
    }
}
