//! Handlers for unimplemented and unknown paths.

use axum::extract::{MatchedPath, Request};
use axum::http::{Method, StatusCode};

use super::error::Problem;
use super::table::Route;
use crate::error::{Code, Error, ErrorKind, Fact};

/// Paths of the first version of turbopuffer's API, which only early clients use.
pub(super) const RESERVED_PATHS: [&str; 2] =
    ["/v1/namespaces/{ns}/query", "/v1/namespaces/{ns}/vectors"];

/// 501, naming the route and what replaces it.
pub(super) async fn outdated_client(path: MatchedPath, request: Request) -> Problem {
    let feature = format!("{} {}", request.method(), path.as_str());
    let message = format!(
        "`{feature}` is not supported: write to and delete `/v2/namespaces/{{ns}}`, and query `/v2/namespaces/{{ns}}/query`, or \
         upgrade the turbopuffer client, to 0.5 or newer for Python and 0.10 or newer for TypeScript"
    );
    let error = Error::new(ErrorKind::InvalidRequest, Code::NotSupported, message);
    error.with_fact(Fact::Feature(feature)).into()
}

/// Names the route that a path has in the other version of the API, if it has one.
fn version_hint(method: &Method, path: &str, routes: &[Route]) -> String {
    let other_path = match path.split_at_checked("/v1/".len()) {
        Some(("/v1/", rest)) => format!("/v2/{rest}"),
        Some(("/v2/", rest)) => format!("/v1/{rest}"),
        _ => return String::new(),
    };
    let fits = |route: &Route| {
        let patterns = Vec::from_iter(route.path.split('/'));
        let segments = Vec::from_iter(other_path.split('/'));
        let mut pairs = patterns.iter().zip(&segments);
        route.method == method
            && patterns.len() == segments.len()
            && pairs.all(|(pattern, segment)| pattern == segment || pattern.starts_with('{'))
    };
    if routes.iter().any(fits) {
        format!("; did you mean `{other_path}`?")
    } else {
        String::new()
    }
}

/// 404 for an unknown path. Suggests one of `routes`.
pub(super) async fn no_such_route(request: Request, routes: &[Route]) -> Problem {
    let path: String = request.uri().path().chars().take(200).collect();
    let message = format!(
        "no such route: {} {path}{}",
        request.method(),
        version_hint(request.method(), &path, routes)
    );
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
