//! The inverted file (IVF) index: vectors are clustered so that a query probes only nearby clusters.
//!
//! Owns: clustering, encoding rows by cluster, selecting and scanning clusters.
//! Must not know: files, caches, threads, documents; bytes of clusters are handed in. Read first:
//! [`build`](mod@build), then [`Search`].
//!
//! An index numbers *slots* in cluster order and records the row in each, so rows keep their own order.

mod assignment;
pub mod build;
mod chance;
mod choose;
mod clumps;
mod clusters;
mod coded;
mod cutoff;
mod division;
mod graph;
mod index;
mod joint;
mod kmeans;
mod nearest;
mod neighbours;
mod outliers;
mod partial;
mod reach;
mod recluster;
mod scan;
mod search;
mod shortlist;
mod slot_filter;
mod stop;
#[cfg(test)]
mod tests;
mod tree;

pub use assignment::Assignment;
pub use choose::Near;
pub use clusters::{Clusters, Place, Slots};
pub use division::Division;
pub use index::{Cluster, Index};
pub use joint::{Joint, Source};
pub use reach::Reach;
pub use scan::{ClusterBytes, Matching};
pub use search::{Candidate, MISSED, Search, Searched, deviations};
pub use slot_filter::SlotFilter;
pub use tree::Tree;
