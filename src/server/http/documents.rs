//! Routes for single documents, batches of operations and expiry.

use axum::Json;
use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::response::Response;

use super::AppState;
use super::body::{Payload, charge_response};
use super::data_plane::json_bytes;
use super::dto::documents::{
    BatchReply, CommitReply, ExpiryReply, parse_batch, parse_document, parse_expiry, write_of,
};
use super::dto::reply::encode;
use super::dto::views::{RowFormat, RowView};
use super::error::Problem;
use super::extension::{Parameters, known_only, metric_of, seconds_of};
use super::extract::{NamedPath, Namespace, StartTime};
use super::tenant::Tenant;
use super::writer::Writer;
use crate::error::Result;
use crate::query::reply::SubqueryResult;
use crate::query::request::Query;
use crate::tenancy::existing;
use crate::types::document::{Document, RawAttributes, RawValue, WriteBatch};
use crate::types::operation::{DocumentOperation, OperationKind, document_not_found};
use crate::types::system::TTL_SECONDS;

/// The lifetime option, as a query parameter or a field of the body.
const TTL_OPTION: &str = "ttl_seconds";

type Answer<T = CommitReply> = Result<Json<T>, Problem>;

/// The namespace and document id of a path.
pub(super) struct DocumentPath {
    tenant: Tenant,
    id: RawValue,
}

impl FromRequestParts<AppState> for DocumentPath {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, Problem> {
        let NamedPath(_, id) = NamedPath::from_request_parts(parts, state).await?;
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
        write_of(vec![DocumentOperation { kind, document }])
    }

    async fn commit(&self, writer: &Writer, kind: OperationKind, batch: WriteBatch) -> Answer {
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
    ) -> Answer {
        self.commit(writer, kind, self.write(kind, attributes))
            .await
    }
}

/// `GET /v1/namespaces/{ns}/documents/{id}`.
pub(super) async fn get(path: DocumentPath) -> Result<Response, Problem> {
    let mut response = path
        .tenant
        .query(&mut Query::document(path.id.clone()).into())
        .await?;
    let rows = response
        .found
        .pop()
        .map(SubqueryResult::into_rows)
        .unwrap_or_default();
    let row = rows.first().ok_or_else(|| document_not_found(&path.id))?;
    let bytes = encode(&RowView {
        row,
        format: RowFormat::of(&response.nesting),
    })?;
    Ok(json_bytes(charge_response(path.tenant.caller(), bytes)?))
}

/// `PUT /v1/namespaces/{ns}/documents/{id}`.
pub(super) async fn put(
    writer: Writer,
    path: DocumentPath,
    parameters: Parameters,
    sent: Payload,
) -> Answer {
    write(OperationKind::Upsert, writer, path, parameters, sent).await
}

/// `PATCH /v1/namespaces/{ns}/documents/{id}`.
pub(super) async fn patch(
    writer: Writer,
    path: DocumentPath,
    parameters: Parameters,
    sent: Payload,
) -> Answer {
    write(OperationKind::Patch, writer, path, parameters, sent).await
}

async fn write(
    kind: OperationKind,
    mut writer: Writer,
    path: DocumentPath,
    parameters: Parameters,
    sent: Payload,
) -> Answer {
    let id = path.id.clone();
    let mut attributes = writer
        .parse(sent, move |body, meter| parse_document(body, meter, &id))
        .await?;
    // A document that is read and written back must not expire because of an attribute with this name.
    if let Some((name, _)) = attributes
        .iter_mut()
        .find(|(name, _)| **name == *TTL_OPTION)
        && !has_attribute(&path.tenant, TTL_OPTION).await?
    {
        *name = TTL_SECONDS.into();
    }
    let mut batch = path.write(kind, attributes);
    for (name, value) in known_only(parameters, &[TTL_OPTION, "distance_metric"])? {
        match name.as_str() {
            TTL_OPTION => batch.ttl_seconds = Some(seconds_of(&name, &value)?),
            _ => batch.distance_metric = Some(metric_of(&name, &value)?),
        }
    }
    path.commit(&writer, kind, batch).await
}

async fn has_attribute(tenant: &Tenant, attribute: &str) -> Result<bool> {
    let description = existing(tenant.describe().await)?;
    Ok(description.is_some_and(|description| description.schema.get(attribute).is_some()))
}

/// `DELETE /v1/namespaces/{ns}/documents/{id}`.
pub(super) async fn delete(writer: Writer, path: DocumentPath) -> Answer {
    path.apply(&writer, OperationKind::Delete, Vec::new()).await
}

/// `POST /v1/namespaces/{ns}/documents/{id}/soft-delete`.
pub(super) async fn soft_delete(writer: Writer, path: DocumentPath) -> Answer {
    path.apply(&writer, OperationKind::SoftDelete, Vec::new())
        .await
}

/// `POST /v1/namespaces/{ns}/documents/{id}/restore`.
pub(super) async fn restore(writer: Writer, path: DocumentPath) -> Answer {
    path.apply(&writer, OperationKind::Restore, Vec::new())
        .await
}

/// `PUT /v1/namespaces/{ns}/documents/{id}/ttl`.
pub(super) async fn set_ttl(mut writer: Writer, path: DocumentPath, sent: Payload) -> Answer {
    let patch = writer.parse(sent, parse_expiry).await?;
    path.apply(&writer, OperationKind::Patch, patch).await
}

/// `POST /v1/namespaces/{ns}/batch`.
pub(super) async fn batch(mut writer: Writer, tenant: Tenant, sent: Payload) -> Answer<BatchReply> {
    let batch = writer.parse(sent, parse_batch).await?;
    Ok(Json(writer.commit_batch(&tenant, batch).await?))
}

/// `POST /v1/namespaces/{ns}/expire`.
pub(super) async fn expire(
    State(state): State<AppState>,
    started: StartTime,
    Namespace(name): Namespace,
) -> Answer<ExpiryReply> {
    let expired_count = state.engine.expire(&name).await?;
    Ok(Json(ExpiryReply {
        status: "OK",
        expired_count,
        duration_ms: started.elapsed_ms(&state),
    }))
}
