//! The leaf index: one fine clustering of many rows, in bytes that are searched as they are stored.
//!
//! Rows are clustered into *leaves* of about 64, and each is *spilled* to up to three more. A leaf is one range of 1-bit codes
//! and row numbers. The *directory* has the centroids. A search ranks the leaves, scans them until the stop rule ends it, and
//! returns the rows whose exact distances are needed (`docs/decisions/0017-one-leaf-index-for-a-namespace.md`).
//!
//! Owns: the layout of the directory and the leaves, their construction from a stream of rows, and the search.
//! Must not know: files, caches, threads, documents; bytes of leaves are handed in. Read first: `directory.rs`, then
//! [`JointSearch`], then [`Builder`].

mod block;
mod build;
mod centroids;
mod directory;
mod merge;
mod probes;
mod ranking;
mod search;
mod stop;
#[cfg(test)]
mod tests;

pub use build::{BuildOptions, Builder, Progress};
pub use directory::Directory;
pub use merge::LeafMerger;
pub use search::{JointSearch, Search};
