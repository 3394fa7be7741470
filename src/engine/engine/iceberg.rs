//! Calls for Iceberg tables.

use std::sync::Arc;

use futures::FutureExt;

use super::{Engine, Operation, Report};
use crate::boxed;
use crate::error::Result;
use crate::history::iceberg::{self, IcebergOptions, IcebergTable};
use crate::maintain;
use crate::types::NamespaceName;

impl Engine {
    /// Stores Iceberg metadata for all writes acknowledged before this call. Its files stay for `retention.history` at least.
    ///
    /// Errors: `NotFound`; `InvalidRequest` for a table that readers would misread; `Unavailable`. Cancel safe.
    #[boxed]
    pub async fn iceberg_table(
        &self,
        name: &NamespaceName,
        options: IcebergOptions,
    ) -> Result<IcebergTable> {
        let load = |namespace| async move {
            let table = iceberg::load_table(&namespace, options).await;
            table.inspect_err(|error| maintain::consider_repair(&namespace, error))
        };
        self.with_namespace(name, load).await
    }

    /// Starts to rewrite up to `max_segments` of the segments that Iceberg readers would misread. Errors: `NotFound`, `Unavailable`.
    #[boxed]
    pub async fn begin_rewrite(
        &self,
        name: &NamespaceName,
        max_segments: usize,
    ) -> Result<Arc<Operation>> {
        let namespace = self.open_live(name).await?;
        let work = async move {
            let report = iceberg::rewrite_outdated(&namespace, max_segments).await;
            namespace
                .shared
                .inspect_damage(report)
                .map(Report::Compaction)
        };
        self.spawn_operation(name, true, work.boxed())
    }
}
