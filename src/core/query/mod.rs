//! Query types, and the merging of partial results. No IO.
//!
//! Must not know: where rows are stored. Read `request.rs` first.

pub mod attribute;
pub mod bind;
pub mod comparison;
pub mod compute;
pub mod cursor;
pub mod embed;
pub mod exact;
pub mod examples;
pub mod facets;
pub mod fuse;
mod key;
pub mod late_interaction;
pub mod order;
mod page;
pub mod plan;
pub mod reply;
pub mod request;
pub mod rerank;
pub mod score;
pub mod search;
pub mod stage;
pub mod tiers;
pub mod totals;
pub mod union;

pub use bind::{BoundQuery, BoundRank, bind};
pub use totals::{BoundTotals, IndexedTotals, Totals};
