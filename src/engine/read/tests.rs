//! Reads over segments: results must not depend on where the documents are stored.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::output::{self, ScanStats};
use super::source::{ReadContext, Source};
use super::{by_id, search};
use crate::error::{Code, Result};
use crate::filter::{self, RowMask, Target};
use crate::lsm::{Segment, Tail};
use crate::query::bind::{BoundQuery, BoundRank};
use crate::query::compute::BoundCompute;
use crate::query::order::{BoundKey, BoundOrder, BoundPer, OrderBy, bind_order};
use crate::query::plan::Plan;
use crate::query::reply::Row;
use crate::query::request::{Curve, LimitPer, OrderKey, ScoreExpr};
use crate::query::score::BoundScore;
use crate::rows::{self, RowsBuilder};
use crate::runtime::ComputePool;
use crate::segment::SegmentReader;
use crate::segment::tests::{cache, store};
use crate::store::Bucket;
use crate::store::cache::BlockCache;
use crate::store::count::CountingLayer;
use crate::store::object::ObjectBucket;
use crate::types::document::RawValue;
use crate::types::filter::{CompareOp, Filter};
use crate::types::system::Cutoffs;
use crate::types::{
    AttrId, AttributeType, DistanceMetric, DocId, IdKind, NamespaceSchema, ScalarType, Value,
    VectorElement, WalSeq,
};
use crate::vector::ivf::DEFAULT_MISS_RATE;

mod reads;
mod totals;

fn context(compute: Arc<ComputePool>, cache: Arc<BlockCache>) -> Arc<ReadContext> {
    Arc::new(ReadContext {
        compute,
        in_flight: cache.query_share(),
        cache,
        recall_floor: Arc::default(),
        plan: None,
        miss_rate: DEFAULT_MISS_RATE,
        scan_bytes: u64::MAX,
        unreadable: Arc::default(),
        warmup: Arc::default(),
        work: None,
    })
}

/// Small numbers from a seed, the same on every machine.
struct Seed(u64);

impl Seed {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn below(&mut self, end: u64) -> u64 {
        self.next() % end
    }

    fn pick<'a, T>(&mut self, choices: &'a [T]) -> &'a T {
        &choices[self.below(choices.len() as u64) as usize]
    }
}

const DIMS: u32 = 4;
const N_IDS: u64 = 4_000;
const N_SEGMENTS: usize = 3;

type Document = Vec<(AttrId, Value)>;

/// The schema after `age` changes: attributes are added over time, and an early one is dropped at the end.
fn schema_at(age: usize) -> NamespaceSchema {
    let scalar = AttributeType::Scalar;
    let steps: [&[(&str, AttributeType)]; N_SEGMENTS + 1] = [
        &[
            ("int", scalar(ScalarType::Int)),
            ("dropped", scalar(ScalarType::Int)),
            ("tags", AttributeType::ArrayUnknown),
        ],
        &[
            (
                "vector",
                AttributeType::Vector {
                    dims: DIMS,
                    element: VectorElement::F32,
                },
            ),
            ("text", scalar(ScalarType::String)),
        ],
        &[("float", scalar(ScalarType::Float))],
        &[("flag", scalar(ScalarType::Bool))],
    ];
    let mut schema = NamespaceSchema {
        id_kind: Some(IdKind::Uint),
        metric: Some(DistanceMetric::EuclideanSquared),
        ..NamespaceSchema::default()
    };
    for step in steps.iter().take(age + 1) {
        for (name, kind) in *step {
            schema.add(name, *kind, true).expect("a legal attribute");
        }
    }
    if age > 0 {
        // Lists that were always empty gain an element type.
        let tags = schema.attributes.get_mut("tags").expect("declared");
        tags.kind = AttributeType::Array(ScalarType::Int);
    }
    if age == N_SEGMENTS {
        schema.attributes.remove("dropped");
    }
    schema
}

