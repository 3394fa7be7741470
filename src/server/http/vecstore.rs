//! VecStore's addresses: its field names and sentences over the same engine calls. A missing namespace reads as an empty one.

use axum::Json;
use axum::extract::{FromRequestParts, Query, State};
use axum::http::request::Parts;
use axum::response::Response;
use serde_json::{Value, json};

use super::AppState;
use super::body::{Payload, charge_response};
use super::caller::Caller;
use super::data_plane::json_bytes;
use super::dto::documents::{BatchReply, labels, record_error, write_of};
use super::dto::estimate::EstimateReply;
use super::dto::reply::encode;
use super::dto::vecstore::{self as dto, VECTOR, VecStoreResults};
use super::error::Problem;
use super::extract::{PathName, StartTime};
use super::stream::Upgrade;
use super::tenant::Tenant;
use super::writer::Writer;
use crate::error::{Code, Error, Result};
use crate::query::reply::QueryResponse;
use crate::query::request::QueryRequest;
use crate::tenancy::{check_batch, existing};
use crate::types::NamespaceName;
use crate::types::document::{Document, RawValue, WriteBatch, WriteOutcome};
use crate::types::operation::{DocumentOperation, OperationFailure, OperationKind};

const DEFAULT_NAMESPACE: &str = "default";

type Answer<T = Json<Value>> = Result<T, Problem>;

/// The caller, and the namespace of a request whose body names none.
#[derive(Clone)]
pub(super) struct Target(Caller, NamespaceName);

impl Target {
    /// Admits the request to the namespace of its body, if there is one.
    fn admit(self, name: Option<NamespaceName>) -> Result<Tenant> {
        self.0.admit(name.unwrap_or(self.1))
    }
}

impl FromRequestParts<AppState> for Target {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Answer<Self> {
        let query = Query::<Vec<(String, String)>>::try_from_uri(&parts.uri);
        let Query(parameters) =
            query.map_err(|error| Error::invalid("invalid query string").with_source(error))?;
        let name = parameters
            .iter()
            .find(|(name, _)| name == "namespace")
            .map_or(DEFAULT_NAMESPACE, |(_, value)| value);
        Ok(Self(
            Caller::from_request_parts(parts, state).await?,
            NamespaceName::parse(name)?,
        ))
    }
}

/// The outcome of operations on a missing namespace.
fn all_missing(n_operations: usize) -> WriteOutcome {
    WriteOutcome {
        failures: (0..n_operations)
            .map(|index| (index, OperationFailure::NotFound))
            .collect(),
        ..WriteOutcome::default()
    }
}

/// Commits records. VecStore has one type of number, so a fraction widens an `int` attribute.
async fn commit(writer: &Writer, tenant: &Tenant, mut batch: WriteBatch) -> Result<WriteOutcome> {
    // A batch that is refused must not change the schema.
    check_batch(
        tenant.quotas(),
        batch.operations.iter().flatten().count() as u64,
    )?;
    batch.author = tenant.author();
    Box::pin(writer.state.engine.widen_for(tenant.name(), &batch)).await?;
    writer.commit(tenant, batch).await
}

/// `POST /v1/upsert`.
pub(super) async fn upsert(mut writer: Writer, target: Target, sent: Payload) -> Answer {
    let (batch, name) = writer.parse(sent, dto::parse_upsert).await?;
    match commit(&writer, &target.admit(name)?, batch)
        .await?
        .failures
        .pop()
    {
        Some((_, failure)) => Err(failure.into_error(OperationKind::Upsert, "").into()),
        None => Ok(Json(json!({"success": true, "error": null}))),
    }
}

/// `POST /v1/batch-upsert`. As in VecStore, `inserted` includes replaced records.
pub(super) async fn batch_upsert(mut writer: Writer, target: Target, sent: Payload) -> Answer {
    let (batch, name) = writer.parse(sent, dto::parse_records).await?;
    let labels = labels(&batch);
    let outcome = existing(commit(&writer, &target.admit(name)?, batch).await)?.unwrap_or_default();
    let errors = outcome.failures.into_iter().filter_map(|(index, failure)| {
        let (kind, id) = labels.get(index)?;
        Some(format!("{id}: {}", failure.into_error(*kind, id).message()))
    });
    Ok(Json(
        json!({"inserted": outcome.rows_upserted.unwrap_or(0), "updated": 0, "errors": errors.collect::<Vec<_>>()}),
    ))
}

