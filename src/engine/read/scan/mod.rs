//! Exact scans of the tail and of segments: pruning, filters and sort orders.
//!
//! Owns: which rows of a part match, and its top rows. Must not know: vector indexes, other parts' results. Read `segment.rs` first,
//! then `filter.rs` and `tail.rs`.

mod by_text;
pub(super) mod chunks;
pub(super) mod filter;
pub(super) mod plan;
pub(super) mod policy;
pub(super) mod prune;
pub(super) mod segment;
pub(super) mod selectivity;
pub(super) mod tail;
mod tiers;
pub(super) mod top;

/// Maximum bytes of codes and vectors scanned on the calling task: a few hundred microseconds, little more than two thread switches.
pub(super) const INLINE_SCAN_BYTES: u64 = 2 << 20;
