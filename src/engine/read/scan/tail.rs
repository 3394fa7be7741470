//! Exact, parallel scan of the tail's chunks on the compute pool.

use std::sync::Arc;

use super::by_text;
use super::chunks::{matching_in_chunk, split_among_threads};
use super::filter::is_sparse;
use super::top::SortedRow;
use crate::error::{Error, Result};
use crate::filter::RowMask;
use crate::lsm::Chunk;
use crate::query::bind::{BoundQuery, BoundRank};
use crate::query::order::{BoundOrder, OrderTop, cut};
use crate::read::source::{RowAddress, Source};
use crate::rows;
use crate::types::{AttrId, DistanceMetric, DocId};
use crate::vector::ivf::SearchWork;
use crate::vector::{PreparedQuery, TopK};
/// Rows whose vectors are converted together, sized to stay in the CPU cache.
const BLOCK_ROWS: usize = 256;

/// Scans the tail of a source. Errors: `Corrupted` if rows do not fit their schema.
pub(in crate::read) async fn scan(source: &Source, query: &Arc<BoundQuery>) -> Result<TailTop> {
    let parts = split_among_threads(&source.tail, source.compute.n_threads());
    let mut jobs: Vec<_> = parts
        .into_iter()
        .map(|part| {
            let (source, query) = (source.clone(), Arc::clone(query));
            move || scan_part(&source, &query, part)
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
        return source.compute.run_sized(bytes, job).await?;
    }
    let mut partials = source.compute.run_many(jobs).await?.into_iter();
    let first_partial = partials
        .next()
        .ok_or_else(|| Error::internal("a scan has no parts"))??;
    partials.try_fold(first_partial, |merged, partial| {
        partial.map(|partial| merged.merge(partial))
    })
}

/// The best rows of some chunks.
pub(in crate::read) enum TailTop {
    Nearest(TopK<(DocId, RowAddress), f64>),
    Ordered {
        best: Vec<SortedRow>,
        k: usize,
        order: Arc<BoundOrder>,
    },
}

impl TailTop {
    fn merge(self, other: Self) -> Self {
        match (self, other) {
            (Self::Nearest(mut best), Self::Nearest(others)) => {
                best.merge(others);
                Self::Nearest(best)
            }
            (Self::Ordered { mut best, k, order }, Self::Ordered { best: others, .. }) => {
                best.extend(others);
                cut(&mut best, k, order.per.as_ref(), SortedRow::group_key);
                Self::Ordered { best, k, order }
            }
            // Both come from one query, so they are of one kind.
            (kept, _) => kept,
        }
    }
}

fn scan_part(source: &Source, query: &BoundQuery, part: std::ops::Range<usize>) -> Result<TailTop> {
    let chunks = &source.tail.chunks;
    match &query.rank {
        BoundRank::Vector {
            attribute,
            metric,
            vector,
            ..
        } => {
            let mut scan = VectorScan::new(*attribute, *metric, vector, query.wanted());
            for chunk in part {
                let candidate = &chunks[chunk];
                let mask = matching_in_chunk(candidate, source, query.filter.as_ref())?;
                scan.chunk(source, chunk, candidate, &mask)?;
            }
            Ok(TailTop::Nearest(scan.best))
        }
        BoundRank::Order(order) if order.is_by_text_alone() => Ok(TailTop::Ordered {
            best: by_text::top_in_tail(source, query, part, order)?,
            k: query.wanted(),
            order: Arc::clone(order),
        }),
        BoundRank::Order(order) => {
            let mut top = OrderTop::new(Arc::clone(order), query.wanted());
            for chunk in part {
                let candidate = &chunks[chunk];
                let mask = matching_in_chunk(candidate, source, query.filter.as_ref())?;
                let mut batch = rows::align(candidate.rows(), &source.schema)?;
                if let Some(texts) = &source.texts {
                    batch = texts.with_chunk_scores(chunk, &batch)?;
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
                best: best_rows.collect(),
                k: query.wanted(),
                order: Arc::clone(order),
            })
        }
    }
}

/// Exact nearest rows.
struct VectorScan {
    attribute: AttrId,
    query: PreparedQuery,
    best: TopK<(DocId, RowAddress), f64>,
    distances: Vec<f32>,
    /// Vectors of other widths as f32.
    scratch: Vec<f32>,
}

impl VectorScan {
    fn new(attribute: AttrId, metric: DistanceMetric, vector: &[f32], k: usize) -> Self {
        Self {
            attribute,
            query: PreparedQuery::new(metric, vector),
            best: TopK::new(k),
            distances: Vec::new(),
            scratch: Vec::new(),
        }
    }

    fn chunk(
        &mut self,
        source: &Source,
        position: usize,
        chunk: &Chunk,
        mask: &RowMask,
    ) -> Result<()> {
        let matches = mask.count();
        source.count_work(SearchWork::exact(matches));
        if matches == 0 {
            return Ok(());
        }
        // Rows written before the attribute existed have no vector and cannot match.
        let Some(vectors) = rows::vectors(chunk.rows(), self.attribute) else {
            return Ok(());
        };
        let null_rows = rows::vector_nulls(chunk.rows(), self.attribute);
        let dims = self.query.dims();
        if vectors.dims() != dims || vectors.len() != chunk.len() {
            return Err(Error::corrupted(format!(
                "vectors of a chunk: expected {} of {dims} dimensions, found {} of {}",
                chunk.len(),
                vectors.len(),
                vectors.dims()
            )));
        }
        let has_few_matches = is_sparse(matches, chunk.len());
        if !has_few_matches {
            self.distances.resize(chunk.len(), 0.0);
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
            // A tie on distance may still win on id.
            if distance <= self.best.threshold() {
                let id = rows::id_at(rows::id_column(chunk.rows()), row);
                let address = RowAddress::Tail {
                    chunk: position,
                    row,
                };
                self.best.push(distance, (id, address));
            }
        }
        Ok(())
    }
}
