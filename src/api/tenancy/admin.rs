//! Administration of tenants. Every namespace is one; it gets a record in the access log when an operator first configures it.

use std::collections::BTreeSet;

use futures::stream::{self, StreamExt};

use super::Tenancy;
use crate::access::Directory;
use crate::engine::RetentionPeriod;
use crate::engine::describe::{NamespacePage, Stats};
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::format::access::{AccessChange, TenantRecord, TenantStatus};
use crate::format::usage::Usage;
use crate::types::quota::Quotas;
use crate::types::{NamespaceName, Timestamp};

/// Namespaces that are opened concurrently.
const OPEN_CONCURRENCY: usize = 16;
/// Limits on the namespaces that the totals count, and on those that they open to count documents.
const COUNTED_NAMESPACES_MAX: u64 = 100_000;
const OPENED_NAMESPACES_MAX: usize = 1_000;
const NAMES_PER_PAGE: usize = 1_000;
/// Time after which another server resumes a deletion, milliseconds.
const DELETION_TAKEOVER_MS: u64 = 600_000;
/// The actor of the deletions that follow a grace period.
const SERVER_ACTOR: &str = "(server)";

/// The size and usage of a tenant.
#[derive(Debug)]
pub struct TenantStats {
    /// The status and quotas.
    pub tenant: TenantRecord,
    /// The storage statistics; `None` while the namespace does not exist.
    pub storage: Option<Stats>,
    /// The usage over all servers.
    pub usage: Usage,
}

/// Sums over all tenants.
#[derive(Debug, Default)]
pub struct Totals {
    /// Namespaces.
    pub namespaces: u64,
    /// Namespaces whose status is `active`.
    pub active: u64,
    /// Documents, hidden ones included.
    pub documents: u64,
    /// Requests to those namespaces.
    pub requests: u64,
    /// Whether there are too many namespaces to include all, or some were skipped.
    pub is_partial: bool,
    /// The namespaces whose documents are not counted because their encryption keys are revoked.
    pub skipped: Vec<NamespaceName>,
}

/// A page of tenants.
#[derive(Debug, Default)]
pub struct TenantPage {
    /// The tenants, by id.
    pub tenants: Vec<TenantRecord>,
    /// The namespaces that have no record, and cannot be opened because their encryption keys are revoked.
    pub skipped: Vec<NamespaceName>,
    /// The id after which the next page starts.
    pub next_after: Option<NamespaceName>,
}

impl Tenancy {
    /// Creates a tenant and its empty namespace. Errors: `Conflict` if either exists; `Unavailable`; `OutcomeUnknown`.
    pub async fn create(
        &self,
        actor: &str,
        id: &NamespaceName,
        name: Option<&str>,
        quotas: Quotas,
    ) -> Result<TenantRecord> {
        self.check_no_alias(id).await?;
        let exists = existing(self.engine.describe(id).await)?.is_some();
        let create = |directory: &Directory, now| {
            if exists || directory.tenant(id.as_str()).is_some() {
                let message =
                    format!("namespace `{id}` already exists: update its quotas or status instead");
                return Err(
                    Error::new(ErrorKind::Conflict, Code::NamespaceExists, message)
                        .with_fact(Fact::Namespace(id.to_string())),
                );
            }
            let tenant = TenantRecord {
                name: name.unwrap_or(id.as_str()).to_owned(),
                quotas,
                ..self.default_record(id, now)
            };
            Ok((AccessChange::PutTenant(tenant.clone()), tenant))
        };
        let tenant = self.log.commit((actor, "create_namespace"), create).await?;
        self.reopen(id).await?;
        self.engine.create(id).await?;
        Ok(tenant)
    }

    /// The quotas of a namespace without a record.
    pub fn default_quotas(&self) -> Quotas {
        self.terms.default
    }

    /// Returns a tenant, strongly consistent. Errors: `NotFound`, `Unavailable`. Cancel safe.
    pub async fn tenant(&self, id: &NamespaceName) -> Result<TenantRecord> {
        self.log.refresh().await?;
        self.record_or_default(id).await
    }

    /// Lists `limit` tenants after `after_name`. Errors: `Unavailable`. Cancel safe.
    pub async fn list(
        &self,
        after_name: Option<&NamespaceName>,
        limit: usize,
    ) -> Result<TenantPage> {
        self.log.refresh().await?;
        let ids = self.ids(after_name, limit).await?;
        let mut page = TenantPage {
            next_after: ids.next_after,
            ..TenantPage::default()
        };
        let mut records = stream::iter(ids.names)
            .map(|id| async move { (existing(self.record_or_default(&id).await), id) })
            .buffered(OPEN_CONCURRENCY);
        while let Some((record, id)) = records.next().await {
            match record {
                Err(error) if is_revoked(&error) => page.skipped.push(id),
                record => page.tenants.extend(record?),
            }
        }
        Ok(page)
    }

