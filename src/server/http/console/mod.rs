//! The web console: static files that call the public API from the browser.
//!
//! Owns: `/`, `/console`, `/docs` and their security headers. Must not know: namespaces or documents, so none of these routes
//! needs a key. The pages are in `web/`; read `web/app.js` first.

mod files;

use std::borrow::Cow;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::response::{IntoResponse, Redirect, Response};
use serde_json::json;
use xxhash_rust::xxh3::xxh3_64;

use super::error::Problem;
use super::paths::{HEALTH, METRICS, NAMESPACES, OPENAPI};
use super::permission::Permission::Public;
use super::table::Table;
use super::{AppState, unserved};
use crate::config::ConsoleMode;
use crate::error::{Code, Error, ErrorKind};

const ROOT_PATH: &str = "/";
const CONSOLE_PATH: &str = "/console";
const DOCS_PATH: &str = "/docs";
const FOLDER_PATH: &str = "/console/";
const FILE_ROUTE: &str = "/console/{*file}";

/// The content security policy. Trusted Types without a policy disable every way of turning text into markup. Only the pictures
/// that documents name may come from other hosts.
const CSP: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
    img-src data: http: https:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'; trusted-types 'none'";

/// Adds the routes. Redirects are relative, so they work below a proxy's path prefix.
pub(super) fn add_routes(table: &mut Table) {
    table.add(Method::GET, ROOT_PATH, Public, root);
    table.add(Method::GET, CONSOLE_PATH, Public, page);
    table.add(Method::GET, DOCS_PATH, Public, page);
    table.add(Method::GET, FOLDER_PATH, Public, Redirect::to("../console"));
    table.add(Method::GET, FILE_ROUTE, Public, file);
}

/// Whether a path belongs to this module.
#[cfg(test)]
pub(super) fn serves_path(path: &str) -> bool {
    matches!(path, ROOT_PATH | CONSOLE_PATH | DOCS_PATH) || path.starts_with(FOLDER_PATH)
}

/// `GET /`: sends browsers to the console, and tells programs where the API is.
async fn root(State(state): State<AppState>, headers: HeaderMap) -> Response {
    let is_console_enabled = state.settings().console != ConsoleMode::Off;
    let vary = [(header::VARY, "accept")];
    if is_console_enabled && header_contains(&headers, header::ACCEPT, "text/html") {
        return (vary, Redirect::to("console")).into_response();
    }
    let index = json!({
        "name": "elacsym",
        "version": env!("CARGO_PKG_VERSION"),
        "openapi": OPENAPI,
        "namespaces": NAMESPACES,
        "health": HEALTH,
        "metrics": METRICS,
        "console": is_console_enabled.then_some(CONSOLE_PATH),
        "docs": is_console_enabled.then_some(DOCS_PATH),
    });
    (vary, Json(index)).into_response()
}

async fn page(State(state): State<AppState>, headers: HeaderMap) -> Result<Response, Problem> {
    let page = files::INDEX_HTML.replace("{mode}", mode(&state)?);
    Ok(respond(&headers, "text/html; charset=utf-8", page.into()))
}

async fn file(State(state): State<AppState>, request: Request) -> Result<Response, Problem> {
    mode(&state)?;
    let requested_path = request.uri().path().strip_prefix(FOLDER_PATH);
    let Some(&(path, text)) = files::FILES
        .iter()
        .find(|(path, _)| Some(*path) == requested_path)
    else {
        return Err(unserved::no_such_route(request, &[]).await);
    };
    let content_type = match path.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    Ok(respond(request.headers(), content_type, text.into()))
}

/// Names the mode for the page. Errors: `NotFound` if the console is off.
fn mode(state: &AppState) -> Result<&'static str, Error> {
    match state.settings().console {
        ConsoleMode::On => Ok("on"),
        ConsoleMode::ReadOnly => Ok("read_only"),
        ConsoleMode::Off => Err(Error::new(
            ErrorKind::NotFound,
            Code::NoSuchRoute,
            "the console is off: set `server.console` to `on` or `read_only`",
        )),
    }
}

/// Sends a file. Browsers revalidate it on every use, so an upgrade takes effect with the next page load.
fn respond(request: &HeaderMap, content_type: &str, text: Cow<'static, str>) -> Response {
    // Weak, as the body may be compressed.
    let tag = format!("W/\"{:016x}\"", xxh3_64(text.as_bytes()));
    let headers = [
        (header::CONTENT_TYPE, content_type),
        (header::CACHE_CONTROL, "no-cache"),
        (header::ETAG, &tag),
        (header::CONTENT_SECURITY_POLICY, CSP),
        (header::REFERRER_POLICY, "no-referrer"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    if header_contains(request, header::IF_NONE_MATCH, &tag) {
        (StatusCode::NOT_MODIFIED, headers).into_response()
    } else {
        (headers, text).into_response()
    }
}

fn header_contains(headers: &HeaderMap, name: header::HeaderName, text: &str) -> bool {
    let value = headers.get(name).and_then(|value| value.to_str().ok());
    value.is_some_and(|value| value.contains(text))
}
