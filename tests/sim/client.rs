//! Clients: a few writers and readers on a few documents, recording their requests and responses.

use std::collections::BTreeMap;
use std::sync::Arc;

use elacsym::error::{Code, Error, ErrorKind, Result};
use elacsym::namespace::{Engine, FlushOutcome, IdempotencyKey};
use elacsym::query::reply::Reply;
use elacsym::query::request::Consistency;
use elacsym::runtime::clock::sleep_ms;
use elacsym::types::WalSeq;
use elacsym::types::document::{RawValue, WriteOutcome};
use elacsym::types::filter::{CompareOp, Filter};
use parking_lot::Mutex;

use crate::fleet::Fleet;
use crate::history::{Ack, Change, History, NamespaceRead, Observation, Operation, WrittenValue};
use crate::node::Node;
use crate::shape::{batch_of, document_of, name_of, query, show_rows};
use crate::world::World;

/// Documents that clients contend on.
pub(crate) const DOCUMENTS: u64 = 3;
/// Namespaces; the second is dropped and recreated.
pub(crate) const NAMESPACES: [&str; 2] = ["kept", "dropped"];
/// Index of the namespace that is never dropped.
pub(crate) const KEPT: usize = 0;
pub(crate) const DROPPED: usize = 1;
/// Retry limit for a keyed write of unknown outcome.
const REPEATS_MAX: u32 = 5;
/// Error codes that describe a namespace or name rather than a failure.
const EXPECTED_CODES: [Code; 5] = [
    Code::NamespaceReadOnly,
    Code::ByFilterTooMuch,
    NOT_RETAINED,
    Code::NamespaceExists,
    Code::NamespaceReaped,
];
/// An error code allowed for reads of historical states.
pub(crate) const NOT_RETAINED: Code = Code::StateNotRetained;
/// Timeout of a patient client, milliseconds.
const PATIENCE_MS: u64 = 90_000;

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

/// The reason a call returned no result.
#[derive(Debug)]
pub(crate) enum CallError {
    /// An error that guarantees nothing changed.
    Refused,
    /// As above, but caused by the namespace's state; holds the error code.
    Said(Code),
    /// There is no such namespace.
    NotFound,
    /// The outcome is unknown.
    Lost,
}