/// Few distinct values, so that ties are common.
fn value(seed: &mut Seed, kind: AttributeType) -> Value {
    match kind {
        AttributeType::Scalar(ScalarType::Int) => Value::Int(seed.below(9) as i64 - 4),
        AttributeType::Scalar(ScalarType::Float) => {
            Value::Float(*seed.pick(&[-1.5, -0.0, 0.0, 2.0]))
        }
        AttributeType::Scalar(ScalarType::Bool) => Value::Bool(seed.below(2) == 0),
        AttributeType::Scalar(_) => Value::String((*seed.pick(&["", "a", "ab", "é"])).into()),
        AttributeType::Array(_) => {
            let len = seed.below(3);
            Value::Array((0..len).map(|_| Value::Int(seed.below(4) as i64)).collect())
        }
        AttributeType::ArrayUnknown => Value::Array([].into()),
        AttributeType::Bytes => Value::Bytes([seed.below(3) as u8].into()),
        AttributeType::Sparse | AttributeType::SparseF32 => {
            Value::Sparse([("a".into(), seed.below(3) as f32)].into())
        }
        AttributeType::Vector { dims, .. } => {
            let components = (0..dims).map(|_| seed.below(3) as f32 - 1.0);
            Value::Vector(components.collect())
        }
    }
}

fn document(seed: &mut Seed, schema: &NamespaceSchema) -> Document {
    let mut attributes: Vec<_> = schema.attributes.values().collect();
    attributes.sort_by_key(|attribute| attribute.id);
    let mut document = Document::new();
    for attribute in attributes {
        if seed.below(4) > 0 {
            document.push((attribute.id, value(seed, attribute.kind)));
        }
    }
    document
}

fn batch(
    schema: &NamespaceSchema,
    documents: &BTreeMap<u64, Document>,
) -> arrow_array::RecordBatch {
    let mut builder = RowsBuilder::new(schema, documents.len());
    for (id, document) in documents {
        let known_attributes: Document = document
            .iter()
            .filter(|(attr, _)| schema.name_of(*attr).is_some())
            .cloned()
            .collect();
        builder
            .push_row(DocId::Uint(*id), &known_attributes)
            .expect("values of their types");
    }
    builder.finish().expect("a legal batch").1
}

fn tail_of(schema: &NamespaceSchema, documents: &BTreeMap<u64, Document>) -> Tail {
    let mut tail = Tail::default();
    if !documents.is_empty() {
        tail.apply(WalSeq(1), Some(&batch(schema, documents)), None, schema)
            .expect("rows that fit");
    }
    tail
}

/// The same documents twice: all in a tail, and spread over segments of several ages and a tail.
struct World {
    bucket: Arc<dyn Bucket>,
    counting: Arc<CountingLayer>,
    schema: NamespaceSchema,
    segments: Vec<Arc<Segment>>,
    live_masks: Vec<Arc<RowMask>>,
    documents: BTreeMap<u64, Document>,
    together: Source,
    newest: Tail,
}

impl World {
    async fn new(seed: &mut Seed) -> Self {
        let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
        let schema = schema_at(N_SEGMENTS);
        // The documents of each part. A later version supersedes earlier ones.
        let mut places: Vec<BTreeMap<u64, Document>> = vec![BTreeMap::new(); N_SEGMENTS + 1];
        let mut documents = BTreeMap::new();
        let mut newest_place = BTreeMap::new();
        for id in 0..N_IDS {
            for (age, place) in places.iter_mut().enumerate() {
                // Mostly one version, in ranges that overlap, so that stats tell segments apart.
                let is_home_segment = id * 4 / N_IDS == age as u64;
                if seed.below(10) < if is_home_segment { 8 } else { 1 } {
                    let document = document(seed, &schema_at(age));
                    place.insert(id, document.clone());
                    documents.insert(id, document);
                    newest_place.insert(id, age);
                }
            }
            if seed.below(20) == 0 {
                documents.remove(&id);
                newest_place.remove(&id);
            }
        }
        let tail = places.pop().expect("the last place is the tail");
        let tail = tail
            .into_iter()
            .filter(|(id, _)| newest_place.get(id) == Some(&N_SEGMENTS));
        let newest = tail_of(&schema, &tail.collect());
        let (mut segments, mut live_masks) = (Vec::new(), Vec::new());
        for (age, place) in places.iter().enumerate() {
            let old = schema_at(age);
            segments.push(store(&*bucket, age as u32, &[batch(&old, place)], &old).await);
            let ids: Vec<&u64> = place.keys().collect();
            let is_live = |row: usize| newest_place.get(ids[row]) == Some(&age);
            live_masks.push(Arc::new(RowMask::from_fn(ids.len(), is_live)));
        }
        let counting = Arc::new(CountingLayer::new(Arc::clone(&bucket)));
        let compute = Arc::new(ComputePool::new(2).expect("threads start"));
        let together = Source {
            tail: tail_of(&schema, &documents).view(WalSeq(1)),
            schema: Arc::new(schema.clone()),
            segments: Arc::from([]),
            live_masks: Arc::from([]),
            vector_indexes: Arc::default(),
            cutoffs: Cutoffs::default(),
            tail_rows: None,
            is_restricted: false,
            tenants: None,
            name: None,
            others: Arc::default(),
            statistics: None,
            texts: None,
            thesaurus: None,
            spread: None,
            share: None,
            context: context(compute, cache(Arc::clone(&bucket))),
        };
        Self {
            bucket,
            counting,
            schema,
            segments,
            live_masks,
            documents,
            together,
            newest,
        }
    }

