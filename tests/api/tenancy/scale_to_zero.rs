//! Servers that work only during requests, and the runs that do the rest. `tests/deployment` freezes and kills real ones.

use std::sync::Arc;

use elacsym_engine::engine::{RunOptions, RunReport};
use elacsym_engine::lsm::erasure_rules::Deadline;
use elacsym_engine::runtime::clock::sleep_ms;
use serde_json::{Value, json};

use super::{KEYS, OPERATOR, Server, all_rows, slow_rig, upsert};
use crate::models;
use crate::rig::{Rig, assert_includes, ids};

const HOUR_MS: u64 = 3_600_000;

async fn server(rig: Rig) -> Server {
    Server::with_rig(rig, |settings| settings.server.scale_to_zero = true).await
}

fn rig() -> Rig {
    Rig::with(|options| {
        (options.scales_to_zero, options.flush_slots) = (true, Some(8));
        options.compaction.policy.fan_in = 2;
    })
}

async fn maintain(rig: &mut Rig, time_limit_ms: u64) -> RunReport {
    let options = RunOptions {
        time_limit_ms,
        sweep_interval_ms: HOUR_MS,
    };
    let job = rig.another();
    let report = job.engine.jobs().run_once(options).await.expect("a run");
    job.engine.finish().await;
    assert!(report.failures.is_empty(), "{report:?}");
    report
}

#[tokio::test(start_paused = true)]
async fn server_makes_no_request_between_requests_and_bounds_its_tail_without_maintenance() {
    let server = server(rig()).await;
    for id in 0..40 {
        server.write(upsert([id])).await.ok();
        assert_eq!(
            ids(&server.query(OPERATOR, all_rows()).await.ok()).len() as u64,
            id + 1
        );
        let metadata = server
            .admin("GET", "/v2/namespaces/t/metadata", Value::Null)
            .await;
        assert!(
            metadata["index"]["unindexed_rows"].as_u64() <= Some(8),
            "{metadata}"
        );
        let counts = server.rig.store.snapshot();
        sleep_ms(HOUR_MS).await;
        assert_eq!(server.rig.store.snapshot(), counts);
    }
}

#[tokio::test(start_paused = true)]
async fn maintenance_visits_only_written_namespaces_between_sweeps() {
    let mut server = server(rig()).await;
    for name in ["a", "b", "t"] {
        server
            .admin("POST", &format!("/v2/namespaces/{name}"), upsert([0]))
            .await;
    }
    let report = maintain(&mut server.rig, 0).await;
    assert!(report.is_out_of_time && report.flushes == 0, "{report:?}");
    let report = maintain(&mut server.rig, HOUR_MS).await;
    assert!(report.has_swept && report.flushes == 3, "{report:?}");
    let mut n_merges = 0;
    for id in 1..6 {
        server.write(upsert([id])).await.ok();
        let report = maintain(&mut server.rig, HOUR_MS).await;
        assert_eq!(
            (report.namespaces, report.flushes, report.has_swept),
            (1, 1, false)
        );
        n_merges += report.merges;
    }
    assert!(n_merges > 0);
    assert_eq!(maintain(&mut server.rig, HOUR_MS).await.namespaces, 0);
    server.rig.clock.advance_ms(HOUR_MS);
    assert_eq!(maintain(&mut server.rig, HOUR_MS).await.namespaces, 3);
    assert_eq!(server.rig.findings().await, Vec::<String>::new());
}

