//! The counts of `benches/run growth`, at a small size: the reads of an index that grows, and of a first query with a filter.

use std::sync::Arc;

use elacsym_engine::runtime::SeededEntropy;
use elacsym_engine::store::Bucket;
use elacsym_engine::store::object::ObjectBucket;
use elacsym_engine::types::{DistanceMetric, Entropy, NamespaceName};
use serde_json::{Value, json};

use super::base64;
use super::corpus::{Corpus, TOPICS};
use crate::cold::server;
use crate::rig::{QUERY, Rig};
use crate::text::ask;

const DIMS: usize = 128;
const VECTOR_BYTES: u64 = 4 * DIMS as u64;
const RECALL_MIN: f64 = 0.975;

/// Merges and builds what is due. Over HTTP, a long compaction would go on in the background.
async fn settle(rig: &Rig) {
    let name = NamespaceName::parse("t").expect("a name");
    rig.engine.compact(&name, true).await.expect("a compaction");
}

#[tokio::test]
async fn doubling_in_twentieths_reads_at_most_twenty_times_the_new_vectors_and_keeps_the_recall() {
    // In one piece, and as a tree.
    for partition_rows in [1 << 20, 3_000] {
        double_in_twentieths(partition_rows).await;
    }
}

async fn double_in_twentieths(partition_rows: u64) {
    const TOPIC_ROWS: usize = 300;
    let rig = Rig::with(|options| {
        options.compaction.enabled = false;
        options.vector_index.min_rows = 500;
        options.vector_index.partition_rows = partition_rows;
    });
    let mut corpus = Corpus::new(rig, DIMS, 12, 0.1);
    // One topic after another, so that they drift.
    let rows_of = |topics: std::ops::Range<usize>| topics.flat_map(|topic| [topic; TOPIC_ROWS]);
    corpus.add(rows_of(0..TOPICS / 2)).await;
    settle(&corpus.rig).await;
    let (mut read_bytes, mut recalls) = (0, Vec::new());
    for start in (TOPICS / 2..TOPICS).step_by(3) {
        corpus.add(rows_of(start..start + 3)).await;
        // A server whose cache has nothing yet.
        let builder = corpus.rig.another();
        let before = builder.store.snapshot().read_bytes;
        settle(&builder).await;
        read_bytes += builder.store.snapshot().read_bytes - before;
        assert_eq!(builder.metrics.index_build.appends_total.get(), 1);
        builder.engine.finish().await;
        let (end, query) = (start + 3, async |rig: &Rig, query| rig.query(query).await);
        recalls.push(
            corpus
                .recall((0..end).chain(start..end), |_| true, query)
                .await,
        );
    }
    let ratio = read_bytes / ((TOPICS / 2 * TOPIC_ROWS) as u64 * VECTOR_BYTES);
    println!("read {ratio} times the new vectors; recalls {recalls:.3?}");
    assert!(ratio <= 20, "{ratio}");
    assert!(
        recalls.iter().all(|recall| *recall >= RECALL_MIN),
        "{recalls:.3?}"
    );
}

