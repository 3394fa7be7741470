//! The network link from a node to the store: delays, drops, duplicates and truncates messages.
//!
//! A write runs on a network task, so it takes effect even if its sender crashes. A request is duplicated at most once, soon
//! after it was sent.

use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use elacsym_engine::runtime::clock::{sleep_ms, within_ms};
use elacsym_engine::store::deadline;
use elacsym_engine::store::encryption::current_key;
use elacsym_engine::store::{
    Bucket, CreateOutcome, GetOutcome, ListEntry, ObjectData, StoreError, StoreKind,
};
use elacsym_engine::types::Timestamp;
use tokio::sync::oneshot;
use xxhash_rust::xxh3::xxh3_64;

use crate::node::{Gate, LAST_TO_OPEN};
use crate::random::Random;
use crate::store::{CreateStatus, Store, StoreDefect, is_slot, part};
use crate::world::World;

/// Request timeout, milliseconds.
const TIMEOUT_MS: u64 = 10_000;
/// Maximum delay of a late or duplicate execution, milliseconds.
const LATE_MS_MAX: u64 = 60_000;
/// The most by which a wrong `Date` is off, milliseconds.
const DATE_ERROR_MS_MAX: u64 = 2 * 24 * 60 * 60 * 1_000;

/// Maximum gap between a broken store's existence check and its write, milliseconds.
const LOOK_MS_MAX: u64 = 200;

/// Fault rates, per thousand applicable requests.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Faults {
    pub per_thousand: u64,
    pub truncate: u64,
    /// The node stalls before sending a request or before receiving the response.
    pub standstills: u64,
}

/// The delivery outcome of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Delivery {
    Fine,
    Refused,
    RequestLost,
    ReplyLost,
    Late { ms: u64 },
    Twice { ms: u64, tells_second: bool },
    FalseExists,
}

/// A node's link to the store.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) world: Arc<World>,
    pub(crate) store: Arc<Store>,
    pub(crate) gate: Arc<Gate>,
    pub(crate) faults: Faults,
    pub(crate) label: String,
}

/// The outcome of a write, and the store's clock at that instant.
type WriteReceipt = (CreateStatus, Timestamp);

/// The payload of a write.
#[derive(Debug, Clone)]
enum Write {
    Create(Bytes),
    Put(Bytes),
    Delete,
}

impl Write {
    fn name(&self) -> &'static str {
        match self {
            Self::Create(_) => "create",
            Self::Put(_) => "put",
            Self::Delete => "delete",
        }
    }
}

/// An in-flight write, detached from its sender.
struct InFlightWrite {
    world: Arc<World>,
    store: Arc<Store>,
    label: String,
    key: String,
    write: Write,
    /// The name of the customer's key that the write names.
    encryption_key: Option<String>,
}

impl InFlightWrite {
    /// Executes atomically; also returns the store's clock at that instant.
    async fn execute(&self) -> WriteReceipt {
        let (world, store) = (&self.world, &self.store);
        let done = match &self.write {
            Write::Create(bytes)
                if store.broken == StoreDefect::LooksThenWrites && is_slot(&self.key) =>
            {
                let free = store.is_free(&self.key);
                sleep_ms(world.choose(|random| random.below(LOOK_MS_MAX))).await;
                if free {
                    store.put(&self.key, bytes.clone(), date(world), world.now_ms());
                    CreateStatus::Created
                } else {
                    CreateStatus::Exists
                }
            }
            Write::Create(bytes) => {
                store.create(&self.key, bytes.clone(), date(world), world.now_ms())
            }
            Write::Put(bytes) => {
                store.put(&self.key, bytes.clone(), date(world), world.now_ms());
                CreateStatus::Created
            }
            Write::Delete => {
                store.delete(&self.key);
                CreateStatus::Created
            }
        };
        if let (Some(service), CreateStatus::Created) = (&store.key_service, done) {
            service.note_write(&self.key, self.encryption_key.clone());
        }
        let content = match &self.write {
            Write::Create(bytes) | Write::Put(bytes) => xxh3_64(bytes),
            Write::Delete => 0,
        };
        world.note(format_args!(
            "{} {} {} {content:016x}: {done:?}",
            self.label,
            self.write.name(),
            self.key
        ));
        (done, date(world))
    }

