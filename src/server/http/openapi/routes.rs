//! The table of operations, with their request and response types.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::builder::Builder;
use crate::http::paths::*;
use crate::http::process::HealthReply;
use crate::types::DistanceMetric;
use elacsym_api::wire::admin::keys::{
    AuditLog, KeyQuotasUpdate, KeyQuotasView, KeyRequest, KeyView, Keys, Rotation,
};
use elacsym_api::wire::admin::tenants::{
    NewTenant, QuotasUpdate, QuotasView, StatusUpdate, TenantStatsReply, TenantView, Tenants,
    TotalsReply,
};
use elacsym_api::wire::history::copy::CopySource;
use elacsym_api::wire::history::requests::{
    BackupReply, BackupRestore, Backups, CheckpointView, MergeReply, MergeRequest, NewBackup,
    NewSnapshot, RestoreReply, SnapshotRestore, Snapshots, UndoReply, UndoRequest, VersionsReply,
};
use elacsym_api::wire::namespace::compaction::{
    CompactionConfig, CompactionReply, CompactionUpdate, FlushReply,
};
use elacsym_api::wire::namespace::metadata::{Metadata, Namespaces, SchemaReply};
use elacsym_api::wire::namespace::schema::SchemaUpdate;
use elacsym_api::wire::namespace::settings::MetadataUpdate;
use elacsym_api::wire::namespace::stats::StatsReply;
use elacsym_api::wire::operation::{OperationHandle, OperationStatus};
use elacsym_api::wire::query::estimate::EstimateReply;
use elacsym_api::wire::query::export::Export;
use elacsym_api::wire::query::multi::MultiQuery;
use elacsym_api::wire::query::recall::{RecallQuery, RecallReply};
use elacsym_api::wire::query::reply::{PlanReply, QueryReply};
use elacsym_api::wire::query::subquery::SingleQuery;
use elacsym_api::wire::query::views::RowView;
use elacsym_api::wire::status::{Status, WarmReply};
use elacsym_api::wire::vecstore::{VecStoreQuery, VecStoreResults};
use elacsym_api::wire::write::body::Write;
use elacsym_api::wire::write::documents::{
    Batch, BatchReply, CommitReply, ExpiryReply, ExpiryUpdate,
};
use elacsym_api::wire::write::load::LoadReply;
use elacsym_api::wire::write::reply::WriteReply;

