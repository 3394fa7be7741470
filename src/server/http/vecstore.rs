//! VecStore's addresses: its field names and sentences over the same engine calls. A missing namespace reads as an empty one.

use axum::Json;
use axum::extract::{FromRequestParts, Path, Query, State};
use axum::http::request::Parts;
use axum::response::Response;
use serde_json::{Value, json};

use super::AppState;
use super::body::{Payload, charge_response};
use super::data_plane::json_bytes;
use super::dto::documents::{BatchReply, labels, record_error, write_of};
use super::dto::estimate::EstimateReply;
use super::dto::reply::encode;
use super::dto::vecstore::{self as dto, VECTOR, VecStoreResults};
use super::error::Problem;
use super::extract::StartTime;
use super::stream::Upgrade;
use super::writer::Writer;
use crate::error::{Code, Error, Result};
use crate::query::reply::QueryResponse;
use crate::query::request::QueryRequest;
use crate::types::NamespaceName;
use crate::types::document::{Document, RawValue, WriteOutcome};
use crate::types::operation::{DocumentOperation, OperationFailure, OperationKind};

const DEFAULT_NAMESPACE: &str = "default";

type Answer<T = Json<Value>> = Result<T, Problem>;

/// The namespace of a request whose body names none.
#[derive(Clone)]
pub(super) struct Fallback(NamespaceName);

impl FromRequestParts<AppState> for Fallback {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &AppState) -> Answer<Self> {
        let query = Query::<Vec<(String, String)>>::try_from_uri(&parts.uri);
        let Query(parameters) =
            query.map_err(|error| Error::invalid("invalid query string").with_source(error))?;
        let name = parameters
            .iter()
            .find(|(name, _)| name == "namespace")
            .map_or(DEFAULT_NAMESPACE, |(_, value)| value);
        Ok(Self(NamespaceName::parse(name)?))
    }
}

/// The record id of a path.
pub(super) struct RecordId(String);

impl FromRequestParts<AppState> for RecordId {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Answer<Self> {
        let path = Path::<String>::from_request_parts(parts, state).await;
        Ok(Self(
            path.map_err(|_| Error::invalid("invalid path: expected percent-encoded UTF-8"))?
                .0,
        ))
    }
}

