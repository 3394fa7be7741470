//! Measures recall by comparing default searches with exact ones on the same state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::boxed;
use crate::error::{Error, Result};
use crate::filter::{self, BoundFilter};
use crate::query::attribute::bind_vector;
use crate::query::bind::{BoundQuery, BoundRank};
use crate::query::reply::{GroundTruth, RecallReport, Row, SubqueryResult};
use crate::query::request::Recall;
use crate::read::fetch::from_segments;
use crate::read::output::{ScanStats, SubqueryOutput};
use crate::read::scan::chunks::live_in_chunk;
use crate::read::search;
use crate::read::source::Source;
use crate::rows;
use crate::runtime::SeededEntropy;
use crate::types::{AttrId, DistanceMetric, DocId, Entropy, NamespaceSchema, Value, limits};

/// A measurement bound to a schema.
#[derive(Debug, Clone)]
pub(in crate::read) struct BoundRecall {
    attribute: (Arc<str>, AttrId),
    metric: DistanceMetric,
    /// The query vector; `None` to sample query vectors from the documents.
    vector: Option<Vec<f32>>,
    searches: usize,
    top_k: usize,
    filter: Option<BoundFilter>,
    with_truth: bool,
    seed: u64,
}

impl BoundRecall {
    /// The filter applied to each search.
    pub(in crate::read) fn filter(&self) -> Option<&BoundFilter> {
        self.filter.as_ref()
    }

    /// Binds a measurement. Errors: `InvalidRequest` for a namespace without vectors, a number out of range, or an invalid vector
    /// or filter.
    pub(in crate::read) fn bind(request: &Recall, schema: &NamespaceSchema) -> Result<Self> {
        let check_range = |subject: &str, max: usize, count: usize| {
            if (1..=max).contains(&count) {
                Ok(())
            } else {
                Err(Error::invalid(format!(
                    "`{subject}`: expected 1 to {max}, found {count}"
                )))
            }
        };
        check_range("num", limits::RECALL_SEARCHES_MAX, request.searches)?;
        check_range("top_k", limits::QUERY_LIMIT_MAX, request.top_k)?;
        let vectors = schema.vectors();
        let Some((first_name, _)) = vectors.first() else {
            return Err(Error::invalid("the namespace has no vectors to search"));
        };
        let name = request
            .rank_by
            .as_ref()
            .map_or(*first_name, |(name, _)| name);
        let vector = match &request.rank_by {
            Some((name, vector)) => Some(bind_vector(schema, name, vector.values()?)?.1),
            None => None,
        };
        let id = schema.get(name).map(|attribute| attribute.id);
        let id = id.ok_or_else(|| Error::internal(format!("attribute `{name}` is gone")))?;
        let metric = schema
            .metric_of(id)
            .ok_or_else(|| Error::internal("a vector attribute without a distance metric"))?;
        let filter = request.filter.as_ref();
        Ok(Self {
            attribute: (name.into(), id),
            metric,
            vector,
            searches: request.searches,
            top_k: request.top_k,
            filter: filter
                .map(|filter| filter::bind(filter, schema))
                .transpose()?,
            with_truth: request.with_truth,
            seed: request.seed,
        })
    }

    fn search(&self, vector: &[f32], exact: bool) -> Arc<BoundQuery> {
        let with_vector = exact && self.with_truth;
        Arc::new(BoundQuery {
            rank: BoundRank::Vector {
                attribute: self.attribute.1,
                metric: self.metric,
                vector: vector.to_vec(),
                exact,
            },
            limit: self.top_k,
            offset: 0,
            paged: false,
            continues: false,
            filter: self.filter.clone(),
            include: with_vector
                .then(|| self.attribute.clone())
                .into_iter()
                .collect(),
            compute: Vec::new(),
            texts: Vec::new(),
        })
    }
}

/// Checks the size of a ground truth, which has the vector of each row of each search.
fn check_truth_size(n_rows: u64, dims: usize) -> Result<()> {
    let row_bytes = (size_of::<Row>() + dims * size_of::<f32>()) as u64;
    let max_rows = limits::FURTHER_RESULT_BYTES_MAX / row_bytes;
    if n_rows > max_rows {
        return Err(Error::invalid(format!(
            "`num` times `top_k`: expected at most {max_rows} with `include_ground_truth`, found {n_rows}"
        )));
    }
    Ok(())
}

/// Runs the searches sequentially. Errors: as for a query. Cancel safe.
#[boxed]
pub(in crate::read) async fn run(
    source: &Source,
    measurement: &BoundRecall,
) -> Result<SubqueryOutput<SubqueryResult>> {
    let vectors = match &measurement.vector {
        Some(vector) => vec![vector.clone()],
        None => sample_vectors(source, measurement).await?,
    };
    if measurement.with_truth {
        let n_rows = source.live_rows().min(measurement.top_k as u64);
        let dims = vectors.first().map_or(0, Vec::len);
        check_truth_size(vectors.len() as u64 * n_rows, dims)?;
    }
    let mut stats = ScanStats::default();
    let mut report = RecallReport {
        recall: 0.0,
        truth: measurement.with_truth.then(Vec::new),
        ..RecallReport::default()
    };
    for vector in &vectors {
        let search = search::run(source, &measurement.search(vector, false)).await?;
        let truth = search::run(source, &measurement.search(vector, true)).await?;
        stats.add(search.stats);
        stats.add(truth.stats);
        let (returned, nearest) = (search.result, truth.result);
        report.recall += recall_ratio(&returned, &nearest);
        report.ann_count += returned.len() as f64;
        report.exhaustive_count += nearest.len() as f64;
        if let Some(truth) = &mut report.truth {
            truth.push(GroundTruth {
                vector: vector.clone(),
                nearest,
            });
        }
    }
    // Divide once at the end: rounded fractions would not add up to one.
    let searches = vectors.len().max(1) as f64;
    report.recall = match vectors.len() {
        0 => 1.0,
        _ => report.recall / searches,
    };
    report.ann_count /= searches;
    report.exhaustive_count /= searches;
    Ok(SubqueryOutput {
        result: SubqueryResult::Recall(report),
        next: None,
        stats,
    })
}

