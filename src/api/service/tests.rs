//! The permission matrix: every operation of the service, by every kind of key and every status, without a transport.

use std::collections::BTreeSet;
use std::fmt::Debug;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{Action, Call, Caller, Service, ServiceParts};
use crate::config::{KeyDigest, Settings};
use crate::engine::{LoadJob, UnsignedValues};
use crate::error::{ErrorKind, Result};
use crate::format::access::TenantStatus;
use crate::import::{ImportOptions, Upload};
use crate::node::{Node, Parts};
use crate::runtime::{MemoryBudget, Meter};
use crate::tenancy::AliasChange;
use crate::types::document::RawValue;
use crate::types::embedding::{EmbedSpec, EmbeddingUpdate};
use crate::types::encryption::Encryption;
use crate::types::{NamespaceName, NamespaceSchema};
use crate::wire::admin::keys::{parse_key, parse_key_quotas};
use crate::wire::admin::page::Page;
use crate::wire::admin::tenants::parse_quotas;
use crate::wire::history::copy::parse_copy;
use crate::wire::history::erasure::parse_erasure;
use crate::wire::history::requests::{parse_merge, parse_undo};
use crate::wire::namespace::metadata::parse_list;
use crate::wire::namespace::schema::parse_schema_body;
use crate::wire::namespace::settings::parse_settings;
use crate::wire::parameters::Parameters;
use crate::wire::query::body::{QueryBody, parse_query};
use crate::wire::write::documents::parse_batch;

const OPERATOR_KEY: &str = "secret";
/// Text that only hidden documents and attributes contain.
const HIDDEN: &str = "classified";

/// The weakest caller that an operation accepts, weakest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    /// A valid key for other namespaces.
    Stranger,
    /// A key with a filter and hidden attributes.
    Restricted,
    Reader,
    Writer,
    Admin,
    Operator,
    /// An operator with the role `erase`.
    Eraser,
}

/// The statuses that refuse an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum BlockedBy {
    Nothing,
    Suspension,
    ReadOnly,
}

struct Case {
    method: &'static str,
    level: Level,
    blocked_by: BlockedBy,
    /// Returns the result as text.
    run: fn(Caller) -> Call<'static, String>,
}

fn name(text: &str) -> NamespaceName {
    NamespaceName::parse(text).expect("a name")
}

fn parse<T>(parser: impl FnOnce(&[u8], &Meter) -> Result<T>, body: Value) -> T {
    let meter = Meter::new(MemoryBudget::new("tests", 1 << 30, 0), 0, 1 << 30);
    parser(body.to_string().as_bytes(), &meter).expect("a valid body")
}

fn all_rows() -> QueryBody {
    parse(
        parse_query,
        json!({"rank_by": ["id", "asc"], "limit": 10, "include_attributes": true}),
    )
}

fn upload() -> Upload {
    Upload {
        stream: stream::iter([Ok(Bytes::from_static(b"{\"id\": 3}\n"))]).boxed(),
        content_type: Some("application/x-ndjson".to_owned()),
        content_encoding: None,
        idempotency_key: None,
    }
}

/// A load that no namespace has begun.
fn unknown_load() -> LoadJob {
    let job = json!({
        "namespace": "00000000-0000-0000-0000-000000000000", "claim": 1, "batch": "0".repeat(32),
        "schema": NamespaceSchema::default(), "segment_bytes": 1, "segment_rows": 1, "index_rows": 0, "sample": null,
    });
    serde_json::from_value(job).expect("a job")
}

fn unknown_task() -> crate::engine::TreeTask {
    let file = json!({"path": "missing", "bytes": 1, "hash": "0".repeat(32)});
    let task = json!({"input": file, "plan": file, "round": 0, "work": {"Fill": ["Outliers", []]}});
    serde_json::from_value(task).expect("a task")
}

fn debug(value: impl Debug) -> String {
    format!("{value:?}")
}

