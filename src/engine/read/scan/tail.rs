//! Parallel scan of the tail's chunks on the compute pool.
//!
//! Scans are exact, except that an `ANN` search of a large tail skips the rows that their codes rule out. Its distances are exact too.

use std::sync::Arc;

use super::chunks::{matching_in_chunk, split_by_cost};
use super::filter::is_sparse;
use super::top::SortedRow;
use super::{INLINE_SCAN_BYTES, by_text, tiers};
use crate::error::{Error, Result};
use crate::filter::RowMask;
use crate::lsm::{Chunk, TailView};
use crate::namespace::{CODED_DIMS_MIN, CODED_ROWS_MIN, encode_vectors};
use crate::query::bind::{BoundQuery, BoundRank};
use crate::query::order::{BoundOrder, OrderTop, cut};
use crate::read::source::{RowAddress, Source};
use crate::rows::{self, VectorColumn};
use crate::types::{AttrId, DistanceMetric, DocId, limits};
use crate::vector::ivf::SearchWork;
use crate::vector::leaves::{ListCandidate, MemoryList, MemoryListQuery};
use crate::vector::{PreparedQuery, TopK, kernel};

/// Rows whose vectors are converted together, sized to stay in the CPU cache.
const BLOCK_ROWS: usize = 256;
/// Vector components in the chunks that are worth codes, from which a tail gets codes: 512 KiB as `f32`. With any element type, that is too much for
/// `run_sized` to run inline, so codes are never made on the event loop.
const CODED_TAIL_COMPONENTS_MIN: usize = 128 << 10;
/// The search of a chunk that makes its codes. They cost several exact scans, which a short-lived chunk would not repay.
const ENCODING_SEARCH: u64 = 4;
/// Rows that are searched by codes in the time of one exact distance.
const CODED_ROWS_PER_EXACT_ROW: usize = 16;
/// Maximum results of a search on the calling task: each costs several exact distances and an id.
const INLINE_RESULTS_MAX: usize = 128;

/// Whether a query searches the tail by codes, and so gains from a `max_distance`.
pub(in crate::read) fn uses_codes(source: &Source, query: &BoundQuery) -> bool {
    coded_attribute(&source.tail, query).is_some()
}

/// Scans the tail of a source. A search by vector leaves out the rows beyond `max_distance`.
///
/// Errors: `Corrupted` if rows do not fit their schema.
pub(in crate::read) async fn scan(
    source: &Source,
    query: &Arc<BoundQuery>,
    max_distance: f64,
) -> Result<TailTop> {
    let coded_attribute = coded_attribute(&source.tail, query);
    let uses_codes = coded_attribute.is_some();
    if fits_inline(&source.tail, query, uses_codes) {
        let (owned_source, query) = (source.clone(), Arc::clone(query));
        let chunks = 0..source.tail.chunks.len();
        let job = move || scan_chunks(&owned_source, &query, chunks, uses_codes, max_distance);
        return source.context.compute.run_sized(0, job).await?;
    }
    // Codes do not make a filter cheaper.
    let cheap_attribute = coded_attribute.filter(|_| query.is_cheap_per_row());
    let chunk_ranges = split_by_cost(&source.tail, source.context.compute.n_threads(), |chunk| {
        if cheap_attribute.is_some_and(|attribute| chunk.codes::<MemoryList>(attribute).is_some()) {
            chunk.len() / CODED_ROWS_PER_EXACT_ROW
        } else {
            chunk.len()
        }
    });
    let mut jobs: Vec<_> = chunk_ranges
        .into_iter()
        .map(|chunks| {
            let (source, query) = (source.clone(), Arc::clone(query));
            move || scan_chunks(&source, &query, chunks, uses_codes, max_distance)
        })
        .collect();
    if jobs.len() == 1
        && let Some(job) = jobs.pop()
    {
        // Filters and scores can be arbitrarily expensive per row, so they never run on the event loop.
        let bytes = if query.is_cheap_per_row() || source.tail.chunks.is_empty() {
            source.tail.memory_bytes
        } else {
            u64::MAX
        };
        return source.context.compute.run_sized(bytes, job).await?;
    }
    let mut partials = source.context.compute.run_many(jobs).await?.into_iter();
    let first_partial = partials
        .next()
        .ok_or_else(|| Error::internal("a scan has no parts"))??;
    partials.try_fold(first_partial, |merged_top, partial| {
        partial.map(|partial| merged_top.merge(partial))
    })
}

