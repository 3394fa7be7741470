//! Segment reads: any part of a segment's two files and of its vector indexes, fetched through the block cache and verified.
//!
//! Owns: footer fetching and caching, request batching, limits on bytes in flight, the second thread that seals a segment.
//! Must not know: the log, which rows are live, query semantics. Read `reader.rs` first; the encoding is in `format/segment`.

mod clusters;
mod columns;
mod executor;
mod id_lookup;
mod ids;
mod load_trigger;
mod points;
mod presence;
mod reader;
mod resident;
mod resident_vectors;
mod schedule;
mod select;
mod sorted_columns;
mod text;
mod vector_index;
mod vectors;
mod warm;

pub use clusters::ClusterCodes;
pub use columns::{BatchRows, SegmentBatch};
pub use ids::is_id_leaf;
pub use load_trigger::DueLoad;
pub use presence::CachedSegment;
pub use reader::{SegmentReader, missing};
pub use resident::{Codes, ResidentCodes, ResidentIds};
pub use resident_vectors::ResidentVectors;
pub use select::FilterResult;
pub use text::{TermTest, TextQuery, is_indexed_token_leaf};
pub use vector_index::{
    Addresses, IndexStorage, IndexedSegment, Leaves, MemberRows, OpenVectorIndex, ResidentLeaves,
    VECTOR_READ_BYTES, VectorIndexReader,
};
pub use vectors::{RowVectors, VECTOR_WINDOW_BYTES, VectorPiece};
pub use warm::SegmentFile;

#[cfg(test)]
pub(crate) mod tests;
pub(crate) use self::executor::TwoThreadExecutor;
pub(crate) use self::warm::{PART_BYTES, PART_CONCURRENCY, leaves_fit, resident_leaf_bytes_max};
