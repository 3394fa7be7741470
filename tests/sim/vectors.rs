//! Vector searches, on one node and in shards, beside a node that builds, appends to or moves a vector index and is killed, and beside writes,
//! branches, restores, changes of the tenant attribute and garbage collection.
//!
//! Only the keeper changes documents, one call at a time, so the expected contents are exact.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use elacsym_engine::engine::{Engine, EngineOptions};
use elacsym_engine::error::{ErrorKind, Result};
use elacsym_engine::query::reply::{Dist, Reply};
use elacsym_engine::query::request::{Query, QueryRequest, RankBy};
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::store::StoreKind;
use elacsym_engine::types::document::{AttributeSpec, Document, RawValue, SchemaSpec};
use elacsym_engine::types::filter::{CompareOp, Filter};
use elacsym_engine::types::role::ServerRole;
use elacsym_engine::types::write::WriteBatch;
use elacsym_engine::types::{AttributeType, DistanceMetric, DocId, NamespaceName, ScalarType};
use harness::network::{DISCOVERY_MS, Network};
use harness::node::{Node, NodeOptions};
use harness::seeds::{Outcome, in_virtual_time};
use harness::store::{Store, StoreDefect};
use harness::trap::Trap;
use harness::world::World;

use crate::branches::{Verdict, must, options};

/// The events of a returned row, and of one that an exact search could have returned.
pub(crate) const ROW: &str = "row returned";
pub(crate) const NEAREST_ROW: &str = "row among the nearest";
/// Events that must occur in a default run.
pub(crate) const EVENTS: [&str; 10] = [
    "codes of a tenant searched",
    "task of a tree run",
    "vector index searched",
    "rows appended to a vector index",
    "shard scanned",
    "mask sent",
    "vector index file collected",
    "kill",
    "branch",
    "restore",
];

const ROUNDS: u64 = 8;
const IDS: u64 = 48;
/// Time for all delayed requests to arrive, and for background builds to end, milliseconds.
const SETTLE_MS: u64 = 120_000;
/// With so many dimensions, a segment of 32 rows has codes.
const PADDED_DIMS: usize = 4_096;
/// The attributes that may be the tenant's. Each holds the version modulo its number.
const TENANTS: [(&str, i64); 2] = [("owner", 2), ("team", 3)];
const SNAPSHOT: &str = "first";
const INDEX_FILE: &str = "create .vix";
const SLOT: &str = "create /wal/";
/// The writes of a victim, up to the fatal one.
const TRAPS: [&[&str]; 8] = [
    &[SLOT],
    &[INDEX_FILE],
    &[INDEX_FILE, INDEX_FILE],
    &[INDEX_FILE; 7],
    &[INDEX_FILE; 15],
    &[INDEX_FILE; 30],
    &[INDEX_FILE, SLOT],
    &[INDEX_FILE, "create /manifest/"],
];

/// The version of each document, which determines its vector.
type Documents = BTreeMap<u64, i64>;

struct Simulation {
    world: Arc<World>,
    store: Arc<Store>,
    options: NodeOptions,
    partition_rows: u64,
    dims: usize,
    /// The node that is never killed.
    keeper: Arc<Node>,
    expected: BTreeMap<NamespaceName, Documents>,
    snapshots: BTreeMap<NamespaceName, Documents>,
}

/// A search, and the distance of each row that it may return.
struct Search {
    query: Query,
    limit: usize,
    distances: BTreeMap<u64, f64>,
}

fn start_node(
    world: &Arc<World>,
    store: &Arc<Store>,
    (options, partition_rows): (NodeOptions, u64),
    label: String,
) -> Arc<Node> {
    let adjust = |options: &mut EngineOptions| {
        options.vector_index.min_rows = 4;
        options.vector_index.partition_rows = partition_rows;
        options.vector_index.root_partitions_max = 1;
        options.vector_index.quiet_ms = 50;
    };
    Node::start_with(world, store, options, None, label, adjust)
}

/// Small integers, so that distances are exact.
fn vector_of(version: i64) -> [f64; 3] {
    [11, 13, 17].map(|modulus| (version % modulus) as f64)
}

