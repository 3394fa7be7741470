//! Distributed loads, beside a server that writes the same ids, flushes, compacts and collects garbage. Drivers and workers are
//! killed, tasks and commits repeated, and loads abandoned.
//!
//! Every write is repeated until its position is known, so the expected documents of each position are exact. `tests/mixed` has
//! loads beside restores, branches, schema changes, feeds and undo.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use elacsym_engine::engine::{Engine, EngineOptions, IdempotencyKey, LoadJob, Segment};
use elacsym_engine::error::{Code, ErrorKind, Result};
use elacsym_engine::format::{path, wal};
use elacsym_engine::lsm::Entry;
use elacsym_engine::lsm::entry::WriteEntry;
use elacsym_engine::query::reply::{Dist, Reply, Row};
use elacsym_engine::query::request::{AsOf, Query, QueryRequest, RankBy};
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::store::StoreKind;
use elacsym_engine::types::document::{Document, RawValue};
use elacsym_engine::types::write::{DocumentChanges, WriteBatch};
use elacsym_engine::types::{DistanceMetric, DocId, NamespaceName, WalSeq};
use harness::node::{Node, NodeOptions};
use harness::seeds::{Outcome, in_virtual_time};
use harness::store::{Store, StoreDefect};
use harness::trap::Trap;
use harness::world::{Delays, World};

use crate::branches::{Verdict, must, options};
use crate::objects;

/// Events that must occur in a default run.
pub(crate) const EVENTS: [&str; 10] = [
    "load committed",
    "load with rows in its entry",
    "load with an index",
    "load ended",
    "load abandoned",
    "load aborted",
    "task repeated",
    "worker killed",
    "commit found by its repetition",
    "past read",
];

const ROUNDS: u64 = 5;
const IDS: u64 = 16;
const HOUR_MS: u64 = 3_600_000;
/// Time for all delayed requests to arrive, milliseconds.
const SETTLE_MS: u64 = 120_000;
/// Attempts of a call that faults make fail.
const ATTEMPTS_MAX: u32 = 50;
/// The writes of a driver, up to the fatal one.
const TRAPS: [&[&str]; 3] = [
    &["create /wal/"],
    &["create /wal/", "create /wal/", "create /wal/"],
    &["create /manifest/"],
];
/// A flush then takes long enough for a load to commit before it.
const SLOW_UPLOADS: Delays = &[("/seg/", 400)];

/// The version of each document, which is the first component of its vector.
type Documents = BTreeMap<u64, u64>;

#[derive(Debug, Clone, Copy)]
enum Edit {
    Upsert(u64),
    /// Sets another attribute, and so writes again the version that it finds.
    Patch,
    Delete,
}

type Edits = Vec<(u64, Edit)>;

struct Simulation {
    world: Arc<World>,
    store: Arc<Store>,
    options: NodeOptions,
    name: NamespaceName,
    /// The server, which is never killed.
    keeper: Arc<Node>,
    /// All commits by position.
    commits: BTreeMap<WalSeq, Edits>,
    /// The files of segments that no commit names, and the prefixes of loads that were never committed.
    garbage: BTreeSet<String>,
}

fn start_node(
    world: &Arc<World>,
    store: &Arc<Store>,
    options: NodeOptions,
    label: &str,
) -> Arc<Node> {
    let adjust = |options: &mut EngineOptions| {
        options.vector_index.min_rows = 4;
        options.vector_index.quiet_ms = 50;
    };
    let label = format!("{label}{}", world.now_ms());
    Node::start_with(world, store, options, None, label, adjust)
}

fn vector_of(version: u64) -> RawValue {
    RawValue::Numbers {
        values: vec![version as f64, 0.0],
        integers: false,
    }
}

fn batch_of(edits: &[(u64, Edit)]) -> WriteBatch {
    let mut batch = DocumentChanges::default();
    for (id, edit) in edits {
        let id = RawValue::Uint(*id);
        match edit {
            Edit::Upsert(version) => batch.upserts.get_or_insert_default().push(Document {
                id,
                attributes: vec![("vector".into(), vector_of(*version))],
            }),
            Edit::Patch => batch.patches.get_or_insert_default().push(Document {
                id,
                attributes: vec![("is_patched".into(), RawValue::Bool(true))],
            }),
            Edit::Delete => batch.deletes.get_or_insert_default().push(id),
        }
    }
    WriteBatch::from(batch).with_metric(DistanceMetric::EuclideanSquared)
}

