//! The steps between a search and its page: thresholds, a second score, and diversity.

use std::hash::{Hash, Hasher};

use super::{LimitPer, ScoreExpr, Subquery};
use crate::types::{DocId, limits};

/// The options of the ranking stage, in the order in which they apply. The limit per group comes after `max_distance`.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct Refinement {
    /// Rows of the request's own namespace to leave out: those that stand for the query vector.
    pub excluded_ids: Vec<DocId>,
    /// The largest distance of a row.
    pub max_distance: Option<f64>,
    /// The best rows that `rescore_by` and `diversity` choose from; `None` for a multiple of the page, which later pages repeat.
    pub candidates: Option<usize>,
    /// The score that orders the candidates.
    pub rescore_by: Option<ScoreExpr>,
    /// The lowest score of a row.
    pub min_score: Option<f64>,
    /// The preference for rows that differ from those before them.
    pub diversity: Option<Diversity>,
}

/// Maximal marginal relevance (Carbonell and Goldstein, 1998).
#[derive(Debug, Clone, PartialEq)]
pub struct Diversity {
    /// The weight of a row's distance from those before it against its relevance, 0 to 1.
    pub weight: f64,
    /// The vector to compare, or its text; `None` for that of the ranking, or else the first of the schema.
    pub attribute: Option<String>,
}

/// The ranking stage of a fused list.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct FusedRanking {
    /// The per-group limit.
    pub per: Option<LimitPer>,
    /// The other options.
    pub refinement: Option<Box<Refinement>>,
    /// Whether the lists are those of one search box: the first by its words, and the others by its meaning.
    pub is_semantic: bool,
}

/// The default candidates: so many for each row of a page, and at least so many.
const CANDIDATES_PER_ROW: usize = 4;
const CANDIDATES_MIN: usize = 40;
/// The lists of a search by words and meaning have a multiple of this many rows.
const LIST_ROWS_UNIT: usize = 100;

impl Refinement {
    fn reorders(&self) -> bool {
        self.rescore_by.is_some() || self.diversity.is_some()
    }

    /// The number of rows that are ordered together, for pages of `limit` rows.
    ///
    /// The rows of the search are cut into windows of this size, whatever the offset, so that all pages follow one order.
    pub fn window(&self, limit: usize) -> usize {
        if !self.reorders() {
            return limit.max(1);
        }
        let default = limit.saturating_mul(CANDIDATES_PER_ROW);
        let default = default.clamp(CANDIDATES_MIN, self.candidates_max());
        self.candidates.unwrap_or(default).max(1)
    }

    /// The rows that it takes from the search: up to the end of the window in which the page ends.
    pub fn n_candidates(&self, offset: usize, limit: usize) -> usize {
        let n_wanted = offset.saturating_add(limit);
        if !self.reorders() {
            return n_wanted;
        }
        let max = self.candidates_max();
        let default = n_wanted.clamp(1, max).next_multiple_of(self.window(limit));
        self.candidates.unwrap_or(default.min(max))
    }

    /// The most candidates. Diversity compares each with every row of the page.
    pub fn candidates_max(&self) -> usize {
        match self.diversity {
            Some(_) => limits::DIVERSITY_CANDIDATES_MAX,
            None => limits::QUERY_LIMIT_MAX,
        }
    }

    /// Hashes all but the score.
    pub(super) fn hash_options(&self, digest: &mut impl Hasher) {
        let weight = self.diversity.as_ref().map(|diversity| diversity.weight);
        let numbers = [self.max_distance, self.min_score, weight];
        let numbers = numbers.map(|number| number.map(f64::to_bits));
        (&self.excluded_ids, self.candidates, numbers).hash(digest);
    }
}

impl FusedRanking {
    /// Whether there is anything to do after the fusion.
    pub fn has_stage(&self) -> bool {
        self.per.is_some() || self.refinement.is_some()
    }

    /// The rows by which the lists of a search by words and meaning grow, for pages of `limit` rows.
    pub fn list_step(&self, limit: usize) -> usize {
        let refinement = self.refinement.as_ref();
        let window = refinement.map_or(limit, |refinement| refinement.window(limit));
        window
            .clamp(1, limits::QUERY_LIMIT_MAX)
            .next_multiple_of(LIST_ROWS_UNIT)
    }

    /// Keeps one group from filling a list, so that each has enough groups for `n_wanted` rows. Within that bound a group keeps as
    /// many rows as it can, since a row counts most if several lists have it. Pages agree only if they have the same bound.
    pub fn limit_lists(&self, subqueries: &mut [Subquery], n_wanted: usize) {
        let Some(per) = &self.per else {
            return;
        };
        for query in subqueries.iter_mut().filter_map(Subquery::rows_mut) {
            let limit = per.limit.saturating_mul(query.limit) / n_wanted.max(1);
            let limit = limit.min(query.limit).max(per.limit);
            query.per.get_or_insert_with(|| LimitPer {
                limit,
                ..per.clone()
            });
        }
    }
}