fn raw_vector(version: i64, dims: usize) -> RawValue {
    let mut values = vector_of(version).to_vec();
    values.resize(dims, 0.0);
    RawValue::Numbers {
        values,
        integers: false,
    }
}

fn schema_with_tenant(tenant: &str) -> SchemaSpec {
    let spec = |name| AttributeSpec {
        tenant: Some(name == tenant),
        ..AttributeSpec::plain(AttributeType::Scalar(ScalarType::Int))
    };
    SchemaSpec {
        attributes: TENANTS
            .map(|(name, _)| (name.to_owned(), spec(name)))
            .into(),
        ..SchemaSpec::default()
    }
}

/// `None` for a call that was refused without effect, as it may be beside faults or the claim of a dead node.
fn unless_unavailable<T>(what: &str, result: Result<T>) -> Verdict<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::Unavailable => Ok(None),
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
        options.compaction.enabled = seed % 2 == 1;
        let partition_rows = [IDS, 6][usize::from(seed % 4 >= 2)];
        let mut simulation = Simulation {
            keeper: start_node(
                &world,
                &store,
                (options, partition_rows),
                "keeper".to_owned(),
            ),
            world: Arc::clone(&world),
            store,
            options,
            partition_rows,
            dims: if seed % 4 == 1 { PADDED_DIMS } else { 3 },
            expected: BTreeMap::new(),
            snapshots: BTreeMap::new(),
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
        let main = NamespaceName::parse("main").expect("a name");
        self.write(&main, IDS).await?;
        must("shard", self.keeper.engine.set_shards(&main, Some(2)).await)?;
        for round in 0..ROUNDS {
            let names = Vec::from_iter(self.expected.keys().cloned());
            let name = self.world.choose(|random| random.pick(&names));
            Box::pin(self.compact_and_kill(&name, round)).await?;
            Box::pin(self.branch_or_restore(&name, round)).await?;
            self.collect(&name).await;
            Box::pin(self.audit(round)).await?;
        }
        Ok(())
    }

    fn below(&self, bound: u64) -> u64 {
        self.world.choose(|random| random.below(bound))
    }

    /// Upserts `n_rows` consecutive ids, deletes the next few, and usually flushes.
    async fn write(&mut self, name: &NamespaceName, n_rows: u64) -> Verdict {
        let (first, n_deletes) = (self.below(IDS), self.below(4).min(IDS - n_rows));
        let mut batch = WriteBatch::default().with_metric(DistanceMetric::EuclideanSquared);
        if self.dims == PADDED_DIMS && (n_rows == IDS || self.below(4) == 0) {
            batch.schema = Some(schema_with_tenant(TENANTS[self.below(2) as usize].0));
        }
        let changes = batch.documents_mut().expect("changes by id");
        let documents = self.expected.entry(name.clone()).or_default();
        for position in 0..n_rows + n_deletes {
            let id = (first + position) % IDS;
            if position >= n_rows {
                documents.remove(&id);
                changes
                    .deletes
                    .get_or_insert_default()
                    .push(RawValue::Uint(id));
                continue;
            }
            let version = self.world.choose(|random| random.below(1_000)) as i64;
            documents.insert(id, version);
            let mut attributes = vec![
                ("vector".into(), raw_vector(version, self.dims)),
                ("version".into(), RawValue::Int(version)),
            ];
            attributes.extend(
                TENANTS.map(|(name, modulus)| (name.into(), RawValue::Int(version % modulus))),
            );
            changes.upserts.get_or_insert_default().push(Document {
                id: RawValue::Uint(id),
                attributes,
            });
        }
        must("write", self.keeper.engine.write(name, batch, None).await)?;
        if self.below(4) > 0 {
            unless_unavailable("flush", self.keeper.engine.flush(name).await)?;
        }
        Ok(())
    }

    /// Lets a new node compact and build until it dies, while the keeper searches and collects.
    async fn compact_and_kill(&mut self, name: &NamespaceName, round: u64) -> Verdict {
        self.write(name, 1 + self.below(8)).await?;
        let victim = start_node(
            &self.world,
            &self.store,
            (self.options, self.partition_rows),
            format!("victim{round}"),
        );
        let trap = self.world.choose(|random| {
            random.strikes(500).then(|| Trap {
                node: victim.label.clone(),
                writes: random.pick(&TRAPS).iter().copied().collect(),
                is_sent: random.strikes(500),
            })
        });
        let has_trap = trap.is_some();
        *self.world.trap.lock() = trap;
        let (is_stormy, if_needed) = (self.below(2) == 0, self.below(3) == 0);
        self.world.set_stormy(is_stormy);
        let compaction = async {
            tokio::select! {
                biased;
                () = victim.gate.dead() => {}
                _ = Box::pin(victim.engine.compact(name, if_needed)) => {}
            }
        };
        let beside = async {
            sleep_ms(self.below(300)).await;
            // In a storm, the outcome of a write could stay unknown.
            if !is_stormy {
                self.write(name, 2).await?;
            }
            self.collect(name).await;
            let search = self.draw_search(name);
            let reply = self
                .keeper
                .engine
                .query_one(name, search.query.clone())
                .await;
            unless_unavailable("search", reply)?.map_or(Ok(()), |reply| self.check(&search, &reply))
        };
        let ((), verdict) = futures::join!(compaction, Box::pin(beside));
        self.world.set_stormy(false);
        sleep_ms(SETTLE_MS).await;
        if self.world.trap.lock().take().is_none() && has_trap {
            self.world.count("kill");
        }
        let n_appends = victim.metrics.index_build.appends_total.get();
        self.world
            .count_many("rows appended to a vector index", n_appends);
        let n_tasks = victim.metrics.index_build.tasks_total.get();
        self.world.count_many("task of a tree run", n_tasks);
        victim.crash(&self.world);
        sleep_ms(SETTLE_MS).await;
        verdict
    }

    async fn branch_or_restore(&mut self, name: &NamespaceName, round: u64) -> Verdict {
        let (engine, documents) = (self.keeper.engine.clone(), self.expected[name].clone());
        match (self.below(4), self.snapshots.get(name).cloned()) {
            (0, _) if self.expected.len() == 1 => {
                let branch = NamespaceName::parse(&format!("branch{round}")).expect("a name");
                if unless_unavailable("branch", engine.history().branch(&branch, name).await)?
                    .is_some()
                {
                    self.world.count("branch");
                    self.expected.insert(branch, documents);
                }
            }
            (1, None) => {
                let outcome = engine.history().create_snapshot(name, SNAPSHOT).await;
                if unless_unavailable("snapshot", outcome)?.is_some() {
                    self.snapshots.insert(name.clone(), documents);
                }
            }
            (1 | 2, Some(snapshot)) => {
                let outcome = engine
                    .history()
                    .restore_snapshot(name, SNAPSHOT, None)
                    .await;
                if unless_unavailable("restore", outcome)?.is_some() {
                    self.world.count("restore");
                    self.expected.insert(name.clone(), snapshot);
                }
            }
            // Also revokes the expired claims of dead nodes.
            _ => {
                unless_unavailable("compact", engine.compact(name, true).await)?;
            }
        }
        Ok(())
    }

    async fn collect(&self, name: &NamespaceName) {
        let n_files = self.store.n_keys(".vix");
        // A pass that fails deletes less.
        let _ = self.keeper.engine.admin().collect(name, false).await;
        if self.store.n_keys(".vix") < n_files {
            self.world.count("vector index file collected");
        }
    }

    /// Searches every namespace through the keeper and through cold nodes. Three of those share its two shards, so one has none.
    async fn audit(&self, round: u64) -> Verdict {
        let mut options = self.options;
        options.compaction.enabled = false;
        let start = |number| {
            let label = format!("cold{round}.{number}");
            start_node(
                &self.world,
                &self.store,
                (options, self.partition_rows),
                label,
            )
        };
        let cold_nodes = Vec::from_iter((0..[1, 3][self.below(2) as usize]).map(start));
        let network = Network::new(&self.world, 0);
        for node in &cold_nodes {
            network.join(node, ServerRole::All);
        }
        sleep_ms(DISCOVERY_MS).await;
        let all_nodes = || cold_nodes.iter().chain([&self.keeper]);
        for name in self.expected.keys() {
            for node in all_nodes() {
                self.search(&node.engine, name).await?;
            }
        }
        network.stop_pings();
        // A search does without an index that has lost a file, so only the repair shows the loss.
        sleep_ms(SETTLE_MS).await;
        for node in all_nodes() {
            if node.metrics.index_build.repairs_total.get() > 0 {
                return Err(format!("{} had to repair an index", node.label));
            }
        }
        cold_nodes.iter().for_each(|node| node.crash(&self.world));
        Ok(())
    }

    async fn search(&self, engine: &Engine, name: &NamespaceName) -> Verdict {
        let search = self.draw_search(name);
        let reply = must("search", engine.query_one(name, search.query.clone()).await)?;
        self.check(&search, &reply)?;
        let request = QueryRequest {
            explain: true,
            ..search.query.into()
        };
        let plans = must("explain", engine.query(name, &request).await)?.found;
        let plans = format!("{plans:?}");
        if plans.contains("leaves are probed") {
            self.world.count("vector index searched");
        }
        if plans.contains("tenants: ") && !plans.contains("tenants: 0 ") {
            self.world.count("codes of a tenant searched");
        }
        Ok(())
    }

    fn draw_search(&self, name: &NamespaceName) -> Search {
        let (target, limit) = (self.below(1_000) as i64, 1 + self.below(5) as usize);
        let min_version = self.world.choose(|random| random.pick(&[0, 0, 400, 950]));
        let rank_by = RankBy::Vector {
            attribute: "vector".to_owned(),
            vector: raw_vector(target, self.dims).into(),
            exact: false,
        };
        let has_tenant = self.dims == PADDED_DIMS && self.below(4) > 0;
        let tenant = has_tenant.then(|| TENANTS[self.below(2) as usize]);
        let compare = |attribute: &str, op, value| Filter::Compare {
            attribute: attribute.to_owned(),
            op,
            value: RawValue::Int(value),
        };
        let by_version = (min_version > 0).then(|| compare("version", CompareOp::Gte, min_version));
        let by_tenant = tenant.map(|(name, _)| compare(name, CompareOp::Eq, 1));
        let filter = by_version
            .into_iter()
            .chain(by_tenant)
            .reduce(|a, b| Filter::And(vec![a, b]));
        let mut distances = BTreeMap::new();
        for (id, version) in &self.expected[name] {
            if *version >= min_version && tenant.is_none_or(|(_, modulus)| version % modulus == 1) {
                let components = vector_of(*version).into_iter().zip(vector_of(target));
                distances.insert(*id, components.map(|(a, b)| (a - b) * (a - b)).sum::<f64>());
            }
        }
        Search {
            query: Query {
                filter,
                ..Query::new(rank_by, limit)
            },
            limit,
            distances,
        }
    }

    /// A near row may be missed, but the rows must be as many as possible, distinct, current and in order.
    fn check(&self, search: &Search, reply: &Reply) -> Verdict {
        let violation = || {
            format!(
                "{:?} among {:?}: {:?}",
                search.query, search.distances, reply.rows
            )
        };
        let mut nearest = Vec::from_iter(search.distances.values().copied());
        nearest.sort_by(f64::total_cmp);
        nearest.truncate(search.limit);
        if reply.rows.len() != nearest.len() {
            return Err(violation());
        }
        let (mut ids, mut last_distance) = (BTreeSet::new(), 0.0);
        for row in &reply.rows {
            let (DocId::Uint(id), Some(Dist::Distance(reported))) = (&row.id, &row.dist) else {
                return Err(violation());
            };
            let distance = *search.distances.get(id).ok_or_else(violation)?;
            if (reported - distance).abs() > 0.01 || distance < last_distance || !ids.insert(*id) {
                return Err(violation());
            }
            last_distance = distance;
            self.world.count(ROW);
            if nearest.last().is_some_and(|farthest| distance <= *farthest) {
                self.world.count(NEAREST_ROW);
            }
        }
        Ok(())
    }
}
