//! The receipt of an erasure: what was rewritten, and what still holds the documents.

use crate::maintain::erasure::ErasureWork;
use crate::types::NamespaceName;

/// The receipt of an erasure. It names no document.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ErasureReport {
    /// Whether nothing was changed.
    pub dry_run: bool,
    /// The namespaces in which documents were erased, the requested one first.
    pub namespaces: Vec<ErasedNamespace>,
    /// The holders that the options have removed.
    pub dropped: Vec<Holder>,
    /// The holders that are left.
    pub remaining: Vec<Holder>,
    /// The related namespaces that the request may not see, which may hold the documents too.
    pub n_hidden: u64,
}

/// The work of an erasure in one namespace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErasedNamespace {
    /// The name.
    pub name: NamespaceName,
    /// The documents that were deleted.
    pub rows: u64,
    /// The files.
    pub rewritten: ErasureWork,
}

/// The kind of a [`Holder`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HolderKind {
    /// A snapshot, with its tag in the Iceberg table.
    Snapshot,
    /// A backup.
    Backup,
    /// A related namespace, with its history and the files that it borrows.
    Branch,
    /// A related namespace in its undelete period.
    DeletedNamespace,
}

/// A place that holds erased documents, or may.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holder {
    /// The kind.
    pub kind: HolderKind,
    /// The namespace that it is, or belongs to.
    pub namespace: NamespaceName,
    /// The name of a snapshot or a backup.
    pub name: Option<String>,
    /// The rows found in it; `None` if that cannot be told.
    pub rows: Option<u64>,
}
