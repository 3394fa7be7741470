//! Per-segment query planning. A plan affects a query's cost, never its result.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The order of filtering and ranking.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Plan {
    /// Filters using indexes, then ranks the matches.
    FilterFirst,
    /// Scans rows in sort order, filtering small batches until enough match.
    ScanFirst,
    /// Prefetches the ranking columns while filtering, saving a round trip.
    Together,
}

impl Plan {
    /// All plans.
    pub const ALL: [Self; 3] = [Self::FilterFirst, Self::ScanFirst, Self::Together];

    /// The name used in requests and responses.
    pub fn name(self) -> &'static str {
        match self {
            Self::FilterFirst => "filter_first",
            Self::ScanFirst => "scan_first",
            Self::Together => "together",
        }
    }

    /// Parses a name.
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|plan| plan.name() == text)
    }
}

/// Cost of a document byte relative to an index byte, as it must be decompressed and decoded.
const DOCUMENT_BYTE_COST: f64 = 8.0;
/// Rows per document page; reading one row costs a whole page.
const PAGE_ROWS: f64 = 1_024.0;
/// Overscan factor on the expected number of rows needed.
pub const HEADROOM: f64 = 1.5;
/// Maximum bytes to prefetch speculatively.
const PREFETCH_BYTES_MAX: u64 = 8 << 20;
/// Rows per fetch unit. Below one match per unit, some prefetches may be wasted.
const GROUP_ROWS: f64 = 16_384.0;

/// Cost model inputs for one segment; selectivities and sizes are estimates.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CostInputs {
    /// The number of candidate rows.
    pub rows: u64,
    /// The number of rows requested; `None` for all matches.
    pub wanted: Option<u64>,
    /// Selectivity of the filter, 0 to 1.
    pub share: f64,
    /// Selectivity of the filter's indexed part, from `share` to 1.
    pub share_by_index: f64,
    /// Index bytes that the filter reads.
    pub filter_bytes: u64,
    /// Total size of the document columns that the residual filter reads; 0 without a residual.
    pub rest_bytes: u64,
    /// Total size of the document columns that the whole filter reads.
    pub filtered_bytes: u64,
    /// Bytes of columns that the ranking reads; `None` if it does not rank by columns.
    pub rank_bytes: Option<u64>,
    /// The part of `rank_bytes` that is not in memory.
    pub absent_bytes: u64,
}

impl CostInputs {
    /// The cost of reading `rows` scattered rows from columns of `bytes` in total.
    fn document_cost(&self, rows: f64, bytes: u64) -> f64 {
        let pages = (self.rows as f64 / PAGE_ROWS).max(1.0);
        DOCUMENT_BYTE_COST * bytes as f64 * (rows / pages).min(1.0)
    }

    fn filter_first(&self) -> f64 {
        let n_candidates = self.share_by_index * self.rows as f64;
        let residual_cost = self.document_cost(n_candidates, self.rest_bytes);
        self.filter_bytes as f64 + residual_cost + self.rank_bytes.unwrap_or(0) as f64
    }

    /// `None` if there is no sort order to scan in.
    fn scan_first(&self) -> Option<f64> {
        let (k, rank_bytes) = (self.wanted?, self.rank_bytes?);
        let n_scanned = k as f64 * HEADROOM / self.share.max(f64::MIN_POSITIVE);
        Some(rank_bytes as f64 + self.document_cost(n_scanned, self.filtered_bytes))
    }

    /// Whether the ranking columns may be prefetched while filtering.
    fn can_prefetch(&self) -> bool {
        self.absent_bytes > 0 && self.absent_bytes <= PREFETCH_BYTES_MAX
    }

    /// Chooses the cheapest plan, or the requested one if it applies.
    pub fn choose(&self, requested: Option<Plan>) -> Plan {
        match requested {
            Some(Plan::ScanFirst) if self.scan_first().is_some() => return Plan::ScanFirst,
            Some(Plan::Together) if self.rank_bytes.is_some() => return Plan::Together,
            Some(_) => return Plan::FilterFirst,
            None => {}
        }
        // The riskier plan must win by a clear margin.
        if self
            .scan_first()
            .is_some_and(|scan| 2.0 * scan < self.filter_first())
        {
            return Plan::ScanFirst;
        }
        let is_dense = self.share * GROUP_ROWS >= 1.0;
        if self.can_prefetch() && is_dense {
            Plan::Together
        } else {
            Plan::FilterFirst
        }
    }
}

impl fmt::Display for CostInputs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "about {:.4} of {} rows match; index bytes {}, document bytes {}",
            self.share, self.rows, self.filter_bytes, self.rest_bytes
        )?;
        if let Some(rank_bytes) = self.rank_bytes {
            let absent_bytes = self.absent_bytes;
            write!(
                f,
                "; ranking bytes {rank_bytes}, not in memory {absent_bytes}"
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Top 100 of a million rows by a cached column, with an indexed filter that matches half.
    const KNOWN: CostInputs = CostInputs {
        rows: 1_000_000,
        wanted: Some(100),
        share: 0.5,
        share_by_index: 0.5,
        filter_bytes: 1 << 20,
        rest_bytes: 0,
        filtered_bytes: 8 << 20,
        rank_bytes: Some(4 << 20),
        absent_bytes: 0,
    };

    #[test]
    fn planner_chooses_the_cheapest_plan() {
        let no_index = CostInputs {
            share_by_index: 1.0,
            filter_bytes: 0,
            rest_bytes: 8 << 20,
            ..KNOWN
        };
        let cold = CostInputs {
            absent_bytes: 4 << 20,
            ..KNOWN
        };
        for (known, expected, why) in [
            (KNOWN, Plan::FilterFirst, "indexes tell all"),
            (
                no_index,
                Plan::ScanFirst,
                "many match, no index tells which",
            ),
            (
                CostInputs {
                    share: 0.000_1,
                    ..no_index
                },
                Plan::FilterFirst,
                "few match: all rows would be looked at",
            ),
            (
                CostInputs {
                    wanted: None,
                    ..no_index
                },
                Plan::FilterFirst,
                "all that match are needed",
            ),
            (
                CostInputs {
                    rank_bytes: None,
                    ..no_index
                },
                Plan::FilterFirst,
                "rows have no order by columns",
            ),
            (cold, Plan::Together, "a wave less"),
            (
                CostInputs {
                    share: 0.000_01,
                    ..cold
                },
                Plan::FilterFirst,
                "little of the column is needed",
            ),
            (
                CostInputs {
                    absent_bytes: 9 << 20,
                    ..cold
                },
                Plan::FilterFirst,
                "too much to fetch on a guess",
            ),
        ] {
            assert_eq!(known.choose(None), expected, "{why}");
        }
    }

    #[test]
    fn planner_uses_a_forced_plan_if_it_is_feasible() {
        let no_order = CostInputs {
            rank_bytes: None,
            ..KNOWN
        };
        let all_needed = CostInputs {
            wanted: None,
            ..KNOWN
        };
        for plan in Plan::ALL {
            assert_eq!(KNOWN.choose(Some(plan)), plan);
            assert_eq!(no_order.choose(Some(plan)), Plan::FilterFirst);
            assert_eq!(Plan::parse(plan.name()), Some(plan));
        }
        assert_eq!(all_needed.choose(Some(Plan::ScanFirst)), Plan::FilterFirst);
        assert_eq!(Plan::parse("guess"), None);
    }
}
