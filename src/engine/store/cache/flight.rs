//! Single-flight deduplication of concurrent block fetches.
//!
//! A flight is a shared future driven by any of its readers, so it outlives the reader that started it and is cancelled
//! with the last one. Its blocks stay in the table until they have been inserted into memory.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared, WeakShared, try_join_all};
use parking_lot::Mutex;

use super::coalesce::{RequestLimits, coalesce};
use super::{Admission, CachedFile, Inner, PartKey, fetch};
use crate::error::Error;
use crate::store::count::RequestCounter;

/// The verified blocks of a flight, or its error.
pub(super) type FlightResult = Result<Arc<[(u32, Bytes)]>, Arc<Error>>;

/// A reader's handle to a flight.
pub(super) type FlightHandle = Shared<BoxFuture<'static, FlightResult>>;

/// A block and its object path: the same content may be missing under one path and present under another.
type FlightKey = (PartKey, Arc<str>);

/// Active flights, by block.
#[derive(Debug, Default)]
pub(super) struct Flights(Mutex<Table>);

#[derive(Debug, Default)]
struct Table {
    n_begun: u64,
    by_block: BTreeMap<FlightKey, Flight>,
}

#[cfg(test)]
impl Flights {
    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().by_block.is_empty()
    }
}

#[derive(Clone)]
struct Flight {
    id: u64,
    wait: WeakShared<BoxFuture<'static, FlightResult>>,
    keep: Arc<AtomicBool>,
}

impl fmt::Debug for Flight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Flight")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

/// Removes a flight's blocks from the table on completion or cancellation.
struct FlightGuard {
    inner: Arc<Inner>,
    id: u64,
    keys: Vec<FlightKey>,
}

impl Drop for FlightGuard {
    fn drop(&mut self) {
        let mut table = self.inner.flights.0.lock();
        for key in self.keys.drain(..) {
            // Another flight may have started since this one's last reader was dropped.
            if let Entry::Occupied(entry) = table.by_block.entry(key)
                && entry.get().id == self.id
            {
                entry.remove();
            }
        }
    }
}

/// Joins or starts the flights for a file's `absent` blocks (ascending). Blocks cached in the meantime are added to `found`.
///
/// Holds the table lock throughout and must not drop a shared future under it: dropping the last reader takes the same lock.
pub(super) fn join_or_start(
    inner: &Arc<Inner>,
    file: &CachedFile,
    absent: &[u32],
    admission: Admission,
    found: &mut BTreeMap<u32, Bytes>,
) -> Vec<FlightHandle> {
    let mut joined: BTreeMap<u64, FlightHandle> = BTreeMap::new();
    let mut alone = Vec::new();
    let mut n_joined = 0;
    let mut table = inner.flights.0.lock();
    for &block in absent {
        let key = (file.key(block), Arc::clone(&file.path));
        if let Some(flight) = table.by_block.get(&key)
            && join(&mut joined, flight)
        {
            n_joined += 1;
            if admission == Admission::Keep {
                flight.keep.store(true, Ordering::Relaxed);
            }
        } else if let Some(bytes) = inner.memory.get(&key.0) {
            found.insert(block, bytes);
        } else {
            alone.push(block);
        }
    }
    let mut waits: Vec<FlightHandle> = joined.into_values().collect();
    for request in coalesced(file, &alone) {
        let blocks = alone[request].to_vec();
        waits.push(start(inner, &mut table, file, blocks, admission));
    }
    drop(table);
    inner
        .metrics
        .observe_read(found.len(), n_joined, alone.len());
    waits
}

/// Groups ascending blocks into requests.
fn coalesced(file: &CachedFile, blocks: &[u32]) -> Vec<Range<usize>> {
    let ranges = blocks
        .iter()
        .map(|block| file.range_of(&(*block..block + 1)));
    coalesce(&ranges.collect::<Vec<_>>(), RequestLimits::CACHE)
}

/// Joins a flight at most once; `false` if its last reader was just dropped.
fn join(joined: &mut BTreeMap<u64, FlightHandle>, flight: &Flight) -> bool {
    match joined.entry(flight.id) {
        Entry::Occupied(_) => true,
        Entry::Vacant(entry) => match flight.wait.upgrade() {
            Some(wait) => {
                entry.insert(wait);
                true
            }
            None => false,
        },
    }
}

fn start(
    inner: &Arc<Inner>,
    table: &mut Table,
    file: &CachedFile,
    blocks: Vec<u32>,
    admission: Admission,
) -> FlightHandle {
    table.n_begun += 1;
    let id = table.n_begun;
    let keys: Vec<FlightKey> = blocks
        .iter()
        .map(|block| (file.key(*block), Arc::clone(&file.path)))
        .collect();
    let keep = Arc::new(AtomicBool::new(admission == Admission::Keep));
    let guard = FlightGuard {
        inner: Arc::clone(inner),
        id,
        keys: keys.clone(),
    };
    let wait = counted(fly(guard, file.clone(), blocks, Arc::clone(&keep))).shared();
    let Some(weak) = wait.downgrade() else {
        // Unreachable: only a completed future fails to downgrade, and this one was never polled.
        return wait;
    };
    for key in keys {
        let flight = Flight {
            id,
            wait: weak.clone(),
            keep: Arc::clone(&keep),
        };
        table.by_block.insert(key, flight);
    }
    wait
}

async fn fly(
    guard: FlightGuard,
    file: CachedFile,
    wanted: Vec<u32>,
    keep: Arc<AtomicBool>,
) -> FlightResult {
    let inner = &guard.inner;
    let mut blocks = Vec::with_capacity(wanted.len());
    let absent = from_disk(inner, &file, wanted, &mut blocks).await;
    let n_from_disk = blocks.len();
    let requests = coalesced(&file, &absent);
    let requests = requests
        .into_iter()
        .map(|request| fetch::blocks(inner, &file, &absent[request]));
    let fetched = try_join_all(requests).await.map_err(Arc::new)?;
    blocks.extend(fetched.into_iter().flatten());
    if keep.load(Ordering::Relaxed) {
        for (at, (block, bytes)) in blocks.iter().enumerate() {
            let key = file.key(*block);
            if at >= n_from_disk {
                inner.disk.put(key, bytes);
            }
            inner.memory.insert(key, bytes.clone());
        }
        inner
            .metrics
            .used_bytes
            .set(inner.memory.used_bytes() as i64);
    }
    // Deregister last, so that readers always find a block in either the table or memory.
    drop(guard);
    Ok(blocks.into())
}

/// Adds disk hits to `found` and returns the misses.
async fn from_disk(
    inner: &Inner,
    file: &CachedFile,
    wanted: Vec<u32>,
    found: &mut Vec<(u32, Bytes)>,
) -> Vec<u32> {
    let keys: Vec<_> = wanted.iter().map(|block| file.key(*block)).collect();
    let read = inner.disk.get_all(&keys).await;
    let mut absent = Vec::new();
    for (block, bytes) in wanted.into_iter().zip(read) {
        match bytes {
            Some(bytes) => found.push((block, bytes)),
            None => absent.push(block),
        }
    }
    absent
}

/// Attributes a flight's requests to the reader that started it, whichever reader polls it.
fn counted(
    flight: impl Future<Output = FlightResult> + Send + 'static,
) -> BoxFuture<'static, FlightResult> {
    match RequestCounter::current() {
        Some(counter) => async move { counter.scope(flight).await }.boxed(),
        None => flight.boxed(),
    }
}
