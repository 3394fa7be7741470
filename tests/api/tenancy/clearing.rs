//! The other servers after an erasure: they neither return nor store its documents again, and empty their caches only with reason.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use elacsym_api::access::Directory;
use elacsym_engine::engine::Erase;
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::store::Bucket;
use elacsym_engine::store::local::LocalBucket;
use elacsym_engine::store::object::ObjectBucket;
use elacsym_engine::types::NamespaceName;
use elacsym_engine::types::document::RawValue;
use elacsym_engine::types::filter::Filter;
use serde_json::{Value, json};

use super::deadline::{SECRET, objects_with, secret_and_other};
use super::{OPERATOR, Server, all_rows, upsert};
use crate::rig::{Rig, assert_includes, ids};
use crate::stall::Stall;

const ERASE: &str = "/v1/namespaces/t/erase";
const OTHER_TENANT: &str = "/v2/namespaces/other";

/// Starts a server that reads the access log when a request finds `auth.refresh` passed.
async fn server(rig: Rig) -> Server {
    Server::with_rig(rig, |settings| settings.server.scale_to_zero = true).await
}

/// Starts two servers. The first has written the secret document, and the second has it in its tail.
async fn writer_and_reader(bucket: Arc<dyn Bucket>) -> (Server, Server) {
    let mut writer = server(Rig::on(bucket, |_| {})).await;
    let reader = writer.another().await;
    writer.write(secret_and_other()).await.ok();
    assert_eq!(ids(&reader.query(OPERATOR, all_rows()).await.ok()), [1, 2]);
    (writer, reader)
}

fn pass_refresh_interval(server: &Server) {
    server.rig.clock.advance_ms(server.settings.auth.refresh_ms);
}

fn all_rows_at(consistency: Value) -> Value {
    let mut query = all_rows();
    query["consistency"] = consistency;
    query
}

fn patch_of_secret_document() -> Value {
    json!({"patch_rows": [{"id": 1, "n": 9}]})
}

/// The number of the last entry of the access log that makes servers empty their caches.
async fn last_announcement(rig: &mut Rig) -> u64 {
    let observer = Server::with_rig(rig.another(), |_| {}).await;
    observer.tenancy.log.read(Directory::erasure_seq)
}

/// The reads from the store for a query of another tenant.
async fn store_reads(server: &Server) -> u64 {
    let path = format!("{OTHER_TENANT}/query");
    let answer = server.admin("POST", &path, all_rows()).await;
    let n_reads = answer["performance"]["store_gets"].as_u64();
    n_reads.expect("a count")
}

async fn add_other_tenant(server: &Server) {
    server.admin("POST", OTHER_TENANT, upsert(1..=3)).await;
    let flush = "/v1/namespaces/other/flush";
    server.admin("POST", flush, Value::Null).await;
}

#[tokio::test]
async fn no_level_of_consistency_returns_an_erased_document_from_a_stale_tail() {
    for consistency in [
        json!({"level": "eventual"}),
        json!({"level": "session", "min_seq": 1}),
    ] {
        let (writer, reader) = writer_and_reader(Arc::new(ObjectBucket::memory())).await;
        writer.admin("POST", ERASE, json!({"ids": [1]})).await;
        pass_refresh_interval(&reader);
        let answer = reader.query(OPERATOR, all_rows_at(consistency)).await;
        assert_eq!(ids(&answer.ok()), [2]);
    }
}

#[tokio::test]
async fn erasure_through_the_library_makes_the_servers_of_its_bucket_empty_their_caches()
-> elacsym_engine::Result<()> {
    use elacsym_engine::{Document, Elacsym, Filter, Options};

    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().to_str().expect("a path");
    let db = Elacsym::open(path, Options::default().threads(1)).await?;
    let namespace = db.namespace("t");
    namespace
        .write([Document::new(1), Document::new(2)])
        .await?;
    let directory = LocalBucket::open(folder.path()).await.expect("a bucket");
    let mut reader = server(Rig::on(Arc::new(directory), |_| {})).await;
    assert_eq!(ids(&reader.query(OPERATOR, all_rows()).await.ok()), [1, 2]);
    namespace.erase(Filter::eq("id", 1)).await?;
    assert_eq!(last_announcement(&mut reader.rig).await, 1);
    pass_refresh_interval(&reader);
    let eventual = all_rows_at(json!({"level": "eventual"}));
    assert_eq!(ids(&reader.query(OPERATOR, eventual).await.ok()), [2]);
    let audit = reader.admin("GET", "/v1/admin/audit", Value::Null).await;
    let entry = json!({"action": "erase", "actor": "(library)", "rows_erased": 1});
    assert_includes(&audit["entries"], json!([entry]));
    db.close().await;
    Ok(())
}