    /// The spread state, with cold readers.
    fn spread(&self) -> Source {
        let bucket: Arc<dyn Bucket> = Arc::clone(&self.counting) as Arc<dyn Bucket>;
        let cache = cache(Arc::clone(&bucket));
        let compute = &self.together.context.compute;
        let readers = self.segments.iter().map(|segment| {
            SegmentReader::new(
                Arc::clone(&bucket),
                Arc::clone(&cache),
                Arc::clone(compute),
                Arc::clone(segment),
            )
        });
        Source {
            tail: self.newest.view(WalSeq(1)),
            segments: readers.collect(),
            live_masks: self.live_masks.clone().into(),
            context: context(Arc::clone(compute), cache),
            ..self.together.clone()
        }
    }

    fn gets(&self) -> u64 {
        self.counting.snapshot().requests()
    }

    fn attr(&self, name: &str) -> AttrId {
        self.schema.get(name).expect("declared").id
    }

    fn nearest(&self, limit: usize) -> BoundQuery {
        BoundQuery {
            rank: BoundRank::Vector {
                attribute: self.attr("vector"),
                metric: DistanceMetric::EuclideanSquared,
                vector: vec![0.5, -0.5, 1.0, 0.0],
                exact: false,
            },
            limit,
            offset: 0,
            paged: false,
            continues: false,
            filter: None,
            include: Vec::new(),
            compute: Vec::new(),
            texts: Vec::new(),
        }
    }

    fn bind_filter(&self, filter: &Filter) -> filter::BoundFilter {
        filter::bind(filter, &self.schema).expect("a filter that fits")
    }
}

fn filter_of(seed: &mut Seed, depth: u32) -> Filter {
    let subfilters = |seed: &mut Seed| {
        let n = seed.below(3);
        (0..n).map(|_| filter_of(seed, depth - 1)).collect()
    };
    match seed.below(if depth == 0 { 3 } else { 6 }) {
        0 | 1 => {
            let ops = [
                CompareOp::Eq,
                CompareOp::NotEq,
                CompareOp::Lt,
                CompareOp::Lte,
                CompareOp::Gt,
                CompareOp::Gte,
            ];
            let (attribute, value) = match seed.below(6) {
                0 => ("id", RawValue::Int(seed.below(N_IDS) as i64)),
                1 => ("int", RawValue::Int(seed.below(11) as i64 - 5)),
                2 => (
                    "text",
                    RawValue::String((*seed.pick(&["", "a", "b"])).into()),
                ),
                3 => ("float", RawValue::Float(*seed.pick(&[-2.0, 0.0, 2.0]))),
                4 => ("flag", RawValue::Bool(true)),
                _ => ("int", RawValue::Null),
            };
            Filter::Compare {
                attribute: attribute.to_owned(),
                op: *seed.pick(&ops),
                value,
            }
        }
        2 => {
            let (attribute, end) = *seed.pick(&[("tags", 4), ("int", 6), ("id", N_IDS)]);
            let n = seed.below(3) + 1;
            Filter::In {
                attribute: attribute.to_owned(),
                values: (0..n)
                    .map(|_| RawValue::Int(seed.below(end) as i64))
                    .collect(),
                negated: seed.below(3) == 0,
            }
        }
        3 => Filter::And(subfilters(seed)),
        4 => Filter::Or(subfilters(seed)),
        _ => Filter::Not(Box::new(filter_of(seed, depth - 1))),
    }
}

