//! Garbage collection metrics.

use prometheus::IntCounter;

use super::Registrar;
use crate::error::Result;

/// Garbage collection counters.
#[derive(Debug, Clone)]
pub struct GcMetrics {
    /// Passes, each over one namespace.
    pub passes_total: IntCounter,
    /// Failed passes; no live data was deleted.
    pub failures_total: IntCounter,
    /// Objects deleted.
    pub deleted_objects_total: IntCounter,
    /// Bytes deleted, where sizes were known.
    pub deleted_bytes_total: IntCounter,
    /// Dropped namespaces that were permanently deleted.
    pub reaped_total: IntCounter,
}

impl GcMetrics {
    pub(super) fn new(registrar: &mut Registrar) -> Result<Self> {
        Ok(Self {
            passes_total: registrar.counter(
                "elacsym_gc_passes_total",
                "Garbage collection passes, each over one namespace.",
            )?,
            failures_total: registrar.counter(
                "elacsym_gc_failures_total",
                "Garbage collection passes that failed, plus failed steps of the work that enforces `retention.erasure_deadline`. A \
                 failed pass never deletes data that is still needed.",
            )?,
            deleted_objects_total: registrar.counter(
                "elacsym_gc_deleted_objects_total",
                "Objects that garbage collection has deleted from the bucket.",
            )?,
            deleted_bytes_total: registrar.counter(
                "elacsym_gc_deleted_bytes_total",
                "Bytes that garbage collection has deleted from the bucket.",
            )?,
            reaped_total: registrar.counter(
                "elacsym_gc_reaped_total",
                "Deleted namespaces whose data garbage collection has removed permanently.",
            )?,
        })
    }
}
