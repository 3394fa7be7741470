//! Apache Iceberg metadata (version 3) around the Parquet files of segments. Written for other programs, and never read here.
//!
//! Owns: the types of columns (`schema.rs`), manifests (`manifests.rs`, in Avro), deletion vectors (`puffin.rs`), the table
//! (`table.rs`). Must not know: IO, which rows are hidden. Equal input gives equal keys and bytes, on any node.
//!
//! Format: `docs/format/iceberg.md`.

mod avro;
mod manifests;
mod puffin;
mod schema;
mod snapshot;
mod table;

pub use schema::{Float16Columns, is_outdated, large_unsigned_column};
pub use snapshot::{Contents, File, Snapshot};
pub use table::Table;
