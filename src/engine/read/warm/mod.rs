//! The vector indexes that frequent searches bring into memory, and the background jobs that build them.
//!
//! Must not know: queries or their sources. Read `queue.rs` first, then `join.rs` and `joined_index.rs`.

pub(super) mod join;
pub(super) mod joined_index;
pub(super) mod partial;
pub(super) mod queue;
