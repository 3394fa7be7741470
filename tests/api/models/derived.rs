//! Merges, undos and restores beside backfills. A vector that a model has made is nobody's edit.

use std::sync::Arc;

use elacsym_engine::engine::fsck::{self, EmbeddingCheck, VectorFault};
use elacsym_engine::format::wal::{self, Body};
use elacsym_engine::lsm::Entry;
use elacsym_engine::store::Bucket;
use elacsym_engine::types::{DocId, NamespaceName};
use serde_json::{Value, json};

use super::mock::{Fault, Provider, vector_of};
use super::{
    MODEL, backfill, embedded_texts, idle_embeddings, numbers, rows, schema, start, upsert,
    with_backfills,
};
use crate::rig::{Rig, START, assert_includes};

const SECOND_MODEL: &str = "cohere/small";

fn name() -> NamespaceName {
    NamespaceName::parse("t").expect("a name")
}

async fn embed(rig: &Rig, namespace: &str, target: &str, model: &str) {
    let path = format!("/v1/namespaces/{namespace}/embeddings/{target}");
    rig.ok("PUT", &path, json!({"source": "text", "model": model}))
        .await;
    with_backfills(rig, idle_embeddings(rig, namespace)).await;
}

/// The id and `p` of each document of `t`.
async fn prices(rig: &Rig) -> Value {
    let documents = rig.documents("t").await;
    let documents = documents.as_array().expect("rows").iter();
    documents.map(|row| json!([row["id"], row["p"]])).collect()
}

/// Documents 1 to 4 and their branch `b`. Then 1 changes in the branch, 2 in the source, and the source deletes 3.
async fn diverged() -> (Rig, Provider) {
    let (rig, provider) = start().await;
    let row = |id| json!({"id": id, "text": format!("t{id}"), "p": 1});
    rig.write(json!({"upsert_rows": Value::from_iter((1..=4).map(row))}))
        .await;
    rig.write_to("b", json!({"branch_from_namespace": "t"}))
        .await;
    rig.write_to("b", json!({"patch_rows": [{"id": 1, "p": 2}]}))
        .await;
    rig.write(json!({"patch_rows": [{"id": 2, "p": 3}], "deletes": [3]}))
        .await;
    (rig, provider)
}

async fn merge(rig: &Rig, rule: &str) -> Value {
    rig.ok("POST", "merge", json!({"from": "b", "on_conflict": rule}))
        .await
}

#[tokio::test]
async fn merge_after_backfills_and_changes_of_model_keeps_the_edits_of_both_sides() {
    for rule in ["refuse", "ours", "theirs"] {
        for changes_model in [false, true] {
            let (rig, _provider) = diverged().await;
            for namespace in ["t", "b"] {
                if changes_model {
                    embed(&rig, namespace, "old", SECOND_MODEL).await;
                }
                embed(&rig, namespace, "embed_text", MODEL).await;
                if changes_model {
                    let path = |target| format!("/v1/namespaces/{namespace}/embeddings/{target}");
                    rig.ok("PATCH", &path("embed_text"), json!({"primary": true}))
                        .await;
                    rig.ok("DELETE", &path("old"), Value::Null).await;
                }
            }
            let expected = json!({"conflicts": 0, "rows_upserted": 1, "rows_deleted": 0});
            assert_includes(&merge(&rig, rule).await, expected);
            assert_eq!(prices(&rig).await, json!([[1, 2], [2, 3], [4, 1]]));
            assert_eq!(embedded_texts(&rig, "t").await, ["t1", "t2", "t4"]);
        }
    }
}

#[tokio::test]
async fn embedding_that_only_one_side_had_changes_no_document_of_a_merge() {
    for namespace in ["t", "b"] {
        let (rig, _provider) = diverged().await;
        embed(&rig, namespace, "embed_text", MODEL).await;
        rig.write_to(namespace, json!({"schema": schema(Value::Null)}))
            .await;
        assert_includes(&merge(&rig, "refuse").await, json!({"conflicts": 0}));
        assert_eq!(prices(&rig).await, json!([[1, 2], [2, 3], [4, 1]]));
        assert_eq!(embedded_texts(&rig, "t").await, ["t1", "t2", "t4"]);
    }
}

