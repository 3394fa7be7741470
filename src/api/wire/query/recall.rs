//! The request and response of a recall measurement.

use serde::Serialize;

use super::options::TargetRecall;
use super::rank::Ranking;
use super::reply::encode;
use super::views::{RowFormat, Rows};
use crate::error::{Error, Result};
use crate::query::reply::{QueryResponse, RecallReport, SubqueryResult};
use crate::query::request::{QueryRequest, RankBy, Recall, Subquery};
use crate::runtime::Meter;
use crate::wire::json::common::FilterExpr;
use crate::wire::json::fields::{Object, Optional, object};
use crate::wire::json::reader::{invalid, parse_object};

object! {
    /// A request to compare approximate with exhaustive search.
    pub struct RecallQuery<'a> {
        /// Number of searches. Defaults to 25.
        num: Optional<'a, usize>,
        /// Number of rows in each search. Defaults to 10.
        top_k: Optional<'a, usize>,
        /// Restricts the searches to matching rows.
        filters: Optional<'a, FilterExpr>,
        /// Whether to return the true nearest neighbors.
        include_ground_truth: Optional<'a, bool>,
        /// A single vector search to run instead of sampled ones.
        rank_by: Optional<'a, Ranking>,
        /// The recall that the searches aim for, as in a query.
        target_recall: Optional<'a, TargetRecall>,
    }
}

/// Defaults for `num` and `top_k`.
const DEFAULT_SEARCHES: usize = 25;
const DEFAULT_TOP_K: usize = 10;

/// Parses the body; `seed` picks the vectors.
///
/// Errors: `InvalidRequest` for invalid JSON or values, `Malformed` for a wrong shape, or the meter's error.
pub fn parse_recall(body: &[u8], seed: u64, meter: &Meter) -> Result<QueryRequest> {
    let entries = parse_object(body, meter)?;
    let query = RecallQuery::read("", &entries)?;
    let rank_by = match query.rank_by.get()? {
        None => None,
        Some(Ranking {
            search: RankBy::Vector {
                attribute, vector, ..
            },
            rescore_by: None,
        }) => Some((attribute, vector)),
        Some(_) => return Err(invalid("rank_by", "expected a ranking by a vector")),
    };
    let default_searches = if rank_by.is_some() {
        1
    } else {
        DEFAULT_SEARCHES
    };
    let searches = query.num.get()?.unwrap_or(default_searches);
    if rank_by.is_some() && searches != 1 {
        return Err(invalid("num", "must be 1 or omitted with `rank_by`"));
    }
    let subquery = Subquery::Recall(Recall {
        searches,
        rank_by,
        top_k: query.top_k.get()?.unwrap_or(DEFAULT_TOP_K),
        filter: query.filters.get()?.map(|filter| filter.0),
        with_truth: query.include_ground_truth.get()?.unwrap_or(false),
        seed,
    });
    Ok(QueryRequest {
        target_recall: query.target_recall.get()?.map(|recall| recall.0),
        ..QueryRequest::new(vec![subquery])
    })
}

/// The result of a recall measurement.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct RecallReply<'a> {
    /// Average fraction of the true nearest neighbors that were found.
    avg_recall: f64,
    /// Average number of rows from an exhaustive search.
    avg_exhaustive_count: f64,
    /// Average number of rows from an approximate search.
    avg_ann_count: f64,
    /// The exact result of each search, with `include_ground_truth`.
    #[serde(skip_serializing_if = "Option::is_none")]
    ground_truth: Option<Vec<GroundTruth<'a>>>,
}

/// The exact result of a search.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct GroundTruth<'a> {
    /// The vector searched for.
    query_vector: &'a [f32],
    /// The true nearest neighbors.
    nearest_neighbors: Rows<'a>,
}

/// Encodes the response. Errors: `Internal` if the results lack a recall report, which would be a bug.
pub fn encode_recall(response: &QueryResponse) -> Result<Vec<u8>> {
    let Some(SubqueryResult::Recall(report)) = response.found.first() else {
        return Err(Error::internal("a recall query returned no recall report"));
    };
    encode(&view(report))
}

fn view(report: &RecallReport) -> RecallReply<'_> {
    let format = RowFormat {
        base64_elements: None,
        nesting: None,
    };
    let ground_truth = report.truth.as_ref().map(|ground_truth| {
        let searches = ground_truth.iter().map(|search| GroundTruth {
            query_vector: &search.vector,
            nearest_neighbors: Rows {
                rows: &search.nearest,
                format,
            },
        });
        searches.collect()
    });
    RecallReply {
        avg_recall: report.recall,
        avg_exhaustive_count: report.exhaustive_count,
        avg_ann_count: report.ann_count,
        ground_truth,
    }
}
