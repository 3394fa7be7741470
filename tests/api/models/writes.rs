//! Writes under an embedding: which texts reach the model, and that no order of events parts a text from its vector.

use elacsym_engine::runtime::SeededEntropy;
use elacsym_engine::types::Entropy;
use serde_json::{Value, json};

use super::mock::{DIMS, Fault, vector_of};
use super::{MODEL, NO_TEXTS, embedded_texts, nearest, numbers, rows, schema, start, upsert};
use crate::rig::{QUERY, Rig, WRITE, assert_includes};
use crate::{request, send};

#[tokio::test]
async fn only_new_and_changed_texts_are_embedded_wherever_the_rows_are() {
    let (mut rig, provider) = start().await;
    let written = rig.write(upsert(&["red boat", "blue sky", "", " "])).await;
    assert_includes(
        &written["performance"],
        json!({"embedding_tokens": 4, "embedding_ms": 1}),
    );
    assert_eq!(provider.take_texts(), ["blue sky", "red boat"]);
    rig.in_every_place(async |rig| {
        let same = json!({"upsert_rows": rows(&["red boat"]), "patch_rows": [{"id": 2, "text": "blue sky", "n": 1}, {"id": 3, "n": 2}]});
        assert_eq!(rig.write(same).await["performance"].get("embedding_tokens"), None);
        assert_eq!(embedded_texts(rig, "t").await, ["red boat", "blue sky", "", " "]);
        assert_eq!(provider.take_texts(), NO_TEXTS);
    })
    .await;
    // The texts change places, so a vector that stayed with its id would be wrong.
    rig.write(json!({"upsert_rows": rows(&["blue sky"]), "patch_columns": {"id": [2, 3], "text": [null, "red boat"]}})).await;
    assert_eq!(
        embedded_texts(&rig, "t").await,
        ["blue sky", "", "red boat", " "]
    );
    assert_eq!(provider.take_texts(), ["blue sky", "red boat"]);
    rig.write(
        json!({"patch_by_filter": {"filters": ["id", "Gte", 3], "patch": {"text": "all alike"}}}),
    )
    .await;
    rig.write(json!({"patch_by_filter": {"filters": ["id", "Eq", 1], "patch": {"text": ""}}}))
        .await;
    assert_eq!(
        embedded_texts(&rig, "t").await,
        ["", "", "all alike", "all alike"]
    );
    assert_eq!(provider.take_texts(), ["all alike"]);
}

#[tokio::test]
async fn vector_that_a_row_brings_is_kept_and_never_given_to_another() {
    let (rig, provider) = start().await;
    let own = vec![0.5; DIMS];
    let mixed = json!([{"id": 1, "text": "same", "embed_text": own}, {"id": 2, "text": "same"}, {"id": 3, "embed_text": own}]);
    rig.write(json!({"schema": schema(MODEL), "upsert_rows": mixed}))
        .await;
    rig.write(json!({"upsert_rows": [{"id": 1, "text": "same"}, {"id": 4, "text": "same"}]}))
        .await;
    let documents = rig.documents("t").await;
    let vectors = [0, 1, 2, 3].map(|row| numbers(&documents[row]["embed_text"]).expect("a vector"));
    assert_eq!(
        vectors,
        [own.clone(), vector_of("same"), own, vector_of("same")]
    );
    assert_eq!(provider.take_texts(), ["same", "same"]);

    // A null asks for the model's vector, and cannot remove it alone.
    rig.write(
        json!({"patch_rows": [{"id": 1, "text": "same", "embed_text": null}], "deletes": [3]}),
    )
    .await;
    let removal = json!({"patch_rows": [{"id": 1, "embed_text": null}]});
    rig.refused("POST", WRITE, removal, 400, "set `text` to null")
        .await;
    rig.refused(
        "PATCH",
        "documents/1",
        json!({"embed_text": null}),
        400,
        "set `text` to null",
    )
    .await;
    assert_eq!(embedded_texts(&rig, "t").await, ["same"; 3]);
}

