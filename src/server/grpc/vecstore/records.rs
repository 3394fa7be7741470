//! `VecStoreService`. A missing namespace reads as an empty one.

use elacsym_api::Tenant;
use elacsym_api::wire::admin::tenants::unix_seconds;
use elacsym_api::wire::vecstore::{
    DEFAULT_NAMESPACE, VECTOR, VecStoreResults, failure_messages, parse_query_fields,
};
use elacsym_api::wire::write::builder::DocumentBuilder;
use elacsym_api::wire::write::documents::{labels, operations_write};
use prost::Message;

use super::value::{field_messages, int32, int64, value_json};
use crate::error::{Error, Result};
use crate::filter;
use crate::grpc::call::{Call, Reply, Write, encode_result};
use crate::grpc::json::{fields, finite, optional, to_message, unless_default, vector_json};
use crate::grpc::proto::vecstore as proto;
use crate::query::reply::QueryResponse;
use crate::query::request::QueryRequest;
use crate::tenancy::existing;
use crate::types::document::{Document, RawValue};
use crate::types::operation::{DocumentOperation, OperationFailure, OperationKind};
use crate::types::write::WriteBatch;

async fn admit(call: &Call, namespace: &str) -> Result<Tenant> {
    match (namespace, call.namespace_in_metadata()) {
        ("", None) => call.admit(DEFAULT_NAMESPACE).await,
        _ => call.admit(namespace).await,
    }
}

/// Parses upserts into one write. The records may name the namespace, if they all agree.
fn parse_records(request: proto::BatchUpsertRequest) -> Result<(String, WriteBatch)> {
    let is_named = request.namespace.is_some();
    let namespace = request
        .namespace
        .or_else(|| request.records.first()?.namespace.clone())
        .unwrap_or_default();
    let mut builder = DocumentBuilder::default();
    let upsert = |record: proto::UpsertRequest| {
        if record.namespace() != namespace && !(is_named && record.namespace.is_none()) {
            return Err(Error::invalid(format!(
                "a batch has one namespace: expected `{namespace:.128}` in record `{:.64}`, found `{:.128}`",
                record.id,
                record.namespace()
            )));
        }
        let raw_value = |value| Ok(filter::raw(&value_json(value)?));
        let document = builder.build(
            RawValue::String(record.id.into()),
            &record.vector,
            record.metadata,
            raw_value,
        )?;
        Ok(DocumentOperation {
            kind: OperationKind::Upsert,
            document,
        })
    };
    let operations = request
        .records
        .into_iter()
        .map(upsert)
        .collect::<Result<_>>()?;
    Ok((namespace, operations_write(operations)))
}

pub(in crate::grpc) async fn upsert(mut call: Call) -> Result<Reply> {
    let parse = |record| {
        parse_records(proto::BatchUpsertRequest {
            records: vec![record],
            namespace: None,
        })
    };
    let Write {
        namespace,
        batch,
        key,
    } = call.write(parse).await?;
    let mut outcome = admit(&call, &namespace)
        .await?
        .write_records(batch, key)
        .await?;
    match outcome.failures.pop() {
        Some((_, failure)) => Err(failure.into_error(OperationKind::Upsert, "")),
        None => call.reply(proto::UpsertResponse { success: true }),
    }
}

pub(in crate::grpc) async fn batch_upsert(mut call: Call) -> Result<Reply> {
    let Write {
        namespace,
        batch,
        key,
    } = call.write(parse_records).await?;
    let labels = labels(&batch);
    let outcome = existing(
        admit(&call, &namespace)
            .await?
            .write_records(batch, key)
            .await,
    )?
    .unwrap_or_default();
    call.reply(proto::BatchUpsertResponse {
        inserted: int32(outcome.rows_upserted.unwrap_or(0)),
        errors: failure_messages(&labels, outcome),
    })
}

pub(in crate::grpc) async fn delete(call: Call) -> Result<Reply> {
    apply(call, OperationKind::Delete).await
}

pub(in crate::grpc) async fn soft_delete(call: Call) -> Result<Reply> {
    apply(call, OperationKind::SoftDelete).await
}

pub(in crate::grpc) async fn restore(call: Call) -> Result<Reply> {
    apply(call, OperationKind::Restore).await
}

/// Applies an operation on an id. The messages of all three are encoded as those of a delete.
async fn apply(mut call: Call, kind: OperationKind) -> Result<Reply> {
    let parse = move |request: proto::DeleteRequest| {
        let document = Document {
            id: RawValue::id_of_text(&request.id),
            attributes: Vec::new(),
        };
        Ok((
            request.namespace.unwrap_or_default(),
            operations_write(vec![DocumentOperation { kind, document }]),
        ))
    };
    let Write {
        namespace,
        batch,
        key,
    } = call.write(parse).await?;
    let outcome = existing(admit(&call, &namespace).await?.write(batch, key).await)?;
    let found = match outcome.map(|mut outcome| outcome.failures.pop()) {
        Some(None) => true,
        None | Some(Some((_, OperationFailure::NotFound))) => false,
        Some(Some((_, failure))) => return Err(failure.into_error(kind, "")),
    };
    call.reply(proto::DeleteResponse {
        found,
        deleted: found,
    })
}

