//! The read path: get a sufficiently fresh view, bind the query, scan, fetch the winners.
//!
//! Owns: searching the tail and segments together, and the coverage a response reports. Must not know: HTTP, how commits work.
//! Read `QueryRunner` first, then `view.rs`, `bind.rs`, `execute.rs`, `subquery.rs`, `search.rs`, `merge.rs`, `fetch.rs`. All of them read a
//! `source/`. `scan/` filters and sorts, `vector/` finds the nearest rows, `text/` loads posting lists, `aggregate/` counts and sums.
//! `matching.rs` serves writes by filter, `changes/` differences between states, `explain/` plans and explanations, `estimate/`
//! predicted costs, `recall/` recall measurement, `shards/` queries on several servers, `union.rs` those over several namespaces,
//! `ranking/` the steps after a search, `warmup.rs` loads hot vectors into memory, and `whole_files.rs` hot files into the cache.
//!
//! Rare branches are boxed: a future is as large as its largest branch, and every query moves it several times.

mod aggregate;
mod bind;
mod by_id;
mod changes;
mod estimate;
mod execute;
mod explain;
mod fetch;
mod idf;
mod index_fallback;
mod matching;
mod merge;
mod output;
mod precheck;
mod ranking;
mod read_view;
mod recall;
mod scan;
mod search;
mod search_box;
mod shards;
mod source;
mod subquery;
#[cfg(test)]
mod tests;
mod text;
pub(crate) mod union;
mod vector;
mod view;
mod warmup;
mod whole_files;

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;

use self::changes::revoked::without_revoked;
use self::changes::since;
use self::view::run_view;
use self::whole_files::spawn_due_fetches;
use crate::error::{ErrorKind, Result};
use crate::lsm::state::Lifecycle;
use crate::namespace::{
    DueOnRead, FreshView, MissingObject, Namespace, Prefetch, RESTARTS_MAX, ReportDue, Speculation,
    View, is_missing, not_found, not_retained, segment_in, while_proving,
};
use crate::query::reply::QueryResponse;
use crate::query::request::{Consistency, QueryRequest};
use crate::store::StoreKind;
use crate::types::NamespaceSchema;

pub(crate) use self::aggregate::checksum::row_sum;
pub(crate) use self::aggregate::count::{RowCounts, count_rows};
pub(crate) use self::by_id::stored_documents;
pub(crate) use self::changes::diff::{Diff, Difference};
pub(crate) use self::changes::documents::{Documents, document_bytes, documents_in, ids_at_once};
pub(crate) use self::estimate::{Basis, estimate};
pub use self::estimate::{Estimate, StoreCost};
pub(crate) use self::matching::{count_matching, matching_ids};
pub(crate) use self::precheck::{QueryViews, model_switch_error};
pub use self::read_view::ReadView;
pub(crate) use self::scan::policy::visible_schema;
pub(crate) use self::shards::leaf::{answer_leaves, answer_rerank, answer_scan};

/// The execution of one query request.
pub(crate) struct QueryRunner<'a> {
    pub(crate) request: &'a QueryRequest,
    pub(crate) report: ReportDue,
}

/// The result of a speculative query: valid only if its view proves current.
type SpeculativeResult = Result<QueryResponse>;

