//! Routes for branches, copies, snapshots, backups, merges, undos, erasures and the versions of a document.

use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use elacsym_api::wire::history::copy::{Fork, parse_copy};
use elacsym_api::wire::history::erasure::parse_erasure;
use elacsym_api::wire::history::requests::{
    Backups, BranchReply, CheckpointView, RestoreReply, Snapshots, encode_versions, parse_backup,
    parse_backup_restore, parse_merge, parse_snapshot, parse_snapshot_restore, parse_undo,
};
use elacsym_api::wire::operation::OperationHandle;
use elacsym_api::wire::parameters::Parameters;
use elacsym_api::wire::status::Status;
use elacsym_api::wire::write::reply::copy_reply;
use elacsym_api::{Payload, Tenant};

use super::AppState;
use super::body::charged_json;
use super::error::Reply;
use super::extract::{PathName, StartTime};
use super::operations::{Preferences, hand_out, respond};
use crate::error::Result;
use crate::query::request::Point;
use crate::types::WalSeq;
use crate::types::document::RawValue;
use crate::types::limits::VERSIONS_MAX;

/// Responds to a write that branches or copies.
pub(super) async fn fork(
    preferences: Preferences,
    start_time: StartTime,
    tenant: &Tenant,
    fork: Fork,
) -> Reply {
    let report = match fork {
        Fork::Branch(source) => tenant.branch_from(&source).await?,
        Fork::BranchWith(source, encryption) => tenant.branch_with(&source, &encryption).await?,
        Fork::Copy(copy) => {
            let operation = tenant.begin_copy(copy).await?;
            // Any other client would take a 202 for the finished copy.
            let wait_ms = if preferences.may_poll {
                preferences.wait_ms
            } else {
                u64::MAX
            };
            return respond(tenant, &operation, wait_ms).await;
        }
    };
    let elapsed_ms = start_time.elapsed_ms(tenant.caller().service());
    Ok(Json(copy_reply(&report, elapsed_ms)).into_response())
}

/// `POST /v2/namespaces/{ns}/async`: starts a copy.
pub(super) async fn start_copy(tenant: Tenant, payload: Payload) -> Reply<Json<OperationHandle>> {
    let (copy, _reservation) = payload.parse(parse_copy).await?;
    hand_out(&tenant, &tenant.begin_copy(copy).await?).await
}

/// `POST /v1/namespaces/{ns}/snapshots`.
pub(super) async fn create_snapshot(
    tenant: Tenant,
    payload: Payload,
) -> Reply<Json<CheckpointView>> {
    let (name, _reservation) = payload.parse(parse_snapshot).await?;
    let snapshot = tenant.create_snapshot(&name).await?;
    Ok(Json((name, snapshot).into()))
}

/// `GET /v1/namespaces/{ns}/snapshots`.
pub(super) async fn snapshots(tenant: Tenant) -> Reply<Json<Snapshots>> {
    Ok(Json(tenant.snapshots().await?.into()))
}

/// `GET /v1/namespaces/{ns}/branch`.
pub(super) async fn branch(tenant: Tenant) -> Reply<Json<BranchReply>> {
    let source = tenant.branch_source().await?;
    let source = source.map(|source| source.as_str().to_owned());
    Ok(Json(BranchReply { source }))
}

/// `DELETE /v1/namespaces/{ns}/snapshots/{name}`.
pub(super) async fn delete_snapshot(
    tenant: Tenant,
    PathName(snapshot): PathName,
) -> Reply<Json<Status>> {
    tenant.delete_snapshot(&snapshot).await?;
    Ok(Json(Status::OK))
}

/// `POST /v1/namespaces/{ns}/snapshots/{name}/restore`.
pub(super) async fn restore_snapshot(
    State(state): State<AppState>,
    start_time: StartTime,
    tenant: Tenant,
    PathName(snapshot): PathName,
    payload: Payload,
) -> Reply<Json<RestoreReply>> {
    let (restore, _reservation) = payload.parse(parse_snapshot_restore).await?;
    let tenant = tenant.including_erased(restore.includes_erased);
    let report = tenant
        .restore_snapshot(&snapshot, restore.target.as_ref())
        .await?;
    Ok(Json(RestoreReply::new(
        &report,
        start_time.elapsed_ms(&state),
    )))
}

