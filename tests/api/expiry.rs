//! Documents that expire.

use std::time::Duration;

use elacsym_engine::types::Timestamp;
use serde_json::{Value, json};

use super::rig::{Rig, START, WRITE, assert_includes};
use super::{request, send};

#[tokio::test]
async fn document_is_hidden_exactly_at_its_expiry_in_tail_and_segments() {
    for place in ["tail", "flush", "compact"] {
        let mut rig = Rig::new();
        let rows = json!([
            {"id": 1, "$ttl_seconds": 1},
            {"id": 2, "$expires_at": START + 2},
            {"id": 3, "$expires_at": "2026-01-01T01:00:03+01:00"},
            {"id": 4},
            {"id": 5, "$expires_at": null},
        ]);
        rig.write(json!({"upsert_rows": rows, "ttl_seconds": 4}))
            .await;
        if place != "tail" {
            rig.post(place).await;
        }
        rig.restart().await;
        for first in 1..=4 {
            rig.clock.advance_ms(999);
            assert_eq!(rig.all_ids().await, Vec::from_iter(first..=5), "{place}");
            rig.clock.advance_ms(1);
            assert_eq!(
                rig.all_ids().await,
                Vec::from_iter(first + 1..=5),
                "{place}"
            );
        }
        assert_includes(
            &rig.get("stats").await,
            json!({"rows": 1, "expired_rows": 4}),
        );
    }
}

