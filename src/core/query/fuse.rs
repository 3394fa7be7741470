//! Fuses several result lists by rank or by score.

use std::cmp::Ordering;
use std::collections::HashMap;

use super::reply::{Dist, Row};
use super::request::{Fuse, FuseBy};
use crate::error::{Error, Result};
use crate::types::limits;

/// Validates fusion parameters. Errors: `InvalidRequest` for numbers out of range and for fewer than two lists.
pub fn check(fuse: &Fuse, n_lists: usize) -> Result<()> {
    let max_limit = limits::QUERY_LIMIT_MAX;
    let end = fuse.offset.saturating_add(fuse.limit);
    if n_lists < 2 {
        return Err(Error::invalid(format!(
            "`rerank_by`: expected at least 2 queries, found {n_lists}"
        )));
    }
    if fuse.weights.len() != n_lists {
        return Err(Error::invalid(format!(
            "`rerank_by`: expected a weight for each of {n_lists} queries, found {}",
            fuse.weights.len()
        )));
    }
    let (constant, allows_zero) = match fuse.by {
        FuseBy::Ranks { constant } => (constant, false),
        FuseBy::Scores => (1.0, true),
    };
    let is_valid = |number: f64| number > 0.0 || (allows_zero && number == 0.0);
    let mut parameters = fuse.weights.iter().copied().chain([constant]);
    if let Some(invalid) = parameters.find(|number| !(number.is_finite() && is_valid(*number))) {
        return Err(Error::invalid(format!(
            "`rerank_by`: expected numbers above 0, found {invalid}"
        )));
    }
    if fuse.limit == 0 || end > max_limit {
        return Err(Error::invalid(format!(
            "`offset` + `limit`: expected 1 to {max_limit}, found {} + {}",
            fuse.offset, fuse.limit
        )));
    }
    Ok(())
}

/// The most rows with all words of a search that rank before all others. More of them show that the words are common.
const RARE_MATCHES_MAX: usize = 10;
/// The part of their scores that orders those rows.
const RARE_MATCH_SCORE_WEIGHT: f64 = 0.25;

/// The evidence for how well the list by words of a semantic search matches.
#[derive(Debug, Clone, Copy, PartialEq, Default)]
pub struct WordMatch {
    /// The score of a text of average length that has each word once.
    pub ideal_score: f64,
    /// The first rows, which have all the words.
    pub n_full_matches: usize,
    /// The rows of each list that are fused at a time.
    pub step: usize,
}

impl WordMatch {
    /// The best row of a poor list gets little, and the last row of a good one much.
    fn scores(self, list: &[Row]) -> Vec<f64> {
        let best = list.first().map_or(0.0, score);
        let is_rare = |position: usize| {
            position < self.n_full_matches && self.n_full_matches <= RARE_MATCHES_MAX
        };
        let normalize = |(position, row): (usize, &Row)| match is_rare(position) {
            _ if best <= 0.0 => 1.0,
            true => 1.0 + RARE_MATCH_SCORE_WEIGHT * score(row) / best,
            false => score(row) / best.max(self.ideal_score),
        };
        list.iter().enumerate().map(normalize).collect()
    }
}