/// The fraction of the true nearest rows that was found.
pub(in crate::read) fn recall_ratio(returned_rows: &[Row], nearest_rows: &[Row]) -> f64 {
    let ids: BTreeSet<&DocId> = returned_rows.iter().map(|row| &row.id).collect();
    let hits = nearest_rows
        .iter()
        .filter(|row| ids.contains(&row.id))
        .count();
    match nearest_rows.len() {
        0 => 1.0,
        n_nearest => hits as f64 / n_nearest as f64,
    }
}

/// Samples the requested number of documents by seed and returns their vectors, skipping documents that have none.
async fn sample_vectors(source: &Source, measurement: &BoundRecall) -> Result<Vec<Vec<f32>>> {
    let attr = measurement.attribute.1;
    let mut ordinals = sample_distinct(source.live_rows(), measurement.searches, measurement.seed)
        .into_iter()
        .peekable();
    let mut vectors = Vec::new();
    let mut n_before = 0;
    let mut add = |value: Value| {
        if let Value::Vector(vector) = value {
            vectors.push(vector.to_vec());
        }
    };
    for chunk in source.tail.chunks.iter() {
        for row in live_in_chunk(chunk, source).iter() {
            if ordinals.next_if_eq(&n_before).is_some() {
                add(rows::value_at(chunk.rows(), attr, row));
            }
            n_before += 1;
        }
    }
    let mut rows_by_segment: BTreeMap<usize, Vec<u32>> = BTreeMap::new();
    for (segment_number, live_mask) in source.live_masks.iter().enumerate() {
        let end = n_before + live_mask.count() as u64;
        if ordinals
            .peek()
            .is_some_and(|next_ordinal| *next_ordinal < end)
        {
            for (row, ordinal) in live_mask.iter().zip(n_before..) {
                if ordinals.next_if_eq(&ordinal).is_some() {
                    // A segment's row count fits in a u32.
                    rows_by_segment
                        .entry(segment_number)
                        .or_default()
                        .push(row as u32);
                }
            }
        }
        n_before = end;
    }
    let fetched_rows = from_segments(source, rows_by_segment.clone(), &[attr], false).await?;
    for (segment_number, rows) in rows_by_segment {
        for row in rows {
            add(fetched_rows.value(segment_number, row, attr)?);
        }
    }
    Ok(vectors)
}

/// Distinct numbers below `end`, ascending: `n` of them, or all (Floyd's sampling).
fn sample_distinct(end: u64, n: usize, seed: u64) -> BTreeSet<u64> {
    let entropy = SeededEntropy::new(seed);
    let mut chosen_ordinals = BTreeSet::new();
    for max_ordinal in end.saturating_sub(n as u64)..end {
        let ordinal = entropy.next_u128() as u64 % (max_ordinal + 1);
        if !chosen_ordinals.insert(ordinal) {
            chosen_ordinals.insert(max_ordinal);
        }
    }
    chosen_ordinals
}

#[cfg(test)]
mod tests {
    use super::{Row, recall_ratio, sample_distinct};
    use crate::types::DocId;

    #[test]
    fn recall_is_the_share_of_the_nearest_rows_that_was_found() {
        let rows = |ids: &[u64]| -> Vec<Row> {
            let row = |id: &u64| Row {
                id: DocId::Uint(*id),
                dist: None,
                attributes: Vec::new(),
                computed: Vec::new(),
                explained: Vec::new(),
            };
            ids.iter().map(row).collect()
        };
        for (returned_ids, nearest, expected) in [
            (&[1, 2, 3, 4][..], &[4, 3, 2, 1][..], 1.0),
            (&[1, 2, 8, 9], &[1, 2, 3, 4], 0.5),
            (&[1], &[1, 2, 3, 4], 0.25),
            (&[8, 9], &[1, 2], 0.0),
            (&[], &[], 1.0),
        ] {
            assert_eq!(recall_ratio(&rows(returned_ids), &rows(nearest)), expected);
        }
    }

    #[test]
    fn sampled_row_ordinals_are_distinct_in_range_and_determined_by_the_seed() {
        for (end, n, expected) in [
            (0, 5, 0),
            (3, 5, 3),
            (5, 5, 5),
            (1_000_000, 25, 25),
            (7, 0, 0),
        ] {
            let ordinals = sample_distinct(end, n, 1);
            assert_eq!(ordinals.len(), expected, "{end} {n}");
            assert!(ordinals.iter().all(|ordinal| *ordinal < end));
        }
        assert_eq!(sample_distinct(1_000, 10, 4), sample_distinct(1_000, 10, 4));
        assert_ne!(sample_distinct(1_000, 10, 4), sample_distinct(1_000, 10, 5));
    }
}