/// The specification. Tenants are admitted for the weakest action, so each operation must check its own.
#[rustfmt::skip]
fn cases() -> Vec<Case> {
    macro_rules! case {
        ($level:ident, $blocked_by:ident, $holder:expr, $method:ident($($argument:expr),*), $show:expr) => {
            Case {
                method: stringify!($method),
                level: Level::$level,
                blocked_by: BlockedBy::$blocked_by,
                run: |caller| async move {
                    let holder = $holder(&caller)?;
                    Ok($show(holder.$method($($argument),*).await?))
                }.boxed(),
            }
        };
    }
    macro_rules! tenant {
        ($level:ident, $blocked_by:ident, $method:ident $arguments:tt) => { tenant!($level, $blocked_by, $method $arguments, |_| String::new()) };
        ($level:ident, $blocked_by:ident, $method:ident $arguments:tt, $show:expr) => {
            case!($level, $blocked_by, |caller: &Caller| caller.admit(name("acme"), Action::Read), $method $arguments, $show)
        };
    }
    macro_rules! owner {
        ($method:ident) => { case!(Admin, Nothing, |caller: &Caller| caller.owner(name("acme")), $method(), |_| String::new()) };
    }
    macro_rules! operator {
        ($method:ident $arguments:tt) => { case!(Operator, Nothing, Caller::operator, $method $arguments, |_| String::new()) };
    }
    macro_rules! caller {
        ($level:ident, $blocked_by:ident, $method:ident $arguments:tt) => {
            case!($level, $blocked_by, |caller: &Caller| Ok::<_, crate::error::Error>(caller.clone()), $method $arguments, debug)
        };
    }
    fn page() -> Page { Page::parse(&Parameters::default()).expect("a page") }
    fn batch() -> Value { json!({"operations": [{"op": "delete", "id": 3}]}) }
    vec![
        Case { method: "list_namespaces", level: Level::Stranger, blocked_by: BlockedBy::Nothing,
            run: |caller| async move { caller.list_namespaces(&parse_list(&[])?).await.map(debug) }.boxed() },
        Case { method: "all_namespaces", level: Level::Stranger, blocked_by: BlockedBy::Nothing,
            run: |caller| async move { caller.all_namespaces(10).await.map(debug) }.boxed() },
        Case { method: "has_annotation", level: Level::Stranger, blocked_by: BlockedBy::Nothing,
            run: |caller| async move { caller.has_annotation(&name("acme"), "note").await.map(debug) }.boxed() },
        Case { method: "operation", level: Level::Reader, blocked_by: BlockedBy::Suspension,
            run: |caller| async move { caller.admit(name("acme"), Action::Read)?.operation("0").map(debug) }.boxed() },
        Case { method: "follow", level: Level::Restricted, blocked_by: BlockedBy::Suspension,
            run: |caller| async move {
                let request = parse(parse_query, json!({"since": {"seq": 0}, "include_attributes": true})).request;
                let mut feed = caller.admit(name("acme"), Action::Read)?.follow(request, None).await?;
                Ok(debug(feed.next().await))
            }.boxed() },
        Case { method: "query_at", level: Level::Restricted, blocked_by: BlockedBy::Suspension,
            run: |caller| async move {
                let tenant = caller.admit(name("acme"), Action::Read)?;
                // From the engine, so that the query must check the permission itself.
                let (_, view) = tenant.engine().read_view(tenant.name()).await?;
                tenant.query_at(&view, &mut all_rows().request).await.map(debug)
            }.boxed() },
        caller!(Stranger, Nothing, aliases(page())),
        caller!(Stranger, Nothing, alias(&name("live"))),
        caller!(Admin, ReadOnly, put_alias(AliasChange { name: name("acme"), namespace: name("acme"), if_namespace: None, keeps_quotas: false })),
        caller!(Admin, Nothing, delete_alias(&name("acme"))),
        tenant!(Restricted, Suspension, query(&mut all_rows().request), debug),
        tenant!(Restricted, Suspension, run_query(&mut all_rows()), debug),
        tenant!(Reader, Suspension, run_query(&mut QueryBody { disable_cache: true, ..all_rows() })),
        tenant!(Restricted, Suspension, explain(all_rows().request), debug),
        tenant!(Restricted, Suspension, export(None), |page| json!(page).to_string()),
        tenant!(Restricted, Suspension, describe(), debug),
        tenant!(Restricted, Suspension, read_view(), |(description, _)| debug(description)),
        tenant!(Restricted, Suspension, metadata(), debug),
        tenant!(Reader, Suspension, estimate(&all_rows().request)),
        tenant!(Reader, Suspension, stats()),
        tenant!(Reader, Suspension, iceberg_table(UnsignedValues::Exact)),
        tenant!(Reader, Suspension, warm()),
        tenant!(Reader, Suspension, evict()),
        tenant!(Reader, Suspension, snapshots()),
        tenant!(Reader, Suspension, branch_source()),
        tenant!(Reader, Suspension, synonyms()),
        tenant!(Reader, Suspension, versions(RawValue::Uint(2), None, None)),
        tenant!(Writer, ReadOnly, write(parse(parse_batch, batch()), None)),
        tenant!(Restricted, Suspension, document(RawValue::Uint(1)), debug),
        tenant!(Restricted, Suspension, query_records(&mut all_rows().request), debug),
        tenant!(Reader, Suspension, record_stats()),
        tenant!(Writer, ReadOnly, write_records(parse(parse_batch, batch()), None)),
        tenant!(Writer, ReadOnly, write_widening(parse(parse_batch, batch()), None)),
        tenant!(Writer, ReadOnly, resolve_ttl_field(&mut Vec::new())),
        tenant!(Writer, ReadOnly, import(ImportOptions::default(), upload())),
        tenant!(Writer, ReadOnly, update_schema(parse(parse_schema_body, json!({"year": "int"})))),
        tenant!(Reader, Suspension, embeddings()),
        tenant!(Writer, ReadOnly, model_input("missing")),
        tenant!(Writer, ReadOnly, add_embedding("missing", EmbedSpec::new("missing"))),
        tenant!(Writer, ReadOnly, update_embedding("missing", EmbeddingUpdate::Remove)),
        tenant!(Admin, Suspension, compare_embedding("missing", Vec::new(), 1)),
        tenant!(Writer, ReadOnly, expire()),
        tenant!(Writer, ReadOnly, flush()),
        tenant!(Writer, ReadOnly, compact()),
        tenant!(Writer, ReadOnly, begin_compaction(Default::default())),
        tenant!(Writer, ReadOnly, begin_rewrite(1)),
        tenant!(Writer, ReadOnly, create_snapshot("first")),
        tenant!(Writer, ReadOnly, branch_from(&name("acme-source"))),
        tenant!(Writer, ReadOnly, branch_with(&name("acme-source"), &Encryption::Default)),
        tenant!(Writer, ReadOnly, begin_copy(parse(parse_copy, json!({"source_namespace": "acme-source"})))),
        tenant!(Writer, ReadOnly, begin_merge(parse(parse_merge, json!({"from": "acme-source"})).0)),
        tenant!(Admin, Suspension, backups(None)),
        tenant!(Operator, Suspension, backups(Some("memory://"))),
        tenant!(Admin, Suspension, begin_backup("first".to_owned(), None, false)),
        tenant!(Admin, Suspension, begin_verification("missing".to_owned(), None)),
        tenant!(Admin, ReadOnly, begin_restore("missing".to_owned(), None, None)),
        tenant!(Admin, ReadOnly, delete_backup("missing", None)),
        tenant!(Admin, ReadOnly, restore_snapshot("missing", None)),
        tenant!(Operator, Suspension, restore_snapshot("missing", Some(&name("other")))),
        tenant!(Admin, ReadOnly, delete_snapshot("missing")),
        tenant!(Admin, ReadOnly, begin_undo(parse(parse_undo, json!({"since": {"seq": 0}, "dry_run": true})))),
        tenant!(Eraser, ReadOnly, begin_erasure(parse(parse_erasure, json!({"ids": [1], "dry_run": true})))),
        tenant!(Admin, ReadOnly, begin_load(ImportOptions::default(), upload())),
        tenant!(Admin, ReadOnly, write_segments(&unknown_load(), ImportOptions::default(), upload())),
        tenant!(Admin, ReadOnly, index_load(&unknown_load(), Vec::new())),
        tenant!(Admin, ReadOnly, advance_load_index(&unknown_load(), crate::engine::LoadIndexing::default())),
        tenant!(Admin, ReadOnly, run_load_index_task(&unknown_load(), &unknown_task())),
        tenant!(Admin, ReadOnly, commit_load(&unknown_load(), Vec::new())),
        tenant!(Admin, ReadOnly, abort_load(&unknown_load())),
        tenant!(Admin, ReadOnly, set_shards(Some(2))),
        tenant!(Restricted, Suspension, distribution(), debug),
        tenant!(Reader, Suspension, shared_operation("0")),
        tenant!(Admin, ReadOnly, update_metadata(parse(parse_settings, json!({})))),
        tenant!(Admin, ReadOnly, update_compaction(parse(parse_settings, json!({})))),
        tenant!(Admin, ReadOnly, set_synonyms(&[])),
        tenant!(Admin, ReadOnly, delete()),
        tenant!(Admin, ReadOnly, undelete()),
        tenant!(Admin, ReadOnly, purge()),
        owner!(tenant),
        owner!(usage),
        operator!(create_tenant(name("new"), None, None)),
        operator!(tenants(page())),
        operator!(set_quotas(&name("new"), parse(parse_quotas, json!({"quotas": {"max_vectors": 5}})))),
        operator!(set_status(&name("new"), TenantStatus::Active)),
        operator!(delete_tenant(&name("new"))),
        operator!(totals()),
        operator!(replication()),
        operator!(audit_log(page())),
        operator!(keys(page())),
        operator!(create_key(new_key("new").0, new_key("new").1)),
        operator!(key("new")),
        operator!(key_quotas("new")),
        operator!(set_key_quotas("new", parse(parse_key_quotas, json!({"max_namespaces": 1})))),
        operator!(rotate_key("new", 0)),
        operator!(revoke_key("new")),
    ]
}

