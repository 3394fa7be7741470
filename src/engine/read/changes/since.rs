//! Queries with `since`: the difference between the results at two states.
//!
//! The rule: applying the rows to the earlier result gives the later one. The earlier state is read under its own schema, and at
//! the time of its own last entry. A document that expires later is thus reported until a commit follows its expiry, and never
//! missed.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::FutureExt;

use super::diff::{Diff, Difference};
use super::documents::{Documents, ids_at_once};
use super::evolution::{Evolution, complete_schema, selects_alike};
use super::revoked::{RowFilter, id_filter, policy_filter};
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::filter;
use crate::namespace::{Namespace, ReportDue, View};
use crate::query::cursor::{Cursor, id_of_place, place_of_id};
use crate::query::reply::{Change, ComputedValue, QueryResponse, Row, SubqueryResult};
use crate::query::request::{
    AsOf, Include, LimitPer, Paging, Query, QueryRequest, RankBy, Subquery,
};
use crate::read::bind::bind_off_loop;
use crate::read::scan::policy;
use crate::read::view::run_view;
use crate::types::filter::Filter;
use crate::types::system::Cutoffs;
use crate::types::{DocId, NamespaceName, Timestamp, WalSeq, limits};

/// The two states of a request.
struct Comparison<'a> {
    request: &'a QueryRequest,
    report: ReportDue,
    namespace: &'a Arc<Namespace>,
    old: Documents,
    new: Documents,
    /// The earlier view, under a schema to which the request binds; `None` if it shows the reader nothing.
    query_view: Option<Arc<View>>,
    evolution: Evolution,
    /// The time at which the later state is read.
    now: Timestamp,
}

/// Runs a request on `new`, and keeps the rows that differ from its result on `old`.
///
/// Errors: `Gone` if the request has no meaning on `old`; as `QueryRunner::run`. Cancel safe.
pub(in crate::read) async fn run(
    request: &QueryRequest,
    report: ReportDue,
    namespace: &Arc<Namespace>,
    old: &Arc<View>,
    new: &Arc<View>,
) -> Result<QueryResponse> {
    check_request(request, old, new)?;
    let plain_request = match request.feed() {
        Some(query) => restrict_to_ids(request, query, &[]),
        None => QueryRequest {
            since: None,
            as_of: None,
            ..request.clone()
        },
    };
    let visible_schema = |view: &View| policy::visible_schema(request, view);
    bind_off_loop(
        &plain_request,
        &visible_schema(new),
        &namespace.shared.compute,
    )
    .await?;
    let query_view = earlier_view(namespace, &only_ids(plain_request.clone()), old, new).await?;
    // The next request takes what had expired by the writer's clock for reported, even if this node's is behind.
    let now = namespace.shared.clock.now().max(new.state.written_at);
    let side = |view: &Arc<View>, time| {
        Documents::visible(namespace, Arc::clone(view), Cutoffs::at(&view.schema, time))
    };
    let comparison = Comparison {
        request,
        report,
        namespace,
        old: side(old, earliest_read(namespace, old)).await?,
        new: side(new, now).await?,
        query_view,
        evolution: Evolution::new(visible_schema(old), visible_schema(new)),
        now,
    };
    let mut response = match request.feed() {
        Some(query) => comparison.feed(query, &plain_request).await?,
        None => comparison.compare_ranked(plain_request).await?,
    };
    let resume = AsOf {
        seq: new.seq,
        namespace: Some(namespace.id()),
    };
    response.next_since = response.next.is_none().then_some(resume);
    response.coverage.is_cached = false;
    // The next request begins here.
    namespace.cache_past_view(new);
    Ok(response)
}

/// The earliest time at which a state may have been read.
fn earliest_read(namespace: &Namespace, view: &View) -> Timestamp {
    let newest_view = namespace.view();
    let mut snapshots = newest_view.state.snapshots.values();
    // A snapshot that was taken beside writes has the time of a later entry. Repeating an expiry is better than missing one.
    if snapshots.any(|snapshot| snapshot.seq == view.seq && snapshot.manifest != view.seq) {
        return Timestamp(0);
    }
    view.state.written_at
}

/// Rewords the error for a state that is no longer retained: to go on from the newest one would skip changes.
pub(in crate::read) fn reword_retention_error(name: &NamespaceName, error: Error) -> Error {
    let facts = error.facts();
    let is_behind = error.code() == Code::StateNotRetained
        && facts.iter().any(|fact| matches!(fact, Fact::NewestSeq(_)))
        && !facts
            .iter()
            .any(|fact| matches!(fact, Fact::Seq(WalSeq(0))));
    if !is_behind {
        return error;
    }
    let reworded_error = start_over_error(name, "a state to compare is no longer retained");
    facts.iter().cloned().fold(reworded_error, Error::with_fact)
}