fn query_of(seed: &mut Seed, world: &World) -> BoundQuery {
    let limit = *seed.pick(&[1, 7, 100, 5_000]);
    let mut query = world.nearest(limit);
    query.offset = *seed.pick(&[0, 0, 3, 150]);
    if seed.below(2) == 0 {
        let keys: Vec<OrderKey> = (0..seed.below(3))
            .map(|_| OrderKey {
                attribute: (*seed.pick(&["id", "int", "text", "float", "flag"])).to_owned(),
                descending: seed.below(2) == 0,
            })
            .collect();
        let by = match keys.is_empty() {
            true if seed.below(3) > 0 => {
                let score = BoundScore::bind(&score_of(seed, 2), &world.schema, &mut Vec::new());
                OrderBy::Score(score.expect("a legal score"))
            }
            true => OrderBy::Keys(Vec::new()),
            false => OrderBy::Keys(bind_order(&keys, &world.schema).expect("legal keys")),
        };
        let per = (seed.below(3) == 0).then(|| {
            let attributes = vec![(*seed.pick(&["int", "text", "flag"])).to_owned()];
            let limit = 1 + seed.below(3) as usize;
            BoundPer::bind(&LimitPer { attributes, limit }, &world.schema).expect("legal")
        });
        query.rank = BoundRank::Order(Arc::new(BoundOrder::new(by, per)));
    } else if let BoundRank::Vector { metric, vector, .. } = &mut query.rank {
        *metric = *seed.pick(&DistanceMetric::ALL);
        *vector = (0..DIMS).map(|_| seed.below(3) as f32 - 1.0).collect();
    }
    if seed.below(4) > 0 {
        query.filter = Some(world.bind_filter(&filter_of(seed, 2)));
    }
    if seed.below(3) > 0 {
        let attributes = world.schema.attributes.iter();
        let include = attributes.map(|(name, attribute)| (Arc::from(name.as_str()), attribute.id));
        query.include = include.collect();
    }
    if seed.below(3) == 0 {
        let score =
            BoundScore::bind(&score_of(seed, 1), &world.schema, &mut Vec::new()).expect("legal");
        let dist = BoundCompute::VectorDist {
            attribute: world.attr("vector"),
            metric: DistanceMetric::EuclideanSquared,
            vector: vec![1.0; DIMS as usize],
        };
        query.compute = vec![
            ("dist".into(), dist),
            ("score".into(), BoundCompute::Score(score)),
        ];
    }
    query
}

fn by_keys(keys: Vec<BoundKey>) -> BoundRank {
    BoundRank::Order(Arc::new(BoundOrder::new(OrderBy::Keys(keys), None)))
}

fn score_of(seed: &mut Seed, depth: u32) -> ScoreExpr {
    let operands = |seed: &mut Seed| {
        let n = 1 + seed.below(2);
        (0..n).map(|_| score_of(seed, depth - 1)).collect()
    };
    let curve = |seed: &mut Seed| Curve {
        midpoint: *seed.pick(&[0.5, 1.0, 4.0]),
        is_duration: false,
        exponent: *seed.pick(&[1.0, 2.0]),
    };
    let attribute = |seed: &mut Seed| (*seed.pick(&["int", "float"])).to_owned();
    match seed.below(if depth == 0 { 3 } else { 6 }) {
        0 => ScoreExpr::Filter(filter_of(seed, 1)),
        1 => ScoreExpr::Saturate {
            clause: Box::new(ScoreExpr::Attribute(attribute(seed))),
            curve: curve(seed),
        },
        2 => ScoreExpr::Decay {
            clause: Box::new(ScoreExpr::Dist {
                attribute: attribute(seed),
                origin: RawValue::Int(seed.below(5) as i64 - 2),
            }),
            curve: curve(seed),
        },
        3 => ScoreExpr::Sum(operands(seed)),
        4 => ScoreExpr::Max {
            clauses: operands(seed),
            floor: (seed.below(2) == 0).then_some(0.25),
        },
        _ => ScoreExpr::Product {
            weight: *seed.pick(&[0.0, 0.5, 3.0]),
            clause: Box::new(score_of(seed, depth - 1)),
        },
    }
}

