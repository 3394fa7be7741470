//! The embeddings of a namespace, each named by the vector attribute that it fills.

use axum::Json;
use axum::response::IntoResponse;
use elacsym_api::wire::namespace::embeddings::{
    Comparison, Embeddings, ModelInput, parse_comparison, parse_embedding_change,
    parse_new_embedding,
};
use elacsym_api::wire::parameters::Parameters;
use elacsym_api::wire::status::Status;
use elacsym_api::{Payload, Tenant};

use super::error::Reply;
use super::extract::PathName;
use crate::config::ModelSettings;
use crate::types::embedding::EmbeddingUpdate;

/// `GET /v1/namespaces/{ns}/embeddings`.
pub(super) async fn list(tenant: Tenant) -> Reply<Json<Embeddings>> {
    Ok(Json(tenant.embeddings().await?.into()))
}

/// `GET /v1/namespaces/{ns}/model-input`.
pub(super) async fn model_input(tenant: Tenant, parameters: Parameters) -> Reply<Json<ModelInput>> {
    let model = parameters.only(&["model"])?.text("model");
    let limits = tenant.model_input(model.unwrap_or(ModelSettings::DEFAULT_NAME));
    Ok(Json(limits.await?.into()))
}

/// `PUT /v1/namespaces/{ns}/embeddings/{name}`.
pub(super) async fn add(
    tenant: Tenant,
    PathName(attribute): PathName,
    payload: Payload,
) -> Reply<Json<Status>> {
    let ((source, mut spec), _reservation) = payload.parse(parse_new_embedding).await?;
    spec.attribute = Some(attribute);
    tenant.add_embedding(&source, spec).await?;
    Ok(Json(Status::OK))
}

/// `PATCH /v1/namespaces/{ns}/embeddings/{name}`.
pub(super) async fn update(
    tenant: Tenant,
    PathName(attribute): PathName,
    payload: Payload,
) -> Reply<Json<Status>> {
    let (update, _reservation) = payload.parse(parse_embedding_change).await?;
    tenant.update_embedding(&attribute, update).await?;
    Ok(Json(Status::OK))
}

/// `DELETE /v1/namespaces/{ns}/embeddings/{name}`.
pub(super) async fn remove(tenant: Tenant, PathName(attribute): PathName) -> Reply<Json<Status>> {
    tenant
        .update_embedding(&attribute, EmbeddingUpdate::Remove)
        .await?;
    Ok(Json(Status::OK))
}

/// `POST /v1/namespaces/{ns}/embeddings/{name}/compare`.
pub(super) async fn compare(
    tenant: Tenant,
    PathName(attribute): PathName,
    payload: Payload,
) -> Reply {
    let ((queries, limit), _reservation) = payload.parse(parse_comparison).await?;
    let comparison = tenant.compare_embedding(&attribute, queries, limit).await?;
    Ok(Json(Comparison::from(&comparison)).into_response())
}
