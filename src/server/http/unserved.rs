//! Handlers for unimplemented and unknown paths.

use axum::extract::{MatchedPath, Request};
use axum::http::StatusCode;

use super::error::Problem;
use crate::error::{Code, Error, ErrorKind};

/// Paths reserved for a later version, from turbopuffer's API.
pub(super) const RESERVED_PATHS: [&str; 2] =
    ["/v1/namespaces/{ns}/query", "/v1/namespaces/{ns}/vectors"];

/// 501, naming the feature by its path.
pub(super) async fn not_implemented(path: MatchedPath, request: Request) -> Problem {
    let feature = format!("{} {}", request.method(), path.as_str());
    Error::not_supported(&feature).into()
}

/// 404 for an unknown path.
pub(super) async fn no_such_route(request: Request) -> Problem {
    let path: String = request.uri().path().chars().take(200).collect();
    let message = format!("no such route: {} {path}", request.method());
    Error::new(ErrorKind::NotFound, Code::NoSuchRoute, message).into()
}

/// 405 for a method that the route does not support.
pub(super) async fn wrong_method(path: MatchedPath, request: Request) -> Problem {
    let message = format!("{} has no method {}", path.as_str(), request.method());
    let error = Error::new(ErrorKind::InvalidRequest, Code::MethodNotAllowed, message);
    Problem::new(StatusCode::METHOD_NOT_ALLOWED, error)
}

/// Refuses a route that a setting has turned off, with 404.
pub(super) fn check_enabled(is_enabled: bool, setting: &str) -> Result<(), Error> {
    if is_enabled {
        return Ok(());
    }
    Err(Error::new(
        ErrorKind::NotFound,
        Code::NoSuchRoute,
        format!("this route is turned off by `{setting}`"),
    ))
}
