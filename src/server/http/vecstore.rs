//! VecStore's addresses: its field names and sentences over the same operations. A missing namespace reads as an empty one.

use axum::Json;
use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::response::Response;
use elacsym_api::wire::parameters::Parameters;
use elacsym_api::wire::query::estimate::EstimateReply;
use elacsym_api::wire::query::reply::encode;
use elacsym_api::wire::vecstore::{
    self as wire, DEFAULT_NAMESPACE, VecStoreCompaction, VecStoreResults, VecStoreStats,
};
use elacsym_api::wire::write::documents::{BatchReply, failure_to_error, labels, operations_write};
use elacsym_api::{Action, Caller, Payload, Tenant};
use serde_json::{Value, json};

use super::AppState;
use super::body::charged_json;
use super::error::{Problem, Reply};
use super::extract::{PathName, StartTime};
use super::stream::Upgrade;
use super::writer::Writer;
use crate::error::Result;
use crate::query::reply::QueryResponse;
use crate::query::request::QueryRequest;
use crate::tenancy::existing;
use crate::types::NamespaceName;
use crate::types::document::{Document, RawValue};
use crate::types::operation::{DocumentOperation, OperationFailure, OperationKind};
use crate::types::write::WriteOutcome;

/// The caller and the action of a request that may name its namespace in the body.
#[derive(Clone)]
pub(super) struct Target {
    caller: Caller,
    action: Action,
    /// The namespace if the body names none.
    default_name: NamespaceName,
}

impl Target {
    /// Admits the request to the namespace of its body, if there is one.
    async fn admit(self, name: Option<NamespaceName>) -> Result<Tenant> {
        self.caller
            .enter(name.unwrap_or(self.default_name), self.action)
            .await
    }
}

impl FromRequestParts<AppState> for Target {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Reply<Self> {
        let Ok(parameters) = Parameters::from_request_parts(parts, state).await;
        let name = parameters
            .values("namespace")
            .next()
            .unwrap_or(DEFAULT_NAMESPACE);
        Ok(Self {
            default_name: NamespaceName::parse(name)?,
            caller: Caller::from_request_parts(parts, state).await?,
            action: Action::from_request_parts(parts, state).await?,
        })
    }
}

/// The outcome of operations on a missing namespace.
fn missing_namespace_outcome(n_operations: usize) -> WriteOutcome {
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
    target: Target,
    payload: Payload,
) -> Reply<Json<Value>> {
    let (batch, name) = writer.parse(payload, wire::parse_upsert).await?;
    match writer
        .commit_records(&target.admit(name).await?, batch)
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
    target: Target,
    payload: Payload,
) -> Reply<Json<Value>> {
    let (batch, name) = writer.parse(payload, wire::parse_records).await?;
    let labels = labels(&batch);
    let outcome = existing(
        writer
            .commit_records(&target.admit(name).await?, batch)
            .await,
    )?
    .unwrap_or_default();
    let n_inserted = outcome.rows_upserted.unwrap_or(0);
    Ok(Json(
        json!({"inserted": n_inserted, "updated": 0, "errors": wire::failure_messages(&labels, outcome)}),
    ))
}

/// `POST /v1/batch-execute`.
pub(super) async fn batch_execute(
    State(state): State<AppState>,
    mut writer: Writer,
    start_time: StartTime,
    target: Target,
    payload: Payload,
) -> Reply<Json<BatchReply>> {
    let (batch, name) = writer.parse(payload, wire::parse_operations).await?;
    let labels = labels(&batch);
    let outcome = existing(
        writer
            .commit_records(&target.admit(name).await?, batch)
            .await,
    )?
    .unwrap_or_else(|| missing_namespace_outcome(labels.len()));
    Ok(Json(BatchReply::new(
        &labels,
        outcome,
        start_time.elapsed_ms(&state),
    )))
}

/// `DELETE /v1/delete/{id}` and `DELETE /v1/vectors/{id}`.
pub(super) async fn delete(
    writer: Writer,
    target: Target,
    id: PathName,
    payload: Payload,
) -> Reply<Json<Value>> {
    apply(
        (OperationKind::Delete, "deleted"),
        writer,
        target,
        id,
        payload,
    )
    .await
}

/// `POST /v1/soft-delete/{id}`.
pub(super) async fn soft_delete(
    writer: Writer,
    target: Target,
    id: PathName,
    payload: Payload,
) -> Reply<Json<Value>> {
    apply(
        (OperationKind::SoftDelete, "marked_deleted"),
        writer,
        target,
        id,
        payload,
    )
    .await
}

