//! The rules for requests from web pages and proxies: allowed origins and hosts, and CORS.
//!
//! A browser adds no key by itself, so a key is proof enough. A server without keys has only the headers that a page cannot
//! forge: `Origin` and `Sec-Fetch-Site` against requests from other sites, and `Host` against DNS rebinding.

use std::net::{Ipv4Addr, Ipv6Addr};

use axum::extract::{Request, State};
use axum::http::header::{self, AsHeaderName};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use elacsym_api::Service;

use super::AppState;
use super::paths::MCP;
use super::permission::Permission;
use crate::access::forbidden;
use crate::config::ServerSettings;
use crate::error::{Code, Error, ErrorKind, Result};

/// The WebSocket subprotocol that the server selects, and the start of the one that carries a credential.
pub(super) const SUBPROTOCOL: &str = "elacsym";
const BEARER_SUBPROTOCOL: &str = "bearer.";

/// The headers that proxies add to a request.
const PROXY_HEADERS: [&str; 6] = [
    "forwarded",
    "via",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-proto",
    "x-real-ip",
];

const FETCH_SITE: &str = "sec-fetch-site";
const ALLOWED_METHODS: &str = "GET, HEAD, POST, PUT, PATCH, DELETE";
/// Time for which a browser may keep the answer to a preflight, seconds.
const PREFLIGHT_SECS: &str = "600";

/// A header's value; empty if it is not text, so that it matches nothing.
fn header_text(headers: &HeaderMap, name: impl AsHeaderName) -> Option<&str> {
    headers
        .get(name)
        .map(|value| value.to_str().unwrap_or_default())
}

/// The host of a request, with its port. HTTP/2 has it in the URI, and a call within the process has none.
fn host_of(request: &Request) -> Option<&str> {
    let authority = request
        .uri()
        .authority()
        .map(|authority| authority.as_str());
    authority.or(header_text(request.headers(), header::HOST))
}

/// Refuses a request that a proxy passed to a server without keys, unless the settings list its host. The loopback address is that
/// server's only protection. Errors: `PermissionDenied`, naming the settings.
pub(crate) fn check_proxy(service: &Service, request: &Request) -> Result<()> {
    if !service.is_open() {
        return Ok(());
    }
    let is_present = |name: &&str| request.headers().contains_key(*name);
    let Some(proxy_header) = PROXY_HEADERS.into_iter().find(is_present) else {
        return Ok(());
    };
    let host = host_name(host_of(request).unwrap_or_default());
    if is_listed_host(service.settings(), host) {
        return Ok(());
    }
    Err(forbidden(format!(
        "a server without API keys refuses requests from a proxy, found the header `{proxy_header}`: require keys with \
         `auth.key_digests`, or add `{host:.200}` to `server.allowed_hosts` to give every client of the proxy an operator's rights"
    )))
}

/// Refuses a request that a foreign page may have sent, and as [`check_proxy`]. Errors: `PermissionDenied`, naming the setting.
pub(super) fn check(state: &AppState, request: &Request, permission: Permission) -> Result<()> {
    check_proxy(&state.0, request)?;
    let (headers, is_open) = (request.headers(), state.is_open());
    // Browsers keep pages from reading other responses, and from sending `Authorization` unasked, but not from WebSockets.
    // MCP demands the check of every server.
    if !is_open
        && !is_preflight(request)
        && subprotocol_bearer(headers).is_none()
        && request.uri().path() != MCP
    {
        return Ok(());
    }
    let host = host_of(request);
    if let Some(host) = host.filter(|host| is_open && !is_allowed_host(state.settings(), host)) {
        return Err(refusal(format!(
            "a server without API keys answers only at `localhost` and IP addresses, found the host `{host:.200}`: add its name to \
             `server.allowed_hosts`, or require keys"
        )));
    }
    let site = header_text(headers, FETCH_SITE);
    let Some(origin) = header_text(headers, header::ORIGIN) else {
        // Links and images send no origin. A link may lead to the console.
        let is_link = permission == Permission::Public
            && header_text(headers, "sec-fetch-mode") == Some("navigate");
        if matches!(site, Some("cross-site" | "same-site")) && !is_link {
            return Err(refusal(
                "a page of another origin sent this request without `Origin`: use `fetch` from an origin in `server.allowed_origins`"
                    .to_owned(),
            ));
        }
        return Ok(());
    };
    // The browser's own verdict also holds behind a proxy that rewrites `Host`.
    let is_same_origin = site == Some("same-origin")
        || origin
            .split_once("://")
            .zip(host)
            .is_some_and(|((_, own), host)| own.eq_ignore_ascii_case(host));
    if is_same_origin || is_allowed_origin(state.settings(), origin) {
        return Ok(());
    }
    Err(refusal(format!(
        "pages of the origin `{origin:.200}` may not use this server: add it to `server.allowed_origins`"
    )))
}

