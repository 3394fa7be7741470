//! The routes for aliases.

use axum::Json;
use elacsym_api::wire::admin::aliases::{AliasView, Aliases, parse_alias};
use elacsym_api::wire::admin::page::Page;
use elacsym_api::wire::parameters::Parameters;
use elacsym_api::wire::status::Status;
use elacsym_api::{Caller, Payload};

use super::error::Reply;
use super::extract::PathName;
use crate::types::NamespaceName;

/// `GET /v1/aliases`.
pub(super) async fn list(caller: Caller, parameters: Parameters) -> Reply<Json<Aliases>> {
    Ok(Json(caller.aliases(Page::parse(&parameters)?).await?))
}

/// `GET /v1/aliases/{name}`.
pub(super) async fn get(caller: Caller, PathName(name): PathName) -> Reply<Json<AliasView>> {
    Ok(Json(caller.alias(&NamespaceName::parse(&name)?).await?))
}

/// `PUT /v1/aliases/{name}`.
pub(super) async fn put(
    caller: Caller,
    PathName(name): PathName,
    payload: Payload,
) -> Reply<Json<AliasView>> {
    let (change, _reservation) = payload
        .parse(move |body, meter| parse_alias(&name, body, meter))
        .await?;
    Ok(Json(caller.put_alias(change).await?))
}

/// `DELETE /v1/aliases/{name}`.
pub(super) async fn delete(caller: Caller, PathName(name): PathName) -> Reply<Json<Status>> {
    caller.delete_alias(&NamespaceName::parse(&name)?).await?;
    Ok(Json(Status::OK))
}
