//! The OpenAPI document, served from `docs/openapi.json`.
//!
//! A test derives that file from the request and response types, which keeps schema generation out of the release build.

#[cfg(test)]
mod builder;
#[cfg(test)]
mod routes;
#[cfg(test)]
mod tests;

use axum::http::header;
use axum::response::{IntoResponse, Response};

pub(super) const DOCUMENT: &str = include_str!("../../../../docs/openapi.json");

/// `GET /openapi.json`.
pub(super) async fn serve() -> Response {
    ([(header::CONTENT_TYPE, "application/json")], DOCUMENT).into_response()
}
