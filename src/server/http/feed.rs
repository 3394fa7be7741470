//! A change feed that stays open: its pages as server-sent events, then those of later commits.

use std::collections::BTreeSet;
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
use crate::engine::Progress;
use crate::error::{Error, Result};
use crate::query::cursor::Cursor;
use crate::query::reply::{Coverage, QueryResponse, SubqueryResult};
use crate::query::request::{AsOf, Paging, Point, Subquery};
use crate::runtime::clock::within_ms;
use crate::tenancy::QueryPermit;
use crate::types::{DocId, NamespaceId, WalSeq};

/// Interval between looks at the log, milliseconds. Each is one request to the store, for all feeds of the namespace.
const POLL_MS: u64 = 250;
/// Looks without news after which the position is sent again, so that proxies keep the connection.
const POLLS_A_HEARTBEAT: u32 = 60;
/// Expired documents sent between two commits, above which the others wait for the next commit. Each look lists them all.
const EXPIRED_MAX: usize = 10_000;

/// The follower of a feed, with its next request.
struct Follower {
    tenant: Tenant,
    /// An open feed counts as a running query.
    _permit: Option<QueryPermit>,
    body: QueryBody,
    /// The position up to which all changes were sent.
    position: Option<AsOf>,
    /// Whether more pages of one state follow.
    is_paging: bool,
    /// The progress that caused the last query.
    seen: Option<Progress>,
    /// The documents that have left since `position` was reached, which the feed repeats until the next commit.
    expired: BTreeSet<DocId>,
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
        is_paging: false,
        seen: None,
        expired: BTreeSet::new(),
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

async fn within<T>(limit_ms: u64, work: impl Future<Output = Result<T>> + Send) -> Result<T> {
    within_ms(limit_ms, work).await.unwrap_or_else(|| {
        Err(Error::unavailable(format!(
            "the query timed out after {limit_ms} ms"
        )))
    })
}

impl Follower {
    /// Waits for the next events; `None` at shutdown.
    async fn next(&mut self) -> Option<Result<Bytes>> {
        let state = Arc::clone(self.tenant.state());
        tokio::select! {
            biased;
            () = state.engine.draining() => None,
            page = self.next_page() => Some(page.and_then(|page| self.send(&page))),
        }
    }

    /// Waits for a page with news, or else for the time of a heartbeat.
    async fn next_page(&mut self) -> Result<QueryResponse> {
        let mut n_polls = 0;
        while self.is_paging || n_polls < POLLS_A_HEARTBEAT {
            let was_paging = self.is_paging;
            if !was_paging {
                n_polls += 1;
                if !self.poll().await? {
                    continue;
                }
            }
            let mut page = self.query().await?;
            let is_commit = self.position.map(|at| at.seq) != Some(page.coverage.as_of_seq);
            if is_commit || self.keep_unsent(&mut page) {
                return Ok(page);
            }
            match &page.next {
                Some(cursor) => self.continue_at(cursor),
                // Earlier pages may have been sent, and wait for their id.
                None if was_paging => return Ok(page),
                None => {}
            }
        }
        Ok(QueryResponse {
            found: vec![SubqueryResult::Rows(Vec::new())],
            coverage: Coverage {
                as_of_seq: self.position.map_or(WalSeq(0), |at| at.seq),
                ..Coverage::default()
            },
            next_since: self.position,
            ..QueryResponse::default()
        })
    }

    /// Waits for the namespace's next poll. Returns whether a commit or an expiry calls for a query.
    async fn poll(&mut self) -> Result<bool> {
        let state = self.tenant.state();
        let poll = async {
            let progress = state.engine.watch(self.tenant.name(), POLL_MS).await;
            self.tenant.confirm().await.and(progress)
        };
        let limit_ms = state.settings.request_timeout_ms.saturating_add(POLL_MS);
        let progress = within(limit_ms, Box::pin(poll)).await?;
        let is_new = self.seen.replace(progress) != Some(progress);
        let has_expired = is_new && progress.n_expired > 0 && self.expired.len() < EXPIRED_MAX;
        Ok(has_expired || self.position != Some(progress.position))
    }

    /// Removes the expired documents that were sent already from a page without a commit. Returns whether any is left.
    fn keep_unsent(&mut self, page: &mut QueryResponse) -> bool {
        let [SubqueryResult::Rows(rows)] = page.found.as_mut_slice() else {
            return false;
        };
        rows.retain(|row| self.expired.len() >= EXPIRED_MAX || self.expired.insert(row.id.clone()));
        !rows.is_empty()
    }

    async fn query(&mut self) -> Result<QueryResponse> {
        let limit_ms = self.tenant.state().settings.request_timeout_ms;
        let page = async {
            self.tenant.confirm().await?;
            self.tenant.run(&mut self.body.asked).await
        };
        within(limit_ms, Box::pin(page)).await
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
            self.continue_at(cursor);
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
        charge_response(self.tenant.caller(), events)
    }

    fn continue_at(&mut self, cursor: &Cursor) {
        (self.body.asked.as_of, self.is_paging) = (Some(cursor.as_of().into()), true);
        self.set_paging(Paging::After(Arc::clone(&cursor.place)));
    }

    fn resume(&mut self, as_of: AsOf) {
        if self.position.replace(as_of) != Some(as_of) {
            self.expired.clear();
        }
        (self.body.asked.since, self.body.asked.as_of, self.is_paging) =
            (Some(Point::Seq(as_of)), None, false);
        self.set_paging(Paging::First);
    }

    fn set_paging(&mut self, paging: Paging) {
        if let [Subquery::Rows(query)] = self.body.asked.asks.as_mut_slice() {
            query.paging = paging;
        }
    }
}
