//! Random histories of marked documents, on two servers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use elacsym_engine::engine::{EngineOptions, Merge, OnConflict, Undo, UnsignedValues};
use elacsym_engine::lsm::erasure_rules::Deadline;
use elacsym_engine::query::request::{AsOf, Include, Point, Query, QueryRequest, RankBy};
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::store::StoreKind;
use elacsym_engine::types::document::{AttributeSpec, Document, RawValue, SchemaSpec};
use elacsym_engine::types::write::{DocumentChanges, WriteBatch};
use elacsym_engine::types::{
    AttributeType, DistanceMetric, FullTextChange, NamespaceName, ScalarType, WalSeq,
};
use harness::node::{Node, NodeOptions};
use harness::store::{Store, StoreDefect};
use harness::trap::Trap;
use harness::world::World;

use super::scan::{Mark, OpenDisk, vector};
use crate::branches::{Verdict, must, options};

/// The number of ids.
pub(super) const DOCUMENTS: u64 = 8;
pub(super) const MINUTE_MS: u64 = 60_000;
pub(super) const UNDELETE_MS: u64 = 60 * MINUTE_MS;
const NAMESPACES_MAX: usize = 3;

pub(super) struct Cluster {
    pub(super) world: Arc<World>,
    pub(super) store: Arc<Store>,
    options: NodeOptions,
    deadline: Option<Deadline>,
    /// So few make a tree of most vector indexes.
    partition_rows: u64,
    pub(super) nodes: Vec<Arc<Node>>,
    pub(super) disks: [Arc<OpenDisk>; 2],
    /// The live namespaces.
    pub(super) names: Vec<NamespaceName>,
    /// The document of each upsert.
    pub(super) versions: Vec<u64>,
    /// Under a deadline, the documents that the existing backups were made of, as text.
    pub(super) backed_up_text: String,
    n_labels: u64,
    /// Whether `main` was deleted and written anew. It is then no relative of the branches that it had.
    pub(super) has_reused_name: bool,
}

pub(super) fn name(text: &str) -> NamespaceName {
    NamespaceName::parse(text).expect("a name")
}

pub(super) fn id(document: u64) -> RawValue {
    RawValue::String(Mark::Id(document).text().into())
}

impl Cluster {
    pub(super) fn start(world: &Arc<World>, deadline: Option<Deadline>) -> Self {
        let kind = world.choose(|random| random.pick(&[StoreKind::Http, StoreKind::Local]));
        let mut options = options(world);
        options.gc.undelete_grace_ms = UNDELETE_MS;
        world.choose(|random| {
            options.compaction.enabled = random.below(2) == 0;
            options.compaction.policy.fan_in = 2;
            options.flush.keep_blocks = random.pick(&[0, 100]);
            // Without erasure, this would keep everything.
            options.flush.history_ms =
                deadline.map_or(u64::from(u32::MAX), |deadline| deadline.total_ms / 6);
        });
        let store = Arc::new(Store::new(kind, StoreDefect::None));
        let mut cluster = Self {
            disks: [(); 2].map(|()| Arc::new(OpenDisk::new(&store))),
            partition_rows: world.choose(|random| random.pick(&[2, 1_000_000])),
            world: Arc::clone(world),
            store,
            options,
            deadline,
            nodes: Vec::new(),
            names: vec![name("main")],
            versions: Vec::new(),
            backed_up_text: String::new(),
            n_labels: 0,
            has_reused_name: false,
        };
        cluster.nodes = vec![cluster.start_node(0), cluster.start_node(1)];
        cluster
    }

    fn start_node(&self, number: usize) -> Arc<Node> {
        let (label, disk) = (
            format!("node{number}-{}", self.world.now_ms()),
            Arc::clone(&self.disks[number]),
        );
        let adjust = |options: &mut EngineOptions| {
            options.erasure_deadline = self.deadline;
            (options.vector_index.min_rows, options.vector_index.quiet_ms) = (2, 50);
            options.vector_index.partition_rows = self.partition_rows;
            options.vector_index.root_partitions_max = usize::from(self.partition_rows > 2);
        };
        Node::start_with(
            &self.world,
            &self.store,
            self.options,
            Some(disk),
            label,
            adjust,
        )
    }

