//! The division of a cache's memory, and its other limits.

use crate::types::limits;

/// Cache limits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CacheLimits {
    /// Memory for cached blocks and codes, including overhead, bytes. Blocks also use what decoded values and filter results have
    /// never needed.
    pub capacity_bytes: u64,
    /// Memory for cached decoded values, bytes. A single value may exceed it.
    pub decoded_bytes: u64,
    /// Memory for cached filter results, bytes. Results above a quarter of it are not cached.
    pub selected_bytes: u64,
    /// The part of `capacity_bytes` available to vector codes, at most half. Blocks use the rest.
    pub codes_bytes: u64,
    /// Maximum bytes that one scan may admit.
    pub scan_bytes: u64,
    /// Memory for in-flight requests, bytes; at least twice the largest request.
    pub in_flight_bytes: u64,
    /// Maximum concurrent requests, at least 1.
    pub in_flight_gets: usize,
    /// Working memory for decoding blocks, bytes.
    pub work_bytes: u64,
    /// Maximum wait for a request permit, and again for memory, milliseconds.
    pub wait_ms: u64,
    /// The bytes that cost as much as a request to a remote store.
    pub request_price_bytes: u64,
}

impl CacheLimits {
    /// Divides `total_bytes`: 3/16 for decoded values, 1/16 for filter results, the rest for blocks. One scan may fill
    /// half of the block memory, as may vector codes. In-flight requests get an extra quarter, clamped to between 32
    /// and 256 MiB.
    pub fn of_total(total_bytes: u64) -> Self {
        let selected_bytes = total_bytes / 16;
        let decoded_bytes = 3 * selected_bytes;
        let capacity_bytes = total_bytes - decoded_bytes - selected_bytes;
        Self {
            capacity_bytes,
            decoded_bytes,
            selected_bytes,
            codes_bytes: capacity_bytes / 2,
            scan_bytes: capacity_bytes / 2,
            in_flight_bytes: (total_bytes / 4).clamp(32 << 20, 256 << 20),
            in_flight_gets: limits::CACHE_GETS_MAX,
            work_bytes: limits::QUERY_BYTES_DEFAULT,
            wait_ms: 30_000,
            request_price_bytes: limits::REQUEST_PRICE_BYTES,
        }
    }

    /// Sets the working memory for decoding blocks.
    #[must_use]
    pub fn with_work(mut self, bytes: u64) -> Self {
        self.work_bytes = bytes;
        self
    }
}
