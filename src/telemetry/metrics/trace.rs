//! Metrics of the export of spans.

use prometheus::IntCounter;

use super::Registrar;
use crate::error::Result;

/// Spans that were sent to the collector. Cloning shares the numbers.
#[derive(Debug, Clone)]
pub struct TraceMetrics {
    /// Spans that the collector took.
    pub exported: IntCounter,
    /// Spans that it refused or never got.
    pub failed: IntCounter,
}

impl TraceMetrics {
    pub(super) fn new(registrar: &mut Registrar) -> Result<Self> {
        let spans = registrar.counters(
            "elacsym_trace_spans_total",
            "Spans sent to the collector, by outcome.",
            &["outcome"],
        )?;
        Ok(Self {
            exported: spans.with_label_values(&["exported"]),
            failed: spans.with_label_values(&["failed"]),
        })
    }
}
