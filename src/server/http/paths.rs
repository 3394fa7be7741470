//! The route patterns of the API.

pub(super) const LIVEZ: &str = "/livez";
pub(super) const READY: &str = "/ready";
pub(super) const READYZ: &str = "/readyz";
pub(super) const HEALTH: &str = "/health";
pub(super) const METRICS: &str = "/metrics";
pub(super) const OPENAPI: &str = "/openapi.json";
pub(super) const NAMESPACES: &str = "/v1/namespaces";
pub(super) const NAMESPACE: &str = "/v2/namespaces/{ns}";
pub(super) const QUERY: &str = "/v2/namespaces/{ns}/query";
pub(super) const EXPLAIN: &str = "/v2/namespaces/{ns}/explain_query";
pub(super) const RECALL: &str = "/v1/namespaces/{ns}/_debug/recall";
pub(super) const SCHEMA: &str = "/v1/namespaces/{ns}/schema";
pub(super) const METADATA_V1: &str = "/v1/namespaces/{ns}/metadata";
pub(super) const METADATA_V2: &str = "/v2/namespaces/{ns}/metadata";
pub(super) const WARM: &str = "/v1/namespaces/{ns}/hint_cache_warm";
pub(super) const WARM_CACHE: &str = "/v1/namespaces/{ns}/_debug/warm_cache";
pub(super) const PURGE_CACHE: &str = "/v1/namespaces/{ns}/_debug/purge_cache";
pub(super) const FLUSH: &str = "/v1/namespaces/{ns}/flush";
pub(super) const COMPACT: &str = "/v1/namespaces/{ns}/compact";
pub(super) const OPERATION: &str = "/v1/namespaces/{ns}/operations/{token}";
pub(super) const COMPACTION: &str = "/v1/namespaces/{ns}/config/compaction";
pub(super) const STATS: &str = "/v1/namespaces/{ns}/stats";
pub(super) const EXPORT: &str = "/v1/namespaces/{ns}";
pub(super) const EXPORT_PAGES: &str = "/v1/vectors/{ns}";
pub(super) const BULK: &str = "/v1/namespaces/{ns}/bulk";
pub(super) const UNDELETE: &str = "/v1/namespaces/{ns}/undelete";
pub(super) const DOCUMENT: &str = "/v1/namespaces/{ns}/documents/{id}";
pub(super) const SOFT_DELETE: &str = "/v1/namespaces/{ns}/documents/{id}/soft-delete";
pub(super) const RESTORE: &str = "/v1/namespaces/{ns}/documents/{id}/restore";
pub(super) const TTL: &str = "/v1/namespaces/{ns}/documents/{id}/ttl";
pub(super) const BATCH: &str = "/v1/namespaces/{ns}/batch";
pub(super) const EXPIRE: &str = "/v1/namespaces/{ns}/expire";
pub(super) const ESTIMATE: &str = "/v1/namespaces/{ns}/query/estimate";
pub(super) const STREAM: &str = "/v1/namespaces/{ns}/query/stream";
pub(super) const ASYNC: &str = "/v2/namespaces/{ns}/async";
pub(super) const SNAPSHOTS: &str = "/v1/namespaces/{ns}/snapshots";
pub(super) const SNAPSHOT: &str = "/v1/namespaces/{ns}/snapshots/{name}";
pub(super) const SNAPSHOT_RESTORE: &str = "/v1/namespaces/{ns}/snapshots/{name}/restore";
pub(super) const BACKUPS: &str = "/v1/namespaces/{ns}/backups";
pub(super) const BACKUP: &str = "/v1/namespaces/{ns}/backups/{name}";
pub(super) const BACKUP_RESTORE: &str = "/v1/namespaces/{ns}/backups/{name}/restore";
pub(super) const BACKUP_VERIFY: &str = "/v1/namespaces/{ns}/backups/{name}/verify";
pub(super) const MERGE: &str = "/v1/namespaces/{ns}/merge";
pub(super) const UNDO: &str = "/v1/namespaces/{ns}/undo";
pub(super) const VERSIONS: &str = "/v1/namespaces/{ns}/documents/{id}/history";
// VecStore's addresses.
pub(super) const VS_UPSERT: &str = "/v1/upsert";
pub(super) const VS_BATCH_UPSERT: &str = "/v1/batch-upsert";
pub(super) const VS_BATCH: &str = "/v1/batch-execute";
pub(super) const VS_QUERY: &str = "/v1/query";
pub(super) const VS_QUERY_SHORT: &str = "/query";
pub(super) const VS_ESTIMATE: &str = "/v1/query-estimate";
pub(super) const VS_EXPLAIN: &str = "/v1/query-explain";
pub(super) const VS_HYBRID: &str = "/v1/hybrid-query";
pub(super) const VS_DELETE: &str = "/v1/delete/{id}";
pub(super) const VS_SOFT_DELETE: &str = "/v1/soft-delete/{id}";
pub(super) const VS_RESTORE: &str = "/v1/restore/{id}";
pub(super) const VS_COMPACT: &str = "/v1/compact";
pub(super) const VS_STATS: &str = "/v1/stats";
pub(super) const VS_STREAM: &str = "/ws/query-stream";

/// All patterns that have a handler.
pub(super) const SERVED: [&str; 59] = [
    LIVEZ,
    READY,
    READYZ,
    HEALTH,
    METRICS,
    OPENAPI,
    NAMESPACES,
    NAMESPACE,
    QUERY,
    EXPLAIN,
    RECALL,
    SCHEMA,
    METADATA_V1,
    METADATA_V2,
    WARM,
    WARM_CACHE,
    PURGE_CACHE,
    FLUSH,
    COMPACT,
    OPERATION,
    COMPACTION,
    STATS,
    EXPORT,
    EXPORT_PAGES,
    BULK,
    UNDELETE,
    DOCUMENT,
    SOFT_DELETE,
    RESTORE,
    TTL,
    BATCH,
    EXPIRE,
    ESTIMATE,
    STREAM,
    ASYNC,
    SNAPSHOTS,
    SNAPSHOT,
    SNAPSHOT_RESTORE,
    BACKUPS,
    BACKUP,
    BACKUP_RESTORE,
    BACKUP_VERIFY,
    MERGE,
    UNDO,
    VERSIONS,
    VS_UPSERT,
    VS_BATCH_UPSERT,
    VS_BATCH,
    VS_QUERY,
    VS_QUERY_SHORT,
    VS_ESTIMATE,
    VS_EXPLAIN,
    VS_HYBRID,
    VS_DELETE,
    VS_SOFT_DELETE,
    VS_RESTORE,
    VS_COMPACT,
    VS_STATS,
    VS_STREAM,
];
