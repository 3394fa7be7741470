//! The read path: get a sufficiently fresh view, bind the query, scan, fetch the winners.
//!
//! Owns: searching the tail and segments together, and the coverage a response reports. Must not know: HTTP, how commits work.
//! Read `ask` below first, then `scan.rs`, `tail.rs`, `segment.rs`, `merge.rs`, `fetch.rs`. `text.rs` and `by_text.rs` handle
//! text scores, `totals.rs` aggregates, `matching.rs` writes by filter, `lost.rs` unreadable objects, `explain_plan.rs` plan
//! descriptions, `recall.rs` recall measurement, `past.rs` historical states.
//!
//! Rare branches are boxed: a future is as large as its largest branch, and every query moves it several times.

mod by_text;
mod choose;
mod exact;
mod explain_plan;
mod explain_rows;
mod fetch;
mod floor;
mod joined;
mod joining;
mod lost;
mod matching;
mod merge;
mod near;
mod partial;
mod past;
mod probe;
mod question;
mod recall;
mod sample;
mod scan;
mod segment;
mod source;
mod sum;
mod tail;
#[cfg(test)]
mod tests;
mod text;
mod totals;
mod unread;
mod warmup;

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use futures::stream::{self, StreamExt, TryStreamExt};

use super::ahead::while_proving;
use super::handle::{Namespace, View};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::lsm::SegmentId;
use crate::lsm::state::Lifecycle;
use crate::query;
use crate::query::cursor::Cursor;
use crate::query::reply::{Coverage, QueryResponse, SubqueryResult};
use crate::query::request::{Consistency, QueryRequest};
use crate::store::StoreKind;
use crate::telemetry::Span;

pub(in crate::namespace) use floor::RecallFloor;
#[cfg(test)]
pub(in crate::namespace) use joined::joined_index;
pub(in crate::namespace) use lost::{
    MissingObject, RESTARTS_MAX, classify_missing, is_missing, of_segment, segment_in,
};
pub(in crate::namespace) use past::PastViews;
pub(crate) use probe::Probe;
use question::BoundSubquery;
pub(in crate::namespace) use sample::RecallSample;
use scan::{ScanStats, SubqueryOutput};
use source::Source;

/// Subqueries of a request that run concurrently. Bounds memory, as each scans segments.
const QUESTIONS_AT_ONCE: usize = 2;

/// A result, or notice that the namespace was dropped while its handle was open.
#[derive(Debug)]
pub(crate) enum Answer<T> {
    Is(T),
    Dropped,
}

/// An attempt at a request, with the segments it skips.
#[derive(Clone, Copy)]
struct QueryAttempt<'a> {
    request: &'a QueryRequest,
    left_out: &'a BTreeSet<SegmentId>,
}

/// The result of a speculative query: valid only if its view proves current.
pub(crate) type SpeculativeResult = Result<Answer<QueryResponse>>;

impl Namespace {
    /// Runs all subqueries of a request on one state, at the requested consistency. Errors and cancel safety: as `ask_of`.
    pub(crate) async fn ask(
        self: &Arc<Self>,
        request: &QueryRequest,
    ) -> Result<Answer<QueryResponse>> {
        let (view, early) = match self.shared.bucket.kind() {
            StoreKind::Http => Box::pin(self.ask_while_proving(request)).await?,
            // These stores respond too quickly for speculation to pay off.
            StoreKind::Local | StoreKind::Memory => {
                (self.view_at(request.consistency).await?, None)
            }
        };
        self.ask_of(request, view, early).await
    }

    /// Gets a sufficiently fresh view while speculatively querying the cached one. The result is kept if the views are the same.
    async fn ask_while_proving(
        self: &Arc<Self>,
        request: &QueryRequest,
    ) -> Result<(Arc<View>, Option<SpeculativeResult>)> {
        let guess = self.view();
        let is_guess = |view: &Arc<View>| view.seq == guess.seq;
        let early = pin!(self.ask_early(request, &guess));
        let (view, early) =
            while_proving(self.view_at(request.consistency), is_guess, early).await?;
        Ok((view, early.flatten()))
    }

    /// Runs a request speculatively on an unverified view; `None` for `as_of` requests.
    pub(crate) async fn ask_early(
        self: &Arc<Self>,
        request: &QueryRequest,
        guess: &Arc<View>,
    ) -> Option<SpeculativeResult> {
        let left_out = &BTreeSet::new();
        match request.as_of {
            None => Some(
                self.ask_view(QueryAttempt { request, left_out }, guess)
                    .await,
            ),
            Some(_) => None,
        }
    }

