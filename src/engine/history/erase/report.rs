//! The receipt of an erasure: what was rewritten, and what still holds the documents.

use std::fmt;

use crate::format::access::ErasureRecord;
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
    /// The holders that are left, and those that could not be shown to be clean.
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

impl ErasedNamespace {
    /// The record of its end for the access log. Unless the erasure was idle, it makes all servers empty their caches.
    #[doc(hidden)]
    pub fn end_record(&self) -> ErasureRecord {
        ErasureRecord {
            namespace: self.name.to_string(),
            rows: (!self.rewritten.is_idle).then_some(self.rows),
        }
    }
}

/// The kind of a [`Holder`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HolderKind {
    /// A snapshot, with its tag in the Iceberg table.
    Snapshot,
    /// A backup. Without a name, all copies in one bucket: the backups that could not be listed, or the versions that it keeps.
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
    /// The reason for which the search has no sure result.
    pub doubt: Option<Doubt>,
    /// The URL of a backup's bucket, unless the request has meant that bucket.
    pub location: Option<String>,
}

impl Holder {
    pub(super) fn new(kind: HolderKind, namespace: &NamespaceName, name: Option<&String>) -> Self {
        Self {
            kind,
            namespace: namespace.clone(),
            name: name.cloned(),
            rows: None,
            doubt: None,
            location: None,
        }
    }
}

/// The reason for which a [`Holder`] is unverified. Its text names the way out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Doubt {
    /// The store refuses the customer's key.
    KeyUnavailable,
    /// A file or a record cannot be read.
    Unreadable,
    /// A bucket with backups cannot be opened.
    Unreachable,
    /// A backup has files but no record.
    Unfinished,
    /// The filter does not fit the holder's schema.
    FilterDoesNotFit,
    /// The files have the values of a dropped attribute that had a name in the filter.
    DroppedAttribute,
    /// A vector index has the codes of rows that are no longer in the files.
    VectorIndex,
    /// A document has the id of one that was erased in a related namespace, and does not match the filter.
    SameId,
    /// An earlier erasure has found a document by an id that is no longer known, or could not search for it.
    EarlierErasure,
    /// The namespace may have been linked to the lineage by the restore of a backup.
    UnknownLineage,
    /// The bucket keeps deleted and overwritten objects.
    ObjectVersions,
    /// The bucket keeps deleted objects by default, and no response tells whether it does.
    SoftDeletion,
    /// The alias of the request has stood for the namespace, or for one of its relatives.
    EarlierTarget,
}

impl fmt::Display for Doubt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::KeyUnavailable => {
                "its encryption key is unavailable: enable the key, and send the erasure again"
            }
            Self::Unreadable => {
                "it is damaged, or its encryption key is unavailable: delete it, or make it readable and send the erasure again"
            }
            Self::Unreachable => {
                "backups were made to a bucket that cannot be opened now: see the server's log, and send the erasure again"
            }
            Self::Unfinished => {
                "the backup is running, or has failed within the last week: send the erasure again when it has ended"
            }
            Self::FilterDoesNotFit => "the filter does not fit its schema: erase by `ids`, or delete it",
            Self::DroppedAttribute => {
                "its files have a dropped attribute that had a name in the filter: erase by `ids`, or delete it"
            }
            Self::VectorIndex => {
                "its vector index has the codes of deleted rows, without their ids: delete the snapshot"
            }
            Self::SameId => {
                "a document that the filter does not match has the id of one that was erased in a related namespace: if it is the same document, erase it by `ids`"
            }
            Self::EarlierErasure => {
                "it may have a version of a document from an earlier erasure, which no filter finds: erase that document by `ids`, or delete this holder"
            }
            Self::UnknownLineage => {
                "the restore of a backup may have linked it to the erased namespace: if so, send the erasure to it too"
            }
            Self::EarlierTarget => {
                "the alias stood for this namespace or a relative earlier, and no option reaches those: send the erasure to it by its own name, after an undelete if need be, or delete this holder permanently"
            }
            Self::ObjectVersions => {
                "the bucket has versioning, and keeps deleted objects: delete its noncurrent versions"
            }
            Self::SoftDeletion => {
                "a bucket on Google keeps deleted objects for seven days by default, which cannot be checked: set its soft delete duration to 0, or wait that long"
            }
        })
    }
}
