//! Branches, copies, snapshots, backups, merges and undos. Read `requests.rs` first.

pub mod copy;
pub mod requests;
