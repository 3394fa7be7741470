//! The compatible data plane: each handler parses, calls the service once, encodes.

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;
use elacsym_api::wire::history::copy::{Fork, parse_branch, parse_copy};
use elacsym_api::wire::idempotency::idempotency_key;
use elacsym_api::wire::namespace::metadata::{
    MetadataVersion, list_view, metadata_view, parse_list, schema_view,
};
use elacsym_api::wire::namespace::schema::parse_schema_body;
use elacsym_api::wire::namespace::settings::parse_metadata_update;
use elacsym_api::wire::parameters::Parameters;
use elacsym_api::wire::query::body::parse_query;
use elacsym_api::wire::query::estimate::EstimateReply;
use elacsym_api::wire::query::recall::{encode_recall, parse_recall};
use elacsym_api::wire::query::reply::{PlanReply, encode};
use elacsym_api::wire::query::stream::Delimiters;
use elacsym_api::wire::status::{Status, WarmReply};
use elacsym_api::wire::write::body::{WriteBody, parse_creation, parse_write};
use elacsym_api::wire::write::reply::encode_write;
use elacsym_api::{Caller, Payload, Tenant};

use super::body::{charged_json, json_bytes};
use super::error::Reply;
use super::extract::{StartTime, idempotency_text};
use super::operations::Preferences;
use super::stream::{self, WantsEvents, encode_messages, run_query};
use super::table::OVERLOAD_PARAMETER;
use super::writer::Writer;
use super::{AppState, feed, history};
use crate::engine::after_commit;
use crate::engine::describe::Description;
use crate::telemetry::Span;

