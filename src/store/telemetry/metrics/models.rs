//! Metrics of the calls to embedding and reranking models.

use prometheus::{HistogramVec, IntCounterVec};

use super::Registrar;
use crate::error::Result;

/// Calls to models, labelled by the names in the settings.
#[derive(Debug, Clone)]
pub struct ModelMetrics {
    /// Attempts, by model and result.
    pub calls_total: IntCounterVec,
    /// The duration of attempts.
    pub call_seconds: HistogramVec,
    /// Texts embedded or reranked.
    pub texts_total: IntCounterVec,
    /// Tokens embedded.
    pub tokens_total: IntCounterVec,
}

impl ModelMetrics {
    pub(super) fn new(registrar: &mut Registrar) -> Result<Self> {
        Ok(Self {
            calls_total: registrar.counters(
                "elacsym_model_calls_total",
                "Calls to embedding and reranking models, including retries. `result` is `ok`, `rate_limited`, `unavailable`, `invalid` \
                 (the response was not usable) or `refused`.",
                &["model", "result"],
            )?,
            call_seconds: registrar.histograms(
                "elacsym_model_call_seconds",
                "Duration of calls to embedding and reranking models.",
                &["model"],
            )?,
            texts_total: registrar.counters(
                "elacsym_model_texts_total",
                "Texts that models have embedded or reranked.",
                &["model"],
            )?,
            tokens_total: registrar.counters(
                "elacsym_model_tokens_total",
                "Tokens that models have embedded.",
                &["model"],
            )?,
        })
    }
}
