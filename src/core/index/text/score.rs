//! Okapi BM25 scoring (Robertson et al., 1994), with query term frequency weighting.

use super::postings::Corpus;
use crate::types::FullText;

/// The term frequency factor is precomputed for field lengths below this.
const LENGTHS_KNOWN: usize = 256;
/// The highest term frequency that is precomputed.
const COUNTS_KNOWN: usize = 4;

/// Assumed cap on the term frequency factor, whatever `k1` is. Exceeding it takes a term frequency this high, and makes score
/// sums inexact.
const SHARE_MAX: f64 = 1_024.0;

/// A BM25 scorer shared by all parts of a search.
#[derive(Debug, Clone, PartialEq)]
pub struct Scorer {
    k1: f64,
    /// `k1 (1 - b)`.
    norm: f64,
    /// `k1 b / average`, where `average` is the mean field length.
    norm_a_token: f64,
    /// The weight of each query token: IDF times the query frequency factor.
    weights: Vec<f64>,
    /// A power of two above all scores. Term scores are rounded to its precision, so sums are exact and order-independent.
    above: f64,
    /// Precomputed term frequency factors, by frequency (from 1), then length (from 0).
    known: Box<[f64]>,
}

impl Scorer {
    /// Creates a scorer; `asked` holds each token's frequency in the query.
    ///
    /// With N texts, document frequency n, term frequency f and query frequency q, a row scores the sum of
    /// `ln(1 + (N - n + 0.5) / (n + 0.5)) f (k1 + 1) / (f + k1 (1 - b + b length / average)) q (k3 + 1) / (q + k3)`.
    pub fn new(text: &FullText, asked: &[u32], corpus: &Corpus) -> Self {
        let texts = corpus.texts as f64;
        let (k1, b, k3) = (text.k1.0, text.b.0, text.k3.0);
        // Every counted text has at least one token.
        let average = (corpus.tokens as f64 / texts.max(1.0)).max(1.0);
        let weight = |(asked, having): (&u32, &u64)| {
            let (asked, having) = (f64::from(*asked), (*having as f64).min(texts));
            let rarity = (1.0 + (texts - having + 0.5) / (having + 0.5)).ln();
            rarity * asked * (k3 + 1.0) / (asked + k3)
        };
        let weights: Vec<f64> = asked.iter().zip(&corpus.having).map(weight).collect();
        let most = 1.0 + weights.iter().sum::<f64>() * (k1 + 1.0).min(SHARE_MAX);
        let mut scorer = Self {
            k1,
            norm: k1 * (1.0 - b),
            norm_a_token: k1 * b / average,
            weights,
            above: power_above(most),
            known: Box::default(),
        };
        let mut known = Vec::with_capacity(COUNTS_KNOWN * LENGTHS_KNOWN);
        for count in 1..=COUNTS_KNOWN as u32 {
            let lengths = 0..LENGTHS_KNOWN as u32;
            known.extend(lengths.map(|length| scorer.work_out(count, length)));
        }
        scorer.known = known.into();
        scorer
    }

    fn work_out(&self, count: u32, length: u32) -> f64 {
        let (count, length) = (f64::from(count), f64::from(length));
        count * (self.k1 + 1.0) / (count + (self.norm + self.norm_a_token * length))
    }

    /// Scores a text. `counts` holds each token's frequency, followed by the number of prefix matches.
    pub fn score(&self, counts: &[u32], length: u32) -> f64 {
        let parts = counts
            .iter()
            .zip(&self.weights)
            .filter(|(count, _)| **count > 0);
        let parts = parts.map(|(count, weight)| self.part(*weight, *count, length));
        let prefixed = counts.get(self.weights.len()).copied().unwrap_or(0);
        parts.sum::<f64>() + f64::from(u8::from(prefixed > 0))
    }

    /// The weight of a token.
    pub(super) fn weight(&self, token: usize) -> f64 {
        self.weights.get(token).copied().unwrap_or(0.0)
    }

    /// The score of a token with term frequency `count`.
    #[inline]
    pub(super) fn part(&self, weight: f64, count: u32, length: u32) -> f64 {
        let (more, short) = (count.wrapping_sub(1) as usize, length as usize);
        let known = match more < COUNTS_KNOWN && short < LENGTHS_KNOWN {
            true => self.known.get(more * LENGTHS_KNOWN + short),
            false => None,
        };
        let part = weight * known.map_or_else(|| self.work_out(count, length), |known| *known);
        let (rounded, least) = (part + self.above - self.above, self.unit());
        // A match never scores 0. (`f64::max` is slower.)
        match rounded > least {
            true => rounded,
            false => least,
        }
    }

    /// The granularity of term scores.
    fn unit(&self) -> f64 {
        self.above * f64::EPSILON
    }

    /// An upper bound on the term score, given the maximum term frequency and minimum field length.
    pub(super) fn bound(&self, weight: f64, most: u16, least: u16) -> f64 {
        // Rounding can invert two scores by a few ULPs, and quantization by one more `unit`.
        const ROUNDED: f64 = 1.0 + 1e-12;
        let part = match most {
            u16::MAX => weight * (self.k1 + 1.0),
            most => self.part(weight, most.into(), least.into()),
        };
        part * ROUNDED + self.unit()
    }
}

/// A power of two at least twice `number`, which is at least 1. On overflow, returns one that disables rounding.
fn power_above(number: f64) -> f64 {
    const EXPONENT: u64 = 0x7ff << 52;
    match number < f64::MAX / 8.0 {
        true => 4.0 * f64::from_bits(number.to_bits() & EXPONENT),
        false => f64::MIN_POSITIVE / f64::EPSILON,
    }
}
