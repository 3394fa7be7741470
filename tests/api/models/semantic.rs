//! The search box with a semantic weight.

use serde_json::{Value, json};

use super::mock::{Provider, vector_of};
use super::{MODEL, NO_TEXTS, schema, start};
use crate::rig::{QUERY, Rig, assert_includes};

/// Document 1 has the word `ships`, 2 its meaning, 3 both, and 4 neither.
async fn start_with_documents() -> (Rig, Provider) {
    let ((rig, provider), near) = (start().await, vector_of("ships"));
    let far: Vec<f64> = near.iter().map(|x| -x).collect();
    let rows = [
        ("ships ships", &far),
        ("red boats", &near),
        ("ships", &near),
        ("red hills", &far),
    ];
    let rows = (1..)
        .zip(rows)
        .map(|(id, (text, vector))| json!({"id": id, "text": text, "embed_text": vector, "n": id}));
    rig.write(json!({"schema": schema(MODEL), "upsert_rows": Value::from_iter(rows)}))
        .await;
    rig.write(
        json!({"patch_rows": [{"id": 1, "text": "ships and many more words", "embed_text": far}]}),
    )
    .await;
    (rig, provider)
}

fn search(text: &str, semantic: impl Into<Value>) -> Value {
    json!({"search": {"query": text, "semantic": semantic.into()}, "limit": 10})
}

#[tokio::test]
async fn weight_moves_the_ranking_from_words_to_meaning() {
    let (mut rig, provider) = start_with_documents().await;
    assert_eq!(rig.ids(search("ships", 0)).await, [3, 1]);
    assert_eq!(rig.ids(search("ships", false)).await, [3, 1]);
    assert_eq!(provider.take_texts(), NO_TEXTS);
    rig.in_every_place(async |rig| {
        assert_eq!(rig.ids(search("ships", true)).await, [3, 2, 1, 4]);
        assert_eq!(rig.ids(search("ships", 1)).await, [2, 3, 1, 4]);
    })
    .await;
}

#[tokio::test]
async fn unknown_word_is_left_to_the_model_unless_typos_are_asked_for() {
    let (rig, _provider) = start_with_documents().await;
    for (options, is_corrected) in [
        (json!({"query": "goats", "semantic": 0}), true),
        (json!({"query": "goats", "semantic": true}), false),
        (
            json!({"query": "goats", "semantic": true, "typos": true}),
            true,
        ),
    ] {
        let response = rig.query(json!({"search": options, "limit": 1})).await;
        assert_eq!(
            response["search"]["corrections"] != json!({}),
            is_corrected,
            "{response}"
        );
    }
}

#[tokio::test]
async fn conditions_hold_for_both_sides_and_are_not_embedded() {
    let (rig, provider) = start_with_documents().await;
    for (text, expected_ids, embedded_text) in [
        ("ships -red", vec![3, 1], "ships"),
        ("ships n:<3", vec![1, 2], "ships"),
        ("+red ships", vec![2, 4], "red ships"),
        (
            "Where are the ships?",
            vec![1, 2, 3, 4],
            "Where are the ships?",
        ),
    ] {
        let mut ids = rig.ids(search(text, true)).await;
        let mut expected_ids = expected_ids;
        ids.sort_unstable();
        expected_ids.sort_unstable();
        assert_eq!(
            (ids, provider.take_texts()),
            (expected_ids, vec![embedded_text.to_owned()]),
            "{text}"
        );
    }
    for text in ["", "n:<3", "-red", "*"] {
        assert_eq!(
            rig.ids(search(text, true)).await,
            rig.ids(search(text, false)).await,
            "{text}"
        );
    }
    assert_eq!(provider.take_texts(), NO_TEXTS);
}

#[tokio::test]
async fn filters_pages_facets_highlights_plans_and_reranking_work_with_it() {
    let (rig, provider) = start_with_documents().await;
    let with = |more: Value| {
        let mut body = search("ships", true);
        body.as_object_mut()
            .expect("a map")
            .extend(more.as_object().cloned().expect("a map"));
        body
    };
    for path in ["/v2/namespaces/t/explain_query", "query/estimate"] {
        rig.ok("POST", path, with(json!({}))).await;
    }
    assert_eq!(provider.take_texts(), NO_TEXTS);
    let page = with(
        json!({"filters": ["n", "Lt", 4], "offset": 1, "limit": 2, "facets": ["n"], "compute_attributes": {"h": ["Highlight", "text"]}, "explain": true}),
    );
    let expected = json!({"rows": [{"id": 2}, {"id": 1}], "total": 3, "facets": {"n": {"distinct": 3}}, "search": {"understood": "text:ships"}});
    assert_includes(&rig.query(page).await, expected);
    let reranked = with(
        json!({"include_attributes": ["text"], "rerank_by": {"model": "ranker", "attribute": "text", "query": "hills"}}),
    );
    assert_eq!(rig.ids(reranked).await[0], 4);
    for (body, part) in [
        (
            search("ships", 1.5),
            "expected a weight of 0 to 1, found 1.5",
        ),
        (
            with(json!({"rank_by": ["n", "asc"]})),
            "cannot be combined with `rank_by`",
        ),
        (
            json!({"queries": [search("a", true), search("b", true)]}),
            "expected a single query",
        ),
        (
            json!({"search": {"query": "a", "fields": ["n"], "semantic": true}, "limit": 1}),
            "no searched attribute is embedded",
        ),
    ] {
        rig.refused("POST", QUERY, body, 400, part).await;
    }
}
