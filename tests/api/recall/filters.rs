//! Recall under filters that follow the vectors, so that the rows nearest to a query do not match.

use axum::http::header;
use elacsym_engine::types::NamespaceName;
use serde_json::{Value, json};

use super::base64;
use super::corpus::{Corpus, TOPICS};
use crate::referee::setting;
use crate::rig::{QUERY, Rig};
use crate::{DIGEST, app_over, request, send};

async fn query_with(rig: &Rig, mut query: Value, filter: Value) -> Value {
    query["filters"] = filter;
    rig.query(query).await
}

pub(crate) async fn post_with_key(app: &axum::Router, key: &str, path: &str, body: Value) -> Value {
    let mut sent = request("POST", path, body.to_string());
    let value = format!("Bearer {key}").parse().expect("a header");
    sent.headers_mut().insert(header::AUTHORIZATION, value);
    let (status, _, answer) = send(app, sent).await;
    assert_eq!(status, 200, "{answer}");
    answer
}

#[tokio::test]
async fn recall_holds_with_one_two_and_three_indexes_for_a_filter_a_key_and_deleted_topics() {
    let rig = Rig::with(|options| {
        options.compaction.enabled = false;
        options.vector_index.min_rows = 20;
    });
    let mut corpus = Corpus::new(rig, 32, 0, 0.25);
    let mut recalls = Vec::new();
    // Each index is too small to be appended to the one before.
    for (n_indexes, n_rows) in [(1, 12_000), (2, 550), (3, 25)] {
        corpus.add((0..n_rows).map(|row| row % TOPICS)).await;
        corpus.rig.post("compact?if_needed=true").await;
        let plan = json!({"rank_by": ["vector", "ANN", base64(&corpus.rows[0].1)], "limit": 1});
        let plan = corpus
            .rig
            .ok("POST", "/v2/namespaces/t/explain_query", plan)
            .await;
        assert_eq!(
            plan.to_string().matches("vector index:").count(),
            n_indexes,
            "{plan}"
        );
        let by_filter =
            async |rig: &Rig, query| query_with(rig, query, json!(["tenant", "Eq", 3])).await;
        let recall = corpus
            .recall(0..TOPICS, |topic| topic % 15 == 3, by_filter)
            .await;
        recalls.push((n_indexes, "filter", recall));

        let app = app_over(corpus.rig.engine.clone(), &[DIGEST]);
        let spec = json!({"name": format!("k{n_indexes}"), "role": "read", "namespaces": "t", "filter": ["tenant", "Eq", 7]});
        let created = post_with_key(&app, "secret", "/v1/admin/keys", spec).await;
        let key = created["key"].as_str().expect("a secret");
        let by_key = async |_: &Rig, query| post_with_key(&app, key, QUERY, query).await;
        let recall = corpus
            .recall(0..TOPICS, |topic| topic % 15 == 7, by_key)
            .await;
        recalls.push((n_indexes, "key", recall));

        // In a branch, which shares the indexes.
        let branch = format!("b{n_indexes}");
        corpus
            .rig
            .write_to(&branch, json!({"branch_from_namespace": "t"}))
            .await;
        corpus
            .rig
            .write_to(&branch, json!({"delete_by_filter": ["topic", "Lt", 12]}))
            .await;
        let path = format!("/v2/namespaces/{branch}/query");
        let unfiltered = async |rig: &Rig, query| rig.ok("POST", &path, query).await;
        let recall = corpus
            .recall((0..12).cycle().take(60), |topic| topic >= 12, unfiltered)
            .await;
        recalls.push((n_indexes, "deleted", recall));
    }
    println!("{recalls:.3?}");
    assert!(
        recalls.iter().all(|(.., recall)| *recall >= 0.97),
        "{recalls:.3?}"
    );
}

#[tokio::test]
async fn recall_holds_if_a_filter_admits_only_large_topics_far_from_the_query() {
    let n_rows = setting("ELACSYM_TEST_RECALL_ROWS").unwrap_or(12_000);
    let rig = Rig::with(|options| options.compaction.enabled = false);
    let mut corpus = Corpus::new(rig, 64, 12, 0.1);
    // The sizes of the topics fall as 1/n.
    let weights = (0..TOPICS).flat_map(|topic| std::iter::repeat_n(topic, 600 / (topic + 1)));
    let weights: Vec<usize> = weights.collect();
    corpus
        .add((0..n_rows as usize).map(|row| weights[row * 7_919 % weights.len()]))
        .await;
    for is_compacted in [false, true] {
        if is_compacted {
            // Over HTTP, a long compaction would go on in the background.
            let name = NamespaceName::parse("t").expect("a name");
            corpus
                .rig
                .engine
                .compact(&name, false)
                .await
                .expect("a compaction");
            assert!(!corpus.rig.keys(".vix").await.is_empty(), "no vector index");
        }
        let ask = async |rig: &Rig, query| query_with(rig, query, json!(["topic", "Lt", 3])).await;
        let topics = (3..TOPICS).cycle().take(n_rows as usize / 500 + 100);
        let recall = corpus.recall(topics, |topic| topic < 3, ask).await;
        println!("compacted: {is_compacted}, recall {recall:.3}");
        assert!(recall >= 0.98, "compacted: {is_compacted}, {recall}");
    }
}

#[tokio::test]
async fn far_filter_is_searched_by_the_codes_of_its_matches_once_they_are_resident() {
    const ROWS: usize = 12_000;
    const FIRST_LEAVES_MAX: u64 = 12;
    let rig = Rig::with(|options| options.compaction.enabled = false);
    let mut corpus = Corpus::new(rig, 64, 12, 0.1);
    corpus.add((0..ROWS).map(|row| row % TOPICS)).await;
    corpus.rig.compact_into_vector_index().await;
    // Both filters match a twentieth of the rows.
    let far_filter = json!(["topic", "Lt", 3]);
    let even_filter = json!(["id", "Lt", ROWS / 20]);
    let vector = base64(&corpus.rows[7].1);
    let count_probes = async |rig: &Rig, filter: &Value| {
        let query = json!({"rank_by": ["vector", "ANN", vector], "limit": 10, "explain": true});
        let answer = query_with(rig, query, filter.clone()).await;
        let work = &answer["rows"][0]["$explain"][0]["graph_stats"];
        work["clusters_probed"].as_u64().expect("a count")
    };
    for (cache_bytes, has_room) in [(64 << 20, true), (2 << 20, false)] {
        corpus.rig = corpus
            .rig
            .another_with(|options| options.cache_bytes = cache_bytes);
        assert!(
            count_probes(&corpus.rig, &far_filter).await > FIRST_LEAVES_MAX,
            "no code is resident"
        );
        let ask = async |rig: &Rig, query| query_with(rig, query, far_filter.clone()).await;
        let recall = corpus
            .recall((3..TOPICS).cycle().take(200), |topic| topic < 3, ask)
            .await;
        assert!(recall >= 0.98, "{cache_bytes}: {recall}");
        let n_probes = count_probes(&corpus.rig, &far_filter).await;
        assert_eq!(
            n_probes <= FIRST_LEAVES_MAX,
            has_room,
            "{cache_bytes}: {n_probes}"
        );
        assert!(
            count_probes(&corpus.rig, &even_filter).await > FIRST_LEAVES_MAX,
            "{cache_bytes}"
        );
    }
}
