//! Cost estimates: their fields, and their accuracy against the queries that follow.

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use elacsym_engine::store::Bucket;
use elacsym_engine::store::object::ObjectBucket;
use serde_json::{Value, json};

use super::relevance::{data, first_lines, lines};
use super::rig::{Rig, assert_includes};
use super::slow::SlowBucket;
use super::text::Rng;

async fn small() -> Rig {
    let rig = Rig::new();
    let rows: Vec<Value> = (0..100)
        .map(|id| json!({"id": id, "vector": [id, 1], "n": id % 10}))
        .collect();
    rig.write(json!({"upsert_rows": rows, "distance_metric": "cosine_distance"}))
        .await;
    rig
}

async fn estimate(rig: &Rig, limit: u64, filters: Value) -> Value {
    rig.ok(
        "POST",
        "query/estimate",
        json!({"rank_by": ["vector", "ANN", [1, 0]], "limit": limit, "filters": filters}),
    )
    .await
}

#[tokio::test]
async fn estimate_returns_its_fields_on_both_routes_without_store_requests() {
    let rig = small().await;
    rig.post("flush").await;
    let before = rig.store.snapshot();
    let native = estimate(&rig, 10, Value::Null).await;
    let expected = json!({
        "valid": true, "errors": [], "cost_estimate": 0.003, "estimated_distance_calculations": 100, "estimated_nodes_visited": 0,
        "will_overfetch": false, "recommendations": [],
    });
    assert_includes(&native, expected.clone());
    assert!(
        native["estimated_duration_ms"].as_f64() > Some(0.0)
            && native["cold"]["store_gets"].as_u64() > native["cached"]["store_gets"].as_u64()
    );
    assert_includes(
        &rig.ok(
            "POST",
            "/v1/query-estimate",
            json!({"vector": [1, 0], "limit": 10, "namespace": "t"}),
        )
        .await,
        expected,
    );
    assert_eq!((rig.store.snapshot() - before).requests(), 0);
}

#[tokio::test]
async fn estimated_cost_grows_with_the_limit_and_with_a_filter() {
    let rig = small().await;
    for (limit, filters, cost) in [
        (500, Value::Null, 0.15),
        (5_000, Value::Null, 0.3),
        (10, json!("n = 1"), 0.503),
    ] {
        assert_eq!(estimate(&rig, limit, filters).await["cost_estimate"], cost);
    }
}

#[tokio::test]
async fn estimate_of_an_invalid_query_returns_200_with_the_errors() {
    let rig = small().await;
    for (query, part) in [
        (
            json!({"rank_by": ["vector", "ANN", [1, 0, 0]], "limit": 1}),
            "expected 2 dimensions, found 3",
        ),
        (json!({"filters": "n =", "limit": 1}), "filters"),
        (json!({"filters": "m = 1", "limit": 1}), "`m` not found"),
    ] {
        let answer = rig.ok("POST", "query/estimate", query).await;
        assert!(
            answer["valid"] == false
                && answer["errors"][0]
                    .as_str()
                    .is_some_and(|error| error.contains(part)),
            "{answer}"
        );
    }
}

#[tokio::test]
async fn estimate_gives_recommendations_for_overfetching_filters_and_limits_above_1000() {
    let rig = small().await;
    let filtered = estimate(&rig, 10, json!("n = 1")).await;
    let advice = filtered["recommendations"].to_string();
    assert!(
        filtered["will_overfetch"] == true
            && advice.contains("10x the candidates (100 for 10)")
            && advice.contains("index"),
        "{advice}"
    );
    let wide = estimate(&rig, 10, json!("n != 1")).await;
    assert_eq!(wide["will_overfetch"], false, "{wide}");
    assert!(!wide.to_string().contains("over-fetch"), "{wide}");
    assert_eq!(
        estimate(&rig, 1_000, Value::Null).await["recommendations"],
        json!([])
    );
    assert!(
        estimate(&rig, 1_001, Value::Null).await["recommendations"]
            .to_string()
            .contains("A limit of 1001 is large")
    );
}

/// Vectors and texts to load and to query with.
struct Corpus {
    vectors: Vec<Vec<u8>>,
    texts: Vec<String>,
    questions: Vec<String>,
    /// The difference between neighbouring ids. Only consecutive ones need no read.
    id_step: usize,
}