fn new_key(
    name: &str,
) -> (
    crate::access::KeySpec,
    crate::format::access::NamespaceLimit,
) {
    parse(
        parse_key,
        json!({"name": name, "role": "read", "namespaces": "acme"}),
    )
}

/// Starts a service with the namespace `acme` in a status, and authenticates a key of a level.
async fn stage(level: Level, status: TenantStatus) -> (Node, Caller) {
    let digest: String = Sha256::digest(OPERATOR_KEY)
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let mut settings = Settings::default();
    settings.storage.url = "memory://".to_owned();
    settings.auth.key_digests = Vec::from_iter(KeyDigest::parse(&format!("root:{digest}")));
    let parts = Parts::open(&settings).await.expect("a store");
    let node = Node::without_disk_cache(&settings, &parts).expect("a node");
    let service = Service::new(
        ServiceParts::open(&node, &settings)
            .await
            .expect("a service"),
    );
    for key in [None, Some("wrong")] {
        let error = service.authenticate(key).await.expect_err("no valid key");
        assert_eq!(error.kind(), ErrorKind::Unauthenticated);
    }

    let root = service
        .authenticate(Some(OPERATOR_KEY))
        .await
        .expect("the operator");
    let documents = json!({"operations": [
        {"op": "upsert", "id": 1, "team": "a", HIDDEN: 1},
        {"op": "upsert", "id": 2, "team": "b", "text": HIDDEN},
    ]});
    let tenant = root.admit(name("acme"), Action::Write).expect("admitted");
    let outcome = tenant.write(parse(parse_batch, documents), None).await;
    assert_eq!(outcome.expect("written").rows_upserted, Some(2));

    let mut key = match level {
        Level::Stranger => json!({"role": "admin", "namespaces": "acme-*"}),
        Level::Restricted => {
            json!({"role": "read", "namespaces": "*", "filter": "team = 'a'", "hidden_attributes": [HIDDEN]})
        }
        Level::Reader => json!({"role": "read", "namespaces": "*"}),
        Level::Writer => json!({"role": "write", "namespaces": "*"}),
        Level::Admin => json!({"role": "admin", "namespaces": "acme*"}),
        Level::Operator => json!({"role": "admin", "namespaces": "*"}),
        Level::Eraser => json!({"role": "erase", "namespaces": "*"}),
    };
    key["name"] = json!("caller");
    let (operator, (spec, limit)) = (root.operator().expect("an operator"), parse(parse_key, key));
    let key = json!(operator.create_key(spec, limit).await.expect("a key"));
    operator
        .set_status(&name("acme"), status)
        .await
        .expect("a status");
    let caller = service
        .authenticate(key["key"].as_str())
        .await
        .expect("a caller");
    (node, caller)
}

