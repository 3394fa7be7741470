//! Highlighting: selects the fragments of a text that best match a query.

use std::collections::BTreeMap;
use std::ops::Range;

use roaring::RoaringTreemap;
use serde::{Deserialize, Serialize};

use super::analyzer::Analyzer;
use crate::error::cancellation::checkpoint;
use crate::types::Analysis;
use crate::types::tokens::Derivation;
use crate::types::tokens::QueryTokens;

/// The unit of fragmentation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum FragmentBy {
    /// The whole text is one fragment.
    None,
    /// Paragraphs, separated by blank lines.
    Paragraph,
    /// Sentences, by the rules of Unicode (UAX #29).
    Sentence,
    /// Individual matching words.
    Word,
}

impl FragmentBy {
    /// All variants.
    pub const ALL: [Self; 4] = [Self::None, Self::Paragraph, Self::Sentence, Self::Word];

    /// The name the API uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Paragraph => "paragraph",
            Self::Sentence => "sentence",
            Self::Word => "word",
        }
    }
}

/// The unit of text offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum OffsetUnit {
    /// Bytes of UTF-8.
    Utf8,
    /// UTF-16 code units, as in JavaScript.
    Utf16,
    /// Code points, as in Python.
    Codepoints,
}

impl OffsetUnit {
    /// All variants.
    pub const ALL: [Self; 3] = [Self::Utf8, Self::Utf16, Self::Codepoints];

    /// The name the API uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Utf8 => "utf-8",
            Self::Utf16 => "utf-16",
            Self::Codepoints => "codepoints",
        }
    }

    fn length(self, text: &str) -> usize {
        match self {
            Self::Utf8 => text.len(),
            Self::Utf16 => text.chars().map(char::len_utf16).sum(),
            Self::Codepoints => text.chars().count(),
        }
    }
}

/// Converts byte offsets incrementally, because a text of several megabytes may match at every word.
struct OffsetConverter<'a> {
    text: &'a str,
    unit: OffsetUnit,
    byte: usize,
    count: usize,
}

impl OffsetConverter<'_> {
    fn convert(&mut self, byte: usize) -> usize {
        if byte >= self.byte {
            self.count += self.unit.length(&self.text[self.byte..byte])
        } else {
            self.count -= self.unit.length(&self.text[byte..self.byte])
        }
        self.byte = byte;
        self.count
    }

    fn range(&mut self, bytes: &Range<usize>) -> Range<usize> {
        self.convert(bytes.start)..self.convert(bytes.end)
    }
}

/// Options for selecting and reporting fragments.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HighlightOptions {
    /// The unit of fragmentation.
    pub by: FragmentBy,
    /// Maximum number of fragments.
    pub limit: usize,
    /// The offset unit; `None` omits offsets.
    pub offsets: Option<OffsetUnit>,
}

/// A text fragment with at least one match.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fragment {
    /// The fragment's text, trimmed.
    pub text: String,
    /// The offsets, if requested.
    pub place: Option<FragmentOffsets>,
}

/// Offsets of a fragment and its matches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FragmentOffsets {
    /// The fragment's range in the text.
    pub range: Range<usize>,
    /// Ranges of the matches, also relative to the whole text.
    pub matches: Vec<Range<usize>>,
    /// The element index, if the attribute is a list.
    pub element: Option<usize>,
}

/// The terms of one query clause.
#[derive(Debug, Clone, Copy)]
pub struct HighlightTerms<'a> {
    /// Tokens, ascending.
    pub tokens: &'a [Box<str>],
    /// The prefix term, if any.
    pub prefix: Option<&'a str>,
    /// The phrase of these terms, if they match only within it.
    pub phrase: Option<&'a QueryTokens>,
}

/// The fragment that is being read.
#[derive(Debug, Default)]
struct Candidate {
    range: Range<usize>,
    /// Length in tokens.
    length: u32,
    matches: Vec<Range<usize>>,
    /// Term frequencies per query clause; the last entry counts prefix matches.
    counts: Vec<Vec<u32>>,
}

