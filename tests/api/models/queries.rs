//! `Embed` in queries, and `rerank_by` with a model.

use serde_json::{Value, json};

use super::mock::{Fault, vector_of};
use super::{MODEL, NO_TEXTS, nearest, start, start_with, upsert};
use crate::rig::{QUERY, assert_includes, ids};

const TEXTS: [&str; 5] = ["grey sky", "red boat at sea", "", "red sky", "a boat"];

fn by_model(query: &str) -> Value {
    json!({"model": "ranker", "attribute": "text", "query": query})
}

fn listing(limit: u64) -> Value {
    json!({"rank_by": ["id", "asc"], "limit": limit, "include_attributes": ["text"]})
}

/// An object with further fields.
fn with(mut body: Value, fields: Value) -> Value {
    body.as_object_mut()
        .expect("an object")
        .extend(fields.as_object().cloned().expect("an object"));
    body
}

#[tokio::test]
async fn text_in_place_of_a_vector_gives_the_results_of_its_embedding() {
    let (mut rig, provider) = start().await;
    rig.write(upsert(&TEXTS)).await;
    provider.take_texts();
    rig.in_every_place(async |rig| {
        let query = |attribute: &str, operator: &str, vector: &Value| {
            json!({
                "rank_by": [attribute, operator, vector], "filters": ["id", "Gt", 1], "limit": 5,
                "compute_attributes": {"again": [attribute, "VectorDist", vector]},
            })
        };
        let expected = rig
            .query(query("embed_text", "kNN", &json!(vector_of("red sky"))))
            .await;
        assert_eq!((ids(&expected)[0], ids(&expected).len()), (4, 3));
        assert_eq!(expected["performance"].get("embedding_tokens"), None);
        for (attribute, operator, vector) in [
            ("text", "ANN", json!(["Embed", "red sky"])),
            ("text", "kNN", json!(["Embed", "red sky", {}])),
            ("embed_text", "ANN", json!(["Embed", "red sky"])),
            (
                "text",
                "ANN",
                json!(["Embed", "red sky", {"model": "cohere/small"}]),
            ),
        ] {
            let found = rig.query(query(attribute, operator, &vector)).await;
            assert_eq!(found["rows"], expected["rows"], "{vector}");
            assert_eq!(found["performance"]["embedding_tokens"], 2);
            let requests = provider.take_requests();
            assert_eq!(
                (requests.len(), requests[0].get("texts").is_some()),
                (1, vector[2]["model"].is_string())
            );
        }
        let words = json!({"rank_by": ["text", "BM25", "boat"], "limit": 1});
        let hybrid = rig
            .query(
                json!({"queries": [nearest("grey sky"), words], "rerank_by": ["RRF"], "limit": 5}),
            )
            .await;
        assert_eq!(ids(&hybrid["results"][0]), [1, 5]);
        provider.take_texts();
    })
    .await;
}

#[tokio::test]
async fn plain_vector_attribute_is_searched_with_a_named_model() {
    let (rig, _provider) = start().await;
    let rows =
        json!([{"id": 1, "vector": vector_of("a")[..4]}, {"id": 2, "vector": vector_of("b")[..4]}]);
    rig.write(json!({"upsert_rows": rows, "distance_metric": "cosine_distance"}))
        .await;
    let rank_by = json!(["vector", "ANN", ["Embed", "b", {"model": MODEL}]]);
    assert_eq!(rig.ids(json!({"rank_by": rank_by, "limit": 1})).await, [2]);
    assert_eq!(
        rig.ok("POST", "_debug/recall", json!({"rank_by": rank_by}))
            .await["avg_recall"],
        1.0
    );
    let unnamed = json!({"rank_by": ["vector", "ANN", ["Embed", "b"]], "limit": 1});
    rig.refused("POST", QUERY, unnamed, 400, "the schema has no model")
        .await;
    rig.write_to(
        "short",
        json!({"upsert_rows": [{"id": 1, "vector": [1, 2]}], "distance_metric": "cosine_distance"}),
    )
    .await;
    let query = json!({"rank_by": rank_by, "limit": 1});
    rig.refused(
        "POST",
        "/v2/namespaces/short/query",
        query,
        400,
        "expected 4 to 8 dimensions, found 2",
    )
    .await;
}