    /// Changes the quotas of a tenant. Errors: `NotFound`; `Conflict` once its deletion has begun; as `create`.
    pub async fn set_quotas(
        &self,
        actor: &str,
        id: &NamespaceName,
        change: impl Fn(Quotas) -> Quotas + Send + Sync,
    ) -> Result<TenantRecord> {
        self.update((actor, "set_quotas"), id, |tenant, _| {
            tenant.quotas = change(tenant.quotas)
        })
        .await
    }

    /// Changes the status of a tenant. Errors: as `set_quotas`.
    pub async fn set_status(
        &self,
        actor: &str,
        id: &NamespaceName,
        status: TenantStatus,
    ) -> Result<TenantRecord> {
        let apply_status = |tenant: &mut TenantRecord, now| {
            if tenant.status != status {
                (tenant.status, tenant.status_since) = (status, now);
            }
        };
        self.update((actor, "set_status"), id, apply_status).await
    }

    /// Deletes a namespace permanently, with its record, its usage and the access of the keys that name it. Only an operator can
    /// create it again.
    ///
    /// Errors: `NotFound`; as `create`.
    pub async fn delete(&self, actor: &str, id: &NamespaceName) -> Result<()> {
        self.log.refresh().await?;
        let has_record = self
            .log
            .read(|directory| directory.tenant(id.as_str()).is_some());
        let was_closed = self.is_closed(id).await?;
        // First, or a key that is still writing would bring the namespace back, without its status and quotas.
        self.close(id).await?;
        match self.engine.retire(id).await {
            Err(error) if error.code() == Code::NamespaceNotFound => {
                if !has_record {
                    if was_closed {
                        // The earlier deletion may have been interrupted.
                        self.auth.withdraw_access(actor, id.as_str()).await?;
                    } else {
                        self.reopen(id).await?;
                    }
                    return Err(error);
                }
            }
            result => result?,
        }
        // Before the record goes, which keeps the name from a new tenant and makes a server resume a due deletion.
        self.auth.withdraw_access(actor, id.as_str()).await?;
        self.log
            .commit((actor, "delete_namespace"), |_, _| {
                Ok((AccessChange::RemoveTenant(id.to_string()), ()))
            })
            .await?;
        self.usage.reset(id).await
    }

    /// The time at which a marked tenant is deleted; `None` also while the bucket keeps everything.
    pub fn deletion_time(&self, tenant: &TenantRecord) -> Option<Timestamp> {
        if tenant.status != TenantStatus::PendingDeletion {
            return None;
        }
        let (since, wait_ms) = match tenant.deleting_since {
            Some(deletion_start) => (deletion_start, DELETION_TAKEOVER_MS),
            None => (
                tenant.status_since,
                self.engine
                    .admin()
                    .known_retention_ms(RetentionPeriod::Undelete),
            ),
        };
        since.0.checked_add_unsigned(wait_ms).map(Timestamp)
    }

    /// Deletes the marked tenants whose grace period is over. Errors: as `delete`, after all were tried. Cancel safe.
    pub async fn delete_due(&self) -> Result<()> {
        if self
            .log
            .read(|directory| directory.pending_deletion().next().is_none())
        {
            return Ok(());
        }
        let admin = self.engine.admin();
        admin.retention_ms(RetentionPeriod::Undelete).await?;
        let is_due =
            |tenant: &TenantRecord, now| self.deletion_time(tenant).is_some_and(|time| time <= now);
        let now = admin.confirmed_time().await?;
        let due_ids: Vec<String> = self.log.read(|directory| {
            directory
                .pending_deletion()
                .filter(|tenant| is_due(tenant, now))
                .map(|tenant| tenant.id.clone())
                .collect()
        });
        let mut outcome = Ok(());
        for id in due_ids {
            // The claim orders this deletion against a reactivation, and against other servers.
            let claim = |directory: &Directory, now| match directory
                .tenant(&id)
                .filter(|tenant| is_due(tenant, now))
            {
                Some(tenant) => Ok((
                    AccessChange::PutTenant(TenantRecord {
                        deleting_since: Some(now),
                        ..tenant.clone()
                    }),
                    (),
                )),
                None => Err(being_deleted_error(&id)),
            };
            outcome = outcome.and(
                match self
                    .log
                    .commit((SERVER_ACTOR, "begin_deletion"), claim)
                    .await
                {
                    Ok(()) => {
                        self.delete_unless_revoked(&NamespaceName::parse(&id)?)
                            .await
                    }
                    Err(error) if error.code() == Code::NamespacePendingDeletion => Ok(()),
                    result => result,
                },
            );
        }
        outcome
    }

    /// A namespace cannot be deleted while its key is revoked, so the tenant stays marked for a later attempt.
    async fn delete_unless_revoked(&self, id: &NamespaceName) -> Result<()> {
        match self.delete(SERVER_ACTOR, id).await {
            Err(error) if is_revoked(&error) => {
                tracing::warn!(namespace = %id, error = %error.chain(), "due deletion was skipped");
                Ok(())
            }
            outcome => outcome,
        }
    }

