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

use super::coalesce::{RequestLimits, coalesce};
use super::{Admission, CachedFile, Inner, PartKey, fetch};
use crate::error::Error;
use crate::store::count::RequestCounter;
use crate::types::lock::Mutex;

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
    n_started: u64,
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
    handle: WeakShared<BoxFuture<'static, FlightResult>>,
    should_admit: Arc<AtomicBool>,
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

/// Joins or starts the flights for a file's uncached blocks, `misses` (ascending). Blocks cached in the meantime are added to `hits`.
///
/// Holds the table lock throughout and must not drop a shared future under it: dropping the last reader takes the same lock.
pub(super) fn join_or_start(
    inner: &Arc<Inner>,
    file: &CachedFile,
    misses: &[u32],
    admission: Admission,
    hits: &mut BTreeMap<u32, Bytes>,
) -> Vec<FlightHandle> {
    let mut joined_flights: BTreeMap<u64, FlightHandle> = BTreeMap::new();
    let mut unclaimed_blocks = Vec::new();
    let mut n_joined = 0;
    let mut table = inner.flights.0.lock();
    for &block in misses {
        let key = (file.key(block), Arc::clone(&file.path));
        if let Some(flight) = table.by_block.get(&key)
            && join(&mut joined_flights, flight)
        {
            n_joined += 1;
            if admission == Admission::Keep {
                flight.should_admit.store(true, Ordering::Relaxed);
            }
        } else if let Some(bytes) = inner.memory.get(&key.0) {
            hits.insert(block, bytes);
        } else {
            unclaimed_blocks.push(block);
        }
    }
    let mut handles: Vec<FlightHandle> = joined_flights.into_values().collect();
    for request in group_into_requests(file, &unclaimed_blocks) {
        let blocks = unclaimed_blocks[request].to_vec();
        handles.push(start(inner, &mut table, file, blocks, admission));
    }
    drop(table);
    inner
        .metrics
        .observe_read(hits.len(), n_joined, unclaimed_blocks.len());
    handles
}

/// Groups ascending blocks into requests.
fn group_into_requests(file: &CachedFile, blocks: &[u32]) -> Vec<Range<usize>> {
    let ranges = blocks
        .iter()
        .map(|block| file.range_of(&(*block..block + 1)));
    let limits = RequestLimits {
        gap_bytes: file.gap_bytes(),
        ..RequestLimits::CACHE
    };
    coalesce(&ranges.collect::<Vec<_>>(), limits)
}

/// Joins a flight at most once; `false` if its last reader was just dropped.
fn join(joined_flights: &mut BTreeMap<u64, FlightHandle>, flight: &Flight) -> bool {
    match joined_flights.entry(flight.id) {
        Entry::Occupied(_) => true,
        Entry::Vacant(entry) => match flight.handle.upgrade() {
            Some(handle) => {
                entry.insert(handle);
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
    table.n_started += 1;
    let id = table.n_started;
    let keys: Vec<FlightKey> = blocks
        .iter()
        .map(|block| (file.key(*block), Arc::clone(&file.path)))
        .collect();
    let should_admit = Arc::new(AtomicBool::new(admission == Admission::Keep));
    let guard = FlightGuard {
        inner: Arc::clone(inner),
        id,
        keys: keys.clone(),
    };
    let handle = with_request_counter(run_flight(
        guard,
        file.clone(),
        blocks,
        Arc::clone(&should_admit),
    ))
    .shared();
    let Some(weak_handle) = handle.downgrade() else {
        // Unreachable: only a completed future fails to downgrade, and this one was never polled.
        return handle;
    };
    for key in keys {
        let flight = Flight {
            id,
            handle: weak_handle.clone(),
            should_admit: Arc::clone(&should_admit),
        };
        table.by_block.insert(key, flight);
    }
    handle
}

async fn run_flight(
    guard: FlightGuard,
    file: CachedFile,
    block_numbers: Vec<u32>,
    should_admit: Arc<AtomicBool>,
) -> FlightResult {
    let inner = &guard.inner;
    let mut blocks = Vec::with_capacity(block_numbers.len());
    let misses = read_from_disk(inner, &file, block_numbers, &mut blocks).await;
    let n_from_disk = blocks.len();
    let requests = group_into_requests(&file, &misses);
    let requests = requests
        .into_iter()
        .map(|request| fetch::blocks(inner, &file, &misses[request]));
    let fetched_blocks = try_join_all(requests).await.map_err(Arc::new)?;
    blocks.extend(fetched_blocks.into_iter().flatten());
    if should_admit.load(Ordering::Relaxed) {
        for (index, (block, bytes)) in blocks.iter().enumerate() {
            let key = file.key(*block);
            if index >= n_from_disk {
                inner.disk.put_of(&file, key, bytes);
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

/// Adds disk hits to `hits` and returns the misses.
async fn read_from_disk(
    inner: &Inner,
    file: &CachedFile,
    block_numbers: Vec<u32>,
    hits: &mut Vec<(u32, Bytes)>,
) -> Vec<u32> {
    let keys: Vec<_> = block_numbers.iter().map(|block| file.key(*block)).collect();
    let disk_blocks = inner.disk.get_all(&keys).await;
    let mut misses = Vec::new();
    for (block, bytes) in block_numbers.into_iter().zip(disk_blocks) {
        match bytes {
            Some(bytes) => hits.push((block, bytes)),
            None => misses.push(block),
        }
    }
    misses
}

/// Attributes a flight's requests to the reader that started it, whichever reader polls it.
fn with_request_counter(
    flight: impl Future<Output = FlightResult> + Send + 'static,
) -> BoxFuture<'static, FlightResult> {
    match RequestCounter::current() {
        Some(counter) => async move { counter.scope(flight).await }.boxed(),
        None => flight.boxed(),
    }
}
