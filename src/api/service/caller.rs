//! The authenticated caller of a request.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use serde_json::Value;

use super::Call;
use super::action::Action;
use super::node::Service;
use super::payload::{Body, Payload, Reservation, charge_response};
use crate::access::Principal;
use crate::engine::describe::NamespacePage;
use crate::engine::{Creation, CreationGuard};
use crate::error::Result;
use crate::runtime::{CpuShare, MemoryBudget, Meter};
use crate::tenancy::{RateStatus, check_status};
use crate::types::NamespaceName;
use crate::types::lock::Mutex;
use crate::types::quota::Quotas;
use crate::wire::namespace::metadata::ListRequest;

const NAMES_PER_PAGE: usize = 1_000;

/// Eighths of the memory budget that the requests of a key may hold together, unless it is an operator's.
const KEY_BUDGET_EIGHTHS: u32 = 6;

/// The sender of a request. Cheap to clone.
#[derive(Clone)]
pub struct Caller(Arc<CallerState>);

struct CallerState {
    service: Service,
    principal: Arc<Principal>,
    /// Kept so that streams can authenticate again.
    bearer: Option<Box<str>>,
    /// The rate limit at the last admission.
    rate: Mutex<Option<RateStatus>>,
}

impl fmt::Debug for Caller {
    /// Leaves out the credential.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_tuple("Caller").field(&self.name()).finish()
    }
}

impl CreationGuard for CallerState {
    fn admit<'a>(&'a self, creation: Creation<'a>) -> BoxFuture<'a, Result<()>> {
        let tenancy = self.service.tenancy();
        tenancy.admit_creation(&self.principal, creation).boxed()
    }
}

impl Service {
    /// Identifies the sender of an API key or a token. Errors: `Unauthenticated`, `Unavailable`.
    pub fn authenticate<'a>(&'a self, bearer: Option<&'a str>) -> Call<'a, Caller> {
        async move {
            if self.tenancy().scales_to_zero() {
                Box::pin(self.tenancy().resume()).await;
            }
            Ok(Caller(Arc::new(CallerState {
                principal: self.tenancy().auth.authenticate(bearer).await?,
                service: self.clone(),
                bearer: bearer.map(Box::from),
                rate: Mutex::default(),
            })))
        }
        .boxed()
    }
}

