//! Elacsym's own operations on a namespace: flushes, compactions, undeletes, synonyms and statistics.

use axum::Json;
use axum::extract::State;
use axum::response::IntoResponse;
use elacsym_api::wire::namespace::compaction::{CompactionConfig, FlushReply, parse_compaction};
use elacsym_api::wire::namespace::stats::StatsReply;
use elacsym_api::wire::namespace::synonyms::{Synonyms, parse_synonyms};
use elacsym_api::wire::parameters::Parameters;
use elacsym_api::wire::status::Status;
use elacsym_api::{Payload, Tenant};

use super::AppState;
use super::error::Reply;
use super::extract::StartTime;
use super::operations::{WAIT_MS_MAX, respond};
use crate::engine::{CompactionOptions, FlushOutcome};
use crate::error::Error;

/// The most segments that one request rewrites.
const REWRITTEN_SEGMENTS_MAX: usize = 100;

/// `POST /v1/namespaces/{ns}/flush`: moves the tail into segments and waits for it.
pub(super) async fn flush(
    State(state): State<AppState>,
    start_time: StartTime,
    tenant: Tenant,
) -> Reply<Json<FlushReply>> {
    let (has_flushed, seq) = match tenant.flush().await? {
        FlushOutcome::Done(seq) => (true, seq),
        FlushOutcome::Nothing(seq) => (false, seq),
    };
    Ok(Json(FlushReply {
        duration_ms: start_time.elapsed_ms(&state),
        flushed_seq: seq.0,
        status: "OK",
        triggered: has_flushed,
    }))
}

/// `POST /v1/namespaces/{ns}/compact`: starts a compaction, or a rewrite for Iceberg readers, and waits up to `wait_ms` for it.
pub(super) async fn compact(tenant: Tenant, parameters: Parameters) -> Reply {
    let options = CompactionOptions {
        if_needed: parameters.flag("if_needed")?,
        purge_soft_deleted: parameters.flag("purge_soft_deleted")?,
    };
    let wait_ms = parameters.number("wait_ms", 0..=WAIT_MS_MAX)?;
    let operation = match parameters.number("rewrite", 1..=REWRITTEN_SEGMENTS_MAX)? {
        Some(_) if options.purge_soft_deleted => {
            let message = "expected `rewrite` or `purge_soft_deleted`, found both";
            return Err(Error::invalid(message).into());
        }
        Some(max_segments) => tenant.begin_rewrite(max_segments).await?,
        None => tenant.begin_compaction(options).await?,
    };
    respond(&tenant, &operation, wait_ms.unwrap_or(WAIT_MS_MAX)).await
}

/// `POST /v1/namespaces/{ns}/undelete`: restores the most recently dropped namespace with this name.
pub(super) async fn undelete(tenant: Tenant) -> Reply<Json<Status>> {
    tenant.undelete().await?;
    Ok(Json(Status::OK))
}

/// `GET /v1/namespaces/{ns}/config/compaction`: the compaction settings.
pub(super) async fn compaction(tenant: Tenant) -> Reply<Json<CompactionConfig>> {
    let stats = tenant.stats().await?;
    Ok(Json(CompactionConfig::new(
        &stats.compaction,
        stats.purges_soft_deleted,
    )))
}

/// `PUT /v1/namespaces/{ns}/config/compaction`: updates the settings and returns them in full.
pub(super) async fn update_compaction(
    tenant: Tenant,
    payload: Payload,
) -> Reply<Json<CompactionConfig>> {
    let (change, _reservation) = payload.parse(parse_compaction).await?;
    let stats = tenant.update_compaction(change).await?;
    Ok(Json(CompactionConfig::new(
        &stats.compaction,
        stats.purges_soft_deleted,
    )))
}

/// `GET /v1/namespaces/{ns}/config/synonyms`.
pub(super) async fn synonyms(tenant: Tenant) -> Reply<Json<Synonyms>> {
    let synonyms = tenant.synonyms().await?;
    Ok(Json(Synonyms { synonyms }))
}

/// `PUT /v1/namespaces/{ns}/config/synonyms`: replaces the synonyms and returns them.
pub(super) async fn set_synonyms(tenant: Tenant, payload: Payload) -> Reply<Json<Synonyms>> {
    let (synonyms, _reservation) = payload.parse(parse_synonyms).await?;
    tenant.set_synonyms(&synonyms).await?;
    Ok(Json(Synonyms { synonyms }))
}

/// `GET /v1/namespaces/{ns}/stats`: storage statistics.
pub(super) async fn stats(tenant: Tenant) -> Reply {
    Ok(Json(StatsReply::from(&tenant.stats().await?)).into_response())
}
