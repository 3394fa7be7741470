//! Explanations: `plan.rs` describes how a query would run, `rows.rs` why each row was returned.

pub(super) mod plan;
pub(super) mod rows;