/// Fuses lists, each sorted best first, ordering rows by summed score, then by id. With `words`, the first is that of a search box.
///
/// Such lists are fused in steps. A row is scored in the first step that has it, and follows the rows of earlier steps,
/// so longer lists only add rows at the end. A row gets the union of its attributes across lists; the first list wins a conflict.
pub fn fuse(lists: Vec<Vec<Row>>, by: &Fuse, mut words: Option<WordMatch>) -> Vec<Row> {
    let step = words.map_or(usize::MAX, |words| words.step.max(1));
    let mut positions = HashMap::<_, usize>::new();
    // Each with the number of its step, and its sum.
    let mut fused_rows: Vec<(usize, f64, Row)> = Vec::new();
    for (list, weight) in lists.into_iter().zip(&by.weights) {
        let scores = match words.take() {
            _ if *weight == 0.0 => continue,
            Some(words) => words.scores(&list),
            None => scores(&list, by.by, step),
        };
        for (rank, (row, score)) in list.into_iter().zip(scores).enumerate() {
            let score = weight * score;
            let own_step = rank / step;
            match positions.get(&row.identity()) {
                Some(position) => {
                    let (first_step, sum, fused_row) = &mut fused_rows[*position];
                    match own_step.cmp(&*first_step) {
                        Ordering::Less => {
                            *first_step = own_step;
                            *sum = score;
                        }
                        Ordering::Equal => *sum += score,
                        Ordering::Greater => {}
                    }
                    join(fused_row, row);
                }
                None => {
                    positions.insert(row.identity(), fused_rows.len());
                    fused_rows.push((own_step, score, row));
                }
            }
        }
    }
    fused_rows.sort_unstable_by(|(own_step, a, row), (other_step, b, other)| {
        (own_step.cmp(other_step).then(b.total_cmp(a)))
            .then_with(|| (&row.id, row.namespace()).cmp(&(&other.id, other.namespace())))
    });
    let page = fused_rows.into_iter().skip(by.offset).take(by.limit);
    page.map(|(_, score, row)| Row {
        dist: Some(Dist::Score(score)),
        ..row
    })
    .collect()
}

/// A row's distance or score, as a number that is higher for a better one.
fn score(row: &Row) -> f64 {
    match row.dist {
        Some(Dist::Score(score)) => score,
        Some(Dist::Distance(distance)) => -distance,
        None => 0.0,
    }
}

/// The unweighted scores of one list's rows. Each `step` rows are scored as if the list ended with them.
fn scores(list: &[Row], by: FuseBy, step: usize) -> Vec<f64> {
    match by {
        FuseBy::Ranks { constant } => {
            let ranks = (1_u32..).take(list.len());
            ranks
                .map(|rank| 1.0 / (constant + f64::from(rank)))
                .collect()
        }
        FuseBy::Scores => {
            let best = list.first().map_or(0.0, score);
            let mut scores = Vec::with_capacity(list.len());
            for rows in list.chunks(step) {
                let last = rows.last().map_or(0.0, score);
                let span = best - last;
                let normalize = |row: &Row| {
                    if span > 0.0 {
                        (score(row) - last) / span
                    } else {
                        1.0
                    }
                };
                scores.extend(rows.iter().map(normalize));
            }
            scores
        }
    }
}

