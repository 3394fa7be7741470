//! Results over all matching rows: aggregates, row counts and the checksum. Read `totals.rs` first.

pub(super) mod checksum;
pub(super) mod count;
pub(super) mod totals;
