//! Fixture and queries: a small flushed namespace in a local directory (three segments, deletions in the manifest and in an
//! object, a tail), and two more namespaces, one with clustered vectors.

use std::collections::BTreeMap;

use std::sync::Arc;

use bytes::Bytes;
use elacsym_engine::engine::fsck::{self, Finding};
use elacsym_engine::engine::{Compaction, Engine, EngineOptions, World};
use elacsym_engine::error::Result;
use elacsym_engine::format::path;
use elacsym_engine::format::record::{self, Marker, StoreRecord};
use elacsym_engine::query::reply::Row;
use elacsym_engine::query::request::{Consistency, Include, OrderKey, Paging, Query, RankBy};
use elacsym_engine::runtime::{ComputePool, ManualClock, SeededEntropy};
use elacsym_engine::store::{Bucket, StoreOptions, open};
use elacsym_engine::telemetry::Metrics;
use elacsym_engine::types::document::{Document, RawValue};
use elacsym_engine::types::filter::{CompareOp, Filter};
use elacsym_engine::types::write::WriteBatch;
use elacsym_engine::types::{DistanceMetric, NamespaceId, NamespaceName, Timestamp, WalSeq};

use crate::objects::{Objects, read_all};

/// Documents in the first segment: enough that deleting half needs a separate bitmap object.
const DOCUMENTS: i64 = 6_000;

/// A query result and the state it was read from.
#[derive(Debug, PartialEq)]
pub(super) struct QueryOutput {
    pub(super) rows: Vec<Row>,
    pub(super) seq: WalSeq,
    rows_total: u64,
}

pub(super) type QueryOutputs = Vec<Result<QueryOutput>>;

pub(super) struct Library {
    dir: tempfile::TempDir,
    compute: Arc<ComputePool>,
    runtime: tokio::runtime::Runtime,
    objects: Objects,
}

fn name() -> NamespaceName {
    NamespaceName::parse("library").expect("a legal name")
}

/// A second, smaller namespace to swap objects with.
fn other() -> NamespaceName {
    NamespaceName::parse("archive").expect("a legal name")
}

/// A third namespace, with a clustered vector index.
fn atlas() -> NamespaceName {
    NamespaceName::parse("atlas").expect("a legal name")
}

/// Vectors in the atlas: enough to build an index.
const MAPS: i64 = 2_200;

/// The five maps of a place are close together and far from all others, so approximate search is exact.
fn place_of(map: i64) -> RawValue {
    let place = map / 5;
    let number =
        |dim: i64| (place * (dim + 7) * 7_919 % 1_009 + i64::from(dim == 0) * (map % 5)) as f64;
    RawValue::Numbers {
        values: (0..64).map(number).collect(),
        integers: true,
    }
}

fn maps() -> WriteBatch {
    let map = |id: i64| Document {
        id: RawValue::Int(id),
        attributes: vec![(Arc::from("vector"), place_of(id))],
    };
    WriteBatch::upsert((0..MAPS).map(map).collect()).with_metric(DistanceMetric::EuclideanSquared)
}

fn upsert(ids: impl IntoIterator<Item = i64>, round: i64) -> WriteBatch {
    let document = |id: i64| Document {
        id: RawValue::Int(id),
        attributes: vec![
            (
                Arc::from("title"),
                RawValue::String(format!("book {id}").into()),
            ),
            (Arc::from("year"), RawValue::Int(1_900 + round + id % 90)),
            (
                Arc::from("vector"),
                RawValue::Numbers {
                    values: vec![id as f64, round as f64],
                    integers: true,
                },
            ),
        ],
    };
    WriteBatch::upsert(ids.into_iter().map(document).collect())
        .with_metric(DistanceMetric::EuclideanSquared)
}

fn delete(ids: impl IntoIterator<Item = i64>) -> WriteBatch {
    WriteBatch::delete(ids.into_iter().map(RawValue::Int).collect())
}

