//! Documents as Arrow record batches: the layout shared by the log, the tail and segments.
//!
//! A batch has the column `id` first (UInt64, FixedSizeBinary(16) or Utf8, never null), then one column
//! per attribute in ascending attribute id, named `a{attr_id}`. Scalars: Utf8, Int64, UInt64, Float64,
//! FixedSizeBinary(16), Timestamp(Millisecond) without zone, Boolean, all nullable. Arrays: List of the
//! scalar, child `item`, nullable list, non-null elements. `[]unknown`: List of Boolean,
//! always empty. Bytes: Binary, nullable. Sparse vectors: Map of non-null Utf8 to non-null Float16 or Float32, nullable, keys
//! ascending. Vectors: FixedSizeList of non-null Float32, Float16 or Int8, null (over zeros) only in rows older than the
//! vector attribute. Names are stored only in the schema; columns are looked up by attribute id.
//!
//! Must not know: IO, the log, requests. Read `layout.rs` first.

pub mod align;
pub mod build;
pub mod cast;
pub mod cell;
pub mod convert;
pub mod derived;
pub mod fields;
mod hidden;
pub mod ids;
pub mod json;
pub mod json_edits;
pub mod layout;
pub mod lineage;
pub mod offsets;
pub mod overlay;
pub mod path_tree;
pub mod raw;
pub mod revert;
pub mod size;
pub mod sparse;
pub mod split;
mod sum;
pub mod synthetic;
pub mod three_way;
pub mod vectors;

pub use align::{align, concat, take_rows};
pub use build::RowsBuilder;
pub use cast::{Cast, cast};
pub use cell::{ScalarColumn, value_at, value_of, vector_nulls, vectors};
pub use fields::{FieldReader, Fields};
pub use hidden::{due, times};
pub use ids::{detached, id_array, id_at, id_ref_at, ids_of};
pub use layout::{arrow_schema, column, id_column};
pub use overlay::{PatchedAttribute, overlay};
pub use size::{logical_bytes, memory_bytes, padded_bytes, row_bytes};
pub use sparse::SparseColumn;
pub use split::split_batches;
pub use sum::RowSum;
pub use synthetic::{ComputedColumn, of_ids, with_numbers, with_seqs};
pub use vectors::VectorColumn;
