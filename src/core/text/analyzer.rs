//! The analyzer: tokenizes and normalises text.

use std::fmt;
use std::ops::Range;

use alyze::analyze::{
    AnalysisOptions, LanguageWithStopwords, ReusableBuffer, StemmingLanguage, StopwordRemoval,
    TokenizerOptions,
};

use super::char_filter::{CharFilter, is_unspaced};
use super::derived::Deriver;
use super::grams::{Gram, Grams, each_gram};
use super::pieces;
use super::stopwords::Stopwords;
use crate::types::tokens::{Derivation, Occurrence, Symbols};
use crate::types::{Analysis, Language, Tokenizer};

/// Position gap between list elements, so that no phrase spans two of them. Stored positions depend on it.
pub const POSITION_GAP: usize = 1 << 16;

/// A token of a text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Token<'a> {
    /// The normalised term.
    pub text: &'a str,
    /// Position in the token stream; removed tokens count too.
    pub position: usize,
    /// Number of positions spanned: bigrams overlap.
    pub position_length: usize,
    /// Byte range in the original text.
    pub range: Range<usize>,
}

/// A reusable analyzer that caches stems.
pub struct Analyzer {
    tokenizer: Tokenizer,
    case_sensitive: bool,
    pipeline: Pipeline,
    filter: CharFilter,
    grams: Grams,
    layer: Layer,
}

/// The step after the pipeline.
enum Layer {
    None,
    /// Marks the stems of a query, in this buffer.
    MarkStems(String),
    /// Adds the derived terms to the words of a document.
    Derive(Deriver),
}

/// The pipeline of `alyze`, with the stop words that it lacks.
struct Pipeline {
    analyzer: alyze::analyze::Analyzer<'static>,
    buffer: ReusableBuffer,
    stopwords: Option<Stopwords>,
}

impl Pipeline {
    fn analyze(&mut self, text: &str, visit: impl FnMut(alyze::analyze::Token<'_>) -> bool) {
        self.analyze_inputs(1, |_| text, visit);
    }

    /// Analyzes texts, given by their numbers, as if they were one.
    fn analyze_inputs<'a>(
        &mut self,
        n_inputs: usize,
        input: impl Fn(usize) -> &'a str,
        mut visit: impl FnMut(alyze::analyze::Token<'_>) -> bool,
    ) {
        let inputs = (0..n_inputs).map(&input);
        self.analyzer
            .analyze_inputs(inputs, &mut self.buffer, |token| {
                let is_stopword = self.stopwords.as_mut().is_some_and(|stopwords| {
                    stopwords.contains(&input(token.input_index)[token.byte_range.clone()])
                });
                is_stopword || visit(token)
            });
    }
}

impl Analyzer {
    /// Creates an analyzer. Ignores options that the tokenizer does not support; binding rejects those.
    pub fn new(analysis: &Analysis) -> Self {
        match analysis.tokenizer {
            Tokenizer::MultilingualV2 => Self {
                layer: Layer::Derive(Deriver::new(analysis)),
                ..Self::plain(&analysis.as_written())
            },
            _ => Self::plain(analysis),
        }
    }

    /// Creates an analyzer that gives each word one term without a mark, also a stop word.
    pub(super) fn without_marks(analysis: &Analysis) -> Self {
        Self::plain(&Analysis {
            remove_stopwords: false,
            ..*analysis
        })
    }

    fn plain(analysis: &Analysis) -> Self {
        let folds_case = !analysis.case_sensitive;
        let removes_stopwords = folds_case && analysis.remove_stopwords;
        let stopwords = stopwords(analysis.language).map(StopwordRemoval::ForLanguage);
        let options = AnalysisOptions {
            tokenizer: TokenizerOptions::UAX29Word(Default::default()),
            maximum_token_length: Some(usize::from(analysis.max_token_length)),
            case_sensitive: analysis.case_sensitive,
            stopword_removal: stopwords.filter(|_| removes_stopwords),
            stemming: (folds_case && analysis.stemming)
                .then(|| stemming_language(analysis.language)),
            ascii_folding: analysis.ascii_folding,
        };
        Self {
            tokenizer: analysis.tokenizer,
            case_sensitive: analysis.case_sensitive,
            pipeline: Pipeline {
                analyzer: alyze::analyze::Analyzer::new(options),
                buffer: ReusableBuffer::new(),
                stopwords: (removes_stopwords && stopwords.is_none())
                    .then(|| Stopwords::of(analysis)),
            },
            filter: CharFilter::new(analysis),
            grams: match analysis.max_token_length {
                1 => Grams::Letters,
                _ => Grams::LettersAndPairs,
            },
            layer: Layer::None,
        }
    }

