//! The parts that all vector indexes are built from: k-means, sampling, outliers and selection.
//!
//! Owns: clustering of `f32` rows in memory. Must not know: codes, index layouts, queries. Read first: `kmeans.rs`.

pub(crate) mod cutoff;
pub(crate) mod kmeans;
pub(crate) mod nearest;
pub(crate) mod outliers;
pub(crate) mod rng;
pub(crate) mod select;
