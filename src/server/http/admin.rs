//! The admin API for tenants: quotas, statuses, usage and the audit log.

use axum::Json;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use super::AppState;
use super::authorize::HEADER_BYTES_MAX;
use super::body::Payload;
use super::caller::Caller;
use super::dto::keys::AuditLog;
use super::dto::status::Status;
use super::dto::tenants::{self as dto, TenantStatsReply, TenantView, Tenants, TotalsReply};
use super::error::Problem;
use super::extension::{Parameters, known_only};
use super::extract::Namespace;
use super::paths::VS_TENANTS;
use crate::access::Directory;
use crate::error::{Error, Result};
use crate::format::access::TenantRecord;
use crate::types::{NamespaceName, limits};

/// The default and the maximum size of a page.
const PAGE_SIZE: usize = 100;
const PAGE_SIZE_MAX: usize = 1_000;

pub(super) type Answer<T> = Result<Json<T>, Problem>;

/// Parses the cursor and the size of a page.
pub(super) fn page_of(parameters: Parameters) -> Result<(Option<String>, usize)> {
    let (mut cursor, mut size) = (None, PAGE_SIZE);
    for (name, value) in known_only(parameters, &["cursor", "page_size"])? {
        match name.as_str() {
            _ if value.is_empty() => {}
            "cursor" => cursor = Some(value),
            _ => {
                let parsed = value
                    .parse()
                    .ok()
                    .filter(|size| (1..=PAGE_SIZE_MAX).contains(size));
                size = parsed.ok_or_else(|| {
                    Error::invalid(format!(
                        "parameter `page_size`: expected 1 to {PAGE_SIZE_MAX}, found `{value}`"
                    ))
                })?;
            }
        }
    }
    Ok((cursor, size))
}

fn wrong_cursor() -> Error {
    Error::invalid("invalid `cursor`: expected the `next_cursor` of this listing")
}

fn view(state: &AppState, tenant: TenantRecord) -> TenantView {
    let deletes_at = state.tenancy.deletion_time(&tenant);
    TenantView::new(tenant, deletes_at)
}

/// `POST /v1/admin/namespaces`.
pub(super) async fn create(
    State(state): State<AppState>,
    caller: Caller,
    sent: Payload,
) -> Answer<TenantView> {
    let ((id, name, quotas), _reservation) = sent.parse(&state, dto::parse_tenant).await?;
    let quotas = quotas.unwrap_or(state.tenancy.default_quotas());
    let tenant = state
        .tenancy
        .create(caller.principal().label(), &id, name.as_deref(), quotas)
        .await?;
    Ok(Json(view(&state, tenant)))
}

/// `GET /v1/admin/namespaces`.
pub(super) async fn list(State(state): State<AppState>, parameters: Parameters) -> Answer<Tenants> {
    let (cursor, size) = page_of(parameters)?;
    let after = cursor
        .as_deref()
        .map(NamespaceName::parse)
        .transpose()
        .map_err(|_| wrong_cursor())?;
    let (tenants, next) = state.tenancy.list(after.as_ref(), size).await?;
    Ok(Json(Tenants {
        namespaces: tenants
            .into_iter()
            .map(|tenant| view(&state, tenant))
            .collect(),
        next_cursor: next.map(|id| id.to_string()),
    }))
}

/// `GET /admin/namespaces`: VecStore's bare list, with the next page in a `Link` header.
pub(super) async fn list_bare(
    state: State<AppState>,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let Json(page) = list(state, parameters).await?;
    let link = page.next_cursor.map(|cursor| {
        [(
            header::LINK,
            format!("<{VS_TENANTS}?cursor={cursor}>; rel=\"next\""),
        )]
    });
    Ok((link, Json(page.namespaces)).into_response())
}

/// `GET /v1/admin/namespaces/{ns}`.
pub(super) async fn get(
    State(state): State<AppState>,
    Namespace(id): Namespace,
) -> Answer<TenantView> {
    Ok(Json(view(&state, state.tenancy.tenant(&id).await?)))
}