    /// Runs all subqueries of a request on a sufficiently fresh view. `early` is that view's speculative result. Cancel safe.
    ///
    /// If a segment is replaced and deleted during the read, the query restarts on a newer view. Errors: `Corrupted`, naming the
    /// object and segment, if an object that the newest state references is missing or corrupt and the query does not allow
    /// degraded results.
    pub(crate) async fn ask_of(
        self: &Arc<Self>,
        request: &QueryRequest,
        mut view: Arc<View>,
        mut early: Option<SpeculativeResult>,
    ) -> Result<Answer<QueryResponse>> {
        self.touch();
        self.consider_index_build(&view);
        view.note_read();
        self.consider_compaction_later(&view);
        if let Some(as_of) = request.as_of {
            view = Box::pin(self.view_as_of(as_of, view)).await?;
        }
        let mut restarts = 0;
        // Segments that a degraded query skips. Each iteration restarts or skips one more.
        let mut left_out = BTreeSet::new();
        loop {
            let asked = QueryAttempt {
                request,
                left_out: &left_out,
            };
            let answer = match early.take() {
                Some(early) => early,
                None => self.ask_view(asked, &view).await,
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
                    match Box::pin(self.gone(error)).await? {
                        MissingObject::Lost(damage) => damage,
                        MissingObject::Replaced(newest) if request.as_of.is_some() => {
                            return Err(past::not_retained(&self.name, view.seq, newest.seq));
                        }
                        MissingObject::Replaced(_) if restarts == RESTARTS_MAX => return Err(last),
                        MissingObject::Replaced(newest) => {
                            restarts += 1;
                            view = newest;
                            tracing::info!(
                                namespace = %self.name,
                                error = text,
                                "object is missing, restarting query on a newer state"
                            );
                            continue;
                        }
                    }
                }
            };
            self.consider_repair(&damage);
            if damage.kind() != ErrorKind::Corrupted || !request.allow_degraded {
                return Err(damage);
            }
            match lost::segment_in(&damage, &view) {
                Some(segment) if left_out.insert(segment) => self.shared.note_damage(&damage),
                _ => return Err(damage),
            }
        }
    }

    /// Runs a request on one view.
    async fn ask_view(
        self: &Arc<Self>,
        asked: QueryAttempt<'_>,
        view: &Arc<View>,
    ) -> Result<Answer<QueryResponse>> {
        if view.state.life != Lifecycle::Live {
            return Ok(Answer::Dropped);
        }
        let began_ms = self.shared.clock.monotonic_ms();
        let planning = Span::child("plan");
        let bound = question::bind_all(asked.request, &view.schema)?;
        if !asked.request.explain {
            question::permit(&bound, view)?;
        }
        drop(planning);
        let live = match asked.left_out.is_empty() {
            true => self.live_rows(view).await?,
            false => Box::pin(self.live_rows_without(view, asked.left_out)).await?,
        };
        let degraded = lost::degraded(view, asked.left_out);
        let n_left_out = degraded
            .as_ref()
            .map_or(0, |lost| lost.segments.len() as u64);
        let source = Source::of(view, live, &self.shared)
            .with_plan(asked.request.plan)
            .with_target_recall(asked.request.target_recall)
            .with_explanations(asked.request.explain_rows);
        let SubqueryOutput { found, next, stats } = match asked.request.explain {
            true => SubqueryOutput {
                found: vec![
                    Box::pin(explain_plan::of(&source, view.seq, asked.request, &bound)).await?,
                ],
                next: None,
                stats: ScanStats::default(),
            },
            false => self.answer_all(&source, asked.request, bound).await?,
        };
        let next = next.map(|place| {
            self.keep_past(view);
            Cursor {
                namespace: self.id(),
                seq: view.seq,
                place,
            }
        });
        let elapsed_ms = self.shared.clock.monotonic_ms().saturating_sub(began_ms);
        if self.note_unread(&source) {
            self.shared.metrics.damage.unindexed_queries_total.inc();
        }
        self.spawn_warmup(&source);
        if degraded.is_some() {
            self.shared.metrics.damage.degraded_queries_total.inc();
        }
        let n_left_out = n_left_out * asked.request.asks.len() as u64;
        let coverage = Coverage {
            as_of_seq: view.seq,
            rows_total: source.live_rows(),
            unindexed_rows: view.tail.live_rows,
            bytes_total: source.live_bytes(),
            segments_searched: stats.segments_searched,
            // Skipped segments are reported separately.
            segments_pruned: stats.segments_pruned.saturating_sub(n_left_out),
            execution_us: elapsed_ms * 1_000,
            // Costs are filled in when the request completes.
            ..Coverage::default()
        };
        Ok(Answer::Is(QueryResponse {
            found,
            coverage,
            degraded,
            next,
        }))
    }

    /// Reports the indexes that a read found unreadable and schedules their repair. Returns whether there were any.
    fn note_unread(self: &Arc<Self>, source: &Source) -> bool {
        let unread = source.unread.take();
        for error in &unread {
            self.shared.note_damage(error);
            self.consider_repair(error);
        }
        !unread.is_empty()
    }

    /// Runs the subqueries of a request with bounded concurrency.
    async fn answer_all(
        &self,
        source: &Source,
        request: &QueryRequest,
        bound: Vec<BoundSubquery>,
    ) -> Result<SubqueryOutput<Vec<SubqueryResult>>> {
        let answers: Vec<SubqueryOutput<SubqueryResult>> =
            match <[BoundSubquery; 1]>::try_from(bound) {
                Ok([only]) => vec![self.answer(source, only).await?],
                Err(several) => {
                    let answers: Vec<_> = several
                        .into_iter()
                        .map(|bound| self.answer(source, bound))
                        .collect();
                    stream::iter(answers)
                        .buffered(QUESTIONS_AT_ONCE)
                        .try_collect()
                        .await?
                }
            };
        let mut stats = ScanStats::default();
        let mut found = Vec::with_capacity(answers.len());
        let mut next = None;
        for (at, mut one) in answers.into_iter().enumerate() {
            if request.explain_rows {
                Box::pin(explain_rows::complete(
                    source,
                    at,
                    &request.asks[at],
                    &mut one.found,
                ))
                .await?;
            }
            found.push(one.found);
            stats.add(one.stats);
            // At most one cursor: only single-query requests are paginated.
            next = next.or(one.next);
        }
        if let Some(fuse) = request.fuse.clone() {
            let lists = found.into_iter().map(SubqueryResult::into_rows).collect();
            let rows = source.compute.run(move || query::fuse::fuse(lists, &fuse));
            found = vec![SubqueryResult::Rows(rows.await?)];
        }
        Ok(SubqueryOutput { found, next, stats })
    }

    /// Runs one subquery.
    async fn answer(
        &self,
        source: &Source,
        bound: BoundSubquery,
    ) -> Result<SubqueryOutput<SubqueryResult>> {
        let (span, began_us) = (Span::child("search"), self.shared.clock.monotonic_us());
        let kind = bound.kind();
        let answered = match bound {
            BoundSubquery::Rows(query) => {
                let answered = span.scope(pin!(scan::run(source, &query))).await?;
                if answered.stats.by_codes {
                    self.sample_recall(source, &query, &answered.found);
                }
                answered.map(SubqueryResult::Rows)
            }
            BoundSubquery::Totals(plan) => span.scope(Box::pin(totals::run(source, &plan))).await?,
            BoundSubquery::Recall(asked) => {
                span.scope(Box::pin(recall::run(source, &asked))).await?
            }
        };
        span.text("elacsym.kind", kind)
            .number("elacsym.segments", answered.stats.segments_searched);
        let seconds = self.shared.clock.seconds_since(began_us);
        let metrics = &self.shared.metrics.query;
        metrics.observe(kind, seconds, answered.stats.scanned_rows);
        Ok(answered)
    }

    /// Returns a view that satisfies `consistency`.
    pub(crate) async fn view_at(self: &Arc<Self>, consistency: Consistency) -> Result<Arc<View>> {
        match consistency {
            Consistency::Strong => self.current_view().await,
            Consistency::Eventual {
                max_staleness_seconds,
            } => {
                let allowed_ms = max_staleness_seconds.saturating_mul(1_000);
                if self.staleness_ms() <= allowed_ms {
                    return Ok(self.view());
                }
                self.current_view().await
            }
            Consistency::Session { min_seq } => {
                let view = self.view();
                if view.seq >= min_seq {
                    return Ok(view);
                }
                let view = self.current_view().await?;
                if view.seq >= min_seq {
                    return Ok(view);
                }
                Err(Error::new(
                    ErrorKind::InvalidRequest,
                    Code::MinSeqNotReached,
                    format!(
                        "`min_seq` lies in the future: expected at most {}, found {min_seq}",
                        view.seq
                    ),
                ))
            }
        }
    }
}
