//! Differences between two states of a namespace. Read `since.rs` first, then `diff.rs`.

pub(super) mod diff;
pub(super) mod documents;
mod evolution;
pub(super) mod revoked;
pub(super) mod since;
