//! Branches and copies: independence, cost, and garbage collection across namespaces.

use std::sync::Arc;

use elacsym_engine::store::Bucket;
use elacsym_engine::store::local::LocalBucket;
use elacsym_engine::store::object::ObjectBucket;
use serde_json::{Value, json};

use super::rig::{Rig, WRITE, assert_includes, forgetful};
use super::slow::SlowBucket;
use super::{request, send};

pub(super) fn books(ids: std::ops::Range<u64>, edition: u64) -> Value {
    let book = |id: u64| json!({"id": id, "vector": [id as f32, 1.0], "title": format!("book number{id}"), "edition": edition, "shelf": {"row": id % 3}});
    json!({
        "upsert_rows": ids.map(book).collect::<Vec<_>>(),
        "distance_metric": "euclidean_squared",
        "schema": {"title": {"type": "string", "full_text_search": true}},
    })
}

/// Two segments with deletions, and a tail that hides more rows.
pub(super) async fn fill(rig: &Rig) {
    for (ids, edition) in [(0..40, 1), (30..60, 2)] {
        rig.write(books(ids, edition)).await;
        rig.post("flush").await;
    }
    rig.write(books(55..70, 3)).await;
    rig.write(json!({"deletes": [1, 31, 69]})).await;
}

pub(super) async fn compact(rig: &Rig, name: &str) {
    rig.post(&format!("/v1/namespaces/{name}/compact")).await;
}

async fn purge(rig: &Rig, name: &str) {
    rig.ok(
        "DELETE",
        &format!("/v2/namespaces/{name}?purge=true"),
        Value::Null,
    )
    .await;
}

#[tokio::test]
async fn branch_and_copy_start_equal_to_their_source_and_diverge_independently() {
    for field in ["branch_from_namespace", "copy_from_namespace"] {
        let mut rig = Rig::with(forgetful);
        fill(&rig).await;
        let original = rig.documents("t").await;
        assert_includes(
            &rig.write_to("b", json!({field: "t"})).await,
            json!({"status": "OK", "rows_affected": 67}),
        );
        rig.write(json!({"deletes": [2, 40]})).await;
        rig.write_to("b", books(3..5, 9)).await;
        rig.write_to("b", json!({"deletes": [3, 4]})).await;
        let without = |gone: [u64; 2]| {
            Value::from_iter(
                original
                    .as_array()
                    .expect("rows")
                    .iter()
                    .filter(|row| !gone.iter().any(|id| row["id"] == *id))
                    .cloned(),
            )
        };
        for step in ["flush", "compact", "compact"] {
            assert_eq!(
                (rig.documents("t").await, rig.documents("b").await),
                (without([2, 40]), without([3, 4])),
                "{field} before {step}"
            );
            for (rank_by, id) in [
                (json!(["vector", "ANN", [40.2, 1]]), 40),
                (json!(["title", "BM25", "number2"]), 2),
            ] {
                assert_includes(
                    &rig.ok(
                        "POST",
                        "/v2/namespaces/b/query",
                        json!({"rank_by": rank_by, "limit": 1}),
                    )
                    .await,
                    json!({"rows": [{"id": id}]}),
                );
            }
            for name in ["t", "b"] {
                rig.post(&format!("/v1/namespaces/{name}/{step}")).await;
            }
            rig.collect().await;
        }
    }
}

#[tokio::test]
async fn gc_keeps_shared_files_only_while_a_descendant_branch_needs_them() {
    let mut rig = Rig::with(forgetful);
    fill(&rig).await;
    rig.write_to("child", json!({"branch_from_namespace": "t"}))
        .await;
    let borrowed = rig.keys("/seg/").await;
    rig.write_to("child", books(100..110, 4)).await;
    rig.write_to(
        "grandchild",
        json!({"branch_from_namespace": {"source_namespace": "child"}}),
    )
    .await;
    let (expected, needed) = (rig.documents("child").await, rig.keys("/seg/").await);
    assert_eq!(needed.len(), borrowed.len() + 2);
    for name in ["t", "child"] {
        rig.write_to(name, books(200..201, 5)).await;
        compact(&rig, name).await;
        purge(&rig, name).await;
    }
    rig.collect().await;
    assert_eq!(
        (rig.documents("grandchild").await, rig.keys("/seg/").await),
        (expected.clone(), needed)
    );
    compact(&rig, "grandchild").await;
    rig.collect().await;
    assert_eq!(rig.documents("grandchild").await, expected);
    assert_eq!(
        (
            rig.keys("/seg/").await.len(),
            rig.keys("/pins/").await.len(),
            rig.keys("dropped/").await.len()
        ),
        (2, 0, 0)
    );
}