/// Merges in the same row from another list.
pub(super) fn join(row: &mut Row, other: Row) {
    for (name, value) in other.attributes {
        if let Err(position) = row
            .attributes
            .binary_search_by(|(existing, _)| existing.cmp(&name))
        {
            row.attributes.insert(position, (name, value));
        }
    }
    for (name, value) in other.computed {
        if row.computed.iter().all(|(existing, _)| *existing != name) {
            row.computed.push((name, value));
        }
    }
    row.explained.extend(other.explained);
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::{check, fuse};
    use crate::query::reply::{Dist, Row};
    use crate::query::request::{Fuse, FuseBy};
    use crate::types::{DocId, Value};

    fn row(id: u64, attributes: &[(&str, i64)]) -> Row {
        Row {
            id: DocId::Uint(id),
            dist: None,
            attributes: attributes
                .iter()
                .map(|(name, value)| (Arc::from(*name), Value::Int(*value)))
                .collect(),
            computed: Vec::new(),
            explained: Vec::new(),
        }
    }

    fn by(weights: &[f64]) -> Fuse {
        Fuse {
            by: FuseBy::Ranks { constant: 60.0 },
            weights: weights.to_vec(),
            limit: 10,
            offset: 0,
        }
    }

    #[test]
    fn rank_fusion_sums_weighted_reciprocal_ranks() {
        let lists = || {
            vec![
                vec![row(1, &[("b", 1)]), row(2, &[])],
                vec![row(3, &[]), row(1, &[("a", 2), ("b", 3), ("c", 4)])],
            ]
        };
        let rows = fuse(lists(), &by(&[1.0, 2.0]), None);
        let scores: Vec<_> = rows.iter().map(|row| (row.id.clone(), row.dist)).collect();
        let expected = [
            (DocId::Uint(1), 1.0 / 61.0 + 2.0 / 62.0),
            (DocId::Uint(3), 2.0 / 61.0),
            (DocId::Uint(2), 1.0 / 62.0),
        ];
        let expected = expected.map(|(id, score)| (id, Some(Dist::Score(score))));
        assert_eq!(scores, expected);
        // The first list wins a conflict.
        assert_eq!(
            rows[0].attributes,
            row(1, &[("a", 2), ("b", 1), ("c", 4)]).attributes
        );
        let page = Fuse {
            limit: 1,
            offset: 1,
            ..by(&[1.0, 2.0])
        };
        assert_eq!(fuse(lists(), &page, None), rows[1..2]);
    }

    #[test]
    fn fusion_ties_are_broken_by_id() {
        let lists = vec![
            vec![row(11, &[]), row(2, &[])],
            vec![row(2, &[]), row(11, &[])],
        ];
        let ids: Vec<DocId> = fuse(lists, &by(&[1.0, 1.0]), None)
            .into_iter()
            .map(|row| row.id)
            .collect();
        assert_eq!(ids, [DocId::Uint(2), DocId::Uint(11)]);
    }

    #[test]
    fn score_fusion_applies_weights_and_ignores_zero_weight_lists() {
        let scored = |id: u64, dist: Dist| Row {
            dist: Some(dist),
            ..row(id, &[])
        };
        let near = [(1, 0.1), (2, 0.2), (3, 0.5)];
        let near = near.map(|(id, distance)| scored(id, Dist::Distance(distance)));
        let texts = [(3, 9.0), (4, 5.0), (1, 1.0)];
        let texts = texts.map(|(id, score)| scored(id, Dist::Score(score)));
        for (alpha, expected) in [
            (0.75, vec![1, 2, 3, 4]),
            (1.0, vec![1, 2, 3]),
            (0.0, vec![3, 4, 1]),
        ] {
            let by = Fuse {
                by: FuseBy::Scores,
                ..by(&[alpha, 1.0 - alpha])
            };
            check(&by, 2).expect("legal");
            let rows = fuse(vec![near.to_vec(), texts.to_vec()], &by, None);
            let ids: Vec<DocId> = rows.iter().map(|row| row.id.clone()).collect();
            let expected: Vec<DocId> = expected.into_iter().map(DocId::Uint).collect();
            assert_eq!(ids, expected, "{alpha}");
        }
    }

    #[test]
    fn fusion_parameters_out_of_range_are_refused() {
        for (fuse, n_lists, expected) in [
            (by(&[1.0]), 1, "at least 2 queries"),
            (by(&[1.0]), 2, "a weight for each of 2"),
            (by(&[1.0, 0.0]), 2, "above 0, found 0"),
            (by(&[1.0, f64::NAN]), 2, "above 0, found NaN"),
            (
                Fuse {
                    by: FuseBy::Ranks { constant: -1.0 },
                    ..by(&[1.0, 1.0])
                },
                2,
                "above 0, found -1",
            ),
            (
                Fuse {
                    limit: 0,
                    ..by(&[1.0, 1.0])
                },
                2,
                "1 to 10000",
            ),
            (
                Fuse {
                    offset: 9_991,
                    ..by(&[1.0, 1.0])
                },
                2,
                "9991 + 10",
            ),
        ] {
            let error = check(&fuse, n_lists).expect_err("refused");
            assert!(error.message().contains(expected), "{}", error.message());
        }
    }
}
