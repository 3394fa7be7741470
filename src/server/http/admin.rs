//! The admin API for tenants: quotas, statuses, usage and the audit log.

use axum::Json;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use elacsym_api::wire::admin::keys::AuditLog;
use elacsym_api::wire::admin::page::Page;
use elacsym_api::wire::admin::replication::{Replicas, ReplicationReply};
use elacsym_api::wire::admin::tenants::{self, TenantStatsReply, TenantView, Tenants, TotalsReply};
use elacsym_api::wire::parameters::Parameters;
use elacsym_api::wire::status::Status;
use elacsym_api::{Operator, Owner, Payload};
use serde_json::{Value, json};

use super::AppState;
use super::error::Reply;
use super::extract::Namespace;
use super::headers::HEADER_BYTES_MAX;
use super::paths::VS_TENANTS;
use super::unserved::check_enabled;
use crate::types::limits;

/// `POST /v1/admin/namespaces`.
pub(super) async fn create(operator: Operator, payload: Payload) -> Reply<Json<TenantView>> {
    let ((name, display_name, quotas), _reservation) = payload.parse(tenants::parse_tenant).await?;
    Ok(Json(
        operator.create_tenant(name, display_name, quotas).await?,
    ))
}

/// `GET /v1/admin/namespaces`.
pub(super) async fn list(operator: Operator, parameters: Parameters) -> Reply<Json<Tenants>> {
    Ok(Json(operator.tenants(Page::parse(&parameters)?).await?))
}

/// `GET /admin/namespaces`: VecStore's bare list, with the next page in a `Link` header, unless the settings ask for its guide's form.
pub(super) async fn list_bare(
    State(state): State<AppState>,
    operator: Operator,
    parameters: Parameters,
) -> Reply {
    let Json(page) = list(operator, parameters).await?;
    if state.settings().vecstore_wrap_list {
        return Ok(Json(page).into_response());
    }
    let link = page.next_cursor.map(|cursor| {
        [(
            header::LINK,
            format!("<{VS_TENANTS}?cursor={cursor}>; rel=\"next\""),
        )]
    });
    Ok((link, Json(page.namespaces)).into_response())
}

/// `GET /v1/admin/namespaces/{ns}`.
pub(super) async fn get(owner: Owner) -> Reply<Json<TenantView>> {
    Ok(Json(owner.tenant().await?))
}

/// `DELETE /v1/admin/namespaces/{ns}`: deletes permanently.
pub(super) async fn delete(operator: Operator, Namespace(name): Namespace) -> Reply<Json<Status>> {
    operator.delete_tenant(&name).await?;
    Ok(Json(Status::OK))
}

/// `PUT /v1/admin/namespaces/{ns}/quotas`.
pub(super) async fn set_quotas(
    operator: Operator,
    Namespace(name): Namespace,
    payload: Payload,
) -> Reply<Json<TenantView>> {
    let (update, _reservation) = payload.parse(tenants::parse_quotas).await?;
    Ok(Json(operator.set_quotas(&name, update).await?))
}

/// `PUT /v1/admin/namespaces/{ns}/status`.
pub(super) async fn set_status(
    operator: Operator,
    Namespace(name): Namespace,
    payload: Payload,
) -> Reply<Json<TenantView>> {
    let (status, _reservation) = payload.parse(tenants::parse_status).await?;
    Ok(Json(operator.set_status(&name, status).await?))
}

/// `GET /v1/admin/namespaces/{ns}/stats`.
pub(super) async fn stats(owner: Owner) -> Reply<Json<TenantStatsReply>> {
    Ok(Json(owner.usage().await?))
}

/// `GET /v1/admin/stats`.
pub(super) async fn totals(operator: Operator) -> Reply<Json<TotalsReply>> {
    Ok(Json(operator.totals().await?))
}

/// `GET /v1/admin/tiers`.
pub(super) async fn tiers() -> Response {
    Json(tenants::tiers()).into_response()
}

/// `GET /v1/admin/audit`.
pub(super) async fn audit(operator: Operator, parameters: Parameters) -> Reply<Json<AuditLog>> {
    Ok(Json(operator.audit_log(Page::parse(&parameters)?).await?))
}

/// `GET /v1/limits`: the limits that apply whatever the quotas.
pub(super) async fn limits(State(state): State<AppState>) -> Json<Value> {
    Json(json!({
        "max_attribute_value_bytes": limits::ATTRIBUTE_VALUE_BYTES_MAX,
        "max_attributes": limits::ATTRIBUTES_MAX,
        "max_batch_operations": limits::OPERATIONS_MAX,
        "max_body_bytes": state.settings().max_body_bytes,
        "max_dimension": limits::VECTOR_DIMS_MAX,
        "max_document_bytes": limits::DOCUMENT_BYTES_MAX,
        "max_header_bytes": HEADER_BYTES_MAX,
        "max_id_bytes": limits::ID_BYTES_MAX,
        "max_results_per_query": limits::QUERY_LIMIT_MAX,
        "max_subqueries": limits::SUBQUERIES_MAX,
        "max_vector_attributes": limits::VECTOR_ATTRIBUTES_MAX,
    }))
}

/// `GET /v1/admin/replication`.
pub(super) async fn replication(
    State(state): State<AppState>,
    operator: Operator,
) -> Reply<Json<ReplicationReply>> {
    check_enabled(
        state.settings().replication_status,
        "server.replication_status",
    )?;
    Ok(Json(operator.replication().await?))
}

/// `GET /v1/admin/replication/replicas`.
pub(super) async fn replicas(state: State<AppState>, operator: Operator) -> Reply<Json<Replicas>> {
    let Json(ReplicationReply { replicas, .. }) = replication(state, operator).await?;
    Ok(Json(Replicas { replicas }))
}