/// A full scan, a filter, a vector search and a sort.
fn questions() -> Vec<Query> {
    let all = Query {
        rank_by: RankBy::Id,
        limit: 10_000,
        per: None,
        refinement: None,
        offset: 0,
        paging: Paging::Off,
        filter: None,
        include: Include::Everything,
        compute: Vec::new(),
        distance_metric: None,
        consistency: Consistency::Strong,
        allow_degraded: false,
    };
    let filter = Filter::Compare {
        attribute: "year".to_owned(),
        op: CompareOp::Gt,
        value: RawValue::Int(1_985),
    };
    let nearest = RankBy::Vector {
        attribute: "vector".to_owned(),
        vector: RawValue::Numbers {
            values: vec![2_000.0, 1.0],
            integers: true,
        }
        .into(),
        exact: false,
    };
    let key = OrderKey {
        attribute: "year".to_owned(),
        descending: true,
    };
    vec![
        Query {
            rank_by: nearest,
            limit: 5,
            ..all.clone()
        },
        Query {
            filter: Some(filter),
            include: Include::Nothing,
            ..all.clone()
        },
        Query {
            rank_by: RankBy::Order(vec![key]),
            limit: 7,
            ..all.clone()
        },
        all,
    ]
}

/// The maps of some places, and their vectors.
fn questions_of_maps() -> impl Iterator<Item = Query> {
    (0..MAPS).step_by(700).map(|map| Query {
        rank_by: RankBy::Vector {
            attribute: "vector".to_owned(),
            vector: place_of(map).into(),
            exact: false,
        },
        limit: 5,
        ..questions().remove(0)
    })
}

