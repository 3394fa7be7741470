//! The comparison of two embeddings of one text, by the rows that they find for the same queries.

use std::collections::BTreeSet;

use crate::error::Result;
use crate::rows::raw;
use crate::types::document::RawValue;
use crate::types::{DocId, IdKind};

/// A query of a comparison.
#[derive(Debug, Clone, PartialEq)]
pub struct ComparedQuery {
    /// The text.
    pub text: String,
    /// The ids of the documents that answer it, if any are known.
    pub relevant_ids: Vec<RawValue>,
}

/// The results of one query. Each pair has the primary embedding first.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct QueryComparison {
    /// The text.
    pub text: String,
    /// The ids found, nearest first.
    pub ids: [Vec<DocId>; 2],
    /// The share of rows that both have found.
    pub overlap: f64,
    /// The normalized discounted cumulative gain, if relevant documents were given.
    pub ndcg: Option<[f64; 2]>,
}

/// The results of all queries.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct EmbeddingComparison {
    /// The mean overlap.
    pub overlap: f64,
    /// The mean gain over the queries that have one.
    pub ndcg: Option<[f64; 2]>,
    /// Each query, in the order given.
    pub queries: Vec<QueryComparison>,
}

impl QueryComparison {
    /// Compares two rankings of up to `limit` rows. Errors: `InvalidRequest` for a relevant id of the wrong kind.
    #[doc(hidden)]
    pub fn new(
        query: ComparedQuery,
        id_kind: Option<IdKind>,
        ids: [Vec<DocId>; 2],
        limit: usize,
    ) -> Result<Self> {
        let relevant_ids = query
            .relevant_ids
            .iter()
            .map(|id| raw::lenient_id(id_kind, id));
        let relevant_ids: Result<BTreeSet<DocId>> = relevant_ids.collect();
        let relevant_ids = relevant_ids.map_err(|error| error.within("`relevant`"))?;
        let gain = |rank: usize| 1.0 / (rank as f64 + 2.0).log2();
        let ideal_gain: f64 = (0..relevant_ids.len().min(limit)).map(gain).sum();
        let ndcg = |ids: &Vec<DocId>| {
            let ranks = (0..ids.len()).filter(|rank| relevant_ids.contains(&ids[*rank]));
            ranks.map(gain).fold(0.0, |sum, gain| sum + gain) / ideal_gain
        };
        let n_shared = ids[0].iter().filter(|id| ids[1].contains(id)).count();
        Ok(Self {
            text: query.text,
            overlap: match ids[0].len().max(ids[1].len()) {
                0 => 1.0,
                n_rows => n_shared as f64 / n_rows as f64,
            },
            ndcg: (!relevant_ids.is_empty()).then(|| ids.each_ref().map(ndcg)),
            ids,
        })
    }
}

impl EmbeddingComparison {
    /// Sums up at least one query.
    #[doc(hidden)]
    pub fn new(queries: Vec<QueryComparison>) -> Self {
        let gains: Vec<[f64; 2]> = queries.iter().filter_map(|query| query.ndcg).collect();
        let mean_gain =
            |side: usize| gains.iter().map(|pair| pair[side]).sum::<f64>() / gains.len() as f64;
        Self {
            overlap: queries.iter().map(|query| query.overlap).sum::<f64>() / queries.len() as f64,
            ndcg: (!gains.is_empty()).then(|| [0, 1].map(mean_gain)),
            queries,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gain_is_discounted_by_rank_and_averaged_over_the_judged_queries() {
        let compare = |relevant_ids: &[u64]| {
            let query = ComparedQuery {
                text: String::new(),
                relevant_ids: relevant_ids.iter().copied().map(RawValue::Uint).collect(),
            };
            let ids = [[1, 2, 3], [4, 5, 1]].map(|ids| ids.map(DocId::Uint).to_vec());
            QueryComparison::new(query, Some(IdKind::Uint), ids, 3).expect("valid ids")
        };
        let comparison = EmbeddingComparison::new(vec![compare(&[1]), compare(&[]), compare(&[9])]);
        assert_eq!(comparison.ndcg, Some([0.5, 0.25]));
        assert_eq!(comparison.overlap, 1.0 / 3.0);
    }
}
