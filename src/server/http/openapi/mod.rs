//! The OpenAPI document, served from `docs/openapi.json`.
//!
//! A test derives that file from the route table and its types, which keeps schema generation out of the release build.

#[cfg(test)]
pub(super) mod builder;
#[cfg(test)]
pub(super) mod parameters;
#[cfg(test)]
mod tests;

use axum::http::header;
use axum::response::{IntoResponse, Response};

pub(super) const DOCUMENT: &str = include_str!("../../../../docs/openapi.json");

/// `GET /openapi.json`.
pub(super) async fn serve() -> Response {
    ([(header::CONTENT_TYPE, "application/json")], DOCUMENT).into_response()
}
