//! `AdminService`: tenants, keys, aliases, maintenance and snapshots.

use elacsym_api::wire::admin::keys::{KeyView, parse_key};
use elacsym_api::wire::admin::page::Page;
use elacsym_api::wire::admin::tenants::{parse_quotas, parse_status, parse_tenant};
use elacsym_api::wire::history::requests::{CheckpointView, Snapshots};
use elacsym_api::wire::operation::ReportView;
use elacsym_api::wire::parameters::Parameters;
use elacsym_api::{Owner, Tenant};
use serde_json::{Value as Json, json};

use super::filter::filter_json;
use crate::engine::CompactionOptions;
use crate::engine::FlushOutcome;
use crate::error::Result;
use crate::grpc::call::{Call, Reply};
use crate::grpc::json::{check_finite, optional, to_json, to_message};
use crate::grpc::proto::v1 as proto;
use crate::tenancy::AliasChange;
use crate::types::NamespaceName;

fn quotas_json(quotas: proto::Quotas) -> Result<Json> {
    check_finite([quotas.max_requests_per_second, quotas.max_query_cost]).and(to_json(quotas))
}

fn parse_page(request: proto::PageRequest) -> Result<Page> {
    let page_size = request
        .page_size
        .map(|size| size.to_string())
        .unwrap_or_default();
    Page::parse(&Parameters::from_iter([
        ("cursor", request.cursor),
        ("page_size", page_size),
    ]))
}

fn key_message(key: KeyView) -> Result<proto::Key> {
    let mut key = to_json(key)?;
    if key["filter"].is_array() {
        key["filter"] = key["filter"].to_string().into();
    }
    to_message(key)
}

async fn owner(call: &mut Call) -> Result<Owner> {
    let request: proto::NamespaceRequest = call.message().await?;
    call.caller.owner(call.namespace(&request.namespace)?)
}

async fn admit(call: &mut Call) -> Result<Tenant> {
    let request: proto::NamespaceRequest = call.message().await?;
    call.admit(&request.namespace).await
}

pub(in crate::grpc) async fn create_tenant(mut call: Call) -> Result<Reply> {
    let request: proto::CreateNamespaceRequest = call.message().await?;
    let (id, quotas) = (
        call.namespace(&request.namespace)?,
        optional(request.quotas, quotas_json)?,
    );
    let body = json!({"id": id.as_str(), "name": request.name, "quotas": quotas});
    let (id, display_name, quotas) = call.parse(body, parse_tenant).await?;
    let tenant = call
        .caller
        .operator()?
        .create_tenant(id, display_name, quotas)
        .await?;
    call.reply::<proto::Tenant>(to_message(tenant)?)
}

pub(in crate::grpc) async fn tenant(mut call: Call) -> Result<Reply> {
    let tenant = owner(&mut call).await?.tenant().await?;
    call.reply::<proto::Tenant>(to_message(tenant)?)
}

pub(in crate::grpc) async fn list_tenants(mut call: Call) -> Result<Reply> {
    let page = call.convert(parse_page).await?;
    let tenants = call.caller.operator()?.tenants(page).await?;
    call.reply::<proto::TenantPage>(to_message(tenants)?)
}

pub(in crate::grpc) async fn set_quotas(mut call: Call) -> Result<Reply> {
    let request: proto::UpdateQuotasRequest = call.message().await?;
    let name = call.namespace(&request.namespace)?;
    let mut body = quotas_json(request.quotas.unwrap_or_default())?;
    for quota in request.remove {
        body[quota] = Json::Null;
    }
    let update = call.parse(body, parse_quotas).await?;
    let tenant = call.caller.operator()?.set_quotas(&name, update).await?;
    call.reply::<proto::Tenant>(to_message(tenant)?)
}

pub(in crate::grpc) async fn set_status(mut call: Call) -> Result<Reply> {
    let request: proto::UpdateStatusRequest = call.message().await?;
    let name = call.namespace(&request.namespace)?;
    let status = call
        .parse(json!({"status": request.status}), parse_status)
        .await?;
    let tenant = call.caller.operator()?.set_status(&name, status).await?;
    call.reply::<proto::Tenant>(to_message(tenant)?)
}

pub(in crate::grpc) async fn delete_tenant(mut call: Call) -> Result<Reply> {
    let request: proto::NamespaceRequest = call.message().await?;
    let name = call.namespace(&request.namespace)?;
    call.caller.operator()?.delete_tenant(&name).await?;
    call.reply(proto::DeleteResponse {})
}

pub(in crate::grpc) async fn tenant_stats(mut call: Call) -> Result<Reply> {
    let stats = owner(&mut call).await?.usage().await?;
    call.reply::<proto::TenantStats>(to_message(stats)?)
}

pub(in crate::grpc) async fn totals(mut call: Call) -> Result<Reply> {
    call.message::<proto::TotalsRequest>().await?;
    let totals = call.caller.operator()?.totals().await?;
    call.reply::<proto::Totals>(to_message(totals)?)
}

pub(in crate::grpc) async fn create_key(mut call: Call) -> Result<Reply> {
    let request: proto::CreateKeyRequest = call.message().await?;
    let body = json!({
        "name": request.name,
        "role": request.role,
        "namespaces": request.namespaces,
        "filter": optional(request.filter, filter_json)?,
        "hidden_attributes": request.hidden_attributes,
        "allow_unknown_attributes": request.allow_unknown_attributes,
        "ttl_seconds": request.ttl_seconds,
        "quotas": request.max_namespaces.map(|max| json!({"max_namespaces": max})),
    });
    let (spec, limit) = call.parse(body, parse_key).await?;
    let key = call.caller.operator()?.create_key(spec, limit).await?;
    call.reply(key_message(key)?)
}