#[tokio::test]
async fn invalid_queries_plans_and_estimates_call_no_model() {
    let (rig, provider) = start().await;
    rig.write(upsert(&TEXTS)).await;
    provider.take_texts();
    let ranked =
        |attribute: &str, vector: Value| json!({"rank_by": [attribute, "ANN", vector], "limit": 1});
    let reranked = |body: Value| with(body, json!({"rerank_by": by_model("red")}));
    let computing = |score: &str| {
        with(
            listing(1),
            json!({"compute_attributes": {"s": ["text", "BM25", score]}}),
        )
    };
    let distances: Value = (0..17)
        .map(|n| {
            (
                format!("d{n}"),
                json!(["text", "VectorDist", ["Embed", n.to_string()]]),
            )
        })
        .collect();
    for (body, status, part) in [
        (ranked("text", json!(["Embed"])), 422, "unknown form"),
        (ranked("text", json!(["Embed", 1])), 422, "unknown form"),
        (
            ranked("text", json!(["Embed", " "])),
            400,
            "only white space",
        ),
        (
            ranked("text", json!(["Embed", "a", {"other": 1}])),
            400,
            "unknown field `other`",
        ),
        (
            ranked("text", json!(["Embed", "a", {"model": "ranker"}])),
            400,
            "unknown embedding model",
        ),
        (
            ranked("missing", json!(["Embed", "a"])),
            400,
            "`missing` not found",
        ),
        (
            with(
                listing(1),
                json!({"compute_attributes": {"v": ["Embed", "a"]}}),
            ),
            400,
            "outside `VectorDist`",
        ),
        (
            with(listing(1), json!({"compute_attributes": distances})),
            400,
            "at most 16 different texts",
        ),
        (
            with(listing(1), json!({"rerank_by": {"model": "ranker"}})),
            422,
            "missing field `attribute`",
        ),
        (
            with(listing(1), json!({"rerank_by": by_model(" ")})),
            400,
            "only white space",
        ),
        (
            with(
                listing(1),
                json!({"rerank_by": with(by_model("a"), json!({"model": MODEL}))}),
            ),
            400,
            "expected `ranker`",
        ),
        (
            with(
                listing(1),
                json!({"rerank_by": with(by_model("a"), json!({"attribute": "embed_text"}))}),
            ),
            400,
            "expected string",
        ),
        (
            with(
                listing(1),
                json!({"rerank_by": with(by_model("a"), json!({"attribute": "other"}))}),
            ),
            400,
            "`other` not found",
        ),
        (
            reranked(nearest("a")),
            400,
            "`include_attributes` of every query",
        ),
        (
            reranked(json!({"queries": [listing(1), nearest("a")]})),
            400,
            "`include_attributes` of every query",
        ),
        (
            reranked(json!({"aggregate_by": {"n": ["Count"]}})),
            400,
            "returns no rows",
        ),
        (
            reranked(with(listing(1), json!({"cursor": true}))),
            400,
            "`cursor`",
        ),
        (
            reranked(json!({"queries": [listing(1)], "offset": 1})),
            400,
            "needs `limit`",
        ),
        (
            reranked(json!({"queries": [listing(10_000), listing(1)]})),
            400,
            "at most 10000 rows",
        ),
        (
            reranked(json!({"queries": [computing("a"), computing("b")]})),
            400,
            "one definition of `s`",
        ),
        (
            json!({"queries": [reranked(listing(1))]}),
            400,
            "belongs next to `queries`",
        ),
    ] {
        rig.refused("POST", QUERY, body, status, part).await;
    }
    rig.refused(
        "POST",
        "/v2/namespaces/missing/query",
        nearest("a"),
        404,
        "missing",
    )
    .await;
    let plan = rig
        .ok("POST", "/v2/namespaces/t/explain_query", nearest("a"))
        .await;
    assert!(
        plan["plan_text"]
            .as_str()
            .is_some_and(|plan| plan.contains("embed_text")),
        "{plan}"
    );
    let by_vector = ranked("embed_text", json!(vector_of("a")));
    assert_eq!(
        rig.ok("POST", "query/estimate", nearest("a")).await,
        rig.ok("POST", "query/estimate", by_vector).await
    );
    assert_eq!(provider.take_texts(), NO_TEXTS);
}