/// Builds the OpenAPI document.
#[rustfmt::skip]
pub(super) fn document() -> Value {
    let (text, flag) = (&json!({"type": "string"}), &json!({"type": "boolean"}));
    let range = |min: u64, max: u64| json!({"type": "integer", "minimum": min, "maximum": max});
    let one_of = |names: &[&str]| json!({"type": "string", "enum": names});
    let (seconds, metric) = (&json!({"type": "integer", "minimum": 1}), &one_of(&DistanceMetric::ALL.map(DistanceMetric::name)));
    let mut api = Builder::new();
    api.route("get", NAMESPACES, "list", "Lists namespaces, sorted by name.")
        .query("prefix", text).query("cursor", text).query("page_size", &range(1, 1_000)).reply::<Namespaces>(200);
    api.route("post", NAMESPACE, "write", "Writes atomically; 200 means durable.")
        .idempotent().body::<Write>().reply::<WriteReply>(200).reply::<OperationHandle>(202);
    api.route("delete", NAMESPACE, "delete", "Deletes the namespace.").query("purge", flag).reply::<Status>(200);
    api.route("post", QUERY, "query", "Runs one query or several.")
        .body::<SingleQuery>().or::<MultiQuery>().reply::<QueryReply>(200);
    api.route("post", EXPLAIN, "explain", "Returns the plan of a query.")
        .body::<SingleQuery>().or::<MultiQuery>().reply::<PlanReply>(200);
    api.route("post", RECALL, "recall", "Measures the recall of vector search.").body::<RecallQuery>().reply::<RecallReply>(200);
    api.route("get", SCHEMA, "schema", "Returns the schema.").reply::<SchemaReply>(200);
    api.route("post", SCHEMA, "updateSchema", "Updates the schema.").body::<SchemaUpdate>().reply::<SchemaReply>(200);
    api.route("get", METADATA_V2, "metadata", "Returns the metadata.").reply::<Metadata>(200);
    api.route("get", METADATA_V1, "metadataV1", "Returns the metadata, for older clients.").reply::<Metadata>(200);
    api.route("patch", METADATA_V1, "updateMetadata", "Updates the namespace's settings.")
        .body::<MetadataUpdate>().reply::<Metadata>(200);
    api.route("get", WARM, "warm", "Starts warming the cache and reports progress.").reply::<WarmReply>(202);
    api.route("get", WARM_CACHE, "warmCache", "Warms the cache, for benchmark tools.").reply::<WarmReply>(202);
    api.route("get", PURGE_CACHE, "purgeCache", "Evicts the namespace from the cache.").reply::<Status>(200);
    api.route("get", EXPORT, "export", "Exports a page of documents, for older clients.")
        .query("cursor", text).reply::<Export>(200);
    api.route("get", EXPORT_PAGES, "exportPages", "Exports further pages, for older clients.")
        .query("cursor", text).reply::<Export>(200);
    api.route("get", DOCUMENT, "getDocument", "Returns a document (extension).").reply::<RowView>(200);
    for (method, id, summary) in [
        ("put", "putDocument", "Inserts or replaces a document (extension)."),
        ("patch", "patchDocument", "Sets attributes or vectors of a document (extension)."),
    ] {
        api.route(method, DOCUMENT, id, summary).query("ttl_seconds", seconds).query("distance_metric", metric)
            .idempotent().body::<Map<String, Value>>().reply::<CommitReply>(200);
    }
    api.route("delete", DOCUMENT, "deleteDocument", "Deletes a document (extension).").idempotent().reply::<CommitReply>(200);
    api.route("post", SOFT_DELETE, "softDelete", "Hides a document (extension).").idempotent().reply::<CommitReply>(200);
    api.route("post", RESTORE, "restore", "Undoes a soft delete (extension).").idempotent().reply::<CommitReply>(200);
    api.route("put", TTL, "setTtl", "Sets the expiry of a document (extension).")
        .idempotent().body::<ExpiryUpdate>().reply::<CommitReply>(200);
    api.route("post", BATCH, "batch", "Applies operations in order, in one commit (extension).")
        .idempotent().body::<Batch>().reply::<BatchReply>(200);
    api.route("post", EXPIRE, "expire", "Purges expired documents (extension).").reply::<ExpiryReply>(200);
    api.route("post", ESTIMATE, "estimate", "Predicts the cost of a query without running it (extension).")
        .body::<SingleQuery>().or::<MultiQuery>().reply::<EstimateReply>(200);
    api.route("get", STREAM, "stream", "Opens a WebSocket that answers queries row by row (extension).").status(101);
    api.route("post", FLUSH, "flush", "Flushes the log's rows to segments (extension).").reply::<FlushReply>(200);
    api.route("post", BULK, "bulk", "Loads a file of any size, in several commits (extension).")
        .query("on_error", &one_of(&["abort", "skip"])).query("id", text).query("vector", text).query("map", text)
        .query("number_rows", flag).query("encoding", text).query("decimal", &one_of(&[".", ","]))
        .query("dates", &one_of(&["dmy", "mdy"])).query("schema", text)
        .query("distance_metric", metric).query("ttl_seconds", seconds).query("nested", flag)
        .query("format", &one_of(&["ndjson", "json", "csv", "tsv", "parquet", "arrow", "feather", "npy", "fvecs"]))
        .query("dry_run", flag).idempotent()
        .file("application/x-ndjson").file("application/json").file("text/csv")
        .file("application/vnd.apache.parquet").file("application/vnd.apache.arrow.stream").reply::<LoadReply>(200);
    api.route("post", COMPACT, "compact", "Merges segments and reclaims deleted rows (extension).")
        .query("wait_ms", &range(0, 30_000)).query("if_needed", flag)
        .reply::<CompactionReply>(200).reply::<OperationHandle>(202);
    api.route("get", OPERATION, "operation", "Returns the status of a copy, or of work that answered 202.")
        .reply::<OperationStatus>(200);
    api.route("post", ASYNC, "startCopy", "Starts a copy into the namespace.").body::<CopySource>().reply::<OperationHandle>(200);
    api.route("post", SNAPSHOTS, "createSnapshot", "Names the current state (extension).").body::<NewSnapshot>().reply::<CheckpointView>(200);
    api.route("get", SNAPSHOTS, "snapshots", "Lists the snapshots (extension).").reply::<Snapshots>(200);
    api.route("delete", SNAPSHOT, "deleteSnapshot", "Deletes a snapshot (extension).").reply::<Status>(200);
    api.route("post", SNAPSHOT_RESTORE, "restoreSnapshot", "Restores a snapshot in place or as a branch (extension).")
        .body::<SnapshotRestore>().reply::<RestoreReply>(200);
    api.route("post", BACKUPS, "createBackup", "Copies the current state to a bucket (extension).")
        .body::<NewBackup>().reply::<BackupReply>(200).reply::<OperationHandle>(202);
    api.route("get", BACKUPS, "backups", "Lists the backups (extension).").query("destination_url", text).reply::<Backups>(200);
    api.route("delete", BACKUP, "deleteBackup", "Deletes a backup (extension).").query("destination_url", text).reply::<Status>(200);
    api.route("post", BACKUP_RESTORE, "restoreBackup", "Restores a backup in place or to a new namespace (extension).")
        .body::<BackupRestore>().reply::<RestoreReply>(200).reply::<OperationHandle>(202);
    api.route("get", BACKUP_VERIFY, "verifyBackup", "Compares the files of a backup with their hashes (extension).")
        .query("destination_url", text).reply::<BackupReply>(200).reply::<OperationHandle>(202);
    api.route("post", MERGE, "merge", "Applies the changes of a branch to its source (extension).")
        .body::<MergeRequest>().reply::<MergeReply>(200).reply::<OperationHandle>(202);
    api.route("post", UNDO, "undo", "Takes back writes and keeps later ones (extension).")
        .body::<UndoRequest>().reply::<UndoReply>(200).reply::<OperationHandle>(202);
    api.route("get", VERSIONS, "documentHistory", "Lists the recent writes of a document (extension).")
        .query("limit", &range(1, 1_000)).query("since_seq", &json!({"type": "integer", "minimum": 0})).reply::<VersionsReply>(200);
    api.route("post", UNDELETE, "undelete", "Restores the last deleted namespace of this name (extension).")
        .reply::<Status>(200);
    api.route("get", COMPACTION, "compaction", "Returns the compaction settings (extension).").reply::<CompactionConfig>(200);
    api.route("put", COMPACTION, "updateCompaction", "Updates the compaction settings (extension).")
        .body::<CompactionUpdate>().reply::<CompactionConfig>(200);
    api.route("get", STATS, "stats", "Returns storage statistics (extension).").reply::<StatsReply>(200);
    api.route("get", LIVEZ, "live", "Checks that the process responds.").reply::<Status>(200);
    api.route("get", READY, "ready", "Checks that the server accepts requests.").reply::<Status>(200);
    api.route("get", READYZ, "readyz", "Checks readiness, like `/ready`.").reply::<Status>(200);
    api.route("get", HEALTH, "health", "Returns diagnostics; 503 if the store is failing.")
        .reply::<HealthReply>(200).reply::<HealthReply>(503);
    api.route("get", METRICS, "metrics", "Returns metrics in the Prometheus text format.").status(200);
    api.route("get", OPENAPI, "openapi", "Returns this document.").status(200);
    for (path, id, summary) in [
        (VS_QUERY, "vecstoreQuery", "Finds the nearest records (VecStore)."),
        (VS_QUERY_SHORT, "vecstoreQueryShort", "Finds the nearest records (VecStore)."),
        (VS_EXPLAIN, "vecstoreExplain", "Finds the nearest records and explains each (VecStore)."),
        (VS_HYBRID, "vecstoreHybrid", "Finds records by vector and text (VecStore)."),
    ] {
        api.route("post", path, id, summary).query("namespace", text).body::<VecStoreQuery>().reply::<VecStoreResults>(200);
    }
    api.route("post", VS_ESTIMATE, "vecstoreEstimate", "Predicts the cost of a query (VecStore).")
        .query("namespace", text).body::<VecStoreQuery>().reply::<EstimateReply>(200);
    api.route("post", VS_BATCH, "vecstoreBatch", "Applies operations in order, in one commit (VecStore).")
        .query("namespace", text).idempotent().body::<Batch>().reply::<BatchReply>(200);
    for (path, id, summary) in [
        (VS_UPSERT, "vecstoreUpsert", "Inserts or replaces `{id, vector, metadata}` (VecStore)."),
        (VS_BATCH_UPSERT, "vecstoreBatchUpsert", "Inserts or replaces `records` (VecStore)."),
    ] {
        api.route("post", path, id, summary).query("namespace", text).idempotent()
            .body::<Map<String, Value>>().reply::<Map<String, Value>>(200);
    }
    for (method, path, id, summary) in [
        ("delete", VS_DELETE, "vecstoreDelete", "Deletes a record (VecStore)."),
        ("delete", EXPORT_PAGES, "vecstoreDeleteVector", "Deletes the record whose id is in the path (VecStore)."),
        ("post", VS_SOFT_DELETE, "vecstoreSoftDelete", "Hides a record (VecStore)."),
        ("post", VS_RESTORE, "vecstoreRestore", "Undoes a soft delete (VecStore)."),
        ("post", VS_COMPACT, "vecstoreCompact", "Purges soft-deleted records (VecStore)."),
        ("get", VS_STATS, "vecstoreStats", "Counts records (VecStore)."),
    ] {
        api.route(method, path, id, summary).query("namespace", text).reply::<Map<String, Value>>(200);
    }
    api.route("get", VS_STREAM, "vecstoreStream", "Opens a WebSocket that answers queries record by record (VecStore).")
        .query("namespace", text).status(101);
    let page_size = &range(1, 1_000);
    api.route("get", LIMITS, "limits", "Returns the hard limits (extension).").reply::<BTreeMap<String, u64>>(200);
    api.route("get", TIERS, "tiers", "Returns the quotas of each tier (admin).").reply::<BTreeMap<String, QuotasView>>(200);
    api.route("get", AUDIT, "audit", "Lists the changes to keys and tenants, newest first (admin).")
        .query("cursor", text).query("page_size", page_size).reply::<AuditLog>(200);
    api.route("post", KEYS, "createKey", "Creates an API key and returns its secret, once (admin).").body::<KeyRequest>().reply::<KeyView>(200);
    api.route("get", KEYS, "keys", "Lists the stored API keys (admin).").query("cursor", text).query("page_size", page_size).reply::<Keys>(200);
    api.route("get", KEY, "key", "Returns an API key without its secret (admin).").reply::<KeyView>(200);
    api.route("post", KEY_ROTATE, "rotateKey", "Replaces the secret of an API key (admin).").body::<Rotation>().reply::<KeyView>(200);
    api.route("get", KEY_QUOTAS, "keyQuotas", "Returns the limit on the namespaces that an API key creates, and its use (admin).").reply::<KeyQuotasView>(200);
    api.route("put", KEY_QUOTAS, "setKeyQuotas", "Changes the limit on the namespaces that an API key creates (admin).")
        .body::<KeyQuotasUpdate>().reply::<KeyQuotasView>(200);
    api.route("delete", KEY, "revokeKey", "Revokes an API key (admin).").reply::<Status>(200);
    api.route("get", TENANTS, "tenants", "Lists namespaces with their status and quotas (admin).")
        .query("cursor", text).query("page_size", page_size).reply::<Tenants>(200);
    api.route("get", VS_TENANTS, "tenantsVecstore", "Lists namespaces with their status and quotas (VecStore).")
        .query("cursor", text).query("page_size", page_size).reply::<Vec<TenantView>>(200);
    for (suffix, group, [tenants, tenant, quotas, status, stats, totals]) in [
        ("", "admin", [TENANTS, TENANT, TENANT_QUOTAS, TENANT_STATUS, TENANT_STATS, TOTALS]),
        ("Vecstore", "VecStore", [VS_TENANTS, VS_TENANT, VS_TENANT_QUOTAS, VS_TENANT_STATUS, VS_TENANT_STATS, VS_TOTALS]),
    ] {
        let (id, does) = (|id: &str| format!("{id}{suffix}"), |does: &str| format!("{does} ({group})."));
        api.route("post", tenants, &id("createTenant"), &does("Creates a namespace with quotas")).body::<NewTenant>().reply::<TenantView>(200);
        api.route("get", tenant, &id("tenant"), &does("Returns the status and quotas")).reply::<TenantView>(200);
        api.route("delete", tenant, &id("deleteTenant"), &does("Deletes the namespace permanently")).reply::<Status>(200);
        api.route("put", quotas, &id("setQuotas"), &does("Changes quotas")).body::<QuotasUpdate>().reply::<TenantView>(200);
        api.route("put", status, &id("setStatus"), &does("Changes the status")).body::<StatusUpdate>().reply::<TenantView>(200);
        api.route("get", stats, &id("tenantStats"), &does("Returns the size and usage")).reply::<TenantStatsReply>(200);
        api.route("get", totals, &id("totals"), &does("Returns sums over all namespaces")).reply::<TotalsReply>(200);
    }
    api.finish()
}