/// Whether a search by vector reads so few codes and vectors that it runs on the calling task. Making codes never does.
fn fits_inline(tail: &TailView, query: &BoundQuery, uses_codes: bool) -> bool {
    let BoundRank::Vector {
        attribute, vector, ..
    } = &query.rank
    else {
        return false;
    };
    let scanned_bytes = |chunk: &Arc<Chunk>| {
        let vector_bytes = (chunk.len() * vector.len() * size_of::<f32>()) as u64;
        if !uses_codes || chunk.len() < CODED_ROWS_MIN {
            vector_bytes
        } else if chunk.codes::<MemoryList>(*attribute).is_some() {
            vector_bytes / CODED_ROWS_PER_EXACT_ROW as u64
        } else {
            rows::vectors(chunk.rows(), *attribute).map_or(0, |_| u64::MAX)
        }
    };
    let chunk_bytes = tail.chunks.iter().map(scanned_bytes);
    query.is_cheap_per_row()
        && query.wanted() <= INLINE_RESULTS_MAX
        && chunk_bytes.fold(0, u64::saturating_add) <= INLINE_SCAN_BYTES
}

/// The attribute that a query searches by codes; `None` if the query is not `ANN` or the tail is small.
fn coded_attribute(tail: &TailView, query: &BoundQuery) -> Option<AttrId> {
    let BoundRank::Vector {
        attribute,
        exact: false,
        metric,
        ..
    } = &query.rank
    else {
        return None;
    };
    if !metric.has_index() {
        return None;
    }
    let mut n_components = 0;
    let is_large = (tail.chunks.iter())
        // Before the lookup of the column, which is the cost in a tail of many small chunks.
        .filter(|chunk| chunk.len() >= CODED_ROWS_MIN)
        .filter_map(|chunk| rows::vectors(chunk.rows(), *attribute))
        .filter(|vectors| vectors.dims() >= CODED_DIMS_MIN)
        .any(|vectors| {
            n_components += vectors.len() * vectors.dims();
            n_components >= CODED_TAIL_COMPONENTS_MIN
        });
    is_large.then_some(*attribute)
}

/// The best rows of some chunks.
pub(in crate::read) enum TailTop {
    Nearest(TopK<(DocId, RowAddress), f64>),
    Ordered {
        top_rows: Vec<SortedRow>,
        k: usize,
        order: Arc<BoundOrder>,
    },
}

impl TailTop {
    fn merge(self, other: Self) -> Self {
        match (self, other) {
            (Self::Nearest(mut top_rows), Self::Nearest(other_rows)) => {
                top_rows.merge(other_rows);
                Self::Nearest(top_rows)
            }
            (
                Self::Ordered {
                    mut top_rows,
                    k,
                    order,
                },
                Self::Ordered {
                    top_rows: other_rows,
                    ..
                },
            ) => {
                top_rows.extend(other_rows);
                cut(&mut top_rows, k, order.per.as_ref(), SortedRow::group_key);
                Self::Ordered { top_rows, k, order }
            }
            // Both come from one query, so they are of one kind.
            (own_top, _) => own_top,
        }
    }
}

fn scan_chunks(
    source: &Source,
    query: &BoundQuery,
    positions: std::ops::Range<usize>,
    uses_codes: bool,
    max_distance: f64,
) -> Result<TailTop> {
    let chunks = &source.tail.chunks;
    match &query.rank {
        BoundRank::Vector {
            attribute,
            metric,
            vector,
            ..
        } => {
            let mut scan = VectorScan::new(source, *attribute, *metric, vector, query.wanted());
            scan.max_distance = max_distance;
            for chunk in positions {
                let candidate = &chunks[chunk];
                let mask = matching_in_chunk(candidate, source, query.filter.as_ref())?;
                scan.chunk(chunk, &mask, uses_codes)?;
            }
            Ok(TailTop::Nearest(scan.finish()?))
        }
        BoundRank::Order(order) if order.is_by_text_alone() => Ok(TailTop::Ordered {
            top_rows: by_text::top_in_tail(source, query, positions, order)?,
            k: query.wanted(),
            order: Arc::clone(order),
        }),
        BoundRank::Order(order) => {
            let mut top = OrderTop::new(Arc::clone(order), query.wanted());
            for chunk in positions {
                let candidate = &chunks[chunk];
                let mask = matching_in_chunk(candidate, source, query.filter.as_ref())?;
                let mut batch = rows::align(candidate.rows(), &source.schema)?;
                if let Some(texts) = &source.texts {
                    let matches = tiers::in_chunk(source, candidate, order, &mask, query.wanted())?;
                    batch = texts.with_chunk_scores(chunk, &batch, matches.as_ref())?;
                }
                top.offer_rows(chunk, &batch, &mask);
            }
            let best_rows = top.into_sorted().into_iter().map(|ranked| SortedRow {
                id: rows::id_at(rows::id_column(chunks[ranked.batch].rows()), ranked.row),
                key: ranked.key,
                address: RowAddress::Tail {
                    chunk: ranked.batch,
                    row: ranked.row,
                },
                group_key: ranked.alike,
            });
            Ok(TailTop::Ordered {
                top_rows: best_rows.collect(),
                k: query.wanted(),
                order: Arc::clone(order),
            })
        }
    }
}