    /// Creates a query analyzer, which emits one term for each word, and a unigram only where there is no bigram.
    pub fn for_query(analysis: &Analysis) -> Self {
        let document_analyzer = Self::plain(analysis);
        let grams = match document_analyzer.grams {
            Grams::LettersAndPairs => Grams::Pairs,
            grams => grams,
        };
        Self {
            grams,
            layer: match analysis.has_both_forms() {
                true => Layer::MarkStems(String::new()),
                false => Layer::None,
            },
            ..document_analyzer
        }
    }

    /// Calls `visit` with every term of a text, in order.
    pub fn each_token(&mut self, text: &str, visit: &mut dyn FnMut(&str)) {
        self.each(text, |token| {
            visit(token.text);
            true
        });
    }

    /// Calls `visit` with every term of a row's texts and its place among them all, in order, until it returns false.
    pub fn each_in_row<'t>(
        &mut self,
        texts: impl Iterator<Item = &'t str>,
        mut visit: impl FnMut(&str, Occurrence) -> bool,
    ) {
        let gap = match self.tokenizer {
            Tokenizer::PreTokenizedArray => 0,
            _ => POSITION_GAP,
        };
        let (mut base, mut should_continue) = (0, true);
        for text in texts {
            let mut next_position = base;
            self.each(text, |token| {
                next_position = base + token.position + 1;
                let neighbours = [token.range.start.wrapping_sub(1), token.range.end];
                let neighbours = neighbours.map(|offset| text.as_bytes().get(offset));
                let occurrence = Occurrence {
                    position: base + token.position,
                    symbols: Symbols::among(neighbours.into_iter().flatten()),
                };
                should_continue = visit(token.text, occurrence);
                should_continue
            });
            if !should_continue {
                return;
            }
            base = next_position + gap;
        }
    }

    /// Like [`Self::each_in_row`], in the form that an index is built with.
    pub fn tokenize(&mut self, texts: &[&str], visit: &mut dyn FnMut(&str, Occurrence)) {
        self.each_in_row(texts.iter().copied(), |term, occurrence| {
            visit(term, occurrence);
            true
        });
    }