/// Repeats a call while it fails for a passing reason.
async fn persist<T: Send, F: Future<Output = Result<T>> + Send>(
    call: impl Fn() -> F + Send + Sync,
) -> Result<T> {
    for _ in 0..ATTEMPTS_MAX {
        match Box::pin(call()).await {
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::Unavailable | ErrorKind::OutcomeUnknown
                ) =>
            {
                sleep_ms(200).await;
            }
            result => return result,
        }
    }
    call().await
}

/// `None` if the load has ended.
fn unless_ended<T>(what: &str, result: Result<T>) -> Verdict<Option<T>> {
    match result {
        Err(error) if error.code() == Code::LoadEnded => Ok(None),
        result => must(what, result).map(Some),
    }
}

/// Runs one seed in virtual time.
pub(crate) fn simulate(seed: u64, keep_trace: bool) -> Outcome {
    in_virtual_time(async move {
        let world = Arc::new(World::new(seed, keep_trace));
        let kind = world.choose(|random| random.pick(&[StoreKind::Http, StoreKind::Local]));
        let store = Arc::new(Store::new(kind, StoreDefect::None));
        let mut options = options(&world);
        (options.compaction.enabled, options.compaction.policy.fan_in) = (seed % 2 == 1, 2);
        options.flush.history_ms = HOUR_MS;
        options.gc.claim_grace_ms = if seed % 4 == 3 { 100 } else { HOUR_MS };
        let mut simulation = Simulation {
            keeper: start_node(&world, &store, options, "keeper"),
            world: Arc::clone(&world),
            store,
            options,
            name: NamespaceName::parse("main").expect("a name"),
            commits: BTreeMap::new(),
            garbage: BTreeSet::new(),
        };
        if let Err(violation) = Box::pin(simulation.run()).await {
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

impl Simulation {
    async fn run(&mut self) -> Verdict {
        let sample = batch_of(&[(0, Edit::Upsert(0))]);
        let declared = self.keeper.engine.loads().declare(&self.name, sample).await;
        must("declare", declared)?;
        for _ in 0..ROUNDS {
            let first_seq = self.commits.keys().next_back().copied();
            Box::pin(self.round()).await?;
            Box::pin(self.audit(first_seq.unwrap_or_default())).await?;
        }
        Box::pin(self.sweep()).await
    }

    fn below(&self, bound: u64) -> u64 {
        self.world.choose(|random| random.below(bound))
    }

    fn start(&self, label: &str) -> Arc<Node> {
        let mut options = self.options;
        options.compaction.enabled = false;
        start_node(&self.world, &self.store, options, label)
    }

    fn arm(&self, node: &Node, writes: &[&'static str]) {
        *self.world.trap.lock() = Some(Trap {
            node: node.label.clone(),
            writes: writes.iter().copied().collect(),
            is_sent: self.below(2) == 0,
        });
    }

    /// Runs one load beside the keeper's work.
    async fn round(&mut self) -> Verdict {
        let driver = self.start("driver");
        let job = must("begin", driver.engine.loads().begin(&self.name).await)?;
        let (is_running, mut dropped) = (AtomicBool::new(true), Vec::new());
        self.world.set_stormy(self.below(2) == 0);
        *self.world.delays.lock() = if self.below(2) == 0 {
            SLOW_UPLOADS
        } else {
            &[]
        };
        let load = async {
            let commit = Box::pin(self.load(&driver, &job, &mut dropped)).await;
            is_running.store(false, Ordering::Relaxed);
            commit
        };
        let (commit, writes, ()) = futures::join!(
            load,
            Box::pin(self.write_while(&is_running)),
            Box::pin(self.maintain_while(&is_running))
        );
        self.world.set_stormy(false);
        *self.world.delays.lock() = &[];
        driver.crash(&self.world);
        sleep_ms(SETTLE_MS).await;
        for (seq, edits) in writes?.into_iter().chain(commit.clone()?) {
            self.commits.entry(seq).or_default().extend(edits);
        }
        let files = dropped.iter().flat_map(Segment::objects);
        self.garbage.extend(files.map(|file| file.path.clone()));
        if commit?.is_none() {
            let prefix = path::segment_prefix(job.namespace);
            self.garbage.insert(format!("{prefix}{:020}/", job.claim.0));
        }
        Ok(())
    }

    /// Returns the commit of a load, unless it ends without one. `dropped` gets the results of repeated tasks.
    async fn load(
        &self,
        driver: &Arc<Node>,
        job: &LoadJob,
        dropped: &mut Vec<Segment>,
    ) -> Verdict<Option<(WalSeq, Edits)>> {
        let (mut edits, mut segments) = (Edits::new(), Vec::new());
        let n_tasks = self.below(10).div_ceil(3);
        for _ in 0..n_tasks {
            let first = self.below(IDS);
            let ids = (first..=first + self.below(IDS / 2)).map(|id| id % IDS);
            let rows = Vec::from_iter(ids.map(|id| (id, Edit::Upsert(self.below(1_000)))));
            if self.below(3) == 0 {
                self.world.count("task repeated");
                dropped.extend(self.run_doomed_task(job, &rows).await);
            }
            let written = persist(|| self.run_task(&driver.engine, job, &rows)).await;
            let Some(written) = unless_ended("task", written)? else {
                return Ok(None);
            };
            segments.extend(written);
            edits.extend(rows);
        }
        if self.below(2) == 0 {
            let index = || {
                driver
                    .engine
                    .loads()
                    .index(&self.name, job, segments.clone())
            };
            match persist(index).await {
                Ok(indexed) => segments = indexed,
                // Its files may have been collected.
                Err(_) if self.options.gc.claim_grace_ms < HOUR_MS => return Ok(None),
                Err(error) => return must("index", Err(error)),
            }
        }
        if n_tasks == 0 || self.below(8) == 0 {
            self.world.count("load abandoned");
            return Ok(None);
        }
        if self.below(6) == 0 {
            self.world.count("load aborted");
            let aborted = persist(|| driver.engine.loads().abort(&self.name, job)).await;
            must("abort", aborted)?;
        }
        let seq = self.commit(driver, job, &segments).await?;
        if let Some(slot) = self.find_commit(job) {
            check_entry(&slot, &edits)?;
        }
        Ok(seq.map(|seq| (seq, edits)))
    }

    async fn run_task(&self, engine: &Engine, job: &LoadJob, rows: &Edits) -> Result<Vec<Segment>> {
        let job = LoadJob {
            segment_rows: 4,
            ..job.clone()
        };
        let mut writer = engine.loads().segment_writer(&self.name, &job).await?;
        for rows in rows.chunks(3) {
            writer.write(batch_of(rows)).await?;
        }
        writer.finish().await
    }

    /// Runs a task on a worker that may die in it.
    async fn run_doomed_task(&self, job: &LoadJob, rows: &Edits) -> Vec<Segment> {
        let worker = self.start("worker");
        self.arm(&worker, &["create .idx", "create .parquet"]);
        let segments = tokio::select! {
            biased;
            () = worker.gate.dead() => {
                self.world.count("worker killed");
                Vec::new()
            }
            segments = Box::pin(self.run_task(&worker.engine, job, rows)) => segments.unwrap_or_default(),
        };
        worker.crash(&self.world);
        segments
    }

    /// Commits through a driver that may die, and then again through another. Returns the position.
    async fn commit(
        &self,
        driver: &Node,
        job: &LoadJob,
        segments: &[Segment],
    ) -> Verdict<Option<WalSeq>> {
        if self.below(2) == 0 {
            self.arm(driver, self.world.choose(|random| random.pick(&TRAPS)));
        }
        let first = tokio::select! {
            biased;
            () = driver.gate.dead() => None,
            outcome = driver.engine.loads().commit(&self.name, job, segments.to_vec()) => outcome.ok(),
        };
        let was_committed = self.find_commit(job).is_some();
        let heir = self.start("heir");
        let second = persist(|| {
            heir.engine
                .loads()
                .commit(&self.name, job, segments.to_vec())
        })
        .await;
        heir.crash(&self.world);
        let seq = unless_ended("commit", second)?.map(|outcome| outcome.seq);
        let slot = self.find_commit(job);
        let logged_seq = slot.as_ref().map(|slot| slot.header.seq);
        if seq != logged_seq || first.as_ref().is_some_and(|first| Some(first.seq) != seq) {
            return Err(format!(
                "the commit is at {logged_seq:?}, but {first:?} and then {seq:?} were reported"
            ));
        }
        let has_index = segments.iter().any(|one| !one.vector_indexes.is_empty());
        for (event, has_occurred) in [
            ("load ended", seq.is_none()),
            ("load committed", seq.is_some()),
            ("load with an index", seq.is_some() && has_index),
            (
                "load with rows in its entry",
                slot.is_some_and(|slot| !slot.effects.is_empty()),
            ),
            (
                "commit found by its repetition",
                was_committed && first.is_none(),
            ),
        ] {
            self.world.count_many(event, has_occurred.into());
        }
        Ok(seq)
    }

    /// Looks for the commit of a load in the store.
    fn find_commit(&self, job: &LoadJob) -> Option<wal::Slot> {
        let listing = self
            .store
            .list(&path::wal_prefix(job.namespace), None, None);
        let slots = listing.iter().rev().filter_map(|object| {
            wal::decode(&object.key, &self.store.get(&object.key, u64::MAX)?).ok()
        });
        slots
            .take_while(|slot| slot.header.seq > job.claim)
            .find(|slot| matches!(&slot.entry, Entry::Write(write) if write.batch == job.batch))
    }

    async fn write_while(&self, is_running: &AtomicBool) -> Verdict<Vec<(WalSeq, Edits)>> {
        let mut commits = Vec::new();
        let longest_pause_ms = self.world.choose(|random| random.pick(&[100, 400]));
        // The writer ends in time for a load that it would hold up.
        while is_running.load(Ordering::Relaxed) && commits.len() < 24 {
            let (upsert, first) = (Edit::Upsert(self.below(1_000)), self.below(IDS));
            let edits = [upsert, upsert, Edit::Patch, Edit::Delete];
            let edits = self.world.choose(|random| {
                Vec::from_iter((first..first + 3).map(|id| (id % IDS, random.pick(&edits))))
            });
            let key = self.world.choose(|random| random.next_u64()).into();
            let key = Some(IdempotencyKey { key, body: 0 });
            let write = || self.keeper.engine.write(&self.name, batch_of(&edits), key);
            commits.push((must("write", persist(write).await)?.seq, edits));
            sleep_ms(self.below(longest_pause_ms)).await;
        }
        Ok(commits)
    }

    /// A call that fails does less. The audit finds any damage.
    async fn maintain_while(&self, is_running: &AtomicBool) {
        let (engine, name) = (&self.keeper.engine, &self.name);
        for _ in (0..8).take_while(|_| is_running.load(Ordering::Relaxed)) {
            sleep_ms(self.below(600)).await;
            match self.below(6) {
                0 => drop(engine.admin().collect(name, false).await),
                1 => drop(engine.compact(name, false).await),
                _ => {
                    let _ = engine.flush(name).await;
                    let _ = engine.compact(name, true).await;
                }
            }
        }
    }

    fn expected(&self, seq: WalSeq) -> Documents {
        let mut documents = Documents::new();
        for (id, edit) in self.commits.range(..=seq).flat_map(|(_, edits)| edits) {
            match edit {
                Edit::Upsert(version) => documents.insert(*id, *version),
                Edit::Patch => None,
                Edit::Delete => documents.remove(id),
            };
        }
        documents
    }

    /// Searches for all documents. Their distances tell their versions.
    async fn check(&self, node: &Node, seq: Option<WalSeq>) -> Verdict {
        let rank_by = RankBy::Vector {
            attribute: "vector".to_owned(),
            vector: vector_of(0).into(),
            exact: false,
        };
        let namespace = None;
        let request = QueryRequest {
            as_of: seq.map(|seq| AsOf { seq, namespace }.into()),
            ..Query::new(rank_by, 2 * IDS as usize).into()
        };
        let reply = Reply::from(must("read", node.engine.query(&self.name, &request).await)?);
        let rows = reply.rows.iter();
        let mut found = Vec::from_iter(rows.map(|row| (row.id.clone(), version_of(row))));
        found.sort();
        let expected = self.expected(seq.unwrap_or(WalSeq(u64::MAX))).into_iter();
        let expected = Vec::from_iter(expected.map(|(id, version)| (DocId::Uint(id), version)));
        if found == expected {
            return Ok(());
        }
        Err(format!(
            "{} as of {seq:?}: expected {expected:?}, found {found:?}",
            node.label
        ))
    }

    /// Reads the present and some positions after `first_seq`, through the keeper and through a cold node.
    async fn audit(&self, first_seq: WalSeq) -> Verdict {
        let cold = self.start("cold");
        self.check(&self.keeper, None).await?;
        self.check(&cold, None).await?;
        for (seq, edits) in self.commits.range(first_seq.next()..) {
            if edits.len() > 3 || self.below(8) == 0 {
                self.world.count("past read");
                self.check(&cold, Some(*seq)).await?;
            }
        }
        cold.crash(&self.world);
        let quarantined = self.store.n_keys("quarantine/");
        let n_repairs = self.keeper.metrics.index_build.repairs_total.get();
        if quarantined + n_repairs > 0 {
            return Err("an object was taken for damaged".to_owned());
        }
        Ok(())
    }

    /// Lets all claims and all history expire. Then no load may have left a claim or a file.
    async fn sweep(&self) -> Verdict {
        let engine = &self.keeper.engine;
        for _ in 0..2 {
            sleep_ms(4 * HOUR_MS).await;
            objects::sweep(&self.world, &self.store, &self.keeper, &self.name).await;
        }
        let claims = must("stats", engine.stats(&self.name).await)?.claims;
        let mut claims = claims.iter();
        if let Some(claim) = claims.find(|(_, kind)| *kind == "write") {
            return Err(format!("the claim {claim:?} never ends"));
        }
        let mut garbage = self.garbage.iter();
        if let Some(key) = garbage.find(|key| self.store.n_keys(key) > 0) {
            return Err(format!("`{key}` is never collected"));
        }
        self.check(&self.start("last"), None).await
    }
}

/// Each id must be live once: in the entry's rows, or in one segment. A flush that began earlier may publish it again.
fn check_entry(slot: &wal::Slot, edits: &Edits) -> Verdict {
    let Entry::Write(WriteEntry {
        load: Some(load), ..
    }) = &slot.entry
    else {
        return Err(format!("{:?} has no load", slot.entry));
    };
    let n_ids = BTreeSet::from_iter(edits.iter().map(|(id, _)| id)).len() as u64;
    let n_live: u64 = load.segments.iter().map(Segment::live_rows).sum();
    let n_rows = slot
        .effects
        .upserts
        .as_ref()
        .map_or(0, |rows| rows.num_rows());
    if n_live + n_rows as u64 == n_ids {
        return Ok(());
    }
    Err(format!(
        "a load of {n_ids} ids has {n_live} live rows, and {n_rows} in its entry"
    ))
}

fn version_of(row: &Row) -> u64 {
    match row.dist {
        Some(Dist::Distance(squared)) => squared.sqrt().round() as u64,
        _ => u64::MAX,
    }
}

#[test]
fn feed_reports_a_loaded_row_whose_claim_is_the_position_of_a_restored_one() {
    let run = async {
        let world = Arc::new(World::new(0, false));
        let store = Arc::new(Store::new(StoreKind::Local, StoreDefect::None));
        let mut options = options(&world);
        options.flush.history_ms = HOUR_MS;
        let node = start_node(&world, &store, options, "node");
        let (engine, name) = (&node.engine, &NamespaceName::parse("main")?);
        let write = |id| engine.write(name, batch_of(&[(id, Edit::Upsert(0))]), None);
        while write(1).await?.seq < WalSeq(12) {}
        let restored_seq = write(0).await?.seq;
        engine.backups().create(name, "old", None, false).await?;
        engine.purge(name).await?;
        write(1).await?;
        engine.backups().restore(name, "old", None, None).await?;
        while write(1).await?.seq.next() < restored_seq {}
        let job = engine.loads().begin(name).await?;
        assert_eq!(job.claim, restored_seq);
        let mut writer = engine.loads().segment_writer(name, &job).await?;
        writer.write(batch_of(&[(0, Edit::Upsert(1))])).await?;
        let segments = writer.finish().await?;
        engine.loads().commit(name, &job, segments).await?;
        let (seq, namespace) = (job.claim, None);
        let request = QueryRequest {
            since: Some(AsOf { seq, namespace }.into()),
            ..Query::new(RankBy::Id, 9).into()
        };
        engine.query(name, &request).await.map(Reply::from)
    };
    let rows = in_virtual_time(Box::pin(run)).expect("no faults").rows;
    let ids = Vec::from_iter(rows.into_iter().map(|row| row.id));
    assert_eq!(ids, [DocId::Uint(0)]);
}
