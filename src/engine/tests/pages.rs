//! Pagination over one state, on the original node and on others, and historical reads.

use super::tools::{by_year, count_of, flush, write};
use super::*;
use crate::error::Code;
use crate::lsm::Rotation;
use crate::query::cursor::Cursor;
use crate::query::reply::QueryResponse;
use crate::query::request::{Aggregate, AsOf, Fold, GroupBy, Paging, QueryRequest, Subquery};
use crate::types::WalSeq;

fn page(query: Query, limit: usize, cursor: Option<Cursor>) -> QueryRequest {
    let paging = match &cursor {
        None => Paging::First,
        Some(cursor) => Paging::After(Arc::clone(&cursor.place)),
    };
    QueryRequest {
        as_of: cursor.map(|cursor| cursor.as_of().into()),
        ..QueryRequest::from(Query {
            limit,
            paging,
            ..query
        })
    }
}

fn at(query: Query, seq: WalSeq) -> QueryRequest {
    QueryRequest {
        as_of: Some(
            AsOf {
                seq,
                namespace: None,
            }
            .into(),
        ),
        ..QueryRequest::from(query)
    }
}

fn ids(answers: QueryResponse) -> Vec<u64> {
    let rows = crate::query::reply::Reply::from(answers).rows;
    let id = |row: crate::query::reply::Row| match row.id {
        DocId::Uint(id) => id,
        other => panic!("an id of another kind: {other}"),
    };
    rows.into_iter().map(id).collect()
}

/// Two segments, one of which lost rows, and a tail.
async fn library(engine: &Engine) {
    write(engine, upsert((0..40).map(|id| (id, 1_900 + id % 7)))).await;
    flush(engine).await;
    write(engine, upsert((30..60).map(|id| (id, 1_900 + id % 5)))).await;
    write(engine, delete(&[3, 33])).await;
    flush(engine).await;
    write(engine, upsert((55..70).map(|id| (id, 1_903)))).await;
}

/// Changes nearly everything, in the tail and in segments.
async fn change(engine: &Engine, step: i64) {
    write(engine, upsert((0..20).map(|id| (id * 3, 1_890 + step)))).await;
    write(engine, delete(&[step, step + 20, step + 50])).await;
    if step % 2 == 0 {
        flush(engine).await;
    }
}

#[tokio::test]
async fn result_pages_read_one_state_despite_writes_between_them() {
    for (query, limit) in [
        (by_year(false, 10_000), 7),
        (by_year(true, 10_000), 9),
        (all(), 16),
    ] {
        let bucket = memory();
        let (a, b) = (engine_on(Arc::clone(&bucket), 1), engine_on(bucket, 2));
        library(&a).await;
        let everything = a.query(&name(), &query.clone().into()).await;
        let everything = ids(everything.expect("an answer"));
        let (mut found, mut cursor, mut step) = (Vec::new(), None, 0);
        loop {
            // Pagination can continue on any node.
            let reader = if step % 3 == 1 { &b } else { &a };
            let asked = page(query.clone(), limit, cursor);
            let mut answers = reader.query(&name(), &asked).await.expect("a page");
            cursor = answers.next.take();
            let rows = ids(answers);
            assert_eq!(
                rows.len() == limit,
                cursor.is_some() || found.len() + limit == everything.len()
            );
            found.extend(rows);
            if cursor.is_none() {
                break;
            }
            change(&a, step).await;
            step += 1;
        }
        assert_eq!(found, everything);
        assert!(step > 3, "{step}");
    }
}

