//! A change feed that stays open: its pages, then those of later commits.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::stream::{self, BoxStream, StreamExt};

use super::Call;
use super::action::Action;
use super::queries::QueryPermits;
use super::tenant::Tenant;
use crate::engine::Progress;
use crate::error::{Error, Result};
use crate::query::cursor::Cursor;
use crate::query::reply::{Coverage, QueryResponse, SubqueryResult};
use crate::query::request::{AsOf, Paging, Point, QueryRequest, Subquery};
use crate::runtime::clock::within_ms;
use crate::types::{DocId, WalSeq};

/// Looks without news after which the position is sent again, so that proxies keep the connection.
const POLLS_PER_HEARTBEAT: u32 = 60;
/// Expired documents sent between two commits, above which the others wait for the next commit. Each look lists them all.
const SENT_EXPIRED_IDS_MAX: usize = 10_000;

/// The pages of a change feed. The first is ready at once, and a page without rows is a heartbeat. A consumer can resume after a
/// page that has `next_since`. The stream ends after an error, and at shutdown.
pub type Feed = BoxStream<'static, Result<QueryResponse>>;

/// The follower of a feed, with its next request.
struct Follower {
    tenant: Tenant,
    /// An open feed counts as a running query.
    _permit: QueryPermits,
    request: QueryRequest,
    /// The position up to which all changes were sent.
    position: Option<AsOf>,
    /// Whether more pages of one state follow.
    is_paging: bool,
    /// The progress that caused the last query.
    last_progress: Option<Progress>,
    /// The documents that have left since `position` was reached, which the feed repeats until the next commit.
    sent_expired_ids: BTreeSet<DocId>,
}

impl Tenant {
    /// Follows the changes to the results of a request. `resume_at` replaces its `since`. Needs [`Action::Read`] for as long as
    /// the feed is open. Errors: those of the first page.
    pub fn follow(&self, mut request: QueryRequest, resume_at: Option<AsOf>) -> Call<'_, Feed> {
        self.perform(Action::Read, async move {
            if let Some(successor) = self.await_position(&request).await? {
                return successor.follow(request, resume_at).await;
            }
            let mut follower = Follower {
                _permit: self.begin_query(&mut request).await?,
                tenant: self.clone(),
                request,
                position: None,
                is_paging: false,
                last_progress: None,
                sent_expired_ids: BTreeSet::new(),
            };
            if let Some(as_of) = resume_at {
                follower.resume(as_of);
            }
            let first_page = follower.query().await?;
            follower.advance(&first_page);
            let later_pages = stream::unfold(Some(follower), |follower| async {
                let mut follower = follower?;
                let page = follower.next().await?;
                let follower = page.is_ok().then_some(follower);
                Some((page, follower))
            });
            Ok(stream::iter([Ok(first_page)]).chain(later_pages).boxed())
        })
    }
}

async fn with_timeout<T>(limit_ms: u64, work: impl Future<Output = Result<T>> + Send) -> Result<T> {
    within_ms(limit_ms, work).await.unwrap_or_else(|| {
        Err(Error::unavailable(format!(
            "the query timed out after {limit_ms} ms"
        )))
    })
}

impl Follower {
    /// Waits for the next page; `None` at shutdown.
    async fn next(&mut self) -> Option<Result<QueryResponse>> {
        let service = self.tenant.caller().service().clone();
        tokio::select! {
            biased;
            () = service.draining() => None,
            page = self.next_page() => Some(page.inspect(|page| self.advance(page))),
        }
    }

    /// Waits for a page with news, or else for the time of a heartbeat.
    async fn next_page(&mut self) -> Result<QueryResponse> {
        let mut n_polls = 0;
        while self.is_paging || n_polls < POLLS_PER_HEARTBEAT {
            let was_paging = self.is_paging;
            if !was_paging {
                n_polls += 1;
                if !self.poll().await? {
                    continue;
                }
            }
            let mut page = self.query().await?;
            let is_commit =
                self.position.map(|position| position.seq) != Some(page.coverage.as_of_seq);
            if is_commit || self.retain_unsent_rows(&mut page) {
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
                as_of_seq: self.position.map_or(WalSeq(0), |position| position.seq),
                ..Coverage::default()
            },
            next_since: self.position,
            ..QueryResponse::default()
        })
    }

    /// Waits for the namespace's next poll. Returns whether a commit or an expiry calls for a query.
    async fn poll(&mut self) -> Result<bool> {
        let service = self.tenant.caller().service();
        let poll = async {
            let progress = service
                .engine()
                .watch(self.tenant.name(), Progress::POLL_MS)
                .await;
            self.tenant.confirm(Action::Read).await.and(progress)
        };
        let limit_ms = service
            .settings()
            .request_timeout_ms
            .saturating_add(Progress::POLL_MS);
        let progress = with_timeout(limit_ms, Box::pin(poll)).await?;
        let previous_progress = self.last_progress.replace(progress);
        let has_expired = progress.has_new_expiry(previous_progress)
            && self.sent_expired_ids.len() < SENT_EXPIRED_IDS_MAX;
        Ok(has_expired || self.position != Some(progress.position))
    }

    /// Removes the expired documents that were sent already from a page without a commit. Returns whether any is left.
    fn retain_unsent_rows(&mut self, page: &mut QueryResponse) -> bool {
        let [SubqueryResult::Rows(rows)] = page.found.as_mut_slice() else {
            return false;
        };
        rows.retain(|row| {
            self.sent_expired_ids.len() >= SENT_EXPIRED_IDS_MAX
                || self.sent_expired_ids.insert(row.id.clone())
        });
        !rows.is_empty()
    }

    async fn query(&mut self) -> Result<QueryResponse> {
        let limit_ms = self.tenant.caller().service().settings().request_timeout_ms;
        let (tenant, request) = (&self.tenant, &mut self.request);
        let page = tenant.perform(Action::Read, async move {
            tenant.confirm(Action::Read).await?;
            tenant.run(request).await
        });
        with_timeout(limit_ms, page).await
    }

    /// Moves the request past a page.
    fn advance(&mut self, page: &QueryResponse) {
        if let Some(cursor) = &page.next {
            self.continue_at(cursor);
        }
        if let Some(as_of) = page.next_since.filter(|as_of| as_of.namespace.is_some()) {
            self.resume(as_of);
        }
    }

    fn continue_at(&mut self, cursor: &Cursor) {
        (self.request.as_of, self.is_paging) = (Some(cursor.as_of().into()), true);
        self.set_paging(Paging::After(Arc::clone(&cursor.place)));
    }

    fn resume(&mut self, as_of: AsOf) {
        if self.position.replace(as_of) != Some(as_of) {
            self.sent_expired_ids.clear();
        }
        (self.request.since, self.request.as_of, self.is_paging) =
            (Some(Point::Seq(as_of)), None, false);
        self.set_paging(Paging::First);
    }

    fn set_paging(&mut self, paging: Paging) {
        if let [Subquery::Rows(query)] = self.request.subqueries.as_mut_slice() {
            query.paging = paging;
        }
    }
}
