//! Single-flight deduplication of concurrent block fetches.
//!
//! A flight is a shared future driven by any of its readers, so it outlives the reader that started it and is cancelled
//! with the last one. Its blocks stay in the table until they have been inserted into memory.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::{BoxFuture, Shared, WeakShared, try_join_all};

use super::fetch::FetchedBlocks;
use super::{Admission, CachedFile, Inner, PartKey, fetch};
use crate::error::Error;
use crate::store::count::RequestCounter;
use crate::types::limits::FILE_BLOCK_BYTES;
use crate::types::lock::Mutex;

/// The blocks of a flight, or its error.
pub(super) type FlightResult = Result<Arc<FetchedBlocks>, Arc<Error>>;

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
    admission: Arc<Mutex<Admission>>,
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
            let mut shared_admission = flight.admission.lock();
            *shared_admission = admission.max(*shared_admission);
        } else if let Some(bytes) = inner.memory.get(&key.0) {
            hits.insert(block, bytes);
        } else {
            unclaimed_blocks.push(block);
        }
    }
    let mut handles: Vec<FlightHandle> = joined_flights.into_values().collect();
    let blocks = with_free_blocks(inner, &table, file, &unclaimed_blocks, admission);
    // Otherwise each read would fetch the whole file again.
    let admission = if inner.rule.is_small(file.bytes) {
        Admission::Keep
    } else {
        admission
    };
    for request in group_into_requests(inner, file, &blocks) {
        let blocks = blocks[request].to_vec();
        handles.push(start(inner, &mut table, file, blocks, admission));
    }
    drop(table);
    inner
        .metrics
        .observe_read(hits.len(), n_joined, unclaimed_blocks.len());
    handles
}

/// Adds to the ascending `wanted_blocks` the absent ones that cost no further request: those in the gaps, all of a small file, or the
/// neighbours in a file that is being fetched whole.
fn with_free_blocks(
    inner: &Inner,
    table: &Table,
    file: &CachedFile,
    wanted_blocks: &[u32],
    admission: Admission,
) -> Vec<u32> {
    if !inner.rule.is_priced() {
        return wanted_blocks.to_vec();
    }
    let mut blocks = BTreeSet::from_iter(wanted_blocks.iter().copied());
    let mut remote_blocks = wanted_blocks.to_vec();
    remote_blocks.retain(|block| !inner.disk.may_have(&file.key(*block)));
    let is_absent = |block: &u32| {
        let key = (file.key(*block), Arc::clone(&file.path));
        !inner.holds(&key.0) && !table.by_block.contains_key(&key)
    };
    let unit_blocks = if admission != Admission::Bypass && inner.is_claimed(file) {
        (inner.rule.claimed_unit_bytes() / FILE_BLOCK_BYTES).max(1) as u32
    } else {
        1
    };
    for request in group_into_requests(inner, file, &remote_blocks) {
        let span = if inner.rule.is_small(file.bytes) {
            0..file.n_blocks()
        } else {
            let start = remote_blocks[request.start] / unit_blocks * unit_blocks;
            let end = (remote_blocks[request.end - 1] + 1).next_multiple_of(unit_blocks);
            start..end.min(file.n_blocks())
        };
        blocks.extend(span.filter(is_absent));
    }
    blocks.into_iter().collect()
}

/// Groups ascending blocks into requests.
fn group_into_requests(inner: &Inner, file: &CachedFile, blocks: &[u32]) -> Vec<Range<usize>> {
    let ranges = blocks
        .iter()
        .map(|block| file.range_of(&(*block..block + 1)));
    inner.rule.requests(file.bytes, &ranges.collect::<Vec<_>>())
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
    let admission = Arc::new(Mutex::new(admission));
    let guard = FlightGuard {
        inner: Arc::clone(inner),
        id,
        keys: keys.clone(),
    };
    let handle = with_request_counter(run_flight(
        guard,
        file.clone(),
        blocks,
        Arc::clone(&admission),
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
            admission: Arc::clone(&admission),
        };
        table.by_block.insert(key, flight);
    }
    handle
}

async fn run_flight(
    guard: FlightGuard,
    file: CachedFile,
    block_numbers: Vec<u32>,
    admission: Arc<Mutex<Admission>>,
) -> FlightResult {
    let inner = &guard.inner;
    let n_clearings = *inner.n_clearings.read();
    let mut blocks = FetchedBlocks::default();
    let misses = read_from_disk(inner, &file, block_numbers, &mut blocks.intact).await;
    let n_from_disk = blocks.intact.len();
    let requests = group_into_requests(inner, &file, &misses);
    let n_requests = requests.len();
    let requests = requests
        .into_iter()
        .map(|request| fetch::blocks(inner, &file, &misses[request]));
    for fetched in try_join_all(requests).await.map_err(Arc::new)? {
        blocks.intact.extend(fetched.intact);
        blocks.damaged.extend(fetched.damaged);
    }
    let admission = *admission.lock();
    if admission != Admission::Bypass {
        let fetched_bytes = misses.len() as u64 * FILE_BLOCK_BYTES;
        inner.charge(&file, n_requests, fetched_bytes);
        let is_for_memory = inner.admits_to_memory(&file, admission, fetched_bytes);
        let clearing_lock = inner.n_clearings.read();
        if *clearing_lock == n_clearings {
            for (index, (block, bytes)) in blocks.intact.iter().enumerate() {
                let key = file.key(*block);
                if index >= n_from_disk {
                    inner.disk.put_of(&file, key, bytes);
                }
                if is_for_memory {
                    inner.memory.insert(key, bytes.clone());
                }
            }
        }
        drop(clearing_lock);
        inner
            .metrics
            .used_bytes
            .set(inner.memory.used_bytes() as i64);
    }
    // Deregister last, so that readers always find a block in either the table or memory.
    drop(guard);
    Ok(Arc::new(blocks))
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