#[tokio::test]
async fn row_that_is_read_edited_and_written_back_gets_the_vector_of_its_new_text() {
    let (mut rig, provider) = start().await;
    rig.write(upsert(&["a", "b", "c", "d", "same"])).await;
    provider.take_texts();
    rig.in_every_place(async |rig| {
        let mut rows = rig.documents("t").await;
        let texts = [0, 1].map(|row| format!("{}!", rows[row]["text"].as_str().expect("a text")));
        rows[0]["text"] = json!(texts[0]);
        rows[1]["text"] = json!(texts[1]);
        rig.write(json!({"upsert_rows": [rows[0], rows[4]], "patch_rows": [rows[1]]}))
            .await;
        assert_eq!(embedded_texts(rig, "t").await[..2], texts);
        assert_eq!(provider.take_texts(), texts);
    })
    .await;

    // A vector also goes with its text.
    let mut rows = rig.documents("t").await;
    rows[2]["text"] = json!(" ");
    rows[3]["text"] = Value::Null;
    let without_text = json!({"id": 5, "embed_text": rows[4]["embed_text"]});
    rig.write(json!({"upsert_rows": [rows[2], without_text], "patch_rows": [rows[3]]}))
        .await;
    assert_eq!(embedded_texts(&rig, "t").await[2..], [" ", "", ""]);
    assert_eq!(provider.take_texts(), NO_TEXTS);
}

#[tokio::test]
async fn stored_vector_is_recognized_after_rounding_and_inside_an_object() {
    let (rig, provider) = start().await;
    let embed = json!({"model": MODEL, "attribute": "post.v"});
    let schema = json!({"post.body": {"type": "string", "embed": embed}, "post.v": {"type": "[8]f16", "ann": true}});
    let row = |id: u64, body: &str, number: f64| json!({"id": id, "post": {"body": body, "v": vec![number; DIMS]}});
    rig.write(json!({"schema": schema, "upsert_rows": [row(1, "old", 0.1), row(2, "old", 0.1)]}))
        .await;
    rig.write(json!({"upsert_rows": [row(1, "edited", 0.1), row(2, "own", 0.125)]}))
        .await;
    assert_eq!(provider.take_texts(), ["edited"]);
    let documents = rig.documents("t").await;
    assert_includes(
        &documents,
        json!([{"post": {"v": vector_of("edited")}}, {"post": {"v": vec![0.125; DIMS]}}]),
    );
}

#[tokio::test]
async fn single_documents_and_batches_of_operations_are_embedded() {
    let (rig, provider) = start().await;
    rig.write(upsert(&["one"])).await;
    rig.ok("PUT", "documents/2", json!({"text": "two"})).await;
    rig.ok("PATCH", "documents/1", json!({"text": "first"}))
        .await;
    let operations = json!([
        {"op": "upsert", "id": 3, "metadata": {"text": "draft"}},
        {"op": "upsert", "id": 4, "metadata": {"text": 4}},
        {"op": "update_metadata", "id": 3, "metadata": {"text": "three"}},
        {"op": "upsert", "id": 5, "metadata": {"text": "gone"}},
        {"op": "update_metadata", "id": 5, "metadata": {"text": null}},
        {"op": "soft_delete", "id": 2},
    ]);
    rig.ok("POST", "batch", json!({"operations": operations}))
        .await;
    provider.set_down(true);
    rig.post("documents/2/restore").await;
    assert_eq!(
        embedded_texts(&rig, "t").await,
        ["first", "two", "three", ""]
    );
}

#[tokio::test]
async fn text_inside_an_object_is_embedded_and_removed_with_it() {
    let (rig, _provider) = start().await;
    let schema =
        json!({"post.body": {"type": "string", "embed": {"model": MODEL, "attribute": "v"}}});
    let rows = json!([{"id": 1, "post": {"body": "nested"}}, {"id": 2, "post.body": "flat"}, {"id": 3, "post": {"body": "x"}}]);
    rig.write(json!({"schema": schema, "upsert_rows": rows}))
        .await;
    rig.write(json!({"patch_rows": [{"id": 1, "post": {"likes": 1}}, {"id": 2, "post": {"body": "new"}}, {"id": 3, "post": null}]})).await;
    let documents = rig.documents("t").await;
    let vectors = [0, 1, 2].map(|row| numbers(&documents[row]["v"]));
    assert_eq!(
        vectors,
        [Some(vector_of("nested")), Some(vector_of("new")), None]
    );
    rig.refused(
        "POST",
        "schema",
        json!({"post": {"drop": true}}),
        400,
        "while it is embedded",
    )
    .await;
}

