//! The ranking stage, and queries over several namespaces.

mod model;
mod namespaces;
mod random;
mod shapes;

use serde_json::{Value, json};

use crate::recall::post_with_key;
use crate::rig::{QUERY, Rig, assert_includes, ids};

/// A request with more fields.
fn with(body: &Value, more: Value) -> Value {
    let entries = [body, &more].map(|fields| fields.as_object().expect("a map").clone());
    entries.into_iter().flatten().collect()
}

fn one_per_doc(total: usize) -> Value {
    json!({"total": total, "per": {"attributes": ["doc"], "limit": 1}})
}

#[tokio::test]
async fn document_with_ten_thousand_chunks_does_not_crowd_out_the_others() {
    let mut rig = Rig::with(|options| options.vector_index.min_rows = 1_000);
    let row = |id: u64| {
        let (doc, angle) = if id < 10_000 {
            (0, id as f64 / 1e5)
        } else {
            (id - 9_999, 0.2 + (id - 10_000) as f64 / 40.0)
        };
        let text = if doc == 0 {
            "sea".to_owned()
        } else {
            format!("sea{}", " and".repeat(doc as usize))
        };
        json!({"id": id, "doc": doc, "text": text, "vector": [angle.cos(), angle.sin()]})
    };
    for first_id in (0..10_030).step_by(5_015) {
        let schema = json!({"text": {"type": "string", "full_text_search": true}});
        let rows = Value::from_iter((first_id..first_id + 5_015).map(row));
        rig.write(
            json!({"upsert_rows": rows, "schema": schema, "distance_metric": "euclidean_squared"}),
        )
        .await;
    }
    let page = json!({"include_attributes": ["doc"], "limit": one_per_doc(10)});
    let (by_vector, by_words) = (
        json!({"rank_by": ["vector", "ANN", [1, 0]]}),
        json!({"rank_by": ["text", "BM25", "sea"]}),
    );
    let lists = [&by_vector, &by_words]
        .map(|query| with(query, json!({"include_attributes": ["doc"], "limit": 20})));
    rig.in_every_place(async |rig| {
        for query in [
            with(&by_vector, page.clone()),
            with(&by_words, page.clone()),
            with(&page, json!({"search": "sea"})),
            json!({"queries": lists, "rerank_by": ["RRF"], "limit": one_per_doc(10)}),
        ] {
            let response = rig.query(query.clone()).await;
            let rows = response.pointer("/results/0").unwrap_or(&response)["rows"]
                .as_array()
                .expect("rows");
            assert_eq!(
                Value::from_iter(rows.iter().map(|row| row["doc"].clone())),
                Value::from_iter(0..10),
                "{query}"
            );
        }
    })
    .await;
}

/// A hundred rows on a line, five to a document.
async fn hundred_rows() -> Rig {
    let rig = Rig::new();
    let row = |id: u64| json!({"id": id, "vector": [id, 0], "doc": id / 5, "n": id});
    let rows = Value::from_iter((0..100).map(row));
    rig.write(json!({"upsert_rows": rows, "distance_metric": "euclidean_squared"}))
        .await;
    rig
}

#[tokio::test]
async fn pages_of_a_boosted_or_diverse_search_have_each_row_once() {
    let rig = hundred_rows().await;
    let nearest = json!(["vector", "ANN", [0, 0]]);
    let boost = json!(["Saturate", ["Attribute", "n"], {"midpoint": 30}]);
    for (query, first_id) in [
        (json!({"rank_by": ["Sum", [nearest, boost]]}), 0),
        (json!({"rank_by": nearest, "diversity": 0.9}), 0),
        (
            json!({"rank_by": nearest, "rescore_by": boost, "min_score": 0.495}),
            30,
        ),
    ] {
        for limit in [7, 10, 15] {
            let mut found = Vec::new();
            for offset in (0..100).step_by(limit) {
                let page = with(&query, json!({"offset": offset, "limit": limit}));
                found.extend(rig.ids(page).await);
            }
            found.sort_unstable();
            assert_eq!(found, Vec::from_iter(first_id..100), "{query} by {limit}");
        }
    }
}

#[tokio::test]
async fn pages_of_a_grouped_fusion_have_each_group_once() {
    let rig = hundred_rows().await;
    let lists = [0.0, 25.25].map(|x: f64| json!({"rank_by": ["vector", "ANN", [x, 0]], "include_attributes": ["doc"], "limit": 20}));
    let mut docs = Vec::new();
    for offset in [0, 2, 4, 6] {
        let page = json!({"queries": lists, "rerank_by": ["RRF"], "offset": offset, "limit": one_per_doc(2)});
        let response = rig.query(page).await;
        docs.extend(ids(&response["results"][0]).into_iter().map(|id| id / 5));
    }
    docs.sort_unstable();
    assert_eq!(docs, Vec::from_iter(0..8));
}