#[tokio::test]
async fn merge_base_snapshot_keeps_its_files_from_gc_until_it_is_deleted() {
    let mut rig = Rig::with(forgetful);
    fill(&rig).await;
    rig.write_to("b", json!({"branch_from_namespace": "t"}))
        .await;
    for name in ["t", "b"] {
        compact(&rig, name).await;
    }
    rig.collect().await;
    assert_eq!(rig.keys(".parquet").await.len(), 3 + 2);
    rig.ok(
        "DELETE",
        "/v1/namespaces/b/snapshots/merge-base",
        Value::Null,
    )
    .await;
    rig.collect().await;
    assert_eq!(rig.keys(".parquet").await.len(), 2);
    rig.refused(
        "POST",
        "merge",
        json!({"from": "b"}),
        410,
        "`merge-base` was deleted",
    )
    .await;
}

#[tokio::test]
async fn corrupt_or_missing_branch_pin_is_reported_and_a_corrupt_one_stops_gc() {
    let rig = Rig::with(forgetful);
    fill(&rig).await;
    rig.write_to("b", json!({"branch_from_namespace": "t"}))
        .await;
    compact(&rig, "t").await;
    let pin = rig.keys("/pins/").await.remove(0);
    rig.store.put(&pin, "damaged".into()).await.expect("a put");
    let error = rig
        .engine
        .admin()
        .collect(
            &elacsym_engine::types::NamespaceName::parse("t").expect("a name"),
            false,
        )
        .await
        .expect_err("unknown references");
    assert_eq!(error.object(), Some(pin.as_str()));
    assert_eq!(rig.documents("b").await, rig.documents("t").await);
    rig.store.delete(&pin).await.expect("a delete");
    let findings = rig.findings().await;
    assert!(
        findings
            .iter()
            .any(|finding| finding.starts_with("Missing") && finding.contains(&pin)),
        "{findings:?}"
    );
}

#[tokio::test(start_paused = true)]
#[expect(
    clippy::disallowed_methods,
    reason = "the runtime's clock is paused: this is virtual time"
)]
async fn branch_takes_at_most_eight_round_trips_and_its_first_query_is_warm() {
    const ROUND_TRIP_MS: u64 = 100;
    let rig = Rig::on(
        Arc::new(SlowBucket {
            clock: crate::rig::starting_clock(),
            inner: Arc::new(ObjectBucket::memory()),
            read_ms: ROUND_TRIP_MS,
            write_ms: ROUND_TRIP_MS,
        }),
        forgetful,
    );
    fill(&rig).await;
    rig.post("flush").await;
    let nearest =
        json!({"rank_by": ["vector", "ANN", [40.2, 1]], "limit": 5, "include_attributes": true});
    let warm = rig.query(nearest.clone()).await;
    for name in ["first", "second"] {
        let began = tokio::time::Instant::now();
        rig.write_to(name, json!({"branch_from_namespace": "t"}))
            .await;
        let round_trips = began.elapsed().as_millis() as u64 / ROUND_TRIP_MS;
        println!("{name} branch: {round_trips} round trips");
        assert!(round_trips <= 8, "{round_trips}");
        let found = rig
            .ok(
                "POST",
                &format!("/v2/namespaces/{name}/query"),
                nearest.clone(),
            )
            .await;
        assert_eq!(
            (&found["rows"], &found["performance"]["cache_temperature"]),
            (&warm["rows"], &json!("hot")),
            "{found}"
        );
    }
}

#[tokio::test]
async fn branch_inherits_read_only_but_not_pinning() {
    let rig = Rig::new();
    fill(&rig).await;
    rig.ok(
        "PATCH",
        "metadata",
        json!({"read_only": true, "pinning": {"replicas": 1}}),
    )
    .await;
    rig.write_to("b", json!({"branch_from_namespace": "t"}))
        .await;
    rig.refused(
        "POST",
        "/v2/namespaces/b",
        json!({"deletes": [2]}),
        400,
        "read-only",
    )
    .await;
    assert_eq!(
        rig.get("/v1/namespaces/b/metadata").await["pinning"],
        Value::Null
    );
}

#[tokio::test]
async fn copy_from_another_bucket_includes_its_tail_and_leaves_it_untouched() {
    let folder = tempfile::tempdir().expect("a folder");
    let url = folder.path().to_str().expect("text").to_owned();
    let mut far = Rig::on(
        Arc::new(LocalBucket::open(url.clone()).await.expect("a store")),
        forgetful,
    );
    fill(&far).await;
    far.restart().await;
    let keys = far.keys("").await;
    let mut rig =
        Rig::with(|options| options.remote.regions = vec![("far".to_owned(), url.clone())]);
    for (name, place) in [
        (
            "a",
            json!({"source_namespace": "t", "source_region": "far"}),
        ),
        ("b", json!({"source_namespace": "t", "source_url": url})),
    ] {
        rig.write_to(name, json!({"copy_from_namespace": place}))
            .await;
        rig.restart().await;
        assert_eq!(rig.documents(name).await, far.documents("t").await);
    }
    assert_eq!(
        (far.keys("").await, rig.findings().await),
        (keys, Vec::new())
    );
    for (place, part) in [
        (
            json!({"source_namespace": "t", "source_region": "near"}),
            "expected far",
        ),
        (
            json!({"source_namespace": "t", "source_url": format!("{url}/..")}),
            "remote.allowed_urls",
        ),
    ] {
        rig.refused(
            "POST",
            "/v2/namespaces/c",
            json!({"copy_from_namespace": place}),
            400,
            part,
        )
        .await;
    }
}

