//! The route table. A route of the API can only be added with its handler, its permission and its schemas.

#[cfg(test)]
use std::collections::BTreeMap;
use std::sync::LazyLock;

use axum::Router;
use axum::http::Method;
use axum::routing::any;
use elacsym_api::Action::{Erase, Inspect, Maintain, Manage, Read, Write};
#[cfg(test)]
use elacsym_api::wire::{
    admin::aliases::{AliasRequest, AliasView, Aliases},
    admin::keys::{AuditLog, KeyQuotasUpdate, KeyQuotasView, KeyRequest, KeyView, Keys, Rotation},
    admin::replication::{Replicas, ReplicationReply},
    admin::tenants::{
        NewTenant, QuotasUpdate, QuotasView, StatusUpdate, TenantStatsReply, TenantView, Tenants,
        TotalsReply,
    },
    history::copy::CopySource,
    history::erasure::{EraseRequest, ErasureReceipt},
    history::requests::{
        BackupReply, BackupRestore, Backups, BranchReply, CheckpointView, MergeReply, MergeRequest,
        NewBackup, NewSnapshot, RestoreReply, SnapshotRestore, Snapshots, UndoReply, UndoRequest,
        VersionsReply,
    },
    namespace::compaction::{CompactionConfig, CompactionReply, CompactionUpdate, FlushReply},
    namespace::embeddings::{
        Comparison, ComparisonRequest, EmbeddingChange, Embeddings, ModelInput, NewEmbedding,
    },
    namespace::metadata::{Metadata, Namespaces, SchemaReply},
    namespace::schema::SchemaUpdate,
    namespace::settings::MetadataUpdate,
    namespace::stats::StatsReply,
    namespace::synonyms::{Synonyms, SynonymsUpdate},
    operation::{OperationHandle, OperationStatus},
    query::estimate::EstimateReply,
    query::export::Export,
    query::multi::MultiQuery,
    query::recall::{RecallQuery, RecallReply},
    query::reply::{PlanReply, QueryReply},
    query::subquery::SingleQuery,
    query::views::RowView,
    status::{Status, WarmReply},
    vecstore::{VecStoreQuery, VecStoreResults},
    write::body::Write as WriteRequest,
    write::documents::{Batch, BatchReply, CommitReply, ExpiryReply, ExpiryUpdate},
    write::load::LoadReply,
    write::reply::WriteReply,
};
#[cfg(test)]
use serde_json::{Map, Value};

#[cfg(test)]
use super::openapi::{
    builder::Description,
    parameters::{at_least, flag, metric, one_of, range, text},
};
use super::paths::*;
use super::permission::Permission::{InBody, InPath, Key, Operator, Owner, Public};
use super::table::{Route, Table};
use super::{
    AppState, admin, aliases, bulk, console, data_plane, documents, embeddings, history, iceberg,
    keys, maintenance, mcp, openapi, operations, process, stream, unserved, vecstore,
};

/// All routes that have a handler, sorted by path.
pub fn routes() -> &'static [Route] {
    static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
        let mut routes = table().routes;
        routes.sort_by_key(|route| route.path);
        routes
    });
    &ROUTES
}

/// The routes of a path pattern.
pub(super) fn routes_of(path: &str) -> &'static [Route] {
    let later_routes = &routes()[routes().partition_point(|route| route.path < path)..];
    &later_routes[..later_routes.partition_point(|route| route.path == path)]
}

/// Builds the router, without middleware.
pub(super) fn router() -> Router<AppState> {
    let reserved_routes = unserved::RESERVED_PATHS
        .into_iter()
        .fold(table().router, |router, path| {
            router.route(path, any(unserved::outdated_client))
        });
    // Early clients write and delete with other methods on these paths.
    let router = [EXPORT, EXPORT_PAGES]
        .into_iter()
        .fold(reserved_routes, |router, path| {
            router.route(path, any(unserved::outdated_client))
        });
    router
        .fallback(|request| unserved::no_such_route(request, routes()))
        .method_not_allowed_fallback(unserved::wrong_method)
}

