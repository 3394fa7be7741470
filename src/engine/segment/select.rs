//! Drives index work for a segment: fetches the requested ranges and runs each round on the compute pool.

use std::fmt::{self, Write};
use std::sync::{Arc, Weak};

use xxhash_rust::xxh3::Xxh3;

use super::ids;
use super::reader::SegmentReader;
use crate::boxed;
use crate::error::cancellation::checkpoint;
use crate::error::{Error, Result};
use crate::filter::{BoundFilter, RowMask};
use crate::index::{self, Pages, Selection, Sources, Work};
use crate::store::cache::Purpose;
use crate::types::lock::Mutex;

/// Larger filters are not cached: computing the key would be too expensive.
const CACHED_FILTER_PARTS_MAX: usize = 256;

fn has_pattern(filter: &BoundFilter) -> bool {
    match filter {
        BoundFilter::And(children) | BoundFilter::Or(children) => children.iter().any(has_pattern),
        BoundFilter::Not(child) => has_pattern(child),
        leaf => matches!(leaf, BoundFilter::Matches { .. }),
    }
}

/// The result of evaluating a filter on a segment's indexes.
#[derive(Debug)]
pub struct FilterResult {
    /// A superset of the matching rows.
    pub(super) rows: RowMask,
    /// The residual filter; `None` if `rows` is exact.
    pub rest: Option<BoundFilter>,
    /// The most recent live mask and its intersection with `rows`.
    among: Mutex<Option<(Weak<RowMask>, Arc<RowMask>)>>,
}

impl FilterResult {
    fn new(rows: RowMask, residual_filter: Option<BoundFilter>) -> Self {
        Self {
            rows,
            rest: residual_filter,
            among: Mutex::default(),
        }
    }

    /// The live rows that may match. Returns the same `Arc` while `live` is unchanged.
    pub fn among(&self, live: &Arc<RowMask>) -> Arc<RowMask> {
        let mut among = self.among.lock();
        match &*among {
            Some((cached_live, rows)) if cached_live.as_ptr() == Arc::as_ptr(live) => {
                Arc::clone(rows)
            }
            _ => {
                let mut rows = self.rows.clone();
                rows.and(live);
                let rows = Arc::new(rows);
                *among = Some((Arc::downgrade(live), Arc::clone(&rows)));
                rows
            }
        }
    }
}

/// A filter cache entry.
struct CachedFilter {
    filter: BoundFilter,
    selected: Arc<FilterResult>,
}

/// Hashes formatted output.
struct HashWriter(Xxh3);

impl fmt::Write for HashWriter {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.update(text.as_bytes());
        Ok(())
    }
}

impl SegmentReader {
    /// Evaluates as much of a filter as the indexes cover, and caches the result.
    ///
    /// Errors: as `footer` and from the cache; `Corrupted` naming the object if an index is malformed. Cancel safe.
    pub async fn select(
        &self,
        filter: &BoundFilter,
        purpose: &Purpose,
    ) -> Result<Arc<FilterResult>> {
        let key = if filter.parts() <= CACHED_FILTER_PARTS_MAX {
            self.filter_key(filter)
        } else {
            return self.select_uncached(filter, purpose).await.map(Arc::new);
        };
        let cache = self.cache();
        if let Some(entry) = cache.selected::<CachedFilter>(&key)
            && entry.filter == *filter
        {
            return Ok(Arc::clone(&entry.selected));
        }
        let selection = Arc::new(self.select_uncached(filter, purpose).await?);
        let entry = CachedFilter {
            filter: filter.clone(),
            selected: Arc::clone(&selection),
        };
        // Charge for two filters (whole and residual) and two bitmaps (all matches and live matches).
        let n_bytes = (selection.rows.len() / 4 + key.len()) as u64 + 2 * filter.weight();
        cache.keep_selected(&key, Arc::new(entry), n_bytes);
        Ok(selection)
    }