/// A search for the nearest rows of some chunks.
struct VectorScan<'a> {
    source: &'a Source,
    attribute: AttrId,
    query: PreparedQuery,
    /// Prepared at the first chunk with codes; `None` within if codes cannot serve this query.
    list_query: Option<Option<MemoryListQuery>>,
    top_rows: TopK<(DocId, RowAddress), f64>,
    /// The distance within which the segments have enough rows.
    max_distance: f64,
    /// By chunk, the rows that only their error bound let pass. They wait for the final threshold, which rules out most.
    deferred_candidates: Vec<(usize, Vec<ListCandidate>)>,
    n_encoded_rows: usize,
    work: SearchWork,
    distances: Vec<f32>,
    /// Vectors of other widths as f32.
    scratch: Vec<f32>,
}

impl<'a> VectorScan<'a> {
    fn new(
        source: &'a Source,
        attribute: AttrId,
        metric: DistanceMetric,
        vector: &[f32],
        k: usize,
    ) -> Self {
        Self {
            source,
            attribute,
            query: PreparedQuery::new(metric, vector),
            list_query: None,
            top_rows: TopK::new(k),
            max_distance: f64::INFINITY,
            deferred_candidates: Vec::new(),
            n_encoded_rows: 0,
            work: SearchWork::default(),
            distances: Vec::new(),
            scratch: Vec::new(),
        }
    }

    fn threshold(&self) -> f64 {
        self.top_rows.threshold().min(self.max_distance)
    }