/// Collects the names of the calls `.query(name, schema)` in a row.
macro_rules! parameter_names {
    ([$($names:tt)*]) => {
        &[$($names),*]
    };
    ([$($names:tt)*] . query($name:tt, $($schema:tt)+) $($rest:tt)*) => {
        parameter_names!([$($names)* $name] $($rest)*)
    };
    ([$($names:tt)*] $other:tt $($rest:tt)*) => {
        parameter_names!([$($names)*] $($rest)*)
    };
}

/// Whether a row has a call `.body`, `.optional_body` or `.file`.
macro_rules! takes_body {
    () => { false };
    (. body $($rest:tt)*) => { true };
    (. optional_body $($rest:tt)*) => { true };
    (. file $($rest:tt)*) => { true };
    ($other:tt $($rest:tt)*) => { takes_body!($($rest)*) };
}

/// Adds rows of the form `METHOD PATH, permission, handler, "operation id", "summary" { schemas }`.
///
/// The schemas are calls on an operation of `openapi/builder.rs`. Only tests compile them, so the binary needs no schema generator.
/// A route that changes data accepts only the query parameters and the body that they name.
macro_rules! add_routes {
    ($table:ident; $($method:ident $path:ident, $permission:expr, $handler:expr, $id:literal, $summary:literal { $($schemas:tt)+ })+) => {
        $(
            $table.add(Method::$method, $path, $permission, $handler);
            $table.set_last_options(parameter_names!([] $($schemas)+), takes_body!($($schemas)+));
            #[cfg(test)]
            $table.describe_last(Description {
                id: $id,
                summary: $summary,
                add_schemas: |operation| {
                    operation $($schemas)+;
                },
            });
        )+
    };
}

