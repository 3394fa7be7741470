//! Calls between the servers of a bucket, over their HTTP port.
//!
//! Owns: the route, the header of the tokens, connections to other servers. Must not know: what a call means. Read `client.rs` next.

mod address;
mod client;

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use elacsym_api::access::Identity;
use elacsym_api::{Body, Service};
use hyper::body::Body as _;

use super::body::byte_stream;
use super::error::Problem;
use crate::error::Result;
use crate::telemetry::Span;

pub(crate) use self::address::own_record;
pub(crate) use self::client::PeerClient;

const PATH: &str = "/internal/call";
/// The header in which both sides say who they are.
const TOKEN: HeaderName = HeaderName::from_static("elacsym-server");

/// Adds the route, outside the router's layers: API keys, request logs and timeouts belong to the server that got the request.
pub(crate) fn with_route(router: Router, service: Service, identity: Arc<Identity>) -> Router {
    let handler = move |request: Request| async move {
        answer(&service, &identity, request)
            .await
            .unwrap_or_else(|error| Problem::from(error).render("", HeaderMap::new()))
    };
    router.route(PATH, post(handler))
}

fn token_of(headers: &HeaderMap) -> &str {
    headers
        .get(TOKEN)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default()
}

async fn answer(service: &Service, identity: &Identity, request: Request) -> Result<Response> {
    let caller = service.authenticate_peer(identity, token_of(request.headers()))?;
    let span = Span::continuing(
        "fleet.answer",
        request
            .headers()
            .get("traceparent")
            .and_then(|value| value.to_str().ok()),
    );
    let body = Body {
        length: request.body().size_hint().exact(),
        stream: byte_stream(request.into_body()),
        is_gzip: false,
    };
    let bytes = span.scope(caller.answer(body)).await?;
    Ok(([(TOKEN, &*caller.reply_token(identity))], bytes).into_response())
}
