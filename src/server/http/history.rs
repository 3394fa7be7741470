//! Routes for branches, copies, snapshots, backups, merges, undos and the versions of a document.

use axum::Json;
use axum::extract::State;
use axum::response::{IntoResponse, Response};

use super::AppState;
use super::body::{Payload, charge_response};
use super::caller::Caller;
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
use super::extract::{NamedPath, Namespace, StartTime};
use super::operations::{Runner, respond};
use super::permission::{Action, check_operator};
use super::tenant::Tenant;
use crate::engine::{BackupReport, Merge, Operation, Report, Undo};
use crate::error::{Error, Result};
use crate::query::request::Point;
use crate::tenancy::{check_result_count, check_status};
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
    tenant: &Tenant,
    fork: Fork,
) -> Answer {
    let (state, name) = (&runner.state, tenant.name());
    match fork {
        Fork::Branch(source) => {
            tenant.caller().allow(Action::Inspect, &source)?;
            let report = state.engine.branch(name, &source).await?;
            Ok(Json(copy_reply(&report, started.elapsed_ms(state))).into_response())
        }
        // Any other client would take a 202 for the finished copy.
        Fork::Copy(copy) => {
            respond(
                name,
                &*begin_copy(tenant, copy).await?,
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
    tenant: Tenant,
    sent: Payload,
) -> Answer {
    let (copy, _reservation) = sent.parse(&state, parse_copy).await?;
    let token = begin_copy(&tenant, copy).await?.token();
    Ok(Json(OperationHandle {
        status: OperationState::Running,
        token,
    })
    .into_response())
}

async fn begin_copy(tenant: &Tenant, copy: CopyRequest) -> Result<std::sync::Arc<Operation>> {
    let (state, name) = (tenant.state(), tenant.name());
    let other = match &copy.api_key {
        Some(key) => Some(
            state
                .tenancy
                .auth
                .authenticate(Some(key))
                .await
                .map_err(|error| error.within("`source_api_key`"))?,
        ),
        None => None,
    };
    let reader = other.as_deref().unwrap_or(tenant.caller().principal());
    if state.engine.is_own(&copy.location) {
        Action::Inspect.check(reader, Some(&copy.source))?;
        check_status(&copy.source, state.tenancy.terms(&copy.source).0, false)?;
    } else {
        // Another URL may lead to this bucket, or to other tenants' backups.
        check_operator(reader, "a copy from another bucket")?;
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
    caller: Caller,
    NamedPath(name, snapshot): NamedPath,
    parameters: Parameters,
    sent: Payload,
) -> Answer {
    refuse_parameters(parameters)?;
    let (target, _reservation) = sent.parse(&state, parse_snapshot_restore).await?;
    caller.allow(Action::Manage, target.as_ref().unwrap_or(&name))?;
    let report = state
        .engine
        .restore_snapshot(&name, &snapshot, target.as_ref())
        .await?;
    Ok(Json(RestoreReply::new(&report, started.elapsed_ms(&state))).into_response())
}

/// `POST /v1/namespaces/{ns}/backups`.
pub(super) async fn create_backup(
    runner: Runner,
    caller: Caller,
    Namespace(name): Namespace,
    parameters: Parameters,
    sent: Payload,
) -> Answer {
    refuse_parameters(parameters)?;
    let ((backup, url, is_full), _reservation) = sent.parse(&runner.state, parse_backup).await?;
    let url = allow_destination(&caller, url)?;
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
    caller: Caller,
    Namespace(name): Namespace,
    parameters: Parameters,
) -> Answer {
    let url = destination(&caller, parameters)?;
    let list = if caller.principal().is_operator() {
        state.engine.backup_list(&name, url.as_deref()).await?
    } else {
        state.engine.tenant_backups(&name).await?
    };
    Ok(Json(Backups {
        backups: list.backups.into_iter().map(Into::into).collect(),
        unreadable: (!list.unreadable.is_empty()).then_some(list.unreadable),
    })
    .into_response())
}

/// `DELETE /v1/namespaces/{ns}/backups/{name}`.
pub(super) async fn delete_backup(
    State(state): State<AppState>,
    caller: Caller,
    NamedPath(name, backup): NamedPath,
    parameters: Parameters,
) -> Answer {
    let url = destination(&caller, parameters)?;
    allow_backup(&caller, &name, &backup).await?;
    state
        .engine
        .delete_backup(&name, &backup, url.as_deref())
        .await?;
    Ok(Json(Status::OK).into_response())
}

/// `GET /v1/namespaces/{ns}/backups/{name}/verify`.
pub(super) async fn verify_backup(
    runner: Runner,
    caller: Caller,
    NamedPath(name, backup): NamedPath,
    parameters: Parameters,
) -> Answer {
    let url = destination(&caller, parameters)?;
    allow_backup(&caller, &name, &backup).await?;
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
    caller: Caller,
    NamedPath(name, backup): NamedPath,
    parameters: Parameters,
    sent: Payload,
) -> Answer {
    refuse_parameters(parameters)?;
    let ((url, target), _reservation) = sent.parse(&runner.state, parse_backup_restore).await?;
    let url = allow_destination(&caller, url)?;
    caller.allow(Action::Manage, target.as_ref().unwrap_or(&name))?;
    allow_backup(&caller, &name, &backup).await?;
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
    tenant: Tenant,
    parameters: Parameters,
    sent: Payload,
) -> Answer {
    refuse_parameters(parameters)?;
    let (request, _reservation) = sent.parse(&runner.state, parse_merge).await?;
    tenant.caller().allow(Action::Inspect, &request.from)?;
    let author = tenant.author();
    runner
        .run(tenant.name(), |engine, name| async move {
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
    tenant: Tenant,
    parameters: Parameters,
    sent: Payload,
) -> Answer {
    refuse_parameters(parameters)?;
    let (request, _reservation) = sent.parse(&runner.state, parse_undo).await?;
    let author = tenant.author();
    runner
        .run(tenant.name(), |engine, name| async move {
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
    caller: Caller,
    tenant: Tenant,
    NamedPath(name, id): NamedPath,
    parameters: Parameters,
) -> Answer {
    let max = tenant.quotas().max_results_per_query.unwrap_or(u64::MAX);
    let (mut since, mut limit) = (None, max.clamp(1, VERSIONS as u64) as usize);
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
    check_result_count(max, limit)?;
    let versions = state
        .engine
        .versions(&name, &RawValue::id_of_text(&id), since.as_ref(), limit)
        .await?;
    Ok(json_bytes(charge_response(
        &caller,
        encode_versions(&versions)?,
    )?))
}

fn destination(caller: &Caller, parameters: Parameters) -> Result<Option<String>> {
    allow_destination(
        caller,
        known_only(parameters, &["destination_url"])?
            .pop()
            .map(|(_, url)| url),
    )
}

/// Other destinations than the default are opened with the server's credentials, so only operators choose them.
fn allow_destination(caller: &Caller, url: Option<String>) -> Result<Option<String>> {
    url.map(|url| check_operator(caller.principal(), "`destination_url`").map(|()| url))
        .transpose()
}

/// Backups outlive their tenant, and the name's next one must not get them.
async fn allow_backup(caller: &Caller, name: &NamespaceName, backup: &str) -> Result<()> {
    let (principal, engine) = (caller.principal(), &caller.state().engine);
    if principal.is_operator() || !engine.is_retired_backup(name, backup).await? {
        return Ok(());
    }
    check_operator(
        principal,
        "a backup from before an operator deleted the namespace",
    )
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
