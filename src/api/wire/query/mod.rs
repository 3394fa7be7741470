//! Query requests and their responses. Read `body.rs` first, then `subquery.rs` and `reply.rs`.

pub(crate) mod aggregate;
pub mod body;
pub(crate) mod compute;
pub mod distance;
pub mod estimate;
pub mod explanation;
pub mod export;
pub(crate) mod limit;
pub mod multi;
pub(crate) mod options;
pub(crate) mod point;
pub(crate) mod rank;
pub mod recall;
mod refinement;
pub mod reply;
mod rerank;
pub(crate) mod score;
pub(crate) mod search;
pub mod stream;
pub mod subquery;
pub mod views;
