//! Chooses what a query fetches from a remote store while its namespace is being opened. Pure.

use crate::lsm::Segment;
use crate::query::request::{QueryRequest, RankBy, Subquery};
use crate::types::{AttrId, NamespaceSchema};

/// The indexes that a request will read first.
#[derive(Debug, Default)]
pub(crate) struct Prefetch {
    /// The attributes of its approximate vector searches.
    pub(crate) vector_attributes: Vec<AttrId>,
    /// Whether it filters, sorts, aggregates or searches text.
    reads_attributes: bool,
}

impl Prefetch {
    pub(crate) fn for_request(request: &QueryRequest, schema: &NamespaceSchema) -> Self {
        let mut prefetch = Self {
            reads_attributes: request.policy.is_some(),
            ..Self::default()
        };
        for subquery in &request.asks {
            let attribute =
                approximate_attribute(subquery.base()).and_then(|name| schema.get(name));
            prefetch
                .vector_attributes
                .extend(attribute.map(|attribute| attribute.id));
            prefetch.reads_attributes |= attribute.is_none()
                || subquery.filter().is_some()
                || matches!(subquery, Subquery::Search(_));
        }
        prefetch
    }

    /// Whether the bytes before a segment's footer are of use: its attribute indexes and its own clusters.
    pub(crate) fn needs_lead(&self, segment: &Segment) -> bool {
        let mut attributes = self.vector_attributes.iter();
        self.reads_attributes
            || attributes.any(|attribute| segment.rows_without_index(*attribute) > 0)
    }
}

fn approximate_attribute(subquery: &Subquery) -> Option<&str> {
    let Subquery::Rows(query) = subquery else {
        return None;
    };
    match &query.rank_by {
        RankBy::Vector {
            attribute,
            exact: false,
            ..
        } => Some(attribute),
        _ => None,
    }
}
