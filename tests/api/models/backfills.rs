//! The backfill of stored texts, beside writers, kills, other servers and history.

use std::collections::BTreeMap;

use elacsym_engine::runtime::SeededEntropy;
use elacsym_engine::types::Entropy;
use serde_json::{Value, json};

use super::mock::{Fault, Provider};
use super::{
    MODEL, NO_TEXTS, backfill, embedded_texts, idle_embeddings, nearest, rows, schema, start,
    with_backfills,
};
use crate::rig::{Rig, assert_includes};

const EMBEDDING: &str = "embeddings/embed_text";

fn numbered_texts(count: usize) -> Vec<String> {
    (1..=count).map(|id| format!("text {id:03}")).collect()
}

/// A server whose namespace has `count` texts from before its embedding.
async fn start_with_texts(count: usize) -> (Rig, Provider) {
    let ((rig, provider), texts) = (start().await, numbered_texts(count));
    rig.write(json!({"upsert_rows": rows(&Vec::from_iter(texts.iter().map(String::as_str)))}))
        .await;
    rig.ok("POST", "schema", schema(MODEL)).await;
    (rig, provider)
}

async fn status(rig: &Rig) -> Value {
    rig.get("embeddings").await["embeddings"][0].take()
}

#[tokio::test]
async fn backfill_reports_its_progress_and_embeds_each_text_once() {
    let (mut rig, provider) = start_with_texts(100).await;
    rig.write(json!({"patch_rows": [{"id": 1, "text": null}, {"id": 2, "text": "new"}, {"id": 3, "n": 1}]})).await;
    let running = json!({"attribute": "embed_text", "source": "text", "model": MODEL, "dims": 8, "primary": true, "backfill": "running", "remaining_rows": 98});
    rig.in_every_place(async |rig| assert_eq!(status(rig).await, running))
        .await;
    let partial = rig.query(nearest("text 050")).await;
    assert_includes(
        &partial,
        json!({"rows": [{"id": 2}], "performance": {"embedding_incomplete": true}}),
    );
    provider.take_texts();

    assert_includes(
        &backfill(&rig).await,
        json!([{"backfill": "complete", "remaining_rows": 0}]),
    );
    assert_eq!(provider.take_texts(), numbered_texts(100)[2..]);
    assert_eq!(embedded_texts(&rig, "t").await.len(), 100);
    let whole = rig.query(nearest("text 050")).await;
    assert_eq!(
        (
            &whole["rows"][0]["id"],
            whole["performance"].get("embedding_incomplete")
        ),
        (&json!(50), None)
    );
}

#[tokio::test]
async fn writes_during_a_call_of_the_backfill_win() {
    let (rig, provider) = start_with_texts(7).await;
    let (arrival, release) = provider.hold();
    let meanwhile = async {
        arrival.await.expect("a call");
        let patches = json!([{"id": 1, "text": "changed"}, {"id": 2, "text": " "}, {"id": 3, "text": null}, {"id": 4, "n": 1}]);
        rig.write(json!({"patch_rows": patches, "deletes": [5], "upsert_rows": [{"id": 6}]}))
            .await;
        drop(release);
    };
    tokio::join!(backfill(&rig), meanwhile);
    assert_eq!(
        embedded_texts(&rig, "t").await,
        ["changed", " ", "", "text 004", "", "text 007"]
    );
    assert_eq!(rig.documents("t").await[3]["n"], 1);
}

#[tokio::test]
async fn soft_deleted_document_is_backfilled_and_stays_hidden() {
    let (rig, _provider) = start_with_texts(2).await;
    rig.post("documents/1/soft-delete").await;
    backfill(&rig).await;
    assert_eq!(rig.all_ids().await, [2]);
    rig.post("documents/1/restore").await;
    assert_eq!(embedded_texts(&rig, "t").await, numbered_texts(2));
}