pub(crate) type CallResult<T> = std::result::Result<T, CallError>;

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
                .call(async move |engine: Engine| engine.write(&name, batch, key).await)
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

    /// Reads everything once faults have stopped; must succeed.
    pub(crate) async fn audit(&mut self, namespace: usize) -> Option<BTreeMap<u64, WrittenValue>> {
        let n_before = self.records.histories.lock()[namespace].seen.len();
        let heard = self.read_all(namespace, Consistency::Strong).await;
        if !heard {
            let label = &self.label;
            self.world
                .alarm(format!("{label} had no answer after the storm"));
        }
        let shown = {
            let histories = self.records.histories.lock();
            let seen = &histories[namespace].seen;
            seen.get(n_before).map(|seen| seen.rows.clone())
        };
        if let Some(rows) = &shown {
            self.must_count(namespace, rows.len()).await;
        }
        shown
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

    /// Checks, once faults have stopped, that the described row count matches a read.
    async fn must_count(&mut self, namespace: usize, rows: usize) {
        let name = name_of(namespace);
        let heard = self
            .call(async move |engine: Engine| engine.describe(&name).await)
            .await;
        let found = heard.map(|description| description.rows);
        if !matches!(found, Ok(found) if found == rows as u64) {
            self.world.alarm(format!(
                "{} describes `{}` with {found:?} documents, and shows {rows}",
                self.label, NAMESPACES[namespace]
            ));
        }
    }

    /// Reads the whole namespace and records the result; `false` if there was none.
    pub(crate) async fn read_all(&mut self, namespace: usize, consistency: Consistency) -> bool {
        let sent_ms = self.world.now_ms();
        let sent = self.note(format_args!(
            "{} reads {consistency:?}",
            NAMESPACES[namespace]
        ));
        let query = query(None, consistency);
        let name = name_of(namespace);
        let heard = self
            .call(async move |engine: Engine| engine.query(&name, query).await)
            .await;
        let answered = self.note(format_args!("heard {}", show_rows(&heard)));
        let strong = consistency == Consistency::Strong;
        match heard {
            Ok(reply) => {
                self.world.count(match consistency {
                    Consistency::Strong => "strong read",
                    Consistency::Session { .. } => "session read",
                    Consistency::Eventual { .. } => "eventual read",
                });
                let rows = self.rows_of(&reply);
                if strong {
                    for document in 0..DOCUMENTS {
                        let found = rows.get(&document).copied();
                        self.record(
                            namespace,
                            document,
                            (sent, answered),
                            Observation::Read(found),
                        );
                    }
                }
                self.record_seen(namespace, consistency, sent_ms, &reply, rows);
                true
            }
            Err(CallError::NotFound) => {
                if strong {
                    self.record_absence(namespace, (sent, answered));
                }
                true
            }
            Err(_) => {
                self.world.count("read unanswered");
                false
            }
        }
    }

    fn record_seen(
        &mut self,
        namespace: usize,
        consistency: Consistency,
        sent_ms: u64,
        reply: &Reply,
        rows: BTreeMap<u64, WrittenValue>,
    ) {
        let as_of = reply.coverage.as_of_seq;
        if namespace == KEPT {
            self.newest = self.newest.max(as_of);
            self.known.clone_from(&rows);
        }
        let (staleness_ms, min_seq) = match consistency {
            Consistency::Strong => (Some(0), WalSeq(0)),
            Consistency::Eventual {
                max_staleness_seconds,
            } => (Some(max_staleness_seconds * 1_000), WalSeq(0)),
            Consistency::Session { min_seq } => (None, min_seq),
        };
        let seen = NamespaceRead {
            by: self.label.clone(),
            sent_ms,
            as_of,
            staleness_ms,
            min_seq,
            rows,
        };
        self.records.histories.lock()[namespace].seen.push(seen);
    }

    async fn read_one(&mut self, namespace: usize, document: u64) {
        let sent = self.note(format_args!("{} reads {document}", NAMESPACES[namespace]));
        let filter = Filter::Compare {
            attribute: "id".to_owned(),
            op: CompareOp::Eq,
            value: RawValue::Int(document as i64),
        };
        let query = query(Some(filter), Consistency::Strong);
        let name = name_of(namespace);
        let heard = self
            .call(async move |engine: Engine| engine.query(&name, query).await)
            .await;
        let answered = self.note(format_args!("heard {}", show_rows(&heard)));
        let found = match heard {
            Ok(reply) => self.rows_of(&reply).get(&document).copied(),
            Err(CallError::NotFound) => None,
            Err(_) => return,
        };
        self.world.count("point read");
        self.record(
            namespace,
            document,
            (sent, answered),
            Observation::Read(found),
        );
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

    /// Calls a node; the node may crash, and the client may time out.
    pub(crate) async fn call<T>(
        &self,
        ask: impl AsyncFnOnce(Engine) -> Result<T>,
    ) -> CallResult<T> {
        if let Some(node) = &self.only {
            let answer = ask(node.engine.clone()).await;
            return answer.map_err(|error| self.heed(node, &error));
        }
        let (astray, patience_ms) = self.world.choose(|random| {
            let short = random.below(20) == 0;
            let patience_ms = if short {
                random.below(200)
            } else {
                PATIENCE_MS
            };
            (random.below(6) == 0, patience_ms)
        });
        let mut place = self.place;
        if astray {
            place = self
                .world
                .choose(|random| random.below(self.fleet.len() as u64))
                as usize;
        }
        let node = self.reach(place).await;
        let engine = node.engine.clone();
        let answer = tokio::select! {
            biased;
            () = node.gate.dead() => return Err(CallError::Lost),
            answer = ask(engine) => answer,
            () = sleep_ms(patience_ms) => return Err(CallError::Lost),
        };
        // A stalled node sends its pending response when it resumes.
        if !node.gate.pass_or_dead().await {
            return Err(CallError::Lost);
        }
        answer.map_err(|error| self.heed(&node, &error))
    }

    /// A running node.
    async fn reach(&self, place: usize) -> Arc<Node> {
        loop {
            if let Some(node) = self.fleet.node_near(place)
                && node.gate.pass_or_dead().await
            {
                return node;
            }
            sleep_ms(50).await;
        }
    }

    fn heed(&self, node: &Node, error: &Error) -> CallError {
        self.note(format_args!("{} says {}", node.label, error.chain()));
        let allowed = match error.kind() {
            ErrorKind::NotFound => return CallError::NotFound,
            ErrorKind::OutcomeUnknown => return CallError::Lost,
            ErrorKind::InvalidRequest | ErrorKind::Gone | ErrorKind::Conflict
                if EXPECTED_CODES.contains(&error.code()) =>
            {
                return CallError::Said(error.code());
            }
            ErrorKind::Unavailable => true,
            ErrorKind::Corrupted => self.records.cuts,
            _ => false,
        };
        if !allowed {
            self.world.alarm(format!(
                "{} answered {} with {:?} `{}`: {}",
                node.label,
                self.label,
                error.kind(),
                error.code(),
                error.chain()
            ));
        }
        CallError::Refused
    }

    pub(crate) fn rows_of(&self, reply: &Reply) -> BTreeMap<u64, WrittenValue> {
        let mut rows = BTreeMap::new();
        for row in &reply.rows {
            match document_of(row) {
                Some((document, value)) if !rows.contains_key(&document) => {
                    rows.insert(document, value);
                }
                _ => self
                    .world
                    .alarm(format!("{} was given a torn row: {row:?}", self.label)),
            }
        }
        rows
    }

    pub(crate) fn note(&self, event: std::fmt::Arguments<'_>) -> u64 {
        self.world.note(format_args!("{} {event}", self.label))
    }
}