async fn four_rows() -> Rig {
    let rig = Rig::new();
    let rows = json!([
        {"id": 1, "vector": [0, 0], "doc": "a", "n": 1}, {"id": 2, "vector": [1, 0], "doc": "a", "n": 2},
        {"id": 3, "vector": [4, 0], "doc": "b", "n": 3}, {"id": 4, "vector": [8, 0], "doc": "c", "n": 40},
    ]);
    rig.write(json!({"upsert_rows": rows, "distance_metric": "euclidean_squared"}))
        .await;
    rig
}

#[tokio::test]
async fn stored_rows_stand_for_their_mean_vector_and_are_left_out() {
    let mut rig = four_rows().await;
    let like = |ids: Value| json!({"rank_by": ["vector", "ANN", ["Rows", ids]], "limit": 2});
    rig.in_every_place(async |rig| {
        assert_eq!(rig.ids(like(json!(3))).await, [2, 1]);
        assert_includes(
            &rig.query(like(json!([1, 4]))).await["rows"],
            json!([{"id": 3, "$dist": 0.0}, {"id": 2, "$dist": 9.0}]),
        );
    })
    .await;
    let as_of =
        json!({"as_of": {"seq": rig.query(like(json!(3))).await["performance"]["as_of_seq"]}});
    rig.write(json!({"upsert_rows": [{"id": 3, "vector": [9, 0]}]}))
        .await;
    assert_eq!(rig.ids(like(json!(3))).await, [4, 2]);
    assert_eq!(rig.ids(with(&like(json!(3)), as_of)).await, [2, 1]);
    rig.refused("POST", QUERY, like(json!([1, 99])), 400, "`99`")
        .await;
    rig.refused("POST", QUERY, like(json!([])), 400, "Rows")
        .await;
}

#[tokio::test]
async fn plan_and_explanations_name_the_steps() {
    let rig = four_rows().await;
    let query = json!({
        "rank_by": ["Sum", [["vector", "ANN", [0, 0]], ["Saturate", ["Attribute", "n"], {"midpoint": 30}]]],
        "limit": one_per_doc(2), "include_attributes": ["doc"], "candidates": 3, "max_distance": 70, "min_score": 0.1,
    });
    let response = rig.query(with(&query, json!({"explain": true}))).await;
    assert_eq!(ids(&response), [1, 4]);
    let plan = rig
        .ok("POST", "/v2/namespaces/t/explain_query", query)
        .await;
    for text in [
        response["rows"][0]["$explain"].to_string(),
        plan["plan_text"].to_string(),
    ] {
        for step in [
            "distances up to 70",
            "at most 1 rows per `doc`",
            "3 candidates",
            "scores from 0.1",
        ] {
            assert!(text.contains(step), "{step}: {text}");
        }
    }
}

#[tokio::test]
async fn options_that_would_have_no_effect_are_refused() {
    let rig = four_rows().await;
    let base = json!({"rank_by": ["vector", "ANN", [0, 0]], "limit": 3});
    let clause = json!(["vector", "ANN", [0, 0]]);
    for (change, part) in [
        (json!({"min_score": 1}), "`max_distance`"),
        (
            json!({"rank_by": ["n", "asc"], "max_distance": 1}),
            "`min_score`",
        ),
        (json!({"candidates": 9}), "needs `rescore_by`"),
        (json!({"diversity": 1.5}), "expected 0 to 1"),
        (json!({"diversity": 0.5, "candidates": 2}), "`candidates`"),
        (
            json!({"diversity": {"weight": 0.5, "attribute": "n"}}),
            "`diversity`",
        ),
        (json!({"rank_by": ["Sum", [["Relevance"]]]}), "Relevance"),
        (
            json!({"rank_by": ["Sum", [clause, clause]]}),
            "may stand once",
        ),
        (json!({"rescore_by": ["Attribute", "missing"]}), "missing"),
        (json!({"limit": one_per_doc(3)}), "doc"),
        (
            json!({"diversity": 0.5, "limit": 1_001}),
            "at most 1000 with `diversity`",
        ),
        (
            json!({"rank_by": ["vector", "ANN", ["Rows", 1]], "since": {"seq": 1}}),
            "`since`",
        ),
    ] {
        rig.refused("POST", QUERY, with(&base, change), 400, part)
            .await;
    }
}

#[tokio::test]
async fn words_of_a_boost_are_highlighted_and_a_returned_object_may_hold_the_group() {
    let rig = Rig::new();
    let row = |id: u64, text: &str| json!({"id": id, "vector": [id, 0], "text": text, "file": {"name": id / 2}});
    let schema = json!({"text": {"type": "string", "full_text_search": true}});
    rig.write(json!({"upsert_rows": [row(0, "a"), row(1, "fox"), row(2, "fox")], "schema": schema, "distance_metric": "euclidean_squared"})).await;
    let query = json!({
        "rank_by": ["Sum", [["vector", "ANN", [0, 0]], ["Product", 9, ["text", "BM25", "fox"]]]], "include_attributes": ["file"],
        "limit": {"total": 3, "per": {"attributes": ["file.name"], "limit": 1}}, "compute_attributes": {"h": ["Highlight", "text"]},
    });
    assert_includes(
        &rig.query(query).await["rows"],
        json!([{"id": 2, "h": [{"text": "fox"}]}, {"id": 0, "h": []}]),
    );
}