#[tokio::test]
async fn erased_tail_leaves_the_memory_of_a_server_that_never_reads_it_again() {
    for is_deleted in [false, true] {
        let (writer, reader) = writer_and_reader(Arc::new(ObjectBucket::memory())).await;
        if is_deleted {
            let path = "/v2/namespaces/t";
            writer.admin("DELETE", path, Value::Null).await;
            writer.write(upsert([2])).await.ok();
        }
        let request = json!({"ids": [1], "drop_deleted_namespaces": true});
        writer.admin("POST", ERASE, request).await;
        assert_eq!(reader.rig.metric("elacsym_tail_rows"), 2.0);
        pass_refresh_interval(&reader);
        reader.admin("GET", "/v1/namespaces", Value::Null).await;
        assert_eq!(reader.rig.metric("elacsym_tail_rows"), 0.0, "{is_deleted}");
    }
}

#[tokio::test]
async fn patch_from_a_stale_tail_leaves_no_erased_document_in_the_truncated_log() {
    for has_heard in [false, true] {
        let folder = tempfile::tempdir().expect("a folder");
        let directory = LocalBucket::open(folder.path()).await.expect("a bucket");
        let (mut writer, reader) = writer_and_reader(Arc::new(directory)).await;
        writer.admin("POST", ERASE, json!({"ids": [1]})).await;
        let first_slot = writer.rig.keys("/wal/").await.remove(0);
        if has_heard {
            pass_refresh_interval(&reader);
        }
        reader.write(patch_of_secret_document()).await.ok();
        assert_eq!(objects_with(&writer.rig, SECRET).await, [""; 0]);
        let has_stray_slot = writer.rig.keys("/wal/").await[0] != first_slot;
        assert_eq!(has_stray_slot, !has_heard);
        assert_eq!(writer.rig.all_ids().await, [2]);
        // Garbage collection deletes the emptied slot.
        writer.rig.collect().await;
    }
}

#[tokio::test(start_paused = true)]
async fn namespace_that_is_too_busy_to_catch_up_serves_nothing_from_its_stale_tail() {
    let writer = server(Rig::new()).await;
    writer.write(secret_and_other()).await.ok();
    let (rig, stall) = Stall::server(Arc::clone(&writer.rig.store) as _, 0);
    let reader = server(rig).await;
    stall.n_points.store(0, Ordering::SeqCst);
    // The stalled patch holds the lock of the log.
    let patch = reader.write(patch_of_secret_document());
    let query = async {
        stall.reached.notified().await;
        writer.admin("POST", ERASE, json!({"ids": [1]})).await;
        pass_refresh_interval(&reader);
        let release = async {
            sleep_ms(10_000).await;
            stall.released.notify_one();
        };
        let eventual = all_rows_at(json!({"level": "eventual"}));
        tokio::join!(reader.query(OPERATOR, eventual), release).0
    };
    let (_, answer) = tokio::join!(patch, query);
    assert_eq!(ids(&answer.ok()), [2]);
    assert_eq!(objects_with(&writer.rig, SECRET).await, [""; 0]);
}

