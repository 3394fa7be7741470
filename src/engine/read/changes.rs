//! Queries with `since`: the difference between the results at two states.
//!
//! The earlier state is read at the time of its own last entry. A document that expires later is thus reported until a commit
//! follows its expiry, and never missed.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::FutureExt;

use super::QueryRunner;
use super::diff::Diff;
use super::documents::{Documents, ids_at_once};
use super::policy;
use crate::error::{Error, ErrorKind, Result};
use crate::namespace::{Namespace, View};
use crate::query::cursor::{Cursor, id_of_place, place_of_id};
use crate::query::reply::{Change, ComputedValue, QueryResponse, Row, SubqueryResult};
use crate::query::request::{AsOf, Include, Paging, Query, QueryRequest, RankBy, Subquery};
use crate::rows::raw;
use crate::types::DocId;
use crate::types::filter::Filter;
use crate::types::system::Cutoffs;

/// The two states of a request.
struct Comparison<'a> {
    runner: &'a QueryRunner<'a>,
    namespace: &'a Arc<Namespace>,
    old: Documents,
    new: Documents,
}

/// Runs a request on `new`, and keeps the rows that differ from its result on `old`. Errors: as `QueryRunner::run`. Cancel safe.
pub(super) async fn run(
    runner: &QueryRunner<'_>,
    namespace: &Arc<Namespace>,
    old: &Arc<View>,
    new: &Arc<View>,
) -> Result<QueryResponse> {
    check(runner.request, old, new)?;
    let then = Cutoffs::at(
        &old.schema,
        old.state.written_at.min(namespace.shared.clock.now()),
    );
    // A change to hidden attributes alone is no change.
    let side = async |view: &Arc<View>, cutoffs| {
        let documents = Documents::visible(namespace, Arc::clone(view), cutoffs).await?;
        Ok::<_, Error>(documents.with_schema(&policy::schema_of(runner.request, &view.schema)))
    };
    let comparison = Comparison {
        runner,
        namespace,
        old: side(old, then).await?,
        new: side(new, namespace.cutoffs(new)).await?,
    };
    let mut response = match runner.request.feed() {
        Some(query) => comparison.feed(query).await?,
        None => comparison.ranked().await?,
    };
    let resume = AsOf {
        seq: new.seq,
        namespace: Some(namespace.id()),
    };
    response.next_since = response.next.is_none().then_some(resume);
    response.coverage.is_cached = false;
    // The next request begins here.
    namespace.keep_past(new);
    Ok(response)
}

fn check(request: &QueryRequest, old: &View, new: &View) -> Result<()> {
    let refuse = |why: &str| Err(Error::invalid(format!("`since` {why}")));
    if old.seq > new.seq {
        return refuse(&format!(
            "lies after the state that is read: expected at most {}, found {}",
            new.seq, old.seq
        ));
    }
    if request.explain || request.allow_degraded {
        return refuse("cannot be combined with `allow_degraded` or a query plan");
    }
    if request
        .asks
        .iter()
        .any(|ask| !matches!(ask.base(), Subquery::Rows(_)))
    {
        return refuse("needs a query for rows, not aggregates");
    }
    match request.feed() {
        Some(query) if query.offset > 0 || query.per.is_some() => {
            refuse("without `rank_by` pages by `cursor`: remove `offset` and `limit.per`")
        }
        None if request.asks.iter().any(|ask| ask.paging().is_on()) => {
            refuse("takes a `cursor` only without `rank_by` and `search`")
        }
        _ => Ok(()),
    }
}