    /// Whether the result of [`Self::select`] is cached.
    pub fn has_selected(&self, filter: &BoundFilter) -> bool {
        filter.parts() <= CACHED_FILTER_PARTS_MAX
            && self.cache().holds_selected(&self.filter_key(filter))
    }

    /// The cache key of a filter on this segment. Keys can collide, so entries store their filter.
    fn filter_key(&self, filter: &BoundFilter) -> String {
        let mut hash = HashWriter(Xxh3::new());
        // Hashing does not fail.
        let _ = write!(hash, "{filter:?}");
        format!("{}?{:032x}", self.segment().index.path, hash.0.digest128())
    }

    #[boxed]
    async fn select_uncached(
        &self,
        filter: &BoundFilter,
        purpose: &Purpose,
    ) -> Result<FilterResult> {
        let footer = self.footer().await?;
        let n_rows = footer.rows() as usize;
        let mut leaf_results = self
            .evaluate_id_leaves(&footer, ids::leaves(filter))
            .await?;
        leaf_results.extend(self.evaluate_token_leaves(&footer, filter).await?);
        let n_bytes = filter.weight();
        // A pattern may take a thousand steps for each byte of a dictionary.
        let base_bytes = if has_pattern(filter) {
            u64::MAX
        } else {
            n_bytes
        };
        let (filter, segment) = (filter.clone(), Arc::clone(self.segment()));
        let begin = move || {
            let lookup = |attr| footer.indexed(attr);
            let sources = Sources {
                lookup: &lookup,
                is_known: &|leaf| {
                    checkpoint();
                    leaf_results
                        .iter()
                        .any(|(known_leaf, _)| known_leaf == leaf)
                },
            };
            let (indexed_filter, residual_filter) = index::split(&filter, sources);
            let selection = indexed_filter.map(|filter| {
                Selection::new(&filter, n_rows, &segment.stats, &lookup, &leaf_results)
            });
            (selection, residual_filter)
        };
        let (selection, residual_filter) = self.compute().run_sized(n_bytes, begin).await?;
        let rows = match selection {
            None => RowMask::all(n_rows),
            Some(selection) => {
                self.run_sized_rounds(selection, base_bytes, purpose)
                    .await?
            }
        };
        Ok(FilterResult::new(rows, residual_filter))
    }

    /// Runs index work to completion, round by round.
    ///
    /// Errors: as `footer` and from the cache; from the work, naming the object. Cancel safe.
    pub async fn run_rounds<W>(&self, work: W, purpose: &Purpose) -> Result<W::Output>
    where
        W: Work + Send + 'static,
        W::Output: Send + 'static,
    {
        // The first round only requests ranges.
        self.run_sized_rounds(work, 0, purpose).await
    }

    /// Like `run_rounds`, for work whose every round costs as much as a scan of `n_bytes`, besides its pages.
    async fn run_sized_rounds<W>(
        &self,
        mut work: W,
        mut n_bytes: u64,
        purpose: &Purpose,
    ) -> Result<W::Output>
    where
        W: Work + Send + 'static,
        W::Output: Send + 'static,
    {
        let mut pages = Pages::new();
        loop {
            let round = move || {
                let output = work.resume(&mut pages)?;
                let ranges = pages.end_round();
                Ok::<_, Error>((work, pages, output, ranges))
            };
            let output;
            let ranges;
            let outcome = self.compute().run_sized(n_bytes, round).await?;
            (work, pages, output, ranges) =
                outcome.map_err(|error| self.with_index_context(error))?;
            if let Some(output) = output {
                return Ok(output);
            }
            if ranges.is_empty() {
                return Err(Error::internal(
                    "index work stalled without requesting any bytes",
                ));
            }
            let blocks = self.index_blocks(&ranges, purpose).await?;
            n_bytes = n_bytes.saturating_add(blocks.values().map(|block| block.len() as u64).sum());
            pages.feed(blocks);
        }
    }
}
