//! The order of the rows that have all words of a search: they come first, and among them exact spellings, then adjacent words.
//!
//! Owns: the queries for windows of the best such rows, and the scores that raise them above all others. Must not know: how queries
//! run. The order of the words is read from the texts of the very best. Read `Tiers::apply` first.

mod closeness;

use std::collections::{BTreeMap, BTreeSet};

use self::closeness::{Closeness, Judge};
use super::clause::Clause;
use super::variants::TypedWord;
use super::{SearchField, lower};
use crate::query::reply::{Dist, Row};
use crate::query::request::{Include, Query, RankBy, ScoreExpr};
use crate::text::{QueryTokens, is_unspaced};
use crate::types::document::RawValue;
use crate::types::filter::{Filter, TokenOp};
use crate::types::{DocId, NamespaceSchema, Value};

/// Words of the longest search that has tiers. Few rows have all words of a longer one, and its score finds them.
pub const WORDS_MAX: usize = 8;
/// Lookups that the filter of a window may need: one for each word in each attribute.
const LOOKUPS_MAX: usize = 128;
const WINDOW_ROWS: usize = 100;
/// Rows of a window whose texts are read. Each may cost a page of an attribute.
pub const READ_ROWS: usize = 20;
/// Symbols that tell names apart, such as `C++` and `C#`, though tokenizers drop them.
pub(super) const SYMBOLS: [char; 6] = ['+', '#', '$', '%', '&', '@'];

/// A word of a search that has no syntax.
#[derive(Debug, Clone)]
pub(super) struct PlainWord {
    pub(super) text: String,
    pub(super) clause: Clause,
}

impl PlainWord {
    /// Whether it has symbols or several terms, so that only a text shows how closely a row has it.
    fn has_parts(&self) -> bool {
        (self.text).contains(|letter: char| !letter.is_alphanumeric() || is_unspaced(letter))
    }
}

/// The best rows that have all words of a search.
#[derive(Debug, Default)]
pub struct Windows {
    /// The rows that have them as typed.
    pub exact: Vec<Row>,
    /// The rows that have them in any form.
    pub inexact: Vec<Row>,
    /// The rows that were read with texts, some more than once.
    pub read: Vec<Row>,
    /// More such rows, which have some words as a whole value and are scored by the others.
    pub by_remainder: Vec<Row>,
}

impl Windows {
    /// Whether no row has all words.
    pub fn is_empty(&self) -> bool {
        self.exact.is_empty() && self.inexact.is_empty()
    }

    /// Whether the rows suffice for the page that a query asks for.
    pub fn can_fill(&self, query: &Query) -> bool {
        query.per.is_none()
            && self.exact.len().max(self.inexact.len()) >= query.offset + query.limit
    }
}

/// The words by which the rows of a search are put in tiers.
#[derive(Debug, Clone)]
pub struct Tiers {
    words: Vec<PlainWord>,
    /// The attributes that the request weighs less than another.
    minor_attributes: BTreeSet<String>,
    has_several_attributes: bool,
}

impl Tiers {
    /// `None` if scores alone give the order: for many words, and for a single plain one without variants in a single attribute.
    pub(super) fn new(words: Vec<PlainWord>, fields: &[SearchField]) -> Option<Self> {
        let n_attributes = fields.len();
        let is_needed = match &words[..] {
            [] => false,
            [word] => {
                n_attributes > 1
                    || word.has_parts()
                    || word.clause.leaves().iter().any(|leaf| !leaf.is_exact)
            }
            words => words.len() <= WORDS_MAX,
        };
        let top_weight = fields.iter().map(|field| field.weight).fold(0.0, f64::max);
        let minor_fields = fields.iter().filter(|field| field.weight < top_weight);
        (is_needed && words.len() * n_attributes <= LOOKUPS_MAX).then(|| Self {
            words,
            has_several_attributes: n_attributes > 1,
            minor_attributes: minor_fields.map(|field| field.attribute.clone()).collect(),
        })
    }

