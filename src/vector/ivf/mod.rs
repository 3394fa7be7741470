//! The inverted file (IVF) index: vectors are clustered so that a query probes only nearby clusters.
//!
//! Owns: clustering, encoding rows by cluster, selecting and scanning clusters.
//! Must not know: files, caches, threads, documents; bytes of clusters are handed in. Read first:
//! [`build`](mod@build), then [`Search`].
//!
//! An index numbers *slots* in cluster order and records the row in each, so rows keep their own order.

pub mod build;
mod calibration;
mod choose;
mod clumps;
mod clusters;
mod division;
mod index;
mod neighbours;
mod reach;
mod scan;
mod search;
mod shortlist;
#[cfg(test)]
pub(crate) mod tests;
mod tree;

pub use build::cluster_count;
pub use choose::ClusterProbe;
pub use clusters::{ClusterBytes, Clusters, RowSlot, Slots};
pub use division::ClusterMembers;
pub use index::{Cluster, Index};
pub use reach::{DEFAULT_MISS_RATE, Reach};
pub use search::{Candidate, Search, SearchTarget, SearchWork, deviations};
pub use tree::Tree;
