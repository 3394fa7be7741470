//! Segments: the two immutable files of a set of rows, and how to locate and verify any part of them.
//!
//! Owns: `.parquet` (the documents), `.idx` (the derived indexes) and its footer. Row r of the Parquet file is row r
//! everywhere. This module does no IO: callers fetch the requested ranges, verify them against the footer's checksums, and pass
//! them in.
//!
//! Must not know: IO, caches, which rows are deleted. Read `footer.rs` first, then `seal.rs` and `indexes/`; the page is
//! `docs/format/segment.md`.

mod check;
mod clusters;
pub mod columns;
mod dialect;
mod executor;
mod footer;
mod footer_draft;
mod head;
mod id_filter;
mod ids;
mod indexes;
mod kinds;
mod layout;
mod merge;
mod metadata;
mod parquet;
mod parts;
mod point;
mod read_back;
mod readability;
mod region;
mod reindex;
mod row_groups;
mod schedule;
mod seal;
mod signs;
mod sort;
mod space;
mod stats;
mod sums;
mod tenants;
#[cfg(test)]
mod tests;
mod vectors;
mod verify;

pub use self::parquet::restore_unsigned;
pub use check::FileCheck;
pub use clusters::{SharedClusters, VectorClusters, VectorIndex, is_indexed};
pub use columns::{ColumnRead, ColumnStep, ROW_COLUMN};
pub use dialect::ICEBERG_LEVEL;
pub(super) use dialect::{ELEMENT_ID_OFFSET, ID_FIELD_ID, VALUE_ID_OFFSET, column_id};
pub use executor::{InlineExecutor, PairExecutor};
pub use footer::Footer;
pub use head::{Column, RowOrder};
pub use id_filter::{IdFilter, id_filter_lead};
pub use ids::{ID_BLOCK_BYTES_MAX, IdBlock, IdRead, RowIdRead};
pub use layout::Layout;
pub use merge::{MergePart, MergeSource, plan_merge};
pub use point::{PageValues, PointRead, PointRows};
pub use region::Region;
pub use reindex::{RebuiltIndex, reindex, verify_object};
pub use schedule::Schedule;
pub use seal::{SealedSegment, SegmentDraft, object_ref, seal, seal_with_clusters};
pub use signs::SignList;
pub use sums::{BlockSums, SUM_BLOCK_BYTES};
pub use tenants::{TenantCodes, TenantPiece};
pub use vectors::{VectorPage, VectorPages};

pub use crate::types::{AttributeStats, Bound, FooterRef, ObjectRef, Stats};

/// Rows per batch in a small segment, where no column of a batch can exceed 2 GiB.
const BATCH_ROWS: usize = 4_096;
/// Rows per batch in a large segment: below 2 GiB even at 8 MiB per value.
const BATCH_ROWS_LARGE: usize = 128;
/// Logical size below which a segment counts as small.
const SMALL_BYTES: u64 = 1 << 30;

fn batch_rows(logical_bytes: u64) -> usize {
    if logical_bytes < SMALL_BYTES {
        BATCH_ROWS
    } else {
        BATCH_ROWS_LARGE
    }
}
