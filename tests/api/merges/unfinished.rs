//! Merges that were killed, or that stall while another runs.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use serde_json::{Value, json};

use super::{branched, merge, patch, upsert};
use crate::branches::compact;
use crate::rig::{Rig, assert_includes, forgetful};
use crate::stall::Stall;

/// Runs a merge on another server up to its point `n`, then `meanwhile`, then the rest. `None` if it has fewer points.
async fn stalled(
    rig: &Rig,
    n: i64,
    rule: &str,
    meanwhile: impl Future<Output = ()>,
) -> Option<(u16, Value)> {
    let (slow, stall) = Stall::server(Arc::clone(&rig.store) as _, 0);
    stall.n_points.store(n, Ordering::SeqCst);
    let mut merging =
        Box::pin(slow.call("POST", "merge", json!({"from": "b", "on_conflict": rule})));
    tokio::select! {
        biased;
        () = stall.reached.notified() => {}
        _ = &mut merging => return None,
    }
    meanwhile.await;
    stall.released.notify_one();
    let answer = merging.await;
    slow.engine.finish().await;
    Some(answer)
}

fn values(values: [u64; 3]) -> Value {
    Value::from_iter((1..).zip(values).map(|(id, n)| json!({"id": id, "n": n})))
}

#[tokio::test]
async fn stalled_merge_never_overwrites_a_later_merge() {
    // The branch changes nothing more, takes everything back, or changes again.
    for later in [None, Some([0, 0, 0]), Some([2, 0, 2])] {
        for rule in ["refuse", "theirs"] {
            for n in 0.. {
                let rig = Rig::with(forgetful);
                branched(&rig, upsert(values([0, 0, 0]))).await;
                let first = json!({"upsert_rows": [{"id": 1, "n": 1}, {"id": 4}], "deletes": [2]});
                rig.write_to("b", first).await;
                rig.post("/v1/namespaces/b/flush").await;
                let meanwhile = async {
                    if let Some(later) = later {
                        rig.write_to("b", json!({"upsert_rows": values(later), "deletes": [4]}))
                            .await;
                        compact(&rig, "b").await;
                    }
                    assert_includes(&merge(&rig, rule).await, json!({"conflicts": 0}));
                    assert_eq!(rig.documents("t").await, rig.documents("b").await);
                };
                let Some((status, answer)) = stalled(&rig, n, rule, meanwhile).await else {
                    assert!(
                        n >= 8,
                        "a merge commits a head, documents, a record and a base"
                    );
                    break;
                };
                let place = format!("{later:?}, {rule} at {n}: {answer}");
                assert!(matches!(status, 200 | 503), "{place}");
                assert_eq!(
                    rig.documents("t").await,
                    rig.documents("b").await,
                    "{place}"
                );
                assert_includes(&merge(&rig, "refuse").await, json!({"commits": 0}));
                assert_includes(
                    &rig.get("/v1/namespaces/b/snapshots").await,
                    json!({"snapshots": [{"name": "merge-base"}]}),
                );
            }
        }
    }
}

/// Kills a merge on a new server once it has written documents to the source.
async fn kill(rig: &Rig, seed: usize) {
    let (victim, stall) = Stall::server(Arc::clone(&rig.store) as _, seed);
    let before = rig.documents("t").await;
    let mut merging = Box::pin(victim.call("POST", "merge", json!({"from": "b"})));
    loop {
        stall.n_points.store(0, Ordering::SeqCst);
        tokio::select! {
            biased;
            () = stall.reached.notified() => {}
            answer = &mut merging => panic!("the merge wrote nothing: {answer:?}"),
        }
        if rig.documents("t").await != before {
            return;
        }
        stall.released.notify_one();
    }
}

#[tokio::test]
async fn merge_after_killed_merges_replaces_their_writes_and_reports_real_conflicts() {
    let mut rig = Rig::with(forgetful);
    branched(&rig, upsert(values([0, 0, 0]))).await;
    let filterable = |on: bool| json!({"schema": {"n": {"type": "int", "filterable": on}}});
    rig.write_to("b", filterable(false)).await;
    for (seed, state) in [[1, 1, 1], [2, 1, 1]].into_iter().enumerate() {
        rig.write_to("b", upsert(values(state))).await;
        kill(&rig, seed).await;
        assert_eq!(rig.documents("t").await, values(state));
    }
    rig.write(patch(json!([{"id": 3, "n": 7}]))).await;
    rig.write_to("b", upsert(values([0, 3, 3]))).await;
    rig.write_to("b", filterable(true)).await;
    compact(&rig, "b").await;
    rig.collect().await;
    rig.refused(
        "POST",
        "merge",
        json!({"from": "b"}),
        409,
        "changed 1 of the documents, first `3`",
    )
    .await;
    let planned = json!({"rows_upserted": 2, "conflict_ids": [3]});
    let dry = json!({"from": "b", "on_conflict": "ours", "dry_run": true});
    assert_includes(&rig.ok("POST", "merge", dry).await, planned.clone());
    assert_includes(&merge(&rig, "ours").await, planned);
    assert_eq!(rig.documents("t").await, values([0, 3, 7]));
    assert_includes(&rig.get("schema").await, json!({"n": {"filterable": true}}));
}

#[tokio::test]
async fn merge_that_fails_before_it_writes_leaves_no_snapshot() {
    let rig = Rig::with(forgetful);
    branched(&rig, upsert(values([0, 0, 0]))).await;
    rig.write_to("b", upsert(values([1, 0, 0]))).await;
    let conflict = async {
        rig.write(upsert(values([2, 0, 0]))).await;
    };
    let answer = stalled(&rig, 0, "refuse", conflict).await;
    assert_eq!(answer.map(|(status, _)| status), Some(409));
    assert_includes(
        &rig.get("/v1/namespaces/b/snapshots").await,
        json!({"snapshots": [{"name": "merge-base"}]}),
    );
}
