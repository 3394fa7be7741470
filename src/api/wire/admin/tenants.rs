//! Requests and responses of the admin API for tenants: quotas, statuses and usage.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use crate::config::UsageSettings;
use crate::error::Result;
use crate::format::access::{TenantRecord, TenantStatus};
use crate::runtime::Meter;
use crate::tenancy::{TenantStats, Totals};
use crate::types::quota::{Quotas, Tier};
use crate::types::{NamespaceName, Timestamp};
use crate::wire::json::fields::{Explicit, FromJson, Object, object, required};
use crate::wire::json::reader::{invalid, parse_object, unknown_variant};
use crate::wire::vecstore::VECTOR;

const DISPLAY_NAME_BYTES_MAX: usize = 256;
const GIB: f64 = (1_u64 << 30) as f64;

object! {
    /// A change to quotas. Omitted ones stay as they are; null removes one.
    pub struct QuotasUpdate {
        /// `free`, `pro` or `enterprise`: replaces all quotas, before the other fields apply.
        tier: Option<TierName>,
        /// Documents, including soft-deleted and expired ones until they are purged.
        max_vectors: Explicit<Option<u64>>,
        /// Logical bytes of the documents.
        max_storage_bytes: Explicit<Option<u64>>,
        /// Requests per second over all servers.
        max_requests_per_second: Explicit<Option<Rate>>,
        /// Running queries and open change feeds over all servers.
        max_concurrent_queries: Explicit<Option<u64>>,
        /// Dimensions of a vector attribute.
        max_dimension: Explicit<Option<u64>>,
        /// Rows, groups or values of a facet that a query asks for.
        max_results_per_query: Explicit<Option<u64>>,
        /// Documents in a write or a bulk load.
        max_batch_size: Explicit<Option<u64>>,
        /// The `cost_estimate` of a query, 0 to 1.
        max_query_cost: Explicit<Option<Cost>>,
        /// Tokens that models embed or rerank in an hour, over all servers.
        max_tokens_per_hour: Explicit<Option<u64>>,
    }
}

object! {
    /// A new tenant.
    pub struct NewTenant {
        /// The name of the namespace.
        id: Option<String>,
        /// A display name. Defaults to `id`.
        name: Option<String>,
        /// The quotas. Omitted ones are unlimited; without this field, `quota.default_tier` applies.
        quotas: Option<QuotasUpdate>,
    }
}

object! {
    /// A change of status.
    pub struct StatusUpdate {
        /// `active`, `suspended`, `read_only` or `pending_deletion`.
        status: Option<String>,
    }
}

#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(inline, with = "String")
)]
pub(crate) struct TierName(pub(crate) Tier);

impl FromJson<'_> for TierName {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        let name = <&str>::from_json(path, value)?;
        Tier::parse(name)
            .map(Self)
            .ok_or_else(|| unknown_variant(path, name, &Tier::ALL.map(Tier::name)))
    }
}

#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
struct Rate(f64);

impl FromJson<'_> for Rate {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        match f64::from_json(path, value)? {
            rate if rate > 0.0 => Ok(Self(rate)),
            _ => Err(invalid(
                path,
                format!("expected a rate above 0, or null for no limit, found {value}"),
            )),
        }
    }
}

#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
struct Cost(f64);

impl FromJson<'_> for Cost {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        match f64::from_json(path, value)? {
            cost @ 0.0..=1.0 => Ok(Self(cost)),
            _ => Err(invalid(
                path,
                format!("expected 0 to 1, or null for no limit, found {value}"),
            )),
        }
    }
}

impl QuotasUpdate {
    pub fn apply(&self, old_quotas: Quotas) -> Quotas {
        let old_quotas = self
            .tier
            .as_ref()
            .map_or(old_quotas, |tier| tier.0.quotas());
        let (rate, cost) = (&self.max_requests_per_second.0, &self.max_query_cost.0);
        Quotas {
            max_vectors: self.max_vectors.0.unwrap_or(old_quotas.max_vectors),
            max_storage_bytes: self
                .max_storage_bytes
                .0
                .unwrap_or(old_quotas.max_storage_bytes),
            max_requests_per_second: rate
                .as_ref()
                .map_or(old_quotas.max_requests_per_second, |rate| {
                    rate.as_ref().map(|rate| rate.0)
                }),
            max_concurrent_queries: self
                .max_concurrent_queries
                .0
                .unwrap_or(old_quotas.max_concurrent_queries),
            max_dimension: self.max_dimension.0.unwrap_or(old_quotas.max_dimension),
            max_results_per_query: self
                .max_results_per_query
                .0
                .unwrap_or(old_quotas.max_results_per_query),
            max_batch_size: self.max_batch_size.0.unwrap_or(old_quotas.max_batch_size),
            max_query_cost: cost.as_ref().map_or(old_quotas.max_query_cost, |cost| {
                cost.as_ref().map(|cost| cost.0)
            }),
            max_tokens_per_hour: self
                .max_tokens_per_hour
                .0
                .unwrap_or(old_quotas.max_tokens_per_hour),
        }
    }
}