#[tokio::test]
async fn all_pages_of_an_aggregation_read_the_same_state() {
    let engine = engine_on(memory(), 1);
    library(&engine).await;
    let ask = |limit, cursor: Option<Cursor>, paging| QueryRequest {
        as_of: cursor.map(|cursor| cursor.as_of().into()),
        subqueries: vec![Subquery::Totals(Aggregate {
            offset: 0,
            folds: vec![("n".to_owned(), Fold::Count)],
            groups: vec![GroupBy {
                label: "year".to_owned(),
                attribute: "year".to_owned(),
                each: false,
            }],
            limit,
            paging,
            filter: None,
        })],
        ..QueryRequest::from(all())
    };
    let groups = |answers: &QueryResponse| match answers.found.as_slice() {
        [crate::query::reply::SubqueryResult::Groups { groups, .. }] => groups.clone(),
        other => panic!("no groups: {other:?}"),
    };
    let everything = engine.query(&name(), &ask(100, None, Paging::Off)).await;
    let everything = groups(&everything.expect("an answer"));
    assert!(everything.len() > 4, "{everything:?}");
    let (mut found, mut cursor, mut paging) = (Vec::new(), None, Paging::First);
    loop {
        let asked = ask(2, cursor, paging);
        let answers = engine.query(&name(), &asked).await.expect("a page");
        found.extend(groups(&answers));
        cursor = answers.next;
        let Some(next) = &cursor else {
            break;
        };
        paging = Paging::After(Arc::clone(&next.place));
        change(&engine, 2).await;
    }
    assert_eq!(found, everything);
}

#[tokio::test]
async fn past_state_is_rebuilt_from_the_log_on_a_cold_node() {
    let bucket = memory();
    let writer = engine_on(Arc::clone(&bucket), 1);
    let mut seen: Vec<(WalSeq, Vec<u64>)> = Vec::new();
    for step in 0..30_i64 {
        let seq = match step % 4 {
            3 => write(&writer, delete(&[step % 11])).await,
            _ => write(&writer, upsert([(step % 13, 1_900 + step)])).await,
        };
        let answers = writer.query(&name(), &by_year(false, 10_000).into()).await;
        seen.push((seq, ids(answers.expect("an answer"))));
        if step % 9 == 8 {
            flush(&writer).await;
        }
    }
    // Newest first, so that no state is derived from a cached earlier one.
    let world = world_on(bucket, 2);
    let metrics = Arc::clone(&world.metrics);
    // A merge would make a state that is newer than all of them.
    let options = EngineOptions {
        compaction: Compaction {
            enabled: false,
            ..Compaction::default()
        },
        ..EngineOptions::default()
    };
    let reader = Engine::new(world, options);
    let opened = || metrics.query.past_states_total.get();
    for (seq, expected) in seen.iter().rev().chain(&seen) {
        let answers = reader
            .query(&name(), &at(by_year(false, 10_000), *seq))
            .await;
        let answers = answers.expect("an answer");
        assert_eq!(answers.coverage.as_of_seq, *seq);
        assert_eq!(ids(answers), *expected, "at {seq}");
    }
    // The newest state is already open. The others are read once and cached.
    assert_eq!(opened(), seen.len() as u64 - 1);
    let future = reader.query(&name(), &at(all(), WalSeq(9_999))).await;
    let error = future.expect_err("it is not there yet");
    assert_eq!(error.code(), Code::AsOfNotReached);
    let unborn = reader.query(&name(), &at(all(), WalSeq(0))).await;
    assert_eq!(
        unborn.expect_err("no such state").code(),
        Code::StateNotRetained
    );
}

#[tokio::test]
async fn idle_past_state_is_evicted_and_reloaded_on_demand() {
    let mut world = world_on(memory(), 1);
    let clock = Arc::new(ManualClock::new(Timestamp(1_700_000_000_000)));
    world.clock = Arc::clone(&clock) as Arc<dyn crate::types::Clock>;
    let metrics = Arc::clone(&world.metrics);
    let engine = Engine::new(world, EngineOptions::default());
    library(&engine).await;
    let first = engine.query(&name(), &page(all(), 10, None)).await;
    let cursor = first.expect("a page").next.expect("more follow");
    change(&engine, 1).await;
    let opened = || metrics.query.past_states_total.get();
    for (advance_ms, expected) in [(0, 0), (200_000, 0), (200_000, 0), (300_000, 1), (0, 1)] {
        clock.advance_ms(advance_ms);
        engine.jobs().close_idle(u64::MAX);
        let asked = page(all(), 10, Some(cursor.clone()));
        let rows = ids(engine.query(&name(), &asked).await.expect("a page"));
        assert_eq!(rows, [11, 12, 13, 14, 15, 16, 17, 18, 19, 20]);
        assert_eq!(opened(), expected, "after {advance_ms} ms");
    }
}

