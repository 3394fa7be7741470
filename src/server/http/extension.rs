//! Elacsym's own operations on a namespace: each handler calls the engine once.

use axum::Json;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::response::{IntoResponse, Response};

use super::AppState;
use super::body::Payload;
use super::dto::compaction::{CompactionConfig, FlushReply, parse_compaction};
use super::dto::stats::StatsReply;
use super::dto::status::Status;
use super::error::Problem;
use super::extract::{Namespace, StartTime};
use super::operations::{WAIT_MS_MAX, respond};
use crate::engine::{FlushOutcome, after_commit};
use crate::error::Error;
use crate::types::DistanceMetric;

/// `POST /v1/namespaces/{ns}/flush`: moves the tail into segments and waits for it.
pub(super) async fn flush(
    State(state): State<AppState>,
    started: StartTime,
    Namespace(name): Namespace,
) -> Result<Response, Problem> {
    let (triggered, seq) = match state.engine.flush(&name).await? {
        FlushOutcome::Done(seq) => (true, seq),
        FlushOutcome::Nothing(seq) => (false, seq),
    };
    let reply = FlushReply {
        duration_ms: started.elapsed_ms(&state),
        flushed_seq: seq.0,
        status: "OK",
        triggered,
    };
    Ok(Json(reply).into_response())
}

/// The parameters of a query string.
pub(super) type Parameters = Result<Query<Vec<(String, String)>>, QueryRejection>;

/// `POST /v1/namespaces/{ns}/compact`: starts a compaction and waits up to `wait_ms` for it.
pub(super) async fn compact(
    State(state): State<AppState>,
    Namespace(name): Namespace,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let (mut if_needed, mut wait_ms) = (false, WAIT_MS_MAX);
    for (name, value) in known_only(parameters, &["if_needed", "wait_ms"])? {
        match name.as_str() {
            "if_needed" => if_needed = flag_of(&name, &value)?,
            _ => wait_ms = wait_of(&name, &value)?,
        }
    }
    let operation = state.engine.begin_compaction(&name, if_needed).await?;
    respond(&name, &operation, wait_ms).await
}

/// `POST /v1/namespaces/{ns}/undelete`: restores the most recently dropped namespace with this name.
pub(super) async fn undelete(
    State(state): State<AppState>,
    Namespace(name): Namespace,
) -> Result<Response, Problem> {
    state.engine.undelete(&name).await?;
    Ok(Json(Status::OK).into_response())
}

/// `GET /v1/namespaces/{ns}/config/compaction`: the compaction settings.
pub(super) async fn compaction(
    State(state): State<AppState>,
    Namespace(name): Namespace,
) -> Result<Response, Problem> {
    let stats = state.engine.stats(&name).await?;
    Ok(Json(CompactionConfig::new(
        &stats.compaction,
        stats.purges_soft_deleted,
    ))
    .into_response())
}

/// `PUT /v1/namespaces/{ns}/config/compaction`: updates the settings and returns them in full.
pub(super) async fn update_compaction(
    State(state): State<AppState>,
    Namespace(name): Namespace,
    sent: Payload,
) -> Result<Response, Problem> {
    let (change, _reservation) = sent.parse(&state, parse_compaction).await?;
    if change.is_empty() {
        return compaction(State(state), Namespace(name)).await;
    }
    state.engine.configure(&name, change).await?;
    let stats = state.engine.stats(&name).await.map_err(after_commit)?;
    let config = CompactionConfig::new(&stats.compaction, stats.purges_soft_deleted);
    Ok(Json(config).into_response())
}

/// `GET /v1/namespaces/{ns}/stats`: storage statistics.
pub(super) async fn stats(
    State(state): State<AppState>,
    Namespace(name): Namespace,
) -> Result<Response, Problem> {
    let stats = state.engine.stats(&name).await?;
    Ok(Json(StatsReply::from(&stats)).into_response())
}

/// Parses a route's only query parameter, a boolean that defaults to false.
pub(super) fn flag(parameters: Parameters, known: &str) -> Result<bool, Error> {
    let mut is_set = false;
    for (name, value) in known_only(parameters, &[known])? {
        is_set = flag_of(&name, &value)?;
    }
    Ok(is_set)
}

/// Returns the query parameters. Errors: `InvalidRequest` for an unknown one.
pub(super) fn known_only(
    parameters: Parameters,
    known: &[&str],
) -> Result<Vec<(String, String)>, Error> {
    let Query(parameters) =
        parameters.map_err(|error| Error::invalid("invalid query string").with_source(error))?;
    let unknown = parameters
        .iter()
        .find(|(name, _)| !known.contains(&name.as_str()));
    match unknown {
        Some((name, _)) => Err(Error::invalid(format!(
            "parameters: expected `{}`, found `{name}`",
            known.join("` or `")
        ))),
        None => Ok(parameters),
    }
}

pub(super) fn flag_of(name: &str, value: &str) -> Result<bool, Error> {
    value.parse().map_err(|_| {
        Error::invalid(format!(
            "parameter `{name}`: expected true or false, found `{value}`"
        ))
    })
}

pub(super) fn seconds_of(name: &str, value: &str) -> Result<u64, Error> {
    let seconds = value.parse().ok().filter(|seconds| *seconds > 0);
    seconds.ok_or_else(|| {
        Error::invalid(format!(
            "parameter `{name}`: expected whole seconds above 0, found `{value}`"
        ))
    })
}

pub(super) fn metric_of(name: &str, value: &str) -> Result<DistanceMetric, Error> {
    DistanceMetric::parse(value).ok_or_else(|| {
        let names = DistanceMetric::ALL.map(DistanceMetric::name).join(", ");
        Error::invalid(format!(
            "parameter `{name}`: expected {names}, found `{value}`"
        ))
    })
}

fn wait_of(name: &str, value: &str) -> Result<u64, Error> {
    let wait_ms = value.parse().ok();
    wait_ms
        .filter(|wait_ms| *wait_ms <= WAIT_MS_MAX)
        .ok_or_else(|| {
            Error::invalid(format!(
                "parameter `{name}`: expected 0 to {WAIT_MS_MAX}, found `{value}`"
            ))
        })
}
