//! Tests that span the modules of the engine, on in-memory stores: commits, reads, names, faults, request budgets.
//!
//! This file and `tools.rs` hold the fixtures.

use std::sync::Arc;

use futures::future::try_join_all;

use self::tools::{changes_of, delete_matches, only_if};
use crate::engine::{Compaction, Engine, EngineOptions, IdempotencyKey, World};
use crate::error::{Code, ErrorKind};
use crate::format::path;
use crate::query::request::{Consistency, Include, Paging, Query, RankBy};
use crate::runtime::{ComputePool, ManualClock, SeededEntropy};
use crate::store::Bucket;
use crate::store::count::{CountingLayer, StoreCounts};
use crate::store::dated::DatedBucket;
use crate::store::fault::{CreateFault, FaultLayer, FaultRates};
use crate::store::object::ObjectBucket;
use crate::telemetry::Metrics;
use crate::types::document::{Document, RawValue};
use crate::types::filter::{CompareOp, Filter};
use crate::types::write::WriteBatch;
use crate::types::{DistanceMetric, DocId, NamespaceName, Timestamp, Value};

mod background;
mod bulk;
mod clusters;
mod compact;
mod degraded;
mod ended;
mod fencing;
mod flush;
mod freshness;
mod fsck;
mod ids;
mod index_build;
mod json;
mod large_runs;
mod listing;
mod live_masks;
mod lives;
mod marks;
mod opening;
mod other_store;
mod own_commits;
mod pages;
mod questions;
mod quiet;
mod read_view;
mod repair;
mod replaced;
mod retention;
mod salvage;
mod segments;
mod settings;
mod sparse;
mod stopped;
mod sum;
mod tail_codes;
mod text;
mod tools;
mod types;
mod usage;
mod vector_index;
mod vectors;
mod void;
mod writes;
mod written;

/// The system's allocator would take a sixth of these tests' time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// An engine with compaction disabled.
fn engine_on(bucket: Arc<dyn Bucket>, seed: u64) -> Engine {
    let compaction = Compaction {
        enabled: false,
        ..Compaction::default()
    };
    let options = EngineOptions {
        compaction,
        ..EngineOptions::default()
    };
    engine_with(bucket, seed, options)
}

fn engine_with(bucket: Arc<dyn Bucket>, seed: u64, options: EngineOptions) -> Engine {
    Engine::new(world_on(bucket, seed), options)
}

/// An engine whose clock moves with the store's.
fn engine_beside(dated: &Arc<DatedBucket>, seed: u64, options: EngineOptions) -> Engine {
    let world = World {
        clock: Arc::clone(dated) as _,
        ..world_on(Arc::clone(dated) as _, seed)
    };
    Engine::new(world, options)
}

fn world_on(bucket: Arc<dyn Bucket>, seed: u64) -> World {
    World {
        bucket,
        disk: None,
        clock: Arc::new(ManualClock::new(Timestamp(1_700_000_000_000))),
        entropy: Arc::new(SeededEntropy::new(seed)),
        compute: Arc::new(ComputePool::new(2).expect("threads start")),
        metrics: Arc::new(Metrics::new().expect("metric names are unique")),
    }
}

fn memory() -> Arc<dyn Bucket> {
    Arc::new(ObjectBucket::memory())
}

fn name() -> NamespaceName {
    NamespaceName::parse("books").expect("a legal name")
}

fn upsert(rows: impl IntoIterator<Item = (i64, i64)>) -> WriteBatch {
    let upserts = rows
        .into_iter()
        .map(|(id, year)| Document {
            id: RawValue::Int(id),
            attributes: vec![
                (Arc::from("year"), RawValue::Int(year)),
                (
                    Arc::from("vector"),
                    RawValue::Numbers {
                        values: vec![id as f64, year as f64],
                        integers: true,
                    },
                ),
            ],
        })
        .collect();
    WriteBatch::upsert(upserts).with_metric(DistanceMetric::EuclideanSquared)
}

fn delete(ids: &[i64]) -> WriteBatch {
    WriteBatch::delete(ids.iter().map(|id| RawValue::Int(*id)).collect())
}

