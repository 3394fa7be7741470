//! Queries over several namespaces.

use serde_json::{Value, json};

use super::model::{NAMES, Row};
use super::{one_per_doc, with};
use crate::rig::{QUERY, Rig, assert_includes, ids};
use crate::text::Rng;

#[tokio::test]
async fn three_namespaces_answer_every_kind_of_query_as_one_with_all_their_rows() {
    let (rig, mut rng) = (Rig::new(), Rng(5));
    let rows: Vec<Row> = (0..300).map(|id| Row::random(&mut rng, id)).collect();
    for name in NAMES.into_iter().chain(["all"]) {
        let own_rows = rows
            .iter()
            .filter(|row| name == "all" || row.namespace() == name);
        let mut own_rows: Vec<Value> = own_rows.map(Row::to_json).collect();
        // A word that only one namespace has must not be corrected in the others.
        for row in own_rows.iter_mut().filter(|row| row["id"] == 2) {
            row["text"] = "stove".into();
        }
        let schema = json!({"text": {"type": "string", "full_text_search": {"stemming": true}}});
        rig.write_to(name, json!({"upsert_rows": own_rows, "schema": schema, "distance_metric": "cosine_distance"})).await;
    }
    rig.post("flush").await;
    let page = json!({"limit": 20, "include_attributes": ["text", "doc"]});
    let by_vector = json!({"rank_by": ["vector", "ANN", rows[7].to_json()["vector"]]});
    let by_words = json!({"rank_by": ["text", "BM25", "storm wind"], "compute_attributes": {"h": ["Highlight", "text"], "s": ["text", "BM25", "sea"]}});
    let ranked = [
        by_vector.clone(),
        by_words.clone(),
        json!({"rank_by": ["vector", "ANN", ["Rows", [0, 3]]]}),
        json!({"rank_by": ["text", "BM25", "sto", {"last_as_prefix": true}]}),
        json!({"rank_by": ["at", "desc"], "offset": 3, "filters": ["team", "Eq", 1]}),
        json!({"filters": ["doc", "Eq", null]}),
        json!({"search": "storms \"salt river\" -light", "facets": ["team", "doc"]}),
        json!({"search": "stove"}),
        json!({"search": {"query": "fiekd st", "last_as_prefix": true}}),
    ];
    let others = [
        json!({"aggregate_by": {"n": ["Count"], "sum": ["Sum", "at"], "max": ["Max", "at"]}}),
        json!({"aggregate_by": {"n": ["Count"]}, "group_by": ["team"], "limit": 10}),
        json!({"queries": [with(&by_vector, page.clone()), with(&by_words, page.clone())], "rerank_by": ["RRF"]}),
        json!({"queries": [with(&by_vector, page.clone()), with(&by_words, page.clone())], "fusion": {"alpha": 0.4}, "diversity": 0.5, "limit": 8}),
    ];
    for query in ranked
        .iter()
        .map(|query| with(query, page.clone()))
        .chain(others)
    {
        let mut expected = rig
            .ok("POST", "/v2/namespaces/all/query", query.clone())
            .await;
        let mut found = rig
            .query(with(
                &query,
                json!({"namespaces": ["third", "t", "second", "third"]}),
            ))
            .await;
        for response in [&mut expected, &mut found] {
            response
                .as_object_mut()
                .expect("a map")
                .retain(|name, _| !["performance", "billing"].contains(&name.as_str()));
        }
        let result = if query["queries"].is_null() {
            &mut found
        } else {
            &mut found["results"][0]
        };
        for row in result
            .get_mut("rows")
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten()
        {
            let name = row.as_object_mut().and_then(|row| row.remove("$namespace"));
            assert_eq!(
                name,
                Some(
                    rows[row["id"].as_u64().expect("an id") as usize]
                        .namespace()
                        .into()
                ),
                "{query}"
            );
        }
        assert_eq!(found, expected, "{query}");
    }
}

#[tokio::test]
async fn equal_ids_stay_apart_and_an_attribute_may_be_missing_in_one_namespace() {
    let rig = Rig::new();
    let schema = json!({"text": {"type": "string", "full_text_search": true}});
    rig.write(json!({"upsert_rows": [{"id": 1, "text": "mine"}], "schema": schema}))
        .await;
    rig.write_to(
        "shared",
        json!({"upsert_rows": [{"id": 1, "text": "mine too", "year": 2020}], "schema": schema}),
    )
    .await;
    let found = async |query: Value| {
        let mut response = rig
            .query(with(&query, json!({"namespaces": ["shared"], "limit": 9})))
            .await;
        let result = response
            .pointer_mut("/results/0")
            .map(Value::take)
            .unwrap_or(response);
        Value::from_iter(
            result["rows"]
                .as_array()
                .expect("rows")
                .iter()
                .map(|row| json!([row["$namespace"], row["year"]])),
        )
    };
    let words =
        json!({"rank_by": ["text", "BM25", "mine"], "limit": 9, "include_attributes": ["year"]});
    let both = json!([["t", null], ["shared", 2020]]);
    assert_eq!(found(words.clone()).await, both);
    assert_eq!(
        found(json!({"queries": [words, words], "rerank_by": ["RRF"]})).await,
        both
    );
    assert_eq!(
        found(with(&words, json!({"filters": ["year", "Gt", 2000]}))).await,
        json!([["shared", 2020]])
    );
    let plan = rig
        .ok(
            "POST",
            "/v2/namespaces/t/explain_query",
            with(&words, json!({"namespaces": ["shared"]})),
        )
        .await;
    assert!(
        plan["plan_text"]
            .as_str()
            .is_some_and(|plan| plan.contains("namespace `shared`")),
        "{plan}"
    );
}

