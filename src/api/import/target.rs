//! The namespace that the importer fills.

use std::sync::Arc;

use futures::future::BoxFuture;

use super::disk::SpoolFile;
use crate::engine::Engine;
use crate::engine::describe::Description;
use crate::error::Result;
use crate::query::reply::QueryResponse;
use crate::query::request::QueryRequest;
use crate::runtime::{ComputePool, MemoryBudget};
use crate::types::{Clock, NamespaceName};

/// A namespace, with the rights and resources of whoever imports into it.
pub(crate) trait Target: Sync {
    fn engine(&self) -> &Engine;

    fn name(&self) -> &NamespaceName;

    /// The name for the commit log.
    fn author(&self) -> Option<Arc<str>>;

    fn describe(&self) -> BoxFuture<'_, Result<Description>>;

    /// Runs a query of the importer's own, which counts against no quota.
    fn query<'a>(&'a self, request: &'a mut QueryRequest) -> BoxFuture<'a, Result<QueryResponse>>;

    /// Checks that the import may go on. Called between steps and before each piece is written.
    fn confirm(&self) -> BoxFuture<'_, Result<()>>;

    fn compute(&self) -> &ComputePool;

    fn clock(&self) -> &dyn Clock;

    /// The memory for input and parsed documents.
    fn budget(&self) -> MemoryBudget;

    /// Prepares the temporary file of an upload, given the `stored_bytes` of the namespace's other documents.
    fn spool_file(&self, stored_bytes: u64) -> SpoolFile;
}
