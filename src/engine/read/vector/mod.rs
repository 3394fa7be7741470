//! Nearest-neighbour search in segments: exact, by each segment's clusters, or in a joined index.
//!
//! Owns: the choice among these, and when to schedule a warm-up. Must not know: the tail. Read `segments.rs` first, then `joined.rs`.

mod exact;
pub(super) mod inputs;
mod joined;
mod joining;
pub(super) mod segments;