#[tokio::test]
async fn namespaces_that_cannot_be_compared_are_refused_by_name() {
    let rig = Rig::new();
    for (name, stemming, n, metric) in [
        ("t", true, json!(1), "cosine_distance"),
        ("other", false, json!("one"), "euclidean_squared"),
    ] {
        let schema =
            json!({"text": {"type": "string", "full_text_search": {"stemming": stemming}}});
        let rows = json!([{"id": 1, "text": "a", "n": n, "vector": [1, 0]}]);
        rig.write_to(
            name,
            json!({"upsert_rows": rows, "schema": schema, "distance_metric": metric}),
        )
        .await;
    }
    let base = json!({"namespaces": ["other"], "limit": 5, "rank_by": ["id", "asc"]});
    assert_eq!(rig.ids(base.clone()).await, [1, 1]);
    for (change, status, part) in [
        (
            json!({"rank_by": ["text", "BM25", "a"]}),
            400,
            "options of `full_text_search` in `t` and `other`",
        ),
        (json!({"rank_by": ["n", "asc"]}), 400, "different types"),
        (
            json!({"rank_by": ["vector", "ANN", [1, 0]]}),
            400,
            "different distance metrics",
        ),
        (
            json!({"cursor": true}),
            400,
            "`namespaces` cannot be combined",
        ),
        (
            json!({"as_of": {"seq": 1}}),
            400,
            "`namespaces` cannot be combined",
        ),
        (json!({"namespaces": ["missing"]}), 404, "missing"),
        (json!({"namespaces": ["a b"]}), 400, "`namespaces`"),
        (json!({"namespaces": vec!["other"; 16]}), 400, "at most 15"),
    ] {
        rig.refused("POST", QUERY, with(&base, change), status, part)
            .await;
    }
}

#[tokio::test]
async fn result_does_not_depend_on_which_namespace_is_in_the_path() {
    let rig = Rig::new();
    let text = json!({"type": "string", "full_text_search": true});
    let schema = json!({"text": text, "picture": {"type": "[2]f32", "ann": true}});
    let rows = json!([{"id": 9, "text": "a", "picture": [1, 0], "n": {"k": 1}, "g": 1}]);
    rig.write(
        json!({"upsert_rows": rows, "schema": schema, "distance_metric": "euclidean_squared"}),
    )
    .await;
    let rows = json!([{"id": 1, "text": "a", "vector": [3, 0], "n": "flat", "g": "x"}]);
    rig.write_to(
        "other",
        json!({"upsert_rows": rows, "schema": {"text": text}, "distance_metric": "dot_product"}),
    )
    .await;
    for [own, other] in [["t", "other"], ["other", "t"]] {
        let (path, base) = (
            format!("/v2/namespaces/{own}/query"),
            json!({"namespaces": [other], "limit": 5}),
        );
        let boosted = json!({"rank_by": ["vector", "ANN", [1, 0]], "rescore_by": ["Relevance"], "distance_metric": "dot_product"});
        assert_eq!(
            rig.ok("POST", &path, with(&base, boosted)).await["rows"],
            json!([{"id": 1, "$dist": 3.0, "$namespace": "other"}])
        );
        for (query, part) in [
            (
                json!({"search": "a", "include_attributes": ["n"]}),
                "`n` is nested differently",
            ),
            (
                json!({"search": "G:x"}),
                "attribute `g` has different types",
            ),
            (json!({"search": "a", "diversity": 0.5}), "different"),
        ] {
            rig.refused("POST", &path, with(&base, query.clone()), 400, part)
                .await;
            let estimate = rig
                .ok(
                    "POST",
                    &format!("/v1/namespaces/{own}/query/estimate"),
                    with(&base, query),
                )
                .await;
            assert_eq!(estimate["valid"], false, "{estimate}");
        }
    }
}

#[tokio::test]
async fn rows_that_their_group_drops_do_not_lower_the_scores_of_a_search_box() {
    let rig = Rig::new();
    let long_text = format!("red ship{}", " word".repeat(30));
    let rows = [
        json!({"id": 1, "text": "red ship", "doc": "x"}),
        json!({"id": 2, "text": "ship red", "doc": "y"}),
        json!({"id": 3, "text": long_text, "doc": "x"}),
    ];
    let schema = json!({"text": {"type": "string", "full_text_search": true}});
    for (name, rows) in [("t", &rows[..2]), ("other", &rows[2..]), ("all", &rows[..])] {
        rig.write_to(name, json!({"upsert_rows": rows, "schema": schema}))
            .await;
    }
    let search =
        json!({"search": "red ship", "include_attributes": ["doc"], "limit": one_per_doc(9)});
    for stage in [
        json!({}),
        json!({"min_score": 0.3}),
        json!({"rescore_by": ["Product", 2, ["Relevance"]]}),
    ] {
        let query = with(&search, stage);
        let expected = rig
            .ok("POST", "/v2/namespaces/all/query", query.clone())
            .await;
        assert_eq!(ids(&expected), [1, 2], "{query}");
        let found = rig
            .query(with(&query, json!({"namespaces": ["other"]})))
            .await;
        assert_includes(&found["rows"], expected["rows"].clone());
    }
}
