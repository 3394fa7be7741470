//! Inputs and limits that the nearest-neighbour searches share.

use crate::fleet::scans::VectorSearch;
use crate::query::bind::{BoundQuery, BoundRank};
use crate::read::source::Spread;
use crate::types::{AttrId, DistanceMetric};

/// Maximum rows of a segment that are read individually.
pub(super) const ROWS_LOOKED_UP_MAX: usize = 2_048;

/// A nearest-neighbour search: attribute, metric, query vector, k.
#[derive(Debug, Clone, Copy)]
pub(in crate::read) struct NearestQuery<'a> {
    pub(in crate::read) attribute: AttrId,
    pub(in crate::read) metric: DistanceMetric,
    pub(in crate::read) vector: &'a [f32],
    pub(in crate::read) k: usize,
    /// Whether to compare every matching vector.
    pub(in crate::read) exact: bool,
    /// Whether only ids are returned. With attributes, they are read from the documents too.
    pub(in crate::read) is_bare: bool,
    /// The servers that hold the full vectors; `None` if this one reads them all.
    pub(in crate::read) spread: Option<&'a Spread>,
    /// Whether it covers a share of a sharded query, whose root calls those servers.
    pub(in crate::read) is_share: bool,
}

impl<'a> NearestQuery<'a> {
    /// The search of a query; `None` if it does not rank by a vector.
    pub(in crate::read) fn from_query(query: &'a BoundQuery) -> Option<Self> {
        match &query.rank {
            BoundRank::Vector {
                attribute,
                metric,
                vector,
                exact,
            } => Some(Self {
                attribute: *attribute,
                metric: *metric,
                vector,
                k: query.wanted(),
                exact: *exact,
                is_bare: query.is_bare(),
                spread: None,
                is_share: false,
            }),
            BoundRank::Order(_) => None,
        }
    }

    /// The search that a root asks of a server. The root reads the ids.
    pub(in crate::read) fn from_root(search: &'a VectorSearch, spread: Option<&'a Spread>) -> Self {
        Self {
            attribute: search.attribute,
            metric: search.metric,
            vector: &search.vector,
            k: search.k,
            exact: false,
            is_bare: false,
            spread,
            is_share: true,
        }
    }
}

/// The number of leading items to fetch together, given their sizes; at least one.
pub(super) fn batch_length(sizes: &[u64], max_bytes: u64) -> usize {
    let mut n_bytes = 0;
    let fits = |size: &&u64| {
        n_bytes += **size;
        n_bytes <= max_bytes
    };
    sizes.iter().take_while(fits).count().max(1)
}
