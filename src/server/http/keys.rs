//! The admin API for stored keys.

use axum::Json;
use axum::extract::State;

use super::AppState;
use super::admin::{Answer, page_of};
use super::body::Payload;
use super::caller::Caller;
use super::dto::keys::{KeyQuotasView, KeyView, Keys, parse_key, parse_key_quotas, parse_rotation};
use super::dto::status::Status;
use super::extension::Parameters;
use super::extract::PathName;

/// `POST /v1/admin/keys`.
pub(super) async fn create(
    State(state): State<AppState>,
    caller: Caller,
    sent: Payload,
) -> Answer<KeyView> {
    let ((spec, limit), _reservation) = sent.parse(&state, parse_key).await?;
    Ok(Json(
        state
            .tenancy
            .create_key(caller.principal().label(), spec, limit)
            .await?
            .into(),
    ))
}

/// `GET /v1/admin/keys`.
pub(super) async fn list(State(state): State<AppState>, parameters: Parameters) -> Answer<Keys> {
    let (log, (cursor, size)) = (&state.tenancy.log, page_of(parameters)?);
    log.refresh().await?;
    let mut keys: Vec<_> = log.read(|directory| {
        directory
            .keys(cursor.as_deref())
            .take(size + 1)
            .cloned()
            .collect()
    });
    let next_cursor = (keys.len() > size).then(|| keys[size - 1].name.clone());
    keys.truncate(size);
    Ok(Json(Keys {
        keys: keys.into_iter().map(Into::into).collect(),
        next_cursor,
    }))
}

/// `GET /v1/admin/keys/{name}`.
pub(super) async fn get(
    State(state): State<AppState>,
    PathName(name): PathName,
) -> Answer<KeyView> {
    Ok(Json(state.tenancy.auth.key(&name).await?.into()))
}

/// `GET /v1/admin/keys/{name}/quotas`.
pub(super) async fn quotas(
    State(state): State<AppState>,
    PathName(name): PathName,
) -> Answer<KeyQuotasView> {
    Ok(Json(state.tenancy.key_quotas(&name).await?.into()))
}

/// `PUT /v1/admin/keys/{name}/quotas`.
pub(super) async fn set_quotas(
    State(state): State<AppState>,
    caller: Caller,
    PathName(name): PathName,
    sent: Payload,
) -> Answer<KeyQuotasView> {
    let (limit, _reservation) = sent.parse(&state, parse_key_quotas).await?;
    state
        .tenancy
        .set_key_limit(caller.principal().label(), &name, limit)
        .await?;
    quotas(State(state), PathName(name)).await
}

/// `POST /v1/admin/keys/{name}/rotate`.
pub(super) async fn rotate(
    State(state): State<AppState>,
    caller: Caller,
    PathName(name): PathName,
    sent: Payload,
) -> Answer<KeyView> {
    let (grace_seconds, _reservation) = sent.parse(&state, parse_rotation).await?;
    Ok(Json(
        state
            .tenancy
            .auth
            .rotate_key(caller.principal().label(), &name, grace_seconds)
            .await?
            .into(),
    ))
}

/// `DELETE /v1/admin/keys/{name}`.
pub(super) async fn revoke(
    State(state): State<AppState>,
    caller: Caller,
    PathName(name): PathName,
) -> Answer<Status> {
    state
        .tenancy
        .auth
        .revoke_key(caller.principal().label(), &name)
        .await?;
    Ok(Json(Status::OK))
}