impl Candidate {
    /// Adds a match of these terms, each a clause and an index in it; overlapping bigrams merge into one match.
    fn add(&mut self, range: Range<usize>, terms: &[(usize, usize)]) {
        match self.matches.last_mut() {
            Some(last) if overlaps(last, &range) => last.end = last.end.max(range.end),
            _ => self.matches.push(range),
        }
        self.count(terms);
    }

    fn count(&mut self, terms: &[(usize, usize)]) {
        for (clause, index) in terms {
            self.counts[*clause][*index] += 1;
        }
    }

    /// Hands the fragment to `visit` if it has a match, and begins the one at `range`.
    fn advance(&mut self, range: Range<usize>, visit: &mut impl FnMut(&Self)) {
        if !self.matches.is_empty() {
            visit(self);
            self.matches.clear();
            self.counts.iter_mut().for_each(|counts| counts.fill(0));
        }
        self.range = range;
        self.length = 0;
    }
}

/// A fragment that may be among the best, with its ranges in bytes.
struct ScoredFragment {
    score: f64,
    element: usize,
    range: Range<usize>,
    matches: Vec<Range<usize>>,
}

impl ScoredFragment {
    /// Keeps the best `limit` fragments. The sort is stable, so ties stay in text order.
    fn keep_best(fragments: &mut Vec<Self>, limit: usize) {
        fragments.sort_by(|a, b| b.score.total_cmp(&a.score));
        fragments.truncate(limit);
    }
}

/// Whether a match extends the previous one. Tokens with identical ranges do not.
fn overlaps(last: &Range<usize>, next: &Range<usize>) -> bool {
    next.start < last.end && next != last
}

