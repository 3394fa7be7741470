//! Span export metrics.

use prometheus::IntCounter;

use super::Registrar;
use crate::error::Result;

/// Span export counters, shared by clones.
#[derive(Debug, Clone)]
pub struct TraceMetrics {
    /// Spans accepted by the collector.
    pub exported: IntCounter,
    /// Spans rejected or not delivered.
    pub failed: IntCounter,
}

impl TraceMetrics {
    pub(super) fn new(registrar: &mut Registrar) -> Result<Self> {
        let spans = registrar.counters(
            "elacsym_trace_spans_total",
            "Trace spans sent to the OpenTelemetry collector. `outcome` is `exported` or `failed`.",
            &["outcome"],
        )?;
        Ok(Self {
            exported: spans.with_label_values(&["exported"]),
            failed: spans.with_label_values(&["failed"]),
        })
    }
}
