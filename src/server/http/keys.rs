//! The admin API for stored keys.

use axum::Json;
use elacsym_api::wire::admin::keys::{
    KeyQuotasView, KeyView, Keys, parse_key, parse_key_quotas, parse_rotation,
};
use elacsym_api::wire::admin::page::Page;
use elacsym_api::wire::parameters::Parameters;
use elacsym_api::wire::status::Status;
use elacsym_api::{Operator, Payload};

use super::error::Reply;
use super::extract::PathName;

/// `POST /v1/admin/keys`.
pub(super) async fn create(operator: Operator, payload: Payload) -> Reply<Json<KeyView>> {
    let ((spec, limit), _reservation) = payload.parse(parse_key).await?;
    Ok(Json(operator.create_key(spec, limit).await?))
}

/// `GET /v1/admin/keys`.
pub(super) async fn list(operator: Operator, parameters: Parameters) -> Reply<Json<Keys>> {
    Ok(Json(operator.keys(Page::parse(&parameters)?).await?))
}

/// `GET /v1/admin/keys/{name}`.
pub(super) async fn get(operator: Operator, PathName(name): PathName) -> Reply<Json<KeyView>> {
    Ok(Json(operator.key(&name).await?))
}

/// `GET /v1/admin/keys/{name}/quotas`.
pub(super) async fn quotas(
    operator: Operator,
    PathName(name): PathName,
) -> Reply<Json<KeyQuotasView>> {
    Ok(Json(operator.key_quotas(&name).await?))
}

/// `PUT /v1/admin/keys/{name}/quotas`.
pub(super) async fn set_quotas(
    operator: Operator,
    PathName(name): PathName,
    payload: Payload,
) -> Reply<Json<KeyQuotasView>> {
    let (limit, _reservation) = payload.parse(parse_key_quotas).await?;
    Ok(Json(operator.set_key_quotas(&name, limit).await?))
}

/// `POST /v1/admin/keys/{name}/rotate`.
pub(super) async fn rotate(
    operator: Operator,
    PathName(name): PathName,
    payload: Payload,
) -> Reply<Json<KeyView>> {
    let (grace_seconds, _reservation) = payload.parse(parse_rotation).await?;
    Ok(Json(operator.rotate_key(&name, grace_seconds).await?))
}

/// `DELETE /v1/admin/keys/{name}`.
pub(super) async fn revoke(operator: Operator, PathName(name): PathName) -> Reply<Json<Status>> {
    operator.revoke_key(&name).await?;
    Ok(Json(Status::OK))
}
