//! A namespace as a whole: its description, settings, maintenance, cache and deletion.

use super::handle::Namespace;
use super::validate::check_range;
use crate::engine::describe::{Description, Stats};
use crate::engine::{CompactionOptions, CompactionReport, WarmProgress};
use crate::error::Result;
use crate::query::search::synonyms::SynonymRule;
use crate::types::limits::{MERGE_DEAD_PERCENTS, MERGE_SEGMENT_COUNTS};
use crate::types::settings::SettingsChange;

impl Namespace {
    /// Returns the schema, settings and size. A [`Write`](super::Write) changes the schema.
    pub async fn describe(&self) -> Result<Description> {
        let (engine, name) = self.target()?;
        engine.describe(&name).await
    }

    /// Returns the statistics of segments, the log and hidden documents.
    pub async fn stats(&self) -> Result<Stats> {
        let (engine, name) = self.target()?;
        engine.stats(&name).await
    }

    /// Changes settings, for all processes.
    pub async fn configure(&self, change: SettingsChange) -> Result<()> {
        let (engine, name) = self.target()?;
        check_settings(&change)?;
        if change.is_empty() {
            return engine.describe(&name).await.map(drop);
        }
        engine.configure(&name, change).await.map(drop)
    }

    /// Sets whether writes are refused.
    pub async fn set_read_only(&self, is_read_only: bool) -> Result<()> {
        let change = SettingsChange {
            read_only: Some(is_read_only),
            ..SettingsChange::default()
        };
        self.configure(change).await
    }

    /// Returns the synonyms that [searches](crate::search) apply.
    pub async fn synonyms(&self) -> Result<Vec<SynonymRule>> {
        let (engine, name) = self.target()?;
        engine.synonyms(&name).await
    }

    /// Replaces the synonyms. They apply to the next search; nothing is indexed again.
    pub async fn set_synonyms(&self, rules: &[SynonymRule]) -> Result<()> {
        let (engine, name) = self.target()?;
        engine.set_synonyms(&name, rules).await.map(drop)
    }

    /// Purges the expired documents, ahead of background maintenance, and returns their number.
    pub async fn expire(&self) -> Result<u64> {
        let (engine, name) = self.target()?;
        engine.expire(&name).await
    }

    /// Moves all acknowledged writes into indexed segments, ahead of the background flush. Durability does not depend on it.
    pub async fn flush(&self) -> Result<()> {
        let (engine, name) = self.target()?;
        engine.flush(&name).await.map(drop)
    }

    /// Flushes, combines the segments and removes deleted rows. Soft-deleted documents stay.
    pub async fn compact(&self) -> Result<CompactionReport> {
        let (engine, name) = self.target()?;
        engine.compact(&name, false).await
    }

    /// Purges the soft-deleted documents, and then [compacts](Self::compact).
    pub async fn purge_and_compact(&self) -> Result<CompactionReport> {
        let (engine, name) = self.target()?;
        let options = CompactionOptions {
            if_needed: false,
            purge_soft_deleted: true,
        };
        engine.compact_with(&name, options).await
    }

    /// Runs only the compactions and purges that have reached their thresholds.
    pub async fn compact_if_needed(&self) -> Result<CompactionReport> {
        let (engine, name) = self.target()?;
        engine.compact(&name, true).await
    }

    /// Starts loading the namespace into the cache, as far as it fits, and reports the progress. Call it again to poll.
    pub async fn warm(&self) -> Result<WarmProgress> {
        let (engine, name) = self.target()?;
        engine.warm(&name).await
    }

    /// Evicts the namespace from the caches, so that the next query reads from the store.
    pub async fn evict(&self) -> Result<()> {
        let (engine, name) = self.target()?;
        engine.admin().evict(&name).await
    }

    /// Deletes the namespace with all its documents. It can be [undeleted](Self::undelete) for `gc.undelete_grace_ms`.
    pub async fn delete(&self) -> Result<()> {
        let (engine, name) = self.target()?;
        engine.delete(&name).await
    }

    /// Deletes the namespace permanently, also if it is deleted already. Its backups stay.
    pub async fn purge(&self) -> Result<()> {
        let (engine, name) = self.target()?;
        engine.purge(&name).await
    }

    /// Restores the namespace that was last deleted under this name, passing over purged ones.
    ///
    /// Errors: `Conflict` if the name is in use; `NotFound` or `Gone` if there is nothing to restore.
    pub async fn undelete(&self) -> Result<()> {
        let (engine, name) = self.target()?;
        self.guarded(engine.undelete(&name)).await
    }
}

fn check_settings(change: &SettingsChange) -> Result<()> {
    if let Some(pinning) = change.pinning.flatten() {
        check_range("`replicas`", 1..=u32::MAX, pinning.replicas)?;
    }
    if let Some(max_segments) = change.merging.max_segments.flatten() {
        check_range(
            "`max_segments`",
            MERGE_SEGMENT_COUNTS,
            u64::from(max_segments),
        )?;
    }
    if let Some(dead_percent) = change.merging.dead_percent.flatten() {
        check_range("`dead_percent`", MERGE_DEAD_PERCENTS, dead_percent)?;
    }
    Ok(())
}