/// Returns the top-scoring fragments of a row's texts, best first, with ties in text order. `score` receives a fragment's
/// term frequencies per query clause (the prefix last) and its length in tokens.
pub fn highlight(
    analysis: &Analysis,
    texts: &[&str],
    is_list: bool,
    clauses: &[HighlightTerms<'_>],
    options: HighlightOptions,
    score: impl Fn(&[Vec<u32>], u32) -> f64,
) -> Vec<Fragment> {
    let mut analyzer = Analyzer::new(analysis);
    let mut best_fragments: Vec<ScoredFragment> = Vec::new();
    for (element, text) in texts.iter().enumerate() {
        each_candidate(&mut analyzer, text, clauses, options.by, |candidate| {
            best_fragments.push(ScoredFragment {
                score: score(&candidate.counts, candidate.length),
                element,
                range: candidate.range.clone(),
                matches: options
                    .offsets
                    .map(|_| candidate.matches.clone())
                    .unwrap_or_default(),
            });
            if best_fragments.len() > options.limit.saturating_mul(2) {
                ScoredFragment::keep_best(&mut best_fragments, options.limit);
            }
        });
    }
    ScoredFragment::keep_best(&mut best_fragments, options.limit);
    // Offsets are converted in text order, in one pass over each text.
    let mut ranked: Vec<(usize, ScoredFragment)> = best_fragments.into_iter().enumerate().collect();
    ranked.sort_by_key(|(_, fragment)| (fragment.element, fragment.range.start));
    let mut fragments = BTreeMap::new();
    for same_text in ranked.chunk_by(|(_, a), (_, b)| a.element == b.element) {
        let text = texts[same_text[0].1.element];
        let mut converter = options.offsets.map(|unit| OffsetConverter {
            text,
            unit,
            byte: 0,
            count: 0,
        });
        for (rank, fragment) in same_text {
            let place = converter.as_mut().map(|converter| FragmentOffsets {
                range: converter.range(&fragment.range),
                matches: (fragment.matches.iter().map(|range| converter.range(range))).collect(),
                element: is_list.then_some(fragment.element),
            });
            let text = text[fragment.range.clone()].to_owned();
            fragments.insert(rank, Fragment { text, place });
        }
    }
    fragments.into_values().collect()
}

/// Calls `visit` with each fragment of a text that has a match. They take turns in one buffer, since a text may have millions, and
/// a query thousands of terms.
fn each_candidate(
    analyzer: &mut Analyzer,
    text: &str,
    clauses: &[HighlightTerms<'_>],
    by: FragmentBy,
    mut visit: impl FnMut(&Candidate),
) {
    let phrase_positions: Vec<Option<RoaringTreemap>> = clauses
        .iter()
        .map(|clause| Some(positions_in_phrase(analyzer, text, clause.phrase?)))
        .collect();
    let mut ranges = fragment_ranges(text, by).into_iter();
    let mut candidate = Candidate {
        counts: Vec::from_iter(
            clauses
                .iter()
                .map(|clause| vec![0; clause.tokens.len() + 1]),
        ),
        ..Candidate::default()
    };
    let mut terms = Vec::new();
    analyzer.each(text, |token| {
        checkpoint();
        terms.clear();
        for (number, (clause, positions)) in clauses.iter().zip(&phrase_positions).enumerate() {
            let is_outside =
                |positions: &RoaringTreemap| !positions.contains(token.position as u64);
            if positions.as_ref().is_some_and(is_outside) {
                continue;
            }
            if let Ok(index) = (clause.tokens).binary_search_by(|term| (**term).cmp(token.text)) {
                terms.push((number, index));
            }
            if (clause.prefix).is_some_and(|prefix| token.text.starts_with(prefix)) {
                terms.push((number, clause.tokens.len()));
            }
        }
        let is_derived = Derivation::of(token.text).is_some();
        if is_derived && candidate.matches.last() == Some(&token.range) {
            candidate.count(&terms);
            return true;
        }
        if by == FragmentBy::Word {
            if terms.is_empty() {
                return true;
            }
            if !overlaps(&candidate.range, &token.range) {
                candidate.advance(token.range.clone(), &mut visit);
            }
            candidate.range.end = candidate.range.end.max(token.range.end);
        } else {
            while candidate.range.end <= token.range.start {
                let Some(range) = ranges.next() else {
                    return false;
                };
                candidate.advance(range, &mut visit);
            }
        }
        candidate.length += u32::from(!is_derived || by == FragmentBy::Word);
        // A match that spans two fragments counts for neither.
        if !terms.is_empty() && token.range.end <= candidate.range.end {
            candidate.add(token.range, &terms);
        }
        true
    });
    candidate.advance(0..0, &mut visit);
}

/// The positions of the tokens of a text that are part of an occurrence of a phrase.
fn positions_in_phrase(
    analyzer: &mut Analyzer,
    text: &str,
    phrase: &QueryTokens,
) -> RoaringTreemap {
    let tokens = phrase.tokens.iter();
    let mut by_token: BTreeMap<&str, RoaringTreemap> = (tokens.clone())
        .map(|(_, token)| (&**token, RoaringTreemap::new()))
        .collect();
    let mut with_prefix = RoaringTreemap::new();
    analyzer.each(text, |token| {
        checkpoint();
        if let Some(positions) = by_token.get_mut(token.text) {
            positions.insert(token.position as u64);
        }
        if (phrase.prefix.as_ref()).is_some_and(|(_, prefix)| token.text.starts_with(&**prefix)) {
            with_prefix.insert(token.position as u64);
        }
        true
    });
    let prefix = phrase.prefix.iter();
    let terms: Vec<(u64, &RoaringTreemap)> = tokens
        .map(|(offset, token)| (*offset as u64, &by_token[&**token]))
        .chain(prefix.map(|(offset, _)| (*offset as u64, &with_prefix)))
        .collect();
    let Some((first_offset, first_positions)) = terms.first() else {
        return RoaringTreemap::new();
    };
    let is_complete = |start: &u64| {
        checkpoint();
        (terms.iter()).all(|(offset, positions)| positions.contains(start + offset))
    };
    let starts = first_positions
        .iter()
        .filter_map(|at| at.checked_sub(*first_offset));
    starts
        .filter(is_complete)
        .flat_map(|start| terms.iter().map(move |(offset, _)| start + offset))
        .collect()
}

/// The trimmed byte ranges of a text's fragments; empty for word fragments, which are found during tokenization.
fn fragment_ranges(text: &str, by: FragmentBy) -> Vec<Range<usize>> {
    let mut ends = Vec::new();
    match by {
        FragmentBy::Word => return Vec::new(),
        FragmentBy::None => {}
        FragmentBy::Sentence => {
            alyze::uax29::sentence::tokenize(text, Default::default(), |end| {
                ends.push(end);
                true
            });
        }
        FragmentBy::Paragraph => {
            let mut offset = 0;
            for line in text.split_inclusive('\n') {
                if line.trim().is_empty() {
                    ends.push(offset);
                }
                offset += line.len();
            }
        }
    }
    ends.push(text.len());
    let mut start = 0;
    let mut ranges = Vec::with_capacity(ends.len());
    for end in ends {
        let fragment = text.get(start..end).unwrap_or_default();
        let leading_bytes = fragment.len() - fragment.trim_start().len();
        let trimmed_range = start + leading_bytes..start + leading_bytes + fragment.trim().len();
        if !trimmed_range.is_empty() {
            ranges.push(trimmed_range);
        }
        start = end.max(start);
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "🐡 Red fox.\nThe fox runs.\n\nA bird flies by, foxes too. ";

    fn found(texts: &[&str], by: FragmentBy, offsets: Option<OffsetUnit>) -> Vec<Fragment> {
        let analysis = Analysis {
            stemming: true,
            ..Analysis::default()
        };
        let tokens = ["fox".into(), "run".into()];
        let marked = HighlightTerms {
            tokens: &tokens,
            prefix: Some("bi"),
            phrase: None,
        };
        let options = HighlightOptions {
            by,
            limit: 3,
            offsets,
        };
        let score = |counts: &[Vec<u32>], _: u32| f64::from(counts[0].iter().sum::<u32>());
        highlight(&analysis, texts, texts.len() > 1, &[marked], options, score)
    }

    #[test]
    fn highlight_fragments_matching_most_query_terms_come_first() {
        let texts = |by| {
            let found = found(&[TEXT], by, None);
            found.into_iter().map(|one| one.text).collect::<Vec<_>>()
        };
        let sentences = [
            "The fox runs.",
            "A bird flies by, foxes too.",
            "🐡 Red fox.",
        ];
        assert_eq!(texts(FragmentBy::Sentence), sentences);
        let paragraphs = ["🐡 Red fox.\nThe fox runs.", "A bird flies by, foxes too."];
        assert_eq!(texts(FragmentBy::Paragraph), paragraphs);
        assert_eq!(texts(FragmentBy::None), [TEXT.trim()]);
        assert_eq!(texts(FragmentBy::Word), ["fox", "fox", "runs"]);
        assert_eq!(found(&["nothing", ""], FragmentBy::Sentence, None), []);
    }

    #[test]
    fn highlight_offsets_use_the_requested_unit() {
        for (unit, start) in [
            (OffsetUnit::Utf8, 9),
            (OffsetUnit::Utf16, 7),
            (OffsetUnit::Codepoints, 6),
        ] {
            let all = found(&["x", TEXT], FragmentBy::Word, Some(unit));
            let place = all[0].place.clone().expect("asked for");
            assert_eq!(place.range, start..start + 3, "{unit:?}");
            assert_eq!(place.matches, vec![place.range], "{unit:?}");
            assert_eq!(place.element, Some(1));
        }
    }

    #[test]
    fn codepoint_offsets_are_correct_for_many_matches() {
        let text = "é fox ".repeat(100_000);
        let all = found(&[&text], FragmentBy::None, Some(OffsetUnit::Codepoints));
        let place = all[0].place.clone().expect("asked for");
        assert_eq!(place.range, 0..599_999);
        let expected = (0..100_000).map(|index| 6 * index + 2..6 * index + 5);
        assert!(place.matches.into_iter().eq(expected));
    }
}
