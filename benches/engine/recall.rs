//! Recall@10 with default settings and CPU time per search, in process on an in-memory store.
//!
//!     cargo bench --bench recall [-- PART-OF-A-NAME]
//!
//! Each set is searched as one segment, with nothing tuned and with a `target_recall` of 0.99, then the same as three
//! segments, each time once background work is idle. Seeded sets of 5,000 to 100,000 vectors of 32 to 768 dimensions, and real
//! ones where `ELACSYM_DATA_PHOTO_SIFT` and `ELACSYM_DATA_SENTENCES_384` name their folders; each also with one vector a
//! million times as long.

// Timing is what this bench is about.
#![allow(clippy::disallowed_methods)]

#[allow(
    dead_code,
    reason = "the store is in memory: no bucket of a server is opened"
)]
#[path = "../support/engine.rs"]
mod engine;
#[path = "../support/mixture.rs"]
mod mixture;

use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use elacsym_engine::engine::{Engine, EngineOptions, World};
use elacsym_engine::query::request::QueryRequest;
use elacsym_engine::runtime::{ComputePool, SeededEntropy, SystemClock};
use elacsym_engine::store::object::ObjectBucket;
use elacsym_engine::telemetry::Metrics;
use elacsym_engine::types::document::{Document, RawValue};
use elacsym_engine::types::write::WriteBatch;
use elacsym_engine::types::{DistanceMetric, DocId, NamespaceName};
use elacsym_engine::vector::{PreparedQuery, TopK};
use half::f16;

const QUERIES: usize = 300;
const TOP_K: usize = 10;
const BATCH_ROWS: usize = 2_000;
/// Rounds of queries; the last is measured, and the others fill caches.
const ROUNDS: usize = 3;
/// Longer than an engine waits after its segments have changed, before it builds the leaf index.
const INDEX_DELAY: Duration = Duration::from_secs(4);
/// CPU time within [`INDEX_DELAY`] below which an engine counts as idle.
const IDLE_NANOS: u64 = 50_000_000;

struct Set {
    name: String,
    dims: usize,
    metric: DistanceMetric,
    vectors: Vec<f32>,
    queries: Vec<f32>,
}

fn main() {
    let wanted = std::env::args()
        .skip(1)
        .find(|argument| !argument.starts_with('-'));
    let is_wanted = |name: &str| wanted.as_ref().is_none_or(|wanted| name.contains(wanted));
    println!(
        "| set | default | CPU | 0.99 | CPU | 3 segments | CPU | 0.99 | CPU |\n|{}",
        " --- |".repeat(9)
    );
    for (rows, dims) in [5_000, 20_000, 100_000]
        .into_iter()
        .flat_map(|rows| [32, 128, 768].map(|dims| (rows, dims)))
    {
        let name = format!("{rows} x {dims}");
        if !is_wanted(&name) {
            continue;
        }
        let mut vectors = mixture::clustered(rows + QUERIES, dims, 7);
        let queries = vectors.split_off(rows * dims);
        measure_with_long_one(Set {
            name,
            dims,
            metric: DistanceMetric::EuclideanSquared,
            vectors,
            queries,
        });
    }
    if is_wanted("clumps") {
        let mut vectors = mixture::clumps(20_000 + QUERIES, 128, 7);
        let queries = vectors.split_off(20_000 * 128);
        measure(&Set {
            name: "20000 x 128, dense clumps".to_owned(),
            dims: 128,
            metric: DistanceMetric::EuclideanSquared,
            vectors,
            queries,
        });
    }
    for (name, dims, metric) in [
        ("photo-sift", 128, DistanceMetric::EuclideanSquared),
        ("sentences-384", 384, DistanceMetric::Cosine),
    ] {
        let variable = format!("ELACSYM_DATA_{}", name.replace('-', "_").to_uppercase());
        let Ok(folder) = std::env::var(&variable) else {
            println!("SKIPPED {name}: {variable} unset");
            continue;
        };
        if is_wanted(name) {
            // Cargo runs a bench in its package's folder; a relative path starts at the repository's root.
            let folder = Path::new("../..").join(folder);
            let read = |file: &str| numbers(&folder.join(file));
            measure_with_long_one(Set {
                name: name.to_owned(),
                dims,
                metric,
                vectors: read("base.npy.gz"),
                queries: read("queries.npy"),
            });
        }
    }
}

/// Measures a set as it is, and with one vector a million times as long.
fn measure_with_long_one(mut set: Set) {
    measure(&set);
    set.name += ", one 10^6 times as long";
    set.vectors[..set.dims].iter_mut().for_each(|x| *x *= 1e6);
    measure(&set);
}

