//! Calls that create, delete and restore namespaces.

use std::sync::Arc;

use futures::FutureExt;

use super::Engine;
use crate::boxed;
use crate::catalog::Attempt;
use crate::error::{Code, ErrorKind, Result};
use crate::namespace::not_found;
use crate::repair;
use crate::types::NamespaceName;

impl Engine {
    /// Creates an empty namespace unless it exists. Its first write decides the kind of its ids.
    ///
    /// Errors: `Unavailable`, `OutcomeUnknown`. Cancel safe: it may still be created.
    #[boxed]
    pub async fn create(&self, name: &NamespaceName) -> Result<()> {
        let attempt = || async {
            let namespace = self.catalog.find_or_create(name).await?;
            let is_live = namespace.live_view().await.map(drop);
            Attempt::from_outcome(namespace, is_live)
        };
        self.catalog.retry(name, attempt).await
    }

    /// Drops a namespace, hiding it on every node immediately. It can be undeleted within the grace period.
    ///
    /// Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`. Cancel safe: it may still be dropped.
    #[boxed]
    pub async fn delete(&self, name: &NamespaceName) -> Result<()> {
        self.delete_or_purge(name, false).await
    }

    /// Deletes permanently, without the undelete period: the live namespace, or else the one last dropped under `name`. Objects are
    /// removed as soon as no node can rely on them. Errors and cancel safety: as `delete`.
    #[boxed]
    pub async fn purge(&self, name: &NamespaceName) -> Result<()> {
        self.delete_or_purge(name, true).await
    }

    /// Ends the tenant of a name: purges its namespaces, live or dropped, and hides its backups from `list_of_tenant`.
    ///
    /// Errors: `NotFound` if the name has had no namespace since the last call; as `delete`. Repeat it after a cancellation.
    #[boxed]
    pub async fn retire(&self, name: &NamespaceName) -> Result<()> {
        match self.purge(name).await {
            Err(error) if error.code() == Code::NamespaceNotFound => {}
            result => result?,
        }
        let had_namespace = self.catalog.retire(name).await?;
        had_namespace.then_some(()).ok_or_else(|| not_found(name))
    }

    async fn delete_or_purge(&self, name: &NamespaceName, purge: bool) -> Result<()> {
        let attempt = || async {
            let result = match self.catalog.require(name).await {
                Ok(namespace) => {
                    // Cancellation must not leave the name half dropped.
                    let (catalog, handle) = (Arc::clone(&self.catalog), Arc::clone(&namespace));
                    let deletion = async move { catalog.drop_namespace(&handle, purge).await };
                    Attempt::from_outcome(namespace, self.shared.run_detached(deletion).await)
                }
                Err(error) if purge && error.code() == Code::NamespaceNotFound => {
                    let catalog = Arc::clone(&self.catalog);
                    let name = name.clone();
                    let deletion = async move { catalog.try_purge_dropped(&name).await };
                    self.shared.run_detached(deletion).await
                }
                Err(error) => Err(error),
            };
            match result {
                // The documents are being discarded anyway.
                Err(error) if error.kind() == ErrorKind::Corrupted => {
                    repair::repair_for_delete(&self.catalog, name, error)
                        .boxed()
                        .await?;
                    Ok(Attempt::Again)
                }
                result => result,
            }
        };
        self.catalog.retry(name, attempt).await?;
        self.census().forget(name);
        Ok(())
    }

    /// Restores the namespace most recently dropped under `name`, passing over purged ones.
    ///
    /// Errors: `NotFound` if there was none; `Conflict` with code `namespace_exists` if the name is in use; `Gone` with
    /// code `namespace_reaped` after the grace period; `QuotaExceeded`; `Unavailable`; `OutcomeUnknown`. Cancel safe: it may
    /// still be restored.
    #[boxed]
    pub async fn undelete(&self, name: &NamespaceName) -> Result<()> {
        let (catalog, name) = (Arc::clone(&self.catalog), name.clone());
        let restoration = async move { catalog.retry(&name, || catalog.try_undelete(&name)).await };
        self.shared.run_detached(restoration).await
    }
}