/// `POST /v1/batch-execute`.
pub(super) async fn batch_execute(
    mut writer: Writer,
    started: StartTime,
    target: Target,
    sent: Payload,
) -> Answer<Json<BatchReply>> {
    let (batch, name) = writer.parse(sent, dto::parse_operations).await?;
    let labels = labels(&batch);
    let outcome = existing(commit(&writer, &target.admit(name)?, batch).await)?
        .unwrap_or_else(|| all_missing(labels.len()));
    Ok(Json(BatchReply::new(
        &labels,
        outcome,
        started.elapsed_ms(&writer.state),
    )))
}

/// `DELETE /v1/delete/{id}` and `DELETE /v1/vectors/{id}`.
pub(super) async fn delete(writer: Writer, target: Target, id: PathName, sent: Payload) -> Answer {
    apply((OperationKind::Delete, "deleted"), writer, target, id, sent).await
}

/// `POST /v1/soft-delete/{id}`.
pub(super) async fn soft_delete(
    writer: Writer,
    target: Target,
    id: PathName,
    sent: Payload,
) -> Answer {
    apply(
        (OperationKind::SoftDelete, "marked_deleted"),
        writer,
        target,
        id,
        sent,
    )
    .await
}

/// `POST /v1/restore/{id}`.
pub(super) async fn restore(writer: Writer, target: Target, id: PathName, sent: Payload) -> Answer {
    apply(
        (OperationKind::Restore, "restored"),
        writer,
        target,
        id,
        sent,
    )
    .await
}

/// Applies an operation, and reports it in `field`. A missing record is a 404.
async fn apply(
    (kind, field): (OperationKind, &str),
    mut writer: Writer,
    target: Target,
    PathName(id): PathName,
    sent: Payload,
) -> Answer {
    let tenant = target.admit(writer.parse(sent, dto::parse_namespace).await?)?;
    let document = Document {
        id: RawValue::id_of_text(&id),
        attributes: Vec::new(),
    };
    let outcome = existing(
        writer
            .commit(
                &tenant,
                write_of(vec![DocumentOperation { kind, document }]),
            )
            .await,
    )?;
    match outcome.unwrap_or_else(|| all_missing(1)).failures.pop() {
        Some((_, failure)) => Err(record_error(failure, kind, &id).into()),
        None => Ok(Json(json!({"found": true, field: true}))),
    }
}

/// `POST /v1/compact`.
pub(super) async fn compact(
    State(state): State<AppState>,
    target: Target,
    sent: Payload,
) -> Answer {
    let tenant = target.admit(sent.parse(&state, dto::parse_namespace).await?.0)?;
    let name = tenant.name();
    let before = stored_bytes(&state, name).await?;
    let report = existing(state.engine.compact(name, false).await)?;
    let freed_bytes = before.saturating_sub(stored_bytes(&state, name).await?);
    Ok(Json(
        json!({"removed_count": report.map_or(0, |report| report.purged_rows), "freed_bytes": freed_bytes}),
    ))
}

async fn stored_bytes(state: &AppState, name: &NamespaceName) -> Result<u64> {
    Ok(existing(state.engine.stats(name).await)?.map_or(0, |stats| stats.stored_bytes()))
}

/// `GET /v1/stats`.
pub(super) async fn stats(State(state): State<AppState>, target: Target) -> Answer {
    let stats = existing(state.engine.stats(target.admit(None)?.name()).await)?;
    let (active, deleted) = stats
        .as_ref()
        .map_or((0, 0), |stats| (stats.rows, stats.soft_deleted_rows));
    Ok(Json(json!({
        "total_vectors": active + deleted,
        "active_vectors": active,
        "deleted_vectors": deleted,
        "deleted_count": deleted,
        "dimension": stats.as_ref().and_then(|stats| stats.dimensions.get(VECTOR)).unwrap_or(&0),
        "storage_bytes": stats.as_ref().map_or(0, |stats| stats.stored_bytes()),
    })))
}

