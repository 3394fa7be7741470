//! Handles to a database and its namespaces.

use std::convert::Infallible;
use std::sync::Arc;

use super::document::document_bytes;
use super::{Document, Filter, Hit, Literal, Node, Options, Parts, Query, Write, load, query};
use crate::engine::describe::Description;
use crate::engine::{BulkLoad, CompactionReport, Engine};
use crate::error::{Error, Result};
use crate::query::reply::{Reply, SubqueryResult, Total};
use crate::query::request;
use crate::types::NamespaceName;
use crate::types::document::{WriteBatch, WriteOutcome};
use crate::types::limits::NAMESPACE_NAME_BYTES_MAX;
use crate::types::operation::{DocumentOperation, OperationKind};

/// Namespaces per listing request.
const NAMES_PER_PAGE: usize = 500;

/// A database in a bucket or a directory. Cheap to clone.
///
/// Dropping the last handle, including those to namespaces, stops background work without waiting. Acknowledged writes are
/// durable with or without [`close`](Self::close).
#[derive(Debug, Clone)]
pub struct Elacsym(pub(super) Arc<Node>);

impl Elacsym {
    /// Opens or creates the database at a path, or at a `file://`, `memory://`, `s3://`, `gs://` or `az://` URL. Needs a tokio
    /// runtime with IO and time enabled.
    ///
    /// Errors: `InvalidRequest` for an invalid URL or option; `Unavailable` if the store is unreachable or fails its checks.
    pub async fn open(url: &str, options: Options) -> Result<Self> {
        let settings = options.settings(url)?;
        let parts = Parts::open(&settings).await?;
        let mut node = Node::open(&settings, &parts).await?;
        node.start_background(&settings);
        Ok(Self(Arc::new(node)))
    }

    /// Returns a handle to a namespace, which need not exist. An invalid name fails each operation.
    pub fn namespace(&self, name: &str) -> Namespace {
        Namespace {
            db: self.clone(),
            name: name.into(),
        }
    }

    /// Lists the namespaces that start with `prefix`, in order.
    pub async fn list(&self, prefix: &str) -> Result<Vec<String>> {
        let (mut names, mut after) = (Vec::new(), None);
        // The store must not see characters that no name has, such as `/`.
        if !prefix.bytes().all(NamespaceName::allows) || prefix.len() > NAMESPACE_NAME_BYTES_MAX {
            return Ok(names);
        }
        loop {
            let page = self
                .engine()?
                .list(prefix, after.as_ref(), NAMES_PER_PAGE)
                .await?;
            names.extend(page.names.iter().map(ToString::to_string));
            after = page.next_after;
            if after.is_none() {
                return Ok(names);
            }
        }
    }

    /// Renders the metrics in the Prometheus text format.
    pub fn metrics(&self) -> String {
        self.0.world().metrics.render()
    }

    /// Waits for commits in flight and stops background work. Later operations on other handles fail with `Unavailable`; memory,
    /// threads and the lock on the disk cache are released with the last of them.
    pub async fn close(self) {
        self.0.finish().await;
    }

    fn engine(&self) -> Result<&Engine> {
        let engine = self.0.engine();
        match engine.ready() {
            true => Ok(engine),
            false => Err(Error::unavailable("the database is closed")),
        }
    }
}

/// A named set of documents with one schema. Cheap to clone.
///
/// Operations fail with `InvalidRequest` for invalid input, `NotFound` for a missing namespace and `Unavailable` if the store
/// is. All are cancel safe: a cancelled change may still take effect.
#[derive(Debug, Clone)]
pub struct Namespace {
    db: Elacsym,
    name: Arc<str>,
}

impl Namespace {
    /// Upserts documents or applies a [`Write`], atomically. Resolves once the change is durable and visible to queries. The
    /// first write with documents creates the namespace.
    ///
    /// After `OutcomeUnknown` the write may have taken effect. `QuotaExceeded` means that flushes are behind: retry later.
    pub async fn write(&self, write: impl Into<Write>) -> Result<WriteOutcome> {
        let (engine, name) = self.target()?;
        engine.write(&name, write.into().into_batch()?, None).await
    }

    /// Upserts any number of documents in bounded memory and returns their count. The last document with an id wins.
    ///
    /// Not atomic: an error leaves a prefix of the documents written, which can end before the document that it names.
    /// Types are inferred from the first batch that has a value.
    pub async fn load(&self, documents: impl IntoIterator<Item: Into<Document>>) -> Result<u64> {
        self.try_load(documents.into_iter().map(Ok::<_, Infallible>))
            .await
    }

