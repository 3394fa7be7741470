//! The leaf index: one fine clustering of many rows, in bytes that are searched as they are stored.
//!
//! Rows are clustered into *leaves* of about 64, and each is *spilled* to up to three more. A leaf is one range of 1-bit codes
//! and row numbers. The *directory* has the centroids. A search ranks the leaves, scans them until the stop rule ends it, and
//! returns the rows whose exact distances are needed (`docs/decisions/0023-one-tree-for-an-attribute.md`). A large index is a [`Tree`],
//! whose directory is loaded in pages and built in partitions.
//!
//! Owns: the layout of the directory and the leaves, their construction from a stream of rows, and the search.
//! Must not know: files, caches, threads, documents; bytes of leaves are handed in. Read first: `directory.rs`, then
//! [`JointSearch`], then [`Builder`].

mod block;
mod build;
mod bytes;
mod centroids;
mod directory;
mod index;
mod merge;
mod order;
mod probes;
mod ranking;
mod search;
mod stop;
#[cfg(test)]
mod tests;
mod tree;

pub use build::{
    Assigner, BuildOptions, Builder, Calibration, Entries, Parents, Progress, Round, Trainer,
    TreePlan,
};
pub use directory::Directory;
pub use index::LeafIndex;
pub use merge::LeafMerger;
pub use search::{
    BlockSearch, Cutoffs, HitFinder, HitQuery, JointSearch, LeafData, Search, Step, append_blocks,
    listed_block_bytes,
};
pub use tree::{
    Group, PageLocation, StoredLeaf, Tree, decode_partition, encode_partition, partition_head,
};