#[tokio::test]
async fn vector_of_an_ended_embedding_is_merged_after_its_text_was_dropped() {
    for dropping in [&["t"][..], &["b"], &["t", "b"]] {
        let (rig, _provider) = diverged().await;
        for namespace in ["t", "b"] {
            embed(&rig, namespace, "embed_text", MODEL).await;
        }
        let own = json!([{"id": 4, "embed_text": vector_of("own")}]);
        rig.write_to("b", json!({"patch_rows": own})).await;
        rig.write(json!({"patch_rows": [{"id": 4, "p": 7}]})).await;
        for namespace in ["t", "b"] {
            rig.write_to(namespace, json!({"schema": schema(Value::Null)}))
                .await;
        }
        for namespace in dropping {
            rig.write_to(namespace, json!({"schema": {"text": {"drop": true}}}))
                .await;
        }
        assert_includes(&merge(&rig, "theirs").await, json!({"conflict_ids": [4]}));
        assert_eq!(prices(&rig).await, json!([[1, 2], [2, 3], [4, 1]]));
        let documents = rig.documents("t").await;
        let vectors = [0, 1, 2].map(|row| numbers(&documents[row]["embed_text"]));
        assert_eq!(
            vectors,
            ["t1", "t2", "own"].map(|text| Some(vector_of(text))),
            "{dropping:?}"
        );
    }
}

#[tokio::test]
async fn branch_from_the_middle_of_a_backfill_overwrites_nothing_though_its_numbers_differ() {
    let (rig, provider) = start().await;
    rig.write(json!({"upsert_rows": rows(&["one", "two", "three"])}))
        .await;
    rig.ok("POST", "schema", schema(MODEL)).await;
    rig.write_to("b", json!({"branch_from_namespace": "t"}))
        .await;
    rig.ok(
        "PATCH",
        "/v1/namespaces/b/embeddings/embed_text",
        json!({"backfill": "paused"}),
    )
    .await;
    backfill(&rig).await;
    provider.fail(Fault::Results(|results| {
        for result in results {
            let first = result["embedding"][0].as_f64().expect("a number");
            result["embedding"][0] = json!(first + 0.05);
        }
    }));
    rig.ok(
        "PATCH",
        "/v1/namespaces/b/embeddings/embed_text",
        json!({"backfill": "running"}),
    )
    .await;
    with_backfills(&rig, idle_embeddings(&rig, "b")).await;
    assert_ne!(rig.documents("t").await, rig.documents("b").await);
    rig.write(json!({"patch_rows": [{"id": 1, "text": "new"}], "deletes": [2]}))
        .await;
    assert_includes(
        &merge(&rig, "theirs").await,
        json!({"conflicts": 0, "commits": 0}),
    );
    assert_eq!(embedded_texts(&rig, "t").await, ["new", "three"]);
}

#[tokio::test]
async fn vector_that_a_client_wrote_is_merged_and_conflicts_with_another() {
    let (rig, _provider) = start().await;
    rig.write(upsert(&["one", "two", "three"])).await;
    rig.write_to("b", json!({"branch_from_namespace": "t"}))
        .await;
    let own = |id, text| json!({"id": id, "embed_text": vector_of(text)});
    rig.write(json!({"patch_rows": [{"id": 1, "p": 1}, own(2, "ours"), own(3, "ours")]}))
        .await;
    rig.write_to(
        "b",
        json!({"patch_rows": [own(1, "theirs"), {"id": 2, "p": 2}, own(3, "theirs")]}),
    )
    .await;
    assert_includes(&merge(&rig, "theirs").await, json!({"conflict_ids": [3]}));
    assert_eq!(prices(&rig).await, json!([[1, 1], [2, 2], [3, null]]));
    let documents = rig.documents("t").await;
    let vectors = [0, 1, 2].map(|row| numbers(&documents[row]["embed_text"]));
    assert_eq!(
        vectors,
        ["theirs", "ours", "theirs"].map(|text| Some(vector_of(text)))
    );
}

/// The request that undoes the commits after `before`, up to `last` if it is given.
fn undo(before: &Value, last: Option<&Value>) -> Value {
    json!({"since": {"seq": before["seq"]}, "until": last.map(|last| json!({"seq": last["seq"]}))})
}

#[tokio::test]
async fn undo_takes_back_the_writes_that_backfills_have_touched() {
    for (selects_backfills, n_models) in [(false, 1), (false, 2), (true, 1), (true, 2)] {
        let (rig, _provider) = start().await;
        let before = rig
            .write(json!({"upsert_rows": rows(&["one", "two", "three", "four"])}))
            .await;
        rig.post("documents/2/soft-delete").await;
        let patches = json!([{"id": 1, "p": 5}, {"id": 3, "$expires_at": 1}]);
        let last = rig
            .write(json!({"patch_rows": patches, "upsert_rows": [{"id": 9, "text": "nine"}]}))
            .await;
        for (target, model) in [("embed_text", MODEL), ("v2", SECOND_MODEL)]
            .into_iter()
            .take(n_models)
        {
            embed(&rig, "t", target, model).await;
        }
        let report = rig
            .ok(
                "POST",
                "undo",
                undo(&before, (!selects_backfills).then_some(&last)),
            )
            .await;
        assert_includes(
            &report,
            json!({"rows_matched": 4, "rows_deleted": 1, "rows_with_later_writes": 0}),
        );
        assert_eq!(
            prices(&rig).await,
            json!([[1, null], [2, null], [3, null], [4, null]])
        );
        assert_eq!(
            embedded_texts(&rig, "t").await,
            ["one", "two", "three", "four"]
        );
        let history = rig.get("documents/4/history").await;
        assert_eq!(history["versions"][0].get("key"), None, "{history}");
    }
}