    async fn travel(self, fate: Delivery, before_ms: u64, reply: oneshot::Sender<WriteReceipt>) {
        sleep_ms(before_ms).await;
        match fate {
            Delivery::Late { ms } => sleep_ms(TIMEOUT_MS + ms).await,
            Delivery::Refused | Delivery::RequestLost | Delivery::FalseExists => return,
            Delivery::Fine | Delivery::ReplyLost | Delivery::Twice { .. } => {}
        }
        let first = self.execute().await;
        let told = match fate {
            Delivery::Twice { ms, tells_second } => {
                if tells_second {
                    sleep_ms(ms.min(TIMEOUT_MS / 2)).await;
                    self.execute().await
                } else {
                    // The sender sees only the first execution.
                    let _ = reply.send(first);
                    sleep_ms(ms).await;
                    self.execute().await;
                    return;
                }
            }
            _ => first,
        };
        // The receiver is gone if the sender crashed or timed out.
        let _ = reply.send(told);
    }
}

/// The store's own clock, in whole seconds as HTTP has it.
fn date(world: &World) -> Timestamp {
    let now = world.wall(0).0;
    Timestamp(now - now.rem_euclid(1_000))
}

impl Link {
    fn draw_fate(&self, writes: bool, creates: bool, random: &mut Random) -> Delivery {
        let silent = self.world.links.lock().silent;
        if silent > 0 && random.strikes(silent) {
            return random.pick(&[Delivery::RequestLost, Delivery::ReplyLost]);
        }
        if !self.world.is_stormy() || !random.strikes(self.faults.per_thousand) {
            return Delivery::Fine;
        }
        let kinds = match (writes, creates) {
            (_, true) => 6,
            (true, _) => 5,
            _ => 2,
        };
        match random.below(kinds) {
            0 => Delivery::Refused,
            1 => Delivery::RequestLost,
            2 => Delivery::ReplyLost,
            3 => Delivery::Late {
                ms: soon_or_late(random),
            },
            4 => Delivery::Twice {
                ms: soon_or_late(random),
                tells_second: random.below(2) == 0,
            },
            _ => Delivery::FalseExists,
        }
    }

    /// The time a request takes one way, milliseconds.
    fn latency(&self, random: &mut Random) -> u64 {
        let links = self.world.links.lock();
        let slow_link = links
            .slow_node
            .as_ref()
            .filter(|(label, _)| *label == self.label);
        if let Some(ms) = slow_link.map(|(_, ms)| *ms).or(links.latency_ms) {
            return ms / 2;
        }
        let usual = match self.store.kind {
            StoreKind::Http => random.between(2, 30),
            StoreKind::Local | StoreKind::Memory => random.below(3),
        };
        let slow = self.world.is_stormy() && random.strikes(20);
        usual + if slow { random.below(2_000) } else { 0 }
    }

    /// Passes the gate, possibly stalling the node first.
    async fn pass(&self) {
        let standstills = self.faults.standstills;
        if standstills > 0 && self.world.is_stormy() {
            let stall = |random: &mut Random| {
                let ms = match random.below(8) {
                    0 => random.below(5_000),
                    _ => random.below(400),
                };
                random.strikes(standstills).then_some(ms)
            };
            if let Some(ms) = self.world.choose(stall) {
                self.world.count("standstill");
                self.gate.stall_for(&self.world, &self.label, ms);
            }
        }
        self.gate.pass().await;
    }

    /// Gives a request up at its deadline, as the HTTP transport does.
    async fn until_deadline<T>(
        &self,
        name: &'static str,
        key: &str,
        request: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        self.pass().await;
        let outcome = match deadline::current_ms() {
            Some(ms) => within_ms(ms, request).await,
            None => Some(request.await),
        };
        self.pass().await;
        outcome.unwrap_or_else(|| Err(lost(name, key)))
    }

    async fn write(&self, key: &str, write: Write) -> Result<WriteReceipt, StoreError> {
        self.until_deadline(write.name(), key, self.send_write(key, write))
            .await
    }