const QUERIES: usize = 20;
/// Bytes below which two figures count as equal: a probe of the log, a manifest.
const NOISE_BYTES: f64 = 4_096.0;

impl Corpus {
    fn synthetic(n_rows: usize) -> Self {
        let mut rng = Rng(5);
        let centres: Vec<Vec<u64>> = (0..40)
            .map(|_| (0..128).map(|_| rng.below(100)).collect())
            .collect();
        let vectors = (0..n_rows + QUERIES)
            .map(|_| {
                centres[rng.below(40) as usize]
                    .iter()
                    .map(|at| (at + rng.below(150)) as u8)
                    .collect()
            })
            .collect();
        let mut text = |n_words: u64| {
            let word = |_| {
                let number = 2_f64.powf(rng.below(14_000) as f64 / 1e3) as u64;
                let letters = number
                    .to_string()
                    .bytes()
                    .rev()
                    .map(|digit| char::from(b'a' + (digit - b'0') * 5 / 2))
                    .collect::<String>();
                letters + "o"
            };
            (0..n_words).map(word).collect::<Vec<_>>().join(" ")
        };
        Self {
            vectors,
            texts: (0..n_rows).map(|_| text(30)).collect(),
            questions: (0..QUERIES as u64).map(|at| text(1 + at % 4)).collect(),
            id_step: 3,
        }
    }

    fn real(sift: &Path, paragraphs: &Path, n_rows: usize) -> Self {
        let mut bytes = Vec::new();
        let file = std::fs::File::open(sift.join("base.npy.gz")).expect("the vectors");
        flate2::read::GzDecoder::new(file)
            .read_to_end(&mut bytes)
            .expect("gzip");
        let text = |value: &Value| value.as_str().expect("text").to_owned();
        let questions = lines(&paragraphs.join("queries.json")).remove(0);
        Self {
            vectors: bytes
                .rchunks_exact(128)
                .take(n_rows + QUERIES)
                .map(<[u8]>::to_vec)
                .collect(),
            texts: first_lines(&paragraphs.join("paragraphs.ndjson.gz"), n_rows)[..n_rows]
                .iter()
                .map(|document| text(&document["text"]))
                .collect(),
            questions: (0..QUERIES).map(|at| text(&questions[at])).collect(),
            id_step: 1,
        }
    }

    async fn load(&self, rig: &Rig, n_segments: usize) {
        let mut rng = Rng(9);
        let row = |(id, text): (usize, &String)| {
            let (year, shop, price) = (
                1_900 + rng.below(120),
                format!("shop-{}", rng.below(500)),
                rng.below(100_000) as f64 / 100.0,
            );
            // Like the output of a model, a sparse vector grows with its text. An estimate without the footer counts on that.
            let words = Value::from_iter((0..text.split(' ').count().div_ceil(5)).map(|_| {
                (
                    format!("w{}", rng.below(300)),
                    (1 + rng.below(1_000)) as f64 / 1e3,
                )
            }));
            json!({"id": id * self.id_step, "vector": self.vectors[id], "text": text, "year": year, "shop": shop, "price": price, "kind": format!("k{}", rng.below(8)), "words": words})
        };
        let rows: Vec<Value> = self.texts.iter().enumerate().map(row).collect();
        let schema = json!({
            "text": {"type": "string", "full_text_search": true}, "price": "float",
            "words": {"type": "{}f16", "sparse_knn": {"distance_metric": "dot_product"}},
        });
        for segment in rows.chunks(rows.len().div_ceil(n_segments)) {
            for rows in segment.chunks(500) {
                rig.write(json!({"upsert_rows": rows, "schema": schema, "distance_metric": "euclidean_squared"})).await;
            }
            rig.post("flush").await;
        }
    }

