//! A tenant's namespace as a whole: its description, settings, cache and deletion.

use std::sync::Arc;

use futures::FutureExt;
use serde_json::Value;

use super::Call;
use super::action::Action;
use super::tenant::Tenant;
use crate::engine::describe::{Description, Stats};
use crate::engine::{
    Distribution, IcebergOptions, IcebergTable, Operation, ReadView, WarmProgress, after_commit,
};
use crate::error::Result;
use crate::query::reply::SubqueryResult;
use crate::query::request::{Aggregate, QueryRequest, Subquery};
use crate::query::search::synonyms::SynonymRule;
use crate::types::settings::SettingsChange;

impl Tenant {
    /// Describes the namespace as the caller sees it. Needs [`Action::Read`].
    pub fn describe(&self) -> Call<'_, Description> {
        self.perform(Action::Read, self.visible_description())
    }

    /// Like [`describe`](Self::describe), and holds the state for [`query_at`](Self::query_at).
    pub fn read_view(&self) -> Call<'_, (Description, ReadView)> {
        self.perform(Action::Read, self.visible_read_view())
    }

    /// Like [`describe`](Self::describe), and starts indexing what is unindexed, since clients poll for that.
    pub fn metadata(&self) -> Call<'_, Description> {
        self.perform(Action::Read, async move {
            let description = self.visible_description().await?;
            if description.unindexed_rows > 0 {
                self.engine().admin().bring_up_to_date(self.name());
            }
            Ok(description)
        })
    }

    /// Returns the shards and replicas, as of the last description. Needs [`Action::Read`].
    pub fn distribution(&self) -> Call<'_, Distribution> {
        self.perform(Action::Read, async move {
            Ok(self.engine().fleet().distribution(self.name()))
        })
    }

    /// Sets or removes the number of shards. Needs [`Action::Manage`].
    pub fn set_shards(&self, num_shards: Option<u32>) -> Call<'_, ()> {
        self.perform(Action::Manage, async move {
            self.engine()
                .set_shards(self.name(), num_shards)
                .await
                .map(drop)
        })
    }

    /// Returns the storage statistics. Needs [`Action::Inspect`].
    pub fn stats(&self) -> Call<'_, Stats> {
        self.perform(Action::Inspect, self.engine().stats(self.name()))
    }

    /// Stores the metadata of the namespace's Iceberg table. Needs [`Action::Inspect`], since readers of the files see every row.
    pub fn iceberg_table(&self, options: impl Into<IcebergOptions>) -> Call<'_, IcebergTable> {
        self.perform(
            Action::Inspect,
            self.engine()
                .history()
                .iceberg_table(self.name(), options.into()),
        )
    }

    /// Changes the settings, and describes the result. Needs [`Action::Manage`].
    pub fn update_metadata(&self, change: SettingsChange) -> Call<'_, Description> {
        self.perform(
            Action::Manage,
            self.configure(change, self.engine().describe(self.name())),
        )
    }

    /// Changes the settings, and returns the statistics, which hold those of compaction. Needs [`Action::Manage`].
    pub fn update_compaction(&self, change: SettingsChange) -> Call<'_, Stats> {
        self.perform(
            Action::Manage,
            self.configure(change, self.engine().stats(self.name())),
        )
    }

    /// Returns the synonyms. Needs [`Action::Inspect`].
    pub fn synonyms(&self) -> Call<'_, Vec<SynonymRule>> {
        self.perform(Action::Inspect, self.engine().synonyms(self.name()))
    }

    /// Replaces the synonyms. Needs [`Action::Manage`].
    pub fn set_synonyms<'a>(&'a self, rules: &'a [SynonymRule]) -> Call<'a, ()> {
        self.perform(Action::Manage, async move {
            let commit = self.engine().set_synonyms(self.name(), rules);
            commit.await.map(drop)
        })
    }

    /// Starts warming the cache, and reports the progress. Needs [`Action::Inspect`].
    pub fn warm(&self) -> Call<'_, WarmProgress> {
        self.perform(Action::Inspect, self.engine().warm(self.name()))
    }

    /// Evicts the namespace from the cache. Needs [`Action::Inspect`].
    pub fn evict(&self) -> Call<'_, ()> {
        self.perform(Action::Inspect, self.engine().admin().evict(self.name()))
    }

    /// Deletes the namespace, which can be undeleted for a while. Needs [`Action::Manage`].
    pub fn delete(&self) -> Call<'_, ()> {
        self.perform(Action::Manage, async move {
            self.refuse_alias("delete")?;
            self.engine().delete(self.name()).await
        })
    }

    /// Deletes the namespace permanently. Needs [`Action::Manage`].
    pub fn purge(&self) -> Call<'_, ()> {
        self.perform(Action::Manage, async move {
            self.refuse_alias("delete")?;
            self.engine().purge(self.name()).await
        })
    }

    /// Restores the most recently deleted namespace with this name. Needs [`Action::Manage`].
    pub fn undelete(&self) -> Call<'_, ()> {
        self.perform(Action::Manage, async move {
            self.refuse_alias("undelete")?;
            self.engine().undelete(self.name()).await
        })
    }

    /// Finds an operation that this node has started. Needs [`Action::Inspect`].
    pub fn operation(&self, token: &str) -> Result<Arc<Operation>> {
        self.check(Action::Inspect)?;
        self.engine().operations().find(self.name(), token)
    }

    /// Lets other servers answer the polls of an operation, with what `render` makes of it. Holding the operation is permission enough.
    pub fn share_operation(
        &self,
        operation: &Arc<Operation>,
        render: fn(&Operation) -> Value,
    ) -> Call<'_, ()> {
        self.engine()
            .operations()
            .share(Arc::clone(operation), render)
            .map(Ok)
            .boxed()
    }

    /// Finds what a server has shared of an operation. Needs [`Action::Inspect`].
    pub fn shared_operation<'a>(&'a self, token: &'a str) -> Call<'a, Value> {
        self.perform(
            Action::Inspect,
            self.engine().operations().find_shared(self.name(), token),
        )
    }

    pub(super) async fn visible_description(&self) -> Result<Description> {
        Ok(self.visible_read_view().await?.0)
    }

    async fn visible_read_view(&self) -> Result<(Description, ReadView)> {
        let (full_description, view) = self.engine().read_view(self.name()).await?;
        let Some(policy) = self.policy() else {
            return Ok((full_description, view));
        };
        let mut count_query = QueryRequest::new(vec![Subquery::Totals(Aggregate::count(None))]);
        let response = Box::pin(self.run(&mut count_query)).await?;
        let description = Description {
            schema: view.visible_schema(&policy),
            rows: response.found.first().map_or(0, SubqueryResult::count),
            bytes: 0,
            unindexed_rows: 0,
            unindexed_bytes: 0,
            // A cursor may name documents that the key cannot see.
            positions: Arc::default(),
            ..full_description
        };
        Ok((description, view))
    }

    /// Commits a change, unless it is empty, and then runs `read`.
    async fn configure<T>(
        &self,
        change: SettingsChange,
        read: impl Future<Output = Result<T>> + Send,
    ) -> Result<T> {
        if change.is_empty() {
            return read.await;
        }
        self.engine().configure(self.name(), change).await?;
        read.await.map_err(after_commit)
    }
}
