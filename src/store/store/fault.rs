//! Fault injection: seeded failure rates, scripted create and read faults, and pause points.
//!
//! Deterministic for a given seed and order of operations.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::Semaphore;

use super::{Bucket, CreateOutcome, GetOutcome, ListEntry, StoreError, StoreKind};
use crate::types::lock::Mutex;

/// Maximum delayed creates, which bounds memory in long runs.
const LATE_CREATES_MAX: usize = 1_024;

/// Fault rates, per thousand applicable operations.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct FaultRates {
    /// Any operation: rejected, no effect.
    pub refuse: u16,
    /// Any operation: no response, no effect.
    pub lose: u16,
    /// Any write: applied, but the response is lost.
    pub lose_answer: u16,
    /// Creates: no response, applied during a later operation.
    pub late: u16,
    /// Creates: delivered twice, returning the second response.
    pub duplicate: u16,
    /// Reads: the body is truncated.
    pub truncate: u16,
}

impl FaultRates {
    /// An unreliable network: every fault at one in fifty, except truncation.
    pub fn network() -> Self {
        Self {
            refuse: 20,
            lose: 20,
            lose_answer: 20,
            late: 20,
            duplicate: 20,
            truncate: 0,
        }
    }
}

/// The fault injected into a create.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CreateFault {
    /// No fault.
    None,
    /// Rejected, no effect.
    Refuse,
    /// No response, no effect.
    Lose,
    /// Applied, but the response is lost.
    LoseAnswer,
    /// No response, applied during a later operation.
    Late,
    /// Delivered twice, returning the second response.
    Duplicate,
    /// Returns `Exists` although nothing was written.
    FalseExists,
}

/// The fault injected into a whole-object or range read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadFault {
    /// No fault.
    None,
    /// Rejected.
    Refuse,
    /// No response.
    Lose,
    /// The body ends after this many bytes.
    Truncate(usize),
    /// Flips the lowest bit of the body byte at this offset.
    Flip(usize),
}

/// A bucket layer that injects faults.
#[derive(Debug)]
pub struct FaultLayer {
    inner: Arc<dyn Bucket>,
    rates: FaultRates,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    random: SplitMix,
    n_creates: u64,
    script: BTreeMap<u64, CreateFault>,
    n_reads: u64,
    read_script: BTreeMap<u64, ReadFault>,
    late_creates: VecDeque<(String, Bytes)>,
    pauses: Vec<(Point, String, Pause)>,
}

/// The point at which an operation is paused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Point {
    /// Before a create reaches the store.
    BeforeCreate,
    /// After the store responds to a create, before the caller sees the response.
    AfterCreate,
    /// Before a read (whole or range) reaches the store.
    BeforeGet,
    /// Before a listing reaches the store.
    BeforeList,
    /// Before a delete reaches the store.
    BeforeDelete,
    /// Before an unconditional put reaches the store.
    BeforePut,
}

/// A one-shot breakpoint for the next matching operation.
#[derive(Debug, Clone)]
pub struct Pause {
    reached: Arc<Semaphore>,
    released: Arc<Semaphore>,
}

impl Pause {
    /// Waits until an operation is paused here.
    pub async fn reached(&self) {
        // The semaphore is never closed.
        if let Ok(permit) = self.reached.acquire().await {
            permit.forget();
        }
    }

    /// Resumes the operation.
    pub fn release(&self) {
        self.released.add_permits(1);
    }
}

impl FaultLayer {
    /// Wraps a bucket; the same seed and operations give the same faults.
    pub fn new(inner: Arc<dyn Bucket>, rates: FaultRates, seed: u64) -> Self {
        Self {
            inner,
            rates,
            state: Mutex::new(State {
                random: SplitMix(seed),
                n_creates: 0,
                script: BTreeMap::new(),
                n_reads: 0,
                read_script: BTreeMap::new(),
                late_creates: VecDeque::new(),
                pauses: Vec::new(),
            }),
        }
    }

    /// Wraps a bucket with scripted faults only, keyed by create number from 1.
    pub fn scripted(
        inner: Arc<dyn Bucket>,
        script: impl IntoIterator<Item = (u64, CreateFault)>,
    ) -> Self {
        let layer = Self::new(inner, FaultRates::default(), 0);
        layer.state.lock().script.extend(script);
        layer
    }