#[tokio::test]
async fn model_orders_all_rows_of_a_query_and_scores_missing_texts_0() {
    let (rig, provider) = start_with(|model| model.max_batch_texts = 3).await;
    rig.write(upsert(&TEXTS)).await;
    provider.take_texts();
    let found = rig
        .query(with(
            listing(5),
            json!({"rerank_by": by_model("red boat at night")}),
        ))
        .await;
    let scores = [(2, 0.75), (4, 0.25), (5, 0.25), (1, 0.0), (3, 0.0)];
    assert_includes(
        &found["rows"],
        scores
            .iter()
            .map(|(id, score)| json!({"id": id, "$dist": score}))
            .collect(),
    );
    assert_eq!(
        provider.take_texts(),
        ["a boat", "grey sky", "red boat at sea", "red sky"]
    );
    // The same candidates come from the result cache, and are scored anew.
    assert_eq!(
        rig.ids(with(listing(5), json!({"rerank_by": by_model("grey")})))
            .await[0],
        1
    );
    provider.take_texts();
    let nothing = with(
        listing(5),
        json!({"filters": ["id", "Gt", 9], "rerank_by": by_model("grey")}),
    );
    assert_eq!(
        (rig.ids(nothing).await, provider.take_requests()),
        (Vec::new(), Vec::new())
    );
}

#[tokio::test]
async fn union_of_several_queries_is_scored_once_and_then_cut() {
    let (rig, provider) = start().await;
    rig.write(upsert(&TEXTS)).await;
    provider.take_texts();
    let words = json!({
        "rank_by": ["text", "BM25", "boat"], "limit": 5, "include_attributes": true,
        "compute_attributes": {"words": ["text", "BM25", "boat"]},
    });
    let queries = json!([
        listing(2),
        words,
        with(
            nearest("red sky"),
            json!({"exclude_attributes": ["embed_text"]})
        )
    ]);
    let body = json!({"queries": queries, "rerank_by": by_model("red sky at sea")});
    let found = rig.query(body.clone()).await;
    assert_eq!(found["results"].as_array().map(Vec::len), Some(1));
    assert_eq!(ids(&found["results"][0]), [2, 4, 1, 5]);
    assert!(
        found["results"][0]["rows"][0]["words"].as_f64() > Some(0.0),
        "{found}"
    );
    assert_eq!(
        provider.take_texts(),
        [
            "a boat",
            "grey sky",
            "red boat at sea",
            "red sky",
            "red sky"
        ]
    );
    let page = rig
        .query(with(body, json!({"limit": {"total": 2}, "offset": 1})))
        .await;
    assert_eq!(ids(&page["results"][0]), [4, 1]);
}

#[tokio::test]
async fn invalid_scores_fail_the_query() {
    let (rig, provider) = start().await;
    rig.write(upsert(&TEXTS)).await;
    for (fault, status, part) in [
        (
            Fault::Results(|results| drop(results.pop())),
            503,
            "expected 4 results, found 3",
        ),
        (
            Fault::Results(|results| results[0]["index"] = 4.into()),
            503,
            "each index below 4 once",
        ),
        (Fault::Number("NaN"), 503, "finite"),
        (Fault::Number("1e999"), 503, "finite"),
        (
            Fault::Status(429, Some(("retry-after", "2")), Value::Null),
            429,
            "rate limit",
        ),
    ] {
        provider.fail(fault);
        rig.refused(
            "POST",
            QUERY,
            with(listing(5), json!({"rerank_by": by_model("red")})),
            status,
            part,
        )
        .await;
    }
}