fn refusal(message: String) -> Error {
    Error::new(ErrorKind::PermissionDenied, Code::CrossOrigin, message)
}

/// A host without its port, which tunnels change.
fn host_name(host: &str) -> &str {
    let name = match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => name,
        _ => host,
    };
    name.trim_end_matches('.')
}

fn is_listed_host(settings: &ServerSettings, name: &str) -> bool {
    settings.allowed_hosts.iter().any(|allowed_host| {
        allowed_host == "*"
            || allowed_host
                .trim_end_matches('.')
                .eq_ignore_ascii_case(name)
    })
}

/// Whether DNS cannot give this host to a foreign page, or the settings trust it.
fn is_allowed_host(settings: &ServerSettings, host: &str) -> bool {
    let name = host_name(host);
    let bracketed_address = name
        .strip_prefix('[')
        .and_then(|after_bracket| after_bracket.strip_suffix(']'));
    name.parse::<Ipv4Addr>().is_ok()
        || bracketed_address.is_some_and(|address| address.parse::<Ipv6Addr>().is_ok())
        || name
            .rsplit('.')
            .next()
            .is_some_and(|last_label| last_label.eq_ignore_ascii_case("localhost"))
        || is_listed_host(settings, name)
}

fn is_allowed_origin(settings: &ServerSettings, origin: &str) -> bool {
    let mut allowed_origins = settings.allowed_origins.iter();
    allowed_origins
        .any(|allowed_origin| allowed_origin == "*" || allowed_origin.eq_ignore_ascii_case(origin))
}

/// The credential among the subprotocols of a WebSocket handshake, on which a page cannot set `Authorization`.
pub(super) fn subprotocol_bearer(headers: &HeaderMap) -> Option<&str> {
    let values = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).into_iter();
    let mut subprotocols = values
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','));
    subprotocols.find_map(|subprotocol| subprotocol.trim().strip_prefix(BEARER_SUBPROTOCOL))
}

/// Whether a browser asks for leave to send a request. It sends no key with that.
pub(super) fn is_preflight(request: &Request) -> bool {
    request.method() == Method::OPTIONS
        && request.headers().contains_key(header::ORIGIN)
        && request
            .headers()
            .contains_key(header::ACCESS_CONTROL_REQUEST_METHOD)
}

/// Answers a preflight that has passed `check`, alike for every path.
pub(super) fn preflight(headers: &HeaderMap) -> Response {
    let fixed_headers = [
        (header::ACCESS_CONTROL_ALLOW_METHODS, ALLOWED_METHODS),
        (header::ACCESS_CONTROL_MAX_AGE, PREFLIGHT_SECS),
    ];
    // A wildcard would not cover `Authorization`.
    let requested_headers = headers.get(header::ACCESS_CONTROL_REQUEST_HEADERS);
    let allowed_headers =
        requested_headers.map(|names| [(header::ACCESS_CONTROL_ALLOW_HEADERS, names.clone())]);
    (StatusCode::NO_CONTENT, fixed_headers, allowed_headers, ()).into_response()
}

/// The middleware that lets pages of the allowed origins read responses, errors included.
pub(super) async fn share_response(
    State(state): State<AppState>,
    request: Request,
    next_handler: Next,
) -> Response {
    let is_allowed = |origin: &&HeaderValue| {
        origin
            .to_str()
            .is_ok_and(|origin| is_allowed_origin(state.settings(), origin))
    };
    let origin = request
        .headers()
        .get(header::ORIGIN)
        .filter(is_allowed)
        .cloned();
    let mut response = next_handler.run(request).await;
    let headers = response.headers_mut();
    headers.append(header::VARY, HeaderValue::from_static("origin"));
    if let Some(origin) = origin {
        headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        headers.insert(
            header::ACCESS_CONTROL_EXPOSE_HEADERS,
            HeaderValue::from_static("*"),
        );
    }
    response
}