    /// Scripts read faults, keyed by read number from 1 over the bucket's lifetime.
    pub fn script_reads(&self, script: impl IntoIterator<Item = (u64, ReadFault)>) {
        self.state.lock().read_script.extend(script);
    }

    /// Stops the next operation at `point` whose key contains `key_part`.
    pub fn pause(&self, point: Point, key_part: &str) -> Pause {
        let pause = Pause {
            reached: Arc::new(Semaphore::new(0)),
            released: Arc::new(Semaphore::new(0)),
        };
        let mut state = self.state.lock();
        state
            .pauses
            .push((point, key_part.to_owned(), pause.clone()));
        pause
    }

    /// The number of creates so far.
    pub fn n_creates(&self) -> u64 {
        self.state.lock().n_creates
    }

    /// Applies all delayed creates.
    pub async fn deliver_late(&self) {
        loop {
            let Some((key, bytes)) = self.state.lock().late_creates.pop_front() else {
                return;
            };
            // The caller already got `Unknown`.
            let _ = self.inner.create(&key, bytes).await;
        }
    }

    /// Discards all delayed creates.
    pub fn drop_late(&self) {
        self.state.lock().late_creates.clear();
    }

    async fn pause_at(&self, point: Point, key: &str) {
        let pause = {
            let mut state = self.state.lock();
            let pause_index = state.pauses.iter().position(|(pause_point, key_part, _)| {
                *pause_point == point && key.contains(key_part.as_str())
            });
            pause_index.map(|position| state.pauses.remove(position).2)
        };
        if let Some(pause) = pause {
            pause.reached.add_permits(1);
            if let Ok(permit) = pause.released.acquire().await {
                permit.forget();
            }
        }
    }

    /// Applies the oldest delayed create with probability one half.
    async fn maybe_deliver(&self) {
        let late_create = {
            let mut state = self.state.lock();
            if state.late_creates.is_empty() || !state.random.chance_per_thousand(500) {
                None
            } else {
                state.late_creates.pop_front()
            }
        };
        if let Some((key, bytes)) = late_create {
            // The caller already got `Unknown`.
            let _ = self.inner.create(&key, bytes).await;
        }
    }

    fn create_fault(&self) -> CreateFault {
        let rates = self.rates;
        let mut state = self.state.lock();
        state.n_creates += 1;
        let n = state.n_creates;
        if let Some(fault) = state.script.remove(&n) {
            return fault;
        }
        let fault_rates = [
            (rates.refuse, CreateFault::Refuse),
            (rates.lose, CreateFault::Lose),
            (rates.lose_answer, CreateFault::LoseAnswer),
            (rates.late, CreateFault::Late),
            (rates.duplicate, CreateFault::Duplicate),
        ];
        fault_rates
            .into_iter()
            .find(|(rate, _)| state.random.chance_per_thousand(*rate))
            .map_or(CreateFault::None, |(_, fault)| fault)
    }

    /// May fail an idempotent operation before it reaches the store.
    fn fail_before(&self, operation: &'static str, key: &str) -> Result<(), StoreError> {
        let mut state = self.state.lock();
        if state.random.chance_per_thousand(self.rates.refuse) {
            return Err(StoreError::determinate(operation, key, "injected refusal"));
        }
        if state.random.chance_per_thousand(self.rates.lose) {
            return Err(lost_response(operation, key));
        }
        Ok(())
    }

    fn fail_after(&self, operation: &'static str, key: &str) -> Result<(), StoreError> {
        let is_lost = self
            .state
            .lock()
            .random
            .chance_per_thousand(self.rates.lose_answer);
        if is_lost {
            Err(lost_response(operation, key))
        } else {
            Ok(())
        }
    }

    /// Counts a read and returns its scripted fault. Reads already failed at random are not counted.
    fn read_fault(&self) -> ReadFault {
        let mut state = self.state.lock();
        state.n_reads += 1;
        let n = state.n_reads;
        state.read_script.remove(&n).unwrap_or(ReadFault::None)
    }