#[tokio::test]
async fn branch_and_copy_calls_accept_a_bare_or_wrapped_source() {
    let rig = Rig::new();
    rig.write(json!({"upsert_rows": [{"id": 1}]})).await;
    let bare = json!({"source_namespace": "t"});
    for call in ["branch", "copy"] {
        let field = format!("{call}_from_namespace");
        let bodies = [bare.clone(), json!({&field: bare}), json!({&field: "t"})];
        for (n, body) in bodies.into_iter().enumerate() {
            let path = format!("/v2/namespaces/{call}{n}?stainless_overload={call}From");
            assert_eq!(rig.ok("POST", &path, body).await["rows_affected"], 1);
        }
    }
}

#[tokio::test]
async fn copy_with_prefer_respond_async_returns_202_and_can_be_polled() {
    let rig = Rig::new();
    fill(&rig).await;
    for (source, expected) in [
        ("t", json!({"success": {"rows_affected": 67}})),
        (
            "none",
            json!({"error": {"status_code": 404, "detail": {"status": "error"}}}),
        ),
    ] {
        let mut sent = request(
            "POST",
            &format!("/v2/namespaces/of-{source}"),
            json!({"copy_from_namespace": source}).to_string(),
        );
        sent.headers_mut()
            .insert("prefer", "respond-async, wait=0".parse().expect("a value"));
        let (status, head, _) = send(&rig.app, sent).await;
        assert_eq!(
            (status.as_u16(), &head.headers()["preference-applied"]),
            (202, &"respond-async".parse().expect("a value"))
        );
        let location = head.headers()["location"].to_str().expect("text");
        while rig.get(location).await["status"] == "running" {
            tokio::task::yield_now().await;
        }
        assert_includes(
            &rig.get(location).await,
            json!({"status": "finished", "result": expected}),
        );
    }
}

#[tokio::test]
async fn invalid_branch_or_copy_request_is_refused_with_the_cause_and_changes_nothing() {
    let rig = Rig::new();
    fill(&rig).await;
    rig.post("flush").await;
    let keys = rig.keys("").await;
    for field in ["branch_from_namespace", "copy_from_namespace"] {
        rig.refused(
            "POST",
            WRITE,
            json!({field: "t"}),
            409,
            "`t` already exists",
        )
        .await;
        for (body, status, part) in [
            (json!({field: "none"}), 404, "`none` was not found"),
            (json!({field: "a/b"}), 400, "invalid namespace name"),
            (json!({field: {}}), 422, "source_namespace"),
            (
                json!({field: {"source": "t"}}),
                400,
                "unknown field `source`",
            ),
            (
                json!({field: "t", "upsert_rows": [{"id": 1}]}),
                400,
                "cannot be combined",
            ),
        ] {
            rig.refused("POST", "/v2/namespaces/b", body, status, part)
                .await;
        }
    }
    assert_eq!(rig.keys("").await, keys);
    assert_eq!(
        rig.metric(r#"elacsym_history_operations_total{operation="branch",result="refused"}"#),
        2.0
    );
}

#[tokio::test]
async fn branches_and_snapshots_taken_during_writes_contain_every_acknowledged_write() {
    let rig = Rig::new();
    let acknowledged = std::cell::Cell::new(0);
    let write = async |id: u64| {
        rig.write(json!({"upsert_rows": [{"id": id}]})).await;
        acknowledged.set(id + 1);
    };
    write(0).await;
    let writer = async {
        for id in 1..300 {
            write(id).await;
        }
    };
    let forker = async {
        for round in 0..10 {
            let (name, least) = (format!("b{round}"), acknowledged.get());
            rig.write_to(&name, json!({"branch_from_namespace": "t"}))
                .await;
            rig.ok("POST", "snapshots", json!({"name": name})).await;
            for (namespace, as_of) in [
                (name.as_str(), Value::Null),
                ("t", json!({"snapshot": name})),
            ] {
                let body = json!({"rank_by": ["id", "asc"], "limit": 1_000, "as_of": as_of});
                let ids = super::rig::ids(
                    &rig.ok("POST", &format!("/v2/namespaces/{namespace}/query"), body)
                        .await,
                );
                assert!(
                    ids.len() as u64 >= least && ids.iter().copied().eq(0..ids.len() as u64),
                    "{least}: {ids:?}"
                );
            }
        }
    };
    futures::join!(writer, forker);
}
