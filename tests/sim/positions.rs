//! Two consumers of one source, on two servers, beside flushes, compaction, restores, undos, store faults and kills.
//!
//! The write at offset `n` adds document `n` and deletes `n - 2`. So a position tells exactly which documents there must be.

use std::collections::BTreeSet;
use std::sync::Arc;

use elacsym_engine::engine::{Engine, Undo};
use elacsym_engine::error::{Code, Result};
use elacsym_engine::query::request::{AsOf, Point, Query, RankBy};
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::store::StoreKind;
use elacsym_engine::types::document::{Document, RawValue};
use elacsym_engine::types::filter::Filter;
use elacsym_engine::types::position::{Position, PositionChange};
use elacsym_engine::types::write::{DeleteByFilter, DocumentChanges, WriteBatch};
use elacsym_engine::types::{DocId, NamespaceName};
use harness::node::Node;
use harness::seeds::{Outcome, in_virtual_time};
use harness::store::{Store, StoreDefect};
use harness::trap::Trap;
use harness::world::World;

use crate::branches::{Verdict, must, options};

/// Events that must occur in a default run.
pub(crate) const EVENTS: [&str; 4] = [
    "position moved",
    "consumer fenced",
    "consumer killed",
    "position removed",
];

const ROUNDS: u64 = 8;
const SOURCE: &str = "queue";
/// Time for all delayed requests to arrive, milliseconds.
const SETTLE_MS: u64 = 120_000;

fn document(id: u64) -> Document {
    Document {
        id: RawValue::Uint(id),
        attributes: Vec::new(),
    }
}

/// The next write. Without a position, it starts over.
fn write_after(from: &Position, cursor: String) -> WriteBatch {
    let offset = from.offset.unwrap_or(1) + 1;
    let changes = if from.is_empty() {
        DocumentChanges {
            delete_by_filter: Some(DeleteByFilter {
                filter: Filter::And(Vec::new()),
                allow_partial: false,
            }),
            upserts: Some(vec![document(1), document(2)]),
            ..DocumentChanges::default()
        }
    } else {
        DocumentChanges {
            upserts: Some(vec![document(offset)]),
            deletes: Some(vec![RawValue::Uint(offset - 2)]),
            ..DocumentChanges::default()
        }
    };
    let to = Position {
        offset: Some(offset),
        cursor: Some(cursor),
    };
    let position = PositionChange {
        source: SOURCE.to_owned(),
        from: from.clone(),
        to,
    };
    WriteBatch {
        position: Some(position),
        ..changes.into()
    }
}

async fn read_position(engine: &Engine, name: &NamespaceName) -> Result<Position> {
    let positions = engine.describe(name).await?.positions;
    Ok(positions.get(SOURCE).cloned().unwrap_or_default())
}

/// Returns the cursors from which a move was acknowledged.
async fn consume(world: &World, node: &Node, name: &NamespaceName) -> Vec<String> {
    let mut passed = Vec::new();
    let work = async {
        for turn in 0..6 {
            let Ok(from) = read_position(&node.engine, name).await else {
                continue;
            };
            sleep_ms(world.choose(|random| random.below(60))).await;
            match node
                .engine
                .write(
                    name,
                    write_after(&from, format!("{} {turn}", node.label)),
                    None,
                )
                .await
            {
                Ok(_) => {
                    world.count("position moved");
                    passed.extend(from.cursor);
                }
                Err(error) => world.count_many(
                    "consumer fenced",
                    (error.code() == Code::PositionChanged).into(),
                ),
            }
        }
    };
    tokio::select! {
        biased;
        () = node.gate.dead() => world.count("consumer killed"),
        () = Box::pin(work) => {}
    }
    passed
}

/// Faults may make any of these fail.
async fn disturb(world: &World, engine: &Engine, name: &NamespaceName, since: AsOf) {
    sleep_ms(world.choose(|random| random.below(1_500))).await;
    let undo = Undo {
        since: Some(Point::Seq(since)),
        ..Undo::default()
    };
    match world.choose(|random| random.below(4)) {
        0 => drop(engine.flush(name).await),
        1 => drop(engine.compact(name, false).await),
        2 => drop(engine.history().restore_snapshot(name, "first", None).await),
        _ => drop(engine.history().undo(name, &undo).await),
    }
}

async fn audit(world: &World, engine: &Engine, name: &NamespaceName) -> Verdict {
    let Some(offset) = must("describe", read_position(engine, name).await)?.offset else {
        world.count("position removed");
        return Ok(());
    };
    let mut response = must(
        "query",
        engine
            .query(name, &Query::new(RankBy::Id, 100).into())
            .await,
    )?;
    let ids = Vec::from_iter(
        response
            .found
            .remove(0)
            .into_rows()
            .into_iter()
            .map(|row| row.id),
    );
    if ids == [offset - 1, offset].map(DocId::Uint) {
        return Ok(());
    }
    Err(format!("at offset {offset} the documents are {ids:?}"))
}

async fn run(world: &Arc<World>) -> Verdict {
    let kind = world.choose(|random| random.pick(&[StoreKind::Http, StoreKind::Local]));
    let store = Arc::new(Store::new(kind, StoreDefect::None));
    let mut options = options(world);
    options.flush.history_ms = 3_600_000;
    let start = |role: &str| {
        Node::start(
            world,
            &store,
            options,
            None,
            format!("{role}{}", world.now_ms()),
        )
    };
    let (keeper, name) = (
        start("keeper"),
        &NamespaceName::parse("main").expect("a name"),
    );
    must(
        "write",
        keeper
            .engine
            .write(name, write_after(&Position::default(), String::new()), None)
            .await,
    )?;
    must(
        "snapshot",
        keeper.engine.history().create_snapshot(name, "first").await,
    )?;
    let mut passed = BTreeSet::new();
    for _ in 0..ROUNDS {
        let seq = must("describe", keeper.engine.describe(name).await)?.seq;
        let (first, second) = (start("first"), start("second"));
        let (n_writes, is_sent) =
            world.choose(|random| (random.between(1, 12) as usize, random.below(2) == 0));
        *world.trap.lock() = Some(Trap {
            node: first.label.clone(),
            writes: vec!["create "; n_writes].into(),
            is_sent,
        });
        world.set_stormy(world.choose(|random| random.below(2) == 0));
        let (some, others, ()) = futures::join!(
            Box::pin(consume(world, &first, name)),
            Box::pin(consume(world, &second, name)),
            Box::pin(disturb(
                world,
                &keeper.engine,
                name,
                AsOf {
                    seq,
                    namespace: None
                }
            ))
        );
        world.set_stormy(false);
        first.crash(world);
        second.crash(world);
        sleep_ms(SETTLE_MS).await;
        if let Some(cursor) = some
            .into_iter()
            .chain(others)
            .find(|cursor| !passed.insert(cursor.clone()))
        {
            return Err(format!(
                "two writes have moved the position from `{cursor}`"
            ));
        }
        let reader = start("reader");
        Box::pin(audit(world, &reader.engine, name)).await?;
        reader.crash(world);
    }
    Ok(())
}

/// Runs one seed in virtual time.
pub(crate) fn simulate(seed: u64, keep_trace: bool) -> Outcome {
    in_virtual_time(async move {
        let world = Arc::new(World::new(seed, keep_trace));
        if let Err(violation) = Box::pin(run(&world)).await {
            world.alarm(violation);
        }
        Outcome {
            violations: world.alarms(),
            trace_hash: world.trace_hash(),
            trace: world.take_lines(),
            counts: world.counts(),
            virtual_ms: world.now_ms(),
        }
    })
}
