//! Metrics of the memory limit.

use prometheus::{IntCounter, IntGauge};

use super::Registrar;
use crate::error::Result;

/// The memory limit of a server, and what holds it.
#[derive(Debug, Clone)]
pub struct MemoryMetrics {
    /// The limit.
    pub limit_bytes: IntGauge,
    /// Bytes that the cache has given up for work.
    pub evicted_bytes_total: IntCounter,
    /// Reservations that have waited for room.
    pub waits_total: IntCounter,
    /// Reservations that have found no room.
    pub refusals_total: IntCounter,
}

impl MemoryMetrics {
    pub(super) fn new(registrar: &mut Registrar) -> Result<Self> {
        Ok(Self {
            limit_bytes: registrar.gauge(
                "elacsym_memory_limit_bytes",
                "The server's memory limit (`memory.limit`), which applies to the resident memory of the process.",
            )?,
            evicted_bytes_total: registrar.counter(
                "elacsym_memory_evicted_bytes_total",
                "Bytes that were evicted from the cache to make room for other work under the memory limit.",
            )?,
            waits_total: registrar.counter(
                "elacsym_memory_waits_total",
                "Times that a request or background job needed a large amount of memory and had to wait for room under the memory limit.",
            )?,
            refusals_total: registrar.counter(
                "elacsym_memory_refusals_total",
                "Times that a request or background job needed a large amount of memory and found no room under the memory limit.",
            )?,
        })
    }
}