/// Parses a new tenant into its id, display name and quotas. Errors: `Malformed`, `InvalidRequest`.
pub fn parse_tenant(
    body: &[u8],
    meter: &Meter,
) -> Result<(NamespaceName, Option<String>, Option<Quotas>)> {
    let NewTenant { id, name, quotas } = NewTenant::read("", &parse_object(body, meter)?)?;
    if let Some(bytes) = name
        .as_ref()
        .map(String::len)
        .filter(|bytes| *bytes > DISPLAY_NAME_BYTES_MAX)
    {
        return Err(invalid(
            "name",
            format!("expected at most {DISPLAY_NAME_BYTES_MAX} bytes, found {bytes}"),
        ));
    }
    Ok((
        NamespaceName::parse(&required(id, "", "id")?)?,
        name,
        quotas.map(|quotas| quotas.apply(Quotas::default())),
    ))
}

/// Parses a change to quotas, bare or inside `quotas`. Errors: `Malformed`, `InvalidRequest`.
pub fn parse_quotas(body: &[u8], meter: &Meter) -> Result<QuotasUpdate> {
    let fields = parse_object(body, meter)?;
    match fields.get("quotas").filter(|_| fields.len() == 1) {
        Some(nested_quotas) => QuotasUpdate::from_json("quotas", nested_quotas),
        None => QuotasUpdate::read("", &fields),
    }
}

/// Parses a status, spelled as `read_only`, `read-only` or `ReadOnly`. Errors: `Malformed`, `InvalidRequest`.
pub fn parse_status(body: &[u8], meter: &Meter) -> Result<TenantStatus> {
    let name = required(
        StatusUpdate::read("", &parse_object(body, meter)?)?.status,
        "",
        "status",
    )?;
    let normalize = |name: &str| name.replace(['_', '-', ' '], "").to_ascii_lowercase();
    let status = TenantStatus::ALL
        .into_iter()
        .find(|status| normalize(status.name()) == normalize(&name));
    status
        .ok_or_else(|| unknown_variant("status", &name, &TenantStatus::ALL.map(TenantStatus::name)))
}

/// Quotas by name; null is unlimited.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Quotas", with = "BTreeMap<String, Option<f64>>")
)]
pub struct QuotasView {
    #[serde(flatten)]
    quotas: Quotas,
    /// The null that the stored form leaves out.
    #[serde(skip_serializing_if = "Option::is_some")]
    max_tokens_per_hour: Option<u64>,
}

impl From<Quotas> for QuotasView {
    fn from(quotas: Quotas) -> Self {
        Self {
            quotas,
            max_tokens_per_hour: quotas.max_tokens_per_hour,
        }
    }
}

/// The quotas of each tier.
pub fn tiers() -> BTreeMap<&'static str, QuotasView> {
    Tier::ALL
        .into_iter()
        .map(|tier| (tier.name(), tier.quotas().into()))
        .collect()
}

/// A namespace with its status and quotas.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Tenant")
)]
pub struct TenantView {
    /// The name of the namespace.
    id: String,
    /// The display name.
    name: String,
    /// `active`, `suspended`, `read_only` or `pending_deletion`.
    status: &'static str,
    /// The creation time in Unix seconds.
    created_at: i64,
    /// The time of its deletion in Unix seconds, if it is marked.
    #[serde(skip_serializing_if = "Option::is_none")]
    deletes_at: Option<i64>,
    quotas: QuotasView,
}

impl TenantView {
    pub fn new(tenant: TenantRecord, deletes_at: Option<Timestamp>) -> Self {
        Self {
            id: tenant.id,
            name: tenant.name,
            status: tenant.status.name(),
            created_at: unix_seconds(tenant.created_at),
            deletes_at: deletes_at.map(unix_seconds),
            quotas: tenant.quotas.into(),
        }
    }
}

/// Unix seconds.
pub fn unix_seconds(time: Timestamp) -> i64 {
    time.0.div_euclid(1_000)
}

/// A page of tenants.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Tenants {
    /// The tenants, sorted by id.
    pub namespaces: Vec<TenantView>,
    /// The namespaces of this page that are left out because their encryption keys are revoked; absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<String>,
    /// The cursor of the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_cursor: Option<String>,
}