#[tokio::test]
async fn undo_recognizes_the_unsigned_backfill_of_an_earlier_release() {
    let (rig, _provider) = start().await;
    let before = rig.write(json!({"upsert_rows": rows(&["one"])})).await;
    let last = rig
        .write(json!({"upsert_rows": [{"id": 9, "text": "nine"}]}))
        .await;
    rig.ok("POST", "schema", schema(MODEL)).await;
    rig.write(json!({"patch_rows": [{"id": 9, "embed_text": vector_of("nine")}]}))
        .await;
    rig.ok("POST", "undo", undo(&before, Some(&last))).await;
    assert_eq!(rig.all_ids().await, [1]);
}

#[tokio::test]
async fn undo_of_a_price_needs_no_vector_that_the_backfill_has_yet_to_make() {
    let (rig, _provider) = start().await;
    let before = rig.write(json!({"upsert_rows": rows(&["one"])})).await;
    rig.ok("POST", "schema", schema(MODEL)).await;
    rig.write(json!({"patch_rows": [{"id": 1, "p": 5}]})).await;
    rig.ok("POST", "undo", undo(&before, None)).await;
    backfill(&rig).await;
    assert_eq!(prices(&rig).await, json!([[1, null]]));
    assert_eq!(embedded_texts(&rig, "t").await, ["one"]);
}

#[tokio::test]
async fn undo_is_not_refused_for_an_expired_text_from_before_the_embedding() {
    let (rig, _provider) = start().await;
    let expiring =
        json!([{"id": 1, "text": "old", "$expires_at": START + 10}, {"id": 2, "text": "two"}]);
    let before = rig.write(json!({"upsert_rows": expiring})).await;
    rig.write(json!({"deletes": [1], "patch_rows": [{"id": 2, "p": 5}]}))
        .await;
    embed(&rig, "t", "embed_text", MODEL).await;
    rig.refused("POST", "undo", undo(&before, None), 400, "document `1`")
        .await;
    rig.clock.advance_ms(20_000);
    rig.ok("POST", "undo", undo(&before, None)).await;
    assert_eq!(prices(&rig).await, json!([[2, null]]));
    assert_eq!(check(&rig, true, false).await, []);
}

#[tokio::test]
async fn undo_never_parts_a_text_from_one_of_its_two_vectors() {
    let (rig, _provider) = start().await;
    let before = rig.write(upsert(&["good"])).await;
    let last = rig.write(upsert(&["bad"])).await;
    embed(&rig, "t", "v2", SECOND_MODEL).await;
    rig.refused(
        "POST",
        "undo",
        undo(&before, Some(&last)),
        400,
        "`v2`: expected the vector of `text`",
    )
    .await;
    assert_eq!(embedded_texts(&rig, "t").await, ["bad"]);

    let before = rig.write(upsert(&["good"])).await;
    let last = rig.write(upsert(&["bad"])).await;
    rig.write(json!({"patch_rows": [{"id": 1, "v2": vector_of("own")}]}))
        .await;
    rig.ok("POST", "undo", undo(&before, Some(&last))).await;
    assert_eq!(embedded_texts(&rig, "t").await, ["bad"]);
}

#[tokio::test]
async fn backfill_starts_again_after_a_restore_during_its_last_call() {
    for kind in ["snapshots", "backups"] {
        let (rig, provider) = start().await;
        let texts = Vec::from_iter((1..=40).map(|id| format!("text {id}")));
        rig.write(json!({"upsert_rows": rows(&Vec::from_iter(texts.iter().map(String::as_str)))}))
            .await;
        rig.ok("POST", "schema", schema(MODEL)).await;
        rig.ok("POST", kind, json!({"name": "s"})).await;
        let (first_call, _) = provider.hold();
        let (last_call, release) = provider.hold();
        let restore = async {
            first_call.await.expect("a call");
            last_call.await.expect("a second call");
            rig.post(&format!("{kind}/s/restore")).await;
            drop(release);
        };
        let (embeddings, ()) = tokio::join!(backfill(&rig), restore);
        assert_includes(&embeddings, json!([{"backfill": "complete"}]));
        assert_eq!(embedded_texts(&rig, "t").await, texts);
    }
}