#[tokio::test(start_paused = true)]
async fn runs_that_are_cut_short_do_the_work_of_every_namespace_before_their_sweep_ends() {
    let mut n_short_runs = 0;
    for time_limit_ms in (60..120).step_by(15) {
        let mut rig = slow_rig();
        let names: Vec<String> = (0..100).map(|n| format!("t{n:02}")).collect();
        for name in &names {
            rig.write_to(name, upsert([1])).await;
        }
        let clock = Arc::clone(&rig.clock);
        let ticks = async {
            loop {
                sleep_ms(1).await;
                clock.advance_ms(1);
            }
        };
        let runs = async {
            while !maintain(&mut rig, time_limit_ms).await.has_swept {
                n_short_runs += 1;
                assert!(n_short_runs < 100, "no progress within {time_limit_ms} ms");
            }
        };
        tokio::select! {
            biased;
            () = ticks => {}
            () = runs => {}
        }
        let cold = rig.another();
        for name in &names {
            let metadata = cold.get(&format!("/v2/namespaces/{name}/metadata")).await;
            let n_unindexed = metadata["index"]["unindexed_rows"].as_u64();
            assert_eq!(n_unindexed.unwrap_or(0), 0, "{name}, {time_limit_ms} ms");
        }
    }
    assert!(n_short_runs > 0);
}

#[tokio::test(start_paused = true)]
async fn maintenance_makes_the_scheduled_backups() {
    let mut rig = Rig::with(|options| {
        options.scales_to_zero = true;
        (options.backup.interval_ms, options.backup.keep) = (HOUR_MS, 2);
    });
    for id in 1..=3 {
        rig.write(upsert([id])).await;
        maintain(&mut rig, HOUR_MS).await;
        rig.clock.advance_ms(HOUR_MS);
    }
    assert_includes(
        &rig.get("backups").await["backups"],
        json!([{"rows": 2}, {"rows": 3}]),
    );
}

#[tokio::test(start_paused = true)]
async fn maintenance_alone_meets_the_deadline_of_erasure() {
    let total_ms = 12 * HOUR_MS;
    let mut rig = Rig::with(|options| {
        (options.scales_to_zero, options.history_ms) = (true, total_ms / 6);
        options.erasure_deadline = Some(Deadline { total_ms });
    });
    rig.write(upsert(1..=20)).await;
    maintain(&mut rig, HOUR_MS).await;
    let holders = [rig.keys("/seg/").await, rig.keys("/wal/").await].concat();
    rig.write(json!({"deletes": [1]})).await;
    for _ in 0..12 {
        rig.clock.advance_ms(HOUR_MS);
        maintain(&mut rig, HOUR_MS).await;
    }
    let keys = rig.keys("").await;
    assert!(
        holders.len() > 2 && !holders.iter().any(|key| keys.contains(key)),
        "{keys:?}"
    );
    assert_eq!(rig.all_ids().await, Vec::from_iter(2..=20));
}

#[tokio::test]
async fn maintenance_finishes_a_backfill() {
    let (mut rig, _provider) = models::start().await;
    rig.write(json!({"upsert_rows": [{"id": 1, "text": "one"}]}))
        .await;
    rig.write(json!({"schema": models::upsert(&[])["schema"]}))
        .await;
    let status = async |rig: &Rig| rig.get("embeddings").await["embeddings"][0]["backfill"].take();
    assert_eq!(status(&rig).await, "running");
    maintain(&mut rig, HOUR_MS).await;
    assert_eq!(status(&rig).await, "complete");
    assert_eq!(rig.ids(models::nearest("one")).await, [1]);
}

#[tokio::test]
async fn server_that_was_frozen_knows_what_others_have_changed_meanwhile() {
    let mut frozen = server(rig()).await;
    let other = frozen.another().await;
    other.write(upsert([1])).await.ok();
    let key = other.scoped("app", "read", &["*"]).await;
    frozen.query(&key, all_rows()).await.ok();
    other
        .admin("DELETE", &format!("{KEYS}/app"), Value::Null)
        .await;
    other.set_status("t", "read_only").await;
    frozen.rig.clock.advance_ms(frozen.settings.auth.refresh_ms);
    frozen
        .query(&key, all_rows())
        .await
        .refused(401, "not valid");
    frozen
        .write(json!({"deletes": [1]}))
        .await
        .refused(403, "read-only");
}