    fn chunk_at(&self, position: usize) -> &'a Chunk {
        &self.source.tail.chunks[position]
    }

    /// The vectors of the chunk at `position`; `None` if its rows were written before the attribute existed.
    ///
    /// The way to a column costs about as much as the scan of a chunk's codes, so it is taken only for rows that those let pass.
    fn vectors(&self, position: usize) -> Result<Option<VectorColumn<'a>>> {
        let (chunk, dims) = (self.chunk_at(position), self.query.dims());
        match rows::vectors(chunk.rows(), self.attribute) {
            Some(vectors) if vectors.dims() != dims || vectors.len() != chunk.len() => {
                Err(Error::corrupted(format!(
                    "vectors of a chunk: expected {} of {dims} dimensions, found {} of {}",
                    chunk.len(),
                    vectors.len(),
                    vectors.dims()
                )))
            }
            vectors => Ok(vectors),
        }
    }

    /// Searches the rows of `mask` in the chunk at `position`.
    fn chunk(&mut self, position: usize, mask: &RowMask, uses_codes: bool) -> Result<()> {
        if mask.count() == 0 {
            return Ok(());
        }
        if uses_codes
            && mask.count() > self.top_rows.k()
            && mask.len() >= CODED_ROWS_MIN
            && let Some(codes) = self.codes(position)?
        {
            // Taken out, because the scan changes the rest of `self`.
            let list_query = self.list_query.take().unwrap_or_else(|| {
                MemoryListQuery::new(&codes, self.query.query(), self.source.context.miss_rate)
            });
            let outcome = match &list_query {
                Some(list_query) => self.scan_codes(position, mask, list_query, &codes),
                None => self.scan_vectors(position, mask),
            };
            self.list_query = Some(list_query);
            return outcome;
        }
        self.scan_vectors(position, mask)
    }

    /// Returns the codes of a chunk, and makes them if this search is the one to. An attempt that yields none is not repeated.
    fn codes(&mut self, position: usize) -> Result<Option<Arc<MemoryList>>> {
        let (chunk, attribute) = (self.chunk_at(position), self.attribute);
        let (metric, dims) = (self.query.metric(), self.query.dims());
        let mut codes = chunk.codes::<MemoryList>(attribute);
        // The limit on rows spreads the encoding of a long tail over several queries.
        if codes.is_none()
            && self.n_encoded_rows < limits::CHUNK_ROWS_MAX
            && self.vectors(position)?.is_some()
            && chunk.count_search(attribute) == ENCODING_SEARCH
        {
            self.n_encoded_rows += chunk.len();
            encode_vectors(chunk, attribute, metric);
            codes = chunk.codes(attribute);
        }
        Ok(codes.filter(|codes| codes.metric() == metric && codes.dims() == dims))
    }

    fn scan_codes(
        &mut self,
        position: usize,
        mask: &RowMask,
        list_query: &MemoryListQuery,
        codes: &MemoryList,
    ) -> Result<()> {
        self.work.codes += mask.count() as u64;
        let (mut deferred_candidates, mut threshold) = (Vec::new(), self.threshold());
        let mut column = None;
        list_query.scan(codes, mask.words(), threshold, |candidate| {
            if candidate.estimate > threshold {
                deferred_candidates.push(candidate);
            } else if let Ok(Some(vectors)) = column.get_or_insert_with(|| self.vectors(position)) {
                self.rerank(position, *vectors, candidate.row);
                threshold = self.threshold();
            }
            threshold
        });
        self.deferred_candidates
            .push((position, deferred_candidates));
        column.transpose().map(drop)
    }

    fn scan_vectors(&mut self, position: usize, mask: &RowMask) -> Result<()> {
        let Some(vectors) = self.vectors(position)? else {
            return Ok(());
        };
        self.work.vectors += mask.count() as u64;
        let null_rows = rows::vector_nulls(self.chunk_at(position).rows(), self.attribute);
        let has_few_matches = is_sparse(mask.count(), vectors.len());
        if !has_few_matches {
            self.distances.resize(vectors.len(), 0.0);
            let blocks = self.distances.chunks_mut(BLOCK_ROWS);
            for (start, distances) in (0..).step_by(BLOCK_ROWS).zip(blocks) {
                let block = vectors.rows(start..start + distances.len(), &mut self.scratch);
                self.query.distances(block, distances);
            }
        }
        for row in mask.iter() {
            if null_rows.is_some_and(|nulls| nulls.is_null(row)) {
                continue;
            }
            let distance = if has_few_matches {
                let vector = vectors.rows(row..row + 1, &mut self.scratch);
                self.query.finite_distance(vector)
            } else if self.distances[row].is_finite() {
                f64::from(self.distances[row])
            } else {
                let vector = vectors.rows(row..row + 1, &mut self.scratch);
                self.query.finite(self.distances[row], vector)
            };
            self.offer(position, row, distance);
        }
        Ok(())
    }

    fn rerank(&mut self, position: usize, vectors: VectorColumn<'_>, row: usize) {
        self.work.vectors += 1;
        let vector = vectors.rows(row..row + 1, &mut self.scratch);
        let distance = self.query.finite_distance(vector);
        self.offer(position, row, distance);
    }

    #[inline]
    fn offer(&mut self, position: usize, row: usize, distance: f64) {
        // A tie on distance may still win on id.
        if distance <= self.threshold() {
            let id = rows::id_at(rows::id_column(self.chunk_at(position).rows()), row);
            let address = RowAddress::Tail {
                chunk: position,
                row,
            };
            self.top_rows.push(distance, (id, address));
        }
    }

    /// Reranks the deferred rows that may still be among the nearest, and returns the nearest.
    fn finish(mut self) -> Result<TopK<(DocId, RowAddress), f64>> {
        for (position, mut candidates) in std::mem::take(&mut self.deferred_candidates) {
            let threshold = self.threshold();
            candidates.retain(|candidate| candidate.lower_bound <= threshold);
            if candidates.is_empty() {
                continue;
            }
            let Some(vectors) = self.vectors(position)? else {
                continue;
            };
            for (index, candidate) in candidates.iter().enumerate() {
                if let Some(next_candidate) = candidates.get(index + 1) {
                    kernel::prefetch::<u8>(
                        &vectors.bytes(next_candidate.row..next_candidate.row + 1),
                    );
                }
                self.rerank(position, vectors, candidate.row);
            }
        }
        self.source.context.count_work(self.work);
        Ok(self.top_rows)
    }
}