#[tokio::test]
async fn pause_and_lasting_failure_hold_on_every_server_until_it_is_resumed() {
    let (mut rig, provider) = start_with_texts(40).await;
    let (arrival, release) = provider.hold();
    let other = rig.another();
    let pause = async {
        arrival.await.expect("a call");
        other
            .ok("PATCH", EMBEDDING, json!({"backfill": "paused"}))
            .await;
        drop(release);
        while status(&rig).await["remaining_rows"] == 40 {
            tokio::task::yield_now().await;
        }
    };
    with_backfills(&rig, pause).await;
    rig.restart().await;
    assert_includes(
        &backfill(&rig).await,
        json!([{"backfill": "paused", "remaining_rows": 24}]),
    );

    for _ in ["the batch", "the probe"] {
        provider.fail(Fault::Status(
            400,
            None,
            json!({"error": {"message": "bad input"}}),
        ));
    }
    rig.ok("PATCH", EMBEDDING, json!({"backfill": "running"}))
        .await;
    backfill(&rig).await;
    let failed = status(&other).await;
    assert!(
        failed["backfill"] == "failed" && failed["error"].to_string().contains("bad input"),
        "{failed}"
    );

    provider.take_texts();
    other
        .ok("PATCH", EMBEDDING, json!({"backfill": "running"}))
        .await;
    assert_includes(&backfill(&other).await, json!([{"backfill": "complete"}]));
    assert_eq!(provider.take_texts(), numbered_texts(40)[16..]);
    other
        .ok("PATCH", EMBEDDING, json!({"backfill": "paused"}))
        .await;
    assert_eq!(status(&rig).await["backfill"], "complete");
}

#[tokio::test]
async fn second_server_yields_to_the_one_that_is_ahead() {
    let (mut rig, provider) = start_with_texts(200).await;
    let other = rig.another();
    other.get("schema").await;
    let (arrival, release) = provider.hold();
    let overtake = async {
        arrival.await.expect("a call");
        let (next_arrival, next_release) = (provider.hold(), provider.hold());
        drop(next_arrival.1);
        let resume = async {
            next_release.0.await.expect("a second batch");
            drop((release, next_release.1));
        };
        tokio::join!(backfill(&rig), resume, next_arrival.0).0
    };
    with_backfills(&other, overtake).await;
    assert_eq!(provider.take_texts().len(), 200 + 16);
    assert_eq!(embedded_texts(&other, "t").await, numbered_texts(200));
}

#[tokio::test]
async fn branch_and_restore_carry_on_their_own_backfill_and_a_merge_waits_for_it() {
    let (mut rig, provider) = start_with_texts(3).await;
    rig.ok("POST", "snapshots", json!({"name": "s"})).await;
    rig.write_to("branch", json!({"branch_from_namespace": "t"}))
        .await;
    rig.write_to("branch", json!({"patch_rows": [{"id": 1, "n": 1}]}))
        .await;
    rig.refused(
        "POST",
        "merge",
        json!({"from": "branch"}),
        400,
        "a backfill that is not complete",
    )
    .await;
    with_backfills(&rig, async {
        (
            idle_embeddings(&rig, "t").await,
            idle_embeddings(&rig, "branch").await,
        )
    })
    .await;
    rig.ok(
        "POST",
        "merge",
        json!({"from": "branch", "on_conflict": "theirs"}),
    )
    .await;
    assert_eq!(embedded_texts(&rig, "t").await, numbered_texts(3));

    provider.take_texts();
    let undo = rig
        .ok("POST", "undo", json!({"since": {"snapshot": "s"}}))
        .await;
    assert_includes(&undo, json!({"rows_matched": 1, "rows_upserted": 1}));
    rig.post("snapshots/s/restore").await;
    assert_eq!(provider.take_texts(), NO_TEXTS);
    assert_includes(
        &status(&rig).await,
        json!({"backfill": "running", "remaining_rows": 3}),
    );
    backfill(&rig).await;
    rig.collect().await;
    assert_eq!(embedded_texts(&rig, "t").await, numbered_texts(3));
}

#[tokio::test]
async fn backfill_that_exceeds_a_quota_fails_with_its_name() {
    let (rig, provider) = start_with_texts(3).await;
    rig.ok(
        "PUT",
        "/v1/admin/namespaces/t/quotas",
        json!({"quotas": {"max_storage_bytes": 60}}),
    )
    .await;
    let failed = backfill(&rig).await[0].take();
    assert!(
        failed["backfill"] == "failed"
            && failed["error"]
                .to_string()
                .contains("Storage quota exceeded"),
        "{failed}"
    );
    assert_eq!(provider.take_texts(), NO_TEXTS);
}

