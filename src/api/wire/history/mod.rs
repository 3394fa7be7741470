//! Branches, copies, snapshots, backups, merges, undos and erasures. Read `requests.rs` first.

pub mod copy;
pub mod erasure;
pub mod requests;