#[tokio::test]
async fn refused_and_repeated_writes_call_no_model() {
    let (rig, provider) = start().await;
    let keyed = async || {
        let mut sent = request("POST", WRITE, upsert(&["once"]).to_string());
        sent.headers_mut()
            .insert("idempotency-key", "k".parse().expect("a header"));
        send(&rig.app, sent).await.2["seq"].as_u64().expect("a seq")
    };
    let seq = keyed().await;
    rig.write(json!({"upsert_rows": [{"id": 1, "text": "later", "n": 1}]}))
        .await;
    provider.take_texts();
    assert_eq!(keyed().await, seq);
    let invalid = json!({"upsert_rows": [{"id": 2, "text": "valid"}, {"id": 3, "n": "x"}]});
    rig.refused("POST", WRITE, invalid, 400, "attribute `n`")
        .await;
    rig.refused(
        "POST",
        WRITE,
        json!({"upsert_rows": rows(&["a"; 8_193])}),
        413,
        "at most 8192, found 8193",
    )
    .await;
    let patch = json!({"schema": schema(MODEL), "patch_rows": rows(&["a"])});
    rig.refused("POST", "/v2/namespaces/missing", patch, 404, "missing")
        .await;
    rig.ok("PATCH", "metadata", json!({"read_only": true}))
        .await;
    assert_eq!(
        rig.call("POST", WRITE, upsert(&["a"])).await.1["type"],
        "namespace_read_only"
    );
    assert_eq!(provider.take_texts(), NO_TEXTS);
}

#[tokio::test]
async fn outage_stops_only_the_requests_that_need_the_model() {
    let (mut rig, provider) = start().await;
    rig.write(upsert(&["red boat", "blue sky", "old"])).await;
    provider.set_down(true);
    rig.in_every_place(async |rig| {
        rig.refused("POST", WRITE, upsert(&["new"]), 503, MODEL).await;
        rig.refused("POST", QUERY, nearest("boat"), 503, MODEL).await;
        let own = json!({"id": 4, "text": "own", "embed_text": vector_of("own")});
        let write = json!({"schema": schema(MODEL), "upsert_rows": [own], "patch_rows": [{"id": 1, "n": 1}], "deletes": [3]});
        rig.write(write).await;
        assert_eq!(rig.ids(json!({"rank_by": ["text", "BM25", "sky"], "limit": 5})).await, [2]);
        assert_eq!(rig.ids(json!({"rank_by": ["embed_text", "ANN", vector_of("red boat")], "limit": 1})).await, [1]);
        assert_eq!(embedded_texts(rig, "t").await, ["red boat", "blue sky", "own"]);
    })
    .await;
}

#[tokio::test]
async fn slow_model_holds_neither_the_log_nor_a_query_permit() {
    let provider = super::Provider::start().await;
    let rig = Rig::with(|options| {
        (options.models, options.max_concurrent_queries) = (provider.models(), 1)
    });
    rig.write(upsert(&["first"])).await;
    let ((first_arrival, release_first), (second_arrival, release_second)) =
        (provider.hold(), provider.hold());
    let meanwhile = async {
        first_arrival
            .await
            .and(second_arrival.await)
            .expect("two calls");
        rig.write(json!({"upsert_rows": [{"id": 2, "text": "quick"}]}))
            .await;
        assert_eq!(embedded_texts(&rig, "t").await, ["first", "quick"]);
        drop((release_first, release_second));
    };
    let (_, found, ()) = tokio::join!(
        rig.write(upsert(&["slow"])),
        rig.ids(nearest("quick")),
        meanwhile
    );
    assert_eq!(found, [2]);
    assert_eq!(embedded_texts(&rig, "t").await, ["slow", "quick"]);
}

#[tokio::test]
async fn server_that_has_not_seen_the_embedding_still_applies_it() {
    for (method, path, body) in [
        (
            "POST",
            WRITE,
            json!({"upsert_rows": [{"id": 2, "text": "late"}]}),
        ),
        ("PUT", "documents/2", json!({"text": "late"})),
    ] {
        let (mut first, _provider) = start().await;
        let second = first.another();
        second.write(json!({"upsert_rows": [{"id": 1}]})).await;
        first.ok("POST", "schema", schema(MODEL)).await;
        second.ok(method, path, body).await;
        assert_eq!(embedded_texts(&first, "t").await, ["", "late"]);
    }
}

