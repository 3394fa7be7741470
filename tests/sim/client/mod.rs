//! Clients: a few writers and readers on a few documents, recording their requests and responses.

mod call;
mod read;

use std::collections::BTreeMap;
use std::sync::Arc;

use elacsym_engine::engine::{Engine, FlushOutcome, IdempotencyKey};
use elacsym_engine::query::request::Consistency;
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::types::WalSeq;
use elacsym_engine::types::write::WriteOutcome;
use harness::node::Node;
use harness::world::World;
use parking_lot::Mutex;

use crate::fleet::Fleet;
use crate::history::{Ack, Change, History, Observation, Operation, WrittenValue};
use crate::shape::{batch_of, name_of};

pub(crate) use self::call::{CallError, CallResult, NOT_RETAINED};

/// Documents that clients contend on.
pub(crate) const DOCUMENTS: u64 = 3;
/// Namespaces; the second is dropped and recreated.
pub(crate) const NAMESPACES: [&str; 2] = ["kept", "dropped"];
/// Index of the namespace that is never dropped.
pub(crate) const KEPT: usize = 0;
pub(crate) const DROPPED: usize = 1;
/// Retry limit for a keyed write of unknown outcome.
const REPEATS_MAX: u32 = 5;

/// The requests and responses of one simulation.
#[derive(Debug)]
pub(crate) struct Records {
    pub(crate) histories: Mutex<[History; 2]>,
    last_value: Mutex<WrittenValue>,
    /// Whether the store may truncate responses, which permits corruption errors.
    cuts: bool,
}

impl Records {
    pub(crate) fn new(cuts: bool) -> Self {
        Self {
            histories: Mutex::default(),
            last_value: Mutex::new(0),
            cuts,
        }
    }

    pub(crate) fn cuts(&self) -> bool {
        self.cuts
    }

    fn next_value(&self) -> WrittenValue {
        let mut last = self.last_value.lock();
        *last += 1;
        *last
    }
}

/// A simulated client.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) label: String,
    pub(crate) world: Arc<World>,
    pub(crate) fleet: Arc<Fleet>,
    pub(crate) records: Arc<Records>,
    /// Index of the preferred node.
    pub(crate) place: usize,
    /// The newest sequence observed in the kept namespace.
    pub(crate) newest: WalSeq,
    /// The values last observed there.
    known: BTreeMap<u64, WrittenValue>,
    /// The only node to call, without timeout; set once faults have stopped.
    only: Option<Arc<Node>>,
}

impl Client {
    pub(crate) fn new(
        label: String,
        world: &Arc<World>,
        fleet: &Arc<Fleet>,
        records: &Arc<Records>,
        place: usize,
    ) -> Self {
        Self {
            label,
            world: Arc::clone(world),
            fleet: Arc::clone(fleet),
            records: Arc::clone(records),
            place,
            newest: WalSeq(0),
            known: BTreeMap::new(),
            only: None,
        }
    }

    /// Pins the client to one node, without timeout.
    pub(crate) fn only(mut self, node: &Arc<Node>) -> Self {
        self.only = Some(Arc::clone(node));
        self
    }

    /// Whether the client is pinned to one node, as it is before and after fault injection.
    pub(crate) fn is_patient(&self) -> bool {
        self.only.is_some()
    }

    /// Runs `n` operations sequentially.
    pub(crate) async fn run(mut self, n: u32, lull_ms: u64) {
        for _ in 0..n {
            sleep_ms(self.world.choose(|random| match random.below(20) {
                0 => random.below(3_000),
                1 if lull_ms > 0 => random.below(lull_ms),
                _ => random.below(150),
            }))
            .await;
            self.act().await;
        }
    }

