//! Operations on a namespace's history: copies, restores, backups, merges of branches, undos, erasures, versions, Iceberg tables.
//!
//! Owns: other buckets, and reading the log for its writes. Must not know: HTTP, query execution. Read `handle.rs` first, then `copy.rs` and
//! `backup/`; `merge.rs` and `undo.rs` each name their own parts.

pub(crate) mod backup;
mod copy;
mod erase;
mod fold;
mod handle;
pub(crate) mod iceberg;
mod merge;
mod reader;
mod receipts;
mod remote;
mod replay;
mod source;
mod survey;
mod undo;
mod versions;

use std::sync::Arc;

pub use self::copy::CopyReport;
pub(crate) use self::copy::{copy_over, copy_to_new, restore_snapshot};
pub use self::erase::{
    Doubt, Erase, ErasedNamespace, ErasureReport, Holder, HolderKind, Reach, ReachOf,
};
pub(crate) use self::erase::{check_erasure, erase};
pub use self::handle::History;
pub(crate) use self::merge::merge;
pub use self::merge::{Merge, MergeReport, OnConflict};
pub use self::remote::Location;
pub(crate) use self::remote::{Access, open_bucket};
pub(crate) use self::source::Source;
pub(crate) use self::undo::undo;
pub use self::undo::{Undo, UndoReport};
pub(crate) use self::versions::versions;
pub use self::versions::{Version, Versions};
use crate::error::{Error, Fact, Result};
use crate::namespace::{Namespace, NodeState};
use crate::rows;
use crate::runtime::Permit;
use crate::types::{NamespaceSchema, WalSeq};

/// The documents of one commit of a merge or undo, in bytes of memory. Smaller ones are atomic.
const COMMIT_BYTES_MAX: usize = 32 << 20;
/// Eighths of the memory for bulk work that the merges and undos of one namespace may take.
const NAMESPACE_EIGHTHS: u32 = 4;
/// The memory of a document besides its values.
const DOCUMENT_OVERHEAD_BYTES: usize = 256;
/// Attempts per commit when other writes change its documents.
const COMMIT_ATTEMPTS_MAX: u32 = 8;

/// The commits of a merge or undo.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Commits {
    /// The number of commits.
    pub count: u64,
    /// The position of the last one.
    pub last: Option<WalSeq>,
    /// Documents inserted or replaced, or that a dry run would.
    pub rows_upserted: u64,
    /// Documents deleted, or that a dry run would.
    pub rows_deleted: u64,
}

impl Commits {
    /// Counts the documents of a commit; `None` deletes one.
    fn from_documents<'a>(documents: impl Iterator<Item = Option<&'a rows::Fields>>) -> Self {
        let mut commits = Self::default();
        for document in documents {
            match document {
                Some(_) => commits.rows_upserted += 1,
                None => commits.rows_deleted += 1,
            }
        }
        commits
    }

    /// Adds planned documents, and the position of their commit if there was one.
    fn add(&mut self, planned: Self, seq: Option<WalSeq>) {
        self.count += u64::from(seq.is_some());
        self.last = seq.or(self.last);
        self.rows_upserted += planned.rows_upserted;
        self.rows_deleted += planned.rows_deleted;
    }

    /// Tells in an error that earlier commits stand.
    fn annotate_error(&self, error: Error) -> Error {
        match self.count {
            0 => error,
            count => error
                .with_fact(Fact::Commits(count))
                .with_fact(Fact::RowsUpserted(self.rows_upserted)),
        }
    }
}

/// The share of a commit that a document of `bytes` takes, with the columns that it leaves empty.
fn commit_cost_bytes(schema: &NamespaceSchema, bytes: usize) -> usize {
    DOCUMENT_OVERHEAD_BYTES + bytes.max(rows::padded_bytes(schema, 1))
}

/// Reserves the memory of a merge or undo: three versions of a commit's documents, and its rows.
async fn reserve_memory(namespace: &Arc<Namespace>) -> Result<Permit> {
    namespace
        .shared
        .work_memory
        .bulk
        .share(&format!("namespace {}", namespace.name), NAMESPACE_EIGHTHS)
        .reserve_clamped(4 * COMMIT_BYTES_MAX as u64)
        .await
}

/// Stops long work at shutdown.
fn check_running(shared: &NodeState) -> Result<()> {
    if shared.shutdown.is_triggered() {
        Err(Error::unavailable("the server is shutting down").with_retry_after_ms(1_000))
    } else {
        Ok(())
    }
}
