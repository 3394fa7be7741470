//! The response to a cost estimate.

use serde::Serialize;

use crate::engine::{Estimate, StoreCost};
use crate::error::{Error, ErrorKind, Result};
use crate::tenancy::{LARGE_LIMIT, relative_cost};

/// The validity and predicted cost of a query.
#[derive(Serialize, Default)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Estimate")
)]
pub struct EstimateReply {
    /// Whether the query would be accepted. If not, all figures are 0.
    valid: bool,
    /// The reasons it would be rejected.
    errors: Vec<String>,
    /// A relative cost from 0 to 1: 30 % limit, 30 % filter, 20 % over-fetch and 20 % namespace size.
    cost_estimate: f64,
    /// Codes scanned and vectors compared.
    estimated_distance_calculations: u64,
    /// Clusters probed and codes scanned.
    estimated_nodes_visited: u64,
    /// Whether a filter makes a vector search examine more candidates.
    will_overfetch: bool,
    /// The share of the documents that the filter keeps; absent without a filter.
    #[serde(skip_serializing_if = "Option::is_none")]
    selectivity: Option<f64>,
    /// Ways to make the query cheaper.
    recommendations: Vec<String>,
    /// Milliseconds on this server, as its cache is.
    estimated_duration_ms: f64,
    /// Store traffic on a server that has nothing of the namespace.
    cold: Traffic,
    /// Store traffic on this server, as its cache is.
    cached: Traffic,
}

/// Predictions of the same fields of a query's `performance`.
#[derive(Serialize, Default)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
struct Traffic {
    store_gets: u64,
    store_bytes: u64,
    round_trips: u64,
}

impl From<StoreCost> for Traffic {
    fn from(cost: StoreCost) -> Self {
        Self {
            store_gets: cost.requests,
            store_bytes: cost.bytes,
            round_trips: cost.waves,
        }
    }
}

impl EstimateReply {
    /// Reports an estimate, or the reason the query is invalid. Errors: those that are not the query's fault.
    pub fn new(estimate: Result<Estimate>) -> Result<Self> {
        let is_invalid = |error: &Error| {
            matches!(
                error.kind(),
                ErrorKind::InvalidRequest | ErrorKind::Malformed
            )
        };
        let estimate = match estimate {
            Ok(estimate) => estimate,
            Err(error) if is_invalid(&error) => {
                return Ok(Self {
                    errors: vec![error.message().to_owned()],
                    ..Self::default()
                });
            }
            Err(error) => return Err(error),
        };
        let will_overfetch = estimate.vector_selectivity.is_some();
        Ok(Self {
            valid: true,
            errors: Vec::new(),
            cost_estimate: relative_cost(&estimate),
            estimated_distance_calculations: estimate.work.distances(),
            estimated_nodes_visited: estimate.work.nodes(),
            will_overfetch,
            selectivity: estimate.selectivity,
            recommendations: recommendations(&estimate),
            estimated_duration_ms: round(estimate.duration_ms),
            cold: estimate.cold.into(),
            cached: estimate.cached.into(),
        })
    }
}

fn round(number: f64) -> f64 {
    (number * 1e3).round() / 1e3
}

fn recommendations(estimate: &Estimate) -> Vec<String> {
    let (limit, mut advice) = (estimate.limit, Vec::new());
    if let Some(selectivity) = estimate.vector_selectivity {
        let factor = (1.0 / selectivity)
            .min(estimate.rows.max(10) as f64)
            .round() as usize;
        advice.push(format!("The filter makes the search over-fetch: it passes about {factor}x the candidates ({} for {limit}).", factor * limit));
    }
    if limit > LARGE_LIMIT {
        advice.push(format!(
            "A limit of {limit} is large: consider {LARGE_LIMIT} or fewer rows, or pages."
        ));
    }
    if estimate.is_filtered {
        advice.push("Filtered queries are cheapest with a small limit, on attributes that are `filterable`, which gives them an index.".to_owned());
    }
    advice
}
