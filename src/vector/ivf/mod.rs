//! Vectors in clusters, so that a query looks at the near ones only (an inverted file, IVF).
//!
//! Owns: finding clusters, encoding rows cluster by cluster, choosing clusters and looking through them.
//! Must not know: files, caches, threads, documents; bytes of clusters are handed in. Read first:
//! [`build`](mod@build), then [`Search`].
//!
//! An index numbers *slots*, cluster after cluster, and lists the row in each: rows keep their own order.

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
