//! Routes for branches, copies, snapshots, backups, merges, undos and the versions of a document.

use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};

use super::AppState;
use super::body::{Payload, charge_response};
use super::data_plane::json_bytes;
use super::dto::copy::{CopyRequest, Fork, parse_copy};
use super::dto::history::{
    Backups, CheckpointView, RestoreReply, Snapshots, encode_versions, parse_backup,
    parse_backup_restore, parse_merge, parse_snapshot, parse_snapshot_restore, parse_undo,
};
use super::dto::operation::{OperationHandle, OperationState};
use super::dto::status::Status;
use super::dto::written::copy_reply;
use super::error::Problem;
use super::extension::{Parameters, known_only};
use super::extract::{Author, NamedPath, Namespace, StartTime};
use super::operations::{Runner, respond};
use crate::engine::{BackupReport, Merge, Operation, Report, Undo};
use crate::error::{Error, Result};
use crate::query::request::Point;
use crate::types::document::RawValue;
use crate::types::{NamespaceName, WalSeq};

/// The default and the maximum number of versions in a response.
const VERSIONS: usize = 20;
const VERSIONS_MAX: usize = 1_000;

type Answer = Result<Response, Problem>;

/// Responds to a write that branches or copies.
pub(super) async fn fork(
    runner: Runner,
    started: StartTime,
    name: &NamespaceName,
    fork: Fork,
) -> Answer {
    let state = &runner.state;
    match fork {
        Fork::Branch(source) => {
            let report = state.engine.branch(name, &source).await?;
            Ok(Json(copy_reply(&report, started.elapsed_ms(state))).into_response())
        }
        // Any other client would take a 202 for the finished copy.
        Fork::Copy(copy) => {
            respond(
                name,
                &*begin_copy(state, name, copy)?,
                if runner.may_poll {
                    runner.wait_ms
                } else {
                    u64::MAX
                },
            )
            .await
        }
    }
}

/// `POST /v2/namespaces/{ns}/async`: starts a copy.
pub(super) async fn start_copy(
    State(state): State<AppState>,
    Namespace(name): Namespace,
    sent: Payload,
) -> Answer {
    let (copy, _reservation) = sent.parse(&state, parse_copy).await?;
    let token = begin_copy(&state, &name, copy)?.token();
    Ok(Json(OperationHandle {
        status: OperationState::Running,
        token,
    })
    .into_response())
}

fn begin_copy(
    state: &AppState,
    name: &NamespaceName,
    copy: CopyRequest,
) -> Result<std::sync::Arc<Operation>> {
    if let Some(key) = &copy.api_key {
        state
            .keyring
            .verify(Some(key))
            .map_err(|error| error.within("`source_api_key`"))?;
    }
    let (engine, target) = (state.engine.clone(), name.clone());
    state.engine.begin(
        name,
        Box::pin(async move {
            engine
                .copy(&target, &copy.source, &copy.location)
                .await
                .map(Report::Copy)
        }),
    )
}

/// `POST /v1/namespaces/{ns}/snapshots`.
pub(super) async fn create_snapshot(
    State(state): State<AppState>,
    Namespace(name): Namespace,
    sent: Payload,
) -> Answer {
    let (snapshot, _reservation) = sent.parse(&state, parse_snapshot).await?;
    let created = state.engine.create_snapshot(&name, &snapshot).await?;
    Ok(Json(CheckpointView::from((snapshot, created))).into_response())
}

/// `GET /v1/namespaces/{ns}/snapshots`.
pub(super) async fn snapshots(State(state): State<AppState>, Namespace(name): Namespace) -> Answer {
    let snapshots = state
        .engine
        .snapshots(&name)
        .await?
        .into_iter()
        .map(Into::into)
        .collect();
    Ok(Json(Snapshots { snapshots }).into_response())
}

/// `DELETE /v1/namespaces/{ns}/snapshots/{name}`.
pub(super) async fn delete_snapshot(
    State(state): State<AppState>,
    NamedPath(name, snapshot): NamedPath,
) -> Answer {
    state.engine.delete_snapshot(&name, &snapshot).await?;
    Ok(Json(Status::OK).into_response())
}

/// `POST /v1/namespaces/{ns}/snapshots/{name}/restore`.
pub(super) async fn restore_snapshot(
    State(state): State<AppState>,
    started: StartTime,
    NamedPath(name, snapshot): NamedPath,
    parameters: Parameters,
    sent: Payload,
) -> Answer {
    refuse_parameters(parameters)?;
    let (target, _reservation) = sent.parse(&state, parse_snapshot_restore).await?;
    let report = state
        .engine
        .restore_snapshot(&name, &snapshot, target.as_ref())
        .await?;
    Ok(Json(RestoreReply::new(&report, started.elapsed_ms(&state))).into_response())
}

/// `POST /v1/namespaces/{ns}/backups`.
pub(super) async fn create_backup(
    runner: Runner,
    Namespace(name): Namespace,
    parameters: Parameters,
    sent: Payload,
) -> Answer {
    refuse_parameters(parameters)?;
    let ((backup, url, is_full), _reservation) = sent.parse(&runner.state, parse_backup).await?;
    runner
        .run(&name, |engine, name| async move {
            engine
                .create_backup(&name, &backup, url.as_deref(), is_full)
                .await
                .map(Report::Backup)
        })
        .await
}

