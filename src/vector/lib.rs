//! The vector search of Elacsym: distances at memory bandwidth, RaBitQ codes and IVF indexes.
//!
//! Owns: metric definitions, the prepared query, top-k, the kernels and their runtime selection.
//! Must not know: documents, schemas, segments, files, threads; a vector here is a slice of `f32`.
//! Read first: `metric.rs` (the definitions), then [`PreparedQuery::distances`] (the entry point).

mod clustering;
mod distance;
pub mod executor;
pub mod ivf;
pub mod kernel;
pub mod leaves;
mod metric;
pub mod muvera;
pub mod rabitq;
mod topk;

use elacsym_types::{error, types};

pub use distance::PreparedQuery;
pub use topk::{Distance, TopK};

#[cfg(test)]
mod tests;