/// `POST /v1/restore/{id}`.
pub(super) async fn restore(
    writer: Writer,
    target: Target,
    id: PathName,
    payload: Payload,
) -> Reply<Json<Value>> {
    apply(
        (OperationKind::Restore, "restored"),
        writer,
        target,
        id,
        payload,
    )
    .await
}

/// Applies an operation, and reports it in `field`. A missing record is a 404.
async fn apply(
    (kind, field): (OperationKind, &str),
    mut writer: Writer,
    target: Target,
    PathName(id): PathName,
    payload: Payload,
) -> Reply<Json<Value>> {
    let tenant = target
        .admit(writer.parse(payload, wire::parse_namespace).await?)
        .await?;
    let document = Document {
        id: RawValue::id_of_text(&id),
        attributes: Vec::new(),
    };
    let outcome = existing(
        writer
            .commit(
                &tenant,
                operations_write(vec![DocumentOperation { kind, document }]),
            )
            .await,
    )?;
    match outcome
        .unwrap_or_else(|| missing_namespace_outcome(1))
        .failures
        .pop()
    {
        Some((_, failure)) => Err(failure_to_error(failure, kind, &id).into()),
        None => Ok(Json(json!({"found": true, field: true}))),
    }
}

/// `POST /v1/compact`.
pub(super) async fn compact(target: Target, payload: Payload) -> Reply<Json<VecStoreCompaction>> {
    let tenant = target
        .admit(payload.parse(wire::parse_namespace).await?.0)
        .await?;
    Ok(Json(tenant.compact().await?))
}

/// `GET /v1/stats`.
pub(super) async fn stats(target: Target) -> Reply<Json<VecStoreStats>> {
    Ok(Json(target.admit(None).await?.record_stats().await?))
}

/// The variants of a query.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Plain,
    Explanations,
    Hybrid,
}

async fn run(target: Target, payload: Payload, mode: Mode) -> Result<QueryResponse> {
    let ((request, name), _reservation) = payload
        .parse(move |body, meter| wire::parse_query(body, meter, mode == Mode::Hybrid))
        .await?;
    let mut request = QueryRequest {
        explain_rows: mode == Mode::Explanations,
        ..request
    };
    target.admit(name).await?.query_records(&mut request).await
}

async fn respond(
    state: AppState,
    start_time: StartTime,
    target: Target,
    payload: Payload,
    mode: Mode,
) -> Reply {
    let caller = target.caller.clone();
    let response = run(target, payload, mode).await?;
    let (result_bytes, elapsed_ms) = (response.memory_bytes(), start_time.elapsed_ms(&state));
    let text = move || encode(&VecStoreResults::new(&response, elapsed_ms));
    charged_json(&caller, caller.encode_result(result_bytes, text).await?)
}

/// `POST /v1/query` and `POST /query`.
pub(super) async fn query(
    State(state): State<AppState>,
    start_time: StartTime,
    target: Target,
    payload: Payload,
) -> Reply {
    respond(state, start_time, target, payload, Mode::Plain).await
}

/// `POST /v1/query-explain`.
pub(super) async fn explain(
    State(state): State<AppState>,
    start_time: StartTime,
    target: Target,
    payload: Payload,
) -> Reply {
    respond(state, start_time, target, payload, Mode::Explanations).await
}

/// `POST /v1/hybrid-query`.
pub(super) async fn hybrid(
    State(state): State<AppState>,
    start_time: StartTime,
    target: Target,
    payload: Payload,
) -> Reply {
    respond(state, start_time, target, payload, Mode::Hybrid).await
}

/// `POST /v1/query-estimate`.
pub(super) async fn estimate(target: Target, payload: Payload) -> Reply<Json<EstimateReply>> {
    let estimate = async {
        let ((request, name), _reservation) = payload
            .parse(|body, meter| wire::parse_query(body, meter, false))
            .await?;
        Ok(existing(target.admit(name).await?.estimate(&request).await)?.unwrap_or_default())
    };
    Ok(Json(EstimateReply::new(estimate.await)?))
}

/// `GET /ws/query-stream`.
pub(super) async fn socket(target: Target, upgrade: Upgrade) -> Response {
    upgrade.serve(move |caller, start_time, payload| {
        let target = Target {
            caller: caller.clone(),
            ..target.clone()
        };
        async move {
            let response = run(target, payload, Mode::Plain).await?;
            let result_bytes = response.memory_bytes();
            let elapsed_ms = start_time.elapsed_ms(caller.service());
            let messages = move || VecStoreResults::new(&response, elapsed_ms).into_messages();
            caller.encode_result(result_bytes, messages).await
        }
    })
}