/// Each round lets one batch commit, and kills the server during the next call, after random writes and maintenance.
#[tokio::test]
async fn random_histories_with_kills_end_with_the_vector_of_every_final_text() {
    for seed in 0..10 {
        let ((mut rig, provider), random) = (start_with_texts(120).await, SeededEntropy::new(seed));
        let below = |end: u64| random.next_u128() as u64 % end;
        let mut texts: BTreeMap<u64, String> = (1..).zip(numbered_texts(120)).collect();
        for round in 0..4 {
            let (writer, (first, _), (arrival, _release)) =
                (rig.another(), provider.hold(), provider.hold());
            let meanwhile = async {
                first.await.expect("a call");
                arrival.await.expect("a second call");
                for step in 0..8 {
                    let (id, text) = (1 + below(130), format!("new {round} {step}"));
                    match below(7) {
                        0 => drop(writer.post("flush").await),
                        1 => drop(writer.post("compact").await),
                        2 => drop((
                            writer.write(json!({"deletes": [id]})).await,
                            texts.remove(&id),
                        )),
                        3 => drop(
                            writer
                                .write(json!({"patch_rows": [{"id": id, "n": step}]}))
                                .await,
                        ),
                        4 => {
                            writer
                                .write(json!({"patch_rows": [{"id": id, "text": ""}]}))
                                .await;
                            texts.entry(id).and_modify(String::clear);
                        }
                        _ => drop((
                            writer
                                .write(json!({"upsert_rows": [{"id": id, "text": text}]}))
                                .await,
                            texts.insert(id, text),
                        )),
                    }
                }
            };
            rig.get("schema").await;
            with_backfills(&rig, meanwhile).await;
            rig = writer;
        }
        backfill(&rig).await;
        assert_eq!(
            embedded_texts(&rig, "t").await,
            Vec::from_iter(texts.into_values()),
            "seed {seed}"
        );
    }
}

#[tokio::test]
async fn every_way_to_name_the_query_vector_reports_an_incomplete_backfill() {
    let (rig, _provider) = start_with_texts(3).await;
    rig.write(json!({"patch_rows": [{"id": 2, "text": "new"}]}))
        .await;
    rig.ok("PATCH", EMBEDDING, json!({"backfill": "paused"}))
        .await;
    rig.write_to("whole", super::upsert(&["one"])).await;
    let vector = super::mock::vector_of("new");
    let by =
        |attribute: &str, vector: Value| json!({"rank_by": [attribute, "ANN", vector], "limit": 1});
    let by_values = by("embed_text", json!(vector));
    let mut with_other = by_values.clone();
    with_other["namespaces"] = json!(["t"]);
    let mut by_text_with_other = nearest("new");
    by_text_with_other["namespaces"] = json!(["t"]);
    let distance = json!({"d": ["embed_text", "VectorDist", vector]});
    let cases = [
        ("t", by_values.clone(), false),
        // The result cache answers the repetitions.
        ("t", by_values.clone(), false),
        ("t", by_values.clone(), false),
        ("t", by("text", json!(["Rows", 2])), false),
        (
            "t",
            json!({"rank_by": ["embed_text", "kNN", vector], "filters": ["id", "Gt", 0], "limit": 1}),
            false,
        ),
        (
            "t",
            json!({"rank_by": ["id", "asc"], "compute_attributes": distance, "limit": 1}),
            false,
        ),
        (
            "t",
            json!({"queries": [by_values, by_values], "rerank_by": ["RRF"]}),
            false,
        ),
        ("whole", with_other, false),
        ("whole", by_text_with_other, true),
        ("t", by("embed_text", json!(["Embed", "new"])), true),
        (
            "t",
            by("text", json!(["Embed", "new", {"model": "cohere/small"}])),
            true,
        ),
        (
            "t",
            json!({"search": {"query": "new", "semantic": true}, "limit": 1}),
            true,
        ),
    ];
    let check = async |expected: Value| {
        for (name, query, calls_model) in &cases {
            let path = format!("/v2/namespaces/{name}/query");
            let performance = rig.ok("POST", &path, query.clone()).await["performance"].take();
            assert_eq!(performance["embedding_incomplete"], expected, "{query}");
            assert_eq!(
                performance.get("embedding_ms").is_some(),
                *calls_model,
                "{query}"
            );
        }
    };
    check(json!(true)).await;
    let by_words = rig.query(json!({"search": "new", "limit": 1})).await;
    assert_eq!(by_words["performance"].get("embedding_incomplete"), None);
    rig.ok("PATCH", EMBEDDING, json!({"backfill": "running"}))
        .await;
    backfill(&rig).await;
    check(Value::Null).await;
}
