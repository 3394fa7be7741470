//! Lowers a boolean query to a filter for its matches and a score that is positive for each of them.

use super::clause::Clause;
use crate::query::request::ScoreExpr;
use crate::types::filter::{Filter, TokenOp};
use crate::types::tokens::QueryTokens;

/// The filter for the matches of a clause.
pub(super) fn filter(clause: &Clause) -> Filter {
    match clause {
        Clause::Text {
            attribute,
            terms,
            slop,
        } => Filter::Terms {
            attribute: attribute.clone(),
            op: slop.map_or(TokenOp::Any, |_| TokenOp::Sequence),
            terms: terms.clone(),
            slop: slop.unwrap_or(0),
        },
        Clause::Condition { filter, .. } => filter.clone(),
        Clause::Boost(_, clause) | Clause::Inexact(clause) | Clause::Loose(clause) => {
            filter(clause)
        }
        Clause::Group(group) => {
            let mut conjuncts: Vec<Filter> =
                group.must.iter().chain(&group.filter).map(filter).collect();
            if group.needs_should() {
                conjuncts.push(unwrap_or_join(disjuncts(&group.should), Filter::Or));
            }
            // Apart, so that the index evaluates each exclusion that it can.
            conjuncts.extend(
                disjuncts(&group.must_not)
                    .into_iter()
                    .map(|excluded| Filter::Not(Box::new(excluded))),
            );
            unwrap_or_join(conjuncts, Filter::And)
        }
    }
}

pub(super) fn unwrap_or_join<T>(items: Vec<T>, join: fn(Vec<T>) -> T) -> T {
    <[T; 1]>::try_from(items).map_or_else(join, |[only]| only)
}

/// The operands of a disjunction, with one leaf for all plain terms of an attribute.
fn disjuncts(clauses: &[Clause]) -> Vec<Filter> {
    let flat_filters = clauses.iter().flat_map(|clause| match filter(clause) {
        Filter::Or(inner) => inner,
        other => vec![other],
    });
    let mut merged_filters: Vec<Filter> = Vec::new();
    for mut disjunct in flat_filters {
        let merge_outcome = plain_terms(&mut disjunct).and_then(|(name, next_terms)| {
            let (_, terms) = merged_filters
                .iter_mut()
                .filter_map(plain_terms)
                .find(|(other, _)| *other == name)?;
            terms.tokens.append(&mut next_terms.tokens);
            Some(())
        });
        if merge_outcome.is_none() {
            merged_filters.push(disjunct);
        }
    }
    merged_filters
}

fn plain_terms(filter: &mut Filter) -> Option<(&str, &mut QueryTokens)> {
    match filter {
        Filter::Terms {
            attribute,
            op: TokenOp::Any,
            terms,
            ..
        } if terms.prefix.is_none() => Some((attribute, terms)),
        _ => None,
    }
}

/// The score of a clause, for rows that are known to match it.
pub(super) fn score(clause: &Clause) -> ScoreExpr {
    let mut sum = Sum::default();
    sum.add(clause, 1.0, true);
    sum.finish()
}

/// The terms that a highlight of `attribute` marks: all that count towards a score. Those of a phrase are under its filter.
pub(super) fn highlights(clause: &Clause, attribute: &str) -> ScoreExpr {
    let mut sum = Sum::default();
    sum.add_terms(attribute, &QueryTokens::default(), 1.0);
    for leaf in clause.leaves() {
        match leaf.slop {
            _ if leaf.attribute != attribute => {}
            Some(0) => {
                let phrase = Clause::Text {
                    attribute: attribute.to_owned(),
                    terms: leaf.terms.clone(),
                    slop: leaf.slop,
                };
                sum.add(&phrase, 1.0, false);
            }
            _ => sum.add_terms(attribute, leaf.terms, 1.0),
        }
    }
    sum.finish()
}

/// Weighted summands. Terms of equal attribute and weight share one, as a single BM25 clause can skip most of its postings.
#[derive(Default)]
struct Sum(Vec<(f64, ScoreExpr)>);

impl Sum {
    /// Adds the score of a clause. Unless `is_matched`, rows that do not match the clause must get none of it.
    fn add(&mut self, clause: &Clause, weight: f64, is_matched: bool) {
        match clause {
            Clause::Boost(boost, clause) => self.add(clause, weight * boost, is_matched),
            Clause::Inexact(clause) | Clause::Loose(clause) => self.add(clause, weight, true),
            Clause::Condition { filter, .. } => {
                self.0.push((weight, ScoreExpr::Filter(filter.clone())))
            }
            Clause::Text {
                attribute,
                terms,
                slop,
            } if is_matched || slop.is_none() => self.add_terms(attribute, terms, weight),
            Clause::Group(group) if is_matched || group.is_disjunction() => {
                group
                    .must
                    .iter()
                    .for_each(|clause| self.add(clause, weight, true));
                let is_sole_should = is_matched && group.needs_should() && group.should.len() == 1;
                group
                    .should
                    .iter()
                    .for_each(|clause| self.add(clause, weight, is_sole_should));
                if group.must.is_empty() && !group.needs_should() {
                    self.0
                        .push((weight, ScoreExpr::Filter(Filter::And(Vec::new()))));
                }
            }
            Clause::Text { .. } | Clause::Group(_) => {
                self.0.push((
                    weight,
                    ScoreExpr::When {
                        filter: filter(clause),
                        clause: Box::new(score(clause)),
                    },
                ));
            }
        }
    }

    fn add_terms(&mut self, attribute: &str, new_terms: &QueryTokens, weight: f64) {
        for (summand_weight, summand) in &mut self.0 {
            if let ScoreExpr::Terms {
                attribute: name,
                terms,
            } = summand
                && (name.as_str(), *summand_weight) == (attribute, weight)
                && (terms.prefix.is_none() || new_terms.prefix.is_none())
            {
                terms.tokens.extend_from_slice(&new_terms.tokens);
                terms.prefix = terms.prefix.take().or_else(|| new_terms.prefix.clone());
                return;
            }
        }
        self.0.push((
            weight,
            ScoreExpr::Terms {
                attribute: attribute.to_owned(),
                terms: new_terms.clone(),
            },
        ));
    }

    fn finish(self) -> ScoreExpr {
        let addends = self.0.into_iter().map(|(weight, clause)| {
            if weight == 1.0 {
                clause
            } else {
                ScoreExpr::Product {
                    weight,
                    clause: Box::new(clause),
                }
            }
        });
        unwrap_or_join(addends.collect(), ScoreExpr::Sum)
    }
}
