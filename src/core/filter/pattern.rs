//! Glob, regex and fuzzy patterns: compiled once per query within size limits, then matched row by row.

use std::ops::RangeBounds;

use regex::{Regex, RegexBuilder};

use super::fuzzy::FuzzyMatcher;
use super::glob;
use crate::error::cancellation::checkpoint;
use crate::text::Analyzer;
use crate::types::filter::{PatternOp, TermRange};
use crate::types::tokens::Derivation;
use crate::types::{Analysis, limits};

/// The pattern language.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Syntax {
    /// A glob, matched against the whole text.
    Glob {
        /// Whether matching is case-insensitive.
        fold_case: bool,
    },
    /// A regular expression, matched against any substring.
    Regex,
    /// A string, fuzzily matched against any substring.
    Fuzzy {
        /// Maximum edit distance.
        edits: u8,
        /// Whether matching is case-insensitive.
        fold_case: bool,
    },
}

impl Syntax {
    /// The language of an operator, and whether the operator negates the match.
    pub(super) fn of(op: PatternOp) -> (Self, bool) {
        match op {
            PatternOp::Regex => (Self::Regex, false),
            PatternOp::Glob => (Self::Glob { fold_case: false }, false),
            PatternOp::NotGlob => (Self::Glob { fold_case: false }, true),
            PatternOp::IGlob => (Self::Glob { fold_case: true }, false),
            PatternOp::NotIGlob => (Self::Glob { fold_case: true }, true),
        }
    }
}

#[derive(Debug)]
enum Test {
    Regex(Regex),
    Fuzzy(FuzzyMatcher),
    TermRange(Analysis, TermRange),
}

/// A compiled pattern. Matching is linear in the text and allocates nothing but a per-thread cache.
#[derive(Debug)]
pub struct Pattern {
    source: String,
    /// `None` for a term range, which has no textual form.
    syntax: Option<Syntax>,
    test: Test,
    prefix: String,
}

impl Pattern {
    /// Compiles a pattern. Errors: a description of the syntax error or the exceeded size limit.
    pub fn compile(source: &str, syntax: Syntax) -> Result<Self, String> {
        if source.len() > limits::PATTERN_BYTES_MAX {
            return Err(format!(
                "expected at most {} bytes, found {}",
                limits::PATTERN_BYTES_MAX,
                source.len()
            ));
        }
        let (test, prefix) = match syntax {
            Syntax::Fuzzy { edits, fold_case } => {
                let matcher = FuzzyMatcher::new(source, edits, fold_case);
                (Test::Fuzzy(matcher), String::new())
            }
            Syntax::Regex => (Test::Regex(build(source, false, false)?), String::new()),
            Syntax::Glob { fold_case } => {
                let glob_regex = glob::translate(source)?;
                let prefix = if fold_case {
                    String::new()
                } else {
                    glob_regex.prefix
                };
                let regex = build(&glob_regex.expression, fold_case, true)?;
                (Test::Regex(regex), prefix)
            }
        };
        Ok(Self {
            source: source.to_owned(),
            syntax: Some(syntax),
            test,
            prefix,
        })
    }

    /// Creates the pattern of texts that have a term in `range`.
    pub fn of_term_range(analysis: Analysis, range: TermRange) -> Self {
        Self {
            source: format!("{analysis:?} {range:?}"),
            syntax: None,
            test: Test::TermRange(analysis, range),
            prefix: String::new(),
        }
    }

    /// Whether `text` matches.
    pub fn matches(&self, text: &str) -> bool {
        checkpoint();
        match &self.test {
            Test::Regex(regex) => regex.is_match(text),
            Test::Fuzzy(matcher) => matcher.matches(text),
            Test::TermRange(analysis, (low, high)) => {
                let range = (
                    low.as_ref().map(String::as_str),
                    high.as_ref().map(String::as_str),
                );
                let mut has_matching_token = false;
                Analyzer::new(analysis).each(text, |token| {
                    has_matching_token |= Derivation::of(token.text).is_none()
                        && RangeBounds::<str>::contains(&range, token.text);
                    !has_matching_token
                });
                has_matching_token
            }
        }
    }

    /// The literal prefix of every match; empty if unknown.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        (&self.source, self.syntax) == (&other.source, other.syntax)
    }
}

fn build(expression: &str, fold_case: bool, dot_matches_newline: bool) -> Result<Regex, String> {
    RegexBuilder::new(expression)
        .case_insensitive(fold_case)
        .dot_matches_new_line(dot_matches_newline)
        .size_limit(limits::PATTERN_PROGRAM_BYTES_MAX)
        .dfa_size_limit(limits::PATTERN_CACHE_BYTES_MAX)
        .build()
        .map_err(|error| match error {
            regex::Error::CompiledTooBig(max_bytes) => {
                format!("compiled pattern is larger than {max_bytes} bytes")
            }
            // The message quotes the pattern over several lines; the last line has the reason.
            other => {
                let text = other.to_string();
                let last_line = text.lines().last().unwrap_or("it is not valid");
                last_line.trim_start_matches("error: ").to_owned()
            }
        })
}