fn all() -> Query {
    Query {
        rank_by: RankBy::Id,
        limit: 10_000,
        per: None,
        refinement: None,
        offset: 0,
        paging: Paging::Off,
        filter: None,
        include: Include::Only(vec!["year".to_owned()]),
        compute: Vec::new(),
        distance_metric: None,
        consistency: Consistency::Strong,
        allow_degraded: false,
    }
}

/// All (id, year) of a namespace, by id.
async fn rows(engine: &Engine) -> Vec<(u64, i64)> {
    let reply = engine.query_one(&name(), all()).await.expect("a reply");
    let row = |row: &crate::query::reply::Row| {
        let id = match row.id {
            DocId::Uint(id) => id,
            ref other => panic!("an id of another kind: {other}"),
        };
        match row.attributes.as_slice() {
            [(_, Value::Int(year))] => (id, *year),
            other => panic!("other attributes: {other:?}"),
        }
    };
    reply.rows.iter().map(row).collect()
}

#[tokio::test]
async fn acknowledged_write_is_seen_by_a_second_engine_at_once() {
    let bucket = memory();
    let (a, b) = (engine_on(Arc::clone(&bucket), 1), engine_on(bucket, 2));
    for round in 0..20 {
        let (writer, reader) = if round % 2 == 0 { (&a, &b) } else { (&b, &a) };
        let written = writer
            .write(&name(), upsert([(round, 1900 + round)]), None)
            .await;
        assert!(written.is_ok(), "round {round}: {written:?}");
        let seen = rows(reader).await;
        assert_eq!(seen.len() as i64, round + 1, "round {round}");
        assert_eq!(seen.last(), Some(&(round as u64, 1900 + round)));
    }
}

#[tokio::test]
async fn cold_open_of_a_multi_block_log_returns_the_same_rows() {
    let bucket = memory();
    let warm = engine_on(Arc::clone(&bucket), 1);
    for step in 0..600_i64 {
        let batch = match step % 3 {
            2 => delete(&[step % 50]),
            _ => upsert([(step % 50, step)]),
        };
        warm.write(&name(), batch, None).await.expect("a commit");
    }
    warm.finish().await;
    let manifests = bucket.list("ns/", None, None).await.expect("a listing");
    let n_manifests = manifests
        .iter()
        .filter(|object| object.key.contains("/manifest/"))
        .count();
    assert_eq!(n_manifests, 2, "one for each block opened after the first");
    let cold = engine_on(Arc::clone(&bucket), 2);
    assert_eq!(rows(&cold).await, rows(&warm).await);

    // Without its advisory objects it opens the same, only slower.
    for object in &manifests {
        if object.key.ends_with("/head") {
            bucket.delete(&object.key).await.expect("deleted");
        }
    }
    bucket
        .delete(&path::name_hint(&name()))
        .await
        .expect("deleted");
    assert_eq!(rows(&engine_on(bucket, 3)).await, rows(&warm).await);
}

#[tokio::test]
async fn concurrent_writes_share_commits_and_all_apply() {
    let bucket = Arc::new(CountingLayer::new(memory()));
    let engine = engine_on(bucket.clone(), 1);
    engine
        .write(&name(), upsert([(0, 0)]), None)
        .await
        .expect("a commit");
    let before = bucket.snapshot();
    let writes = (1..=64).map(|id| {
        let engine = engine.clone();
        async move { engine.write(&name(), upsert([(id, id)]), None).await }
    });
    for outcome in futures::future::join_all(writes).await {
        outcome.expect("a commit");
    }
    let creates = (bucket.snapshot() - before).create;
    assert!(creates <= 8, "64 writes took {creates} commits");
    assert_eq!(rows(&engine).await.len(), 65);
}

