//! The inverted file (IVF) index: vectors are clustered so that a query probes only nearby clusters.
//!
//! Owns: clustering, encoding rows by cluster, selecting and scanning clusters.
//! Must not know: files, caches, threads, documents; bytes of clusters are handed in. Read first:
//! [`build`](mod@build), then [`Search`].
//!
//! An index numbers *slots* in cluster order and records the row in each, so rows keep their own order.

mod assignment;
pub mod build;
mod choose;
mod clumps;
mod clusters;
mod coded;
mod division;
mod graph;
mod index;
mod joint;
mod neighbours;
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
pub use build::cluster_count;
pub use choose::ClusterProbe;
pub use clusters::{Clusters, RowSlot, Slots};
pub use division::ClusterMembers;
pub use index::{Cluster, Index};
pub use joint::{JointIndex, Source};
pub use reach::Reach;
pub use scan::{ClusterBytes, ScanFilter};
pub use search::{Candidate, DEFAULT_MISS_RATE, Search, SearchTarget, SearchWork, deviations};
pub use slot_filter::SlotFilter;
pub use tree::Tree;

#[doc(hidden)]
pub use self::DEFAULT_MISS_RATE as MISSED;
