//! Encoding and decoding of stored objects, including their magic, version and checksum.
//!
//! Must not know: IO, callers. Input is untrusted and must never cause a panic. Read `wal.rs` first; each file has a page in
//! `docs/format/`.

// These lints enforce that offsets are bounds-checked.
#![deny(clippy::unwrap_used, clippy::indexing_slicing)]

pub mod access;
pub mod backup;
pub mod deletions;
pub mod dirty;
mod effects;
pub mod erasure;
pub mod frame;
pub mod iceberg;
mod json;
pub mod live;
pub mod manifest;
pub mod path;
pub mod record;
pub mod references;
pub mod retention;
pub mod segment;
pub mod usage;
pub mod vector_index;
pub mod wal;

pub use effects::Effects;
pub use frame::corrupt;
pub use wal::Slot;
