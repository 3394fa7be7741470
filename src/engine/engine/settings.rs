//! Calls that read and change the settings of a namespace.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Engine;
use crate::boxed;
use crate::catalog::Attempt;
use crate::error::Result;
use crate::lsm::settings::{self, SYNONYMS};
use crate::query::search::synonyms::{self, SynonymRule};
use crate::types::settings::SettingsChange;
use crate::types::{NamespaceName, WalSeq};
use crate::write;

impl Engine {
    /// Changes settings and returns the seq at which they take effect. Every write acknowledged at a later seq was
    /// evaluated under them.
    ///
    /// Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`. Cancel safe: the change may still happen.
    #[boxed]
    pub async fn configure(&self, name: &NamespaceName, change: SettingsChange) -> Result<WalSeq> {
        let seq = self
            .commit_settings(name, settings::to_config(change))
            .await?;
        if change.pinning.flatten().is_some() {
            self.fleet().mark_pinned(name).await;
        }
        Ok(seq)
    }

    /// Sets or removes the number of servers that share a namespace's searches. Errors: as `configure`.
    #[boxed]
    pub async fn set_shards(
        &self,
        name: &NamespaceName,
        num_shards: Option<u32>,
    ) -> Result<WalSeq> {
        let change = BTreeMap::from([(
            settings::SHARDS.to_owned(),
            num_shards.map(|count| count.to_string()),
        )]);
        self.commit_settings(name, change).await
    }

    /// Returns the synonyms of the search box. Errors: `NotFound`, `Unavailable`.
    #[boxed]
    pub async fn synonyms(&self, name: &NamespaceName) -> Result<Vec<SynonymRule>> {
        let view = self
            .catalog
            .with_namespace(name, |namespace| async move { namespace.live_view().await })
            .await?;
        let stored_rules = view.state.config.get(SYNONYMS);
        stored_rules.map_or(Ok(Vec::new()), |rules| synonyms::decode(rules))
    }

    /// Replaces the synonyms. Errors: as `configure`, and `InvalidRequest`.
    #[boxed]
    pub async fn set_synonyms(
        &self,
        name: &NamespaceName,
        rules: &[SynonymRule],
    ) -> Result<WalSeq> {
        let stored_rules = synonyms::encode(rules)?;
        if let Some(stored_rules) = &stored_rules {
            let view = self
                .catalog
                .with_namespace(name, |namespace| async move { namespace.live_view().await })
                .await?;
            synonyms::check_size(stored_rules, &view.schema)?;
        }
        let change = BTreeMap::from([(SYNONYMS.to_owned(), stored_rules)]);
        self.commit_settings(name, change).await
    }

    async fn commit_settings(
        &self,
        name: &NamespaceName,
        change: BTreeMap<String, Option<String>>,
    ) -> Result<WalSeq> {
        let attempt = || async {
            let namespace = self.catalog.require(name).await?;
            let (handle, change) = (Arc::clone(&namespace), change.clone());
            let commit = async move { write::configure(&handle, change).await };
            Attempt::from_outcome(namespace, self.shared.run_detached(commit).await)
        };
        self.catalog.retry(name, attempt).await
    }
}