impl Library {
    pub(super) fn build() -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime");
        let mut library = Self {
            dir: tempfile::tempdir().expect("a temporary directory"),
            compute: Arc::new(ComputePool::new(2).expect("threads start")),
            runtime,
            objects: BTreeMap::new(),
        };
        library.runtime.block_on(async {
            let engine = library.engine(1).await;
            let write = async |batch| {
                let written = engine.write(&name(), batch, None).await;
                written.expect("a commit");
            };
            let flush = async || {
                engine.flush(&name()).await.expect("a flush");
            };
            write(upsert(0..DOCUMENTS, 0)).await;
            flush().await;
            // A few rows of the first segment: their bitmap is small.
            write(upsert(5_990..6_200, 1)).await;
            write(delete([17, 4_000])).await;
            flush().await;
            write(delete((0..DOCUMENTS).step_by(2))).await;
            write(upsert([6_195, 7_001, 7_003], 2)).await;
            flush().await;
            for round in 3..9 {
                write(upsert([7_003, 8_000 + round], round)).await;
            }
            write(delete([7_001, 1])).await;
            for round in 0..3 {
                let batch = upsert(100 * round..100 * round + 150, round);
                let written = engine.write(&other(), batch, None).await;
                written.expect("a commit");
                engine.flush(&other()).await.expect("a flush");
            }
            let written = engine.write(&other(), upsert([5, 600], 4), None).await;
            written.expect("a commit");
            let written = engine.write(&atlas(), maps(), None).await;
            written.expect("a commit");
            engine.flush(&atlas()).await.expect("a flush");
            engine.finish().await;
            let record = StoreRecord {
                store: NamespaceId(uuid::Uuid::from_u128(1)),
                conformance: 1,
                level: None,
            };
            let record = Bytes::from(record::encode(&record));
            let store = library.store().await;
            store.put(path::STORE, record).await.expect("a put");
        });
        library.objects = read_all(library.dir.path());
        library
    }

    async fn store(&self) -> Arc<dyn Bucket> {
        let url = format!("file://{}", self.dir.path().display());
        let store = open(&url, &StoreOptions::default()).await;
        store.expect("a directory")
    }

    async fn engine(&self, seed: u64) -> Engine {
        let world = World {
            bucket: self.store().await,
            disk: None,
            clock: Arc::new(ManualClock::new(Timestamp(1_700_000_000_000))),
            entropy: Arc::new(SeededEntropy::new(seed)),
            compute: Arc::clone(&self.compute),
            metrics: Arc::new(Metrics::new().expect("metric names are unique")),
        };
        // A merge would leave unreferenced objects while the cases are counted.
        let compaction = Compaction {
            enabled: false,
            ..Compaction::default()
        };
        let options = EngineOptions {
            compaction,
            ..EngineOptions::default()
        };
        Engine::new(world, options)
    }

    /// All objects as they were written.
    pub(super) fn objects(&self) -> &BTreeMap<String, Vec<u8>> {
        &self.objects
    }

    /// Runs the queries on a cold server.
    pub(super) fn ask(&self) -> QueryOutputs {
        self.runtime.block_on(async {
            let engine = self.engine(2).await;
            // Leave corruption unrepaired; other tests cover repair.
            engine.drain();
            let mut answers = Vec::new();
            let mut asked: Vec<_> = questions()
                .into_iter()
                .map(|query| (name(), query))
                .collect();
            asked.extend(questions().pop().map(|query| (other(), query)));
            asked.extend(questions_of_maps().map(|query| (atlas(), query)));
            for (name, query) in asked {
                let reply = engine.query_one(&name, query).await;
                answers.push(reply.map(|reply| QueryOutput {
                    rows: reply.rows,
                    seq: reply.coverage.as_of_seq,
                    rows_total: reply.coverage.rows_total,
                }));
            }
            engine.finish().await;
            answers
        })
    }

    /// The objects that a store check reports as faulty.
    pub(super) fn check(&self) -> Vec<String> {
        self.runtime.block_on(async {
            let store = self.store().await;
            let clock = Arc::new(ManualClock::new(Timestamp(1_700_000_000_000)));
            let entropy = Arc::new(SeededEntropy::new(3));
            let mut found = Vec::new();
            let mut tell = |finding: &Finding| match finding {
                Finding::Damaged { object, .. }
                | Finding::Missing { object, .. }
                | Finding::Past { object, .. } => {
                    found.push(object.clone());
                }
                Finding::Advisory { .. }
                | Finding::Quarantined { .. }
                | Finding::Skipped { .. } => {}
                Finding::Orphan { object, .. } => found.push(format!("orphan {object}")),
            };
            let done = fsck::check(store, clock, entropy, None, &mut tell).await;
            let done = done.expect("the store answers");
            let is_clean = done.is_clean() && done.past == 0;
            assert_eq!(is_clean, found.is_empty(), "{done:?}: {found:?}");
            found
        })
    }

    /// Overwrites or deletes objects.
    pub(super) fn write(&self, objects: &BTreeMap<String, Option<Vec<u8>>>) {
        for (key, bytes) in objects {
            let path = self.dir.path().join(key);
            match bytes {
                Some(bytes) => std::fs::write(path, bytes).expect("the object can be written"),
                None => std::fs::remove_file(path).expect("the object can be removed"),
            }
        }
    }

    /// Returns the quarantined objects and removes their markers.
    pub(super) fn take_marks(&self) -> Vec<String> {
        let root = self.dir.path().join(path::QUARANTINE);
        if !root.exists() {
            return Vec::new();
        }
        let marks = read_all(&root);
        std::fs::remove_dir_all(&root).expect("the markers can be removed");
        let marked = marks.iter().map(|(key, bytes)| {
            let marker: Marker = record::decode(key, bytes).expect("a marker");
            marker.object
        });
        marked.collect()
    }

    pub(super) fn restore<'a>(&self, keys: impl Iterator<Item = &'a String>) {
        for key in keys {
            let path = self.dir.path().join(key);
            std::fs::write(path, &self.objects[key]).expect("the object can be written");
        }
    }
}