#[derive(Debug)]
struct SubqueryOutput {
    rows: Vec<Row>,
    stats: ScanStats,
}

async fn ask(source: &Source, query: &BoundQuery) -> Result<SubqueryOutput> {
    let output::SubqueryOutput {
        result: rows,
        stats,
        ..
    } = search::run(source, &Arc::new(query.clone())).await?;
    Ok(SubqueryOutput { rows, stats })
}

/// A filter on an attribute with an index.
fn ints_from(min_value: i64) -> Filter {
    Filter::Compare {
        attribute: "int".to_owned(),
        op: CompareOp::Gte,
        value: RawValue::Int(min_value),
    }
}

/// The planner's own choice, then each plan forced.
fn plans() -> impl Iterator<Item = Option<Plan>> {
    std::iter::once(None).chain(Plan::ALL.map(Some))
}

#[tokio::test]
async fn random_queries_return_the_same_rows_from_tail_and_segments_under_every_plan() {
    let (mut n_pruned, mut answers) = (0, 0);
    for world_seed in 0..4 {
        let mut seed = Seed(world_seed);
        let world = World::new(&mut seed).await;
        let spread = world.spread();
        assert_eq!(spread.live_rows(), world.documents.len() as u64);
        for round in 0..80 {
            let query = query_of(&mut seed, &world);
            let expected = ask(&world.together, &query).await.expect("an answer");
            let output = ask(&spread, &query).await.expect("an answer");
            for plan in plans() {
                let source = spread.clone().with_plan(plan);
                let output = ask(&source, &query).await.expect("an answer");
                assert!(
                    output.rows == expected.rows,
                    "world {world_seed} round {round} {plan:?}: {query:?}\nfound {:?}\nexpected {:?}",
                    output.rows,
                    expected.rows
                );
            }
            assert_eq!(
                output.stats.segments_searched + output.stats.segments_pruned,
                N_SEGMENTS as u64
            );
            n_pruned += output.stats.segments_pruned;
            answers += u64::from(!output.rows.is_empty());
        }
    }
    // The queries are not all trivial.
    assert!(n_pruned > 50 && answers > 200, "{n_pruned} {answers}");
}

#[tokio::test]
async fn query_fails_with_object_missing_if_a_segment_file_is_deleted() {
    let world = World::new(&mut Seed(10)).await;
    let path = &world.segments[1].parquet.path;
    world.bucket.delete(path).await.expect("it is gone");
    let error = ask(&world.spread(), &world.nearest(5)).await;
    assert_eq!(error.expect_err("no vectors").code(), Code::ObjectMissing);
}

#[tokio::test]
async fn fetch_by_id_returns_the_live_versions_in_segments() {
    let world = World::new(&mut Seed(11)).await;
    let spread = world.spread();
    let ids: Vec<DocId> = (0..N_IDS + 5).map(DocId::Uint).collect();
    let attrs: Vec<AttrId> = world
        .schema
        .attributes
        .values()
        .map(|attribute| attribute.id)
        .collect();
    let documents = by_id::documents(&spread.segments, &spread.live_masks, &ids, &attrs).await;
    let documents = documents.expect("documents");
    let n_live: usize = spread
        .live_masks
        .iter()
        .map(|live_mask| live_mask.count())
        .sum();
    assert!(n_live > 1_000);
    assert_eq!(documents.len(), n_live);
    for id_number in 0..N_IDS {
        let Some(document) = documents.get(&DocId::Uint(id_number)) else {
            continue;
        };
        let expected = &world.documents[&id_number];
        for attr in &attrs {
            let expected_entry = expected
                .iter()
                .find(|(expected_attr, _)| expected_attr == attr);
            let expected_entry = expected_entry.map_or(Value::Null, |(_, value)| value.clone());
            assert_eq!(
                rows::value_at(document, *attr, 0),
                expected_entry,
                "id {id_number}"
            );
        }
    }
}

#[tokio::test]
async fn scanned_rows_counts_only_live_rows() {
    let world = World::new(&mut Seed(12)).await;
    let output = ask(&world.spread(), &world.nearest(1)).await;
    let stats = output.expect("an answer").stats;
    assert_eq!(stats.scanned_rows, world.documents.len() as u64);
}