    async fn send_write(&self, key: &str, write: Write) -> Result<WriteReceipt, StoreError> {
        let name = write.name();
        if self.world.now_ms() < self.world.links.lock().throttled_until_ms {
            return Err(StoreError::Indeterminate {
                operation: name,
                key: key.to_owned(),
                reason: "SlowDown".to_owned(),
                retry_after_ms: None,
                is_throttled: true,
            });
        }
        let encryption_key = match write {
            Write::Create(_) | Write::Put(_) => current_key().map(|key| key.name.to_string()),
            Write::Delete => None,
        };
        if let (Some(service), Some(encryption_key)) = (&self.store.key_service, &encryption_key) {
            service.check_key(name, key, encryption_key)?;
        }
        let sprung = self
            .world
            .trap
            .lock()
            .take_if(|trap| trap.springs(&self.label, name, key));
        if let Some(trap) = sprung {
            self.world
                .note(format_args!("{} dies at {name} {key}", self.label));
            self.gate.kill();
            if !trap.is_sent {
                self.gate.pass().await;
            }
        }
        let creates = matches!(write, Write::Create(_));
        let (fate, before_ms, after_ms) = self.world.choose(|random| {
            let fate = self.draw_fate(true, creates, random);
            (fate, self.latency(random), self.latency(random))
        });
        self.tell(fate, name, key);
        let (reply, answer) = oneshot::channel();
        let parcel = InFlightWrite {
            world: Arc::clone(&self.world),
            store: Arc::clone(&self.store),
            label: self.label.clone(),
            key: key.to_owned(),
            write,
            encryption_key,
        };
        self.world
            .network
            .spawn(parcel.travel(fate, before_ms, reply));
        let outcome = match fate {
            Delivery::Fine | Delivery::Twice { .. } => match answer.await {
                Ok(done) => Ok(done),
                Err(_) => Err(lost(name, key)),
            },
            Delivery::FalseExists => Ok((CreateStatus::Exists, date(&self.world))),
            Delivery::Refused => Err(StoreError::determinate(name, key, "simulated refusal")),
            Delivery::RequestLost | Delivery::ReplyLost | Delivery::Late { .. } => {
                sleep_ms(TIMEOUT_MS).await;
                Err(lost(name, key))
            }
        };
        let delays = *self.world.delays.lock();
        let delay = delays.iter().find(|(part, _)| key.contains(part));
        sleep_ms(after_ms + delay.map_or(0, |(_, ms)| *ms)).await;
        outcome
    }

    /// Performs an atomic read, with latency in both directions.
    async fn read<T>(
        &self,
        name: &'static str,
        key: &str,
        look: impl FnOnce(&Store, u64) -> T,
        show: impl Fn(&T) -> String,
    ) -> Result<(T, Timestamp), StoreError> {
        self.until_deadline(name, key, self.send_read(name, key, look, show))
            .await
    }

    async fn send_read<T>(
        &self,
        name: &'static str,
        key: &str,
        look: impl FnOnce(&Store, u64) -> T,
        show: impl Fn(&T) -> String,
    ) -> Result<(T, Timestamp), StoreError> {
        let (fate, before_ms, after_ms) = self.world.choose(|random| {
            let fate = self.draw_fate(false, false, random);
            (fate, self.latency(random), self.latency(random))
        });
        self.tell(fate, name, key);
        sleep_ms(before_ms).await;
        let outcome = match fate {
            Delivery::Refused => Err(StoreError::determinate(name, key, "simulated refusal")),
            Delivery::Fine => {
                let found = look(&self.store, self.world.now_ms());
                self.world.note(format_args!(
                    "{} {name} {key}: {}",
                    self.label,
                    show(&found)
                ));
                Ok((found, date(&self.world)))
            }
            _ => {
                sleep_ms(TIMEOUT_MS).await;
                Err(lost(name, key))
            }
        };
        sleep_ms(after_ms).await;
        outcome
    }

    fn tell(&self, fate: Delivery, name: &str, key: &str) {
        let kind = match fate {
            Delivery::Fine => return,
            Delivery::Refused => "refused",
            Delivery::RequestLost => "request lost",
            Delivery::ReplyLost => "reply lost",
            Delivery::Late { .. } => "late",
            Delivery::Twice { .. } => "twice",
            Delivery::FalseExists => "false exists",
        };
        self.world.count(kind);
        self.world
            .note(format_args!("{} {name} {key} will be {fate:?}", self.label));
    }

    fn check_read(&self, name: &'static str, key: &str) -> Result<(), StoreError> {
        let service = self.store.key_service.as_ref();
        service.map_or(Ok(()), |service| service.check_read(name, key))
    }

