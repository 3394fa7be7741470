//! The administration of tenants and keys. Holding an [`Owner`] or an [`Operator`] proves the permission.

use futures::FutureExt;

use super::Call;
use super::action::{Action, check_operator};
use super::caller::Caller;
use crate::access::{Directory, KeySpec};
use crate::engine::with_creation_guard;
use crate::error::{Error, Result};
use crate::format::access::{NamespaceLimit, TenantRecord, TenantStatus};
use crate::tenancy::Tenancy;
use crate::types::NamespaceName;
use crate::types::quota::Quotas;
use crate::wire::admin::keys::{AuditLog, KeyQuotasView, KeyView, Keys};
use crate::wire::admin::page::Page;
use crate::wire::admin::replication::ReplicationReply;
use crate::wire::admin::tenants::{
    QuotasUpdate, TenantStatsReply, TenantView, Tenants, TotalsReply,
};

/// A caller with the role `admin` in one namespace, whatever its status and quotas.
#[derive(Debug, Clone)]
pub struct Owner {
    caller: Caller,
    name: NamespaceName,
}

/// A caller with the role `admin` in all namespaces.
#[derive(Debug, Clone)]
pub struct Operator(Caller);

impl Caller {
    /// Checks that the caller administers a namespace. Errors: `PermissionDenied`.
    pub fn owner(&self, name: NamespaceName) -> Result<Owner> {
        Action::Maintain.check(self.principal(), Some(&name))?;
        Ok(Owner {
            caller: self.clone(),
            name,
        })
    }

    /// Checks that the caller administers all namespaces. Errors: `PermissionDenied`.
    pub fn operator(&self) -> Result<Operator> {
        check_operator(self.principal(), "this route")?;
        Ok(Operator(self.clone()))
    }
}

impl Owner {
    /// Returns the status and the quotas.
    pub fn tenant(&self) -> Call<'_, TenantView> {
        let tenancy = self.caller.service().tenancy();
        async move { Ok(view(tenancy, tenancy.tenant(&self.name).await?)) }.boxed()
    }

    /// Returns the usage and its price.
    pub fn usage(&self) -> Call<'_, TenantStatsReply> {
        let tenancy = self.caller.service().tenancy();
        async move {
            Ok(TenantStatsReply::new(
                tenancy.stats(&self.name).await?,
                &tenancy.metering,
            ))
        }
        .boxed()
    }
}

