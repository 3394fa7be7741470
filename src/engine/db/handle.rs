//! Handles to a database and its namespaces.

use std::convert::Infallible;
use std::sync::Arc;

use super::access::LibraryAccess;
use super::document::{Document, Literal};
use super::hit::Hit;
use super::load;
use super::options::Options;
use super::write::Write;
use crate::config::Settings;
use crate::engine::{BulkLoad, CreationGuard, Engine, with_creation_guard};
use crate::error::{Error, Result};
use crate::node::{Node, Parts};
use crate::query::request;
use crate::types::NamespaceName;
use crate::types::limits::NAMESPACE_NAME_BYTES_MAX;
use crate::types::write::WriteOutcome;

/// A database in a bucket or a directory. Cheap to clone.
///
/// Dropping the last handle, including those to namespaces, stops background work without waiting. Acknowledged writes are
/// durable with or without [`close`](Self::close).
#[derive(Debug, Clone)]
pub struct Elacsym {
    pub(super) node: Arc<Node>,
    settings: Arc<Settings>,
    access: Arc<LibraryAccess>,
}

impl Elacsym {
    /// Opens or creates the database at a path, or at a `file://`, `memory://`, `s3://`, `gs://` or `az://` URL. Needs a tokio
    /// runtime with IO and time enabled.
    ///
    /// Errors: `InvalidRequest` for an invalid URL or option; `Unavailable` if the store is unreachable or fails its checks.
    pub async fn open(url: &str, options: Options) -> Result<Self> {
        let settings = options.settings(url)?;
        let node_parts = Parts::open(&settings).await?;
        let mut node = Node::open(&settings, &node_parts).await?;
        node.promise_retention().await;
        node.start_background(&settings);
        Ok(Self::of_node(node, settings))
    }

    /// Wraps a node that its caller has put together.
    #[doc(hidden)]
    pub fn of_node(node: Node, settings: Settings) -> Self {
        let access = Arc::new(LibraryAccess::new(node.engine()));
        Self {
            node: Arc::new(node),
            settings: Arc::new(settings),
            access,
        }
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
        let mut names = Vec::new();
        // The store must not see characters that no name has, such as `/`.
        if !prefix.bytes().all(NamespaceName::allows) || prefix.len() > NAMESPACE_NAME_BYTES_MAX {
            return Ok(names);
        }
        let mut pager = self.engine()?.names(prefix);
        while let Some(page) = pager.next().await? {
            names.extend(page.iter().map(ToString::to_string));
        }
        Ok(names)
    }

    /// Renders the metrics in the Prometheus text format.
    pub fn metrics(&self) -> String {
        self.node.world().metrics.render()
    }

    /// Waits for commits in flight and stops background work. Later operations on other handles fail with `Unavailable`; memory,
    /// threads and the lock on the disk cache are released with the last of them.
    pub async fn close(self) {
        self.node.finish().await;
    }

    fn engine(&self) -> Result<&Engine> {
        let engine = self.node.engine();
        if !engine.ready() {
            return Err(Error::unavailable("the database is closed"));
        }
        Ok(engine)
    }
}

/// A named set of documents with one schema. Cheap to clone.
///
/// Operations fail with `InvalidRequest` for invalid input, `NotFound` for a missing namespace and `Unavailable` if the store
/// is, and with `Conflict` if they would create a namespace under the name of a server's alias. All are cancel safe: a cancelled
/// change may still take effect.
#[derive(Debug, Clone)]
pub struct Namespace {
    db: Elacsym,
    name: Arc<str>,
}

impl Namespace {
    /// The name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Upserts documents or applies a [`Write`], atomically. Resolves once the change is durable and visible to queries. The
    /// first write with documents creates the namespace.
    ///
    /// After `OutcomeUnknown` the write may have taken effect: see [`Write::idempotency_key`].
    /// `QuotaExceeded` means that flushes are behind: retry later.
    pub async fn write(&self, write: impl Into<Write>) -> Result<WriteOutcome> {
        let (engine, name) = self.target()?;
        let (batch, key) = write.into().into_keyed_batch()?;
        self.guarded(engine.write(&name, batch, key)).await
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
        let mut bulk = BulkLoad::new(engine.writer(), &name);
        let count = self
            .guarded(load::write_batches(&mut bulk, documents))
            .await;
        // A failed flush concerns earlier documents than any other error.
        bulk.flush().await.and(count)
    }

    /// Returns a document with all its attributes; `None` if it does not exist or is hidden.
    pub async fn get(&self, id: impl Into<Literal>) -> Result<Option<Hit>> {
        let (engine, name) = self.target()?;
        let mut reply = engine
            .query_one(&name, request::Query::document(id.into().0))
            .await?;
        Ok(reply.rows.pop().map(Hit))
    }

    /// Returns the node, its settings and the parsed name, for the crates that extend this type. Fails like any operation.
    #[doc(hidden)]
    pub fn engine_parts(&self) -> Result<(&Node, &Settings, NamespaceName)> {
        let (_, name) = self.target()?;
        Ok((&self.db.node, &self.db.settings, name))
    }

    /// Runs a call that may create a namespace, which then cannot take the name of an alias.
    #[doc(hidden)]
    pub fn guarded<F: Future>(&self, call: F) -> impl Future<Output = F::Output> {
        let guard: Arc<dyn CreationGuard> = Arc::<LibraryAccess>::clone(&self.db.access);
        with_creation_guard(Some(guard), call)
    }

    pub(super) fn access(&self) -> &LibraryAccess {
        &self.db.access
    }

    pub(super) fn target(&self) -> Result<(&Engine, NamespaceName)> {
        Ok((self.db.engine()?, NamespaceName::parse(&self.name)?))
    }
}