async fn check(rig: &Rig, compares_vectors: bool, repairs: bool) -> Vec<(VectorFault, Vec<DocId>)> {
    let options = EmbeddingCheck {
        compares_vectors,
        repairs,
    };
    let findings = fsck::check_embeddings(&rig.engine, &name(), options).await;
    let findings = findings.expect("a check").into_iter();
    findings
        .map(|finding| (finding.fault, finding.ids))
        .collect()
}

#[tokio::test]
async fn fsck_finds_and_replaces_the_vector_of_another_text() {
    let (mut rig, _provider) = start().await;
    let before = rig.write(upsert(&["one", "two", " "])).await;
    rig.write(json!({"patch_rows": [{"id": 2, "embed_text": vector_of("another")}]}))
        .await;
    assert_eq!(check(&rig, false, false).await, []);
    rig.post("flush").await;
    let expected = [(VectorFault::Different, vec![DocId::Uint(2)])];
    for repairs in [false, true] {
        assert_eq!(check(&rig, true, repairs).await, expected);
    }
    rig.restart().await;
    assert_eq!(check(&rig, true, false).await, []);
    assert_eq!(embedded_texts(&rig, "t").await, ["one", "two", " "]);
    rig.ok("POST", "undo", undo(&before, None)).await;
    assert_eq!(embedded_texts(&rig, "t").await, ["one", "two", " "]);
}

/// Rewrites the last slot, which has added an embedding, as if its backfill were complete. Earlier releases could leave that state.
async fn forge_complete_backfill(rig: &Rig) {
    let key = rig.keys("/wal/").await.pop().expect("a slot");
    let object = rig.store.get(&key).await.expect("a read").found();
    let mut slot = wal::decode(&key, &object.expect("listed").bytes).expect("a slot");
    let Entry::Write(write) = &mut slot.entry else {
        panic!("{:?}", slot.entry);
    };
    let schema = Arc::make_mut(write.schema.as_mut().expect("a schema"));
    for embedding in schema
        .attributes
        .values_mut()
        .flat_map(|attribute| &mut attribute.embedding)
    {
        embedding.backfill = None;
    }
    let mut body = Body::encode(&slot.entry, &slot.effects).expect("an entry");
    slot.header.body_bytes = body.len() as _;
    let bytes = body.seal(&body.hashed(slot.header));
    rig.store.delete(&key).await.expect("a delete");
    rig.store.create(&key, bytes).await.expect("a write");
}

#[tokio::test]
async fn texts_that_a_complete_backfill_lacks_are_found_by_fsck_and_embedded_after_a_resume() {
    for is_repaired_by_fsck in [false, true] {
        let (mut rig, _provider) = start().await;
        rig.write(json!({"upsert_rows": rows(&["one", " ", "three"])}))
            .await;
        rig.ok("POST", "schema", schema(MODEL)).await;
        assert_eq!(check(&rig, false, false).await, []);
        rig.engine.finish().await;
        forge_complete_backfill(&rig).await;
        rig = rig.another();
        let missing = (VectorFault::Missing, vec![DocId::Uint(1), DocId::Uint(3)]);
        assert_eq!(check(&rig, false, is_repaired_by_fsck).await, [missing]);
        if !is_repaired_by_fsck {
            rig.ok(
                "PATCH",
                "embeddings/embed_text",
                json!({"backfill": "running"}),
            )
            .await;
        }
        backfill(&rig).await;
        assert_eq!(embedded_texts(&rig, "t").await, ["one", " ", "three"]);
        assert_eq!(check(&rig, true, false).await, []);
    }
}

#[tokio::test]
async fn document_purged_before_a_backfill_refuses_no_undo_however_often_that_is_repeated() {
    let (rig, _provider) = start().await;
    let row = |id| json!({"id": id, "text": format!("t{id}"), "p": 1});
    let patch = |id| json!({"id": id, "p": 2});
    let since = rig.write(json!({"upsert_rows": [row(1), row(2)]})).await;
    let until = rig.write(json!({"patch_rows": [patch(1), patch(2)]})).await;
    rig.post("documents/1/soft-delete").await;
    rig.clock.advance_ms(1_000);
    assert_includes(
        &rig.post("compact?purge_soft_deleted=true").await,
        json!({"purged_count": 1}),
    );
    embed(&rig, "t", "embed_text", MODEL).await;
    let undo = json!({"since": {"seq": since["seq"]}, "until": {"seq": until["seq"]}});
    for _ in 0..3 {
        rig.ok("POST", "undo", undo.clone()).await;
        assert_eq!(prices(&rig).await, json!([[2, 1]]));
    }
}