    /// Like [`load`](Self::load), for a source that can fail. Its first error ends the load.
    pub async fn try_load<D, E>(
        &self,
        documents: impl IntoIterator<Item = Result<D, E>>,
    ) -> Result<u64>
    where
        D: Into<Document>,
        E: std::error::Error + Send + Sync + 'static,
    {
        let (engine, name) = self.target()?;
        let mut bulk = BulkLoad::new(engine, &name);
        let written = load::write_batches(&mut bulk, documents).await;
        // A failed flush concerns earlier documents than any other error.
        bulk.flush().await.and(written)
    }

    /// Returns a document with all its attributes; `None` if it does not exist or is hidden.
    pub async fn get(&self, id: impl Into<Literal>) -> Result<Option<Hit>> {
        let (engine, name) = self.target()?;
        let mut reply = engine
            .query_one(&name, request::Query::document(id.into().0))
            .await?;
        Ok(reply.rows.pop().map(Hit))
    }

    /// Sets attributes of a document, including vectors. Errors: `NotFound` if it does not exist or is hidden.
    pub async fn update(&self, patch: impl Into<Document>) -> Result<()> {
        self.apply(OperationKind::Patch, patch.into()).await
    }

    /// Deletes a document, like [`Write::delete`]. Errors: `NotFound` if it does not exist.
    pub async fn remove(&self, id: impl Into<Literal>) -> Result<()> {
        self.apply(OperationKind::Delete, Document::new(id)).await
    }

    /// Hides a document until [`restore`](Self::restore) or [`compact`](Self::compact). Errors: `NotFound` if it does not exist.
    pub async fn soft_delete(&self, id: impl Into<Literal>) -> Result<()> {
        self.apply(OperationKind::SoftDelete, Document::new(id))
            .await
    }

    /// Undoes a soft delete. Errors: `NotFound` once the document is purged.
    pub async fn restore(&self, id: impl Into<Literal>) -> Result<()> {
        self.apply(OperationKind::Restore, Document::new(id)).await
    }

    /// Permanently deletes the expired documents, ahead of background maintenance, and returns their number.
    pub async fn expire(&self) -> Result<u64> {
        let (engine, name) = self.target()?;
        engine.expire(&name).await
    }

    /// Runs a query and returns the hits, best first.
    pub async fn query(&self, query: Query) -> Result<Vec<Hit>> {
        let (engine, name) = self.target()?;
        let response = engine.query(&name, &query.into_request()?).await?;
        Ok(Reply::from(response).rows.into_iter().map(Hit).collect())
    }

    /// Counts the documents that match a filter, or all with `None`.
    pub async fn count(&self, filter: impl Into<Option<Filter>>) -> Result<u64> {
        let (engine, name) = self.target()?;
        let response = engine.query(&name, &query::count(filter.into())?).await?;
        if let [SubqueryResult::Totals(totals)] = &response.found[..]
            && let [(_, Total::Integer(count))] = &totals[..]
            && let Ok(count) = u64::try_from(*count)
        {
            return Ok(count);
        }
        Err(Error::internal("a count query returned no count"))
    }

    /// Returns the schema and size.
    pub async fn describe(&self) -> Result<Description> {
        let (engine, name) = self.target()?;
        engine.describe(&name).await
    }

    /// Moves all acknowledged writes into indexed segments, ahead of the background flush. Durability does not depend on it.
    pub async fn flush(&self) -> Result<()> {
        let (engine, name) = self.target()?;
        engine.flush(&name).await.map(drop)
    }

    /// Purges soft-deleted documents, flushes, merges the segments and removes deleted rows.
    pub async fn compact(&self) -> Result<CompactionReport> {
        let (engine, name) = self.target()?;
        engine.compact(&name, false).await
    }

    /// Deletes the namespace with all its documents.
    pub async fn delete(&self) -> Result<()> {
        let (engine, name) = self.target()?;
        engine.delete(&name).await
    }

    async fn apply(&self, kind: OperationKind, Document(document): Document) -> Result<()> {
        let (engine, name) = self.target()?;
        let id = document.id.clone();
        let batch = WriteBatch {
            bytes: document_bytes(&document),
            operations: Some(vec![DocumentOperation { kind, document }]),
            ..Write::new().into_batch()?
        };
        match engine.write(&name, batch, None).await?.failures.pop() {
            Some((_, failure)) => Err(failure.into_error(kind, id)),
            None => Ok(()),
        }
    }

    fn target(&self) -> Result<(&Engine, NamespaceName)> {
        Ok((self.db.engine()?, NamespaceName::parse(&self.name)?))
    }
}
