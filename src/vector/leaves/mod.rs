//! The leaf index: one fine clustering of many rows, in bytes that are searched as they are stored.
//!
//! Rows are clustered into *leaves* of 64 to 128, and each is *spilled* to up to three more. A leaf is one range of 1-bit codes
//! and row numbers. A [`Tree`] has the centroids. A search ranks the leaves, scans them until the stop rule ends the search, and
//! returns the rows whose exact distances are needed (`docs/decisions/0030-one-tree-at-every-size.md`).
//!
//! Owns: the layout of the tree and the leaves, their construction from a stream of rows, and the search.
//! Must not know: files, caches, threads, documents; bytes of leaves are handed in. Read first: [`Tree`], then
//! [`JointSearch`], then `build/mod.rs`.

mod block;
mod build;
mod bytes;
mod centroids;
mod level_ranking;
mod order;
mod probes;
mod ranking;
mod search;
mod stop;
#[cfg(test)]
mod tests;
mod tree;

pub use build::{
    Assigner, BuildOptions, Calibration, CalibrationSearches, Entries, Parents, Round,
    RowCentroids, Trainer, TreePlan,
};
pub use search::{
    BlockSearch, Cutoffs, HitFinder, HitQuery, JointSearch, LeafData, ListCandidate, ListedBlock,
    MemoryList, MemoryListQuery, Step, append_blocks, encode_sign_list, listed_block_bytes,
    sign_centroid_bytes, sign_code_bytes,
};
pub use tree::{
    Group, Page, PageLocation, RootKind, StoredLeaf, Tree, decode_partition, encode_partition,
};