/// Turns a missing namespace into `None`.
fn existing<T>(outcome: Result<T>) -> Result<Option<T>> {
    match outcome {
        Err(error) if error.code() == Code::NamespaceNotFound => Ok(None),
        outcome => outcome.map(Some),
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

/// `POST /v1/upsert`.
pub(super) async fn upsert(
    mut writer: Writer,
    Fallback(fallback): Fallback,
    sent: Payload,
) -> Answer {
    let (batch, name) = writer.parse(sent, dto::parse_upsert).await?;
    match writer
        .commit(&name.unwrap_or(fallback), batch)
        .await?
        .failures
        .pop()
    {
        Some((_, failure)) => Err(failure.into_error(OperationKind::Upsert, "").into()),
        None => Ok(Json(json!({"success": true, "error": null}))),
    }
}

/// `POST /v1/batch-upsert`. As in VecStore, `inserted` includes replaced records.
pub(super) async fn batch_upsert(
    mut writer: Writer,
    Fallback(fallback): Fallback,
    sent: Payload,
) -> Answer {
    let (batch, name) = writer.parse(sent, dto::parse_records).await?;
    let labels = labels(&batch);
    let outcome =
        existing(writer.commit(&name.unwrap_or(fallback), batch).await)?.unwrap_or_default();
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
    Fallback(fallback): Fallback,
    sent: Payload,
) -> Answer<Json<BatchReply>> {
    let (batch, name) = writer.parse(sent, dto::parse_operations).await?;
    let labels = labels(&batch);
    let outcome = existing(writer.commit(&name.unwrap_or(fallback), batch).await)?
        .unwrap_or_else(|| all_missing(labels.len()));
    Ok(Json(BatchReply::new(
        &labels,
        outcome,
        started.elapsed_ms(&writer.state),
    )))
}

/// `DELETE /v1/delete/{id}` and `DELETE /v1/vectors/{id}`.
pub(super) async fn delete(
    writer: Writer,
    fallback: Fallback,
    id: RecordId,
    sent: Payload,
) -> Answer {
    apply(
        (OperationKind::Delete, "deleted"),
        writer,
        fallback,
        id,
        sent,
    )
    .await
}

/// `POST /v1/soft-delete/{id}`.
pub(super) async fn soft_delete(
    writer: Writer,
    fallback: Fallback,
    id: RecordId,
    sent: Payload,
) -> Answer {
    apply(
        (OperationKind::SoftDelete, "marked_deleted"),
        writer,
        fallback,
        id,
        sent,
    )
    .await
}

/// `POST /v1/restore/{id}`.
pub(super) async fn restore(
    writer: Writer,
    fallback: Fallback,
    id: RecordId,
    sent: Payload,
) -> Answer {
    apply(
        (OperationKind::Restore, "restored"),
        writer,
        fallback,
        id,
        sent,
    )
    .await
}

/// Applies an operation, and reports it in `field`. A missing record is a 404.
async fn apply(
    (kind, field): (OperationKind, &str),
    mut writer: Writer,
    Fallback(fallback): Fallback,
    RecordId(id): RecordId,
    sent: Payload,
) -> Answer {
    let name = writer
        .parse(sent, dto::parse_namespace)
        .await?
        .unwrap_or(fallback);
    let document = Document {
        id: RawValue::id_of_text(&id),
        attributes: Vec::new(),
    };
    let outcome = existing(
        writer
            .commit(&name, write_of(vec![DocumentOperation { kind, document }]))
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
    Fallback(fallback): Fallback,
    sent: Payload,
) -> Answer {
    let name = sent
        .parse(&state, dto::parse_namespace)
        .await?
        .0
        .unwrap_or(fallback);
    let before = stored_bytes(&state, &name).await?;
    let report = existing(state.engine.compact(&name, false).await)?;
    let freed_bytes = before.saturating_sub(stored_bytes(&state, &name).await?);
    Ok(Json(
        json!({"removed_count": report.map_or(0, |report| report.purged_rows), "freed_bytes": freed_bytes}),
    ))
}

async fn stored_bytes(state: &AppState, name: &NamespaceName) -> Result<u64> {
    Ok(existing(state.engine.stats(name).await)?.map_or(0, |stats| stats.stored_bytes()))
}

/// `GET /v1/stats`.
pub(super) async fn stats(State(state): State<AppState>, Fallback(name): Fallback) -> Answer {
    let stats = existing(state.engine.stats(&name).await)?;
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

async fn run(
    state: &AppState,
    Fallback(fallback): Fallback,
    sent: Payload,
    mode: Mode,
) -> Result<QueryResponse> {
    let ((request, name), _reservation) = sent
        .parse(state, move |body, meter| {
            dto::parse_query(body, meter, mode == Mode::Hybrid)
        })
        .await?;
    let request = QueryRequest {
        explain_rows: mode == Mode::Explanations,
        ..request
    };
    let name = name.unwrap_or(fallback);
    let response = existing(state.engine.query(&name, &request).await)?.unwrap_or_default();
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
    fallback: Fallback,
    sent: Payload,
    mode: Mode,
) -> Answer<Response> {
    let response = run(&state, fallback, sent, mode).await?;
    let bytes = encode(&VecStoreResults::new(&response, started.elapsed_ms(&state)))?;
    Ok(json_bytes(charge_response(&state, bytes)?))
}

/// `POST /v1/query` and `POST /query`.
pub(super) async fn query(
    State(state): State<AppState>,
    started: StartTime,
    fallback: Fallback,
    sent: Payload,
) -> Answer<Response> {
    respond(state, started, fallback, sent, Mode::Plain).await
}

/// `POST /v1/query-explain`.
pub(super) async fn explain(
    State(state): State<AppState>,
    started: StartTime,
    fallback: Fallback,
    sent: Payload,
) -> Answer<Response> {
    respond(state, started, fallback, sent, Mode::Explanations).await
}

/// `POST /v1/hybrid-query`.
pub(super) async fn hybrid(
    State(state): State<AppState>,
    started: StartTime,
    fallback: Fallback,
    sent: Payload,
) -> Answer<Response> {
    respond(state, started, fallback, sent, Mode::Hybrid).await
}

/// `POST /v1/query-estimate`.
pub(super) async fn estimate(
    State(state): State<AppState>,
    Fallback(fallback): Fallback,
    sent: Payload,
) -> Answer<Json<EstimateReply>> {
    let estimate = async {
        let ((request, name), _reservation) = sent
            .parse(&state, |body, meter| dto::parse_query(body, meter, false))
            .await?;
        Ok(existing(
            state
                .engine
                .estimate(&name.unwrap_or(fallback), &request)
                .await,
        )?
        .unwrap_or_default())
    };
    Ok(Json(EstimateReply::of(estimate.await)?))
}

/// `GET /ws/query-stream`.
pub(super) async fn socket(
    State(state): State<AppState>,
    fallback: Fallback,
    upgrade: Upgrade,
) -> Response {
    upgrade.serve(state, move |state, started, sent| {
        let fallback = fallback.clone();
        async move {
            let response = run(&state, fallback, sent, Mode::Plain).await?;
            VecStoreResults::new(&response, started.elapsed_ms(&state)).into_messages()
        }
    })
}
