//! `VecStoreAdminService`.

use elacsym_api::wire::admin::page::Page;
use elacsym_api::wire::admin::tenants::{TenantView, parse_quotas, parse_status, parse_tenant};
use elacsym_api::wire::parameters::Parameters;
use serde_json::{Value as Json, json};

use super::value::{int32, int64};
use crate::error::{Error, Result};
use crate::grpc::call::{Call, Reply};
use crate::grpc::json::{
    check_finite, enum_value, optional, required, to_json, to_message, unless_default,
};
use crate::grpc::proto::{v1, vecstore as proto};

/// The start of the names of statuses, whose rest is that of the JSON format in capitals.
const STATUS_PREFIX: &str = "NAMESPACE_";

fn quotas_json(quotas: proto::NamespaceQuotas) -> Result<Json> {
    check_finite([quotas.max_requests_per_second]).and(to_json(quotas))
}

fn status_number(name: &str) -> Result<i32> {
    let status = proto::NamespaceStatus::from_str_name(&format!(
        "{STATUS_PREFIX}{}",
        name.to_ascii_uppercase()
    ));
    status
        .map(i32::from)
        .ok_or_else(|| Error::internal(format!("VecStore has no status `{name}`")))
}

fn tenant_message(tenant: TenantView) -> Result<proto::NamespaceInfo> {
    let tenant: v1::Tenant = to_message(tenant)?;
    Ok(proto::NamespaceInfo {
        id: tenant.id,
        name: tenant.name,
        status: status_number(&tenant.status)?,
        created_at: tenant.created_at,
        quotas: tenant.quotas.map(|quotas| proto::NamespaceQuotas {
            max_vectors: quotas.max_vectors.map(int64),
            max_storage_bytes: quotas.max_storage_bytes.map(int64),
            max_requests_per_second: quotas.max_requests_per_second,
            max_concurrent_queries: quotas.max_concurrent_queries.map(int32),
            max_dimension: quotas.max_dimension.map(int32),
            max_results_per_query: quotas.max_results_per_query.map(int32),
            max_batch_size: quotas.max_batch_size.map(int32),
        }),
    })
}

pub(in crate::grpc) async fn create(mut call: Call) -> Result<Reply> {
    let request: proto::CreateNamespaceRequest = call.message().await?;
    let (id, quotas) = (
        call.namespace(&request.id)?,
        optional(request.quotas, quotas_json)?,
    );
    let body = json!({"id": id.as_str(), "name": unless_default(request.name), "quotas": quotas});
    let (id, display_name, quotas) = call.parse(body, parse_tenant).await?;
    let tenant = call
        .caller
        .operator()?
        .create_tenant(id, display_name, quotas)
        .await?;
    call.reply(proto::CreateNamespaceResponse {
        success: true,
        namespace: Some(tenant_message(tenant)?),
    })
}

pub(in crate::grpc) async fn get(mut call: Call) -> Result<Reply> {
    let request: proto::GetNamespaceRequest = call.message().await?;
    let tenant = call
        .caller
        .owner(call.namespace(&request.namespace_id)?)?
        .tenant()
        .await?;
    call.reply(proto::GetNamespaceResponse {
        namespace: Some(tenant_message(tenant)?),
    })
}

/// Lists all pages: the request has no cursor.
pub(in crate::grpc) async fn list(mut call: Call) -> Result<Reply> {
    let request: proto::ListNamespacesRequest = call.message().await?;
    let (operator, mut namespaces, mut next_cursor) =
        (call.caller.operator()?, Vec::new(), Some(String::new()));
    while let Some(cursor) = next_cursor {
        let page = operator
            .tenants(Page::parse(&Parameters::from_iter([("cursor", cursor)]))?)
            .await?;
        for tenant in page.namespaces {
            namespaces.push(tenant_message(tenant)?);
        }
        next_cursor = page.next_cursor;
    }
    namespaces.retain(|tenant| {
        request
            .status_filter
            .is_none_or(|status| status == tenant.status)
    });
    call.reply(proto::ListNamespacesResponse { namespaces })
}

pub(in crate::grpc) async fn set_quotas(mut call: Call) -> Result<Reply> {
    let request: proto::UpdateNamespaceQuotasRequest = call.message().await?;
    let name = call.namespace(&request.namespace_id)?;
    let update = call
        .parse(
            quotas_json(required(request.quotas, "quotas")?)?,
            parse_quotas,
        )
        .await?;
    call.caller.operator()?.set_quotas(&name, update).await?;
    call.reply(proto::UpdateNamespaceQuotasResponse { success: true })
}

pub(in crate::grpc) async fn set_status(mut call: Call) -> Result<Reply> {
    let request: proto::UpdateNamespaceStatusRequest = call.message().await?;
    let name = call.namespace(&request.namespace_id)?;
    let status: proto::NamespaceStatus = enum_value(request.status, "status")?;
    let body = json!({"status": status.as_str_name().strip_prefix(STATUS_PREFIX)});
    let status = call.parse(body, parse_status).await?;
    call.caller.operator()?.set_status(&name, status).await?;
    call.reply(proto::UpdateNamespaceStatusResponse { success: true })
}

pub(in crate::grpc) async fn delete(mut call: Call) -> Result<Reply> {
    let request: proto::DeleteNamespaceRequest = call.message().await?;
    let name = call.namespace(&request.namespace_id)?;
    call.caller.operator()?.delete_tenant(&name).await?;
    call.reply(proto::DeleteNamespaceResponse { success: true })
}

pub(in crate::grpc) async fn stats(mut call: Call) -> Result<Reply> {
    let request: proto::GetNamespaceStatsRequest = call.message().await?;
    let stats: v1::TenantStats = to_message(
        call.caller
            .owner(call.namespace(&request.namespace_id)?)?
            .usage()
            .await?,
    )?;
    call.reply(proto::GetNamespaceStatsResponse {
        namespace_id: stats.namespace_id,
        vector_count: int64(stats.vector_count),
        active_count: int64(stats.active_count),
        deleted_count: int64(stats.deleted_count),
        dimension: int32(stats.dimension.into()),
        quota_utilization: stats.quota_utilization,
        total_requests: int64(stats.total_requests),
        total_queries: int64(stats.total_queries),
        total_upserts: int64(stats.total_upserts),
        total_deletes: int64(stats.total_deletes),
        status: status_number(&stats.status)?,
    })
}

pub(in crate::grpc) async fn totals(mut call: Call) -> Result<Reply> {
    call.message::<proto::GetAggregateStatsRequest>().await?;
    let totals = call.caller.operator()?.totals().await?;
    call.reply::<proto::GetAggregateStatsResponse>(to_message(totals)?)
}