    /// Stops looking for words in the attributes that lack them, which saves most lookups and changes no result.
    pub fn drop_absent_words(&mut self, absent_words: &[TypedWord]) {
        let may_match = |leaf: &Clause| match leaf {
            Clause::Text {
                attribute, terms, ..
            } if terms.tokens.len() == 1 => !(absent_words.iter())
                .any(|word| word.attribute == *attribute && word.terms == *terms),
            _ => true,
        };
        for word in &mut self.words {
            word.clause = (word.clause.retained(&may_match)).unwrap_or_else(Clause::match_none);
        }
    }

    /// The query for any row that has all words, whatever the filter; `None` for a single word.
    pub fn full_match_query(&self) -> Option<Query> {
        (self.words.len() > 1).then(|| Query {
            limit: 1,
            ..self.window(&Query::new(RankBy::Id, 1), any_form_filter)
        })
    }

    /// The words as typed.
    pub fn words(&self) -> impl Iterator<Item = &str> {
        self.words.iter().map(|word| word.text.as_str())
    }

    /// The attributes whose texts are read. None for a single plain word in a single attribute, where the shortest text scores most.
    pub fn attributes(&self) -> BTreeSet<&str> {
        let leaves = self.words.iter().flat_map(|word| word.clause.leaves());
        let attributes: BTreeSet<&str> = leaves.map(|leaf| leaf.attribute).collect();
        match &self.words[..] {
            [word] if !word.has_parts() && !self.has_several_attributes => BTreeSet::new(),
            _ => attributes,
        }
    }

    /// The query for [`Windows::exact`].
    pub fn exact_window(&self, query: &Query) -> Query {
        self.window(query, exact_filter)
    }

    /// The query for [`Windows::inexact`]; `None` if it would add nothing to the `exact_rows`.
    pub fn inexact_window(&self, query: &Query, exact_rows: &[Row]) -> Option<Query> {
        let window = self.window(query, any_form_filter);
        (exact_rows.len() < WINDOW_ROWS && window != self.exact_window(query)).then_some(window)
    }

    /// The queries for [`Windows::read`]: for each attribute, the rows that have all words in it and score most there.
    pub fn text_queries(&self, query: &Query) -> Vec<Query> {
        let words = Vec::from_iter(&self.words);
        let attributes = self.attributes().into_iter();
        attributes
            .filter_map(|attribute| text_query(&words, attribute, &query.filter))
            .collect()
    }

    /// The queries for [`Windows::by_remainder`], if some of the words are a whole value in the rows of [`Self::spread_text_query`], such
    /// as an author: for each other attribute, the rows with that author that score most there by the remaining words.
    pub fn remainder_queries(
        &self,
        query: &Query,
        schema: &NamespaceSchema,
        windows: &Windows,
    ) -> Vec<Query> {
        let Some((name, word_bits)) = Judge::new(self, schema).longest_whole_value(&windows.read)
        else {
            return Vec::new();
        };
        let (mut value_words, mut other_words) = (Vec::new(), Vec::new());
        for (position, word) in self.words.iter().enumerate() {
            match word_bits >> position & 1 {
                1 => value_words.push(word),
                _ => other_words.push(word),
            }
        }
        let Some(with_value) = text_query(&value_words, name, &query.filter) else {
            return Vec::new();
        };
        let in_attribute = |attribute: &str| {
            Some(Query {
                include: Include::Only(vec![name.to_owned(), attribute.to_owned()]),
                ..text_query(&other_words, attribute, &with_value.filter)?
            })
        };
        let attributes = self.attributes().into_iter();
        attributes
            .filter(|attribute| *attribute != name)
            .filter_map(in_attribute)
            .collect()
    }

