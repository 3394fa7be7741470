//! The search box with a semantic weight.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::mock::{Provider, vector_of};
use super::{MODEL, NO_TEXTS, schema, start};
use crate::rig::{QUERY, Rig, assert_includes, ids};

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
    // The stored vector would have the new text embedded.
    let longer: Vec<f64> = far.iter().map(|x| 2.0 * x).collect();
    rig.write(
        json!({"patch_rows": [{"id": 1, "text": "ships and many more words", "embed_text": longer}]}),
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
        assert_eq!(rig.ids(search("ships", true)).await, [3, 1, 2, 4]);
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
    let expected = json!({"rows": [{"id": 1}, {"id": 2}], "total": 3, "facets": {"n": {"distinct": 3}}, "search": {"understood": "text:ships"}});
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

#[tokio::test]
async fn pages_have_each_row_or_group_once_beyond_the_first_lists() {
    let (rig, _provider) = start().await;
    let row = |id: u64| json!({"id": id, "text": format!("ships {id}"), "doc": id / 5});
    let rows = Value::from_iter((0..250).map(row));
    rig.write(json!({"schema": schema(MODEL), "upsert_rows": rows}))
        .await;
    let boost =
        json!(["Sum", [["Relevance"], ["Saturate", ["Attribute", "doc"], {"midpoint": 30}]]]);
    let grouped = json!({"total": 10, "per": {"attributes": ["doc"], "limit": 1}});
    for (limit, group_size) in [(json!(10), 1_u64), (grouped, 5)] {
        for rescore_by in [&Value::Null, &boost] {
            let mut body = search("ships", true);
            body["limit"] = limit.clone();
            body["rescore_by"] = rescore_by.clone();
            body["include_attributes"] = json!(["doc"]);
            let n_groups = 250 / group_size;
            let mut groups = Vec::new();
            for offset in (0..n_groups).step_by(10) {
                body["offset"] = json!(offset);
                let page = rig.ids(body.clone()).await;
                groups.extend(page.into_iter().map(|id| id / group_size));
            }
            groups.sort_unstable();
            assert_eq!(groups, Vec::from_iter(0..n_groups), "{body}");
        }
    }
}

#[tokio::test]
async fn required_words_keep_their_synonyms_variants_and_corrections_at_every_weight() {
    let (mut rig, _provider) = start().await;
    let texts = [
        "red couch",
        "crème brûlée",
        "red sofa",
        "Node.js",
        "blue couch",
    ];
    let row = |(id, text)| json!({"id": id, "text": text, "n": id});
    let rows = Value::from_iter((1..).zip(texts).map(row));
    rig.write(json!({"schema": schema(MODEL), "upsert_rows": rows}))
        .await;
    let rules = json!({"synonyms": [["sofa", "couch"]]});
    rig.ok("PUT", "config/synonyms", rules).await;
    let cases: [(&str, &str, &[u64]); 8] = [
        ("+creme", "or", &[2]),
        ("+nodejs", "or", &[4]),
        ("+sofa", "or", &[1, 3, 5]),
        ("+sofa red", "or", &[1, 3, 5]),
        ("+sofa -blue", "or", &[1, 3]),
        ("sofa AND red", "or", &[1, 3]),
        ("sofa red", "and", &[1, 3]),
        ("+coucj", "or", &[1, 5]),
    ];
    rig.in_every_place(async |rig| {
        for (text, operator, expected_ids) in cases {
            let mut summaries = Vec::new();
            for weight in [0.0, 0.5, 1.0] {
                let search = json!({"query": text, "operator": operator, "semantic": weight, "typos": true});
                let marks = json!({"marks": ["Highlight", "text", {"fragment_by": "word"}]});
                let body = json!({"search": search, "limit": 9, "facets": ["n"], "compute_attributes": marks});
                let answer = rig.query(body).await;
                let rows = answer["rows"].as_array().into_iter().flatten();
                let marks = BTreeMap::from_iter(ids(&answer).into_iter().zip(rows.map(|row| row["marks"].clone())));
                assert_eq!(Vec::from_iter(marks.keys().copied()), expected_ids, "{text} at {weight}");
                assert_eq!(answer["total"], expected_ids.len(), "{text} at {weight}");
                summaries.push((marks, answer["facets"].clone()));
            }
            summaries.dedup();
            assert_eq!(summaries.len(), 1, "{text}: {summaries:?}");
        }
    })
    .await;
}

/// Writes texts with vectors at these cosine distances from that of `question`.
async fn start_with_distances(question: &str, rows: &[(&str, f64)]) -> (Rig, Provider) {
    let ((rig, provider), near) = (start().await, vector_of(question));
    let mut across = vec![0.0; near.len()];
    (across[0], across[1]) = (near[1], -near[0]);
    let unit =
        |vector: &[f64], dim: usize| vector[dim] / vector.iter().map(|x| x * x).sum::<f64>().sqrt();
    let rows = (1..).zip(rows).map(|(id, (text, distance))| {
        let (sin, cos) = (1.0 - distance).acos().sin_cos();
        let vector = (0..near.len()).map(|dim| cos * unit(&near, dim) + sin * unit(&across, dim));
        json!({"id": id, "text": text, "embed_text": Value::from_iter(vector), "doc": id / 2})
    });
    rig.write(json!({"schema": schema(MODEL), "upsert_rows": Value::from_iter(rows)}))
        .await;
    (rig, provider)
}

#[tokio::test]
async fn poor_match_of_words_does_not_beat_a_good_one_by_meaning() {
    let question = "how do I get my money back";
    let rows = [
        (
            "Purchases can be refunded within thirty days of delivery.",
            0.55,
        ),
        ("Get the back door key from the porter.", 0.78),
        ("The office is closed on public holidays.", 0.97),
    ];
    let (rig, _provider) = start_with_distances(question, &rows).await;
    assert_eq!(rig.ids(search(question, true)).await, [1, 2, 3]);
    let mut near_only = search(question, true);
    near_only["max_distance"] = 0.6.into();
    assert_eq!(rig.ids(near_only).await, [1, 2]);
    let mut grouped = search(question, true);
    grouped["limit"] = json!({"total": 9, "per": {"attributes": ["doc"], "limit": 1}});
    grouped["include_attributes"] = json!(["doc"]);
    assert_eq!(rig.ids(grouped).await, [1, 2]);
}

#[tokio::test]
async fn all_rows_with_a_rare_code_come_before_those_that_only_look_like_it() {
    let long_text = format!(
        "{} It then reports E4021.",
        "The pump may stop for many reasons.".repeat(20)
    );
    let rows = [
        ("E4022 means no paper", 0.2),
        ("E5021 means no ink", 0.22),
        ("E4021", 0.25),
        ("Error E4012", 0.3),
        (&long_text, 0.8),
        ("Lunch", 0.9),
    ];
    let (rig, _provider) = start_with_distances("E4021", &rows).await;
    assert_eq!(rig.ids(search("E4021", true)).await[..2], [3, 5]);
}