#[tokio::test(start_paused = true)]
async fn first_query_of_a_tree_reads_few_bytes_in_at_most_seven_round_trips() {
    const QUERIES: usize = 24;
    let mut costs = Vec::new();
    for partition_rows in [1 << 20, 2_000] {
        let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
        let rig = Rig::on(Arc::clone(&bucket), |options| {
            options.compaction.enabled = false;
            options.vector_index.partition_rows = partition_rows;
        });
        let mut corpus = Corpus::new(rig, DIMS, 12, 0.1);
        corpus.add((0..20_000).map(|row| row % TOPICS)).await;
        settle(&corpus.rig).await;
        let (mut max_round_trips, mut total_bytes) = (0, 0);
        let first_query = async |_: &Rig, query: Value| {
            let answer = ask(&server(&bucket, 9), "POST", QUERY, query).await;
            let count = |name: &str| answer["performance"][name].as_u64().expect("a number");
            max_round_trips = count("round_trips").max(max_round_trips);
            total_bytes += count("store_bytes");
            answer
        };
        assert!(corpus.recall(0..QUERIES, |_| true, first_query).await >= RECALL_MIN);
        costs.push((max_round_trips, total_bytes / QUERIES as u64));
    }
    let [(whole_trips, whole_bytes), (tree_trips, tree_bytes)] = costs[..] else {
        unreachable!()
    };
    println!("{costs:?}");
    assert!(whole_trips == 4 && tree_trips <= 7, "{costs:?}");
    assert!(
        tree_bytes <= (whole_bytes * 5 / 4).min(3 << 20),
        "{costs:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn first_query_with_a_filter_takes_few_round_trips_wherever_its_matches_lie() {
    // Under cosine, a scan corrects its estimates.
    for metric in [DistanceMetric::EuclideanSquared, DistanceMetric::Cosine] {
        first_queries_with_filters(metric).await;
    }
}

async fn first_queries_with_filters(metric: DistanceMetric) {
    const ROWS: usize = 30_000;
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    let rig = Rig::on(Arc::clone(&bucket), |options| {
        options.compaction.enabled = false
    });
    let mut corpus = Corpus::new(rig, DIMS, 12, 0.1);
    corpus.metric = metric;
    corpus.add((0..ROWS).map(|row| row * TOPICS / ROWS)).await;
    settle(&corpus.rig).await;
    // From a sixtieth of the rows, which no index is probed for, to a tenth.
    for n_topics in [1, 3, 6] {
        let mut worst = [0; 3];
        let first_query = async |_: &Rig, mut query: Value| {
            query["filters"] = json!(["topic", "Lt", n_topics]);
            let answer = ask(&server(&bucket, 9), "POST", QUERY, query).await;
            let counts = ["round_trips", "store_gets", "store_bytes"]
                .map(|name| answer["performance"][name].as_u64().expect("a number"));
            worst = std::array::from_fn(|at| counts[at].max(worst[at]));
            answer
        };
        let recall = corpus
            .recall(
                (0..96).map(|query| query % TOPICS),
                |topic| topic < n_topics,
                first_query,
            )
            .await;
        let [round_trips, requests, bytes] = worst;
        let case = format!("{metric:?}, {n_topics} topics: {worst:?}, recall {recall:.3}");
        println!("{case}");
        assert!(
            round_trips <= 5 && requests <= 30 && bytes <= 4 << 20,
            "{case}"
        );
        assert!(recall >= RECALL_MIN, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn first_query_reads_a_vector_index_only_if_its_filter_turns_out_wide_enough() {
    const ROWS: usize = 20_000;
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    let rig = Rig::on(Arc::clone(&bucket), |options| {
        options.compaction.enabled = false
    });
    let mut corpus = Corpus::new(rig, DIMS, 12, 0.1);
    corpus.add((0..ROWS).map(|row| row % TOPICS)).await;
    settle(&corpus.rig).await;
    // Statistics take these for independent, and so a quarter of the rows for a sixteenth.
    let wide = json!(["And", [["topic", "Lt", 15], ["Not", ["topic", "Gte", 15]]]]);
    let narrow = json!(["topic", "Lt", 3]);
    let first_query = async |mut query: Value, filter: &Value| {
        query["filters"] = filter.clone();
        ask(&server(&bucket, 9), "POST", QUERY, query).await
    };
    let mut samples = Vec::new();
    for (filter, n_topics) in [(&narrow, 3), (&wide, 15)] {
        let mut sample = (Value::Null, Value::Null);
        let keep_last = async |_: &Rig, query: Value| {
            let answer = first_query(query.clone(), filter).await;
            sample = (query, answer["performance"]["store_bytes"].clone());
            answer
        };
        let recall = corpus.recall(0..24, |topic| topic < n_topics, keep_last);
        assert!(recall.await >= RECALL_MIN, "{filter}");
        samples.push((filter, sample));
    }
    for key in corpus.rig.keys(".vix").await {
        bucket.delete(&key).await.expect("a delete");
    }
    for (filter, (query, bytes_with_index)) in samples {
        let answer = first_query(query, filter).await;
        let reads_the_same = answer["performance"]["store_bytes"] == bytes_with_index;
        assert_eq!(reads_the_same, *filter == narrow, "{filter}");
    }
}

#[tokio::test]
async fn slow_index_is_appended_to_until_a_quarter_of_its_rows_are_replaced() {
    const BATCH_ROWS: u64 = 800;
    // Without structure, the vectors of more dimensions need several times the probes.
    for (dims, is_slow) in [(192, true), (8, false)] {
        let rig = Rig::with(|options| {
            options.compaction.enabled = false;
            options.vector_index.min_rows = 500;
        });
        let row = |id: u64| {
            let random = SeededEntropy::new(id);
            let vector = (0..dims).map(|_| (random.next_u128() % 2_001) as f32 - 1_000.0);
            json!({"id": id, "vector": base64(&Vec::from_iter(vector))})
        };
        let (name, mut counts) = (NamespaceName::parse("t").expect("a name"), Vec::new());
        for ids in [0..64_000, 64_000..68_000, 0..4_000, 4_000..20_000] {
            for start in ids.step_by(BATCH_ROWS as usize) {
                let rows = Vec::from_iter((start..start + BATCH_ROWS).map(row));
                rig.write(json!({"upsert_rows": rows, "distance_metric": "cosine_distance"}))
                    .await;
            }
            rig.post("flush").await;
            rig.engine.compact(&name, false).await.expect("a build");
            let builds = &rig.metrics.index_build;
            counts.push((
                builds.seconds.get_sample_count(),
                builds.appends_total.get(),
            ));
        }
        let n_appends = if is_slow { 2 } else { 3 };
        assert_eq!(counts, [(1, 0), (2, 1), (3, 2), (4, n_appends)], "{dims}");
    }
}