    /// Replaces a node by a new one with the same disk.
    pub(super) async fn restart(&mut self, number: usize) {
        self.nodes[number].crash(&self.world);
        sleep_ms(MINUTE_MS).await;
        self.nodes[number] = self.start_node(number);
    }

    /// Lets the first node die at one of its next writes to the store.
    pub(super) fn set_trap(&self) {
        *self.world.trap.lock() = Some(self.world.choose(|random| {
            let (verb, n_max) = random.pick(&[
                ("create ", 40),
                ("create ", 12),
                ("put ", 20),
                ("delete ", 20),
            ]);
            Trap {
                node: self.nodes[0].label.clone(),
                writes: vec![verb; random.between(1, n_max) as usize].into(),
                is_sent: random.below(2) == 0,
            }
        }));
    }

    pub(super) fn any_node(&self) -> Arc<Node> {
        self.world.choose(|random| random.pick(&self.nodes))
    }

    pub(super) fn any_name(&self) -> NamespaceName {
        self.world.choose(|random| random.pick(&self.names))
    }

    pub(super) fn some_documents(&self, n_max: u64) -> BTreeSet<u64> {
        let draw = |random: &mut harness::random::Random| {
            (0..random.between(1, n_max))
                .map(|_| random.below(DOCUMENTS))
                .collect()
        };
        self.world.choose(draw)
    }

    fn label(&mut self) -> String {
        self.n_labels += 1;
        format!("label{}", self.n_labels)
    }

    pub(super) fn upsert(&mut self, documents: impl IntoIterator<Item = u64>) -> WriteBatch {
        let mut document = |document: u64| {
            let version = self.versions.len() as u64;
            self.versions.push(document);
            let text = |mark: Mark| RawValue::String(mark.text().into());
            let values = vector(version).map(f64::from).to_vec();
            Document {
                id: id(document),
                attributes: vec![
                    ("owner".into(), RawValue::Int(document as i64)),
                    ("text".into(), text(Mark::Version(version))),
                    ("note".into(), text(Mark::Note(version))),
                    (
                        "vector".into(),
                        RawValue::Numbers {
                            values,
                            integers: false,
                        },
                    ),
                ],
            }
        };
        let text = AttributeSpec {
            full_text: Some(Some(FullTextChange::default())),
            filterable: Some(true),
            ..AttributeSpec::plain(AttributeType::Scalar(ScalarType::String))
        };
        WriteBatch {
            distance_metric: Some(DistanceMetric::EuclideanSquared),
            schema: Some(SchemaSpec {
                attributes: BTreeMap::from([("text".to_owned(), text)]),
                ..SchemaSpec::default()
            }),
            ..WriteBatch::upsert(documents.into_iter().map(&mut document).collect())
        }
    }

    /// Reads the documents of a namespace as text, by their numbers.
    pub(super) async fn read(
        &self,
        node: &Node,
        name: &NamespaceName,
    ) -> Verdict<BTreeMap<u64, String>> {
        self.read_at(node, name, None).await
    }

    /// Like `read`, at a point in the past.
    pub(super) async fn read_at(
        &self,
        node: &Node,
        name: &NamespaceName,
        as_of: Option<Point>,
    ) -> Verdict<BTreeMap<u64, String>> {
        let query = Query {
            include: Include::Everything,
            ..Query::new(RankBy::Id, 100)
        };
        let request = QueryRequest {
            as_of,
            ..query.into()
        };
        let mut response = must("query", node.engine.query(name, &request).await)?;
        let rows = response.found.remove(0).into_rows().into_iter();
        let rows = rows.map(|row| format!("{:?} {:?}", row.id, row.attributes));
        let number = |row: &str| (0..DOCUMENTS).find(|n| row.contains(&Mark::Id(*n).text()));
        Ok(rows
            .map(|row| (number(&row).expect("a marked id"), row))
            .collect())
    }

