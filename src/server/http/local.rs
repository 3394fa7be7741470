//! Requests to a router in the same process, for commands on a bucket and for programs that embed the server.

use std::io;

use axum::Router;
use axum::body::Body;
use axum::http::Request;
use axum::http::request::Builder;
use bytes::Bytes;
use elacsym_api::Service;
use elacsym_api::wire::parameters::Parameters;
use elacsym_client::{self as client, Transport};
use futures::Stream;
use futures::future::BoxFuture;
use http_body_util::BodyExt;
use tower::ServiceExt;

use super::extract::CommandCall;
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
    exchange(
        router,
        request,
        body.map_or_else(Body::empty, Body::from_stream),
    )
    .await
}

/// The transport of a command that has opened a bucket itself.
pub(crate) struct RouterTransport(Router);

impl RouterTransport {
    pub(crate) fn new(service: &Service) -> Self {
        let router = super::service_router(service.clone());
        #[cfg(feature = "qdrant")]
        let router = router.nest(
            super::qdrant::PREFIX,
            super::qdrant::router(service.clone()),
        );
        Self(router)
    }
}

impl Transport for RouterTransport {
    fn send<'a>(
        &'a self,
        request: &'a client::Request,
        body: client::Body,
    ) -> BoxFuture<'a, Result<client::Response>> {
        let parameters = Parameters::from_iter(request.parameters.iter().cloned());
        let mut builder = Request::builder()
            .method(request.method.clone())
            .uri(&request.path)
            .extension(CommandCall {
                parameters,
                may_take_long: request.may_take_long,
            });
        for (name, value) in &request.headers {
            builder = builder.header(*name, value);
        }
        let body = match body {
            client::Body::Bytes(bytes) => Body::from(bytes),
            client::Body::Stream(stream) => Body::from_stream(stream),
        };
        Box::pin(async move {
            let (status, body) = exchange(&self.0, builder, body).await?;
            Ok(client::Response { status, body })
        })
    }
}

async fn exchange(router: &Router, request: Builder, body: Body) -> Result<(u16, Bytes)> {
    let request = request
        .body(body)
        .map_err(|error| Error::invalid("invalid HTTP request").with_source(error))?;
    let (parts, body) = match router.clone().oneshot(request).await {
        Ok(answer) => answer.into_parts(),
        Err(never) => match never {},
    };
    let body = body.collect().await;
    let body =
        body.map_err(|error| Error::unavailable("the response was truncated").with_source(error))?;
    Ok((parts.status.as_u16(), body.to_bytes()))
}
