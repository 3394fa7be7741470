//! The request and response of a recall measurement.

use serde::Serialize;

use super::fields::{FILTER, Field, Shape, field, is_known, names};
use super::json::{invalid, parse_object, unknown_field};
use super::query::{VectorEncoding, given, parse_flag, parse_target_recall, unsigned};
use super::rank::parse_rank;
use super::reply::{Rows, encode};
use super::shared::TARGET_RECALL;
use crate::error::{Error, Result};
use crate::filter;
use crate::query::reply::{QueryResponse, RecallReport, SubqueryResult};
use crate::query::request::{Consistency, QueryRequest, RankBy, Recall, Subquery};
use crate::runtime::Meter;

/// The fields of a recall request.
pub(in crate::http) const FIELDS: [Field; 6] = [
    field("num", Shape::Count, "How many searches; 25 if absent."),
    field("top_k", Shape::Count, "Rows of each; 10 if absent."),
    field("filters", FILTER, "Which rows are searched."),
    field(
        "include_ground_truth",
        Shape::Flag,
        "Whether the true nearest rows come back.",
    ),
    field(
        "rank_by",
        Shape::Named("RankBy"),
        "One search by a vector instead.",
    ),
    field(
        TARGET_RECALL,
        Shape::Number,
        "What searches aim at, as in a query.",
    ),
];

/// Defaults for `num` and `top_k`.
const SEARCHES: usize = 25;
const TOP_K: usize = 10;

/// Parses the body; `seed` picks the vectors.
///
/// Errors: `InvalidRequest` for invalid JSON or values, `Malformed` for a wrong shape, or the meter's error.
pub(in crate::http) fn parse_recall(body: &[u8], seed: u64, meter: &Meter) -> Result<QueryRequest> {
    let fields = parse_object(body, meter)?;
    if let Some(name) = fields.keys().find(|name| !is_known(&FIELDS, name)) {
        return Err(unknown_field(name, &names(&FIELDS)));
    }
    let count = |name: &str, default: usize| match given(&fields, name) {
        None => Ok::<_, Error>(default),
        Some(value) => {
            let count = unsigned(name, value)?;
            Ok(usize::try_from(count).unwrap_or(usize::MAX))
        }
    };
    let rank_by = match given(&fields, "rank_by") {
        None => None,
        Some(value) => match parse_rank(value)? {
            RankBy::Vector {
                attribute, vector, ..
            } => Some((attribute, vector)),
            _ => return Err(invalid("rank_by", "expected a ranking by a vector")),
        },
    };
    let searches = match rank_by {
        None => count("num", SEARCHES)?,
        Some(_) => count("num", 1)?,
    };
    if rank_by.is_some() && searches != 1 {
        return Err(invalid("num", "must be 1 or omitted with `rank_by`"));
    }
    let ask = Subquery::Recall(Recall {
        searches,
        rank_by,
        top_k: count("top_k", TOP_K)?,
        filter: given(&fields, "filters").map(filter::parse).transpose()?,
        with_truth: parse_flag(&fields, "include_ground_truth")?,
        seed,
    });
    Ok(QueryRequest {
        asks: vec![ask],
        fuse: None,
        explain: false,
        explain_rows: false,
        plan: None,
        target_recall: parse_target_recall(&fields)?,
        consistency: Consistency::Strong,
        as_of: None,
        allow_degraded: false,
    })
}

#[derive(Serialize)]
struct RecallView<'a> {
    avg_recall: f64,
    avg_exhaustive_count: f64,
    avg_ann_count: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    ground_truth: Option<Vec<TruthView<'a>>>,
}

#[derive(Serialize)]
struct TruthView<'a> {
    query_vector: &'a [f32],
    nearest_neighbors: Rows<'a>,
}

/// Encodes the response. Errors: `Internal` if the results lack a recall report, which would be a bug.
pub(in crate::http) fn encode_recall(answers: &QueryResponse) -> Result<Vec<u8>> {
    let Some(SubqueryResult::Recall(report)) = answers.found.first() else {
        return Err(Error::internal("a recall query returned no recall report"));
    };
    encode(&view(report))
}

fn view(report: &RecallReport) -> RecallView<'_> {
    let encoding = VectorEncoding::Float;
    let truth = report.truth.as_ref().map(|truth| {
        let searches = truth.iter().map(|search| TruthView {
            query_vector: &search.vector,
            nearest_neighbors: Rows {
                rows: &search.nearest,
                encoding,
            },
        });
        searches.collect()
    });
    RecallView {
        avg_recall: report.recall,
        avg_exhaustive_count: report.exhaustive_count,
        avg_ann_count: report.ann_count,
        ground_truth: truth,
    }
}