    /// Calls `visit` with every token of a text, in order, until it returns false.
    pub fn each(&mut self, text: &str, mut visit: impl FnMut(Token<'_>) -> bool) {
        let mut layer = std::mem::replace(&mut self.layer, Layer::None);
        self.each_word(text, |token| match &mut layer {
            Layer::MarkStems(term) if !token.text.starts_with(is_unspaced) => {
                Derivation::Stem.begin(term);
                term.push_str(token.text);
                visit(Token {
                    text: term,
                    ..token
                })
            }
            Layer::Derive(deriver) => {
                visit(token.clone()) && deriver.each(text, &token, &mut visit)
            }
            Layer::None | Layer::MarkStems(_) => visit(token),
        });
        self.layer = layer;
    }

    /// Like [`Self::each`], without marks and derived terms.
    pub(super) fn each_word(&mut self, text: &str, mut visit: impl FnMut(Token<'_>) -> bool) {
        let ideographs_alone = match self.tokenizer {
            Tokenizer::PreTokenizedArray => {
                visit(Token {
                    text,
                    position: 0,
                    position_length: 1,
                    range: 0..text.len(),
                });
                return;
            }
            Tokenizer::CjkBigram => {
                let mut n_added_positions = 0;
                self.pipeline.analyze(text, |token| {
                    each_bigram(token.text, |pair, number| {
                        n_added_positions += usize::from(number > 0);
                        visit(Token {
                            text: pair,
                            position: token.position + n_added_positions,
                            position_length: 1,
                            range: token.byte_range.clone(),
                        })
                    })
                });
                return;
            }
            Tokenizer::MultilingualV1 | Tokenizer::MultilingualV2
                if !self.filter.is_unchanged(text) =>
            {
                self.each_filtered(text, visit);
                return;
            }
            Tokenizer::WordV3
            | Tokenizer::WordV4
            | Tokenizer::MultilingualV1
            | Tokenizer::MultilingualV2 => {
                self.pipeline.analyze(text, |token| {
                    visit(Token {
                        text: token.text,
                        position: token.position,
                        position_length: 1,
                        range: token.byte_range,
                    })
                });
                return;
            }
            Tokenizer::WordV2 => true,
            Tokenizer::WordV0 | Tokenizer::WordV1 => false,
        };
        let emoji = self.tokenizer != Tokenizer::WordV0;
        let mut next_position = 0;
        for piece in pieces::split(text, ideographs_alone, emoji) {
            let start = piece.range.start;
            let piece_text = text.get(piece.range.clone()).unwrap_or_default();
            if piece.bypasses_pipeline {
                let folded_text = if self.case_sensitive {
                    piece_text.to_owned()
                } else {
                    piece_text.to_lowercase()
                };
                let token = Token {
                    text: &folded_text,
                    position: next_position,
                    position_length: 1,
                    range: piece.range,
                };
                next_position += 1;
                if !visit(token) {
                    return;
                }
                continue;
            }
            let (first, mut should_continue) = (next_position, true);
            // A removed token still takes a position.
            next_position += 1;
            self.pipeline.analyze(piece_text, |token| {
                next_position = next_position.max(first + token.position + 1);
                should_continue = visit(Token {
                    text: token.text,
                    position: first + token.position,
                    position_length: 1,
                    range: start + token.byte_range.start..start + token.byte_range.end,
                });
                should_continue
            });
            if !should_continue {
                return;
            }
        }
    }

    /// Tokenizes a text that needs the character filter.
    fn each_filtered(&mut self, text: &str, mut visit: impl FnMut(Token<'_>) -> bool) {
        self.filter.read(text);
        let (filter, grams) = (&self.filter, self.grams);
        let filtered_text = filter.text();
        // Replace each unspaced run with a placeholder word, so that the pipeline counts positions across the whole text.
        let input = |index: usize| match index % 2 {
            0 => &filtered_text[filter.part_range(index)],
            _ => "0",
        };
        let mut n_added_positions = 0;
        self.pipeline
            .analyze_inputs(filter.n_parts(), input, |token| {
                let span = filter.part_range(token.input_index);
                let position = token.position + n_added_positions;
                let mut emit_token = |text, position, position_length, range: Range<usize>| {
                    visit(Token {
                        text,
                        position,
                        position_length,
                        range: filter
                            .original_range(span.start + range.start..span.start + range.end),
                    })
                };
                if token.input_index % 2 == 0 {
                    return emit_token(token.text, position, 1, token.byte_range);
                }
                let run = &filtered_text[span.clone()];
                let letters = each_gram(run, grams, |gram: Gram| {
                    let text = &run[gram.range.clone()];
                    emit_token(text, position + gram.position, gram.length, gram.range)
                });
                n_added_positions += letters.unwrap_or(1) - 1;
                letters.is_some()
            });
    }
}

impl fmt::Debug for Analyzer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Analyzer")
            .field("tokenizer", &self.tokenizer)
            .finish_non_exhaustive()
    }
}

/// Emits the bigrams of a Hangul or Katakana word, or any other word unchanged. Stops and returns false when `visit` does.
fn each_bigram(word: &str, mut visit: impl FnMut(&str, usize) -> bool) -> bool {
    let is_paired =
        |letter: char| matches!(letter, '\u{ac00}'..='\u{d7a3}' | '\u{30a0}'..='\u{30ff}');
    if !word.chars().all(is_paired) || word.chars().nth(2).is_none() {
        return visit(word, 0);
    }
    let starts = word.char_indices().map(|(start, _)| start);
    let ends = starts.clone().skip(2).chain([word.len()]);
    let mut bigrams = starts.zip(ends).enumerate();
    bigrams.all(|(position, (start, end))| visit(&word[start..end], position))
}

/// The list of `alyze`. [`Stopwords`] has the other languages.
fn stopwords(language: Language) -> Option<LanguageWithStopwords> {
    Some(match language {
        Language::Danish => LanguageWithStopwords::Danish,
        Language::Dutch => LanguageWithStopwords::Dutch,
        Language::English => LanguageWithStopwords::English,
        Language::Finnish => LanguageWithStopwords::Finnish,
        Language::French => LanguageWithStopwords::French,
        Language::German => LanguageWithStopwords::German,
        Language::Hungarian => LanguageWithStopwords::Hungarian,
        Language::Italian => LanguageWithStopwords::Italian,
        Language::Norwegian => LanguageWithStopwords::Norwegian,
        Language::Portuguese => LanguageWithStopwords::Portuguese,
        Language::Russian => LanguageWithStopwords::Russian,
        Language::Spanish => LanguageWithStopwords::Spanish,
        Language::Swedish => LanguageWithStopwords::Swedish,
        Language::Arabic
        | Language::Greek
        | Language::Romanian
        | Language::Tamil
        | Language::Turkish => return None,
    })
}

fn stemming_language(language: Language) -> StemmingLanguage {
    match language {
        Language::Arabic => StemmingLanguage::Arabic,
        Language::Danish => StemmingLanguage::Danish,
        Language::Dutch => StemmingLanguage::Dutch,
        Language::English => StemmingLanguage::English,
        Language::Finnish => StemmingLanguage::Finnish,
        Language::French => StemmingLanguage::French,
        Language::German => StemmingLanguage::German,
        Language::Greek => StemmingLanguage::Greek,
        Language::Hungarian => StemmingLanguage::Hungarian,
        Language::Italian => StemmingLanguage::Italian,
        Language::Norwegian => StemmingLanguage::Norwegian,
        Language::Portuguese => StemmingLanguage::Portuguese,
        Language::Romanian => StemmingLanguage::Romanian,
        Language::Russian => StemmingLanguage::Russian,
        Language::Spanish => StemmingLanguage::Spanish,
        Language::Swedish => StemmingLanguage::Swedish,
        Language::Tamil => StemmingLanguage::Tamil,
        Language::Turkish => StemmingLanguage::Turkish,
    }
}