    /// Takes random steps. Those of history may be refused, as after an erasure or a change of the schema.
    pub(super) async fn make_history(&mut self, n_steps: u64) -> Verdict {
        if self.versions.is_empty() {
            let batch = self.upsert(0..DOCUMENTS);
            must(
                "write",
                self.nodes[0].engine.write(&name("main"), batch, None).await,
            )?;
        }
        for _ in 0..n_steps {
            Box::pin(self.step()).await?;
            sleep_ms(
                self.world
                    .choose(|random| random.pick(&[1, 100, MINUTE_MS])),
            )
            .await;
        }
        Ok(())
    }

    async fn step(&mut self) -> Verdict {
        let (node, own_name, label) = (self.any_node(), &self.any_name(), &self.label());
        let (engine, history, backups) =
            (&node.engine, node.engine.history(), node.engine.backups());
        let step = self.world.choose(|random| random.below(22));
        self.world
            .note(format_args!("STEP {step} in {own_name} on {}", node.label));
        match step {
            0..=4 => {
                let batch = self.upsert(self.some_documents(4));
                must("write", engine.write(own_name, batch, None).await.map(drop))?;
            }
            5 => {
                let changes = DocumentChanges {
                    deletes: Some(self.some_documents(2).into_iter().map(id).collect()),
                    ..DocumentChanges::default()
                };
                must(
                    "delete",
                    engine.write(own_name, changes.into(), None).await.map(drop),
                )?;
            }
            6..=8 => must("flush", engine.flush(own_name).await.map(drop))?,
            9 | 10 => match engine.compact(own_name, false).await {
                // With a short grace period, another node's collection may revoke the claim of a running job.
                Err(error)
                    if self.options.gc.claim_grace_ms < 1_000
                        && error.message().contains("its claim was revoked") => {}
                outcome => must("compact", outcome.map(drop))?,
            },
            11 | 12 => self.read(&node, own_name).await.map(drop)?,
            13 => must(
                "snapshot",
                history.create_snapshot(own_name, label).await.map(drop),
            )?,
            14 => {
                must("backup", backups.create(own_name, label, None, false).await)?;
                if self.deadline.is_some() {
                    let documents = self.read(&node, own_name).await?;
                    self.backed_up_text += &format!("{documents:?}");
                }
            }
            15 if self.names.len() < NAMESPACES_MAX => {
                must(
                    "branch",
                    history.branch(&name(label), own_name).await.map(drop),
                )?;
                self.names.push(name(label));
            }
            16 => {
                if let Some(source) = must("source", history.branch_source(own_name).await)? {
                    let merge = Merge {
                        from: own_name.clone(),
                        on_conflict: OnConflict::Theirs,
                        dry_run: false,
                        author: None,
                    };
                    drop(history.merge(&source, &merge).await);
                }
            }
            17 => {
                let seq = must("describe", engine.describe(own_name).await)?.seq;
                let seq = WalSeq(
                    seq.0
                        .saturating_sub(self.world.choose(|random| random.below(6))),
                );
                let since = Some(Point::Seq(AsOf {
                    seq,
                    namespace: None,
                }));
                drop(
                    history
                        .undo(
                            own_name,
                            &Undo {
                                since,
                                ..Undo::default()
                            },
                        )
                        .await,
                );
            }
            18 => {
                if let Some((label, _)) =
                    must("snapshots", history.snapshots(own_name).await)?.pop()
                {
                    drop(history.restore_snapshot(own_name, &label, None).await);
                } else if let Some((label, _)) =
                    must("backups", backups.list_readable(own_name, None).await)?.pop()
                {
                    drop(backups.restore(own_name, &label, None, None).await);
                }
            }
            19 => drop(
                history
                    .iceberg_table(own_name, UnsignedValues::Exact.into())
                    .await,
            ),
            20 => {
                let drops = BTreeSet::from(["note".to_owned()]);
                let spec = SchemaSpec {
                    drops,
                    ..SchemaSpec::default()
                };
                must("drop", engine.update_schema(own_name, spec).await.map(drop))?;
            }
            21 if own_name.as_str() == "main" || self.names.len() > 1 => {
                must("delete", engine.delete(own_name).await)?;
                if own_name.as_str() == "main" {
                    self.has_reused_name = true;
                    let batch = self.upsert(self.some_documents(6));
                    must("write", engine.write(own_name, batch, None).await)?;
                } else {
                    self.names.retain(|other| other != own_name);
                }
            }
            _ => {}
        }
        Ok(())
    }
}
