//! Segment cache metrics.

use prometheus::{Gauge, IntCounter, IntGauge};

use super::Registrar;
use crate::error::Result;

/// The outcome of a disk cache read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskRead {
    /// The part was present and intact.
    Found,
    /// The part was missing or unreadable.
    Absent,
    /// The part failed its checksum.
    Damaged,
    /// The read timed out.
    Late,
    /// The read was skipped during backoff after a timeout.
    LeftOut,
}

impl DiskRead {
    const ALL: [Self; 5] = [
        Self::Found,
        Self::Absent,
        Self::Damaged,
        Self::Late,
        Self::LeftOut,
    ];

    /// The label's value.
    pub fn label(self) -> &'static str {
        match self {
            Self::Found => "found",
            Self::Absent => "absent",
            Self::Damaged => "damaged",
            Self::Late => "late",
            Self::LeftOut => "left_out",
        }
    }
}

/// Segment cache metrics, shared by clones.
#[derive(Debug, Clone)]
pub struct CacheMetrics {
    memory: Tier,
    disk: Tier,
    hit_ratio: Gauge,
    hit_blocks: IntCounter,
    joined_blocks: IntCounter,
    missed_blocks: IntCounter,
    disk_reads: [IntCounter; DiskRead::ALL.len()],
    /// Footer cache hits.
    pub hit_footers: IntCounter,
    /// Footers that were read and decoded.
    pub missed_footers: IntCounter,
    hit_selections: IntCounter,
    missed_selections: IntCounter,
    hit_results: IntCounter,
    missed_results: IntCounter,
    /// Memory used by the result cache.
    pub result_bytes: IntGauge,
    /// Memory used by cached filter results.
    pub selection_bytes: IntGauge,
    /// Memory used by resident vector codes.
    pub code_bytes: IntGauge,
    /// Bytes fetched from the store, including gaps and refetches.
    pub fetched_bytes_total: IntCounter,
    /// Blocks refetched after a checksum mismatch.
    pub refetched_blocks_total: IntCounter,
    /// Blocks that failed their checksum twice; needs operator attention.
    pub corrupt_blocks_total: IntCounter,
    /// Memory used by blocks.
    pub used_bytes: IntGauge,
    /// Memory used by decoded footers.
    pub footer_bytes: IntGauge,
}

#[derive(Debug, Clone)]
struct Tier {
    hits: IntCounter,
    misses: IntCounter,
}

impl CacheMetrics {
    /// Creates metrics that no scrape shows, for a private cache. Errors: `Internal`.
    pub fn unregistered() -> Result<Self> {
        Self::new(&mut Registrar::default())
    }