/// `DELETE /v1/admin/namespaces/{ns}`: deletes permanently.
pub(super) async fn delete(
    State(state): State<AppState>,
    caller: Caller,
    Namespace(id): Namespace,
) -> Answer<Status> {
    state
        .tenancy
        .delete(caller.principal().label(), &id)
        .await?;
    Ok(Json(Status::OK))
}

/// `PUT /v1/admin/namespaces/{ns}/quotas`.
pub(super) async fn set_quotas(
    State(state): State<AppState>,
    caller: Caller,
    Namespace(id): Namespace,
    sent: Payload,
) -> Answer<TenantView> {
    let (update, _reservation) = sent.parse(&state, dto::parse_quotas).await?;
    let tenant = state
        .tenancy
        .set_quotas(caller.principal().label(), &id, |old| update.apply(old))
        .await?;
    Ok(Json(view(&state, tenant)))
}

/// `PUT /v1/admin/namespaces/{ns}/status`.
pub(super) async fn set_status(
    State(state): State<AppState>,
    caller: Caller,
    Namespace(id): Namespace,
    sent: Payload,
) -> Answer<TenantView> {
    let (status, _reservation) = sent.parse(&state, dto::parse_status).await?;
    Ok(Json(view(
        &state,
        state
            .tenancy
            .set_status(caller.principal().label(), &id, status)
            .await?,
    )))
}

/// `GET /v1/admin/namespaces/{ns}/stats`.
pub(super) async fn stats(
    State(state): State<AppState>,
    Namespace(id): Namespace,
) -> Answer<TenantStatsReply> {
    Ok(Json(TenantStatsReply::new(
        state.tenancy.stats(&id).await?,
        &state.tenancy.metering,
    )))
}

/// `GET /v1/admin/stats`.
pub(super) async fn totals(State(state): State<AppState>) -> Answer<TotalsReply> {
    Ok(Json(state.tenancy.totals().await?.into()))
}

/// `GET /v1/admin/tiers`.
pub(super) async fn tiers() -> Response {
    Json(dto::tiers()).into_response()
}

/// `GET /v1/admin/audit`.
pub(super) async fn audit(
    State(state): State<AppState>,
    parameters: Parameters,
) -> Answer<AuditLog> {
    let (log, (cursor, size)) = (&state.tenancy.log, page_of(parameters)?);
    let from = cursor
        .map_or(Ok(u64::MAX), |cursor| cursor.parse())
        .map_err(|_| wrong_cursor())?;
    log.refresh().await?;
    let newest = from.min(log.read(Directory::seq));
    let rest = newest.saturating_sub(size as u64);
    let entries = log.entries((rest + 1..=newest).rev().collect()).await?;
    Ok(Json(AuditLog {
        entries: entries.into_iter().map(Into::into).collect(),
        next_cursor: (rest > 0).then(|| rest.to_string()),
    }))
}

/// `GET /v1/limits`: the limits that apply whatever the quotas.
pub(super) async fn limits(State(state): State<AppState>) -> Json<Value> {
    Json(json!({
        "max_attribute_value_bytes": limits::ATTRIBUTE_VALUE_BYTES_MAX,
        "max_attributes": limits::ATTRIBUTES_MAX,
        "max_batch_operations": limits::OPERATIONS_MAX,
        "max_body_bytes": state.settings.max_body_bytes,
        "max_dimension": limits::VECTOR_DIMS_MAX,
        "max_document_bytes": limits::DOCUMENT_BYTES_MAX,
        "max_header_bytes": HEADER_BYTES_MAX,
        "max_id_bytes": limits::ID_BYTES_MAX,
        "max_results_per_query": limits::QUERY_LIMIT_MAX,
        "max_subqueries": limits::SUBQUERIES_MAX,
        "max_vector_attributes": limits::VECTOR_ATTRIBUTES_MAX,
    }))
}