impl Caller {
    /// Authenticates again, so that a stream ends when its key is revoked or expires. Errors: as [`Service::authenticate`].
    pub fn renew(&self) -> Call<'_, Self> {
        self.service().authenticate(self.0.bearer.as_deref())
    }

    /// The service that authenticated the caller.
    pub fn service(&self) -> &Service {
        &self.0.service
    }

    /// The name of the key, for logs.
    pub fn name(&self) -> &str {
        self.principal().label()
    }

    /// The name that the commit log records for its writes; `None` on a server without keys.
    pub fn author(&self) -> Option<&str> {
        self.principal().name.as_deref()
    }

    /// The rate limit at the last admission, if there is one.
    pub fn rate(&self) -> Option<RateStatus> {
        *self.0.rate.lock()
    }

    /// Refuses a caller who may take an action in no namespace, before a body that names one is read. Errors: `PermissionDenied`.
    pub fn check_any_namespace(&self, action: Action) -> Result<()> {
        action.check(self.principal(), None)
    }

    /// Lists the namespaces that the caller may read.
    pub fn list_namespaces<'a>(&'a self, request: &'a ListRequest) -> Call<'a, NamespacePage> {
        async move {
            let (engine, page_size) = (self.service().engine(), request.page_size);
            let mut page = NamespacePage::default();
            for pattern in self.principal().readable(&request.prefix) {
                // A name sorts before all that it is a prefix of.
                let limit = if pattern.is_prefix { page_size } else { 1 };
                let listing = engine
                    .list(&pattern.stem, request.after.as_ref(), limit)
                    .await?;
                let names = listing.names.into_iter();
                page.names
                    .extend(names.filter(|name| pattern.matches(name.as_str())));
                let has_more = pattern.is_prefix && listing.next_after.is_some();
                if has_more || page.names.len() > page_size {
                    page.names.truncate(page_size);
                    page.next_after = page.names.last().cloned();
                    break;
                }
            }
            Ok(page)
        }
        .boxed()
    }

    /// Lists all namespaces that the caller may read. Stops once it has found more than `max_names`.
    pub fn all_namespaces(&self, max_names: usize) -> Call<'_, Vec<NamespaceName>> {
        async move {
            let mut request = ListRequest {
                prefix: String::new(),
                after: None,
                page_size: NAMES_PER_PAGE,
            };
            let mut names = Vec::new();
            loop {
                let page = self.list_namespaces(&request).await?;
                names.extend(page.names);
                request.after = page.next_after;
                if request.after.is_none() || names.len() > max_names {
                    return Ok(names);
                }
            }
        }
        .boxed()
    }

    /// Whether a namespace that the caller may read has an annotation. Serves a listing, so it counts against no quota.
    pub fn has_annotation<'a>(
        &'a self,
        name: &'a NamespaceName,
        annotation: &'a str,
    ) -> Call<'a, bool> {
        async move {
            let engine = self.service().engine();
            Ok(self.may_read(name) && engine.has_annotation(name, annotation).await?)
        }
        .boxed()
    }

    /// Reads and decompresses a body that concerns no namespace yet.
    ///
    /// Errors: `TooLarge` before or after decompression; `InvalidRequest` for invalid gzip or a truncated body; `Unavailable` for a
    /// stalled one, or if the memory budget is exhausted.
    pub fn receive(&self, body: Body) -> Call<'_, Payload> {
        self.receive_with_share(None, body)
    }

    /// Wraps a message that has arrived whole. Errors: `Unavailable` if the memory budget is exhausted.
    pub fn payload(&self, bytes: Bytes) -> Call<'_, Payload> {
        Payload::from_bytes(self.service().parts(), self.budget(), bytes).boxed()
    }

    /// Parses a request that an adapter has put together. Errors: those of `parser`, and as [`payload`](Self::payload).
    pub fn parse<T: Send + 'static>(
        &self,
        body: &Value,
        parser: fn(&[u8], &Meter) -> Result<T>,
    ) -> Call<'_, (T, Reservation)> {
        let payload = self.payload(body.to_string().into());
        async move { payload.await?.parse(parser).await }.boxed()
    }

    /// Charges a large response to the memory budget until it is sent. Errors: `Unavailable` if the budget is exhausted.
    pub fn charge_response(&self, bytes: Vec<u8>) -> Result<Bytes> {
        charge_response(|| self.budget(), bytes)
    }

    pub(super) fn receive_with_share(
        &self,
        share: Option<CpuShare>,
        body: Body,
    ) -> Call<'_, Payload> {
        Payload::receive(self.service().parts(), self.budget(), share, body).boxed()
    }

    /// The caller's share of the memory budget.
    pub(super) fn budget(&self) -> MemoryBudget {
        let budget = &self.service().parts().budget;
        if self.principal().is_operator() {
            return budget.clone();
        }
        budget.share(&format!("key {}", self.name()), KEY_BUDGET_EIGHTHS)
    }

    pub(super) fn principal(&self) -> &Principal {
        &self.0.principal
    }

    /// The guard on the namespaces that its request creates, by whatever operation.
    pub(super) fn creation_guard(&self) -> Arc<dyn CreationGuard> {
        Arc::clone(&self.0) as _
    }

    /// Checks the role and the status for an action, and returns the quotas. Errors: `PermissionDenied`.
    pub(super) fn authorize(&self, action: Action, name: &NamespaceName) -> Result<Quotas> {
        action.check(self.principal(), Some(name))?;
        let (status, quotas) = self.service().tenancy().terms(name);
        check_status(name, status, action.is_change()).map(|()| quotas)
    }

    /// Counts a request against the rate limit of a namespace. Errors: `QuotaExceeded`.
    pub(super) fn take_token(&self, name: &NamespaceName, quotas: &Quotas) -> Result<()> {
        self.apply_rate(self.service().tenancy().take_token(name, quotas))
    }

    /// Keeps the state of a rate limit for the response. Errors: `QuotaExceeded` if the limit has refused the request.
    pub(super) fn apply_rate(&self, rate: Option<RateStatus>) -> Result<()> {
        *self.0.rate.lock() = rate;
        rate.as_ref().map_or(Ok(()), RateStatus::check)
    }
}