    fn fetched(&self, key: &str, found: Option<Bytes>, date: Timestamp) -> GetOutcome {
        let store_date = self.dated(date);
        match found {
            Some(bytes) => GetOutcome::Found(ObjectData {
                bytes: self.maybe_cut(key, bytes),
                store_date,
            }),
            None => GetOutcome::Missing { store_date },
        }
    }

    fn maybe_cut(&self, key: &str, bytes: Bytes) -> Bytes {
        let strikes = |random: &mut Random| random.strikes(self.faults.truncate);
        if !self.world.is_stormy() || !self.world.choose(strikes) || bytes.is_empty() {
            return bytes;
        }
        let kept = |random: &mut Random| random.below(bytes.len() as u64) as usize;
        let n_kept = self.world.choose(kept);
        self.world.count("truncated");
        self.world.note(format_args!(
            "{} {key} is cut to {n_kept} bytes",
            self.label
        ));
        bytes.slice(..n_kept)
    }

    /// Only a store over HTTP reports its clock. In a storm, a proxy may stamp another.
    fn dated(&self, date: Timestamp) -> Option<Timestamp> {
        if self.store.kind != StoreKind::Http {
            return None;
        }
        let strikes = |random: &mut Random| random.strikes(self.faults.per_thousand);
        if !self.world.is_stormy() || !self.world.choose(strikes) {
            return Some(date);
        }
        self.world.count("wrong date");
        let offset_ms = self
            .world
            .choose(|random| random.below(2 * DATE_ERROR_MS_MAX));
        Some(Timestamp(
            date.0 + offset_ms as i64 - DATE_ERROR_MS_MAX as i64,
        ))
    }
}

/// A delay that is usually under a second, but sometimes far beyond the timeout.
fn soon_or_late(random: &mut Random) -> u64 {
    if random.below(4) == 0 {
        random.below(LATE_MS_MAX)
    } else {
        random.below(800)
    }
}

fn lost(operation: &'static str, key: &str) -> StoreError {
    StoreError::indeterminate(operation, key, "simulated silence")
}

fn show_bytes(found: &Option<Bytes>) -> String {
    match found {
        Some(bytes) => format!("{:016x}", xxh3_64(bytes)),
        None => "missing".to_owned(),
    }
}

#[async_trait]
impl Bucket for Link {
    async fn create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        match self.write(key, Write::Create(bytes)).await {
            Ok((CreateStatus::Created, date)) => Ok(CreateOutcome::Created {
                store_date: self.dated(date),
            }),
            Ok((CreateStatus::Exists, _)) => Ok(CreateOutcome::Exists),
            Err(error @ StoreError::Indeterminate { .. }) => Ok(CreateOutcome::Unknown(error)),
            Err(error) => Err(error),
        }
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.write(key, Write::Put(bytes)).await.map(|_| ())
    }

    async fn get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        let hidden = self.label == LAST_TO_OPEN && self.store.hides(key);
        let look = |store: &Store, now_ms| store.get(key, now_ms).filter(|_| !hidden);
        let (found, date) = self.read("get", key, look, show_bytes).await?;
        self.check_read("get", key)?;
        Ok(self.fetched(key, found, date))
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        let look = |store: &Store, now_ms| {
            let found = store.get(key, now_ms);
            // The cleaner tests existence with one-byte reads, which must stay accurate.
            let found = found.or_else(|| store.ghost(key).filter(|_| range.end > 1));
            found.map(|bytes| part(&bytes, &range))
        };
        let (found, date) = self.read("get_range", key, look, show_bytes).await?;
        self.check_read("get_range", key)?;
        Ok(self.fetched(key, found, date))
    }

    async fn list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        let look = |store: &Store, _| store.list(prefix, start_after, limit);
        let show = |found: &Vec<ListEntry>| format!("{} keys", found.len());
        let (found, _) = self.read("list", prefix, look, show).await?;
        Ok(found)
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.write(key, Write::Delete).await.map(|_| ())
    }

    fn kind(&self) -> StoreKind {
        self.store.kind
    }

    fn url(&self) -> &str {
        // The engine allows keys only on this scheme. Nothing opens the URL.
        match self.store.key_service {
            Some(_) => "s3://simulated",
            None => "sim://store",
        }
    }
}