#[tokio::test]
async fn ttl_applies_on_every_write_route() {
    let rig = Rig::new();
    rig.write(json!({"upsert_rows": [{"id": 1}, {"id": 2}, {"id": 3}]}))
        .await;
    rig.write(json!({"patch_rows": [{"id": 2}], "ttl_seconds": 60}))
        .await;
    rig.write(
        json!({"patch_by_filter": {"filters": ["id", "Eq", 3], "patch": {"$ttl_seconds": 60}}}),
    )
    .await;
    rig.ok("PUT", "documents/4?ttl_seconds=60", json!({})).await;
    rig.ok("PUT", "documents/5", json!({"ttl_seconds": 60}))
        .await;
    rig.ok(
        "POST",
        "batch",
        json!({"operations": [{"op": "upsert", "id": 6, "ttl_seconds": 60}]}),
    )
    .await;
    for (parameters, file) in [
        ("format=ndjson&ttl_seconds=60", r#"{"id": 7}"#),
        ("format=csv", "id,$ttl_seconds\n8,60\n9,\n"),
    ] {
        let (status, _, answer) = send(
            &rig.app,
            request("POST", &format!("/v1/namespaces/t/bulk?{parameters}"), file),
        )
        .await;
        assert_eq!(status, 200, "{answer}");
    }
    assert_eq!(rig.all_ids().await, Vec::from_iter(1..=9));
    assert_eq!(
        rig.get("documents/8").await["$expires_at"],
        "2026-01-01T00:01:00.000000000Z"
    );
    rig.clock.advance_ms(60_000);
    assert_eq!(rig.all_ids().await, [1, 9]);
}

#[tokio::test]
async fn ttl_of_an_existing_document_can_be_set_kept_and_removed() {
    let rig = Rig::new();
    rig.write(
        json!({"upsert_rows": [{"id": 1}, {"id": 2}, {"id": 3}, {"id": 4}], "ttl_seconds": 10}),
    )
    .await;
    rig.post("flush").await;
    rig.ok("PUT", "documents/1/ttl", json!({"ttl_seconds": 7_200}))
        .await;
    rig.ok("PUT", "documents/2/ttl", json!({"ttl_seconds": null}))
        .await;
    rig.ok("PATCH", "documents/3", json!({"n": 1})).await;
    rig.ok("PUT", "documents/4", json!({})).await;
    rig.clock.advance_ms(10_000);
    assert_eq!(rig.all_ids().await, [1, 2, 4]);
    rig.refused(
        "PUT",
        "documents/3/ttl",
        json!({"ttl_seconds": 5}),
        404,
        "not found",
    )
    .await;
    rig.clock.advance_ms(7_190_000);
    assert_eq!(rig.all_ids().await, [2, 4]);
}

#[tokio::test]
async fn invalid_expiry_is_refused_with_its_cause() {
    let rig = Rig::new();
    for (row, part) in [
        (json!({"id": 1, "$ttl_seconds": 0}), "seconds above 0"),
        (json!({"id": 1, "$ttl_seconds": -5}), "seconds above 0"),
        (
            json!({"id": 1, "$expires_at": START * 1_000}),
            "not milliseconds",
        ),
        (json!({"id": 1, "$expires_at": "tomorrow"}), "ISO 8601"),
        (
            json!({"id": 1, "$expires_at": START, "$ttl_seconds": 1}),
            "found both",
        ),
    ] {
        rig.refused("POST", WRITE, json!({"upsert_rows": [row]}), 400, part)
            .await;
    }
    rig.refused("GET", "stats", Value::Null, 404, "not found")
        .await;
}

#[tokio::test]
async fn expire_purges_exactly_the_expired_documents_and_counts_them() {
    let mut rig = Rig::new();
    // More than a stored schedule lists.
    let lifetimes: Vec<u64> = (0..3_000).map(|id| 1 + id).collect();
    rig.write(
        json!({"upsert_columns": {"id": Vec::from_iter(0..3_000), "$ttl_seconds": lifetimes}}),
    )
    .await;
    rig.post("flush").await;
    rig.write(
        json!({"upsert_rows": [{"id": 0}, {"id": 5_000, "$ttl_seconds": 1}], "deletes": [1]}),
    )
    .await;
    rig.clock.advance_ms(10_000);
    assert_eq!(rig.post("expire").await["expired_count"], 9);
    assert_eq!(rig.post("expire").await["expired_count"], 0);
    rig.clock.advance_ms(1_990_000);
    assert_eq!(rig.post("expire").await["expired_count"], 1_990);
    assert_eq!(rig.metric("elacsym_ttl_expired_total"), 1_999.0);
    rig.clock.set_now(Timestamp(START as i64 * 1_000));
    rig.in_every_place(async |rig| {
        assert_eq!(
            rig.all_ids().await,
            [vec![0], Vec::from_iter(2_000..3_000)].concat()
        )
    })
    .await;
}

#[tokio::test]
async fn expire_of_ten_rows_in_a_million_reads_less_than_a_megabyte() {
    let mut rig = Rig::new();
    for batch in 0..20_u64 {
        let ids = Vec::from_iter(batch * 50_000..(batch + 1) * 50_000);
        let lifetime = |id: &u64| {
            if id % 100_000 == 77 {
                5
            } else {
                100_000 + id % 999
            }
        };
        rig.write(json!({"upsert_columns": {"$ttl_seconds": Vec::from_iter(ids.iter().map(lifetime)), "id": ids}})).await;
        if batch % 5 == 4 {
            rig.post("flush").await;
        }
    }
    rig.restart().await;
    rig.clock.advance_ms(5_000);
    let before = rig.store.snapshot();
    assert_eq!(rig.post("expire").await["expired_count"], 10);
    let read = rig.store.snapshot() - before;
    println!(
        "expire read {} bytes in {} requests",
        read.read_bytes,
        read.requests()
    );
    assert!(read.read_bytes < 1_000_000, "{read:?}");
    assert_eq!(rig.get("stats").await["rows"], 999_990);
}

#[tokio::test]
async fn compaction_purges_expired_documents_only_after_the_grace_period() {
    let rig = Rig::new();
    rig.write(json!({"upsert_rows": [{"id": 1, "$ttl_seconds": 1}, {"id": 2, "$ttl_seconds": 2}, {"id": 3}]})).await;
    rig.clock.advance_ms(3_601_000);
    assert_eq!(rig.post("compact").await["purged_count"], 1);
    // A clock that was fast by less than the grace has lost nothing.
    rig.clock.set_now(Timestamp(START as i64 * 1_000));
    assert_eq!(rig.all_ids().await, [2, 3]);
}

/// Runs maintenance for `seconds` of virtual time.
async fn maintain(rig: &Rig, seconds: u64) {
    let _ = tokio::time::timeout(
        Duration::from_millis(seconds * 1_000 + 500),
        rig.engine.jobs().run_maintenance(),
    )
    .await;
}

#[tokio::test(start_paused = true)]
async fn maintenance_expires_on_schedule_and_reclaims_the_space_of_over_a_hundred_rows() {
    let rig = Rig::with(|options| (options.maintenance_ms, options.expiry_grace_ms) = (2_000, 0));
    rig.write(json!({"upsert_columns": {"id": Vec::from_iter(0..101)}, "ttl_seconds": 1}))
        .await;
    rig.write(json!({"upsert_rows": [{"id": 500}]})).await;
    rig.post("flush").await;
    rig.clock.advance_ms(1_000);
    maintain(&rig, 1).await;
    assert_eq!(rig.get("stats").await["expired_rows"], 101);
    maintain(&rig, 2).await;
    assert_includes(
        &rig.get("stats").await,
        json!({"rows": 1, "expired_rows": 0, "segments": {"rows": 1, "deleted_rows": 0}}),
    );
}

#[tokio::test(start_paused = true)]
async fn maintenance_purges_soft_deletes_only_if_the_namespace_opts_in() {
    let rig = Rig::with(|options| options.maintenance_ms = 1_000);
    rig.write(json!({"upsert_rows": [{"id": 1}, {"id": 2}]}))
        .await;
    rig.post("documents/1/soft-delete").await;
    for (purges, left) in [(false, 1), (true, 0)] {
        assert_eq!(
            rig.get("config/compaction").await["purge_soft_deleted"],
            false
        );
        rig.ok(
            "PUT",
            "config/compaction",
            json!({"purge_soft_deleted": purges}),
        )
        .await;
        maintain(&rig, 1).await;
        assert_eq!(rig.get("stats").await["soft_deleted_rows"], left);
    }
}
