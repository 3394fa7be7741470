//! The result cache: the latest response to each query, valid for one view until one of its rows expires.
//!
//! A lookup follows the freshness check, so the cache affects neither consistency nor results. An entry keeps its whole request,
//! so a hash collision costs a miss.

use std::sync::{Arc, Weak};

use xxhash_rust::xxh3::Xxh3Default;

use super::view::View;
use super::visibility::Period;
use crate::query::reply::{Coverage, QueryResponse};
use crate::query::request::{Consistency, QueryRequest};
use crate::store::cache::ValueCache;
use crate::telemetry::metrics::CacheMetrics;
use crate::types::NamespaceId;
use crate::types::system::Cutoffs;

/// Divisor of the capacity that limits one entry, so that a few exports do not evict everything else.
const ENTRY_SIZE_DIVISOR: u64 = 32;
/// Memory of an entry's key, its place in the table, and the allocation of its view, which it keeps alive.
const ENTRY_OVERHEAD_BYTES: u64 = 256 + (size_of::<Entry>() + size_of::<View>()) as u64;

/// The responses of a node's recent queries, in bounded memory.
#[derive(Debug)]
pub(crate) struct ResultCache {
    entries: ValueCache,
    metrics: CacheMetrics,
}

/// The place of a request in the cache.
#[derive(Debug)]
pub(crate) struct ResultKey {
    text: String,
    request_bytes: u64,
}

/// The relation of a request to an earlier run of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Repetition {
    /// No earlier run is known, or it read other segments.
    New,
    /// An earlier run read the same segments, so their data is likely cached.
    SameSegments,
    /// The result is cached.
    SameResult,
}

struct Entry {
    request: QueryRequest,
    view: Weak<View>,
    segments: u64,
    period: Period,
    /// `None` if it is too large.
    response: Option<QueryResponse>,
}

impl Entry {
    fn response(&self, view: &Arc<View>, cutoffs: Cutoffs) -> Option<&QueryResponse> {
        let is_current = self.view.as_ptr() == Arc::as_ptr(view) && self.period.holds_for(cutoffs);
        self.response.as_ref().filter(|_| is_current)
    }
}

impl ResultCache {
    pub(super) fn new(capacity_bytes: u64, metrics: CacheMetrics) -> Self {
        Self {
            entries: ValueCache::new(capacity_bytes),
            metrics,
        }
    }

    /// The key of a request; `None` if it is not to be cached.
    pub(crate) fn key(&self, namespace: NamespaceId, request: &QueryRequest) -> Option<ResultKey> {
        let max_bytes = self.entries.capacity_bytes() / ENTRY_SIZE_DIVISOR;
        let fingerprint = (max_bytes > 0).then(|| request.fingerprint())??;
        let request_bytes = ENTRY_OVERHEAD_BYTES + fingerprint.bytes;
        (request_bytes <= max_bytes).then(|| ResultKey {
            text: format!("{namespace}/{:x}", fingerprint.hash),
            request_bytes,
        })
    }

    /// Returns the response of a request on `view`, for a reader with these cutoffs.
    pub(crate) fn get(
        &self,
        key: &ResultKey,
        request: &QueryRequest,
        view: &Arc<View>,
        cutoffs: Cutoffs,
    ) -> Option<QueryResponse> {
        let response = self
            .entry(key, request)
            .and_then(|entry| entry.response(view, cutoffs).cloned());
        self.metrics.observe_result(response.is_some());
        response.map(|response| QueryResponse {
            coverage: Coverage {
                execution_us: 0,
                is_cached: true,
                ..response.coverage
            },
            ..response
        })
    }

    /// Stores the response of a request on `view`.
    pub(crate) fn put(
        &self,
        key: ResultKey,
        request: &QueryRequest,
        view: &Arc<View>,
        period: Period,
        response: &QueryResponse,
    ) {
        let total_bytes = key.request_bytes + response.memory_bytes();
        let is_small_enough = total_bytes <= self.entries.capacity_bytes() / ENTRY_SIZE_DIVISOR;
        let entry = Entry {
            request: request.normalized(),
            view: Arc::downgrade(view),
            segments: hash_segments(view),
            period,
            response: is_small_enough.then(|| response.clone()),
        };
        self.entries.insert(
            &key.text.into(),
            Arc::new(entry),
            if is_small_enough {
                total_bytes
            } else {
                key.request_bytes
            },
        );
        self.metrics
            .result_bytes
            .set(self.entries.used_bytes() as i64);
    }

    /// Tells what an earlier run of a request has left behind.
    pub(crate) fn repetition(
        &self,
        namespace: NamespaceId,
        request: &QueryRequest,
        view: &Arc<View>,
        cutoffs: Cutoffs,
    ) -> Repetition {
        match self
            .key(namespace, request)
            .and_then(|key| self.entry(&key, request))
        {
            Some(entry) if entry.response(view, cutoffs).is_some() => Repetition::SameResult,
            Some(entry) if entry.segments == hash_segments(view) => Repetition::SameSegments,
            _ => Repetition::New,
        }
    }

    /// Evicts the responses of a namespace.
    pub(crate) fn evict(&self, namespace: NamespaceId) {
        self.remove_below(&format!("{namespace}/"));
    }

    pub(super) fn clear(&self) {
        self.remove_below("");
    }

    fn remove_below(&self, prefix: &str) {
        self.entries.remove_below(prefix, |_| false);
        self.metrics
            .result_bytes
            .set(self.entries.used_bytes() as i64);
    }

    fn entry(&self, key: &ResultKey, request: &QueryRequest) -> Option<Arc<Entry>> {
        let is_same_request = |entry: &Arc<Entry>| match request.consistency {
            Consistency::Strong => entry.request == *request,
            _ => entry.request == request.normalized(),
        };
        self.entries.get(&key.text).filter(is_same_request)
    }
}

fn hash_segments(view: &View) -> u64 {
    let mut hash = Xxh3Default::new();
    view.state
        .segments
        .iter()
        .for_each(|segment| hash.update(&segment.index.hash.to_le_bytes()));
    hash.digest()
}