    /// Returns the size and usage of a tenant. Errors: `NotFound`, `Unavailable`, `Corrupted`. Cancel safe.
    pub async fn stats(&self, id: &NamespaceName) -> Result<TenantStats> {
        let tenant = self.tenant(id).await?;
        let storage = existing(self.engine.stats(id).await)?;
        let usage = self
            .usage
            .read()
            .await?
            .namespaces
            .remove(id.as_str())
            .unwrap_or_default();
        Ok(TenantStats {
            tenant,
            storage,
            usage,
        })
    }

    /// Sums over all tenants. Errors: `Unavailable`, `Corrupted`. Cancel safe.
    pub async fn totals(&self) -> Result<Totals> {
        self.log.refresh().await?;
        let usage = self.usage.read().await?.namespaces;
        let (mut totals, mut ids_to_open, mut after_name) = (Totals::default(), Vec::new(), None);
        loop {
            let page = self.ids(after_name.as_ref(), NAMES_PER_PAGE).await?;
            for id in page.names {
                totals.namespaces += 1;
                totals.active += u64::from(self.terms(&id).0 == TenantStatus::Active);
                totals.requests += usage.get(id.as_str()).map_or(0, |usage| usage.requests);
                ids_to_open.extend((ids_to_open.len() < OPENED_NAMESPACES_MAX).then_some(id));
            }
            after_name = page.next_after;
            if after_name.is_none() || totals.namespaces >= COUNTED_NAMESPACES_MAX {
                break;
            }
        }
        let mut sizes = stream::iter(ids_to_open)
            .map(|id| async move { (existing(self.engine.estimated_stats(&id).await), id) })
            .buffer_unordered(OPEN_CONCURRENCY);
        while let Some((stats, id)) = sizes.next().await {
            match stats {
                Err(error) if is_revoked(&error) => totals.skipped.push(id),
                stats => totals.documents += stats?.map_or(0, |stats| stats.footprint().rows),
            }
        }
        totals.skipped.sort();
        totals.is_partial =
            totals.namespaces > OPENED_NAMESPACES_MAX as u64 || !totals.skipped.is_empty();
        Ok(totals)
    }

    async fn update(
        &self,
        actor_and_action: (&str, &str),
        id: &NamespaceName,
        change: impl Fn(&mut TenantRecord, Timestamp) + Send + Sync,
    ) -> Result<TenantRecord> {
        let current_tenant = self.tenant(id).await?;
        let update = |directory: &Directory, now| {
            let mut tenant = directory
                .tenant(id.as_str())
                .unwrap_or(&current_tenant)
                .clone();
            if tenant.deleting_since.is_some() {
                return Err(being_deleted_error(id.as_str()));
            }
            change(&mut tenant, now);
            Ok((AccessChange::PutTenant(tenant.clone()), tenant))
        };
        self.log.commit(actor_and_action, update).await
    }

    /// The record of a tenant, or else the defaults if its namespace exists.
    async fn record_or_default(&self, id: &NamespaceName) -> Result<TenantRecord> {
        match self
            .log
            .read(|directory| directory.tenant(id.as_str()).cloned())
        {
            Some(tenant) => Ok(tenant),
            None => Ok(self.default_record(id, self.engine.describe(id).await?.created_at)),
        }
    }

    fn default_record(&self, id: &NamespaceName, created_at: Timestamp) -> TenantRecord {
        TenantRecord {
            id: id.to_string(),
            name: id.to_string(),
            created_at,
            status: TenantStatus::Active,
            status_since: created_at,
            deleting_since: None,
            quotas: self.terms.default,
        }
    }

    /// A page of the names that have a namespace, a record or both.
    async fn ids(&self, after_name: Option<&NamespaceName>, limit: usize) -> Result<NamespacePage> {
        let page = self.engine.list("", after_name, limit).await?;
        let mut ids = BTreeSet::from_iter(page.names);
        self.log.read(|directory| {
            let tenants = directory
                .tenants(after_name.map(NamespaceName::as_str))
                .take(limit + 1);
            ids.extend(tenants.flat_map(|tenant| NamespaceName::parse(&tenant.id)));
        });
        let has_more = ids.len() > limit || page.next_after.is_some();
        let names: Vec<_> = ids.into_iter().take(limit).collect();
        Ok(NamespacePage {
            next_after: names.last().filter(|_| has_more).cloned(),
            names,
        })
    }
}

/// Turns a missing namespace into `None`.
pub fn existing<T>(outcome: Result<T>) -> Result<Option<T>> {
    match outcome {
        Err(error) if error.code() == Code::NamespaceNotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

pub(super) fn is_revoked(error: &Error) -> bool {
    error.code() == Code::EncryptionKeyUnavailable
}

fn being_deleted_error(id: &str) -> Error {
    Error::new(
        ErrorKind::Conflict,
        Code::NamespacePendingDeletion,
        format!("namespace `{id}` is being deleted: its grace period is over"),
    )
}
