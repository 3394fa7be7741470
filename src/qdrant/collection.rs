//! A namespace as a collection: its payload is one JSON attribute, and each name of a vector has an optional attribute.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::field::Field;
use super::filter;
use super::memory::{ReplyMemory, SharedMemory};
use super::name::{collection_name, namespace_of};
use super::point::{PointId, has_id};
use super::selection::find_space;
use super::vector::Space;
use crate::error::{Code, Error, ErrorKind, Result, allowance};
use crate::types::filter::{CompareOp, Filter};
use crate::types::lock::Mutex;
use crate::types::write::{CreateMode, WriteBatch};
use crate::types::{NamespaceName, NamespaceSchema, WalSeq, limits};
use elacsym_api::tenancy::check_result_count;
use elacsym_api::{Action, Tenant};
use elacsym_engine::engine::ReadView;
use elacsym_engine::query::reply::{Row, SubqueryResult};
use elacsym_engine::query::request::{
    Aggregate, Consistency, Include, Query, QueryRequest, RankBy, Subquery,
};

/// The attribute with the payload.
pub(super) const PAYLOAD: &str = "payload";
/// The annotation that makes a namespace a collection, and holds its settings as JSON.
pub(super) const SETTINGS: &str = "qdrant.settings";

/// Rows of one query of a scan.
const PAGE_ROWS: usize = 2_000;

/// A collection, as one request has found it.
pub(super) struct Collection {
    pub(super) tenant: Tenant,
    pub(super) schema: Arc<NamespaceSchema>,
    pub(super) spaces: Vec<Space>,
    pub(super) n_points: u64,
    /// The position of the state that the request reads, or of its last write.
    pub(super) seq: WalSeq,
    /// The state that all queries of a read see. A request that writes holds none, and sees at least `seq`.
    view: Option<ReadView>,
    pub(super) memory: SharedMemory,
    calls: Mutex<CallCount>,
}

/// The calls that a request has made so far.
struct CallCount {
    /// The requests that it counts as in the rate limit.
    n_requests: usize,
    n_stages: usize,
}

pub(super) fn not_found(name: &NamespaceName) -> Error {
    Error::new(
        ErrorKind::NotFound,
        Code::NamespaceNotFound,
        format!(
            "Collection `{}` doesn't exist!",
            collection_name(name.as_str())
        ),
    )
}

impl Collection {
    /// Reads the schema; `None` if there is none. Errors: `InvalidRequest` for a namespace of another API.
    pub(super) async fn find(tenant: &Tenant) -> Result<Option<Self>> {
        let (description, view) = match tenant.read_view().await {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            outcome => outcome?,
        };
        let schema = description.schema;
        if *schema == NamespaceSchema::default() {
            return Ok(None);
        }
        if !schema.annotations.contains_key(SETTINGS) {
            return Err(Error::invalid(format!(
                "namespace `{}` was not created as a collection: use Elacsym's own API for it, or another name",
                tenant.name()
            )));
        }
        Ok(Some(Self {
            tenant: tenant.clone(),
            spaces: Space::all(&schema),
            schema,
            n_points: description.rows,
            seq: description.seq,
            view: Some(view),
            memory: Arc::new(Mutex::new(ReplyMemory::new(tenant.caller()))),
            calls: Mutex::new(CallCount {
                n_requests: 1,
                n_stages: 0,
            }),
        }))
    }

    /// Like [`find`](Self::find). Errors: also `NotFound`.
    pub(super) async fn open(tenant: &Tenant) -> Result<Self> {
        Self::find(tenant)
            .await?
            .ok_or_else(|| not_found(tenant.name()))
    }

    /// Opens the newest state, for another attempt of a read. The request has paid for its calls already.
    pub(super) async fn reopen(self) -> Result<Self> {
        let newer = Self::open(&self.tenant).await?;
        newer.calls.lock().n_requests = self.calls.into_inner().n_requests;
        Ok(newer)
    }

    /// Lets the queries of a request that writes see its own changes.
    pub(super) fn for_writing(self) -> Self {
        Self { view: None, ..self }
    }

    /// Opens another collection that a request names, if the caller may read it.
    pub(super) async fn open_other(&self, name: &Field<'_>) -> Result<Self> {
        let name = namespace_of(name.text()?)?;
        let other = Self::find(
            &self
                .tenant
                .caller()
                .enter(name.clone(), Action::Read)
                .await?,
        )
        .await?;
        other.ok_or_else(|| {
            Error::new(
                ErrorKind::NotFound,
                Code::NamespaceNotFound,
                format!("Collection {} not found", collection_name(name.as_str())),
            )
        })
    }

    pub(super) fn space(&self, name: &str) -> Result<&Space> {
        find_space(&self.spaces, name)
    }

    /// Translates the field `name` of a request, if it is given.
    pub(super) fn filter(&self, request: &Field<'_>, name: &str) -> Result<Option<Filter>> {
        request.optional(name, |field| filter::parse(field, &self.filter_context()))
    }

    /// The rows that one query may ask for.
    pub(super) fn rows_max(&self) -> usize {
        let quota = self
            .tenant
            .max_results()
            .and_then(|max| usize::try_from(max).ok());
        quota.unwrap_or(usize::MAX).min(limits::QUERY_LIMIT_MAX)
    }

    /// Checks the length of a list that is read in pages. Errors: `QuotaExceeded`.
    pub(super) fn check_length(&self, n_rows: usize) -> Result<()> {
        self.tenant
            .max_results()
            .map_or(Ok(()), |max| check_result_count(max, n_rows))
    }