#[tokio::test]
async fn erasure_of_an_absent_id_empties_the_caches_only_if_values_may_have_left_since_the_last() {
    let mut eraser = server(Rig::new()).await;
    let bystander = eraser.another().await;
    eraser.write(upsert(1..=3)).await.ok();
    add_other_tenant(&eraser).await;
    let snapshots = "/v1/namespaces/t/snapshots";
    let branch = json!({"branch_from_namespace": "t"});
    let describe = ("GET", "/v2/namespaces/t/metadata", Value::Null);
    for ((method, path, body), is_cleared) in [
        // Nothing is known of the time before the first erasure.
        (describe.clone(), true),
        (describe.clone(), false),
        (describe.clone(), false),
        (("POST", "/v2/namespaces/t", json!({"deletes": [1]})), true),
        (describe.clone(), false),
        (("POST", snapshots, json!({"name": "s"})), true),
        (describe.clone(), false),
        (
            ("DELETE", "/v1/namespaces/t/snapshots/s", Value::Null),
            true,
        ),
        (("POST", "/v2/namespaces/draft", branch), true),
        (describe.clone(), false),
        (("DELETE", "/v2/namespaces/draft", Value::Null), true),
        (describe.clone(), false),
    ] {
        eraser.admin(method, path, body).await;
        let mut warm_reads = Vec::new();
        for server in [&eraser, &bystander] {
            store_reads(server).await;
            warm_reads.push(store_reads(server).await);
        }
        eraser.admin("POST", ERASE, json!({"ids": [99]})).await;
        pass_refresh_interval(&eraser);
        for (server, n_warm) in [&eraser, &bystander].into_iter().zip(warm_reads) {
            let is_cold = store_reads(server).await > n_warm;
            assert_eq!(is_cold, is_cleared, "after {method} {path}");
        }
        let audit = "/v1/admin/audit?page_size=2";
        let entries = eraser.admin("GET", audit, Value::Null).await["entries"].take();
        let expected = json!([{"action": "erase", "rows_erased": 0}, {"action": "begin_erasure"}]);
        assert_includes(&entries, expected);
        assert_eq!(entries[1].get("rows_erased"), None);
    }
}

#[tokio::test]
async fn server_that_has_missed_an_announcement_empties_its_caches_at_its_own_idle_erasure() {
    let mut eraser = server(Rig::new()).await;
    // Without `scale_to_zero` and its loops, it never acts on the access log, like the library.
    let library = Server::with_rig(eraser.rig.another(), |_| {}).await;
    eraser.write(upsert(1..=3)).await.ok();
    add_other_tenant(&eraser).await;
    store_reads(&library).await;
    let n_warm = store_reads(&library).await;
    eraser.admin("POST", ERASE, json!({"ids": [1]})).await;
    let announcement = last_announcement(&mut eraser.rig).await;
    assert_eq!(store_reads(&library).await, n_warm);
    library.admin("POST", ERASE, json!({"ids": [1]})).await;
    assert!(store_reads(&library).await > n_warm);
    assert_eq!(last_announcement(&mut eraser.rig).await, announcement);
}

#[tokio::test(start_paused = true)]
async fn repetition_of_an_erasure_that_died_at_any_commit_makes_all_servers_empty_their_caches() {
    let request = json!({"ids": [1]});
    for n_points in 0.. {
        let mut rig = Rig::new();
        rig.write(upsert(1..=3)).await;
        rig.ok("POST", ERASE, json!({"ids": [99]})).await;
        let earlier_announcement = last_announcement(&mut rig).await;
        let (victim, stall) = Stall::server(Arc::clone(&rig.store) as _, 0);
        stall.n_points.store(n_points, Ordering::SeqCst);
        tokio::select! {
            () = stall.reached.notified() => {}
            _ = victim.ok("POST", ERASE, request.clone()) => {
                assert!(n_points > 10, "only {n_points} points");
                break;
            }
        }
        // The claims of the victim expire.
        let clock = Arc::clone(&rig.clock);
        let ticks = async {
            loop {
                sleep_ms(100).await;
                clock.advance_ms(1_000);
            }
        };
        tokio::select! {
            () = ticks => {}
            _ = rig.ok("POST", ERASE, request.clone()) => {}
        }
        let announcement = last_announcement(&mut rig).await;
        assert!(announcement > earlier_announcement, "{n_points}");
    }
}

#[tokio::test]
async fn repetition_of_an_erasure_that_died_before_its_audit_entry_makes_all_servers_empty_their_caches()
 {
    let mut rig = Rig::new();
    rig.write(upsert(1..=3)).await;
    rig.ok("POST", ERASE, json!({"ids": [99]})).await;
    let earlier_announcement = last_announcement(&mut rig).await;
    let request = Erase::new(Filter::In {
        attribute: "id".to_owned(),
        values: vec![RawValue::Int(1)],
        negated: false,
    });
    // The engine does all the work, and writes no audit entry.
    let name = NamespaceName::parse("t").expect("a name");
    let history = rig.engine.history();
    let report = history.erase(&name, &request, &Arc::default()).await;
    assert_eq!(report.expect("an erasure").namespaces[0].rows, 1);
    let receipt = rig.ok("POST", ERASE, json!({"ids": [1]})).await;
    assert_eq!(receipt["rows_erased"], 0);
    assert!(last_announcement(&mut rig).await > earlier_announcement);
}
