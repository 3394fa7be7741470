//! `SearchService`: each handler converts, calls the service once, and converts back.

use elacsym_api::Tenant;
use elacsym_api::wire::namespace::metadata::{
    MetadataVersion, list_view, metadata_view, parse_list,
};
use elacsym_api::wire::parameters::Parameters;
use elacsym_api::wire::query::body::{QueryBody, ResponseFormat};
use elacsym_api::wire::query::estimate::EstimateReply;
use elacsym_api::wire::query::views::RowFormat;
use elacsym_api::wire::write::documents::{BatchReply, labels};
use futures::stream::{self, StreamExt};

use super::query::parse_query;
use super::results::{into_stream, response_message, row_message};
use super::value::{id_message, raw_id};
use super::write::{metric_message, parse_batch, parse_deletion, parse_document, parse_write};
use crate::error::{Error, Result};
use crate::grpc::call::{Call, Reply, Write, encode_result};
use crate::grpc::json::to_message;
use crate::grpc::proto::v1 as proto;
use crate::telemetry::Span;
use crate::types::Value;
use crate::types::operation::OperationKind;

pub(in crate::grpc) async fn write(mut call: Call) -> Result<Reply> {
    let Write {
        namespace,
        batch,
        key,
    } = call.write(parse_write).await?;
    let outcome = call.admit(&namespace).await?.write(batch, key).await?;
    call.reply(proto::WriteResponse {
        seq: outcome.seq.0,
        rows_upserted: outcome.rows_upserted.unwrap_or(0),
        rows_patched: outcome.rows_patched.unwrap_or(0),
        rows_deleted: outcome.rows_deleted.unwrap_or(0),
        rows_remaining: outcome.rows_remaining,
        upserted_ids: outcome.upserted_ids.iter().map(id_message).collect(),
        patched_ids: outcome.patched_ids.iter().map(id_message).collect(),
        deleted_ids: outcome.deleted_ids.iter().map(id_message).collect(),
    })
}

pub(in crate::grpc) async fn batch(mut call: Call) -> Result<Reply> {
    let Write {
        namespace,
        batch,
        key,
    } = call.write(parse_batch).await?;
    let labels = labels(&batch);
    let outcome = call.admit(&namespace).await?.write(batch, key).await?;
    call.reply::<proto::BatchResponse>(to_message(BatchReply::new(
        &labels,
        outcome,
        call.elapsed_ms(),
    ))?)
}

async fn admit_query(call: &mut Call, follows: bool) -> Result<(Tenant, QueryBody)> {
    let (namespace, body) = call
        .convert(move |request| parse_query(request, follows))
        .await?;
    Ok((call.admit(&namespace).await?, body))
}

/// Runs a query, and replies with the messages that `split` makes of its response.
async fn run_query<I: IntoIterator<Item = proto::QueryResponse> + 'static>(
    mut call: Call,
    split: fn(proto::QueryResponse) -> I,
) -> Result<Reply> {
    let (tenant, mut body) = admit_query(&mut call, false).await?;
    let response = tenant.run_query(&mut body).await?;
    let _span = Span::child("encode");
    let result_bytes = response.memory_bytes();
    let format = body.format;
    let elapsed_ms = call.elapsed_ms();
    let convert = move || response_message(&response, format, elapsed_ms).map(split);
    encode_result(&call.caller, result_bytes, convert)
        .await
        .map(Reply::Whole)
}

pub(in crate::grpc) async fn query(call: Call) -> Result<Reply> {
    run_query(call, |response| [response]).await
}

pub(in crate::grpc) async fn stream_query(call: Call) -> Result<Reply> {
    run_query(call, into_stream).await
}

pub(in crate::grpc) async fn follow_changes(mut call: Call) -> Result<Reply> {
    let (tenant, body) = admit_query(&mut call, true).await?;
    // A cursor belongs to one `since`; a stream resumes by `next_since`.
    let format = ResponseFormat {
        cursor_fingerprint: None,
        ..body.format
    };
    let pages = tenant.follow(body.request, None).await?;
    let messages = pages.then(move |page| {
        let caller = tenant.caller().clone();
        async move {
            let page = page?;
            let result_bytes = page.memory_bytes();
            let elapsed_ms = page.coverage.execution_us / 1_000;
            let convert = move || response_message(&page, format, elapsed_ms).map(into_stream);
            encode_result(&caller, result_bytes, convert).await
        }
    });
    // Only a shutdown ends a feed without an error, and a client would take `OK` for its end.
    let shutdown =
        Error::unavailable("the server is shutting down: resume with the last `next_since`");
    Ok(Reply::Stream(
        messages.chain(stream::iter([Err(shutdown)])).boxed(),
    ))
}

