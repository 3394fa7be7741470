//! A change feed that stays open: its pages as server-sent events, then those of later commits.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::http::HeaderValue;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::stream::{self, StreamExt};

use super::body::charge_response;
use super::dto::query::QueryBody;
use super::dto::stream::{Delimiters, encode_stream};
use super::paths::QUERY;
use super::stream::{EVENT_HEADERS, error_message};
use super::tenant::Tenant;
use crate::error::{Error, Result};
use crate::query::reply::{QueryResponse, SubqueryResult};
use crate::query::request::{AsOf, Paging, Point, Subquery};
use crate::runtime::clock::within_ms;
use crate::tenancy::QueryPermit;
use crate::types::{NamespaceId, WalSeq};

/// Interval between looks at the log, milliseconds. Each is one request to the store.
const POLL_MS: u64 = 250;
/// Looks without news after which the position is sent again, so that proxies keep the connection.
const POLLS_A_HEARTBEAT: u32 = 60;

/// The follower of a feed, with its next request.
struct Follower {
    tenant: Tenant,
    /// An open feed counts as a running query.
    _permit: Option<QueryPermit>,
    body: QueryBody,
    /// The position up to which all changes were sent; `None` between the pages of one state.
    position: Option<WalSeq>,
}

/// Responds with a stream that ends at an error or at shutdown. `last_event` replaces `since`.
///
/// Errors: those of the first page.
pub(super) async fn follow(
    tenant: Tenant,
    mut body: QueryBody,
    last_event: Option<HeaderValue>,
) -> Result<Response> {
    let mut feed = Follower {
        _permit: tenant.begin_query(&mut body.asked).await?,
        tenant,
        body,
        position: None,
    };
    // A cursor belongs to one `since`; a stream resumes by its event ids.
    feed.body.form.pages_of = None;
    if let Some(id) = last_event {
        let as_of = id.to_str().ok().and_then(parse_event_id);
        feed.resume(as_of.ok_or_else(|| {
            Error::invalid("`Last-Event-ID`: expected the `id` of an event of this feed")
        })?);
    }
    let first = feed.query().await?;
    let first = feed.send(&first)?;
    let later = stream::unfold(Some(feed), |feed| async {
        let mut feed = feed?;
        Some(match feed.next().await? {
            Ok(events) => (events, Some(feed)),
            Err(error) => (
                format!(
                    "data: {}\n\n",
                    error_message(feed.tenant.state(), QUERY, &error)
                )
                .into(),
                None,
            ),
        })
    });
    let events = stream::iter([first]).chain(later).map(Ok::<_, Infallible>);
    Ok((EVENT_HEADERS, Body::from_stream(events)).into_response())
}

fn parse_event_id(text: &str) -> Option<AsOf> {
    let (seq, namespace) = text.trim().split_once('@')?;
    Some(AsOf {
        seq: WalSeq(seq.parse().ok()?),
        namespace: Some(NamespaceId(namespace.parse().ok()?)),
    })
}

impl Follower {
    /// Waits for the next events; `None` at shutdown.
    async fn next(&mut self) -> Option<Result<Bytes>> {
        for poll in 1.. {
            let pause_ms = self.position.map_or(0, |_| POLL_MS);
            if within_ms(pause_ms, self.tenant.state().engine.draining())
                .await
                .is_some()
            {
                break;
            }
            let mut page = match self.query().await {
                Ok(page) => page,
                Err(error) => return Some(Err(error)),
            };
            if self.position == Some(page.coverage.as_of_seq) {
                if poll < POLLS_A_HEARTBEAT {
                    continue;
                }
                // Expired documents are sent with the next commit, instead of at every look.
                page.found = vec![SubqueryResult::Rows(Vec::new())];
                page.next_since = page
                    .next
                    .take()
                    .map(|next| next.as_of())
                    .or(page.next_since);
            }
            return Some(self.send(&page));
        }
        None
    }

    async fn query(&mut self) -> Result<QueryResponse> {
        let limit_ms = self.tenant.state().settings.request_timeout_ms;
        let page = async {
            self.tenant.confirm().await?;
            self.tenant.run(&mut self.body.asked).await
        };
        let page = within_ms(limit_ms, Box::pin(page)).await;
        page.unwrap_or_else(|| {
            Err(Error::unavailable(format!(
                "the query timed out after {limit_ms} ms"
            )))
        })
    }

    /// Encodes a page, and moves the request past it.
    fn send(&mut self, page: &QueryResponse) -> Result<Bytes> {
        let mut events = encode_stream(
            page,
            self.body.form,
            page.coverage.execution_us / 1_000,
            Delimiters::EVENTS,
        )?
        .bytes;
        if let Some(cursor) = &page.next {
            (self.body.asked.as_of, self.position) = (Some(cursor.as_of().into()), None);
            self.set_paging(Paging::After(Arc::clone(&cursor.place)));
        }
        if let Some(
            as_of @ AsOf {
                seq,
                namespace: Some(namespace),
            },
        ) = page.next_since
        {
            // The id becomes the last line of the last event.
            events.pop();
            events.extend(format!("id: {seq}@{namespace}\n\n").bytes());
            self.resume(as_of);
        }
        charge_response(self.tenant.state(), events)
    }

    fn resume(&mut self, as_of: AsOf) {
        (self.body.asked.since, self.body.asked.as_of, self.position) =
            (Some(Point::Seq(as_of)), None, Some(as_of.seq));
        self.set_paging(Paging::First);
    }

    fn set_paging(&mut self, paging: Paging) {
        if let [Subquery::Rows(query)] = self.body.asked.asks.as_mut_slice() {
            query.paging = paging;
        }
    }
}
