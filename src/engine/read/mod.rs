//! The read path: get a sufficiently fresh view, bind the query, scan, fetch the winners.
//!
//! Owns: searching the tail and segments together, and the coverage a response reports. Must not know: HTTP, how commits work.
//! Read `QueryRunner` first, then `execute.rs`, `scan.rs`, `tail.rs`, `segment.rs`, `merge.rs`, `fetch.rs`. `text.rs` and `by_text.rs` handle
//! text scores, `totals.rs` aggregates, `matching.rs` writes by filter, `explain_plan.rs` plan descriptions, `recall.rs` recall
//! measurement, `policy.rs` row-level security, `typos.rs` spelling, `estimate/` predicted costs, `changes.rs`, `diff.rs` and `evolution.rs` differences between states.
//!
//! Rare branches are boxed: a future is as large as its largest branch, and every query moves it several times.

mod by_text;
mod changes;
mod choose;
mod count;
mod diff;
mod documents;
mod estimate;
mod evolution;
mod exact;
mod execute;
mod explain_plan;
mod explain_rows;
mod fetch;
mod joined;
mod joined_index;
mod joining;
mod matching;
mod merge;
mod near;
mod near_inputs;
mod partial;
mod policy;
mod recall;
mod sample;
mod scan;
mod segment;
mod source;
mod subquery;
mod sum;
mod tail;
#[cfg(test)]
mod tests;
mod text;
mod totals;
mod typos;
mod unread;
mod warmup;

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;

use self::scan::{ScanStats, SubqueryOutput};
use self::source::Source;
use self::warmup::spawn_warmup;
use crate::error::{ErrorKind, Result};
use crate::lsm::SegmentId;
use crate::lsm::state::Lifecycle;
use crate::namespace::{
    DueOnRead, FreshView, MissingObject, Namespace, RESTARTS_MAX, ReportDue, Speculation, View,
    degraded, is_missing, not_found, not_retained, segment_in, while_proving,
};
use crate::query::cursor::Cursor;
use crate::query::reply::{Coverage, QueryResponse};
use crate::query::request::QueryRequest;
use crate::store::StoreKind;
use crate::telemetry::Span;
use crate::types::system::Cutoffs;

pub(crate) use self::count::{RowCounts, count_rows};
pub(crate) use self::diff::{Diff, Difference};
pub(crate) use self::documents::{Documents, document_bytes, documents_in, ids_at_once};
pub(crate) use self::estimate::estimate;
pub use self::estimate::{Estimate, StoreCost};
pub(crate) use self::fetch::stored_documents;
#[cfg(test)]
pub(crate) use self::joined_index::joined_index;
pub(crate) use self::matching::matching_ids;
pub(crate) use self::sum::row_sum;

/// The execution of one query request.
pub(crate) struct QueryRunner<'a> {
    pub(crate) request: &'a QueryRequest,
    pub(crate) report: ReportDue,
}

/// The result of a speculative query: valid only if its view proves current.
type SpeculativeResult = Result<QueryResponse>;