/// The variants of a query.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Plain,
    Explanations,
    Hybrid,
}

async fn run(state: &AppState, target: Target, sent: Payload, mode: Mode) -> Result<QueryResponse> {
    let ((request, name), _reservation) = sent
        .parse(state, move |body, meter| {
            dto::parse_query(body, meter, mode == Mode::Hybrid)
        })
        .await?;
    let mut request = QueryRequest {
        explain_rows: mode == Mode::Explanations,
        ..request
    };
    let tenant = target.admit(name)?;
    let name = tenant.name();
    let response = match existing(tenant.query(&mut request).await) {
        // A namespace from the admin API has no vector attribute until its first write.
        Err(error)
            if error.code() == Code::InvalidRequest
                && tenant.describe().await?.schema.id_kind.is_none() =>
        {
            None
        }
        response => response?,
    };
    let response = response.unwrap_or_default();
    let weighs_text = request
        .fuse
        .is_some_and(|fuse| fuse.weights.last() != Some(&0.0));
    if weighs_text
        && response
            .reports
            .iter()
            .flat_map(|report| &report.interpretation)
            .any(|search| search.fields.is_empty())
    {
        return Err(Error::invalid(format!(
            "`text_query` has no attribute to search: send {{\"text\": {{\"type\": \"string\", \"full_text_search\": true}}}} to \
             POST /v1/namespaces/{name}/schema, with the name of your metadata field"
        )));
    }
    Ok(response)
}

async fn respond(
    state: AppState,
    started: StartTime,
    target: Target,
    sent: Payload,
    mode: Mode,
) -> Answer<Response> {
    let caller = target.0.clone();
    let response = run(&state, target, sent, mode).await?;
    let bytes = encode(&VecStoreResults::new(&response, started.elapsed_ms(&state)))?;
    Ok(json_bytes(charge_response(&caller, bytes)?))
}

/// `POST /v1/query` and `POST /query`.
pub(super) async fn query(
    State(state): State<AppState>,
    started: StartTime,
    target: Target,
    sent: Payload,
) -> Answer<Response> {
    respond(state, started, target, sent, Mode::Plain).await
}

/// `POST /v1/query-explain`.
pub(super) async fn explain(
    State(state): State<AppState>,
    started: StartTime,
    target: Target,
    sent: Payload,
) -> Answer<Response> {
    respond(state, started, target, sent, Mode::Explanations).await
}

/// `POST /v1/hybrid-query`.
pub(super) async fn hybrid(
    State(state): State<AppState>,
    started: StartTime,
    target: Target,
    sent: Payload,
) -> Answer<Response> {
    respond(state, started, target, sent, Mode::Hybrid).await
}

/// `POST /v1/query-estimate`.
pub(super) async fn estimate(
    State(state): State<AppState>,
    target: Target,
    sent: Payload,
) -> Answer<Json<EstimateReply>> {
    let estimate = async {
        let ((request, name), _reservation) = sent
            .parse(&state, |body, meter| dto::parse_query(body, meter, false))
            .await?;
        Ok(existing(
            state
                .engine
                .estimate(target.admit(name)?.name(), &request)
                .await,
        )?
        .unwrap_or_default())
    };
    Ok(Json(EstimateReply::of(estimate.await)?))
}

/// `GET /ws/query-stream`.
pub(super) async fn socket(Target(_, name): Target, upgrade: Upgrade) -> Response {
    upgrade.serve(move |caller, started, sent| {
        let (state, target) = (
            AppState::clone(caller.state()),
            Target(caller, name.clone()),
        );
        async move {
            let response = run(&state, target, sent, Mode::Plain).await?;
            VecStoreResults::new(&response, started.elapsed_ms(&state)).into_messages()
        }
    })
}