pub(in crate::grpc) async fn list_keys(mut call: Call) -> Result<Reply> {
    let page = call.convert(parse_page).await?;
    let page = call.caller.operator()?.keys(page).await?;
    call.reply(proto::KeyPage {
        keys: page
            .keys
            .into_iter()
            .map(key_message)
            .collect::<Result<_>>()?,
        next_cursor: page.next_cursor,
    })
}

pub(in crate::grpc) async fn rotate_key(mut call: Call) -> Result<Reply> {
    let request: proto::RotateKeyRequest = call.message().await?;
    let key = call
        .caller
        .operator()?
        .rotate_key(&request.name, request.grace_seconds)
        .await?;
    call.reply(key_message(key)?)
}

pub(in crate::grpc) async fn revoke_key(mut call: Call) -> Result<Reply> {
    let request: proto::RevokeKeyRequest = call.message().await?;
    call.caller.operator()?.revoke_key(&request.name).await?;
    call.reply(proto::DeleteResponse {})
}

pub(in crate::grpc) async fn put_alias(mut call: Call) -> Result<Reply> {
    let request: proto::PutAliasRequest = call.message().await?;
    let change = AliasChange {
        name: NamespaceName::parse(&request.name).map_err(|error| error.within("`name`"))?,
        namespace: call.namespace(&request.namespace)?,
        if_namespace: request
            .if_namespace
            .as_deref()
            .map(NamespaceName::parse)
            .transpose()?,
        keeps_quotas: false,
    };
    call.reply::<proto::Alias>(to_message(call.caller.put_alias(change).await?)?)
}

pub(in crate::grpc) async fn alias(mut call: Call) -> Result<Reply> {
    let request: proto::AliasRequest = call.message().await?;
    let alias = call
        .caller
        .alias(&NamespaceName::parse(&request.name)?)
        .await?;
    call.reply::<proto::Alias>(to_message(alias)?)
}

pub(in crate::grpc) async fn list_aliases(mut call: Call) -> Result<Reply> {
    let page = call.convert(parse_page).await?;
    call.reply::<proto::AliasPage>(to_message(call.caller.aliases(page).await?)?)
}

pub(in crate::grpc) async fn delete_alias(mut call: Call) -> Result<Reply> {
    let request: proto::AliasRequest = call.message().await?;
    call.caller
        .delete_alias(&NamespaceName::parse(&request.name)?)
        .await?;
    call.reply(proto::DeleteResponse {})
}

pub(in crate::grpc) async fn flush(mut call: Call) -> Result<Reply> {
    let (FlushOutcome::Done(seq) | FlushOutcome::Nothing(seq)) =
        admit(&mut call).await?.flush().await?;
    call.reply(proto::CommitResponse { seq: seq.0 })
}

pub(in crate::grpc) async fn compact(call: Call) -> Result<Reply> {
    compact_with(call, CompactionOptions::default()).await
}

pub(in crate::grpc) async fn purge_and_compact(call: Call) -> Result<Reply> {
    let options = CompactionOptions {
        purge_soft_deleted: true,
        ..CompactionOptions::default()
    };
    compact_with(call, options).await
}

async fn compact_with(mut call: Call, options: CompactionOptions) -> Result<Reply> {
    let operation = admit(&mut call).await?.begin_compaction(options).await?;
    let outcome = operation.ended().await;
    call.reply::<proto::CompactResponse>(to_message(ReportView::from_outcome(
        &operation, &outcome,
    )?)?)
}

pub(in crate::grpc) async fn branch(mut call: Call) -> Result<Reply> {
    let request: proto::BranchRequest = call.message().await?;
    let source = NamespaceName::parse(&request.source).map_err(|error| error.within("`source`"))?;
    let report = call
        .admit(&request.namespace)
        .await?
        .branch_from(&source)
        .await?;
    call.reply(proto::CommitResponse { seq: report.seq.0 })
}

pub(in crate::grpc) async fn create_snapshot(mut call: Call) -> Result<Reply> {
    let request: proto::SnapshotRequest = call.message().await?;
    let snapshot = call
        .admit(&request.namespace)
        .await?
        .create_snapshot(&request.name)
        .await?;
    call.reply::<proto::Snapshot>(to_message(CheckpointView::from((request.name, snapshot)))?)
}

pub(in crate::grpc) async fn list_snapshots(mut call: Call) -> Result<Reply> {
    let snapshots = admit(&mut call).await?.snapshots().await?;
    call.reply::<proto::SnapshotList>(to_message(Snapshots::from(snapshots))?)
}

pub(in crate::grpc) async fn restore_snapshot(mut call: Call) -> Result<Reply> {
    let request: proto::RestoreSnapshotRequest = call.message().await?;
    let target = request
        .target
        .as_deref()
        .map(NamespaceName::parse)
        .transpose()?;
    let report = call
        .admit(&request.namespace)
        .await?
        .restore_snapshot(&request.name, target.as_ref())
        .await?;
    call.reply(proto::CommitResponse { seq: report.seq.0 })
}

pub(in crate::grpc) async fn delete_snapshot(mut call: Call) -> Result<Reply> {
    let request: proto::SnapshotRequest = call.message().await?;
    call.admit(&request.namespace)
        .await?
        .delete_snapshot(&request.name)
        .await?;
    call.reply(proto::DeleteResponse {})
}