pub(in crate::grpc) async fn estimate(mut call: Call) -> Result<Reply> {
    let convert =
        |request: proto::QueryRequest| Ok((request.namespace.clone(), parse_query(request, false)));
    let (namespace, query) = call.convert(convert).await?;
    let tenant = call.admit(&namespace).await?;
    let estimate = async { tenant.estimate(&query?.1.request).await };
    call.reply::<proto::EstimateResponse>(to_message(EstimateReply::new(estimate.await)?)?)
}

pub(in crate::grpc) async fn explain(mut call: Call) -> Result<Reply> {
    let (tenant, body) = admit_query(&mut call, false).await?;
    call.reply(proto::ExplainResponse {
        plan_text: tenant.explain(body.request).await?,
    })
}

pub(in crate::grpc) async fn get_document(mut call: Call) -> Result<Reply> {
    let request: proto::DocumentIdRequest = call.message().await?;
    let (row, nesting) = call
        .admit(&request.namespace)
        .await?
        .document(raw_id(request.id)?)
        .await?;
    // Only JSON, which is stored as text, grows much on its way into a message.
    let text_bytes = |(_, value): &(_, Value)| match value {
        Value::String(text) => text.len() as u64,
        _ => 0,
    };
    let result_bytes = row.attributes.iter().map(text_bytes).sum();
    let convert = move || {
        let proto::Row {
            id,
            vector,
            attributes,
            ..
        } = row_message(&row, RowFormat::of(&nesting))?;
        Ok([proto::Document {
            id,
            vector,
            attributes,
        }])
    };
    encode_result(&call.caller, result_bytes, convert)
        .await
        .map(Reply::Whole)
}

pub(in crate::grpc) async fn put_document(call: Call) -> Result<Reply> {
    write_document(call, OperationKind::Upsert).await
}

pub(in crate::grpc) async fn patch_document(call: Call) -> Result<Reply> {
    write_document(call, OperationKind::Patch).await
}

async fn write_document(mut call: Call, kind: OperationKind) -> Result<Reply> {
    let write = call
        .write(move |request| parse_document(kind, request))
        .await?;
    commit_operation(&call, write).await
}

pub(in crate::grpc) async fn delete_document(mut call: Call) -> Result<Reply> {
    let write = call.write(parse_deletion).await?;
    commit_operation(&call, write).await
}

async fn commit_operation(call: &Call, write: Write) -> Result<Reply> {
    let label = labels(&write.batch).pop();
    let mut outcome = call
        .admit(&write.namespace)
        .await?
        .write(write.batch, write.key)
        .await?;
    match outcome.failures.pop().zip(label) {
        Some(((_, failure), (kind, id))) => Err(failure.into_error(kind, &id)),
        None => call.reply(proto::CommitResponse { seq: outcome.seq.0 }),
    }
}

pub(in crate::grpc) async fn list_namespaces(mut call: Call) -> Result<Reply> {
    let request: proto::ListNamespacesRequest = call.message().await?;
    let page_size = request
        .page_size
        .map(|size| size.to_string())
        .unwrap_or_default();
    let parameters = Parameters::from_iter([
        ("prefix", request.prefix),
        ("cursor", request.cursor),
        ("page_size", page_size),
    ]);
    let page = call
        .caller
        .list_namespaces(&parse_list(parameters.pairs())?)
        .await?;
    call.reply::<proto::ListNamespacesResponse>(to_message(list_view(&page))?)
}

pub(in crate::grpc) async fn describe_namespace(mut call: Call) -> Result<Reply> {
    let request: proto::NamespaceRequest = call.message().await?;
    let description = call.admit(&request.namespace).await?.describe().await?;
    call.reply(proto::NamespaceDescription {
        distance_metric: description
            .schema
            .metric
            .map(metric_message)
            .unwrap_or_default()
            .into(),
        ..to_message(metadata_view(&description, MetadataVersion::V2))?
    })
}
