//! Requests to a router in the same process, for programs that embed the server.

use std::io;

use axum::Router;
use axum::body::Body;
use axum::http::Request;
use bytes::Bytes;
use futures::Stream;
use http_body_util::BodyExt;
use tower::ServiceExt;

use crate::error::{Error, Result};

/// Sends a request and returns the response's status and body. Errors: `InvalidRequest` for an invalid URI.
pub async fn call<S>(
    router: &Router,
    method: &str,
    path: &str,
    headers: &[(&str, &str)],
    body: Option<S>,
) -> Result<(u16, Bytes)>
where
    S: Stream<Item = io::Result<Bytes>> + Send + 'static,
{
    let mut request = Request::builder().method(method).uri(path);
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    let request = request.body(body.map_or_else(Body::empty, Body::from_stream));
    let request =
        request.map_err(|error| Error::invalid("invalid HTTP request").with_source(error))?;
    let (parts, body) = match router.clone().oneshot(request).await {
        Ok(answer) => answer.into_parts(),
        Err(never) => match never {},
    };
    let body = body.collect().await;
    let body =
        body.map_err(|error| Error::unavailable("the response was truncated").with_source(error))?;
    Ok((parts.status.as_u16(), body.to_bytes()))
}
