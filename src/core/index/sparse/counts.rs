//! Counts the rows that have each dimension of a query.

use std::sync::Arc;

use super::SparseIndex;
use super::open::Term;
use super::top::find_term;
use crate::error::Result;
use crate::filter::RowMask;
use crate::index::pages::{Pages, Work};
use crate::rows::sparse::Entry;

/// The count among some rows of a segment. Without deleted rows, the dictionary alone tells it.
#[derive(Debug)]
pub struct SparseCounts {
    index: Arc<SparseIndex>,
    query: Arc<[Entry]>,
    rows: Arc<RowMask>,
    /// The dimensions that occur, each with its position in the query, once they are looked up.
    terms: Option<Vec<(usize, Term)>>,
}

impl SparseCounts {
    /// Creates the count. `query` must be sorted by name.
    pub fn new(index: Arc<SparseIndex>, query: Arc<[Entry]>, rows: Arc<RowMask>) -> Self {
        Self {
            index,
            query,
            rows,
            terms: None,
        }
    }

    fn look_up(&self, pages: &mut Pages) -> Result<Option<Vec<(usize, Term)>>> {
        let dictionary = &self.index.dictionary;
        let blocks = Vec::from_iter(
            self.query
                .iter()
                .map(|(dim, _)| dictionary.block_for_key(dim.as_bytes())),
        );
        if !pages.request(
            blocks
                .iter()
                .flatten()
                .map(|block| dictionary.range(*block)),
        ) {
            return Ok(None);
        }
        let mut terms = Vec::new();
        for (position, ((dim, _), block)) in self.query.iter().zip(blocks).enumerate() {
            let term =
                block.map(|block| find_term(&self.index, (dim.as_bytes(), 1.0, block), pages));
            terms.extend(term.transpose()?.flatten().map(|term| (position, term)));
        }
        Ok(Some(terms))
    }
}

impl Work for SparseCounts {
    /// The counts in the order of the query.
    type Output = Vec<u64>;

    fn resume(&mut self, pages: &mut Pages) -> Result<Option<Vec<u64>>> {
        if self.terms.is_none() {
            self.terms = self.look_up(pages)?;
        }
        let Some(terms) = &mut self.terms else {
            return Ok(None);
        };
        let rows = Some(&*self.rows).filter(|rows| rows.count() < rows.len());
        let lists = terms
            .iter()
            .filter_map(|(_, term)| term.list().map(|list| list.range()));
        if rows.is_some() && !pages.request(lists) {
            return Ok(None);
        }
        let mut counts = vec![0; self.query.len()];
        for (position, term) in terms {
            if let Some(count) = counts.get_mut(*position) {
                *count = term.count(rows, self.index.n_rows, pages)? as u64;
            }
        }
        Ok(Some(counts))
    }
}
