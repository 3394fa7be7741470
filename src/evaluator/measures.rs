//! The measures of one ranking against its judgments, as `trec_eval` defines them. Pure.

use std::collections::BTreeMap;

use serde::Serialize;

/// The grade of each judged document. One above 0 is relevant.
pub(super) type Grades = BTreeMap<String, f64>;

/// The quality of a ranking, or the mean of several. Each is 0 to 1.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize)]
pub(super) struct Measures {
    /// The discounted gain up to the cutoff, as a share of that of the ideal ranking.
    pub(super) ndcg: f64,
    /// The share of the relevant documents that are in the ranking.
    pub(super) recall: f64,
    /// The reciprocal rank of the first relevant document up to the cutoff.
    pub(super) mrr: f64,
}

impl Measures {
    /// Measures a ranking of distinct documents. Some grade must be above 0.
    pub(super) fn new(ranking: &[String], grades: &Grades, cutoff: usize) -> Self {
        let gain = |id: &String| grades.get(id).map_or(0.0, |grade| grade.max(0.0));
        let gains: Vec<f64> = ranking.iter().map(gain).collect();
        let mut ideal_gains: Vec<f64> = grades
            .values()
            .copied()
            .filter(|grade| *grade > 0.0)
            .collect();
        ideal_gains.sort_by(|a, b| b.total_cmp(a));
        let discounted_sum = |gains: &[f64]| {
            let ranks = (1..).zip(gains.iter().take(cutoff));
            ranks.fold(0.0, |sum, (rank, gain)| {
                sum + gain / f64::from(rank + 1).log2()
            })
        };
        let first_hit = gains.iter().take(cutoff).position(|gain| *gain > 0.0);
        Self {
            ndcg: discounted_sum(&gains) / discounted_sum(&ideal_gains),
            recall: gains.iter().filter(|gain| **gain > 0.0).count() as f64
                / ideal_gains.len() as f64,
            mrr: first_hit.map_or(0.0, |position| 1.0 / (position + 1) as f64),
        }
    }

    pub(super) fn mean(all: &[Self]) -> Self {
        let mean = |measure: fn(&Self) -> f64| {
            all.iter().map(measure).sum::<f64>() / all.len().max(1) as f64
        };
        Self {
            ndcg: mean(|measures| measures.ndcg),
            recall: mean(|measures| measures.recall),
            mrr: mean(|measures| measures.mrr),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn measures_match_a_worked_example() {
        let grades = [
            ("a", 3.0),
            ("b", 1.0),
            ("c", 2.0),
            ("junk", -1.0),
            ("no", 0.0),
        ];
        let grades = grades.map(|(id, grade)| (id.to_owned(), grade)).into();
        let ranking = ["junk", "b", "a", "other", "c"].map(str::to_owned);
        let measures = Measures::new(&ranking, &grades, 3);
        let (found, ideal) = (1.0 / 3f64.log2() + 1.5, 3.0 + 2.0 / 3f64.log2() + 0.5);
        assert!((measures.ndcg - found / ideal).abs() < 1e-12);
        assert_eq!((measures.recall, measures.mrr), (1.0, 0.5));
        assert_eq!(Measures::new(&[], &grades, 3), Measures::default());
    }
}