#[rustfmt::skip]
fn table() -> Table {
    let mut table = Table::default();
    console::add_routes(&mut table);
    add_routes! { table;
        GET LIVEZ, Public, process::live, "live", "Checks that the process responds." {
            .reply::<Status>(200)
        }
        GET READY, Public, process::ready, "ready", "Checks that the server accepts requests." {
            .reply::<Status>(200)
        }
        GET READYZ, Public, process::ready, "readyz", "Checks readiness, like `/ready`." {
            .reply::<Status>(200)
        }
        GET HEALTH, Public, process::health, "health", "Returns diagnostics; 503 if the store is failing." {
            .reply::<process::HealthReply>(200).reply::<process::HealthReply>(503)
        }
        GET METRICS, Public, process::metrics, "metrics", "Returns metrics in the Prometheus text format." {
            .status(200)
        }
        GET OPENAPI, Public, openapi::serve, "openapi", "Returns this document." {
            .status(200)
        }
        GET LIMITS, Key, admin::limits, "limits", "Returns the hard limits (extension)." {
            .reply::<BTreeMap<String, u64>>(200)
        }
        POST MCP, Key, mcp::serve, "mcp", "Answers a message of the Model Context Protocol (extension)." {
            .body::<Map<String, Value>>().reply::<Map<String, Value>>(200).status(202)
        }
        PUT EXPORT, InPath(Write), data_plane::create, "create", "Creates the namespace with a schema; 409 if it has one (extension)." {
            .idempotent().body::<WriteRequest>().reply::<WriteReply>(200)
        }
        GET NAMESPACES, Key, data_plane::list, "list", "Lists namespaces, sorted by name." {
            .query("prefix", &text()).query("cursor", &text()).query("page_size", &range(1, 1_000)).reply::<Namespaces>(200)
        }
        POST NAMESPACE, InPath(Write), data_plane::write, "write", "Writes atomically; 200 means durable." {
            .idempotent().body::<WriteRequest>().reply::<WriteReply>(200).reply::<OperationHandle>(202)
        }
        DELETE NAMESPACE, InPath(Manage), data_plane::delete, "delete", "Deletes the namespace." {
            .query("purge", &flag()).reply::<Status>(200)
        }
        POST QUERY, InPath(Read), data_plane::query, "query", "Runs one query or several." {
            .body::<SingleQuery>().or::<MultiQuery>().reply::<QueryReply>(200)
        }
        POST EXPLAIN, InPath(Read), data_plane::explain, "explain", "Returns the plan of a query." {
            .body::<SingleQuery>().or::<MultiQuery>().reply::<PlanReply>(200)
        }
        POST RECALL, InPath(Read), data_plane::recall, "recall", "Measures the recall of vector search." {
            .body::<RecallQuery>().reply::<RecallReply>(200)
        }
        GET SCHEMA, InPath(Read), data_plane::schema, "schema", "Returns the schema." {
            .reply::<SchemaReply>(200)
        }
        POST SCHEMA, InPath(Write), data_plane::update_schema, "updateSchema", "Updates the schema." {
            .body::<SchemaUpdate>().reply::<SchemaReply>(200)
        }
        GET METADATA_V1, InPath(Read), data_plane::metadata_v1, "metadataV1", "Returns the metadata, for older clients." {
            .reply::<Metadata>(200)
        }
        PATCH METADATA_V1, InPath(Manage), data_plane::update_metadata, "updateMetadata", "Updates the namespace's settings." {
            .body::<MetadataUpdate>().reply::<Metadata>(200)
        }
        GET METADATA_V2, InPath(Read), data_plane::metadata_v2, "metadata", "Returns the metadata." {
            .reply::<Metadata>(200)
        }
        GET WARM, InPath(Inspect), data_plane::warm, "warm", "Starts warming the cache and reports progress." {
            .reply::<WarmReply>(202)
        }
        GET WARM_CACHE, InPath(Inspect), data_plane::warm, "warmCache", "Warms the cache, for benchmark tools." {
            .reply::<WarmReply>(202)
        }
        GET PURGE_CACHE, InPath(Inspect), data_plane::purge_cache, "purgeCache", "Evicts the namespace from the cache." {
            .reply::<Status>(200)
        }
        POST ESTIMATE, InPath(Inspect), data_plane::estimate, "estimate", "Predicts the cost of a query without running it (extension)." {
            .body::<SingleQuery>().or::<MultiQuery>().reply::<EstimateReply>(200)
        }
        GET EXPORT, InPath(Read), data_plane::export, "export", "Exports a page of documents, for older clients." {
            .query("cursor", &text()).reply::<Export>(200)
        }
        GET EXPORT_PAGES, InPath(Read), data_plane::export, "exportPages", "Exports further pages, for older clients." {
            .query("cursor", &text()).reply::<Export>(200)
        }
        GET STREAM, InPath(Read), stream::socket, "stream", "Opens a WebSocket that answers queries row by row (extension)." {
            .status(101)
        }
        POST FLUSH, InPath(Write), maintenance::flush, "flush", "Flushes the log's rows to segments (extension)." {
            .reply::<FlushReply>(200)
        }
        POST COMPACT, InPath(Write), maintenance::compact, "compact", "Merges segments and reclaims deleted rows (extension)." {
            .query("wait_ms", &range(0, 30_000)).query("if_needed", &flag()).query("purge_soft_deleted", &flag())
            .query("rewrite", &range(1, 100))
            .reply::<CompactionReply>(200)
            .reply::<OperationHandle>(202)
        }
        GET OPERATION, InPath(Inspect), operations::status, "operation", "Returns the status of a copy, or of work that answered 202." {
            .reply::<OperationStatus>(200)
        }
        POST UNDELETE, InPath(Manage), maintenance::undelete, "undelete", "Restores the last deleted namespace of this name (extension)." {
            .reply::<Status>(200)
        }
        GET COMPACTION, InPath(Inspect), maintenance::compaction, "compaction", "Returns the compaction settings (extension)." {
            .reply::<CompactionConfig>(200)
        }
        PUT COMPACTION, InPath(Manage), maintenance::update_compaction, "updateCompaction", "Updates the compaction settings (extension)." {
            .body::<CompactionUpdate>().reply::<CompactionConfig>(200)
        }
        GET SYNONYMS, InPath(Inspect), maintenance::synonyms, "synonyms", "Returns the synonyms of the search box (extension)." {
            .reply::<Synonyms>(200)
        }
        PUT SYNONYMS, InPath(Manage), maintenance::set_synonyms, "setSynonyms", "Replaces the synonyms of the search box (extension)." {
            .body::<SynonymsUpdate>().reply::<Synonyms>(200)
        }
        GET EMBEDDINGS, InPath(Inspect), embeddings::list, "embeddings", "Lists the embeddings, with the progress of their backfills (extension)." {
            .reply::<Embeddings>(200)
        }
        PUT EMBEDDING, InPath(Write), embeddings::add, "addEmbedding", "Has a model fill this vector attribute from a text (extension)." {
            .body::<NewEmbedding>().reply::<Status>(200)
        }
        PATCH EMBEDDING, InPath(Write), embeddings::update, "updateEmbedding", "Pauses or resumes a backfill, or switches queries to an embedding (extension)." {
            .body::<EmbeddingChange>().reply::<Status>(200)
        }
        DELETE EMBEDDING, InPath(Write), embeddings::remove, "removeEmbedding", "Ends an embedding, and keeps its vectors (extension)." {
            .reply::<Status>(200)
        }
        POST EMBEDDING_COMPARE, InPath(Maintain), embeddings::compare, "compareEmbedding", "Compares an embedding with the primary one (extension)." {
            .body::<ComparisonRequest<'static>>().reply::<Comparison<'static>>(200)
        }
        GET MODEL_INPUT, InPath(Write), embeddings::model_input, "modelInput", "Returns the limits and the tokenizer of an embedding model (extension)." {
            .query("model", &text()).reply::<ModelInput>(200)
        }
        GET STATS, InPath(Inspect), maintenance::stats, "stats", "Returns storage statistics (extension)." {
            .reply::<StatsReply>(200)
        }
        POST BULK, InPath(Write), bulk::load, "bulk", "Loads a file of any size, in several commits (extension)." {
            .query("on_error", &one_of(&["abort", "skip"])).query("id", &text()).query("vector", &text())
            .query("map", &text()).query("number_rows", &flag()).query("encoding", &text())
            .query("decimal", &one_of(&[".", ","])).query("dates", &one_of(&["dmy", "mdy"])).query("schema", &text())
            .query("distance_metric", &metric()).query("ttl_seconds", &at_least(1)).query("nested", &flag())
            .query("format", &one_of(&["ndjson", "json", "csv", "tsv", "parquet", "arrow", "feather", "npy", "fvecs"]))
            .query("header", &flag()).query("quoting", &one_of(&["double", "backslash", "none"])).query("column", &text())
            .query("exclude", &text()).query("path", &text()).query("set", &text()).query("json", &text()).query("object", &text())
            .query("row_offset", &at_least(0)).query("long_text", &one_of(&["refuse", "unfilter"])).query("require", &text())
            .query("encryption", &text())
            .query("dry_run", &flag()).idempotent().file("application/x-ndjson").file("application/json").file("text/csv")
            .file("application/vnd.apache.parquet").file("application/vnd.apache.arrow.stream").reply::<LoadReply>(200)
        }
        GET DOCUMENT, InPath(Read), documents::get, "getDocument", "Returns a document (extension)." {
            .reply::<RowView>(200)
        }
        PUT DOCUMENT, InPath(Write), documents::put, "putDocument", "Inserts or replaces a document (extension)." {
            .query("ttl_seconds", &at_least(1)).query("distance_metric", &metric()).idempotent()
            .body::<Map<String, Value>>().reply::<CommitReply>(200)
        }
        PATCH DOCUMENT, InPath(Write), documents::patch, "patchDocument", "Sets attributes or vectors of a document (extension)." {
            .query("ttl_seconds", &at_least(1)).query("distance_metric", &metric()).idempotent()
            .body::<Map<String, Value>>().reply::<CommitReply>(200)
        }
        DELETE DOCUMENT, InPath(Write), documents::delete, "deleteDocument", "Deletes a document (extension)." {
            .idempotent().reply::<CommitReply>(200)
        }
        POST SOFT_DELETE, InPath(Write), documents::soft_delete, "softDelete", "Hides a document (extension)." {
            .idempotent().reply::<CommitReply>(200)
        }
        POST RESTORE, InPath(Write), documents::restore, "restore", "Undoes a soft delete (extension)." {
            .idempotent().reply::<CommitReply>(200)
        }
        PUT TTL, InPath(Write), documents::set_ttl, "setTtl", "Sets the expiry of a document (extension)." {
            .idempotent().body::<ExpiryUpdate>().reply::<CommitReply>(200)
        }
        POST BATCH, InPath(Write), documents::batch, "batch", "Applies operations in order, in one commit (extension)." {
            .idempotent().body::<Batch>().reply::<BatchReply>(200)
        }
        POST EXPIRE, InPath(Write), documents::expire, "expire", "Purges expired documents (extension)." {
            .reply::<ExpiryReply>(200)
        }
        POST ASYNC, InPath(Write), history::start_copy, "startCopy", "Starts a copy into the namespace." {
            .body::<CopySource>().reply::<OperationHandle>(200)
        }
        GET SNAPSHOTS, InPath(Inspect), history::snapshots, "snapshots", "Lists the snapshots (extension)." {
            .reply::<Snapshots>(200)
        }
        POST SNAPSHOTS, InPath(Write), history::create_snapshot, "createSnapshot", "Names the current state (extension)." {
            .body::<NewSnapshot>().reply::<CheckpointView>(200)
        }
        DELETE SNAPSHOT, InPath(Manage), history::delete_snapshot, "deleteSnapshot", "Deletes a snapshot (extension)." {
            .reply::<Status>(200)
        }
        POST SNAPSHOT_RESTORE, InPath(Maintain), history::restore_snapshot, "restoreSnapshot", "Restores a snapshot in place or as a branch (extension)." {
            .body::<SnapshotRestore>().reply::<RestoreReply>(200)
        }
        GET BACKUPS, InPath(Maintain), history::backups, "backups", "Lists the backups (extension)." {
            .query("destination_url", &text()).reply::<Backups>(200)
        }
        POST BACKUPS, InPath(Maintain), history::create_backup, "createBackup", "Copies the current state to a bucket (extension)." {
            .body::<NewBackup>().reply::<BackupReply>(200).reply::<OperationHandle>(202)
        }
        DELETE BACKUP, InPath(Manage), history::delete_backup, "deleteBackup", "Deletes a backup (extension)." {
            .query("destination_url", &text()).reply::<Status>(200)
        }
        POST BACKUP_RESTORE, InPath(Maintain), history::restore_backup, "restoreBackup", "Restores a backup in place or to a new namespace (extension)." {
            .body::<BackupRestore>().reply::<RestoreReply>(200).reply::<OperationHandle>(202)
        }
        GET BACKUP_VERIFY, InPath(Maintain), history::verify_backup, "verifyBackup", "Compares the files of a backup with their hashes (extension)." {
            .query("destination_url", &text()).reply::<BackupReply>(200).reply::<OperationHandle>(202)
        }
        GET BRANCH, InPath(Inspect), history::branch, "branch", "Names the source of a branch (extension)." {
            .reply::<BranchReply>(200)
        }
        POST MERGE, InPath(Write), history::merge, "merge", "Applies the changes of a branch to its source (extension)." {
            .body::<MergeRequest>().reply::<MergeReply>(200).reply::<OperationHandle>(202)
        }
        POST UNDO, InPath(Manage), history::undo, "undo", "Takes back writes and keeps later ones (extension)." {
            .body::<UndoRequest>().reply::<UndoReply>(200).reply::<OperationHandle>(202)
        }
        POST ERASE, InPath(Erase), history::erase, "erase", "Removes documents from the files, the history and the caches (extension)." {
            .body::<EraseRequest>().reply::<ErasureReceipt>(200).reply::<OperationHandle>(202)
        }
        GET VERSIONS, InPath(Inspect), history::versions, "documentHistory", "Lists the recent writes of a document (extension)." {
            .query("limit", &range(1, 1_000)).query("since_seq", &at_least(0)).reply::<VersionsReply>(200)
        }
        GET ALIASES, Key, aliases::list, "aliases", "Lists the aliases of the namespaces that the key may read (extension)." {
            .query("cursor", &text()).query("page_size", &range(1, 1_000)).reply::<Aliases>(200)
        }
        GET ALIAS, Key, aliases::get, "alias", "Names the namespace that an alias stands for (extension)." {
            .reply::<AliasView>(200)
        }
        PUT ALIAS, InBody(Manage), aliases::put, "putAlias", "Creates an alias, or switches it for all servers at once (extension)." {
            .body::<AliasRequest>().reply::<AliasView>(200)
        }
        DELETE ALIAS, InBody(Manage), aliases::delete, "deleteAlias", "Deletes an alias, and leaves its namespace (extension)." {
            .reply::<Status>(200)
        }
        GET ICEBERG_CONFIG, Key, iceberg::config, "icebergConfig", "Returns the configuration of a client (Iceberg)." {
            .query("warehouse", &text()).reply::<Map<String, Value>>(200)
        }
        GET ICEBERG_SCHEMAS, Key, iceberg::schemas, "icebergSchemas", "Lists `default` and its variants (Iceberg)." {
            .query("parent", &text()).query("pageToken", &text()).query("pageSize", &range(1, 2_147_483_647)).reply::<Map<String, Value>>(200)
        }
        GET ICEBERG_SCHEMA, Key, iceberg::schema, "icebergSchema", "Describes `default` or a variant (Iceberg)." {
            .reply::<Map<String, Value>>(200)
        }
        GET ICEBERG_TABLES, Key, iceberg::tables, "icebergTables", "Lists the namespaces as tables (Iceberg)." {
            .query("pageToken", &text()).query("pageSize", &range(1, 2_147_483_647)).reply::<Map<String, Value>>(200)
        }
        GET ICEBERG_TABLE, InPath(Inspect), iceberg::table, "icebergTable", "Returns the metadata of a namespace's table (Iceberg)." {
            .reply::<Map<String, Value>>(200)
        }
        POST VS_UPSERT, InBody(Write), vecstore::upsert, "vecstoreUpsert", "Inserts or replaces `{id, vector, metadata}` (VecStore)." {
            .query("namespace", &text()).idempotent().body::<Map<String, Value>>().reply::<Map<String, Value>>(200)
        }
        POST VS_BATCH_UPSERT, InBody(Write), vecstore::batch_upsert, "vecstoreBatchUpsert", "Inserts or replaces `records` (VecStore)." {
            .query("namespace", &text()).idempotent().body::<Map<String, Value>>().reply::<Map<String, Value>>(200)
        }
        POST VS_BATCH, InBody(Write), vecstore::batch_execute, "vecstoreBatch", "Applies operations in order, in one commit (VecStore)." {
            .query("namespace", &text()).idempotent().body::<Batch>().reply::<BatchReply>(200)
        }
        POST VS_QUERY, InBody(Read), vecstore::query, "vecstoreQuery", "Finds the nearest records (VecStore)." {
            .query("namespace", &text()).body::<VecStoreQuery>().reply::<VecStoreResults>(200)
        }
        POST VS_QUERY_SHORT, InBody(Read), vecstore::query, "vecstoreQueryShort", "Finds the nearest records (VecStore)." {
            .query("namespace", &text()).body::<VecStoreQuery>().reply::<VecStoreResults>(200)
        }
        POST VS_ESTIMATE, InBody(Inspect), vecstore::estimate, "vecstoreEstimate", "Predicts the cost of a query (VecStore)." {
            .query("namespace", &text()).body::<VecStoreQuery>().reply::<EstimateReply>(200)
        }
        POST VS_EXPLAIN, InBody(Read), vecstore::explain, "vecstoreExplain", "Finds the nearest records and explains each (VecStore)." {
            .query("namespace", &text()).body::<VecStoreQuery>().reply::<VecStoreResults>(200)
        }
        POST VS_HYBRID, InBody(Read), vecstore::hybrid, "vecstoreHybrid", "Finds records by vector and text (VecStore)." {
            .query("namespace", &text()).body::<VecStoreQuery>().reply::<VecStoreResults>(200)
        }
        DELETE VS_DELETE, InBody(Write), vecstore::delete, "vecstoreDelete", "Deletes a record (VecStore)." {
            .query("namespace", &text()).optional_body::<Map<String, Value>>().reply::<Map<String, Value>>(200)
        }
        DELETE EXPORT_PAGES, InBody(Write), vecstore::delete, "vecstoreDeleteVector", "Deletes the record whose id is in the path (VecStore)." {
            .query("namespace", &text()).optional_body::<Map<String, Value>>().reply::<Map<String, Value>>(200)
        }
        POST VS_SOFT_DELETE, InBody(Write), vecstore::soft_delete, "vecstoreSoftDelete", "Hides a record (VecStore)." {
            .query("namespace", &text()).optional_body::<Map<String, Value>>().reply::<Map<String, Value>>(200)
        }
        POST VS_RESTORE, InBody(Write), vecstore::restore, "vecstoreRestore", "Undoes a soft delete (VecStore)." {
            .query("namespace", &text()).optional_body::<Map<String, Value>>().reply::<Map<String, Value>>(200)
        }
        POST VS_COMPACT, InBody(Write), vecstore::compact, "vecstoreCompact", "Purges soft-deleted records (VecStore)." {
            .query("namespace", &text()).optional_body::<Map<String, Value>>().reply::<Map<String, Value>>(200)
        }
        GET VS_STATS, InBody(Inspect), vecstore::stats, "vecstoreStats", "Counts records (VecStore)." {
            .query("namespace", &text()).reply::<Map<String, Value>>(200)
        }
        GET VS_STREAM, InBody(Read), vecstore::socket, "vecstoreStream", "Opens a WebSocket that answers queries record by record (VecStore)." {
            .query("namespace", &text()).status(101)
        }
        GET TENANTS, Operator, admin::list, "tenants", "Lists namespaces with their status and quotas (admin)." {
            .query("cursor", &text()).query("page_size", &range(1, 1_000)).reply::<Tenants>(200)
        }
        GET VS_TENANTS, Operator, admin::list_bare, "tenantsVecstore", "Lists namespaces with their status and quotas (VecStore)." {
            .query("cursor", &text()).query("page_size", &range(1, 1_000)).reply::<Vec<TenantView>>(200)
        }
        GET TIERS, Key, admin::tiers, "tiers", "Returns the quotas of each tier (admin)." {
            .reply::<BTreeMap<String, QuotasView>>(200)
        }
        GET REPLICATION, Operator, admin::replication, "replication", "Returns this server's lag and the status of all servers (admin)." {
            .reply::<ReplicationReply>(200)
        }
        GET REPLICAS, Operator, admin::replicas, "replicas", "Lists the servers of the bucket with their status (admin)." {
            .reply::<Replicas>(200)
        }
        GET AUDIT, Operator, admin::audit, "audit", "Lists the changes to keys, tenants and aliases, newest first (admin)." {
            .query("cursor", &text()).query("page_size", &range(1, 1_000)).reply::<AuditLog>(200)
        }
        GET KEYS, Operator, keys::list, "keys", "Lists the stored API keys (admin)." {
            .query("cursor", &text()).query("page_size", &range(1, 1_000)).reply::<Keys>(200)
        }
        POST KEYS, Operator, keys::create, "createKey", "Creates an API key and returns its secret, once (admin)." {
            .body::<KeyRequest>().reply::<KeyView>(200)
        }
        GET KEY, Operator, keys::get, "key", "Returns an API key without its secret (admin)." {
            .reply::<KeyView>(200)
        }
        DELETE KEY, Operator, keys::revoke, "revokeKey", "Revokes an API key (admin)." {
            .reply::<Status>(200)
        }
        POST KEY_ROTATE, Operator, keys::rotate, "rotateKey", "Replaces the secret of an API key (admin)." {
            .body::<Rotation>().reply::<KeyView>(200)
        }
        GET KEY_QUOTAS, Operator, keys::quotas, "keyQuotas", "Returns the limit on the namespaces that an API key creates, and its use (admin)." {
            .reply::<KeyQuotasView>(200)
        }
        PUT KEY_QUOTAS, Operator, keys::set_quotas, "setKeyQuotas", "Changes the limit on the namespaces that an API key creates (admin)." {
            .body::<KeyQuotasUpdate>().reply::<KeyQuotasView>(200)
        }
        POST TENANTS, Operator, admin::create, "createTenant", "Creates a namespace with quotas (admin)." {
            .body::<NewTenant>().reply::<TenantView>(200)
        }
        GET TENANT, Owner, admin::get, "tenant", "Returns the status and quotas (admin)." {
            .reply::<TenantView>(200)
        }
        DELETE TENANT, Operator, admin::delete, "deleteTenant", "Deletes the namespace permanently (admin)." {
            .reply::<Status>(200)
        }
        PUT TENANT_QUOTAS, Operator, admin::set_quotas, "setQuotas", "Changes quotas (admin)." {
            .body::<QuotasUpdate>().reply::<TenantView>(200)
        }
        PUT TENANT_STATUS, Operator, admin::set_status, "setStatus", "Changes the status (admin)." {
            .body::<StatusUpdate>().reply::<TenantView>(200)
        }
        GET TENANT_STATS, Owner, admin::stats, "tenantStats", "Returns the size and usage (admin)." {
            .reply::<TenantStatsReply>(200)
        }
        GET TOTALS, Operator, admin::totals, "totals", "Returns sums over all namespaces (admin)." {
            .reply::<TotalsReply>(200)
        }
        POST VS_TENANTS, Operator, admin::create, "createTenantVecstore", "Creates a namespace with quotas (VecStore)." {
            .body::<NewTenant>().reply::<TenantView>(200)
        }
        GET VS_TENANT, Owner, admin::get, "tenantVecstore", "Returns the status and quotas (VecStore)." {
            .reply::<TenantView>(200)
        }
        DELETE VS_TENANT, Operator, admin::delete, "deleteTenantVecstore", "Deletes the namespace permanently (VecStore)." {
            .reply::<Status>(200)
        }
        PUT VS_TENANT_QUOTAS, Operator, admin::set_quotas, "setQuotasVecstore", "Changes quotas (VecStore)." {
            .body::<QuotasUpdate>().reply::<TenantView>(200)
        }
        PUT VS_TENANT_STATUS, Operator, admin::set_status, "setStatusVecstore", "Changes the status (VecStore)." {
            .body::<StatusUpdate>().reply::<TenantView>(200)
        }
        GET VS_TENANT_STATS, Owner, admin::stats, "tenantStatsVecstore", "Returns the size and usage (VecStore)." {
            .reply::<TenantStatsReply>(200)
        }
        GET VS_TOTALS, Operator, admin::totals, "totalsVecstore", "Returns sums over all namespaces (VecStore)." {
            .reply::<TotalsReply>(200)
        }
    }
    table
}