/// `GET /v1/namespaces/{ns}/backups`.
pub(super) async fn backups(
    State(state): State<AppState>,
    Namespace(name): Namespace,
    parameters: Parameters,
) -> Answer {
    let backups = state
        .engine
        .backups(&name, destination(parameters)?.as_deref())
        .await?;
    Ok(Json(Backups {
        backups: backups.into_iter().map(Into::into).collect(),
    })
    .into_response())
}

/// `DELETE /v1/namespaces/{ns}/backups/{name}`.
pub(super) async fn delete_backup(
    State(state): State<AppState>,
    NamedPath(name, backup): NamedPath,
    parameters: Parameters,
) -> Answer {
    state
        .engine
        .delete_backup(&name, &backup, destination(parameters)?.as_deref())
        .await?;
    Ok(Json(Status::OK).into_response())
}

/// `GET /v1/namespaces/{ns}/backups/{name}/verify`.
pub(super) async fn verify_backup(
    runner: Runner,
    NamedPath(name, backup): NamedPath,
    parameters: Parameters,
) -> Answer {
    let url = destination(parameters)?;
    let verify = |engine: crate::engine::Engine, name| async move {
        let verified = engine.verify_backup(&name, &backup, url.as_deref()).await?;
        Ok(Report::Backup(BackupReport {
            name: backup,
            backup: verified,
            copied_files: 0,
            copied_bytes: 0,
        }))
    };
    runner.run(&name, verify).await
}

/// `POST /v1/namespaces/{ns}/backups/{name}/restore`.
pub(super) async fn restore_backup(
    runner: Runner,
    NamedPath(name, backup): NamedPath,
    parameters: Parameters,
    sent: Payload,
) -> Answer {
    refuse_parameters(parameters)?;
    let ((url, target), _reservation) = sent.parse(&runner.state, parse_backup_restore).await?;
    runner
        .run(&name, |engine, name| async move {
            engine
                .restore_backup(&name, &backup, url.as_deref(), target.as_ref())
                .await
                .map(Report::Restore)
        })
        .await
}

/// `POST /v1/namespaces/{ns}/merge`.
pub(super) async fn merge(
    runner: Runner,
    Namespace(name): Namespace,
    Author(author): Author,
    parameters: Parameters,
    sent: Payload,
) -> Answer {
    refuse_parameters(parameters)?;
    let (request, _reservation) = sent.parse(&runner.state, parse_merge).await?;
    runner
        .run(&name, |engine, name| async move {
            engine
                .merge(&name, &Merge { author, ..request })
                .await
                .map(Report::Merge)
        })
        .await
}

/// `POST /v1/namespaces/{ns}/undo`.
pub(super) async fn undo(
    runner: Runner,
    Namespace(name): Namespace,
    Author(author): Author,
    parameters: Parameters,
    sent: Payload,
) -> Answer {
    refuse_parameters(parameters)?;
    let (request, _reservation) = sent.parse(&runner.state, parse_undo).await?;
    runner
        .run(&name, |engine, name| async move {
            engine
                .undo(&name, &Undo { author, ..request })
                .await
                .map(Report::Undo)
        })
        .await
}

/// `GET /v1/namespaces/{ns}/documents/{id}/history`.
pub(super) async fn versions(
    State(state): State<AppState>,
    NamedPath(name, id): NamedPath,
    parameters: Parameters,
) -> Answer {
    let (mut since, mut limit) = (None, VERSIONS);
    for (parameter, value) in known_only(parameters, &["limit", "since_seq"])? {
        let wrong = |expected: &str| {
            Error::invalid(format!(
                "parameter `{parameter}`: expected {expected}, found `{value}`"
            ))
        };
        match parameter.as_str() {
            "limit" => {
                limit = value
                    .parse()
                    .ok()
                    .filter(|limit| (1..=VERSIONS_MAX).contains(limit))
                    .ok_or_else(|| wrong(&format!("1 to {VERSIONS_MAX}")))?
            }
            _ => {
                since = Some(Point::from(WalSeq(
                    value.parse().map_err(|_| wrong("a sequence number"))?,
                )))
            }
        }
    }
    let versions = state
        .engine
        .versions(&name, &RawValue::id_of_text(&id), since.as_ref(), limit)
        .await?;
    Ok(json_bytes(charge_response(
        &state,
        encode_versions(&versions)?,
    )?))
}

fn destination(parameters: Parameters) -> Result<Option<String>> {
    Ok(known_only(parameters, &["destination_url"])?
        .pop()
        .map(|(_, url)| url))
}

/// An ignored `?target=` or `?dry_run=` would overwrite documents.
fn refuse_parameters(parameters: Parameters) -> Result<()> {
    match parameters
        .ok()
        .and_then(|mut parameters| parameters.0.pop())
    {
        Some((name, _)) => Err(Error::invalid(format!(
            "parameter `{name}`: expected the options in the JSON body"
        ))),
        None => Ok(()),
    }
}
