//! Recall under filters that follow the vectors, so that the rows nearest to a query do not match.

use axum::http::header;
use elacsym::types::NamespaceName;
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
async fn recall_holds_with_one_two_and_five_indexes_for_a_filter_a_key_and_deleted_topics() {
    let rig = Rig::with(|options| {
        options.compaction.enabled = false;
        options.vector_index.min_rows = 600;
    });
    let mut corpus = Corpus::new(rig, 32, 0, 0.25);
    let mut recalls = Vec::new();
    for (n_indexes, n_rows) in [(1, 12_000), (2, 700), (3, 700), (4, 700), (5, 700)] {
        corpus.add((0..n_rows).map(|row| row % TOPICS)).await;
        // At level 10, this memory builds no index of 1,400 rows, so the small ones stay apart.
        let builder = corpus.rig.another_with(|options| {
            if n_indexes > 1 {
                (options.format_level, options.vector_index.build_bytes) = (10, 64 << 10);
            }
        });
        builder.post("compact?if_needed=true").await;
        builder.engine.finish().await;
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
        if matches!(n_indexes, 3 | 4) {
            continue;
        }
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
