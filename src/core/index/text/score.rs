//! Okapi BM25 scoring (Robertson et al., 1994), with query term frequency weighting.

use super::postings::Corpus;
use crate::types::FullText;

/// The term frequency factor is precomputed for field lengths below this.
const PRECOMPUTED_LENGTHS: usize = 256;
/// The highest term frequency that is precomputed.
const PRECOMPUTED_COUNTS: usize = 4;

/// Assumed cap on the term frequency factor, whatever `k1` is. Exceeding it takes a term frequency this high, and makes score
/// sums inexact.
const TF_FACTOR_MAX: f64 = 1_024.0;

/// A BM25 scorer shared by all parts of a search.
#[derive(Debug, Clone, PartialEq)]
pub struct Scorer {
    k1: f64,
    /// `k1 (1 - b)`.
    norm: f64,
    /// `k1 b / average`, where `average` is the mean field length.
    norm_per_token: f64,
    /// The weight of each query token: IDF times the query frequency factor.
    weights: Vec<f64>,
    /// A power of two above all scores. Term scores are rounded to its precision, so sums are exact and order-independent.
    rounding_base: f64,
    /// Precomputed term frequency factors, by frequency (from 1), then length (from 0).
    tf_factors: Box<[f64]>,
}

impl Scorer {
    /// Creates a scorer; `query_counts` holds each token's frequency in the query.
    ///
    /// With N texts, document frequency n, term frequency f and query frequency q, a row scores the sum of
    /// `ln(1 + (N - n + 0.5) / (n + 0.5)) f (k1 + 1) / (f + k1 (1 - b + b length / average)) q (k3 + 1) / (q + k3)`.
    pub fn new(text: &FullText, query_counts: &[u32], corpus: &Corpus) -> Self {
        let texts = corpus.texts as f64;
        let (k1, b, k3) = (text.k1.0, text.b.0, text.k3.0);
        // Every counted text has at least one token.
        let average_length = (corpus.tokens as f64 / texts.max(1.0)).max(1.0);
        let weight = |(query_freq, doc_freq): (&u32, &u64)| {
            let (query_freq, doc_freq) = (f64::from(*query_freq), (*doc_freq as f64).min(texts));
            let idf = (1.0 + (texts - doc_freq + 0.5) / (doc_freq + 0.5)).ln();
            idf * query_freq * (k3 + 1.0) / (query_freq + k3)
        };
        let weights: Vec<f64> = query_counts
            .iter()
            .zip(&corpus.having)
            .map(weight)
            .collect();
        let max_score = 1.0 + weights.iter().sum::<f64>() * (k1 + 1.0).min(TF_FACTOR_MAX);
        let mut scorer = Self {
            k1,
            norm: k1 * (1.0 - b),
            norm_per_token: k1 * b / average_length,
            weights,
            rounding_base: power_of_two_above(max_score),
            tf_factors: Box::default(),
        };
        let mut tf_factors = Vec::with_capacity(PRECOMPUTED_COUNTS * PRECOMPUTED_LENGTHS);
        for count in 1..=PRECOMPUTED_COUNTS as u32 {
            let lengths = 0..PRECOMPUTED_LENGTHS as u32;
            tf_factors.extend(lengths.map(|length| scorer.tf_factor(count, length)));
        }
        scorer.tf_factors = tf_factors.into();
        scorer
    }

    fn tf_factor(&self, count: u32, length: u32) -> f64 {
        let (count, length) = (f64::from(count), f64::from(length));
        count * (self.k1 + 1.0) / (count + (self.norm + self.norm_per_token * length))
    }

    /// Scores a text. `counts` holds each token's frequency, followed by the number of prefix matches.
    pub fn score(&self, counts: &[u32], length: u32) -> f64 {
        let scores = counts
            .iter()
            .zip(&self.weights)
            .filter(|(count, _)| **count > 0);
        let scores = scores.map(|(count, weight)| self.term_score(*weight, *count, length));
        let prefix_count = counts.get(self.weights.len()).copied().unwrap_or(0);
        scores.sum::<f64>() + f64::from(u8::from(prefix_count > 0))
    }

    /// The weight of a token.
    pub(super) fn weight(&self, token: usize) -> f64 {
        self.weights.get(token).copied().unwrap_or(0.0)
    }

    /// The score of a token with term frequency `count`.
    #[inline]
    pub(super) fn term_score(&self, weight: f64, count: u32, length: u32) -> f64 {
        let (count_index, length_index) = (count.wrapping_sub(1) as usize, length as usize);
        let cached_factor =
            if count_index < PRECOMPUTED_COUNTS && length_index < PRECOMPUTED_LENGTHS {
                self.tf_factors
                    .get(count_index * PRECOMPUTED_LENGTHS + length_index)
            } else {
                None
            };
        let score =
            weight * cached_factor.map_or_else(|| self.tf_factor(count, length), |factor| *factor);
        let (rounded, min_score) = (score + self.rounding_base - self.rounding_base, self.unit());
        // A match never scores 0. (`f64::max` is slower.)
        if rounded > min_score {
            rounded
        } else {
            min_score
        }
    }

    /// The granularity of term scores.
    fn unit(&self) -> f64 {
        self.rounding_base * f64::EPSILON
    }

    /// An upper bound on the term score, given the maximum term frequency and minimum field length.
    pub(super) fn bound(&self, weight: f64, max_frequency: u16, min_length: u16) -> f64 {
        // Rounding can invert two scores by a few ULPs, and quantization by one more `unit`.
        const ROUNDING_SLACK: f64 = 1.0 + 1e-12;
        let score = match max_frequency {
            u16::MAX => weight * (self.k1 + 1.0),
            max_frequency => self.term_score(weight, max_frequency.into(), min_length.into()),
        };
        score * ROUNDING_SLACK + self.unit()
    }
}

/// A power of two at least twice `number`, which is at least 1. On overflow, returns one that disables rounding.
fn power_of_two_above(number: f64) -> f64 {
    const EXPONENT_MASK: u64 = 0x7ff << 52;
    if number < f64::MAX / 8.0 {
        4.0 * f64::from_bits(number.to_bits() & EXPONENT_MASK)
    } else {
        f64::MIN_POSITIVE / f64::EPSILON
    }
}