impl QueryRunner<'_> {
    /// Runs all subqueries on one state, at the requested consistency. `opened_view` is the view of a namespace that this request
    /// opened, which is the newest. Cancel safe.
    ///
    /// If a segment is replaced and deleted during the read, the query restarts on a newer view. Errors: `Corrupted`, naming the
    /// object and segment, if an object that the newest state references is missing or corrupt and the query does not allow
    /// degraded results; `NotFound` if the namespace was dropped.
    pub(crate) async fn run(
        &self,
        namespace: &Arc<Namespace>,
        opened_view: Option<FreshView<SpeculativeResult>>,
    ) -> Result<QueryResponse> {
        let Self { request, report } = *self;
        let FreshView {
            mut view,
            mut early,
        } = match (opened_view, namespace.shared.bucket.kind()) {
            (Some(opened_view), _) => opened_view,
            (None, StoreKind::Http) => Box::pin(self.run_while_proving(namespace)).await?,
            // These stores respond too quickly for speculation to pay off.
            (None, StoreKind::Local | StoreKind::Memory) => FreshView {
                view: namespace.view_at(request.consistency).await?,
                early: None,
            },
        };
        if let Consistency::PostgresLsn(lsn) = request.consistency {
            lsn.check_applied(&view.state.positions)?;
        }
        namespace.touch();
        view.note_read();
        report(namespace, DueOnRead::Upkeep(&view));
        if request.since.is_some() {
            let changes = self.run_since(namespace, view).boxed().await;
            return changes.map_err(|error| since::reword_retention_error(&namespace.name, error));
        }
        let mut narrowed_request = None;
        if let Some(as_of) = &request.as_of {
            view = namespace.view_of(as_of, view).await?;
            narrowed_request = match without_revoked(request, namespace, &view, report).await {
                Ok(narrowed_request) => narrowed_request,
                Err(error) => return Err(namespace.explain_past_read(error, view.seq).await),
            };
        }
        let mut restarts = 0;
        // Segments that a degraded query skips. Each iteration restarts or skips one more.
        let mut skipped_segments = BTreeSet::new();
        loop {
            let result = match early.take() {
                Some(early) => early,
                None => {
                    let cutoffs = namespace.cutoffs(&view);
                    let request = narrowed_request.as_deref().unwrap_or(request);
                    run_view(
                        request,
                        report,
                        namespace,
                        &view,
                        cutoffs,
                        &skipped_segments,
                    )
                    .await
                }
            };
            let error = match result {
                Err(error) => error,
                Ok(response) => {
                    spawn_due_fetches(namespace, &view);
                    return Ok(response);
                }
            };
            let damage = if is_missing(&error) {
                let message = error.message().to_owned();
                let last_error = error.duplicate();
                match namespace.diagnose_missing(error).await? {
                    MissingObject::Lost(damage) => damage,
                    MissingObject::Replaced(newest_view) if request.as_of.is_some() => {
                        return Err(not_retained(&namespace.name, view.seq, newest_view.seq));
                    }
                    MissingObject::Replaced(_) if restarts == RESTARTS_MAX => {
                        return Err(last_error);
                    }
                    MissingObject::Replaced(newest_view) => {
                        restarts += 1;
                        view = newest_view;
                        tracing::info!(
                            namespace = %namespace.name,
                            error = message,
                            "object is missing, restarting query on a newer state"
                        );
                        continue;
                    }
                }
            } else {
                error
            };
            report(namespace, DueOnRead::Repair(&damage));
            if damage.kind() != ErrorKind::Corrupted || !request.allow_degraded {
                return Err(damage);
            }
            match segment_in(&damage, &view) {
                Some(segment) if skipped_segments.insert(segment) => {
                    namespace.shared.report_damage(&damage)
                }
                _ => return Err(damage),
            }
        }
    }

    /// Compares the results at `since` and at `as_of`, or else at `newest_view`.
    async fn run_since(
        &self,
        namespace: &Arc<Namespace>,
        newest_view: Arc<View>,
    ) -> Result<QueryResponse> {
        let (Some(since), Lifecycle::Live) = (&self.request.since, newest_view.state.life) else {
            return Err(not_found(&namespace.name));
        };
        let old = namespace
            .view_since(since, Arc::clone(&newest_view))
            .await?;
        let new = match &self.request.as_of {
            Some(as_of) => namespace.view_of(as_of, newest_view).await?,
            // Finding `old` may have refreshed the view.
            None => namespace.view(),
        };
        match since::run(self.request, self.report, namespace, &old, &new).await {
            Err(error) => Err(namespace.explain_past_read(error, old.seq).await),
            Ok(changes) => {
                spawn_due_fetches(namespace, &new);
                Ok(changes)
            }
        }
    }

    /// Gets a sufficiently fresh view while speculatively querying the cached one. The result is kept if the views are the same.
    async fn run_while_proving(
        &self,
        namespace: &Arc<Namespace>,
    ) -> Result<FreshView<SpeculativeResult>> {
        let guess = namespace.view();
        let is_guess = |view: &Arc<View>| view.seq == guess.seq;
        let speculative_run = self.speculate(namespace, &guess);
        let (view, speculative_run) = while_proving(
            namespace.view_at(self.request.consistency),
            is_guess,
            speculative_run,
        )
        .await?;
        Ok(FreshView {
            view,
            early: speculative_run.flatten(),
        })
    }
}

impl Speculation<SpeculativeResult> for QueryRunner<'_> {
    fn prefetch(&self, schema: &NamespaceSchema) -> Prefetch {
        Prefetch::for_request(self.request, schema)
    }

    /// Runs the request on an unverified view; `None` for requests that read the past.
    fn speculate<'a>(
        &'a self,
        namespace: &'a Arc<Namespace>,
        guess: &'a Arc<View>,
    ) -> BoxFuture<'a, Option<SpeculativeResult>> {
        async move {
            match (&self.request.as_of, &self.request.since) {
                (None, None) => Some(
                    run_view(
                        self.request,
                        self.report,
                        namespace,
                        guess,
                        namespace.cutoffs(guess),
                        &BTreeSet::new(),
                    )
                    .await,
                ),
                _ => None,
            }
        }
        .boxed()
    }
}
