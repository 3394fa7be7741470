//! Nearest-neighbour search in segments: in the vector indexes that span them, by each segment's clusters or its tenants' codes, or exact.
//!
//! Owns: the choice among these, and when to schedule a warm-up. Must not know: the tail. Read `plan.rs` first, then `search.rs`
//! and `strategy.rs`.
//!
//! Codes only select candidates. These are re-ranked by their full vectors, so every returned distance is exact.

mod code_lists;
mod exact;
mod far_filter;
mod filter;
pub(super) mod inputs;
pub(super) mod leaves;
pub(super) mod plan;
pub(super) mod read_ahead;
pub(super) mod rerank;
pub(super) mod search;
mod segments;
pub(super) mod shared_leaves;
pub(super) mod strategy;
pub(super) mod tenants;
