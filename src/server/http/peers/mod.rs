//! Calls between the servers of a bucket, over their HTTP port.
//!
//! Owns: the route, the header of the tokens, connections to other servers. Must not know: what a call means. Read `client.rs` next.

mod address;
mod client;
mod frames;

use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, on};
use elacsym_api::access::Identity;
use elacsym_api::{Body, Service};
use hyper::body::Body as _;
use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto::upgrade::downcast;

use self::frames::{Frames, PROTOCOL};
use super::body::byte_stream;
use super::connection::Transport;
use super::error::Problem;
use crate::error::{Error, Result};
use crate::runtime::tasks::Tasks;
use crate::telemetry::Span;

pub(crate) use self::address::own_record;
pub(crate) use self::client::PeerClient;

const PATH: &str = "/internal/call";
/// The header in which both sides say who they are.
const TOKEN: HeaderName = HeaderName::from_static("elacsym-server");
const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");

/// Adds the route, outside the router's layers: API keys, request logs and timeouts belong to the server that got the request.
///
/// Upgraded connections run in `tasks`, and end once the server drains.
pub(crate) fn with_route(
    router: Router,
    service: Service,
    identity: Arc<Identity>,
    tasks: Arc<Tasks>,
) -> Router {
    let handler = move |request: Request| async move {
        let response = match *request.method() {
            Method::GET => upgrade(service, &identity, &tasks, request),
            _ => answer(&service, &identity, request).await,
        };
        response.unwrap_or_else(|error| Problem::from(error).render("", HeaderMap::new()))
    };
    router.route(PATH, on(MethodFilter::GET.or(MethodFilter::POST), handler))
}

fn token_of(headers: &HeaderMap) -> &str {
    headers
        .get(TOKEN)
        .and_then(|value| value.to_str().ok())
        .unwrap_or_default()
}

fn upgrade(
    service: Service,
    identity: &Identity,
    tasks: &Tasks,
    request: Request,
) -> Result<Response> {
    let caller = service.authenticate_peer(identity, token_of(request.headers()))?;
    let reply_token = identity.reply_to(token_of(request.headers()));
    let protocol = request.headers().get(header::UPGRADE);
    if protocol.is_none_or(|protocol| protocol != PROTOCOL) {
        return Err(Error::invalid(format!(
            "expected the header `Upgrade: {PROTOCOL}`, found {protocol:?}: use POST"
        )));
    }
    let upgraded = hyper::upgrade::on(request);
    tasks.spawn(async move {
        // The caller sends nothing before it has the response, so no bytes are buffered.
        if let Ok(Ok(parts)) = upgraded.await.map(downcast::<TokioIo<Box<dyn Transport>>>) {
            let frames = Frames::new(parts.io.into_inner());
            frames.serve(&service, &caller).await;
        }
    });
    let headers = [
        (header::CONNECTION, "upgrade"),
        (header::UPGRADE, PROTOCOL),
        (TOKEN, &*reply_token),
    ];
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers).into_response())
}

async fn answer(service: &Service, identity: &Identity, request: Request) -> Result<Response> {
    let caller = service.authenticate_peer(identity, token_of(request.headers()))?;
    let reply_token = identity.reply_to(token_of(request.headers()));
    let span = Span::continuing(
        "fleet.answer",
        request
            .headers()
            .get(TRACEPARENT)
            .and_then(|value| value.to_str().ok()),
    );
    let body = Body {
        length: request.body().size_hint().exact(),
        stream: byte_stream(request.into_body()),
        is_gzip: false,
    };
    let bytes = span.scope(caller.answer(body)).await?;
    Ok(([(TOKEN, reply_token)], bytes).into_response())
}