impl Operator {
    /// Returns the status of all servers, from memory.
    pub fn replication(&self) -> Call<'_, ReplicationReply> {
        let service = self.0.service();
        async move {
            Ok(ReplicationReply::new(
                service.engine().fleet().replication(),
                service.clock().now(),
            ))
        }
        .boxed()
    }

    /// Creates a namespace with a record; without `quotas`, in the default tier.
    pub fn create_tenant(
        &self,
        name: NamespaceName,
        display_name: Option<String>,
        quotas: Option<Quotas>,
    ) -> Call<'_, TenantView> {
        self.change_tenant(async move {
            let quotas = quotas.unwrap_or(self.tenancy().default_quotas());
            self.tenancy()
                .create(self.0.name(), &name, display_name.as_deref(), quotas)
                .await
        })
    }

    /// Lists the namespaces with their statuses and quotas.
    pub fn tenants(&self, page: Page) -> Call<'_, Tenants> {
        async move {
            let after_name = page.cursor.as_deref().map(NamespaceName::parse).transpose();
            let after_name = after_name.map_err(|_| invalid_cursor())?;
            let page = self.tenancy().list(after_name.as_ref(), page.size).await?;
            Ok(Tenants {
                namespaces: page
                    .tenants
                    .into_iter()
                    .map(|tenant| view(self.tenancy(), tenant))
                    .collect(),
                skipped: page.skipped.iter().map(ToString::to_string).collect(),
                next_cursor: page.next_after.map(|name| name.to_string()),
            })
        }
        .boxed()
    }

    /// Permanently deletes a namespace and its record.
    pub fn delete_tenant<'a>(&'a self, name: &'a NamespaceName) -> Call<'a, ()> {
        self.tenancy().delete(self.0.name(), name).boxed()
    }

    /// Changes the quotas of a namespace.
    pub fn set_quotas<'a>(
        &'a self,
        name: &'a NamespaceName,
        update: QuotasUpdate,
    ) -> Call<'a, TenantView> {
        self.change_tenant(
            self.tenancy()
                .set_quotas(self.0.name(), name, move |old_quotas| {
                    update.apply(old_quotas)
                }),
        )
    }

    /// Changes the status of a namespace.
    pub fn set_status<'a>(
        &'a self,
        name: &'a NamespaceName,
        status: TenantStatus,
    ) -> Call<'a, TenantView> {
        self.change_tenant(self.tenancy().set_status(self.0.name(), name, status))
    }

    /// Sums the usage of all namespaces.
    pub fn totals(&self) -> Call<'_, TotalsReply> {
        async move { Ok(self.tenancy().totals().await?.into()) }.boxed()
    }

    /// Lists the changes to keys and tenants, newest first.
    pub fn audit_log(&self, page: Page) -> Call<'_, AuditLog> {
        async move {
            let log = &self.tenancy().log;
            let start_seq = page.cursor.map_or(Ok(u64::MAX), |cursor| cursor.parse());
            let start_seq = start_seq.map_err(|_| invalid_cursor())?;
            log.refresh().await?;
            let newest_seq = start_seq.min(log.read(Directory::seq));
            let n_older_entries = newest_seq.saturating_sub(page.size as u64);
            let entries = log
                .entries((n_older_entries + 1..=newest_seq).rev().collect())
                .await?;
            Ok(AuditLog {
                entries: entries.into_iter().map(Into::into).collect(),
                next_cursor: (n_older_entries > 0).then(|| n_older_entries.to_string()),
            })
        }
        .boxed()
    }

    /// Creates a key. Only this response has its secret.
    pub fn create_key(&self, spec: KeySpec, limit: NamespaceLimit) -> Call<'_, KeyView> {
        async move {
            Ok(self
                .tenancy()
                .create_key(self.0.name(), spec, limit)
                .await?
                .into())
        }
        .boxed()
    }

    /// Lists the stored keys by name.
    pub fn keys(&self, page: Page) -> Call<'_, Keys> {
        async move {
            let log = &self.tenancy().log;
            log.refresh().await?;
            let mut keys: Vec<_> = log.read(|directory| {
                directory
                    .keys(page.cursor.as_deref())
                    .take(page.size.saturating_add(1))
                    .cloned()
                    .collect()
            });
            let has_more = keys.len() > page.size;
            keys.truncate(page.size);
            Ok(Keys {
                next_cursor: keys.last().filter(|_| has_more).map(|key| key.name.clone()),
                keys: keys.into_iter().map(Into::into).collect(),
            })
        }
        .boxed()
    }

    /// Describes a stored key.
    pub fn key<'a>(&'a self, name: &'a str) -> Call<'a, KeyView> {
        async move { Ok(self.tenancy().auth.key(name).await?.into()) }.boxed()
    }

    /// Returns a key's limit on namespaces, and its use.
    pub fn key_quotas<'a>(&'a self, name: &'a str) -> Call<'a, KeyQuotasView> {
        async move { Ok(self.tenancy().key_quotas(name).await?.into()) }.boxed()
    }

    /// Sets a key's limit on namespaces.
    pub fn set_key_quotas<'a>(
        &'a self,
        name: &'a str,
        limit: NamespaceLimit,
    ) -> Call<'a, KeyQuotasView> {
        async move {
            self.tenancy()
                .set_key_limit(self.0.name(), name, limit)
                .await?;
            self.key_quotas(name).await
        }
        .boxed()
    }

    /// Gives a key a new secret. The old one works for `grace_seconds` more.
    pub fn rotate_key<'a>(&'a self, name: &'a str, grace_seconds: u64) -> Call<'a, KeyView> {
        let auth = &self.tenancy().auth;
        async move {
            Ok(auth
                .rotate_key(self.0.name(), name, grace_seconds)
                .await?
                .into())
        }
        .boxed()
    }

    /// Revokes a key.
    pub fn revoke_key<'a>(&'a self, name: &'a str) -> Call<'a, ()> {
        let auth = &self.tenancy().auth;
        async move { auth.revoke_key(self.0.name(), name).await.map(drop) }.boxed()
    }

    fn change_tenant<'a>(
        &'a self,
        change: impl Future<Output = Result<TenantRecord>> + Send + 'a,
    ) -> Call<'a, TenantView> {
        let change = with_creation_guard(Some(self.0.creation_guard()), change);
        async move { Ok(view(self.tenancy(), change.await?)) }.boxed()
    }

    fn tenancy(&self) -> &Tenancy {
        self.0.service().tenancy()
    }
}

fn view(tenancy: &Tenancy, tenant: TenantRecord) -> TenantView {
    let deletes_at = tenancy.deletion_time(&tenant);
    TenantView::new(tenant, deletes_at)
}

fn invalid_cursor() -> Error {
    Error::invalid("invalid `cursor`: expected the `next_cursor` of this listing")
}