    /// Counts the request as at least `n_requests` in the rate limit. Errors: `QuotaExceeded`.
    pub(super) fn count_as_requests(&self, n_requests: usize) -> Result<()> {
        let mut calls = self.calls.lock();
        if n_requests > calls.n_requests {
            self.tenant
                .raise_request_count(calls.n_requests, n_requests)?;
            calls.n_requests = n_requests;
        }
        Ok(())
    }

    /// Counts stages of a search before they run. A request covers as many as a query of the own API may have subqueries.
    ///
    /// Errors: `QuotaExceeded`.
    pub(super) fn count_stages(&self, n_stages: usize) -> Result<()> {
        let n_stages_in_all = {
            let mut calls = self.calls.lock();
            calls.n_stages += n_stages;
            calls.n_stages
        };
        self.count_as_requests(n_stages_in_all.div_ceil(limits::SUBQUERIES_MAX))
    }

    async fn run(&self, subquery: Subquery) -> Result<SubqueryResult> {
        let mut request = QueryRequest {
            consistency: Consistency::Session { min_seq: self.seq },
            ..QueryRequest::new(vec![subquery])
        };
        let mut response = match &self.view {
            Some(view) => self.tenant.query_at(view, &mut request).await?,
            None => self.tenant.query(&mut request).await?,
        };
        response
            .found
            .pop()
            .ok_or_else(|| Error::internal("a query returned no result"))
    }

    fn query(&self, mut query: Query, attributes: &[String]) -> Subquery {
        // A key may not see the payload.
        let visible = attributes
            .iter()
            .filter(|name| self.schema.get(name).is_some());
        query.include = Include::Only(visible.cloned().collect());
        Subquery::Rows(query)
    }

    /// Runs a query, whose rows count against the memory until the request ends.
    pub(super) async fn rows(&self, query: Query, attributes: &[String]) -> Result<Vec<Row>> {
        let result = self.run(self.query(query, attributes)).await?;
        self.memory.lock().add(result.memory_bytes() as u64, 0)?;
        Ok(result.into_rows())
    }

    pub(super) async fn count(&self, filter: Option<Filter>) -> Result<u64> {
        Ok(self
            .run(Subquery::Totals(Aggregate::count(filter)))
            .await?
            .count())
    }

    /// The first rows by id, however many.
    pub(super) async fn first_rows(
        &self,
        filter: Option<Filter>,
        limit: usize,
        attributes: &[String],
    ) -> Result<Vec<Row>> {
        let mut rows: Vec<Row> = Vec::new();
        while rows.len() < limit {
            let n_wanted = (limit - rows.len()).min(self.rows_max()).min(PAGE_ROWS);
            let page = self
                .rows(
                    page_after(rows.last(), filter.clone(), n_wanted),
                    attributes,
                )
                .await?;
            let is_last = page.len() < n_wanted;
            rows.extend(page);
            if is_last {
                break;
            }
        }
        Ok(rows)
    }

    /// Folds all matching rows into a state, a page at a time, and on the compute pool if the page is large.
    pub(super) async fn scan<S: Send + 'static>(
        &self,
        filter: Option<Filter>,
        attributes: &[String],
        mut state: S,
        visit: fn(&mut S, &Row) -> Result<()>,
    ) -> Result<S> {
        let n_wanted = self.rows_max().min(PAGE_ROWS);
        let mut last = None;
        loop {
            let query = page_after(last.as_ref(), filter.clone(), n_wanted);
            let result = self.run(self.query(query, attributes)).await?;
            let n_bytes = result.memory_bytes() as u64;
            let page = result.into_rows();
            let is_last = page.len() < n_wanted;
            last = page.last().cloned();
            let fold = move || {
                page.iter().try_for_each(|row| visit(&mut state, row))?;
                Ok(state)
            };
            state = self.tenant.compute(n_bytes, fold).await?;
            if is_last {
                return Ok(state);
            }
        }
    }

    /// The points that exist among `ids`.
    pub(super) async fn fetch(
        &self,
        ids: &[PointId],
        attributes: &[String],
    ) -> Result<BTreeMap<PointId, Row>> {
        let mut points = BTreeMap::new();
        for ids in ids.chunks(self.rows_max().min(PAGE_ROWS)) {
            let rows = self
                .rows(page_after(None, Some(has_id(ids)), ids.len()), attributes)
                .await?;
            points.extend(rows.into_iter().map(|row| (PointId::stored(&row.id), row)));
        }
        Ok(points)
    }

    /// Commits a write, which later reads of this request then see.
    pub(super) async fn write(&mut self, batch: WriteBatch) -> Result<()> {
        let batch = WriteBatch {
            create_mode: CreateMode::Never,
            ..batch
        };
        self.seq = self.tenant.write(batch, None).await?.seq;
        Ok(())
    }

    /// Runs work on the rows that were read: on the compute pool, unless they are few. Its result counts against the memory.
    pub(super) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let n_bytes = self.memory.lock().held_bytes();
        let measured_work = move || {
            let earlier_bytes = allowance::allocated_bytes();
            let output = work()?;
            Ok((output, allowance::allocated_bytes() - earlier_bytes))
        };
        let (output, built_bytes) = self.tenant.compute(n_bytes, measured_work).await?;
        self.memory.lock().add(0, built_bytes.max(0) as u64)?;
        Ok(output)
    }
}

fn page_after(last: Option<&Row>, filter: Option<Filter>, limit: usize) -> Query {
    let after = last.map(|row| PointId::stored(&row.id).compare(CompareOp::Gt));
    Query {
        filter: Filter::both(after, filter),
        ..Query::new(RankBy::Id, limit)
    }
}