impl Comparison<'_> {
    async fn run_on(&self, side: &Documents, request: &QueryRequest) -> Result<QueryResponse> {
        let runner = QueryRunner {
            request,
            ..*self.runner
        };
        runner
            .run_view(self.namespace, &side.view, side.cutoffs, &BTreeSet::new())
            .boxed()
            .await
    }

    /// The ids in each result on the earlier state.
    async fn old_ids(&self, mut request: QueryRequest) -> Result<Vec<Vec<DocId>>> {
        request.asks.iter_mut().for_each(only_ids);
        match self.run_on(&self.old, &request).await {
            Ok(response) => Ok(response
                .found
                .into_iter()
                .map(|found| found.into_rows().into_iter().map(|row| row.id).collect())
                .collect()),
            // The query is valid on the later state, so it names something that did not exist yet, and matched nothing.
            Err(error) if error.kind() == ErrorKind::InvalidRequest => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// Compares ranked results. Rows that left follow the others.
    async fn ranked(&self) -> Result<QueryResponse> {
        let request = QueryRequest {
            since: None,
            as_of: None,
            ..self.runner.request.clone()
        };
        let mut response = self.run_on(&self.new, &request).await?;
        let mut earlier = self.old_ids(request).await?.into_iter();
        for found in &mut response.found {
            let (SubqueryResult::Rows(rows), earlier) = (found, earlier.next().unwrap_or_default())
            else {
                continue;
            };
            let (was, is): (BTreeSet<DocId>, BTreeSet<DocId>) = (
                earlier.iter().cloned().collect(),
                rows.iter().map(|row| row.id.clone()).collect(),
            );
            let unchanged = self
                .unchanged(&was.intersection(&is).cloned().collect::<Vec<_>>())
                .await?;
            rows.retain(|row| !unchanged.contains(&row.id));
            rows.iter_mut()
                .for_each(|row| mark(row, was.contains(&row.id)));
            rows.extend(earlier.into_iter().filter(|id| !is.contains(id)).map(left));
        }
        Ok(response)
    }

    async fn unchanged(&self, ids: &[DocId]) -> Result<BTreeSet<DocId>> {
        let mut unchanged = BTreeSet::new();
        for ids in ids.chunks(ids_at_once(&self.new.view)) {
            let (old, new) = (self.old.get(ids).await?, self.new.get(ids).await?);
            for ((id, mut old), new) in ids.iter().zip(old).zip(new) {
                if let Some(old) = &mut old {
                    old.retain(|name, _| self.new.view.schema.get(name).is_some());
                }
                unchanged.extend((old == new).then(|| id.clone()));
            }
        }
        Ok(unchanged)
    }

    /// Returns a page of all changes that pass the filter before or after, in id order.
    async fn feed(&self, query: &Query) -> Result<QueryResponse> {
        let after = match &query.paging {
            Paging::After(place) => Some(id_of_place(place)?),
            Paging::Off | Paging::First => None,
        };
        // Validates the query even if nothing has changed.
        let mut response = self.run_on(&self.new, &self.among(query, &[])).await?;
        let mut diff = Diff::new(self.old.clone(), self.new.clone(), after).await?;
        let mut rows = Vec::new();
        // One row more than the limit tells whether another page follows.
        while rows.len() <= query.limit
            && let Some(differences) = diff.next(query.limit + 1).await?
        {
            let (mut was, mut is) = (Vec::new(), Vec::new());
            for difference in differences {
                was.extend(difference.old.map(|_| difference.id.clone()));
                is.extend(difference.new.map(|_| difference.id));
            }
            if (query.filter.is_some() || self.runner.request.policy.is_some()) && !was.is_empty() {
                was = self.old_ids(self.among(query, &was)).await?.concat();
            }
            let mut was: BTreeSet<DocId> = was.into_iter().collect();
            let first = rows.len();
            if !is.is_empty() {
                let found = self.run_on(&self.new, &self.among(query, &is)).await?.found;
                rows.extend(found.into_iter().flat_map(SubqueryResult::into_rows));
            }
            rows[first..]
                .iter_mut()
                .for_each(|row| mark(row, was.remove(&row.id)));
            rows.extend(was.into_iter().map(left));
            rows[first..].sort_unstable_by(|a, b| a.id.cmp(&b.id));
        }
        if rows.len() > query.limit {
            rows.truncate(query.limit);
            response.next = rows.last().map(|last| Cursor {
                namespace: self.namespace.id(),
                seq: self.new.view.seq,
                place: place_of_id(&last.id),
            });
        }
        self.namespace
            .shared
            .metrics
            .history
            .changes_total
            .inc_by(rows.len() as u64);
        response.found = vec![SubqueryResult::Rows(rows)];
        Ok(response)
    }

    /// Restricts the query of a feed to some ids.
    fn among(&self, query: &Query, ids: &[DocId]) -> QueryRequest {
        let of_ids = Filter::In {
            attribute: "id".to_owned(),
            values: ids.iter().map(raw::of_id).collect(),
            negated: false,
        };
        let query = Query {
            filter: Some(Filter::And(
                [of_ids].into_iter().chain(query.filter.clone()).collect(),
            )),
            include: query.include.clone(),
            compute: query.compute.clone(),
            ..Query::new(RankBy::Id, ids.len().max(1))
        };
        QueryRequest {
            policy: self.runner.request.policy.clone(),
            ..query.into()
        }
    }
}

fn only_ids(ask: &mut Subquery) {
    match ask {
        Subquery::Rows(query) => (query.include, query.compute) = (Include::Nothing, Vec::new()),
        Subquery::Search(search) => {
            search.facets = None;
            only_ids(&mut search.base);
        }
        Subquery::Totals(_) | Subquery::Recall(_) => {}
    }
}

fn mark(row: &mut Row, was_there: bool) {
    let change = if was_there {
        Change::Changed
    } else {
        Change::Added
    };
    row.computed
        .push((Change::FIELD.into(), ComputedValue::Change(change)));
}

fn left(id: DocId) -> Row {
    Row {
        id,
        dist: None,
        attributes: Vec::new(),
        computed: vec![(Change::FIELD.into(), ComputedValue::Change(Change::Left))],
        explained: Vec::new(),
    }
}
