//! A change feed that stays open, as server-sent events.

use std::convert::Infallible;

use axum::body::Body;
use axum::http::HeaderValue;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use elacsym_api::wire::query::body::{QueryBody, ResponseFormat};
use elacsym_api::wire::query::stream::Delimiters;
use elacsym_api::{Caller, Tenant};
use futures::stream::{self, StreamExt};

use super::paths::QUERY;
use super::stream::{EVENT_HEADERS, encode_messages, error_message};
use crate::error::{Error, Result};
use crate::query::reply::QueryResponse;
use crate::query::request::AsOf;
use crate::types::{NamespaceId, WalSeq};

/// Responds with a stream that ends at an error or at shutdown. `last_event` replaces `since`.
///
/// Errors: those of the first page.
pub(super) async fn follow(
    tenant: Tenant,
    body: QueryBody,
    last_event: Option<HeaderValue>,
) -> Result<Response> {
    // A cursor belongs to one `since`; a stream resumes by its event ids.
    let format = ResponseFormat {
        cursor_fingerprint: None,
        ..body.format
    };
    let resume_position = last_event.map(|id| {
        id.to_str().ok().and_then(parse_event_id).ok_or_else(|| {
            Error::invalid("`Last-Event-ID`: expected the `id` of an event of this feed")
        })
    });
    let pages = tenant
        .follow(body.request, resume_position.transpose()?)
        .await?;
    let caller = tenant.caller().clone();
    let mut events = Box::pin(pages.then(move |page| encode_page(caller.clone(), page, format)));
    let first_event = events.next().await.transpose()?;
    let service = tenant.caller().service().clone();
    let later_events = stream::unfold(Some((events, service)), |state| async {
        let (mut events, service) = state?;
        Some(match events.next().await? {
            Ok(bytes) => (bytes, Some((events, service))),
            Err(error) => {
                let message = error_message(&service, QUERY, &error);
                (format!("data: {message}\n\n").into(), None)
            }
        })
    });
    let events = stream::iter(first_event)
        .chain(later_events)
        .map(Ok::<_, Infallible>);
    Ok((EVENT_HEADERS, Body::from_stream(events)).into_response())
}

async fn encode_page(
    caller: Caller,
    page: Result<QueryResponse>,
    format: ResponseFormat,
) -> Result<Bytes> {
    let page = page?;
    let next_since = page.next_since;
    let elapsed_ms = page.coverage.execution_us / 1_000;
    let mut events = encode_messages(&caller, page, format, elapsed_ms, Delimiters::EVENTS)
        .await?
        .bytes;
    if let Some(AsOf {
        seq,
        namespace: Some(namespace),
    }) = next_since
    {
        // The id becomes the last line of the last event.
        events.pop();
        events.extend(format!("id: {seq}@{namespace}\n\n").bytes());
    }
    caller.charge_response(events)
}

fn parse_event_id(text: &str) -> Option<AsOf> {
    let (seq, namespace) = text.trim().split_once('@')?;
    Some(AsOf {
        seq: WalSeq(seq.parse().ok()?),
        namespace: Some(NamespaceId(namespace.parse().ok()?)),
    })
}