    pub(super) fn new(registrar: &mut Registrar) -> Result<Self> {
        let blocks = registrar.counters(
            "elacsym_cache_blocks_total",
            "Reads of blocks of segment files. `outcome` is `hit` (the block was in memory), `joined` (the read waited for a fetch that \
             was already running) or `missed`.",
            &["outcome"],
        )?;
        let footers = registrar.counters(
            "elacsym_cache_footers_total",
            "Lookups of file footers, the metadata that every query of a segment needs. `outcome` is `hit` or `missed`. Sustained misses \
             mean that the footers in use do not fit into the memory cache.",
            &["outcome"],
        )?;
        let selections = registrar.counters(
            "elacsym_cache_selections_total",
            "Lookups of the cached result of a filter on one segment. `outcome` is `hit` or `missed`.",
            &["outcome"],
        )?;
        let results = registrar.counters(
            "elacsym_cache_results_total",
            "Lookups in the cache of query results. `outcome` is `hit` or `missed`.",
            &["outcome"],
        )?;
        let disk_reads = registrar.counters(
            "elacsym_cache_disk_reads_total",
            "Reads of the disk cache. `outcome` is `found`, `absent`, `damaged` (wrong checksum), `late` (the read timed out) or \
             `left_out` (the disk was bypassed because it had been slow).",
            &["outcome"],
        )?;
        let hits = registrar.counters(
            "elacsym_cache_hits_total",
            "Cache hits. `tier` is `memory` or `disk`.",
            &["tier"],
        )?;
        let misses = registrar.counters(
            "elacsym_cache_misses_total",
            "Cache misses. `tier` is `memory` or `disk`.",
            &["tier"],
        )?;
        let tier = |name| Tier {
            hits: hits.with_label_values(&[name]),
            misses: misses.with_label_values(&[name]),
        };
        Ok(Self {
            memory: tier("memory"),
            disk: tier("disk"),
            hit_ratio: registrar.float_gauge(
                "elacsym_cache_hit_ratio",
                "Share of the lookups in the memory cache that were hits since the server started, from 0 to 1.",
            )?,
            disk_reads: DiskRead::ALL
                .map(|outcome| disk_reads.with_label_values(&[outcome.label()])),
            hit_results: results.with_label_values(&["hit"]),
            missed_results: results.with_label_values(&["missed"]),
            result_bytes: registrar.gauge(
                "elacsym_cache_result_bytes",
                "Memory used by cached query results.",
            )?,
            hit_selections: selections.with_label_values(&["hit"]),
            missed_selections: selections.with_label_values(&["missed"]),
            selection_bytes: registrar.gauge(
                "elacsym_cache_selection_bytes",
                "Memory used by cached filter results.",
            )?,
            code_bytes: registrar.gauge(
                "elacsym_cache_code_bytes",
                "Memory used by the parts of vector indexes that are kept in memory: quantized vectors, with their ids and full vectors.",
            )?,
            hit_footers: footers.with_label_values(&["hit"]),
            missed_footers: footers.with_label_values(&["missed"]),
            hit_blocks: blocks.with_label_values(&["hit"]),
            joined_blocks: blocks.with_label_values(&["joined"]),
            missed_blocks: blocks.with_label_values(&["missed"]),
            fetched_bytes_total: registrar.counter(
                "elacsym_cache_fetched_bytes_total",
                "Bytes that the cache has fetched from the object store, including the gaps between blocks that were read in one \
                 request, and blocks that were fetched again.",
            )?,
            refetched_blocks_total: registrar.counter(
                "elacsym_cache_refetched_blocks_total",
                "Blocks that were fetched again because their checksum did not match.",
            )?,
            corrupt_blocks_total: registrar.counter(
                "elacsym_cache_corrupt_blocks_total",
                "Blocks that failed their checksum again when they were fetched a second time. Alert on any increase.",
            )?,
            used_bytes: registrar.gauge(
                "elacsym_cache_used_bytes",
                "Memory used by cached blocks of segment files.",
            )?,
            footer_bytes: registrar.gauge(
                "elacsym_cache_footer_bytes",
                "Memory used by the cached, decoded footers (metadata) of segment files.",
            )?,
        })
    }

    /// Records a lookup in the result cache.
    pub fn observe_result(&self, is_hit: bool) {
        if is_hit {
            self.hit_results.inc();
        } else {
            self.missed_results.inc();
        }
    }

    /// Records the outcome of a disk read.
    pub fn observe_disk(&self, outcome: DiskRead) {
        match outcome {
            DiskRead::Found => self.disk.hits.inc(),
            _ => self.disk.misses.inc(),
        }
        if let Some(counter) = self.disk_reads.get(outcome as usize) {
            counter.inc();
        }
    }

    /// Records a filter cache hit or miss.
    pub fn observe_selection(&self, is_hit: bool) {
        if is_hit {
            self.hit_selections.inc();
        } else {
            self.missed_selections.inc();
        }
    }

    /// Records the block hits, joined flights and misses of a read.
    pub fn observe_read(&self, n_hit: usize, n_joined: usize, n_missed: usize) {
        self.hit_blocks.inc_by(n_hit as u64);
        self.joined_blocks.inc_by(n_joined as u64);
        self.missed_blocks.inc_by(n_missed as u64);
        self.memory.hits.inc_by(n_hit as u64);
        self.memory.misses.inc_by((n_joined + n_missed) as u64);
    }

    /// Records a search of resident codes, which reads no blocks.
    pub fn observe_resident(&self) {
        self.memory.hits.inc();
    }

    pub(super) fn update_hit_ratio(&self) {
        let (hits, misses) = (self.memory.hits.get(), self.memory.misses.get());
        self.hit_ratio
            .set(1.0 - misses as f64 / (hits + misses).max(1) as f64);
    }
}
