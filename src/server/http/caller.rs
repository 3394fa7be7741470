//! The authenticated caller of a request, and its admission to a namespace.

use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::AppState;
use super::error::Problem;
use super::permission::{Action, Permission};
use super::tenant::Tenant;
use crate::access::Principal;
use crate::engine::{Creation, CreationGuard};
use crate::error::{Error, Result};
use crate::tenancy::{RateStatus, check_status};
use crate::types::NamespaceName;
use crate::types::quota::Quotas;

/// The sender of a request. Not `Debug`: it holds the credential.
#[derive(Clone)]
pub(super) struct Caller(Arc<CallerState>);

struct CallerState {
    state: AppState,
    principal: Arc<Principal>,
    /// Kept so that streams can authenticate again.
    bearer: Option<Box<str>>,
    permission: Permission,
    /// The rate limit at the last admission, for the response's headers.
    rate: Mutex<Option<RateStatus>>,
}

impl CreationGuard for CallerState {
    fn admit<'a>(&'a self, creation: Creation<'a>) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.state.tenancy.admit_creation(&self.principal, creation))
    }
}

impl FromRequestParts<AppState> for Caller {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &AppState) -> Result<Self, Problem> {
        let caller = parts.extensions.get::<Self>().cloned();
        Ok(caller.ok_or_else(|| Error::internal("the route has no caller"))?)
    }
}

impl Caller {
    /// Errors: `Unauthenticated`, `Unavailable`.
    pub(super) async fn authenticate(
        state: &AppState,
        bearer: Option<&str>,
        permission: Permission,
    ) -> Result<Self> {
        Ok(Self(Arc::new(CallerState {
            principal: state.tenancy.auth.authenticate(bearer).await?,
            state: Arc::clone(state),
            bearer: bearer.map(Box::from),
            permission,
            rate: Mutex::default(),
        })))
    }

    /// Authenticates again, so that a stream ends when its key is revoked or expires. Errors: as `authenticate`.
    pub(super) async fn renew(&self) -> Result<Self> {
        Self::authenticate(self.state(), self.0.bearer.as_deref(), self.0.permission).await
    }

    pub(super) fn state(&self) -> &AppState {
        &self.0.state
    }

    pub(super) fn principal(&self) -> &Principal {
        &self.0.principal
    }

    /// The guard on the namespaces that its request creates, by whatever route.
    pub(super) fn creation_guard(&self) -> Arc<dyn CreationGuard> {
        Arc::clone(&self.0) as _
    }

    pub(super) fn rate(&self) -> Option<RateStatus> {
        *self.0.rate.lock()
    }

    /// Checks the role and the status for an action, and returns the quotas. Errors: `PermissionDenied`.
    pub(super) fn allow(&self, action: Action, name: &NamespaceName) -> Result<Quotas> {
        action.check(self.principal(), Some(name))?;
        let (status, quotas) = self.state().tenancy.terms(name);
        check_status(name, status, action.is_change()).map(|()| quotas)
    }

    /// Like `allow`, for the action of the route.
    pub(super) fn allow_route(&self, name: &NamespaceName) -> Result<Quotas> {
        match self.0.permission {
            Permission::InPath(action) | Permission::InBody(action) => self.allow(action, name),
            _ => Err(Error::internal("the route has no action in a namespace")),
        }
    }

    /// Admits one request to a namespace. Errors: `PermissionDenied`; `QuotaExceeded` for the rate.
    pub(super) fn admit(&self, name: NamespaceName) -> Result<Tenant> {
        let quotas = self.allow_route(&name)?;
        let rate = self.state().tenancy.take_token(&name, &quotas);
        *self.0.rate.lock() = rate;
        rate.as_ref().map_or(Ok(()), RateStatus::check)?;
        Ok(Tenant::new(self.clone(), name, quotas))
    }
}