    async fn read(
        &self,
        operation: &'static str,
        key: &str,
        read: impl Future<Output = Result<GetOutcome, StoreError>> + Send,
    ) -> Result<GetOutcome, StoreError> {
        self.pause_at(Point::BeforeGet, key).await;
        self.maybe_deliver().await;
        self.fail_before(operation, key)?;
        let fault = self.read_fault();
        match fault {
            ReadFault::Refuse => {
                return Err(StoreError::determinate(operation, key, "injected refusal"));
            }
            ReadFault::Lose => return Err(lost_response(operation, key)),
            ReadFault::None | ReadFault::Truncate(_) | ReadFault::Flip(_) => {}
        }
        let outcome = self.maybe_truncate(read.await?);
        Ok(outcome.map_bytes(|bytes| corrupt(bytes, fault)))
    }

    fn maybe_truncate(&self, outcome: GetOutcome) -> GetOutcome {
        outcome.map_bytes(|mut bytes| {
            let mut state = self.state.lock();
            if state.random.chance_per_thousand(self.rates.truncate) && !bytes.is_empty() {
                let kept_bytes = state.random.next() % bytes.len() as u64;
                bytes.truncate(kept_bytes as usize);
            }
            bytes
        })
    }

    fn delay_create(&self, key: &str, bytes: Bytes) {
        let mut state = self.state.lock();
        if state.late_creates.len() < LATE_CREATES_MAX {
            state.late_creates.push_back((key.to_owned(), bytes));
        }
    }
}

fn corrupt(mut bytes: Bytes, fault: ReadFault) -> Bytes {
    match fault {
        ReadFault::Truncate(kept_bytes) => bytes.truncate(kept_bytes),
        ReadFault::Flip(position) => {
            let mut corrupt_bytes = bytes.to_vec();
            if let Some(byte) = corrupt_bytes.get_mut(position) {
                *byte ^= 1;
            }
            bytes = corrupt_bytes.into();
        }
        ReadFault::None | ReadFault::Refuse | ReadFault::Lose => {}
    }
    bytes
}

fn lost_response(operation: &'static str, key: &str) -> StoreError {
    StoreError::indeterminate(operation, key, "injected lost response")
}

#[async_trait]
impl Bucket for FaultLayer {
    async fn create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        self.pause_at(Point::BeforeCreate, key).await;
        self.maybe_deliver().await;
        let unknown_outcome = Ok(CreateOutcome::Unknown(lost_response("create", key)));
        let outcome = match self.create_fault() {
            CreateFault::None => self.inner.create(key, bytes).await,
            CreateFault::Refuse => Err(StoreError::determinate("create", key, "injected refusal")),
            CreateFault::Lose => unknown_outcome,
            CreateFault::LoseAnswer => self.inner.create(key, bytes).await.and(unknown_outcome),
            CreateFault::Late => {
                self.delay_create(key, bytes);
                unknown_outcome
            }
            CreateFault::Duplicate => match self.inner.create(key, bytes.clone()).await {
                Ok(_) => self.inner.create(key, bytes).await,
                refusal => refusal,
            },
            CreateFault::FalseExists => Ok(CreateOutcome::Exists),
        };
        self.pause_at(Point::AfterCreate, key).await;
        outcome
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.pause_at(Point::BeforePut, key).await;
        self.maybe_deliver().await;
        self.fail_before("put", key)?;
        self.inner.put(key, bytes).await?;
        self.fail_after("put", key)
    }

    async fn get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        self.read("get", key, self.inner.get(key)).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        self.read("get_range", key, self.inner.get_range(key, range))
            .await
    }

    async fn list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        self.pause_at(Point::BeforeList, prefix).await;
        self.maybe_deliver().await;
        self.fail_before("list", prefix)?;
        self.inner.list(prefix, start_after, limit).await
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.pause_at(Point::BeforeDelete, key).await;
        self.maybe_deliver().await;
        self.fail_before("delete", key)?;
        self.inner.delete(key).await?;
        self.fail_after("delete", key)
    }

    fn keeps_versions(&self) -> bool {
        self.inner.keeps_versions()
    }

    fn kind(&self) -> StoreKind {
        self.inner.kind()
    }

    fn url(&self) -> &str {
        self.inner.url()
    }
}

/// The SplitMix64 generator: small and portable.
#[derive(Debug)]
struct SplitMix(u64);

impl SplitMix {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        z ^ (z >> 31)
    }

    fn chance_per_thousand(&mut self, per_thousand: u16) -> bool {
        // Drawn even at rate zero, so that changing one rate does not shift the others.
        self.next() % 1_000 < u64::from(per_thousand)
    }
}