pub(in crate::read) fn start_over_error(name: &NamespaceName, reason: &str) -> Error {
    let message = format!(
        "the changes of namespace `{name}` cannot be listed, as {reason}: clear the copy, and send `since` {{\"seq\": 0}}"
    );
    Error::new(ErrorKind::Gone, Code::StateNotRetained, message)
}

/// Chooses the view on which to find the earlier result. Attributes that did not exist yet count as missing values.
async fn earlier_view(
    namespace: &Namespace,
    request: &QueryRequest,
    old: &Arc<View>,
    new: &View,
) -> Result<Option<Arc<View>>> {
    let name = &namespace.name;
    // The policy never gets a completed schema, under which it could show documents that it hid.
    let hides_all =
        policy_filter(request).is_some_and(|filter| filter::bind(filter, &old.schema).is_err());
    let Some(id_kind) = old.schema.id_kind.filter(|_| !hides_all) else {
        return Ok(None);
    };
    if new.schema.id_kind.is_some_and(|kind| kind != id_kind) {
        return Err(start_over_error(
            name,
            "a restore changed the type of its ids",
        ));
    }
    let bind = |view: &View| {
        let schema = policy::visible_schema(request, view);
        async move {
            bind_off_loop(request, &schema, &namespace.shared.compute)
                .await
                .map(drop)
        }
    };
    if bind(old).await.is_ok() {
        return Ok(Some(Arc::clone(old)));
    }
    let completed_view = old.with_schema(Arc::new(complete_schema(&old.schema, &new.schema)));
    bind(&completed_view).await.map_err(|error| {
        let reason = format!(
            "the query does not fit the schema at `since` ({})",
            error.message()
        );
        start_over_error(name, &reason)
    })?;
    Ok(Some(Arc::new(completed_view)))
}

pub(in crate::read) fn check_request(request: &QueryRequest, old: &View, new: &View) -> Result<()> {
    let refuse = |reason: &str| Err(Error::invalid(format!("`since` {reason}")));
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
        .subqueries
        .iter()
        .any(|subquery| !matches!(subquery.base(), Subquery::Rows(_)))
    {
        return refuse("needs a query for rows, not aggregates");
    }
    match request.feed() {
        // The rows that leave a ranking would tell how the versions rank that the key may no longer read.
        None if policy_filter(request).is_some() => refuse(
            "with `rank_by` or `search` is not available to a key with a filter: remove them for a change feed, or repeat the query without `since`",
        ),
        Some(query) if query.offset > 0 || query.per.is_some() => {
            refuse("without `rank_by` pages by `cursor`: remove `offset` and `limit.per`")
        }
        None if request
            .subqueries
            .iter()
            .any(|subquery| subquery.paging().is_on()) =>
        {
            refuse("takes a `cursor` only without `rank_by` and `search`")
        }
        _ => Ok(()),
    }
}

