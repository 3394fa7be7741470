//! Highlighting: selects the fragments of a text that best match a query.

use std::collections::BTreeSet;
use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::analyzer::Analyzer;
use crate::types::Analysis;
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

/// A candidate fragment.
#[derive(Debug, Clone, Default)]
struct Candidate {
    range: Range<usize>,
    /// Length in tokens.
    length: u32,
    matches: Vec<Range<usize>>,
    /// Term frequencies per query clause; the last entry counts prefix matches.
    counts: Vec<Vec<u32>>,
}

impl Candidate {
    /// Adds a match with its counts; overlapping bigrams merge into one match.
    fn add(&mut self, range: Range<usize>, counts: &[Vec<u32>]) {
        match self.matches.last_mut() {
            Some(last) if overlaps(last, &range) => last.end = last.end.max(range.end),
            _ => self.matches.push(range),
        }
        let total = self.counts.iter_mut().flatten();
        for (total, count) in total.zip(counts.iter().flatten()) {
            *total += count;
        }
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
    let mut scored_fragments: Vec<(f64, &str, Option<FragmentOffsets>)> = Vec::new();
    for (element, text) in texts.iter().enumerate() {
        let matching_ranges = candidates(&mut analyzer, text, clauses, options.by);
        let matching_ranges = matching_ranges
            .into_iter()
            .filter(|candidate| !candidate.matches.is_empty());
        let mut converter = options.offsets.map(|unit| OffsetConverter {
            text,
            unit,
            byte: 0,
            count: 0,
        });
        scored_fragments.extend(matching_ranges.map(|candidate| {
            let offsets = converter.as_mut().map(|converter| FragmentOffsets {
                range: converter.range(&candidate.range),
                matches: candidate
                    .matches
                    .iter()
                    .map(|range| converter.range(range))
                    .collect(),
                element: is_list.then_some(element),
            });
            (
                score(&candidate.counts, candidate.length),
                &text[candidate.range],
                offsets,
            )
        }));
    }
    // The sort is stable, so ties stay in text order.
    scored_fragments.sort_by(|(a, ..), (b, ..)| b.total_cmp(a));
    scored_fragments.truncate(options.limit);
    let to_fragment = |(_, text, offsets): (f64, &str, _)| Fragment {
        text: text.to_owned(),
        place: offsets,
    };
    scored_fragments.into_iter().map(to_fragment).collect()
}

/// Splits a text into candidate fragments and collects their matches.
fn candidates(
    analyzer: &mut Analyzer,
    text: &str,
    clauses: &[HighlightTerms<'_>],
    by: FragmentBy,
) -> Vec<Candidate> {
    let zero_counts = || {
        let counts = clauses
            .iter()
            .map(|clause| vec![0; clause.tokens.len() + 1]);
        counts.collect::<Vec<_>>()
    };
    let mut fragments: Vec<Candidate> = fragment_ranges(text, by)
        .into_iter()
        .map(|range| Candidate {
            range,
            counts: zero_counts(),
            ..Candidate::default()
        })
        .collect();
    let mut fragment_index = 0;
    let phrase_positions: Vec<Option<BTreeSet<usize>>> = clauses
        .iter()
        .map(|clause| Some(positions_in_phrase(analyzer, text, clause.phrase?)))
        .collect();
    analyzer.each(text, |token| {
        let mut counts = zero_counts();
        let mut is_match = false;
        for ((clause, counts), positions) in clauses.iter().zip(&mut counts).zip(&phrase_positions)
        {
            if positions
                .as_ref()
                .is_some_and(|positions| !positions.contains(&token.position))
            {
                continue;
            }
            if let Ok(index) = clause
                .tokens
                .binary_search_by(|term| (**term).cmp(token.text))
            {
                counts[index] = 1;
                is_match = true;
            }
            if clause
                .prefix
                .is_some_and(|prefix| token.text.starts_with(prefix))
            {
                counts[clause.tokens.len()] = 1;
                is_match = true;
            }
        }
        if by == FragmentBy::Word {
            let starts_new_fragment = |last: &Candidate| !overlaps(&last.range, &token.range);
            if !is_match {
                return true;
            }
            if fragments.last().is_none_or(starts_new_fragment) {
                fragments.push(Candidate {
                    range: token.range.clone(),
                    length: 1,
                    matches: vec![token.range],
                    counts,
                });
            } else if let Some(last) = fragments.last_mut() {
                last.range.end = last.range.end.max(token.range.end);
                last.length += 1;
                last.add(token.range, &counts);
            }
            return true;
        }
        while fragments
            .get(fragment_index)
            .is_some_and(|fragment| fragment.range.end <= token.range.start)
        {
            fragment_index += 1;
        }
        let Some(fragment) = fragments.get_mut(fragment_index) else {
            return false;
        };
        fragment.length += 1;
        // A match that spans two fragments counts for neither.
        if is_match && token.range.end <= fragment.range.end {
            fragment.add(token.range, &counts);
        }
        true
    });
    fragments
}

/// The positions of the tokens of a text that are part of an occurrence of a phrase.
fn positions_in_phrase(
    analyzer: &mut Analyzer,
    text: &str,
    phrase: &QueryTokens,
) -> BTreeSet<usize> {
    let terms = || phrase.tokens.iter().chain(&phrase.prefix);
    // For each token, where the phrase would start, and which of its terms the token would be.
    let mut matches: BTreeSet<(usize, usize)> = BTreeSet::new();
    analyzer.each(text, |token| {
        for (index, (offset, term)) in terms().enumerate() {
            let is_prefix = index == phrase.tokens.len();
            if **term == *token.text || (is_prefix && token.text.starts_with(&**term)) {
                matches.extend(
                    token
                        .position
                        .checked_sub(*offset)
                        .map(|start| (start, index)),
                );
            }
        }
        true
    });
    let is_complete =
        |start: &usize| (0..terms().count()).all(|index| matches.contains(&(*start, index)));
    let starts = matches
        .iter()
        .filter(|(_, index)| *index == 0)
        .map(|(start, _)| *start);
    let starts = starts.filter(is_complete);
    starts
        .flat_map(|start| terms().map(move |(offset, _)| start + offset))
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