    async fn act(&mut self) {
        let (namespace, what, document) = self.world.choose(|random| {
            let namespace = if random.below(10) < 4 { DROPPED } else { KEPT };
            (namespace, random.below(24), random.below(DOCUMENTS))
        });
        match what {
            0..=3 => self.put_some(namespace, document).await,
            4 => self.change(namespace, &[(document, Change::Delete)]).await,
            5..=9 => {
                let change = self.conditional(document);
                self.change(namespace, &[(document, change)]).await;
            }
            10..=13 => {
                self.read_all(namespace, Consistency::Strong).await;
            }
            14 | 15 => self.read_one(namespace, document).await,
            16 | 17 if namespace == KEPT => {
                let min_seq = self.newest;
                self.read_all(namespace, Consistency::Session { min_seq })
                    .await;
            }
            18 | 19 if namespace == DROPPED => self.drop_namespace(namespace).await,
            20 | 21 => {
                self.flush(namespace).await;
            }
            22 => self.change_filters(namespace).await,
            23 => self.read_past().await,
            _ => {
                let max_staleness_seconds = self.world.choose(|random| random.below(4));
                let consistency = Consistency::Eventual {
                    max_staleness_seconds,
                };
                self.read_all(namespace, consistency).await;
            }
        }
    }

    /// Upserts one or more documents at once, and may delete another.
    async fn put_some(&mut self, namespace: usize, first: u64) {
        let n = self.world.choose(|random| random.between(1, DOCUMENTS));
        let deletes = self.world.choose(|random| random.below(3) == 0);
        let changes: Vec<_> = (0..n)
            .map(|at| {
                let change = if deletes && at > 0 && at == n - 1 {
                    Change::Delete
                } else {
                    Change::Put(self.records.next_value())
                };
                ((first + at) % DOCUMENTS, change)
            })
            .collect();
        self.change(namespace, &changes).await;
    }

    fn conditional(&self, document: u64) -> Change {
        let new = self.records.next_value();
        let known = self.known.get(&document).copied().unwrap_or(0);
        match self.world.choose(|random| random.below(4)) {
            0 => Change::Insert(new),
            1 => Change::PutOver(new, known + 1),
            _ => Change::PutFor(new, known),
        }
    }

    /// Sends a write and records its outcome.
    pub(crate) async fn change(&mut self, namespace: usize, changes: &[(u64, Change)]) {
        let batch = batch_of(changes);
        // A key is remembered by one log: after a drop it would be a new request.
        let key =
            (namespace == KEPT && self.world.choose(|random| random.below(2) == 0)).then(|| {
                let key = u128::from(self.records.next_value());
                IdempotencyKey {
                    key,
                    body: key ^ 0xb0d7,
                }
            });
        let sent = self.note(format_args!("{} writes {changes:?}", NAMESPACES[namespace]));
        let mut lost = false;
        let mut heard = Err(CallError::Lost);
        for _ in 0..=REPEATS_MAX {
            let (name, batch) = (name_of(namespace), batch.clone());
            heard = self
                .call(async move |engine: Engine| engine.write_or_forward(&name, batch, key).await)
                .await;
            lost |= matches!(heard, Err(CallError::Lost));
            if !lost || heard.is_ok() || key.is_none() {
                break;
            }
            self.world.count("keyed repeat");
            sleep_ms(self.world.choose(|random| random.below(5_000))).await;
        }
        let answered = self.note(format_args!("heard {heard:?}"));
        match heard {
            Ok(outcome) => self.record_ack(namespace, changes, (sent, answered), &outcome),
            Err(_) if lost => {
                self.world.count("write of unknown outcome");
                for (document, change) in changes {
                    self.record(
                        namespace,
                        *document,
                        (sent, u64::MAX),
                        Observation::Unknown(*change),
                    );
                }
            }
            Err(CallError::NotFound) => self.record_absence(namespace, (sent, answered)),
            Err(_) => self.world.count("write refused"),
        }
    }