fn parse_search(
    request: proto::HybridQueryRequest,
    is_hybrid: bool,
) -> Result<(String, QueryRequest)> {
    let body = fields([
        (VECTOR, vector_json(&request.vector)),
        ("limit", unless_default(request.limit)),
        ("filter", request.filter.into()),
        ("text_query", is_hybrid.then_some(request.text_query).into()),
        ("alpha", optional(request.alpha, finite)?),
    ]);
    Ok((
        request.namespace.unwrap_or_default(),
        parse_query_fields(&body, is_hybrid)?.0,
    ))
}

fn parse_query(request: proto::QueryRequest) -> Result<(String, QueryRequest)> {
    let proto::QueryRequest {
        vector,
        limit,
        filter,
        namespace,
    } = request;
    parse_search(
        proto::HybridQueryRequest {
            vector,
            limit,
            filter,
            namespace,
            ..Default::default()
        },
        false,
    )
}

/// Runs a search, and replies with the messages that `split` makes of its response.
async fn search<I: IntoIterator<Item: Message> + 'static>(
    call: &Call,
    (namespace, mut request): (String, QueryRequest),
    split: fn(proto::QueryResponse) -> I,
) -> Result<Reply> {
    let response = admit(call, &namespace)
        .await?
        .query_records(&mut request)
        .await?;
    let result_bytes = response.memory_bytes();
    let elapsed_ms = call.elapsed_ms();
    let convert = move || response_message(&response, elapsed_ms).map(split);
    encode_result(&call.caller, result_bytes, convert)
        .await
        .map(Reply::Whole)
}

fn response_message(response: &QueryResponse, elapsed_ms: u64) -> Result<proto::QueryResponse> {
    let results = VecStoreResults::new(response, elapsed_ms)
        .results
        .into_iter()
        .map(|result| {
            Ok(proto::QueryResult {
                id: result.id,
                score: result.score as f32,
                metadata: field_messages(to_message(result.metadata)?),
            })
        });
    Ok(proto::QueryResponse {
        results: results.collect::<Result<_>>()?,
        stats: Some(proto::QueryStats {
            total_candidates: int32(response.coverage.rows_total),
            duration_ms: elapsed_ms as f64,
            cache_hit: response.coverage.is_cached,
        }),
    })
}

pub(in crate::grpc) async fn query(mut call: Call) -> Result<Reply> {
    let query = call.convert(parse_query).await?;
    search(&call, query, |response| [response]).await
}

pub(in crate::grpc) async fn stream_query(mut call: Call) -> Result<Reply> {
    let query = call.convert(parse_query).await?;
    search(&call, query, |response| response.results).await
}

pub(in crate::grpc) async fn hybrid_query(mut call: Call) -> Result<Reply> {
    let query = call.convert(|request| parse_search(request, true)).await?;
    search(&call, query, |response| [response]).await
}

pub(in crate::grpc) async fn compact(mut call: Call) -> Result<Reply> {
    let request: proto::CompactRequest = call.message().await?;
    let report = admit(&call, request.namespace()).await?.compact().await?;
    call.reply(proto::CompactResponse {
        removed_count: int32(report.removed_count),
        freed_bytes: int64(report.freed_bytes),
    })
}

pub(in crate::grpc) async fn stats(mut call: Call) -> Result<Reply> {
    let request: proto::StatsRequest = call.message().await?;
    let stats = admit(&call, request.namespace())
        .await?
        .record_stats()
        .await?;
    call.reply::<proto::StatsResponse>(to_message(stats)?)
}

pub(in crate::grpc) async fn create_snapshot(mut call: Call) -> Result<Reply> {
    let request: proto::SnapshotRequest = call.message().await?;
    admit(&call, "")
        .await?
        .create_snapshot(&request.name)
        .await?;
    call.reply(proto::SnapshotResponse { success: true })
}

pub(in crate::grpc) async fn list_snapshots(mut call: Call) -> Result<Reply> {
    call.message::<proto::ListSnapshotsRequest>().await?;
    let snapshots = existing(admit(&call, "").await?.snapshots().await)?
        .into_iter()
        .flatten();
    let snapshots = snapshots.map(|(name, snapshot)| proto::SnapshotInfo {
        name,
        created_at: unix_seconds(snapshot.created_at),
    });
    call.reply(proto::ListSnapshotsResponse {
        snapshots: snapshots.collect(),
    })
}

pub(in crate::grpc) async fn restore_snapshot(mut call: Call) -> Result<Reply> {
    let request: proto::RestoreSnapshotRequest = call.message().await?;
    let report = admit(&call, "")
        .await?
        .restore_snapshot(&request.name, None)
        .await?;
    call.reply(proto::RestoreSnapshotResponse {
        success: true,
        vectors_restored: int64(report.rows),
    })
}