#[tokio::test]
async fn only_one_of_several_insert_only_writes_of_an_id_applies() {
    let bucket = memory();
    let (a, b) = (engine_on(Arc::clone(&bucket), 1), engine_on(bucket, 2));
    a.write(&name(), upsert([(0, 0)]), None)
        .await
        .expect("a commit");
    let writes = (1..=64_i64).map(|year| {
        let engine = if year % 2 == 0 { a.clone() } else { b.clone() };
        async move {
            let mut batch = upsert([(7, year)]);
            changes_of(&mut batch).upsert_condition = Some(
                Filter::Compare {
                    attribute: "id".to_owned(),
                    op: CompareOp::Eq,
                    value: RawValue::Null,
                }
                .into(),
            );
            (
                year,
                engine.write(&name(), batch, None).await.expect("a commit"),
            )
        }
    });
    let outcomes = futures::future::join_all(writes).await;
    let applied: Vec<i64> = outcomes
        .iter()
        .filter(|(_, outcome)| outcome.rows_upserted == Some(1))
        .map(|(year, _)| *year)
        .collect();
    assert_eq!(applied.len(), 1, "{applied:?}");
    assert_eq!(rows(&a).await[1], (7, applied[0]));
    assert_eq!(rows(&b).await[1], (7, applied[0]));
}

#[tokio::test]
async fn write_outcome_matches_the_stored_rows_under_a_fault_at_each_create() {
    use CreateFault::{Duplicate, FalseExists, Late, Lose, LoseAnswer, Refuse};
    // Creates of a first write: birth record, first slot, name, the write itself; then one more write.
    for nth in 1..=5 {
        for fault in [Refuse, Lose, LoseAnswer, Late, Duplicate, FalseExists] {
            let inner = memory();
            let faulty: Arc<dyn Bucket> =
                Arc::new(FaultLayer::scripted(Arc::clone(&inner), [(nth, fault)]));
            let engine = engine_on(faulty, 1);
            let mut expected = Vec::new();
            let mut possible = Vec::new();
            for id in 1..=3_i64 {
                match engine.write(&name(), upsert([(id, id)]), None).await {
                    Ok(_) => expected.push((id as u64, id)),
                    Err(error) if error.kind() == ErrorKind::OutcomeUnknown => {
                        possible.push((id as u64, id));
                    }
                    Err(error) => assert_eq!(
                        error.kind(),
                        ErrorKind::Unavailable,
                        "create {nth} {fault:?}: {error}"
                    ),
                }
            }
            let found = rows(&engine_on(inner, 2)).await;
            let context = format!("create {nth} {fault:?}: {found:?}");
            assert!(
                expected.iter().all(|row| found.contains(row)),
                "lost: {context}"
            );
            let legal = |row| expected.contains(row) || possible.contains(row);
            assert!(found.iter().all(legal), "phantom: {context}");
            assert!(
                expected.len() >= 2,
                "one fault failed two writes: {context}"
            );
        }
    }
}

#[tokio::test]
async fn random_store_faults_leave_no_stale_or_rejected_value() {
    for seed in 0..20 {
        let inner = memory();
        let faulty: Arc<dyn Bucket> = Arc::new(FaultLayer::new(
            Arc::clone(&inner),
            FaultRates::network(),
            seed,
        ));
        let engines = [
            engine_on(Arc::clone(&faulty), 2 * seed + 1),
            engine_on(faulty, 2 * seed + 2),
        ];
        // `None` stands for a missing document.
        let mut legal: Vec<Vec<Option<i64>>> = vec![vec![None]; 8];
        for step in 0..60_i64 {
            let id = step % 8;
            let engine = &engines[(step % 3 % 2) as usize];
            match engine.write(&name(), upsert([(id, step)]), None).await {
                Ok(_) => legal[id as usize] = vec![Some(step)],
                Err(error) if error.kind() == ErrorKind::OutcomeUnknown => {
                    legal[id as usize].push(Some(step));
                }
                Err(error) => {
                    assert_eq!(error.kind(), ErrorKind::Unavailable, "seed {seed}: {error}")
                }
            }
        }
        let stored = rows(&engine_on(inner, 1_000 + seed)).await;
        for (id, legal) in (0..).zip(&legal) {
            let mut years = stored.iter().filter(|row| row.0 == id).map(|row| row.1);
            assert!(
                legal.contains(&years.next()) && years.next().is_none(),
                "seed {seed}: id {id} of {stored:?}, legal {legal:?}"
            );
        }
    }
}

