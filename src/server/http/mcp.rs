//! The HTTP transport of the Model Context Protocol. It keeps no state between requests, so any server can answer any.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{FromRequest, Request, State};
use axum::http::{HeaderValue, header};
use bytes::Bytes;
use elacsym_api::{Caller, Payload};
use rmcp::transport::streamable_http_server::session::never::NeverSessionManager;
use rmcp::transport::{StreamableHttpServerConfig, StreamableHttpService};

use super::AppState;
use super::error::Reply;
use crate::config::McpMode;
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::mcp::ToolServer;
use crate::runtime::Meter;

/// Far more than a model writes in one call.
const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// Memory for each byte of a message, which the library parses into several trees.
const EXPANSION: u64 = 64;

/// `POST /mcp`.
pub(super) async fn serve(
    State(state): State<AppState>,
    caller: Caller,
    request: Request,
) -> Reply {
    if state.settings().mcp == McpMode::Off {
        return Err(Error::new(
            ErrorKind::NotFound,
            Code::NoSuchRoute,
            "MCP is turned off by the setting `server.mcp`",
        )
        .into());
    }
    let (mut parts, body) = request.into_parts();
    // The library insists on both types, which curl and browsers do not name. The response is JSON anyway.
    parts.headers.insert(
        header::ACCEPT,
        HeaderValue::from_static("application/json, text/event-stream"),
    );
    let payload = Payload::from_request(Request::from_parts(parts.clone(), body), &state).await?;
    let (message, _reservation) = payload.parse(admit_message).await?;
    // `browser.rs` has checked the host and the origin.
    let config = StreamableHttpServerConfig::default()
        .with_legacy_session_mode(false)
        .with_json_response(true)
        .disable_allowed_hosts();
    let tools = ToolServer::new(caller);
    let transport = StreamableHttpService::new(
        move || Ok(tools.clone()),
        Arc::new(NeverSessionManager::default()),
        config,
    );
    Ok(transport
        .handle(Request::from_parts(parts, Body::from(message)))
        .await
        .map(Body::new))
}

fn admit_message(bytes: &[u8], meter: &Meter) -> Result<Bytes> {
    if bytes.len() > MESSAGE_BYTES_MAX {
        let message = format!(
            "the message is too large: expected at most {MESSAGE_BYTES_MAX} bytes, found {}; send fewer documents at a time",
            bytes.len()
        );
        return Err(Error::new(ErrorKind::TooLarge, Code::BodyTooLarge, message)
            .with_fact(Fact::Limit(MESSAGE_BYTES_MAX as u64)));
    }
    meter.charge(EXPANSION * bytes.len() as u64)?;
    Ok(Bytes::copy_from_slice(bytes))
}