    fn queries(&self, at: usize) -> Vec<(&'static str, Value)> {
        let nearest = json!(["vector", "ANN", self.vectors[self.texts.len() + at]]);
        let (question, limit, shop) = (
            &self.questions[at],
            [10, 10, 5, 50][at % 4],
            json!(["shop", "Eq", format!("shop-{}", at * 7)]),
        );
        let words = json!(["text", "BM25", question]);
        let filters = [
            json!(["kind", "Eq", "k3"]),
            json!(["year", "Gte", 1_920 + 4 * at]),
            shop.clone(),
            json!(["price", "Lt", 20.0 * at as f64]),
        ];
        let (filter, attributes) = (&filters[at % 4], json!(["text", "price"]));
        vec![
            ("vector", json!({"rank_by": nearest, "limit": limit})),
            (
                "vector, attributes",
                json!({"rank_by": nearest, "limit": limit, "include_attributes": attributes}),
            ),
            (
                "vector, filter",
                json!({"rank_by": nearest, "limit": 10, "filters": filter}),
            ),
            (
                "exact vector",
                json!({"rank_by": ["vector", "kNN", nearest[2]], "limit": 10, "filters": filter}),
            ),
            ("text", json!({"rank_by": words, "limit": limit})),
            (
                "text, filter, attributes",
                json!({"rank_by": words, "limit": 10, "filters": filter, "include_attributes": attributes}),
            ),
            (
                "search, facets",
                json!({"search": question, "limit": limit, "facets": ["kind", "year"]}),
            ),
            (
                "sparse",
                json!({"rank_by": ["words", "SparseKNN", {format!("w{at}"): 1, "w200": 0.5}], "limit": limit}),
            ),
            (
                "hybrid",
                json!({"queries": [{"rank_by": nearest, "limit": limit}, {"rank_by": words, "limit": limit}], "rerank_by": ["RRF"]}),
            ),
            (
                "filter",
                json!({"filters": filter, "limit": limit + at, "include_attributes": ["price"]}),
            ),
            (
                "sort",
                json!({"rank_by": [(["price", "year"][at % 2]), "desc"], "limit": 5 + at, "filters": at.is_multiple_of(3).then_some(filter)}),
            ),
            (
                "by id",
                json!({"filters": ["id", "Eq", at * 397 * self.id_step], "limit": 1, "include_attributes": true}),
            ),
            (
                "aggregate",
                json!({"aggregate_by": {"sum": ["Sum", "price"]}, "group_by": [(["kind", "year", "shop"][at % 3])], "filters": ["year", "Gte", 1_900 + at]}),
            ),
        ]
    }
}

/// Estimates within a factor of two, by kind of query and state of the cache.
#[derive(Default)]
struct Tally(BTreeMap<(&'static str, &'static str), (usize, Vec<String>)>);

impl Tally {
    /// Estimates a query on one server, runs it on another, and compares the `field` of the estimate.
    async fn compare(
        &mut self,
        key: (&'static str, &'static str),
        (asked, runner): (&Rig, &Rig),
        query: &Value,
        field: &str,
    ) {
        let expected = asked.ok("POST", "query/estimate", query.clone()).await[field].take();
        let found = runner.query(query.clone()).await["performance"].take();
        let is_close = |name: &str, noise: f64| {
            let [expected, found] =
                [&expected, &found].map(|cost| cost[name].as_f64().expect("a number").max(noise));
            expected <= 2.0 * found && found <= 2.0 * expected
        };
        let (n_close, misses) = self.0.entry(key).or_default();
        match is_close("store_gets", 1.0) && is_close("store_bytes", NOISE_BYTES) {
            true => *n_close += 1,
            false => misses.push(format!(
                "{}/{} {}/{}",
                expected["store_gets"],
                found["store_gets"],
                expected["store_bytes"],
                found["store_bytes"]
            )),
        }
    }
}

/// Starts a server with the corpus in segments, and no vector index across them.
async fn loaded(corpus: &Corpus, n_segments: usize, is_remote: bool) -> Rig {
    let mut bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    if is_remote {
        bucket = Arc::new(SlowBucket {
            clock: crate::rig::starting_clock(),
            inner: bucket,
            read_ms: 20,
            write_ms: 0,
        });
    }
    let rig = Rig::on(bucket, |options| options.compaction.enabled = false);
    corpus.load(&rig, n_segments).await;
    rig
}