#[tokio::test]
async fn write_is_embedded_again_if_the_model_changes_during_its_call() {
    let provider = super::Provider::start().await;
    let mut models = provider.models();
    models[1].document_prefix = Some("other: ".to_owned());
    let mut rig = Rig::with(|options| options.models = models);
    let other = rig.another();
    let fill_vector = |model: &str| schema(json!({"model": model, "attribute": "vector"}));
    rig.write(json!({"upsert_rows": [{"id": 1, "vector": vec![1; DIMS]}], "distance_metric": "cosine_distance"})).await;
    rig.ok("POST", "schema", fill_vector(MODEL)).await;
    let (arrival, release) = provider.hold();
    let change_model = async {
        arrival.await.expect("a call");
        other.ok("POST", "schema", schema(Value::Null)).await;
        other
            .ok("POST", "schema", fill_vector("cohere/small"))
            .await;
        drop(release);
    };
    tokio::join!(
        rig.write(json!({"upsert_rows": rows(&["raced"])})),
        change_model
    );
    assert_eq!(
        numbers(&rig.documents("t").await[0]["vector"]),
        Some(vector_of("other: raced"))
    );
}

#[tokio::test]
async fn vector_of_an_unchanged_text_is_written_even_if_the_document_changes_meanwhile() {
    let (rig, provider) = start().await;
    rig.write(upsert(&["same", "old"])).await;
    let (arrival, release) = provider.hold();
    let overwrite = async {
        arrival.await.expect("a call");
        rig.write(upsert(&["between"])).await;
        drop(release);
    };
    tokio::join!(
        rig.write(json!({"patch_rows": rows(&["same", "new"])})),
        overwrite
    );
    assert_eq!(embedded_texts(&rig, "t").await, ["same", "new"]);
}

#[tokio::test]
async fn random_writes_of_two_servers_beside_faults_and_maintenance_keep_every_vector_with_its_text()
 {
    let (mut first, provider) = start().await;
    let second = first.another();
    first.write(upsert(&["text 0"])).await;
    let (provider, entropy) = (&provider, &SeededEntropy::new(7));
    let client = async |rig: &Rig| {
        let (below, mut n_written) = (|n: u128| (entropy.next_u128() % n) as u64, 0);
        for _ in 0..80 {
            let (id, n) = (below(6), below(100));
            let text = if n < 15 {
                Value::Null
            } else {
                format!("text {}", n % 4).into()
            };
            let (method, path, body) = match below(12) {
                0 | 1 => (
                    "POST",
                    WRITE.to_owned(),
                    json!({"upsert_rows": [{"id": id, "text": text}]}),
                ),
                2 | 3 => (
                    "POST",
                    WRITE.to_owned(),
                    json!({"patch_rows": [{"id": id, "text": text}, {"id": id + 1, "n": n}]}),
                ),
                4 => (
                    "POST",
                    WRITE.to_owned(),
                    json!({"patch_by_filter": {"filters": ["id", "Lt", id], "patch": {"text": text}}}),
                ),
                5 => ("POST", WRITE.to_owned(), json!({"deletes": [id]})),
                6 => ("PATCH", format!("documents/{id}"), json!({"text": text})),
                7 => (
                    "PUT",
                    format!("documents/{id}"),
                    json!({"text": text, "n": n}),
                ),
                8 => (
                    "POST",
                    ["flush", "compact"][n as usize % 2].to_owned(),
                    Value::Null,
                ),
                9 => (
                    "POST",
                    "undo".to_owned(),
                    json!({"since": {"seq": n}, "until": {"seq": n + 3}}),
                ),
                _ => {
                    provider.fail(Fault::Results(|results| drop(results.pop())));
                    continue;
                }
            };
            let (status, answer) = rig.call(method, &path, body).await;
            assert_ne!(status, 500, "{answer}");
            n_written += usize::from(status == 200);
            embedded_texts(rig, "t").await;
        }
        assert!(n_written > 25, "{n_written}");
    };
    tokio::join!(
        client(&first),
        client(&first),
        client(&second),
        client(&second)
    );
}
