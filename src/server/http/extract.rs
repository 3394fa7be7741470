//! Request extractors: the caller and its permission, names in the path, parameters, the start time, the idempotency key.

use std::any::type_name;
use std::convert::Infallible;
use std::sync::{Arc, OnceLock};

use axum::extract::{FromRequestParts, Path};
use axum::http::request::Parts;
use axum::http::{Extensions, HeaderMap};
use elacsym_api::wire::idempotency::check_key;
use elacsym_api::wire::parameters::Parameters;
use elacsym_api::{Action, Caller, Operator, Owner, Service, Tenant};

use super::AppState;
use super::error::Problem;
use crate::error::{Error, Result};
use crate::types::NamespaceName;

const IDEMPOTENCY_KEY: &str = "idempotency-key";

/// Makes extractors of what the middleware in `authorize.rs` leaves in a request.
macro_rules! authorized {
    ($($proof:ty),*) => {$(
        impl FromRequestParts<AppState> for $proof {
            type Rejection = Problem;

            async fn from_request_parts(parts: &mut Parts, _: &AppState) -> Result<Self, Problem> {
                let missing_error = || Error::internal(format!("the route has no `{}`", type_name::<Self>()));
                Ok(parts.extensions.get::<Self>().cloned().ok_or_else(missing_error)?)
            }
        }
    )*};
}
authorized!(Caller, Tenant, Owner, Operator, Action);

impl FromRequestParts<AppState> for Parameters {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &AppState) -> Result<Self, Infallible> {
        Ok(match parts.extensions.get::<CommandCall>() {
            Some(call) => call.parameters.clone(),
            None => Self::from_query(parts.uri.query().unwrap_or_default()),
        })
    }
}

/// The extension of a request that a command makes within its own process.
#[derive(Debug, Clone)]
pub(super) struct CommandCall {
    /// The parameters, which for a wide table exceed the 64 KiB of a URI.
    pub(super) parameters: Parameters,
    /// Whether the request has no timeout. Unlike a server, a command could not go on with the work after its reply.
    pub(super) may_take_long: bool,
}

impl CommandCall {
    pub(super) fn may_take_long(extensions: &Extensions) -> bool {
        extensions
            .get::<Self>()
            .is_some_and(|call| call.may_take_long)
    }
}

/// A name that a handler learns, shared with the outer layer so that it is logged even if the handler is cancelled.
#[derive(Debug, Clone, Default)]
pub(crate) struct LogLabel(Arc<OnceLock<String>>);

impl LogLabel {
    /// Sets the name, unless it is set.
    pub(crate) fn set(&self, name: &str) {
        self.0.get_or_init(|| name.to_owned());
    }

    /// The name; empty if it was never set.
    pub(super) fn get(&self) -> &str {
        self.0.get().map_or("", String::as_str)
    }
}

/// A request's arrival time on the monotonic clock, in milliseconds.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StartTime(pub(crate) u64);

impl StartTime {
    /// Milliseconds since arrival.
    pub(crate) fn elapsed_ms(self, service: &Service) -> u64 {
        service.clock().monotonic_ms().saturating_sub(self.0)
    }
}

impl FromRequestParts<AppState> for StartTime {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, Problem> {
        let start_time = parts.extensions.get::<Self>().copied();
        Ok(start_time.unwrap_or_else(|| Self(state.clock().monotonic_ms())))
    }
}

/// The namespace of the path: percent-decoded once, then validated.
#[derive(Debug, Clone)]
pub(super) struct Namespace(pub(super) NamespaceName);

impl FromRequestParts<AppState> for Namespace {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, Problem> {
        let path = Path::<String>::from_request_parts(parts, state).await;
        let Path(name) = path.map_err(|_| {
            Error::invalid("invalid namespace name: expected percent-encoded UTF-8 in the path")
        })?;
        Ok(Self(NamespaceName::parse(&name)?))
    }
}

/// The last parameter of a path, percent-decoded: the name of a key, a document, a snapshot, a backup or an operation.
pub(super) struct PathName(pub(super) String);

impl FromRequestParts<AppState> for PathName {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, Problem> {
        let path = Path::<Vec<String>>::from_request_parts(parts, state).await;
        let name = path.ok().and_then(|Path(mut names)| names.pop());
        let invalid_path_error = || Error::invalid("invalid path: expected percent-encoded UTF-8");
        Ok(Self(name.ok_or_else(invalid_path_error)?))
    }
}

/// The text of `Idempotency-Key`, if sent. Errors: `InvalidRequest` if empty or too long.
pub(crate) fn idempotency_text(headers: &HeaderMap) -> Result<Option<Vec<u8>>> {
    let text = headers.get(IDEMPOTENCY_KEY).map(|value| value.as_bytes());
    text.map(|text| check_key(text).map(|()| text.to_vec()))
        .transpose()
}