#[tokio::test]
async fn write_repeated_with_its_idempotency_key_gives_the_first_outcome_on_any_engine() {
    let bucket = memory();
    let (a, b) = (engine_on(Arc::clone(&bucket), 1), engine_on(bucket, 2));
    let key = |body| Some(IdempotencyKey { key: 9, body });
    let first = a
        .write(&name(), upsert([(1, 1)]), key(1))
        .await
        .expect("a commit");
    b.write(&name(), upsert([(1, 2)]), None)
        .await
        .expect("a commit");
    let again = b
        .write(&name(), upsert([(1, 1)]), key(1))
        .await
        .expect("a repetition");
    assert_eq!((again.seq, again.rows_upserted), (first.seq, Some(1)));
    assert_eq!(rows(&a).await, [(1, 2)], "the repetition wrote nothing");
    let other = b
        .write(&name(), upsert([(1, 3)]), key(2))
        .await
        .expect_err("refused");
    assert_eq!(other.code(), Code::IdempotencyKeyReused);
}

#[tokio::test]
async fn delete_and_recreate_is_seen_by_an_engine_that_holds_the_old_incarnation() {
    let bucket = memory();
    let (a, b) = (engine_on(Arc::clone(&bucket), 1), engine_on(bucket, 2));
    a.write(&name(), upsert([(1, 1)]), None)
        .await
        .expect("a commit");
    assert_eq!(rows(&b).await, [(1, 1)]);
    a.delete(&name()).await.expect("a drop");
    let gone = b.query_one(&name(), all()).await.expect_err("gone");
    assert_eq!(gone.kind(), ErrorKind::NotFound);
    b.write(&name(), upsert([(2, 2)]), None)
        .await
        .expect("a new incarnation");
    assert_eq!(rows(&a).await, [(2, 2)]);
    a.write(&name(), upsert([(3, 3)]), None)
        .await
        .expect("a commit");
    assert_eq!(rows(&b).await, [(2, 2), (3, 3)]);
    let page = a.list("", None, 10).await.expect("a page");
    assert_eq!(page.names, [name()]);
}

#[tokio::test]
async fn store_requests_of_each_operation_keep_to_their_budget() {
    let bucket = Arc::new(CountingLayer::new(memory()));
    let engine = engine_on(bucket.clone(), 1);
    engine
        .write(&name(), upsert([(1, 1)]), None)
        .await
        .expect("a commit");

    let before = bucket.snapshot();
    engine
        .write(&name(), upsert([(2, 2)]), None)
        .await
        .expect("a commit");
    let commit = bucket.snapshot() - before;
    assert_eq!(
        (commit.create, commit.get_range, commit.requests()),
        (1, 1, 2)
    );

    let before = bucket.snapshot();
    rows(&engine).await;
    let probe = bucket.snapshot() - before;
    assert_eq!(
        (probe.get_range, probe.requests()),
        (2, 2),
        "slot, then anchor"
    );

    let before = bucket.snapshot();
    let query = Query {
        consistency: Consistency::Eventual {
            max_staleness_seconds: 60,
        },
        ..all()
    };
    engine.query_one(&name(), query).await.expect("a reply");
    let none = StoreCounts::default();
    assert_eq!(
        bucket.snapshot() - before,
        none,
        "an eventual read asks nothing"
    );
}

#[tokio::test]
async fn corrupt_slot_is_reported_and_never_skipped() {
    let bucket = memory();
    let engine = engine_on(Arc::clone(&bucket), 1);
    for id in 1..=3 {
        engine
            .write(&name(), upsert([(id, id)]), None)
            .await
            .expect("a commit");
    }
    let slots = bucket.list("ns/", None, None).await.expect("a listing");
    let slot = slots
        .iter()
        .find(|object| object.key.ends_with("/wal/000000000000/002"))
        .expect("the third slot");
    let whole = bucket
        .get(&slot.key)
        .await
        .expect("a read")
        .into_bytes()
        .expect("the slot");
    for position in [0, 40, 127, 128, whole.len() - 1] {
        let mut damaged = whole.to_vec();
        damaged[position] ^= 0x10;
        bucket.put(&slot.key, damaged.into()).await.expect("a put");
        let error = engine_on(Arc::clone(&bucket), 2)
            .query_one(&name(), all())
            .await
            .expect_err("damage is an error");
        assert_eq!(
            error.kind(),
            ErrorKind::Corrupted,
            "byte {position}: {error}"
        );
        assert!(
            error.message().contains(&slot.key),
            "byte {position}: {error}"
        );
    }
    bucket.put(&slot.key, whole).await.expect("a put");
    assert_eq!(rows(&engine_on(bucket, 3)).await.len(), 3);
}