/// `POST /v1/namespaces/{ns}/backups`.
pub(super) async fn create_backup(
    preferences: Preferences,
    tenant: Tenant,
    payload: Payload,
) -> Reply {
    let ((backup, url, is_full), _reservation) = payload.parse(parse_backup).await?;
    let operation = tenant.begin_backup(backup, url, is_full).await?;
    respond(&tenant, &operation, preferences.wait_ms).await
}

/// `GET /v1/namespaces/{ns}/backups`.
pub(super) async fn backups(tenant: Tenant, parameters: Parameters) -> Reply<Json<Backups>> {
    let backup_list = tenant.backups(destination(&parameters)?).await?;
    Ok(Json(backup_list.into()))
}

/// `DELETE /v1/namespaces/{ns}/backups/{name}`.
pub(super) async fn delete_backup(
    tenant: Tenant,
    PathName(backup): PathName,
    parameters: Parameters,
) -> Reply<Json<Status>> {
    tenant
        .delete_backup(&backup, destination(&parameters)?)
        .await?;
    Ok(Json(Status::OK))
}

/// `GET /v1/namespaces/{ns}/backups/{name}/verify`.
pub(super) async fn verify_backup(
    preferences: Preferences,
    tenant: Tenant,
    PathName(backup): PathName,
    parameters: Parameters,
) -> Reply {
    let url = destination(&parameters)?.map(str::to_owned);
    let operation = tenant.begin_verification(backup, url).await?;
    respond(&tenant, &operation, preferences.wait_ms).await
}

/// `POST /v1/namespaces/{ns}/backups/{name}/restore`.
pub(super) async fn restore_backup(
    preferences: Preferences,
    tenant: Tenant,
    PathName(backup): PathName,
    payload: Payload,
) -> Reply {
    let (restore, _reservation) = payload.parse(parse_backup_restore).await?;
    let tenant = tenant.including_erased(restore.includes_erased);
    let operation = tenant
        .begin_restore(backup, restore.url, restore.target)
        .await?;
    respond(&tenant, &operation, preferences.wait_ms).await
}

/// `POST /v1/namespaces/{ns}/merge`.
pub(super) async fn merge(preferences: Preferences, tenant: Tenant, payload: Payload) -> Reply {
    let ((merge, includes_erased), _reservation) = payload.parse(parse_merge).await?;
    let tenant = tenant.including_erased(includes_erased);
    let operation = tenant.begin_merge(merge).await?;
    respond(&tenant, &operation, preferences.wait_ms).await
}

/// `POST /v1/namespaces/{ns}/undo`.
pub(super) async fn undo(preferences: Preferences, tenant: Tenant, payload: Payload) -> Reply {
    let (undo, _reservation) = payload.parse(parse_undo).await?;
    let operation = tenant.begin_undo(undo).await?;
    respond(&tenant, &operation, preferences.wait_ms).await
}

/// `POST /v1/namespaces/{ns}/erase`.
pub(super) async fn erase(preferences: Preferences, tenant: Tenant, payload: Payload) -> Reply {
    let (erasure, _reservation) = payload.parse(parse_erasure).await?;
    let operation = tenant.begin_erasure(erasure).await?;
    respond(&tenant, &operation, preferences.wait_ms).await
}

/// `GET /v1/namespaces/{ns}/documents/{id}/history`.
pub(super) async fn versions(
    tenant: Tenant,
    PathName(id): PathName,
    parameters: Parameters,
) -> Reply {
    let limit = parameters
        .only(&["limit", "since_seq"])?
        .number("limit", 1..=VERSIONS_MAX)?;
    let start_point = parameters.parse("since_seq", "a sequence number", |seq| seq.parse().ok())?;
    let start_point = start_point.map(|seq| Point::from(WalSeq(seq)));
    let versions = tenant
        .versions(RawValue::id_of_text(&id), start_point, limit)
        .await?;
    charged_json(tenant.caller(), encode_versions(&versions)?)
}

fn destination(parameters: &Parameters) -> Result<Option<&str>> {
    Ok(parameters
        .only(&["destination_url"])?
        .text("destination_url"))
}
