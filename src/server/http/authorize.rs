//! The middleware that authenticates a request and checks its route's permission and parameters, before the body is parsed or the store is read.

use axum::body::{Body, HttpBody};
use axum::extract::{FromRequestParts, MatchedPath, RawPathParams, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use elacsym_api::Caller;
use elacsym_api::wire::parameters::Parameters;
use futures::StreamExt;

use super::error::Problem;
use super::extract::LogLabel;
use super::headers::{bearer, check_headers};
use super::permission::Permission;
use super::routes::routes_of;
use super::table::{EMPTY_BODY_BYTES_MAX, Route};
use super::{AppState, browser};
use crate::error::{Error, Result};
use crate::runtime::clock::within_ms;
use crate::tenancy::RateStatus;
use crate::types::NamespaceName;

/// Limits on discarding the body of a refused request: the time, and the size if the request has no valid key.
const DISCARD_MS: u64 = 5_000;
pub(super) const ANONYMOUS_BYTES_MAX: u64 = 16 << 20;

/// The permission for a request. Unknown paths need a key too, so that unauthenticated clients cannot probe for routes.
pub(super) fn permission_of(request: &Request) -> Permission {
    route_of(request).map_or(Permission::Key, |route| route.permission)
}

fn route_of(request: &Request) -> Option<&'static Route> {
    let routes = request
        .extensions()
        .get::<MatchedPath>()
        .map_or(&[][..], |path| routes_of(path.as_str()));
    let method = if request.method() == Method::HEAD {
        &Method::GET
    } else {
        request.method()
    };
    routes
        .iter()
        .find(|route| route.method == method || route.permission == Permission::Public)
}

pub(super) async fn authorize(
    State(state): State<AppState>,
    request: Request,
    next_handler: Next,
) -> Response {
    if let Err(error) = check_headers(request.headers()) {
        return Problem::new(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE, error).into_response();
    }
    let permission = permission_of(&request);
    if let Err(error) = browser::check(&state, &request, permission) {
        let (parts, body) = request.into_parts();
        return refuse(error, &parts.headers, body, ANONYMOUS_BYTES_MAX).await;
    }
    if browser::is_preflight(&request) {
        return browser::preflight(request.headers());
    }
    if permission == Permission::Public {
        return next_handler.run(request).await;
    }
    let route = route_of(&request);
    let (mut parts, mut body) = request.into_parts();
    let caller = match state.authenticate(bearer(&parts.headers)).await {
        Ok(caller) => caller,
        Err(error) => return refuse(error, &parts.headers, body, ANONYMOUS_BYTES_MAX).await,
    };
    if let Some(name) = parts.extensions.get::<LogLabel>() {
        name.set(caller.name());
    }
    parts.extensions.insert(caller.clone());
    let mut admission = admit(&caller, permission, &mut parts).await;
    if let Some(route) = route {
        let Ok(parameters) = Parameters::from_request_parts(&mut parts, &state).await;
        let mut body_bytes = body.size_hint().lower();
        if admission.is_ok() && route.refuses_body() && body.size_hint().exact().is_none() {
            body_bytes = Box::pin(measure_unwanted(&mut body)).await;
        }
        admission = admission.and_then(|()| route.check_options(&parameters, body_bytes));
    }
    let mut response = match admission {
        Ok(()) => next_handler.run(Request::from_parts(parts, body)).await,
        Err(error) => refuse(error, &parts.headers, body, state.settings().max_body_bytes).await,
    };
    if let Some(rate) = caller.rate() {
        describe_rate(response.headers_mut(), &rate);
    }
    response
}

/// Reads a body of undeclared length, such as a chunked one, until it ends or is not empty. A broken or stalled body is not empty.
async fn measure_unwanted(body: &mut Body) -> u64 {
    let mut frames = std::mem::take(body).into_data_stream().fuse();
    let measurement = async {
        let mut n_bytes = 0;
        while n_bytes <= EMPTY_BODY_BYTES_MAX
            && let Some(frame) = frames.next().await
        {
            n_bytes += frame.ok()?.len() as u64;
        }
        Some(n_bytes)
    };
    let n_bytes = within_ms(DISCARD_MS, measurement).await.flatten();
    *body = Body::from_stream(frames);
    n_bytes.unwrap_or(u64::MAX)
}

/// Responds with an error after discarding up to `bytes_max` of the body.
///
/// Most clients read the response only after sending the body. Without this they would see a broken connection instead.
pub(super) async fn refuse(
    error: Error,
    headers: &HeaderMap,
    body: Body,
    bytes_max: u64,
) -> Response {
    let discard_body = async {
        let (mut frames, mut n_bytes) = (body.into_data_stream(), 0);
        while let Some(frame) = frames.next().await {
            n_bytes += frame.ok()?.len() as u64;
            if n_bytes > bytes_max {
                return None;
            }
        }
        Some(())
    };
    // Reading would ask such a client for the body that it is holding back.
    let expects_continue = headers.contains_key(header::EXPECT);
    let is_body_discarded = !expects_continue
        && Box::pin(within_ms(DISCARD_MS, discard_body))
            .await
            .flatten()
            .is_some();
    let close_header = (!is_body_discarded).then_some([(header::CONNECTION, "close")]);
    (close_header, Problem::from(error)).into_response()
}

/// Checks a permission, and leaves its proof for the handler.
async fn admit(caller: &Caller, permission: Permission, parts: &mut Parts) -> Result<()> {
    match permission {
        Permission::Public | Permission::Key => {}
        Permission::InPath(action) => {
            let tenant = caller.enter(path_namespace(parts).await?, action).await?;
            parts.extensions.insert(tenant);
        }
        Permission::InBody(action) => {
            caller.check_any_namespace(action)?;
            parts.extensions.insert(action);
        }
        Permission::Owner => {
            let owner = caller.owner(path_namespace(parts).await?)?;
            parts.extensions.insert(owner);
        }
        Permission::Operator => {
            parts.extensions.insert(caller.operator()?);
        }
    }
    Ok(())
}

async fn path_namespace(parts: &mut Parts) -> Result<NamespaceName> {
    let parameters = RawPathParams::from_request_parts(parts, &()).await;
    let parameters = parameters.map_err(|_| {
        Error::invalid("invalid namespace name: expected percent-encoded UTF-8 in the path")
    })?;
    let name = parameters.iter().find(|(parameter, _)| *parameter == "ns");
    NamespaceName::parse(
        name.ok_or_else(|| Error::internal("the route names no namespace"))?
            .1,
    )
}

pub(super) fn describe_rate(headers: &mut HeaderMap, rate: &RateStatus) {
    headers.insert(
        "ratelimit-limit",
        HeaderValue::from(rate.limit.ceil() as u64),
    );
    headers.insert("ratelimit-remaining", HeaderValue::from(rate.remaining));
    headers.insert(
        "ratelimit-reset",
        HeaderValue::from(rate.reset_ms.div_ceil(1_000)),
    );
}