/// Reads a NumPy file of `uint8` or `float16`.
fn numbers(path: &Path) -> Vec<f32> {
    let mut bytes = std::fs::read(path).expect("a file");
    if path.extension().is_some_and(|extension| extension == "gz") {
        let mut whole = Vec::new();
        let mut unpacked = flate2::read::GzDecoder::new(&bytes[..]);
        unpacked.read_to_end(&mut whole).expect("gzip");
        bytes = whole;
    }
    let head = 10 + usize::from(u16::from_le_bytes([bytes[8], bytes[9]]));
    let (head, values) = bytes.split_at(head);
    match String::from_utf8_lossy(head).contains("f2") {
        true => values
            .as_chunks()
            .0
            .iter()
            .map(|value| f16::from_le_bytes(*value).to_f32())
            .collect(),
        false => values.iter().map(|value| f32::from(*value)).collect(),
    }
}

fn value(vector: &[f32]) -> RawValue {
    RawValue::Numbers {
        values: vector.iter().copied().map(f64::from).collect(),
        integers: false,
    }
}

/// Prints a line of the table.
fn measure(set: &Set) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime");
    let nearest: Vec<Vec<u64>> = set
        .queries
        .chunks_exact(set.dims)
        .map(|query| nearest(set, query))
        .collect();
    let mut line = format!("| {} |", set.name);
    for segments in [1, 3] {
        let (engine, name) = runtime.block_on(written(set, segments));
        runtime.block_on(wait_idle());
        for target in [None, Some(0.99)] {
            let (mut hits, mut nanos) = (0, 0);
            for _ in 0..ROUNDS {
                let began = cpu();
                hits = 0;
                for (query, nearest) in set.queries.chunks_exact(set.dims).zip(&nearest) {
                    let asked = asked(query, target);
                    let answers = runtime
                        .block_on(engine.query(&name, &asked))
                        .expect("an answer");
                    let reply = elacsym_engine::query::reply::Reply::from(answers);
                    let is_near =
                        |id: &DocId| matches!(id, DocId::Uint(id) if nearest.contains(id));
                    hits += reply.rows.iter().filter(|row| is_near(&row.id)).count();
                }
                nanos = cpu() - began;
                // Let background tasks run.
                runtime.block_on(async { tokio::time::sleep(Duration::from_millis(50)).await });
            }
            assert!(hits > 0, "nothing found");
            let recall = hits as f64 / (nearest.len() * TOP_K) as f64;
            let micros = nanos as f64 / 1e3 / nearest.len() as f64;
            line += &format!(" {recall:.4} | {micros:.0} us |");
        }
    }
    println!("{line}");
}

/// Runs background tasks, which share this thread, until they have no more work.
async fn wait_idle() {
    loop {
        let began = cpu();
        tokio::time::sleep(INDEX_DELAY).await;
        if cpu() - began < IDLE_NANOS {
            return;
        }
    }
}

/// Cumulative CPU time of this thread, which does all the work, in nanoseconds.
fn cpu() -> u64 {
    let stat = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux");
    let first = stat.split_whitespace().next().expect("a number");
    first.parse().expect("a number")
}

/// Writes a set into `segments` segments.
async fn written(set: &Set, segments: usize) -> (Engine, NamespaceName) {
    let world = World {
        bucket: Arc::new(ObjectBucket::memory()),
        disk: None,
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(SeededEntropy::new(1)),
        compute: Arc::new(ComputePool::inline()),
        metrics: Arc::new(Metrics::new().expect("metrics")),
    };
    let mut options = EngineOptions::default();
    // Segments that are searched often would be merged into one.
    options.compaction.enabled = false;
    let engine = Engine::new(world, options);
    let name = NamespaceName::parse("recall").expect("a name");
    let batches = set.vectors.chunks(BATCH_ROWS * set.dims);
    let flushed_after = batches.len().div_ceil(segments);
    for (at, batch) in batches.enumerate() {
        let first = (at * BATCH_ROWS) as u64;
        let rows = (first..).zip(batch.chunks_exact(set.dims));
        let documents = rows.map(|(id, vector)| Document {
            id: RawValue::Uint(id),
            attributes: vec![("vector".into(), value(vector))],
        });
        let batch = WriteBatch::upsert(documents.collect()).with_metric(set.metric);
        engine.write(&name, batch, None).await.expect("a commit");
        if (at + 1).is_multiple_of(flushed_after) {
            engine.flush(&name).await.expect("a flush");
        }
    }
    engine.flush(&name).await.expect("a flush");
    if segments == 1 {
        engine.compact(&name, false).await.expect("a merge");
    }
    (engine, name)
}

/// The ids of the nearest neighbours, by brute force.
fn nearest(set: &Set, query: &[f32]) -> Vec<u64> {
    let query = PreparedQuery::new(set.metric, query);
    let mut distances = vec![0.0; set.vectors.len() / set.dims];
    query.distances(&set.vectors, &mut distances);
    let mut best = TopK::new(TOP_K);
    for (id, distance) in (0..).zip(distances) {
        best.push(distance, id);
    }
    best.into_sorted().into_iter().map(|(_, id)| id).collect()
}

fn asked(vector: &[f32], target_recall: Option<f64>) -> QueryRequest {
    QueryRequest {
        target_recall,
        ..QueryRequest::from(engine::nearest(vector, TOP_K))
    }
}
