//! A request that was admitted to a namespace, and the frame around each of its operations.

use std::sync::Arc;

use futures::{FutureExt, future};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Call;
use super::action::Action;
use super::caller::Caller;
use super::payload::{Body, Payload};
use crate::ThreadSafe;
use crate::engine::{Engine, with_creation_guard};
use crate::error::Result;
use crate::format::access::Role;
use crate::query::embed::QueryVectors;
use crate::runtime::{CpuShare, WorkClass};
use crate::tenancy::QueryPermit;
use crate::types::NamespaceName;
use crate::types::lock::Mutex;
use crate::types::policy::RowPolicy;
use crate::types::quota::Quotas;

/// A caller in one namespace, for one request. Cheap to clone.
///
/// Each operation checks its own [`Action`], whichever the request was admitted for, and fails with `PermissionDenied` without
/// it. Its other errors and its cancel safety are those of the engine.
#[derive(Debug, Clone, ThreadSafe)]
pub struct Tenant {
    admission: Arc<Admission>,
    /// Whether its restores and merges may bring back erased documents.
    pub(super) includes_erased: bool,
}

#[derive(Debug)]
struct Admission {
    caller: Caller,
    name: NamespaceName,
    /// The name in the request, if that is an alias.
    alias: Option<NamespaceName>,
    action: Action,
    terms: Mutex<Terms>,
    share: CpuShare,
    /// The vectors of the last query's texts, for the later pages of a feed.
    query_vectors: Mutex<QueryVectors>,
}

/// The terms of a request, which `Tenant::confirm` renews.
#[derive(Debug)]
pub(super) struct Terms {
    policy: Option<Arc<RowPolicy>>,
    quotas: Quotas,
    /// Whether the quotas have changed since the query was checked.
    pub(super) needs_recheck: bool,
    /// Whether the query counts as running.
    pub(super) is_query_counted: bool,
    /// The permit of a query that began before there was a quota of concurrency.
    pub(super) _late_permit: Option<QueryPermit>,
}

impl Drop for Admission {
    /// Counts the request at its end, when its namespace is open if it exists.
    fn drop(&mut self) {
        self.caller
            .service()
            .engine()
            .metering()
            .count_request(&self.name);
    }
}

impl Caller {
    /// Admits one request to a namespace by role, status and rate, without reading the store. An alias stands for the
    /// namespace that this server last read for it.
    ///
    /// Errors: `PermissionDenied`; `QuotaExceeded` for the rate.
    pub fn admit(&self, name: NamespaceName, action: Action) -> Result<Tenant> {
        let (name, alias) = match self.resolve(&name, action)? {
            Some(target) => (target, Some(name)),
            None => (name, None),
        };
        let quotas = self.authorize(action, &name)?;
        if let Some(alias) = alias.as_ref().filter(|_| action.role() >= Role::Admin) {
            let (alias, namespace, key) = (alias.as_str(), name.as_str(), self.name());
            tracing::info!(target: "elacsym::audit", alias, namespace, key, "administrative call through an alias");
        }
        self.take_token(&name, &quotas)?;
        // A scoped key shares the CPU as one tenant, over however many namespaces it spreads its load.
        let share_key = if self.principal().is_operator() {
            xxh3_64_with_seed(name.as_str().as_bytes(), 0)
        } else {
            xxh3_64_with_seed(self.name().as_bytes(), 1)
        };
        let now_ms = self.service().clock().monotonic_ms();
        let admission = Arc::new(Admission {
            caller: self.clone(),
            name,
            alias,
            action,
            terms: Mutex::new(Terms {
                policy: self.principal().policy.clone(),
                quotas,
                needs_recheck: false,
                is_query_counted: false,
                _late_permit: None,
            }),
            share: self.service().tenancy().fairness.share(share_key, now_ms),
            query_vectors: Mutex::default(),
        });
        Ok(Tenant {
            admission,
            includes_erased: false,
        })
    }
}

impl Tenant {
    /// The sender of the request.
    pub fn caller(&self) -> &Caller {
        &self.admission.caller
    }

    /// The name of the namespace.
    pub fn name(&self) -> &NamespaceName {
        &self.admission.name
    }

    /// The alias by which the request has named the namespace, if any.
    pub fn alias(&self) -> Option<&NamespaceName> {
        self.admission.alias.as_ref()
    }

    /// Like [`Caller::receive`], but charges decompression and parsing to the tenant's share of the CPU.
    pub fn receive(&self, body: Body) -> Call<'_, Payload> {
        self.caller()
            .receive_with_share(Some(self.cpu_share()), body)
    }

    /// Runs an operation if its action is allowed, within the tenant's share of the CPU and its limit on new namespaces.
    pub(super) fn perform<'a, T: Send + 'a>(
        &'a self,
        action: Action,
        work: impl Future<Output = Result<T>> + Send + 'a,
    ) -> Call<'a, T> {
        if let Err(error) = self.check(action) {
            return future::ready(Err(error)).boxed();
        }
        let class = if action.is_change() {
            WorkClass::Write
        } else {
            WorkClass::Query
        };
        let work = CpuShare::scope(Some(self.admission.share.clone()), class.scope(work));
        with_creation_guard(Some(self.caller().creation_guard()), work).boxed()
    }

    pub(super) fn check(&self, action: Action) -> Result<()> {
        if action == self.admission.action {
            return Ok(());
        }
        self.caller().authorize(action, self.name()).map(drop)
    }

    /// Checks that the key and the status still allow a long request, which continues under the current policy and quotas.
    ///
    /// Errors: `Unauthenticated`, `PermissionDenied`; `Conflict` for a read whose alias was switched.
    pub(super) async fn confirm(&self, action: Action) -> Result<()> {
        let renewed_caller = self.caller().renew().await?;
        let quotas = renewed_caller.authorize(action, self.name())?;
        if action == Action::Read {
            self.confirm_alias()?;
        }
        let mut terms = self.terms().lock();
        terms.policy.clone_from(&renewed_caller.principal().policy);
        terms.needs_recheck |= terms.quotas != quotas;
        terms.quotas = quotas;
        Ok(())
    }

    pub(super) fn cpu_share(&self) -> CpuShare {
        self.admission.share.clone()
    }

    pub(super) fn engine(&self) -> &Engine {
        self.caller().service().engine()
    }

    pub(super) fn terms(&self) -> &Mutex<Terms> {
        &self.admission.terms
    }

    pub(super) fn query_vectors(&self) -> &Mutex<QueryVectors> {
        &self.admission.query_vectors
    }

    /// The quotas, as of the last `confirm`.
    pub(super) fn quotas(&self) -> Quotas {
        self.terms().lock().quotas
    }

    pub(super) fn policy(&self) -> Option<Arc<RowPolicy>> {
        self.terms().lock().policy.clone()
    }

    /// The name of the caller's key, for the commit log.
    pub(super) fn author(&self) -> Option<Arc<str>> {
        self.caller().principal().name.clone()
    }
}