    /// The query for [`Windows::read`] if no single text has all words; `None` if it is of no use.
    pub fn spread_text_query(&self, query: &Query, windows: &Windows) -> Option<Query> {
        let attributes = self.attributes();
        let word_filter = match windows.exact.is_empty() {
            true => any_form_filter,
            false => exact_filter,
        };
        // A list may have the words in different elements.
        let mut values = windows.read.iter().flat_map(|row| &row.attributes);
        let is_spread = values.all(|(_, value)| matches!(value, Value::Array(_)));
        (is_spread && attributes.len() > 1).then(|| Query {
            limit: READ_ROWS,
            include: Include::Only(attributes.into_iter().map(str::to_owned).collect()),
            ..self.window(query, word_filter)
        })
    }

    fn window(&self, query: &Query, word_filter: fn(&Clause) -> Filter) -> Query {
        let filters = self.words.iter().map(|word| word_filter(&word.clause));
        Query {
            filter: Filter::both(query.filter.clone(), Some(Filter::And(filters.collect()))),
            ..Query::new(query.rank_by.clone(), WINDOW_ROWS)
        }
    }

    /// The query for the rows that `query` would return, or skip, without tiers.
    pub fn without_tiers(query: &Query) -> Query {
        let grouped_by = query.per.iter().flat_map(|per| per.attributes.clone());
        Query {
            filter: query.filter.clone(),
            per: query.per.clone(),
            include: Include::Only(grouped_by.collect()),
            ..Query::new(query.rank_by.clone(), query.offset + query.limit)
        }
    }

    /// Returns `query` with its tiers, given its windows and, unless they [can fill](Windows::can_fill) its page, the rows of
    /// [`Self::without_tiers`]. No other row can win.
    pub fn apply(
        &self,
        query: &Query,
        schema: &NamespaceSchema,
        windows: &Windows,
        best_rows: &[Row],
    ) -> Query {
        let RankBy::Score(score) = &query.rank_by else {
            return query.clone();
        };
        // From the windows alone, so that a row has one score on every page.
        let step = top_score(&windows.exact).max(top_score(&windows.inexact));
        let tiers = self.classify(schema, windows);
        let (mut addends, mut ids) = (Vec::new(), BTreeSet::new());
        let numbered_tiers: Vec<_> = tiers.into_values().zip(1_u32..).collect();
        for (tier_ids, tier) in numbered_tiers.into_iter().rev() {
            if query.per.is_none() && ids.len() >= query.offset + query.limit {
                break;
            }
            ids.extend(&tier_ids);
            let bonus = ScoreExpr::Filter(id_filter(tier_ids));
            addends.push(product(f64::from(tier) * step, bonus));
        }
        let best_ids = best_rows.iter().map(|row| &row.id);
        let other_ids: BTreeSet<&DocId> = best_ids.filter(|id| !ids.contains(id)).collect();
        let other_rows = best_rows.iter().filter(|row| other_ids.contains(&row.id));
        let other_top_score = top_score(other_rows);
        if other_top_score <= step {
            addends.push(score.clone());
        } else {
            // A row with some of the words may score more than any with all.
            let when = |ids: &BTreeSet<&DocId>| ScoreExpr::When {
                filter: id_filter(ids.clone()),
                clause: Box::new(score.clone()),
            };
            let factor = (step / other_top_score).log2().floor().exp2();
            addends.extend([when(&ids), product(factor, when(&other_ids))]);
        }
        ids.extend(other_ids);
        Query {
            rank_by: RankBy::Score(ScoreExpr::Sum(addends)),
            filter: Some(id_filter(ids)),
            ..query.clone()
        }
    }

    fn classify<'a>(
        &self,
        schema: &NamespaceSchema,
        windows: &'a Windows,
    ) -> BTreeMap<Closeness, BTreeSet<&'a DocId>> {
        let (mut judge, mut by_id) = (Judge::new(self, schema), BTreeMap::new());
        let window_rows = windows.exact.iter().chain(&windows.inexact);
        by_id.extend(window_rows.map(|row| (&row.id, Closeness::default())));
        let n_words = self.words.len() as u32;
        let read_rows = windows.read.iter().map(|row| (row, 0.0));
        let remainder_rows = windows.by_remainder.iter().map(|row| (row, score(row)));
        for (row, remainder_score) in read_rows.chain(remainder_rows) {
            let closeness = judge.closeness(row, remainder_score);
            // Only the top of a window bounds the score of a row, so that it stays in its tier.
            let is_bounded = closeness.n_exact_words == n_words || !windows.inexact.is_empty();
            if is_bounded || by_id.contains_key(&row.id) {
                let best = by_id.entry(&row.id).or_default();
                *best = closeness.max(*best);
            }
        }
        // The index also knows the words outside the texts that were read.
        for row in &windows.exact {
            by_id.entry(&row.id).or_default().n_exact_words = n_words;
        }
        let mut tiers: BTreeMap<Closeness, BTreeSet<&DocId>> = BTreeMap::new();
        for (id, closeness) in by_id {
            tiers.entry(closeness).or_default().insert(id);
        }
        tiers
    }
}