impl QueryRunner<'_> {
    /// Runs all subqueries on one state, at the requested consistency. `opened` is the view of a namespace that this request
    /// opened, which satisfies any consistency. Cancel safe.
    ///
    /// If a segment is replaced and deleted during the read, the query restarts on a newer view. Errors: `Corrupted`, naming the
    /// object and segment, if an object that the newest state references is missing or corrupt and the query does not allow
    /// degraded results; `NotFound` if the namespace was dropped.
    pub(crate) async fn run(
        &self,
        namespace: &Arc<Namespace>,
        opened: Option<FreshView<SpeculativeResult>>,
    ) -> Result<QueryResponse> {
        let Self { request, report } = *self;
        let FreshView {
            mut view,
            mut early,
        } = match (opened, namespace.shared.bucket.kind()) {
            (Some(opened), _) => opened,
            (None, StoreKind::Http) => Box::pin(self.run_while_proving(namespace)).await?,
            // These stores respond too quickly for speculation to pay off.
            (None, StoreKind::Local | StoreKind::Memory) => FreshView {
                view: namespace.view_at(request.consistency).await?,
                early: None,
            },
        };
        namespace.touch();
        view.note_read();
        report(namespace, DueOnRead::Upkeep(&view));
        if request.since.is_some() {
            let changes = self.run_since(namespace, view).boxed().await;
            return changes.map_err(|error| changes::behind_retention(&namespace.name, error));
        }
        if let Some(as_of) = &request.as_of {
            view = namespace.view_of(as_of, view).boxed().await?;
        }
        let mut restarts = 0;
        // Segments that a degraded query skips. Each iteration restarts or skips one more.
        let mut left_out = BTreeSet::new();
        loop {
            let answer = match early.take() {
                Some(early) => early,
                None => {
                    self.run_view(namespace, &view, namespace.cutoffs(&view), &left_out)
                        .await
                }
            };
            let error = match answer {
                Err(error) => error,
                answer => return answer,
            };
            let damage = match is_missing(&error) {
                false => error,
                true => {
                    let text = error.message().to_owned();
                    let last = error.duplicate();
                    match Box::pin(namespace.diagnose_missing(error)).await? {
                        MissingObject::Lost(damage) => damage,
                        MissingObject::Replaced(newest) if request.as_of.is_some() => {
                            return Err(not_retained(&namespace.name, view.seq, newest.seq));
                        }
                        MissingObject::Replaced(_) if restarts == RESTARTS_MAX => return Err(last),
                        MissingObject::Replaced(newest) => {
                            restarts += 1;
                            view = newest;
                            tracing::info!(
                                namespace = %namespace.name,
                                error = text,
                                "object is missing, restarting query on a newer state"
                            );
                            continue;
                        }
                    }
                }
            };
            report(namespace, DueOnRead::Repair(&damage));
            if damage.kind() != ErrorKind::Corrupted || !request.allow_degraded {
                return Err(damage);
            }
            match segment_in(&damage, &view) {
                Some(segment) if left_out.insert(segment) => namespace.shared.note_damage(&damage),
                _ => return Err(damage),
            }
        }
    }

    /// Compares the results at `since` and at `as_of`, or else at `newest`.
    async fn run_since(
        &self,
        namespace: &Arc<Namespace>,
        newest: Arc<View>,
    ) -> Result<QueryResponse> {
        let (Some(since), Lifecycle::Live) = (&self.request.since, newest.state.life) else {
            return Err(not_found(&namespace.name));
        };
        let old = namespace.view_since(since, Arc::clone(&newest)).await?;
        let new = match &self.request.as_of {
            Some(as_of) => namespace.view_of(as_of, newest).await?,
            // Finding `old` may have refreshed the view.
            None => namespace.view(),
        };
        match changes::run(self, namespace, &old, &new).await {
            Err(error) => Err(namespace.past_error(error, old.seq).await),
            changes => changes,
        }
    }

    /// Runs the request on one view, skipping the segments in `left_out`, unless the result cache has its result.
    async fn run_view(
        &self,
        namespace: &Arc<Namespace>,
        view: &Arc<View>,
        cutoffs: Cutoffs,
        left_out: &BTreeSet<SegmentId>,
    ) -> Result<QueryResponse> {
        let shared = &namespace.shared;
        if view.state.life != Lifecycle::Live {
            return Err(not_found(&namespace.name));
        }
        let key = shared
            .results
            .key(namespace.id(), self.request)
            .filter(|_| left_out.is_empty());
        if let Some(response) = key
            .as_ref()
            .and_then(|key| shared.results.get(key, self.request, view, cutoffs))
        {
            if response.next.is_some() {
                namespace.keep_past(view);
            }
            return Ok(response);
        }
        let began_ms = shared.clock.monotonic_ms();
        let planning = Span::child("plan");
        let schema = policy::schema_of(self.request, &view.schema);
        let bound = subquery::bind_all(self.request, &schema)?;
        if !self.request.explain {
            subquery::permit(&bound, view)?;
        }
        drop(planning);
        let visibility = match left_out.is_empty() {
            true => namespace.visibility(view, cutoffs).await?,
            false => {
                let live = Box::pin(namespace.live_rows_without(view, left_out)).await?;
                Box::pin(namespace.hide(view, live, cutoffs)).await?
            }
        };
        let degraded = degraded(view, left_out);
        let n_left_out = degraded
            .as_ref()
            .map_or(0, |lost| lost.segments.len() as u64);
        let period = visibility.period;
        let mut source = Source::new(view, visibility, shared)
            .with_plan(self.request.plan)
            .with_target_recall(self.request.target_recall)
            .with_explanations(self.request.explain_rows);
        if let Some(row_policy) = &self.request.policy {
            source = Box::pin(policy::restrict(source, row_policy, schema)).await?;
        }
        let SubqueryOutput {
            found: (found, reports),
            next,
            stats,
        } = match self.request.explain {
            true => {
                let plan =
                    Box::pin(explain_plan::of(&source, view.seq, self.request, &bound)).await?;
                SubqueryOutput {
                    found: (vec![plan], Vec::new()),
                    next: None,
                    stats: ScanStats::default(),
                }
            }
            false => execute::run(namespace, &source, self.request, bound).await?,
        };
        let next = next.map(|place| {
            namespace.keep_past(view);
            Cursor {
                namespace: namespace.id(),
                seq: view.seq,
                place,
            }
        });
        let elapsed_ms = shared.clock.monotonic_ms().saturating_sub(began_ms);
        if note_unread(namespace, &source, self.report) {
            shared.metrics.damage.unindexed_queries_total.inc();
        }
        spawn_warmup(namespace, &source);
        if degraded.is_some() {
            shared.metrics.damage.degraded_queries_total.inc();
        }
        let n_left_out = n_left_out * self.request.asks.len() as u64;
        let coverage = Coverage {
            as_of_seq: view.seq,
            rows_total: source.live_rows(),
            unindexed_rows: source.tail.live_rows,
            bytes_total: source.live_bytes(),
            segments_searched: stats.segments_searched,
            // Skipped segments are reported separately.
            segments_pruned: stats.segments_pruned.saturating_sub(n_left_out),
            execution_us: elapsed_ms * 1_000,
            // Costs are filled in when the request completes.
            ..Coverage::default()
        };
        let response = QueryResponse {
            found,
            reports,
            coverage,
            degraded,
            next,
            nesting: source.schema.nesting.clone(),
            metric: view.schema.metric,
            next_since: None,
        };
        if let Some(key) = key {
            shared
                .results
                .put(key, self.request, view, period, &response);
        }
        Ok(response)
    }

    /// Gets a sufficiently fresh view while speculatively querying the cached one. The result is kept if the views are the same.
    async fn run_while_proving(
        &self,
        namespace: &Arc<Namespace>,
    ) -> Result<FreshView<SpeculativeResult>> {
        let guess = namespace.view();
        let is_guess = |view: &Arc<View>| view.seq == guess.seq;
        let early = self.speculate(namespace, &guess);
        let (view, early) =
            while_proving(namespace.view_at(self.request.consistency), is_guess, early).await?;
        Ok(FreshView {
            view,
            early: early.flatten(),
        })
    }
}

impl Speculation<SpeculativeResult> for QueryRunner<'_> {
    /// Runs the request on an unverified view; `None` for requests that read the past.
    fn speculate<'a>(
        &'a self,
        namespace: &'a Arc<Namespace>,
        guess: &'a Arc<View>,
    ) -> BoxFuture<'a, Option<SpeculativeResult>> {
        async move {
            match (&self.request.as_of, &self.request.since) {
                (None, None) => Some(
                    self.run_view(namespace, guess, namespace.cutoffs(guess), &BTreeSet::new())
                        .await,
                ),
                _ => None,
            }
        }
        .boxed()
    }
}

/// Reports the indexes that a read found unreadable as due for repair. Returns whether there were any.
fn note_unread(namespace: &Arc<Namespace>, source: &Source, report: ReportDue) -> bool {
    let unread = source.unread.take();
    for error in &unread {
        namespace.shared.note_damage(error);
        report(namespace, DueOnRead::Repair(error));
    }
    !unread.is_empty()
}