/// Checks the estimates for a fresh server, an evicted cache, a repeated query and a warmed cache.
async fn check_accuracy(corpus: &Corpus, mut first: Rig) {
    let (idle, warmed, mut tally) = (first.another(), first.another(), Tally::default());
    while warmed.get("hint_cache_warm").await["done"] == false {
        elacsym_engine::runtime::clock::sleep_ms(100).await;
    }
    for (kind, query) in (0..QUERIES).flat_map(|at| corpus.queries(at)) {
        let fresh = first.another();
        tally
            .compare((kind, "fresh server"), (&idle, &fresh), &query, "cold")
            .await;
        tally
            .compare((kind, "repeated"), (&fresh, &fresh), &query, "cached")
            .await;
        fresh.engine.drain();
        fresh.get("_debug/purge_cache").await;
        tally
            .compare((kind, "evicted"), (&fresh, &fresh), &query, "cached")
            .await;
        tally
            .compare((kind, "warmed"), (&warmed, &warmed), &query, "cached")
            .await;
        fresh.engine.finish().await;
    }
    let n_close: usize = tally.0.values().map(|(n_close, _)| n_close).sum();
    println!(
        "{} rows: {n_close} of {} estimates are close",
        corpus.texts.len(),
        tally.0.len() * QUERIES
    );
    tally
        .0
        .retain(|_, (n_close, _)| 10 * *n_close < 9 * QUERIES);
    let report: Vec<String> = tally
        .0
        .iter()
        .map(|(key, (_, misses))| {
            format!(
                "{key:?}: {} misses: {:.200}",
                misses.len(),
                misses.join(", ")
            )
        })
        .collect();
    assert!(
        report.is_empty(),
        "expected/found requests and bytes:\n{}",
        report.join("\n")
    );
}

#[tokio::test(start_paused = true)]
async fn estimates_are_within_a_factor_of_two_on_a_remote_store() {
    let corpus = Corpus::synthetic(24_000);
    check_accuracy(&corpus, loaded(&corpus, 3, true).await).await;
}

#[tokio::test(start_paused = true)]
async fn estimates_are_within_a_factor_of_two_with_a_vector_index() {
    let corpus = Corpus {
        id_step: 1,
        ..Corpus::synthetic(10_000)
    };
    let mut rig = loaded(&corpus, 1, true).await;
    rig.compact_into_vector_index().await;
    check_accuracy(&corpus, rig).await;
}

#[tokio::test(start_paused = true)]
async fn estimates_are_within_a_factor_of_two_on_a_local_store() {
    let corpus = Corpus::synthetic(10_000);
    check_accuracy(&corpus, loaded(&corpus, 1, false).await).await;
}

#[tokio::test(start_paused = true)]
async fn estimates_are_within_a_factor_of_two_on_real_vectors_and_texts() {
    let test = "estimates_are_within_a_factor_of_two_on_real_vectors_and_texts";
    if let (Some(sift), Some(paragraphs)) = (
        data(test, "ELACSYM_DATA_PHOTO_SIFT"),
        data(test, "ELACSYM_DATA_PARAGRAPHS"),
    ) {
        let corpus = Corpus::real(&sift, &paragraphs, 60_000);
        check_accuracy(&corpus, loaded(&corpus, 1, true).await).await;
    }
}

#[tokio::test]
async fn selectivity_of_skewed_values_is_their_real_share() {
    let mut rig = Rig::new();
    let rows = Vec::from_iter(
        (0..1_000)
            .map(|id| json!({"id": id, "kind": if id % 100 == 0 { "rare" } else { "common" }})),
    );
    rig.write(json!({"upsert_rows": rows})).await;
    rig.in_every_place(async |rig| {
        for (kind, share) in [("rare", 0.01), ("common", 0.99), ("none", 0.0)] {
            let query = json!({"filters": ["kind", "Eq", kind], "limit": 5});
            assert_eq!(
                rig.ok("POST", "query/estimate", query).await["selectivity"],
                share,
                "{kind}"
            );
        }
    })
    .await;
}

#[tokio::test]
async fn plan_of_a_segment_shows_the_real_share_of_a_skewed_value() {
    let rig = Rig::new();
    let kind = |id| if id % 1_000 == 0 { "rare" } else { "common" };
    let rows = Vec::from_iter((0..4_000).map(|id| json!({"id": id, "kind": kind(id)})));
    rig.write(json!({"upsert_rows": rows})).await;
    rig.post("flush").await;
    let query = json!({"filters": ["kind", "Eq", "rare"], "limit": 5});
    let plan = rig
        .ok("POST", "/v2/namespaces/t/explain_query", query)
        .await;
    let plan = plan["plan_text"].as_str().expect("a plan");
    assert!(plan.contains("about 0.0010 of 4000 rows match"), "{plan}");
    assert!(plan.contains("planned for a share of 0."), "{plan}");
}