/// `POST /v2/namespaces/{ns}`.
pub(super) async fn write(
    State(state): State<AppState>,
    start_time: StartTime,
    tenant: Tenant,
    headers: HeaderMap,
    parameters: Parameters,
    payload: Payload,
) -> Reply {
    let key = idempotency_text(&headers)?;
    let ((body, key), _reservation) = payload
        .parse(move |bytes, meter| {
            // The clients' `branch_from` and `copy_from` may send the same bare body, and differ only in this parameter.
            let body = match parameters.text(OVERLOAD_PARAMETER) {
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
            let preferences = Preferences::new(&state, &headers);
            return Box::pin(history::fork(preferences, start_time, &tenant, fork)).await;
        }
    };
    let is_conditional = batch.reads_documents();
    let outcome = tenant.write(batch, key).await?;
    let elapsed_ms = start_time.elapsed_ms(&state);
    let _span = Span::child("encode");
    Ok(json_bytes(encode_write(
        &outcome,
        is_conditional,
        elapsed_ms,
    )?))
}

/// `PUT /v1/namespaces/{ns}`.
pub(super) async fn create(
    State(state): State<AppState>,
    start_time: StartTime,
    mut writer: Writer,
    tenant: Tenant,
    payload: Payload,
) -> Reply {
    let batch = writer.parse(payload, parse_creation).await?;
    let outcome = writer.commit(&tenant, batch).await?;
    Ok(json_bytes(encode_write(
        &outcome,
        false,
        start_time.elapsed_ms(&state),
    )?))
}

/// `POST /v2/namespaces/{ns}/query`.
pub(super) async fn query(
    State(state): State<AppState>,
    start_time: StartTime,
    tenant: Tenant,
    WantsEvents(wants_events, last_event): WantsEvents,
    payload: Payload,
) -> Reply {
    let (mut body, _reservation) = payload.parse(parse_query).await?;
    if body.follows && wants_events {
        return Ok(Box::pin(feed::follow(tenant, body, last_event)).await?);
    }
    let response = run_query(&tenant, &mut body).await?;
    let elapsed_ms = start_time.elapsed_ms(&state);
    let _span = Span::child("encode");
    if wants_events {
        let messages = encode_messages(
            tenant.caller(),
            response,
            body.format,
            elapsed_ms,
            Delimiters::EVENTS,
        );
        return Ok(stream::events(tenant.caller(), messages.await?)?);
    }
    let json = tenant.encode_response(response, body.format, elapsed_ms);
    Ok(json_bytes(json.await?))
}

/// `POST /v1/namespaces/{ns}/query/estimate`.
pub(super) async fn estimate(tenant: Tenant, payload: Payload) -> Reply<Json<EstimateReply>> {
    let estimate = async {
        let (body, _reservation) = payload.parse(parse_query).await?;
        tenant.estimate(&body.request).await
    };
    Ok(Json(EstimateReply::new(estimate.await)?))
}

/// `POST /v2/namespaces/{ns}/explain_query`: returns the plan for a query.
pub(super) async fn explain(tenant: Tenant, payload: Payload) -> Reply<Json<PlanReply>> {
    let (body, _reservation) = payload.parse(parse_query).await?;
    let plan_text = tenant.explain(body.request).await?;
    Ok(Json(PlanReply { plan_text }))
}

/// `POST /v1/namespaces/{ns}/_debug/recall`.
pub(super) async fn recall(
    State(state): State<AppState>,
    tenant: Tenant,
    payload: Payload,
) -> Reply {
    // The seed only samples query vectors, so 64 bits suffice.
    let seed = state.entropy().next_u128() as u64;
    let (mut request, _reservation) = payload
        .parse(move |bytes, meter| parse_recall(bytes, seed, meter))
        .await?;
    let response = tenant.query(&mut request).await?;
    let text = tenant
        .caller()
        .encode_result(response.memory_bytes(), move || encode_recall(&response));
    charged_json(tenant.caller(), text.await?)
}

/// `GET /v1/namespaces/{ns}`, and `GET /v1/vectors/{ns}` for the pages that follow.
pub(super) async fn export(tenant: Tenant, parameters: Parameters) -> Reply {
    let cursor = parameters.only(&["cursor"])?.text("cursor");
    let page = tenant.export(cursor).await?;
    let text = tenant
        .caller()
        .encode_result(page.result_bytes, move || encode(&page));
    charged_json(tenant.caller(), text.await?)
}

/// `DELETE /v2/namespaces/{ns}`; `?purge=true` deletes permanently.
pub(super) async fn delete(tenant: Tenant, parameters: Parameters) -> Reply<Json<Status>> {
    if parameters.flag("purge")? {
        tenant.purge().await?;
    } else {
        tenant.delete().await?;
    }
    Ok(Json(Status::OK))
}

/// `GET /v1/namespaces`: lists the names that the caller may read.
pub(super) async fn list(caller: Caller, parameters: Parameters) -> Reply {
    let page = caller
        .list_namespaces(&parse_list(parameters.pairs())?)
        .await?;
    Ok(Json(list_view(&page)).into_response())
}

/// `GET /v1/namespaces/{ns}/schema`.
pub(super) async fn schema(tenant: Tenant) -> Reply {
    Ok(Json(schema_view(&tenant.describe().await?.schema)).into_response())
}

/// `POST /v1/namespaces/{ns}/schema`: the body is the bare map.
pub(super) async fn update_schema(tenant: Tenant, payload: Payload) -> Reply {
    let (spec, _reservation) = payload.parse(parse_schema_body).await?;
    let schema = tenant.update_schema(spec).await?;
    Ok(Json(schema_view(&schema)).into_response())
}

/// `GET /v1/namespaces/{ns}/metadata`.
pub(super) async fn metadata_v1(tenant: Tenant) -> Reply {
    metadata_reply(&tenant, &tenant.metadata().await?, MetadataVersion::V1).await
}

/// `GET /v2/namespaces/{ns}/metadata`.
pub(super) async fn metadata_v2(tenant: Tenant) -> Reply {
    metadata_reply(&tenant, &tenant.metadata().await?, MetadataVersion::V2).await
}

/// `PATCH /v1/namespaces/{ns}/metadata`: updates the metadata and returns it in full.
pub(super) async fn update_metadata(tenant: Tenant, payload: Payload) -> Reply {
    let ((change, sharding), _reservation) = payload.parse(parse_metadata_update).await?;
    let description = match sharding {
        None => tenant.update_metadata(change).await?,
        Some(sharding) => {
            tenant.set_shards(sharding.0).await?;
            tenant.update_metadata(change).await.map_err(after_commit)?
        }
    };
    metadata_reply(&tenant, &description, MetadataVersion::V2).await
}

async fn metadata_reply(
    tenant: &Tenant,
    description: &Description,
    version: MetadataVersion,
) -> Reply {
    let distribution = tenant.distribution().await?;
    Ok(Json(metadata_view(description, version).with_distribution(distribution)).into_response())
}

/// `GET /v1/namespaces/{ns}/hint_cache_warm`: starts warming the cache and reports progress.
pub(super) async fn warm(tenant: Tenant) -> Reply<(StatusCode, Json<WarmReply>)> {
    Ok((StatusCode::ACCEPTED, Json(tenant.warm().await?.into())))
}

/// `GET /v1/namespaces/{ns}/_debug/purge_cache`: evicts a namespace from the cache, for cold-query benchmarks.
pub(super) async fn purge_cache(tenant: Tenant) -> Reply<Json<Status>> {
    tenant.evict().await?;
    Ok(Json(Status::OK))
}
