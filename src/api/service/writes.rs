//! The writes of a tenant, and the maintenance that a writer may ask for. All need [`Action::Write`].

use std::sync::Arc;

use super::Call;
use super::action::Action;
use super::tenant::Tenant;
use crate::config::LongText;
use crate::engine::{CompactionOptions, FlushOutcome, IdempotencyKey, Operation, after_commit};
use crate::error::{Error, Result};
use crate::tenancy::{check_batch, existing};
use crate::types::NamespaceSchema;
use crate::types::document::{RawAttributes, SchemaSpec};
use crate::types::system::TTL_SECONDS;
use crate::types::write::{WriteBatch, WriteOutcome};
use crate::wire::vecstore::VecStoreCompaction;
use crate::wire::write::documents::TTL_OPTION;

impl Tenant {
    /// Commits a write in the caller's name. Needs [`Action::Write`]. Errors: `QuotaExceeded`.
    pub fn write(
        &self,
        mut batch: WriteBatch,
        key: Option<IdempotencyKey>,
    ) -> Call<'_, WriteOutcome> {
        self.perform(Action::Write, async move {
            self.admit_batch(&mut batch)?;
            self.commit(batch, key).await
        })
    }

    /// Like [`write`](Self::write), for clients with one type of number: a fraction widens an `int` attribute.
    pub fn write_widening(
        &self,
        mut batch: WriteBatch,
        key: Option<IdempotencyKey>,
    ) -> Call<'_, WriteOutcome> {
        self.perform(Action::Write, async move {
            // A batch that is refused must not change the schema.
            self.admit_batch(&mut batch)?;
            self.engine()
                .writer()
                .widen_for(self.name(), &batch)
                .await?;
            self.commit(batch, key).await
        })
    }

    /// Turns the field `ttl_seconds` of a single document into its lifetime, unless the namespace has an attribute of that name:
    /// a document that is read and written back must not expire. Needs [`Action::Write`].
    pub fn resolve_ttl_field<'a>(&'a self, attributes: &'a mut RawAttributes) -> Call<'a, ()> {
        self.perform(Action::Write, async move {
            let Some((name, _)) = attributes
                .iter_mut()
                .find(|(name, _)| **name == *TTL_OPTION)
            else {
                return Ok(());
            };
            let description = existing(self.visible_description().await)?;
            if description.is_none_or(|description| description.schema.get(TTL_OPTION).is_none()) {
                *name = TTL_SECONDS.into();
            }
            Ok(())
        })
    }

    /// Changes the schema, and returns all of it. Needs [`Action::Write`].
    pub fn update_schema(&self, spec: SchemaSpec) -> Call<'_, Arc<NamespaceSchema>> {
        self.perform(
            Action::Write,
            self.engine().update_schema(self.name(), spec),
        )
    }

    /// Purges the expired documents, and returns their number. Needs [`Action::Write`].
    pub fn expire(&self) -> Call<'_, u64> {
        self.perform(Action::Write, self.engine().expire(self.name()))
    }

    /// Moves the tail into segments. Needs [`Action::Write`].
    pub fn flush(&self) -> Call<'_, FlushOutcome> {
        self.perform(Action::Write, self.engine().flush(self.name()))
    }

    /// Starts a compaction. Needs [`Action::Write`].
    pub fn begin_compaction(&self, options: CompactionOptions) -> Call<'_, Arc<Operation>> {
        self.perform(
            Action::Write,
            self.engine()
                .operations()
                .begin_compaction(self.name(), options),
        )
    }

    /// Starts to rewrite up to `max_segments` of the segments that Iceberg readers would misread. Needs [`Action::Write`].
    pub fn begin_rewrite(&self, max_segments: usize) -> Call<'_, Arc<Operation>> {
        self.perform(
            Action::Write,
            self.engine()
                .operations()
                .begin_rewrite(self.name(), max_segments),
        )
    }

    /// Purges soft-deleted documents, compacts fully and reports what that freed, which is nothing in a missing namespace. Needs
    /// [`Action::Write`].
    pub fn compact(&self) -> Call<'_, VecStoreCompaction> {
        self.perform(Action::Write, async move {
            let bytes_before = self.stored_bytes().await?;
            let options = CompactionOptions {
                if_needed: false,
                purge_soft_deleted: true,
            };
            let report = existing(self.engine().compact_with(self.name(), options).await)?;
            Ok(VecStoreCompaction {
                freed_bytes: bytes_before.saturating_sub(self.stored_bytes().await?),
                removed_count: report.map_or(0, |report| report.purged_rows),
            })
        })
    }

    async fn commit(&self, batch: WriteBatch, key: Option<IdempotencyKey>) -> Result<WriteOutcome> {
        let n_operations = batch.operations().map_or(0, <[_]>::len);
        let new_shards = self.check_shards(batch.num_shards).await?;
        let outcome = self
            .engine()
            .write_or_forward(self.name(), batch, key)
            .await?;
        if new_shards.is_some() {
            self.engine()
                .set_shards(self.name(), new_shards)
                .await
                .map_err(after_commit)?;
        }
        self.caller()
            .service()
            .metrics()
            .write
            .count_operations(n_operations, &outcome);
        Ok(outcome)
    }

    /// Returns the `num_shards` of a write if the namespace has none. Errors: `InvalidRequest` if it has another.
    async fn check_shards(&self, requested: Option<u32>) -> Result<Option<u32>> {
        let current = || self.engine().fleet().distribution(self.name()).num_shards;
        let Some(requested) = requested.filter(|_| requested != current()) else {
            return Ok(None);
        };
        match existing(self.engine().describe(self.name()).await)?.and(current()) {
            None => Ok(Some(requested)),
            Some(current) if current == requested => Ok(None),
            Some(current) => Err(Error::invalid(format!(
                "`sharding.num_shards`: expected the namespace's {current}, found {requested}: change it by updating the metadata"
            ))),
        }
    }

    async fn stored_bytes(&self) -> Result<u64> {
        let stats = existing(self.engine().estimated_stats(self.name()).await)?;
        Ok(stats.map_or(0, |stats| stats.stored_bytes()))
    }

    /// Checks the size of a batch, signs it with the caller's name if there is one, and gives it the server's rule for long texts.
    fn admit_batch(&self, batch: &mut WriteBatch) -> Result<()> {
        let n_documents = batch.upserts().len()
            + batch.patches().len()
            + batch.deletes().len()
            + batch.operations().map_or(0, <[_]>::len);
        check_batch(self.quotas(), n_documents as u64)?;
        batch.author = self.author().or(batch.author.take());
        batch.unfilters_long_text =
            self.caller().service().settings().long_text == LongText::Unfilter;
        Ok(())
    }
}