/// The query for the texts of the rows that have all `words` in one attribute and score most there; `None` if no row can.
fn text_query(words: &[&PlainWord], attribute: &str, filter: &Option<Filter>) -> Option<Query> {
    let words = words.iter().map(|word| word.clause.within(attribute));
    let words: Vec<Clause> = words.collect::<Option<_>>()?;
    let has_words = Filter::And(words.iter().map(any_form_filter).collect());
    let score = lower::score(&Clause::any(words)?);
    Some(Query {
        filter: Filter::both(filter.clone(), Some(has_words)),
        include: Include::Only(vec![attribute.to_owned()]),
        ..Query::new(RankBy::Score(score), READ_ROWS)
    })
}

/// The highest score of some rows, rounded up.
fn top_score<'a>(rows: impl IntoIterator<Item = &'a Row>) -> f64 {
    rows.into_iter().map(score).fold(0.0, f64::max).ceil()
}

fn score(row: &Row) -> f64 {
    match row.dist {
        Some(Dist::Score(score)) => score,
        _ => 0.0,
    }
}

fn product(weight: f64, clause: ScoreExpr) -> ScoreExpr {
    ScoreExpr::Product {
        weight,
        clause: Box::new(clause),
    }
}

/// The filter for the rows that have a word as it was typed.
fn exact_filter(word: &Clause) -> Filter {
    let leaves = word.leaves().into_iter();
    let leaves = leaves.filter(|leaf| leaf.is_exact && !leaf.terms.tokens.is_empty());
    let filters = leaves.map(|leaf| Filter::Terms {
        attribute: leaf.attribute.to_owned(),
        op: match leaf.terms.tokens.len() {
            1 => TokenOp::Any,
            _ => TokenOp::All,
        },
        terms: QueryTokens {
            tokens: leaf.terms.tokens.clone(),
            prefix: None,
        },
        slop: 0,
    });
    lower::unwrap_or_join(filters.collect(), Filter::Or)
}

/// The filter for the rows that have a word in any form. Of a word such as `wi-fi`, that takes all terms.
fn any_form_filter(word: &Clause) -> Filter {
    let leaves = word.leaves();
    if (leaves.iter()).all(|leaf| !leaf.is_exact || leaf.terms.tokens.len() <= 1) {
        return lower::filter(word);
    }
    let filters = leaves.into_iter().map(|leaf| {
        let mut terms = leaf.terms.clone();
        if let Some((open_position, _)) = terms.prefix {
            (terms.tokens).retain(|(position, _)| *position < open_position);
        }
        Filter::Terms {
            attribute: leaf.attribute.to_owned(),
            op: leaf.slop.map_or(TokenOp::All, |_| TokenOp::Sequence),
            terms,
            slop: 0,
        }
    });
    Filter::Or(filters.collect())
}

fn id_filter(ids: BTreeSet<&DocId>) -> Filter {
    let raw_id = |id: &DocId| match id {
        DocId::Uint(id) => RawValue::Uint(*id),
        DocId::Uuid(id) => RawValue::String(id.to_string().into()),
        DocId::String(id) => RawValue::String((**id).into()),
    };
    Filter::In {
        attribute: "id".to_owned(),
        values: ids.into_iter().map(raw_id).collect(),
        negated: false,
    }
}
