//! Routes for single documents, batches of operations and expiry.

use axum::Json;
use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use elacsym_api::wire::parameters::Parameters;
use elacsym_api::wire::query::reply::encode;
use elacsym_api::wire::query::views::{RowFormat, RowView};
use elacsym_api::wire::write::documents::{
    BatchReply, CommitReply, ExpiryReply, TTL_OPTION, labels, operations_write, parse_batch,
    parse_document, parse_expiry,
};
use elacsym_api::{Payload, Tenant};

use super::AppState;
use super::body::charged_json;
use super::error::{Problem, Reply};
use super::extract::{PathName, StartTime};
use super::writer::Writer;
use crate::types::document::{Document, RawAttributes, RawValue};
use crate::types::operation::{DocumentOperation, OperationKind};
use crate::types::write::WriteBatch;

/// The namespace and document id of a path.
pub(super) struct DocumentPath {
    tenant: Tenant,
    id: RawValue,
}

impl FromRequestParts<AppState> for DocumentPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, Problem> {
        let PathName(id) = PathName::from_request_parts(parts, state).await?;
        Ok(Self {
            tenant: Tenant::from_request_parts(parts, state).await?,
            id: RawValue::id_of_text(&id),
        })
    }
}

impl DocumentPath {
    fn write(&self, kind: OperationKind, attributes: RawAttributes) -> WriteBatch {
        let document = Document {
            id: self.id.clone(),
            attributes,
        };
        operations_write(vec![DocumentOperation { kind, document }])
    }

    async fn commit(
        &self,
        writer: &Writer,
        kind: OperationKind,
        batch: WriteBatch,
    ) -> Reply<Json<CommitReply>> {
        let mut outcome = writer.commit(&self.tenant, batch).await?;
        match outcome.failures.pop() {
            Some((_, failure)) => Err(failure.into_error(kind, &self.id).into()),
            None => Ok(Json(CommitReply {
                status: "OK",
                seq: outcome.seq.0,
            })),
        }
    }

    async fn apply(
        &self,
        writer: &Writer,
        kind: OperationKind,
        attributes: RawAttributes,
    ) -> Reply<Json<CommitReply>> {
        self.commit(writer, kind, self.write(kind, attributes))
            .await
    }
}

/// `GET /v1/namespaces/{ns}/documents/{id}`.
pub(super) async fn get(path: DocumentPath) -> Reply {
    let (row, nesting) = path.tenant.document(path.id).await?;
    let bytes = encode(&RowView {
        row: &row,
        format: RowFormat::of(&nesting),
    })?;
    charged_json(path.tenant.caller(), bytes)
}

/// `PUT /v1/namespaces/{ns}/documents/{id}`.
pub(super) async fn put(
    writer: Writer,
    path: DocumentPath,
    parameters: Parameters,
    payload: Payload,
) -> Reply<Json<CommitReply>> {
    write(OperationKind::Upsert, writer, path, parameters, payload).await
}

/// `PATCH /v1/namespaces/{ns}/documents/{id}`.
pub(super) async fn patch(
    writer: Writer,
    path: DocumentPath,
    parameters: Parameters,
    payload: Payload,
) -> Reply<Json<CommitReply>> {
    write(OperationKind::Patch, writer, path, parameters, payload).await
}

async fn write(
    kind: OperationKind,
    mut writer: Writer,
    path: DocumentPath,
    parameters: Parameters,
    payload: Payload,
) -> Reply<Json<CommitReply>> {
    let id = path.id.clone();
    let mut attributes = writer
        .parse(payload, move |body, meter| parse_document(body, meter, &id))
        .await?;
    path.tenant.resolve_ttl_field(&mut attributes).await?;
    let mut batch = path.write(kind, attributes);
    batch.ttl_seconds = parameters.seconds(TTL_OPTION)?.or(batch.ttl_seconds);
    batch.distance_metric = parameters
        .metric("distance_metric")?
        .or(batch.distance_metric);
    path.commit(&writer, kind, batch).await
}

/// `DELETE /v1/namespaces/{ns}/documents/{id}`.
pub(super) async fn delete(writer: Writer, path: DocumentPath) -> Reply<Json<CommitReply>> {
    path.apply(&writer, OperationKind::Delete, Vec::new()).await
}

/// `POST /v1/namespaces/{ns}/documents/{id}/soft-delete`.
pub(super) async fn soft_delete(writer: Writer, path: DocumentPath) -> Reply<Json<CommitReply>> {
    path.apply(&writer, OperationKind::SoftDelete, Vec::new())
        .await
}

/// `POST /v1/namespaces/{ns}/documents/{id}/restore`.
pub(super) async fn restore(writer: Writer, path: DocumentPath) -> Reply<Json<CommitReply>> {
    path.apply(&writer, OperationKind::Restore, Vec::new())
        .await
}

/// `PUT /v1/namespaces/{ns}/documents/{id}/ttl`.
pub(super) async fn set_ttl(
    mut writer: Writer,
    path: DocumentPath,
    payload: Payload,
) -> Reply<Json<CommitReply>> {
    let patch = writer.parse(payload, parse_expiry).await?;
    path.apply(&writer, OperationKind::Patch, patch).await
}

/// `POST /v1/namespaces/{ns}/batch`.
pub(super) async fn batch(
    State(state): State<AppState>,
    start_time: StartTime,
    mut writer: Writer,
    tenant: Tenant,
    payload: Payload,
) -> Reply<Json<BatchReply>> {
    let batch = writer.parse(payload, parse_batch).await?;
    let labels = labels(&batch);
    let outcome = writer.commit(&tenant, batch).await?;
    Ok(Json(BatchReply::new(
        &labels,
        outcome,
        start_time.elapsed_ms(&state),
    )))
}

/// `POST /v1/namespaces/{ns}/expire`.
pub(super) async fn expire(
    State(state): State<AppState>,
    start_time: StartTime,
    tenant: Tenant,
) -> Reply<Json<ExpiryReply>> {
    let expired_count = tenant.expire().await?;
    Ok(Json(ExpiryReply {
        status: "OK",
        expired_count,
        duration_ms: start_time.elapsed_ms(&state),
    }))
}
