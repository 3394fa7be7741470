//! The importer for programs that embed the engine.

use std::path::Path;
use std::sync::Arc;

use elacsym_engine::Namespace;
use futures::FutureExt;
use futures::future::{self, BoxFuture};

use super::disk::{SpoolFile, SpoolSpace};
use super::loader::load;
use super::options::ImportOptions;
use super::target::Target;
use super::upload::Upload;
use crate::config::Settings;
use crate::engine::Engine;
use crate::engine::describe::Description;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::node::Node;
use crate::query::reply::QueryResponse;
use crate::query::request::QueryRequest;
use crate::runtime::memory::budgets;
use crate::runtime::{ComputePool, MemoryBudget};
use crate::types::{Clock, NamespaceName};
use crate::wire::write::load::LoadReply;

/// Imports NDJSON, JSON, CSV, Parquet, Arrow and NumPy files into a [`Namespace`], as the server does.
///
/// ```
/// use elacsym_api::import::{Import, ImportOptions, Upload};
/// use elacsym_engine::{Elacsym, Options};
///
/// # #[tokio::main]
/// # async fn main() -> elacsym_engine::Result<()> {
/// let db = Elacsym::open("memory://", Options::default()).await?;
/// let books = db.namespace("books");
///
/// let csv = "number,title,year\n1,Emma,1815\n2,Dune,1965\n";
/// let options = ImportOptions::default().format("csv").id_column("number");
/// books.import(options, Upload::from_bytes(csv)).await?;
///
/// let dune = books.get(2).await?.expect("imported");
/// assert_eq!(dune.int("year"), Some(1965));
/// # db.close().await;
/// # Ok(())
/// # }
/// ```
pub trait Import {
    /// Imports a stream of any size in bounded memory, or previews it in a dry run. The first documents create the namespace.
    ///
    /// Not atomic: what was committed before an error or a cancellation stays. An idempotency key lets a repetition skip it.
    ///
    /// Errors: `InvalidRequest` for the format or the content, with the line of an invalid row; `TooLarge` for a part of the file
    /// that does not fit in memory; those of a write.
    fn import(&self, options: ImportOptions, upload: Upload) -> BoxFuture<'_, Result<LoadReply>>;

    /// Like [`import`](Self::import), for a file. Its name gives the format and the compression, as in `books.csv.gz`.
    ///
    /// Errors: `NotFound` for a missing file; `InvalidRequest` if neither the name nor the options give the format.
    fn import_file(
        &self,
        options: ImportOptions,
        path: impl AsRef<Path>,
    ) -> BoxFuture<'_, Result<LoadReply>>;
}

impl Import for Namespace {
    fn import(&self, options: ImportOptions, upload: Upload) -> BoxFuture<'_, Result<LoadReply>> {
        async move {
            let (node, settings, name) = self.engine_parts()?;
            let target = EmbeddedTarget {
                namespace: self,
                node,
                settings,
                name,
            };
            self.guarded(load(&target, options, upload)).await
        }
        .boxed()
    }

    fn import_file(
        &self,
        options: ImportOptions,
        path: impl AsRef<Path>,
    ) -> BoxFuture<'_, Result<LoadReply>> {
        let path = path.as_ref().to_owned();
        async move {
            let upload = Upload::open(&path).await?;
            if upload.content_type.is_none() && options.format.is_none() {
                let message = format!(
                    "`{}`: cannot infer the format from the file name: set the option `format`",
                    path.display()
                );
                return Err(Error::new(
                    ErrorKind::InvalidRequest,
                    Code::UnsupportedFormat,
                    message,
                ));
            }
            self.import(options, upload).await
        }
        .boxed()
    }
}

/// A namespace without keys or quotas. Each import has a server's limits on memory and disk to itself.
struct EmbeddedTarget<'a> {
    namespace: &'a Namespace,
    node: &'a Node,
    settings: &'a Settings,
    name: NamespaceName,
}

impl Target for EmbeddedTarget<'_> {
    fn engine(&self) -> &Engine {
        self.node.engine()
    }

    fn name(&self) -> &NamespaceName {
        &self.name
    }

    fn author(&self) -> Option<Arc<str>> {
        None
    }

    fn describe(&self) -> BoxFuture<'_, Result<Description>> {
        self.engine().describe(&self.name).boxed()
    }

    fn query<'a>(&'a self, request: &'a mut QueryRequest) -> BoxFuture<'a, Result<QueryResponse>> {
        self.engine().query(&self.name, request).boxed()
    }

    /// Fails once the database is closed.
    fn confirm(&self) -> BoxFuture<'_, Result<()>> {
        future::ready(self.namespace.engine_parts().map(drop)).boxed()
    }

    fn compute(&self) -> &ComputePool {
        &self.node.world().compute
    }

    fn clock(&self) -> &dyn Clock {
        &*self.node.world().clock
    }

    fn budget(&self) -> MemoryBudget {
        MemoryBudget::new("imports", budgets(self.settings).body_bytes, 0)
    }

    fn spool_file(&self, _stored_bytes: u64) -> SpoolFile {
        SpoolSpace::new(self.settings.server.max_spool_bytes).file(&self.name, None, None)
    }
}