#[tokio::test]
async fn refused_first_write_creates_no_namespace() {
    let bucket = memory();
    let engine = engine_on(Arc::clone(&bucket), 1);
    let mut batch = upsert([(1, 1)]);
    batch.distance_metric = None;
    let error = engine
        .write(&name(), batch, None)
        .await
        .expect_err("no metric");
    assert_eq!(error.kind(), ErrorKind::InvalidRequest);
    let missing = engine
        .write(&name(), delete(&[1]), None)
        .await
        .expect_err("no namespace");
    assert_eq!(missing.kind(), ErrorKind::NotFound);
    assert_eq!(bucket.list("", None, None).await.expect("a listing"), []);
}

#[tokio::test]
async fn namespace_listing_returns_live_names_in_pages() {
    let engine = engine_on(memory(), 1);
    for n in 0..7 {
        let name = NamespaceName::parse(&format!("n{n}")).expect("a legal name");
        engine
            .write(&name, upsert([(1, 1)]), None)
            .await
            .expect("a commit");
    }
    engine
        .delete(&NamespaceName::parse("n3").expect("a legal name"))
        .await
        .expect("a drop");
    let mut seen = Vec::new();
    let mut after = None;
    loop {
        let page = engine.list("n", after.as_ref(), 2).await.expect("a page");
        assert!(page.names.len() <= 2);
        seen.extend(page.names.iter().map(ToString::to_string));
        after = page.next_after;
        if after.is_none() {
            break;
        }
    }
    assert_eq!(seen, ["n0", "n1", "n2", "n4", "n5", "n6"]);
}

#[tokio::test]
async fn query_without_a_permit_is_refused_by_the_node_or_namespace_limit() {
    let other = NamespaceName::parse("other").expect("a legal name");
    // With one permit the namespace limit applies. With four, another namespace can take the last.
    for (turns, held_by, expected) in [
        (0, vec![], ErrorKind::Unavailable),
        (4, vec![name(); 3], ErrorKind::QuotaExceeded),
        (4, vec![other; 3], ErrorKind::NotFound),
    ] {
        let world = World {
            bucket: memory(),
            disk: None,
            clock: Arc::new(ManualClock::new(Timestamp(0))),
            entropy: Arc::new(SeededEntropy::new(1)),
            compute: Arc::new(ComputePool::new(1).expect("threads start")),
            metrics: Arc::new(Metrics::new().expect("metric names are unique")),
        };
        let options = EngineOptions {
            max_concurrent_queries: turns,
            query_queue_ms: 1,
            ..EngineOptions::default()
        };
        let engine = Engine::new(world, options);
        let held = held_by
            .iter()
            .map(|name| engine.shared.query_state.admission.acquire(name));
        let _held = try_join_all(held).await.expect("free turns");
        let error = engine.query_one(&name(), all()).await.expect_err("refused");
        assert_eq!(error.kind(), expected, "{error}");
        if expected != ErrorKind::NotFound {
            assert_eq!(error.code(), Code::TooManyQueries);
            assert!(error.retry_after_ms().is_some());
        }
    }
}

#[tokio::test]
async fn namespaces_with_every_legal_form_of_name_work_in_a_local_store() {
    let folder = tempfile::tempdir().expect("a folder");
    let bucket = crate::store::local::LocalBucket::open(folder.path())
        .await
        .expect("a bucket");
    let engine = engine_on(Arc::new(bucket), 1);
    for text in [".tmp-1", "...", "-", "_a.B-9", "0"] {
        let name = NamespaceName::parse(text).expect("a legal name");
        let written = engine.write(&name, upsert([(1, 1)]), None).await;
        assert!(written.is_ok(), "`{text}`: {written:?}");
    }
    let page = engine.list("", None, 10).await.expect("a page");
    assert_eq!(page.names.len(), 5);
}
