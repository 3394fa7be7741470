//! The erasure of a tenant's documents, and its entries in the audit log.

use std::sync::Arc;

use super::Call;
use super::action::Action;
use super::caller::Caller;
use super::tenant::Tenant;
use crate::access::Directory;
use crate::engine::{
    Engine, Erase, ErasureProgress, ErasureReport, Operation, Reach, ReachOf, Report,
};
use crate::error::Result;
use crate::format::access::{AccessChange, ErasureRecord, Role};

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
            request.is_by_operator = caller.principal().is_operator();
            request.reach = caller.clone().into_reach();
            let work_progress = Arc::clone(&progress);
            let operation = self.begin(|engine, name| async move {
                if !request.dry_run {
                    let start = ErasureRecord {
                        namespace: name.to_string(),
                        rows: None,
                    };
                    caller.record_erasure("begin_erasure", start).await?;
                }
                let report = engine
                    .history()
                    .erase(&name, &request, &work_progress)
                    .await?;
                if !request.dry_run {
                    caller.announce_erasure(&engine, &report).await?;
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

    /// Records the end of an erasure in each of its namespaces. Unless it was idle there, all servers then empty their caches.
    async fn announce_erasure(&self, engine: &Engine, report: &ErasureReport) -> Result<()> {
        for erased in &report.namespaces {
            self.record_erasure(ErasureRecord::END_ACTION, erased.end_record())
                .await?;
        }
        let access_seq = self.service().tenancy().log.read(Directory::erasure_seq);
        engine.admin().note_announcement(report, access_seq).await;
        Ok(())
    }

    /// Appends an entry to the audit log. One with `rows` makes all servers empty their caches.
    async fn record_erasure(&self, action: &str, record: ErasureRecord) -> Result<()> {
        let change = AccessChange::Erasure(record);
        let log = &self.service().tenancy().log;
        log.commit((self.name(), action), |_, _| Ok((change.clone(), ())))
            .await
    }
}