    fn record_ack(
        &mut self,
        namespace: usize,
        changes: &[(u64, Change)],
        span: (u64, u64),
        outcome: &WriteOutcome,
    ) {
        self.world.count("write acknowledged");
        let n_upserts = changes
            .iter()
            .filter(|(_, change)| change.value().is_some())
            .count() as u64;
        // Only single-document requests are conditional; the count shows whether the condition held.
        let applied = outcome.rows_upserted.unwrap_or(0) == n_upserts;
        let mut made = Vec::new();
        for (document, change) in changes {
            let heard = Observation::Done {
                change: *change,
                applied,
            };
            self.record(namespace, *document, span, heard);
            if applied {
                made.push((*document, change.value()));
            }
        }
        if !applied && (changes.len() > 1 || matches!(changes[0].1, Change::Put(_))) {
            self.world
                .alarm(format!("{changes:?} has no condition and did {outcome:?}"));
        }
        if namespace == KEPT {
            self.newest = self.newest.max(outcome.seq);
        }
        let ack = Ack {
            seq: outcome.seq,
            answered_ms: self.world.now_ms(),
            made,
        };
        self.records.histories.lock()[namespace].acks.push(ack);
    }

    /// Records that the namespace, and so every document, was absent at some instant in `span`.
    fn record_absence(&self, namespace: usize, span: (u64, u64)) {
        for document in 0..DOCUMENTS {
            self.record(namespace, document, span, Observation::Read(None));
        }
    }

    fn record(
        &self,
        namespace: usize,
        document: u64,
        (sent, answered): (u64, u64),
        heard: Observation,
    ) {
        let operation = Operation {
            sent,
            answered,
            heard,
        };
        self.records.histories.lock()[namespace].add(document, operation);
    }

    /// Writes once faults have stopped; must be acknowledged.
    pub(crate) async fn must_write(&mut self, namespace: usize, document: u64) {
        let n_before = self.records.histories.lock()[namespace].acks.len();
        let change = Change::Put(self.records.next_value());
        self.change(namespace, &[(document, change)]).await;
        if self.records.histories.lock()[namespace].acks.len() == n_before {
            let label = &self.label;
            self.world
                .alarm(format!("{label} could not write after the storm"));
        }
    }

    /// Flushes; `false` on failure or unknown outcome. Never changes documents.
    pub(crate) async fn flush(&mut self, namespace: usize) -> bool {
        self.note(format_args!("{} is flushed", NAMESPACES[namespace]));
        let name = name_of(namespace);
        let heard = self
            .call(async move |engine: Engine| engine.flush(&name).await)
            .await;
        self.note(format_args!("heard {heard:?}"));
        match heard {
            Ok(FlushOutcome::Done(_)) => self.world.count("flush"),
            Ok(FlushOutcome::Nothing(_)) => self.world.count("nothing to flush"),
            Err(CallError::NotFound) => {}
            Err(_) => self.world.count("flush unanswered"),
        }
        matches!(heard, Ok(_) | Err(CallError::NotFound))
    }

    async fn drop_namespace(&mut self, namespace: usize) {
        let sent = self.note(format_args!("{} is dropped", NAMESPACES[namespace]));
        let name = name_of(namespace);
        let purges = self.world.choose(|random| random.below(4) == 0);
        let heard = self
            .call(async move |engine: Engine| match purges {
                true => engine.purge(&name).await,
                false => engine.delete(&name).await,
            })
            .await;
        let answered = self.note(format_args!("heard {heard:?}"));
        let (answered, heard) = match heard {
            Ok(()) => {
                self.world.count("drop acknowledged");
                let change = Change::Delete;
                let applied = true;
                (answered, Observation::Done { change, applied })
            }
            Err(CallError::Lost) => (u64::MAX, Observation::Unknown(Change::Delete)),
            Err(CallError::NotFound) => (answered, Observation::Read(None)),
            Err(CallError::Refused | CallError::Said(_)) => return,
        };
        for document in 0..DOCUMENTS {
            self.record(namespace, document, (sent, answered), heard);
        }
    }

    pub(crate) fn note(&self, event: std::fmt::Arguments<'_>) -> u64 {
        self.world.note(format_args!("{} {event}", self.label))
    }
}
