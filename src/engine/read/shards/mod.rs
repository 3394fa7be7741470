//! Queries on several servers. The root, which got the request, fixes the state, scans the tail and merges; leaves scan segments.
//!
//! Owns: the dealing of segments, the sum of term statistics, the fallback. Must not know: how a segment is scanned. Read `root.rs`
//! first. A share runs through the same code on a leaf and on the root, so a server that fails costs time, never rows.

pub(super) mod leaf;
pub(super) mod root;
mod task;