#[tokio::test]
async fn every_operation_enforces_its_role_and_the_tenant_status() {
    use Level::{Admin, Eraser, Operator, Reader, Restricted, Stranger, Writer};
    use TenantStatus::{Active, PendingDeletion, ReadOnly, Suspended};
    for level in [
        Stranger, Restricted, Reader, Writer, Admin, Operator, Eraser,
    ] {
        for status in [Active, ReadOnly, Suspended, PendingDeletion] {
            let (node, caller) = stage(level, status).await;
            for case in cases() {
                let is_blocked = match status {
                    Active => false,
                    ReadOnly => case.blocked_by == BlockedBy::ReadOnly,
                    Suspended | PendingDeletion => case.blocked_by != BlockedBy::Nothing,
                };
                let result = (case.run)(caller.clone()).await;
                let context = format!("`{}` by {level:?} when {status:?}: {result:?}", case.method);
                let error_kind = result.as_ref().err().map(|error| error.kind());
                assert_eq!(
                    error_kind == Some(ErrorKind::PermissionDenied),
                    level < case.level || is_blocked,
                    "{context}"
                );
                assert_ne!(error_kind, Some(ErrorKind::Internal), "{context}");
                if case.level == Restricted && level >= Restricted && !is_blocked {
                    let text = result.expect(&context);
                    let shows_hidden =
                        level > Restricted && !["explain", "distribution"].contains(&case.method);
                    assert_eq!(text.contains(HIDDEN), shows_hidden, "{context}");
                } else if level == Stranger {
                    assert!(result.is_err() || !context.contains("acme"), "{context}");
                }
            }
            node.finish().await;
        }
    }
}

#[test]
fn access_matrix_covers_every_service_operation() {
    let mut methods = BTreeSet::new();
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/service");
    for entry in std::fs::read_dir(folder).expect("the sources") {
        let source = std::fs::read_to_string(entry.expect("a file").path()).expect("text");
        let mut is_operation = false;
        for line in source.lines() {
            if line.starts_with("impl") {
                is_operation = ["Caller", "Tenant", "Owner", "Operator"]
                    .contains(&line.trim_end_matches(" {").trim_start_matches("impl "));
            }
            let signature = line
                .strip_prefix("    pub fn ")
                .or(line.strip_prefix("    pub async fn "));
            if let Some(signature) = signature.filter(|_| is_operation) {
                methods.extend(signature.split(['(', '<']).next().map(str::to_owned));
            }
        }
    }
    // These reach no data, or only lead to the others.
    let exempt_methods = "admit author caller charge_response check_any_namespace check_batch_size compute encode_response encode_result enter including_erased max_results meter name operator owner parse payload raise_request_count rate receive renew service share_operation";
    let cases = cases();
    let covered_operations = cases
        .iter()
        .map(|case| case.method)
        .chain(exempt_methods.split(' '));
    assert_eq!(methods, covered_operations.map(str::to_owned).collect());
}