#[tokio::test]
async fn cursor_into_a_truncated_log_fails_with_state_not_retained() {
    let bucket = memory();
    let options = EngineOptions {
        keep_blocks: 0,
        // Only the test's requests should append to the log.
        compaction: Compaction {
            enabled: false,
            ..Compaction::default()
        },
        history_ms: 0,
        rotation: Rotation {
            slots_max: 4,
            ..Rotation::default()
        },
        ..EngineOptions::default()
    };
    let writer = engine_with(Arc::clone(&bucket), 1, options);
    library(&writer).await;
    let first = writer.query(&name(), &page(all(), 10, None)).await;
    let cursor = first.expect("a page").next.expect("more follow");
    for step in 0..12 {
        change(&writer, step).await;
    }
    // A node with the state cached still serves it.
    let asked = page(all(), 10, Some(cursor));
    let rows = ids(writer.query(&name(), &asked).await.expect("a page"));
    assert_eq!(rows.first(), Some(&11));
    let reader = engine_on(bucket, 2);
    let error = reader.query(&name(), &asked).await.expect_err("truncated");
    assert_eq!(error.code(), Code::StateNotRetained);
    assert_eq!(error.kind(), ErrorKind::Gone);
}

#[tokio::test]
async fn log_is_kept_for_history_and_truncated_after_retention_expires() {
    let bucket = memory();
    let mut world = world_on(Arc::clone(&bucket), 1);
    // Long before any object is written, by the store's dates.
    let clock = Arc::new(ManualClock::new(Timestamp(0)));
    world.clock = Arc::clone(&clock) as Arc<dyn crate::types::Clock>;
    let options = EngineOptions {
        keep_blocks: 0,
        // Only the test's requests should append to the log.
        compaction: Compaction {
            enabled: false,
            ..Compaction::default()
        },
        rotation: Rotation {
            slots_max: 4,
            ..Rotation::default()
        },
        ..EngineOptions::default()
    };
    let writer = Engine::new(world, options);
    library(&writer).await;
    let seq = write(&writer, upsert([(1, 1_850)])).await;
    let before = ids(writer
        .query(&name(), &all().into())
        .await
        .expect("an answer"));
    for step in 0..9 {
        change(&writer, step).await;
    }
    let slots = async || count_of(&*bucket, "/wal/").await;
    let n_slots = slots().await;
    let past = |seed| {
        let reader = engine_on(Arc::clone(&bucket), seed);
        async move { reader.query(&name(), &at(all(), seq)).await }
    };
    assert_eq!(ids(past(2).await.expect("it is kept")), before);
    writer.jobs().find_unflushed(&name()).await.expect("a look");
    assert_eq!(slots().await, n_slots, "nothing may go yet");
    // Much later.
    clock.advance_ms(1 << 50);
    writer.jobs().find_unflushed(&name()).await.expect("a look");
    assert!(slots().await < n_slots / 2, "of {n_slots}");
    let error = past(3).await.expect_err("it is over");
    assert_eq!(error.code(), Code::StateNotRetained);
}

#[tokio::test]
async fn cursor_of_a_dropped_namespace_is_refused_even_if_the_name_is_reused() {
    let bucket = memory();
    let (a, b) = (engine_on(Arc::clone(&bucket), 1), engine_on(bucket, 2));
    library(&a).await;
    let first = b.query(&name(), &page(all(), 10, None)).await;
    let cursor = first.expect("a page").next.expect("more follow");
    a.delete(&name()).await.expect("dropped");
    let asked = page(all(), 10, Some(cursor));
    let error = a.query(&name(), &asked).await.expect_err("dropped");
    assert_eq!(error.code(), Code::NamespaceNotFound);
    library(&a).await;
    for engine in [&a, &b] {
        let error = engine
            .query(&name(), &asked)
            .await
            .expect_err("another one");
        assert_eq!(error.code(), Code::StateNotRetained);
    }
    // A cursor of the new incarnation does not apply to the old one, which `b` still holds open.
    let first = a.query(&name(), &page(all(), 10, None)).await;
    let cursor = first.expect("a page").next.expect("more follow");
    let c = engine_on(memory(), 3);
    library(&c).await;
    let error = c
        .query(&name(), &page(all(), 10, Some(cursor.clone())))
        .await;
    assert_eq!(
        error.expect_err("another one").code(),
        Code::StateNotRetained
    );
    let rows = b.query(&name(), &page(all(), 10, Some(cursor))).await;
    assert_eq!(ids(rows.expect("a page")).len(), 10);
}
