//! The compatible data plane: each handler parses, calls the engine once, encodes.

use axum::Json;
use axum::body::Body;
use axum::extract::{Query, RawQuery, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::AppState;
use super::body::{Payload, charge_response};
use super::caller::Caller;
use super::dto::copy::{Fork, parse_branch, parse_copy};
use super::dto::estimate::EstimateReply;
use super::dto::namespace::{MetadataVersion, list_view, metadata_view, parse_list, schema_view};
use super::dto::query::parse_query;
use super::dto::recall::{encode_recall, parse_recall};
use super::dto::reply::{PlanReply, encode_query};
use super::dto::schema::parse_schema_body;
use super::dto::settings::parse_settings;
use super::dto::status::{Status, WarmReply};
use super::dto::stream::{Delimiters, encode_stream};
use super::dto::write::{WriteBody, parse_write};
use super::dto::written::encode_write;
use super::error::Problem;
use super::extension::{Parameters, flag};
use super::extract::{Namespace, StartTime, idempotency_key, idempotency_text};
use super::operations::Runner;
use super::stream::{self, WantsEvents, run_query};
use super::tenant::Tenant;
use super::{feed, history};
use crate::engine::after_commit;
use crate::engine::describe::NamespacePage;
use crate::error::Error;
use crate::query::reply::SubqueryResult;
use crate::runtime::Meter;
use crate::telemetry::Span;

type Answer = Result<Response, Problem>;

/// `POST /v2/namespaces/{ns}`.
pub(super) async fn write(
    State(state): State<AppState>,
    started: StartTime,
    tenant: Tenant,
    headers: HeaderMap,
    RawQuery(parameters): RawQuery,
    sent: Payload,
) -> Answer {
    let key = idempotency_text(&headers)?;
    let ((body, key), _reservation) = sent
        .parse(&state, move |bytes, meter| {
            // The clients' `branch_from` and `copy_from` may send the same bare body, and differ only in this parameter.
            let mut parameters = parameters.iter().flat_map(|text| text.split('&'));
            let body = match parameters.find_map(|one| one.strip_prefix("stainless_overload=")) {
                Some("branchFrom") => WriteBody::Fork(Fork::Branch(parse_branch(bytes, meter)?)),
                Some("copyFrom") => WriteBody::Fork(Fork::Copy(parse_copy(bytes, meter)?)),
                _ => parse_write(bytes, meter)?,
            };
            Ok((body, key.map(|text| idempotency_key(&text, bytes))))
        })
        .await?;
    let batch = match body {
        WriteBody::Batch(batch) => *batch,
        WriteBody::Fork(fork) => {
            return Box::pin(history::fork(
                Runner::new(&state, &headers),
                started,
                &tenant,
                fork,
            ))
            .await;
        }
    };
    let conditional = batch.reads_documents();
    let outcome = tenant.write(batch, key).await?;
    let elapsed_ms = started.elapsed_ms(&state);
    let _span = Span::child("encode");
    Ok(json_bytes(encode_write(&outcome, conditional, elapsed_ms)?))
}

/// `POST /v2/namespaces/{ns}/query`.
pub(super) async fn query(
    State(state): State<AppState>,
    started: StartTime,
    tenant: Tenant,
    WantsEvents(wants_events, last_event): WantsEvents,
    sent: Payload,
) -> Answer {
    let (mut body, _reservation) = sent.parse(&state, parse_query).await?;
    if body.follows && wants_events {
        return Ok(Box::pin(feed::follow(tenant, body, last_event)).await?);
    }
    let answers = run_query(&tenant, &mut body).await?;
    let elapsed_ms = started.elapsed_ms(&state);
    let _span = Span::child("encode");
    if wants_events {
        return Ok(stream::events(
            tenant.caller(),
            encode_stream(&answers, body.form, elapsed_ms, Delimiters::EVENTS)?,
        )?);
    }
    let bytes = encode_query(&answers, body.form, elapsed_ms)?;
    Ok(json_bytes(charge_response(tenant.caller(), bytes)?))
}

/// `POST /v1/namespaces/{ns}/query/estimate`.
pub(super) async fn estimate(
    State(state): State<AppState>,
    Namespace(name): Namespace,
    sent: Payload,
) -> Answer {
    let estimate = async {
        let (body, _reservation) = sent.parse(&state, parse_query).await?;
        state.engine.estimate(&name, &body.asked).await
    };
    Ok(Json(EstimateReply::of(estimate.await)?).into_response())
}

/// `POST /v2/namespaces/{ns}/explain_query`: returns the plan for a query.
pub(super) async fn explain(
    State(state): State<AppState>,
    tenant: Tenant,
    sent: Payload,
) -> Answer {
    let (mut body, _reservation) = sent.parse(&state, parse_query).await?;
    body.asked.explain = true;
    let mut answers = tenant.query(&mut body.asked).await?;
    let Some(SubqueryResult::Plan(plan_text)) = answers.found.pop() else {
        return Err(Error::internal("an explain query returned no plan").into());
    };
    Ok(Json(PlanReply { plan_text }).into_response())
}

/// `POST /v1/namespaces/{ns}/_debug/recall`.
pub(super) async fn recall(State(state): State<AppState>, tenant: Tenant, sent: Payload) -> Answer {
    // The seed only samples query vectors, so 64 bits suffice.
    let seed = state.entropy.next_u128() as u64;
    let parse = move |bytes: &[u8], meter: &Meter| parse_recall(bytes, seed, meter);
    let (mut asked, _reservation) = sent.parse(&state, parse).await?;
    let answers = tenant.query(&mut asked).await?;
    Ok(json_bytes(encode_recall(&answers)?))
}

/// `DELETE /v2/namespaces/{ns}`; `?purge=true` deletes permanently.
pub(super) async fn delete(
    State(state): State<AppState>,
    Namespace(name): Namespace,
    parameters: Parameters,
) -> Answer {
    match flag(parameters, "purge")? {
        true => state.engine.purge(&name).await?,
        false => state.engine.delete(&name).await?,
    }
    Ok(Json(Status::OK).into_response())
}

/// `GET /v1/namespaces`: lists the names that the caller may read.
pub(super) async fn list(
    State(state): State<AppState>,
    caller: Caller,
    parameters: Result<Query<Vec<(String, String)>>, axum::extract::rejection::QueryRejection>,
) -> Answer {
    let Query(parameters) =
        parameters.map_err(|error| Error::invalid("invalid query string").with_source(error))?;
    let request = parse_list(&parameters)?;
    let (after, size, mut page) = (
        request.after.as_ref(),
        request.page_size,
        NamespacePage::default(),
    );
    for pattern in caller.principal().readable(&request.prefix) {
        // A name sorts before all that it is a prefix of.
        let found = state
            .engine
            .list(
                &pattern.stem,
                after,
                if pattern.is_prefix { size } else { 1 },
            )
            .await?;
        page.names.extend(
            found
                .names
                .into_iter()
                .filter(|name| pattern.matches(name.as_str())),
        );
        if page.names.len() > size || (pattern.is_prefix && found.next_after.is_some()) {
            page.names.truncate(size);
            page.next_after = page.names.last().cloned();
            break;
        }
    }
    Ok(Json(list_view(&page)).into_response())
}

/// `GET /v1/namespaces/{ns}/schema`.
pub(super) async fn schema(tenant: Tenant) -> Answer {
    let description = tenant.describe().await?;
    Ok(Json(schema_view(&description.schema)).into_response())
}

/// `POST /v1/namespaces/{ns}/schema`: the body is the bare map.
pub(super) async fn update_schema(
    State(state): State<AppState>,
    Namespace(name): Namespace,
    sent: Payload,
) -> Answer {
    let (spec, _reservation) = sent.parse(&state, parse_schema_body).await?;
    let schema = state.engine.update_schema(&name, spec).await?;
    Ok(Json(schema_view(&schema)).into_response())
}

/// `GET /v1/namespaces/{ns}/metadata`.
pub(super) async fn metadata_v1(tenant: Tenant) -> Answer {
    metadata(&tenant, MetadataVersion::V1).await
}

/// `GET /v2/namespaces/{ns}/metadata`.
pub(super) async fn metadata_v2(tenant: Tenant) -> Answer {
    metadata(&tenant, MetadataVersion::V2).await
}

async fn metadata(tenant: &Tenant, version: MetadataVersion) -> Answer {
    let description = tenant.describe().await?;
    if description.unindexed_rows > 0 {
        tenant.state().engine.bring_up_to_date(tenant.name());
    }
    Ok(Json(metadata_view(&description, version)).into_response())
}

/// `PATCH /v1/namespaces/{ns}/metadata`: updates the metadata and returns it in full.
pub(super) async fn update_metadata(
    State(state): State<AppState>,
    Namespace(name): Namespace,
    sent: Payload,
) -> Answer {
    let (change, _reservation) = sent.parse(&state, parse_settings).await?;
    let description = if change.is_empty() {
        state.engine.describe(&name).await?
    } else {
        state.engine.configure(&name, change).await?;
        state.engine.describe(&name).await.map_err(after_commit)?
    };
    Ok(Json(metadata_view(&description, MetadataVersion::V2)).into_response())
}

/// `GET /v1/namespaces/{ns}/hint_cache_warm`: starts warming the cache and reports progress.
pub(super) async fn warm(State(state): State<AppState>, Namespace(name): Namespace) -> Answer {
    let warmth = state.engine.warm(&name).await?;
    let (ready, total) = (warmth.bytes_ready, warmth.bytes_total);
    let body = WarmReply {
        bytes_ready: ready,
        bytes_total: total,
        done: warmth.done,
        message: format!("{ready} of {total} bytes are in the cache"),
        remaining_ms: warmth.remaining_ms,
        status: "ACCEPTED",
    };
    Ok((StatusCode::ACCEPTED, Json(body)).into_response())
}

/// `GET /v1/namespaces/{ns}/_debug/purge_cache`: evicts a namespace from the cache, for cold-query benchmarks.
pub(super) async fn purge_cache(
    State(state): State<AppState>,
    Namespace(name): Namespace,
) -> Answer {
    state.engine.evict(&name).await?;
    Ok(Json(Status::OK).into_response())
}

pub(super) fn json_bytes(bytes: impl Into<Body>) -> Response {
    ([(header::CONTENT_TYPE, "application/json")], bytes.into()).into_response()
}