/// The size of a namespace, and its usage over all servers.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "TenantStats")
)]
pub struct TenantStatsReply {
    /// The name of the namespace.
    namespace_id: String,
    /// `active_count` plus `deleted_count`.
    vector_count: u64,
    /// Documents that queries see.
    active_count: u64,
    /// Soft-deleted and expired documents that are not purged yet.
    deleted_count: u64,
    /// Dimensions of the vectors; 0 if there are none.
    dimension: u32,
    /// The share of `max_vectors` in use, or else of `max_storage_bytes`; 0 without either.
    quota_utilization: f64,
    /// Requests that passed the checks of key, status and rate.
    total_requests: u64,
    /// Queries that succeeded.
    total_queries: u64,
    /// Documents upserted or patched.
    total_upserts: u64,
    /// Documents deleted.
    total_deletes: u64,
    /// The status.
    status: &'static str,
    /// Writes that were committed.
    total_writes: u64,
    /// Rows and groups that queries returned.
    total_rows_returned: u64,
    /// Logical bytes written.
    total_bytes_written: u64,
    /// Tokens that models embedded, for writes and queries.
    total_embedding_tokens: u64,
    /// Documents that models reranked.
    total_reranked_documents: u64,
    /// Logical bytes of the documents, as `max_storage_bytes` counts them.
    storage_bytes: u64,
    store: StoreUsage,
    /// The cost at the prices of the settings, if any is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    cost: Option<StoreCharges>,
}

/// The store traffic that a namespace caused, including its background work.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct StoreUsage {
    /// GET requests.
    reads: u64,
    /// PUT and LIST requests.
    writes: u64,
    /// Bytes read.
    bytes_read: u64,
    /// Bytes written.
    bytes_written: u64,
    /// The current size of its segments and unflushed rows.
    bytes_stored: u64,
}

/// Amounts in the currency of the prices.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct StoreCharges {
    /// The cost of all requests so far.
    requests: f64,
    /// The cost of all bytes read so far.
    transfer: f64,
    /// The cost of the current size for a month.
    storage_per_month: f64,
}

impl TenantStatsReply {
    pub fn new(
        TenantStats {
            tenant,
            storage,
            usage,
        }: TenantStats,
        prices: &UsageSettings,
    ) -> Self {
        let size = storage
            .as_ref()
            .map(|stats| stats.footprint())
            .unwrap_or_default();
        let (active_count, bytes_stored) = storage
            .as_ref()
            .map_or((0, 0), |stats| (stats.rows, stats.stored_bytes()));
        let dimension = storage.as_ref().and_then(|stats| {
            stats
                .dimensions
                .get(VECTOR)
                .or(stats.dimensions.values().max())
        });
        let utilization =
            |used: u64, max: Option<u64>| max.map(|max| used as f64 / max.max(1) as f64);
        let [read_price, write_price, transfer_price, storage_price] = [
            prices.read_price,
            prices.write_price,
            prices.transfer_price,
            prices.storage_price,
        ]
        .map(|price| price.get());
        Self {
            namespace_id: tenant.id,
            vector_count: size.rows,
            active_count,
            deleted_count: size.rows - active_count,
            dimension: dimension.copied().unwrap_or(0),
            quota_utilization: utilization(size.rows, tenant.quotas.max_vectors)
                .or(utilization(size.bytes, tenant.quotas.max_storage_bytes))
                .unwrap_or(0.0),
            total_requests: usage.requests,
            total_queries: usage.queries,
            total_upserts: usage.upserts,
            total_deletes: usage.deletes,
            status: tenant.status.name(),
            total_writes: usage.writes,
            total_rows_returned: usage.rows_returned,
            total_bytes_written: usage.bytes_written,
            total_embedding_tokens: usage.embedding_tokens,
            total_reranked_documents: usage.reranked_documents,
            storage_bytes: size.bytes,
            store: StoreUsage {
                reads: usage.store_reads,
                writes: usage.store_writes,
                bytes_read: usage.store_bytes_read,
                bytes_written: usage.store_bytes_written,
                bytes_stored,
            },
            cost: (read_price + write_price + transfer_price + storage_price > 0.0).then(|| {
                StoreCharges {
                    requests: (usage.store_reads as f64 * read_price
                        + usage.store_writes as f64 * write_price)
                        / 1e6,
                    transfer: usage.store_bytes_read as f64 * transfer_price / GIB,
                    storage_per_month: bytes_stored as f64 * storage_price / GIB,
                }
            }),
        }
    }
}

/// Sums over all namespaces.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Totals")
)]
pub struct TotalsReply {
    /// Namespaces.
    total_namespaces: u64,
    /// Namespaces whose status is `active`.
    active_namespaces: u64,
    /// The sum of `vector_count`.
    total_vectors: u64,
    /// The sum of `total_requests`.
    total_requests: u64,
    /// Present and true with `skipped`, or above 1,000 namespaces: `total_vectors` covers the first 1,000, the other sums the first 100,000.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    partial: bool,
    /// The namespaces that `total_vectors` leaves out because their encryption keys are revoked; absent if there are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    skipped: Vec<String>,
}

impl From<Totals> for TotalsReply {
    fn from(totals: Totals) -> Self {
        Self {
            total_namespaces: totals.namespaces,
            active_namespaces: totals.active,
            total_vectors: totals.documents,
            total_requests: totals.requests,
            partial: totals.is_partial,
            skipped: totals.skipped.iter().map(ToString::to_string).collect(),
        }
    }
}