impl Comparison<'_> {
    async fn run_on(
        &self,
        view: &Arc<View>,
        cutoffs: Cutoffs,
        request: &QueryRequest,
    ) -> Result<QueryResponse> {
        run_view(
            request,
            self.report,
            self.namespace,
            view,
            cutoffs,
            &BTreeSet::new(),
        )
        .boxed()
        .await
    }

    async fn run_on_new(&self, request: &QueryRequest) -> Result<QueryResponse> {
        self.run_on(&self.new.view, self.new.cutoffs, request).await
    }

    /// The ids in each result on the earlier state.
    async fn old_ids(&self, cutoffs: Cutoffs, request: &QueryRequest) -> Result<Vec<Vec<DocId>>> {
        let Some(view) = &self.query_view else {
            return Ok(Vec::new());
        };
        let ids =
            |result: SubqueryResult| result.into_rows().into_iter().map(|row| row.id).collect();
        let response = self.run_on(view, cutoffs, request).await?;
        Ok(response.found.into_iter().map(ids).collect())
    }

    /// Compares ranked results. Rows that left follow the others.
    async fn compare_ranked(&self, request: QueryRequest) -> Result<QueryResponse> {
        let mut response = self.run_on_new(&request).await?;
        let request = only_ids(request);
        // The earlier state may have been read at any time since its last entry, and each expiry lets another row move up.
        let first_ids = self.old_ids(self.old.cutoffs, &request).await?;
        let (mut last_ids, mut interim_ids) = (first_ids.clone(), Vec::new());
        let cutoffs = Cutoffs::at(&self.old.view.schema, self.now);
        let visibility = self.namespace.visibility(&self.old.view, cutoffs).await?;
        let n_expired = visibility.expired.saturating_sub(self.old.n_expired) as usize;
        if n_expired > 0 {
            last_ids = self.old_ids(cutoffs, &request).await?;
        }
        if last_ids != first_ids {
            let request = raise_limits(request, n_expired);
            interim_ids = self.old_ids(self.old.cutoffs, &request).await?;
        }
        for (subquery_index, result) in response.found.iter_mut().enumerate() {
            let SubqueryResult::Rows(rows) = result else {
                continue;
            };
            let [first_ids, interim_ids, last_ids] = [&first_ids, &interim_ids, &last_ids]
                .map(|id_lists| id_lists.get(subquery_index).map_or(&[][..], Vec::as_slice));
            let old_ids: BTreeSet<&DocId> = first_ids.iter().collect();
            let mut listed_ids: BTreeSet<DocId> = rows.iter().map(|row| row.id.clone()).collect();
            let mut retained_ids = last_ids.to_vec();
            retained_ids.retain(|id| old_ids.contains(id) && listed_ids.contains(id));
            retained_ids.sort_unstable();
            let unchanged_ids = self.unchanged_ids(&retained_ids).await?;
            rows.retain(|row| !unchanged_ids.contains(&row.id));
            rows.iter_mut()
                .for_each(|row| mark_change(row, old_ids.contains(&row.id)));
            let earlier_ids = first_ids.iter().chain(interim_ids).chain(last_ids).cloned();
            rows.extend(
                earlier_ids
                    .filter(|id| listed_ids.insert(id.clone()))
                    .map(left_row),
            );
        }
        Ok(response)
    }

    async fn unchanged_ids(&self, ids: &[DocId]) -> Result<BTreeSet<DocId>> {
        let mut unchanged_ids = BTreeSet::new();
        for ids in ids.chunks(ids_at_once(&self.new.view)) {
            let (old, new) = (self.old.get(ids).await?, self.new.get(ids).await?);
            for ((id, old), new) in ids.iter().zip(old).zip(new) {
                if let Some((old, new)) = old.zip(new)
                    && self.evolution.is_same_document(&old, &new)
                {
                    unchanged_ids.insert(id.clone());
                }
            }
        }
        Ok(unchanged_ids)
    }

    /// Whether a document that nobody wrote passes the filters at both states or at neither.
    fn selects_alike(&self, query: &Query) -> bool {
        let (old, new) = (&self.old.view, &self.new.view.schema);
        let query_view = self.query_view.as_ref().unwrap_or(old);
        selects_alike(query.filter.as_ref(), &query_view.schema, new)
            && selects_alike(policy_filter(self.request), &old.schema, new)
    }

    /// The rows of a feed for some documents, in id order.
    async fn feed_rows(
        &self,
        query: &Query,
        candidates: Vec<Difference>,
        selects_alike: bool,
    ) -> Result<Vec<Row>> {
        let request = self.request;
        let row_filter = RowFilter::of(request, self.namespace, self.report);
        let is_filtered = query.filter.is_some() || row_filter.is_some();
        let (mut old_ids, mut new_ids, mut unchanged_ids) =
            (Vec::new(), Vec::new(), BTreeSet::new());
        for Difference { id, old, new } in candidates {
            // A filtered reader gets every rewritten document, since an earlier page may have withheld the same values.
            if row_filter.is_none()
                && let (Some(old), Some(new)) = (&old, &new)
                && self.evolution.is_same_document(old, new)
            {
                // A hidden attribute or a schema change may still have moved it across a filter.
                if !is_filtered || (selects_alike && old == new) {
                    continue;
                }
                unchanged_ids.insert(id.clone());
            }
            old_ids.extend(old.map(|_| id.clone()));
            new_ids.extend(new.map(|_| id));
        }
        // These leave whatever the query's filter, which must tell nothing about their values.
        let mut revoked_ids = BTreeSet::new();
        if let Some(row_filter) = row_filter {
            let newest = row_filter.newest_documents().await?;
            // If the schema changed back, no write would bring the withheld documents.
            if !row_filter.selects_alike(&self.new.view, &newest.view) {
                let reason = "an attribute of the key's filter has changed since the first page";
                return Err(start_over_error(&self.namespace.name, reason));
            }
            let ids = [&old_ids[..], &new_ids[..]].concat();
            let current_ids = row_filter.visible_ids(&newest, &ids).await?;
            new_ids.retain(|id| current_ids.contains(id));
            let lost_ids = Vec::from_iter(old_ids.extract_if(.., |id| !current_ids.contains(id)));
            revoked_ids = row_filter.visible_ids(&self.old, &lost_ids).await?;
        }
        if is_filtered && !old_ids.is_empty() {
            let earlier_request = only_ids(restrict_to_ids(request, query, &old_ids));
            old_ids = self
                .old_ids(self.old.cutoffs, &earlier_request)
                .await?
                .concat();
        }
        let mut old_ids: BTreeSet<DocId> = old_ids.into_iter().chain(revoked_ids).collect();
        let mut rows = Vec::new();
        if !new_ids.is_empty() {
            let result = self
                .run_on_new(&restrict_to_ids(request, query, &new_ids))
                .await?
                .found;
            rows.extend(result.into_iter().flat_map(SubqueryResult::into_rows));
        }
        rows.retain_mut(|row| {
            let was_there = old_ids.remove(&row.id);
            mark_change(row, was_there);
            !(was_there && unchanged_ids.contains(&row.id))
        });
        rows.extend(old_ids.into_iter().map(left_row));
        rows.sort_unstable_by(|a, b| a.id.cmp(&b.id));
        Ok(rows)
    }

    /// Returns a page of all changes that pass the filter before or after, in id order. `empty` is the query among no ids.
    async fn feed(&self, query: &Query, empty: &QueryRequest) -> Result<QueryResponse> {
        let after_id = match &query.paging {
            Paging::After(place) => Some(id_of_place(place)?),
            Paging::Off | Paging::First => None,
        };
        let mut response = self.run_on_new(empty).await?;
        let (old, new) = (self.old.clone(), self.new.clone());
        let selects_alike = self.selects_alike(query);
        let has_earlier = old.view.schema.id_kind.is_some();
        // One row more than the limit tells whether another page follows.
        let (mut diff, batch_size) =
            if has_earlier && (!selects_alike || self.evolution.alters_documents()) {
                (
                    Diff::including_unwritten(old, new, after_id).await?,
                    usize::MAX,
                )
            } else {
                (
                    Diff::new(old, new, after_id).await?,
                    query.limit.saturating_add(1),
                )
            };
        let mut rows = Vec::new();
        while rows.len() <= query.limit
            && let Some(candidates) = diff.next_candidates(batch_size).await?
        {
            rows.extend(self.feed_rows(query, candidates, selects_alike).await?);
        }
        if rows.len() > query.limit {
            rows.truncate(query.limit);
            response.next = rows.last().map(|last_row| Cursor {
                namespace: self.namespace.id(),
                seq: self.new.view.seq,
                place: place_of_id(&last_row.id),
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
}

/// Restricts the query of a feed to some ids.
fn restrict_to_ids(request: &QueryRequest, query: &Query, ids: &[DocId]) -> QueryRequest {
    let query = Query {
        filter: Some(Filter::And(
            [id_filter(ids, false)]
                .into_iter()
                .chain(query.filter.clone())
                .collect(),
        )),
        include: query.include.clone(),
        compute: query.compute.clone(),
        ..Query::new(RankBy::Id, ids.len().max(1))
    };
    QueryRequest {
        policy: request.policy.clone(),
        ..query.into()
    }
}

/// Removes all that does not decide which rows a request returns.
fn only_ids(mut request: QueryRequest) -> QueryRequest {
    for subquery in &mut request.subqueries {
        if let Subquery::Search(search) = subquery {
            search.facets = None;
        }
        if let Some(query) = subquery.rows_mut() {
            let group_attributes = |per: &LimitPer| Include::Only(per.attributes.clone());
            query.include = query
                .per
                .as_ref()
                .map_or(Include::Nothing, group_attributes);
            query.compute.clear();
        }
    }
    request
}

/// Raises the limits of a request by `n_rows`, as far as allowed.
fn raise_limits(mut request: QueryRequest, n_rows: usize) -> QueryRequest {
    let raise_limit = |limit: usize, offset| (limit + n_rows).min(limits::QUERY_LIMIT_MAX - offset);
    for query in request.subqueries.iter_mut().filter_map(Subquery::rows_mut) {
        query.limit = raise_limit(query.limit, query.offset);
        if let Some(per) = &mut query.per {
            per.limit = raise_limit(per.limit, query.offset);
        }
    }
    if let Some(fuse) = &mut request.fuse {
        fuse.limit = raise_limit(fuse.limit, fuse.offset);
    }
    request
}

fn mark_change(row: &mut Row, was_there: bool) {
    let change = if was_there {
        Change::Changed
    } else {
        Change::Added
    };
    row.computed
        .push((Change::FIELD.into(), ComputedValue::Change(change)));
}

fn left_row(id: DocId) -> Row {
    Row {
        id,
        dist: None,
        attributes: Vec::new(),
        computed: vec![(Change::FIELD.into(), ComputedValue::Change(Change::Left))],
        explained: Vec::new(),
    }
}
