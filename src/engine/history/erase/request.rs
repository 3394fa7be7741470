//! The request of an erasure, and its rights in related namespaces.

use std::fmt;
use std::sync::Arc;

use crate::types::NamespaceName;
use crate::types::filter::Filter;

/// The rights of a request in a related namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// The report does not even name it.
    Hidden,
    /// The report names it, and what it holds.
    Inspect,
    /// The options apply to it too.
    Erase,
}

/// The lookup of those rights.
#[derive(Clone)]
pub struct ReachOf(pub Arc<dyn Fn(&NamespaceName) -> Reach + Send + Sync>);

impl Default for ReachOf {
    fn default() -> Self {
        Self(Arc::new(|_| Reach::Erase))
    }
}

impl fmt::Debug for ReachOf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ReachOf")
    }
}

/// A request to erase documents.
#[derive(Debug, Clone)]
pub struct Erase {
    /// The documents, hidden ones included.
    pub filter: Filter,
    /// Whether to report only.
    pub dry_run: bool,
    /// Whether to erase them in the related namespaces too: those that branches, and restores of backups under their own name, link to it.
    pub erases_branches: bool,
    /// Whether to delete the snapshots that hold them.
    pub drops_snapshots: bool,
    /// Whether to delete the backups that hold them.
    pub drops_backups: bool,
    /// Whether to end the undelete period of related namespaces.
    pub drops_deleted_namespaces: bool,
    /// The bucket in which to delete backups, unless it is the default one. The other buckets are only searched.
    pub backup_url: Option<String>,
    /// The alias by which the request has named the namespace. Earlier namespaces of that name count as those of its own.
    pub alias: Option<NamespaceName>,
    /// Whether the request may learn the URLs of other buckets, and reach the backups of tenants that an operator has deleted.
    pub is_by_operator: bool,
    /// The name of the API key that asks for it.
    pub author: Option<Arc<str>>,
    /// The rights of that key.
    pub reach: ReachOf,
}

impl Erase {
    /// A request for the documents that match a filter, in one namespace alone.
    pub fn new(filter: Filter) -> Self {
        Self {
            filter,
            dry_run: false,
            erases_branches: false,
            drops_snapshots: false,
            drops_backups: false,
            drops_deleted_namespaces: false,
            backup_url: None,
            alias: None,
            is_by_operator: true,
            author: None,
            reach: ReachOf::default(),
        }
    }
}
