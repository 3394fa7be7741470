//! The erasure of a tenant's documents, and its entries in the audit log.

use std::sync::Arc;

use super::Call;
use super::action::Action;
use super::caller::Caller;
use super::tenant::Tenant;
use crate::engine::{Erase, ErasureProgress, Operation, Reach, ReachOf, Report};
use crate::error::Result;
use crate::format::access::{AccessChange, ErasureRecord, Role};
use crate::types::NamespaceName;

impl Tenant {
    /// Returns a tenant whose restores and merges may, or may not, bring back erased documents.
    #[must_use]
    pub fn including_erased(mut self, includes_erased: bool) -> Self {
        self.includes_erased = includes_erased;
        self
    }

    /// Starts an erasure. Needs [`Action::Erase`], also in each related namespace that an option is to change.
    pub fn begin_erasure(&self, mut request: Erase) -> Call<'_, Arc<Operation>> {
        self.perform(Action::Erase, async move {
            self.check_destination(request.backup_url.as_deref())?;
            // A request that is refused leaves no entry in the audit log.
            self.engine()
                .history()
                .check_erasure(self.name(), &request)
                .await?;
            let (caller, progress) = (self.caller().clone(), Arc::<ErasureProgress>::default());
            request.author = self.author();
            request.alias = self.alias().cloned();
            request.reports_locations = caller.principal().is_operator();
            request.reach = caller.clone().into_reach();
            let work_progress = Arc::clone(&progress);
            let operation = self.begin(|engine, name| async move {
                if !request.dry_run {
                    caller.record_erasure(&name, None).await?;
                }
                let report = engine
                    .history()
                    .erase(&name, &request, &work_progress)
                    .await?;
                for namespace in report.namespaces.iter().filter(|_| !request.dry_run) {
                    caller
                        .record_erasure(&namespace.name, Some(namespace.rows))
                        .await?;
                }
                Ok(Report::Erasure(report))
            })?;
            operation.progress.get_or_init(|| progress);
            Ok(operation)
        })
    }
}

impl Caller {
    fn into_reach(self) -> ReachOf {
        ReachOf(Arc::new(move |name| {
            match self.authorize(Action::Erase, name) {
                Ok(_) => Reach::Erase,
                // The receipt names backups, which only this role may list.
                Err(_) if self.principal().has(Role::Admin, name) => Reach::Inspect,
                Err(_) => Reach::Hidden,
            }
        }))
    }

    /// Records the start of an erasure, or with `rows` its end, at which the other servers empty their caches.
    async fn record_erasure(&self, name: &NamespaceName, rows: Option<u64>) -> Result<()> {
        let action = rows.map_or("begin_erasure", |_| "erase");
        let namespace = name.to_string();
        let change = AccessChange::Erasure(ErasureRecord { namespace, rows });
        let log = &self.service().tenancy().log;
        log.commit((self.name(), action), |_, _| Ok((change.clone(), ())))
            .await
    }
}
