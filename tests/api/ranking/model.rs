//! Random rows and queries, and a plain model of the ranking stage.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::text::Rng;

pub(super) const NAMES: [&str; 3] = ["t", "second", "third"];
const WORDS: [&str; 8] = [
    "sea", "river", "salt", "stone", "wind", "field", "storm", "light",
];
const DIMS: usize = 24;
const LATEST: u64 = 100_000;

pub(super) fn fraction(rng: &mut Rng) -> f64 {
    rng.below(1 << 20) as f64 / f64::from(1 << 20)
}

/// A vector near one of a few centres, so that the nearest rows share their documents.
fn vector(rng: &mut Rng, centre: u64) -> Vec<f32> {
    let component = |dim: u64| {
        ((centre + 1) * (dim + 3) * 7_919 % 101) as f64 / 50.0 - 1.0 + fraction(rng) - 0.5
    };
    (0..DIMS as u64).map(component).map(|x| x as f32).collect()
}

fn words(rng: &mut Rng, n_max: u64) -> String {
    Vec::from_iter(
        (0..=rng.below(n_max)).map(|_| WORDS[(rng.below(8) * rng.below(9) / 8) as usize]),
    )
    .join(" ")
}

#[derive(Debug, Clone)]
pub(super) struct Row {
    pub(super) id: u64,
    vector: Vec<f32>,
    doc: Option<u64>,
    pub(super) team: u64,
    at: u64,
    text: String,
}

impl Row {
    pub(super) fn random(rng: &mut Rng, id: u64) -> Self {
        let centre = rng.below(12);
        Self {
            id,
            vector: vector(rng, centre),
            doc: (rng.below(20) > 0).then(|| centre * 4 + rng.below(4) * rng.below(5) / 4),
            team: rng.below(3),
            at: rng.below(LATEST),
            text: words(rng, 9),
        }
    }

    pub(super) fn namespace(&self) -> &'static str {
        NAMES[(self.id % 5 % 3) as usize]
    }

    pub(super) fn to_json(&self) -> Value {
        json!({"id": self.id, "vector": self.vector, "doc": self.doc, "team": self.team, "at": self.at, "text": self.text})
    }
}

fn distance(a: &[f32], b: &[f32]) -> f64 {
    let dot = |a: &[f32], b: &[f32]| {
        a.iter()
            .zip(b)
            .map(|(x, y)| f64::from(*x) * f64::from(*y))
            .sum::<f64>()
    };
    1.0 - dot(a, b) / (dot(a, a) * dot(b, b)).sqrt()
}

#[derive(Debug)]
pub(super) struct Query {
    vector: Vec<f32>,
    /// Ranks by these words instead of the vector.
    text: Option<String>,
    /// Whether the words are typed into the search box.
    is_search_box: bool,
    pub(super) has_all_namespaces: bool,
    other_team: Option<u64>,
    per: Option<usize>,
    max_distance: Option<f64>,
    /// The weight of recency, and whether the score is in `rank_by`.
    boost: Option<(f64, bool)>,
    min_score: Option<f64>,
    diversity: Option<f64>,
    /// `None` for the default.
    candidates: Option<usize>,
    offset: usize,
    limit: usize,
}

impl Query {
    /// A query that `is_approximate` is by a vector, and has no diversity, where one other row changes all that follow.
    pub(super) fn random(rng: &mut Rng, is_approximate: bool) -> Self {
        let centre = rng.below(12);
        let text = (rng.below(3) == 0 && !is_approximate).then(|| words(rng, 3));
        let (offset, limit) = (
            (rng.below(3) * rng.below(3)) as usize,
            1 + rng.below(15) as usize,
        );
        let boost =
            (rng.below(2) == 0).then(|| (fraction(rng), text.is_none() && rng.below(2) == 0));
        let mut query = Self {
            is_search_box: text.is_some() && rng.below(2) == 0,
            vector: vector(rng, centre),
            has_all_namespaces: rng.below(2) == 0,
            other_team: (rng.below(3) == 0).then(|| rng.below(3)),
            per: (rng.below(3) > 0).then(|| 1 + rng.below(3) as usize),
            max_distance: (text.is_none() && rng.below(4) == 0)
                .then(|| fraction(rng) * fraction(rng) * 2.0),
            min_score: ((text.is_some() || boost.is_some()) && rng.below(3) == 0)
                .then(|| fraction(rng) * 1.5),
            diversity: (rng.below(4) == 0 && !is_approximate).then(|| fraction(rng)),
            candidates: Some(offset + limit + rng.below(30) as usize),
            text,
            boost,
            offset,
            limit,
        };
        // Some pages lie around the end of the fewest default candidates.
        if query.chooses()
            && !is_approximate
            && query.candidates.is_some_and(|n| n.is_multiple_of(4))
        {
            query.candidates = None;
            query.offset += 36;
        }
        query
    }

    pub(super) fn to_json(&self) -> Value {
        let search = match &self.text {
            Some(text) => json!(["text", "BM25", text]),
            None => json!(["vector", "ANN", self.vector]),
        };
        let mut body = json!({
            "rank_by": search, "include_attributes": ["doc"], "offset": self.offset, "limit": self.limit,
            "filters": self.other_team.map(|team| json!(["team", "NotEq", team])),
            "max_distance": self.max_distance, "min_score": self.min_score, "diversity": self.diversity,
            "candidates": self.chooses().then_some(self.candidates),
            "namespaces": self.has_all_namespaces.then_some(&NAMES[1..]),
        });
        if self.is_search_box {
            body["rank_by"] = Value::Null;
            body["search"] = json!(self.text);
        }
        if let Some(limit) = self.per {
            body["limit"] =
                json!({"total": self.limit, "per": {"attributes": ["doc"], "limit": limit}});
        }
        if let Some((weight, is_inline)) = self.boost {
            let (field, relevance) = if is_inline {
                ("rank_by", search)
            } else {
                ("rescore_by", json!(["Relevance"]))
            };
            let recency =
                json!(["Decay", ["Dist", ["Attribute", "at"], LATEST], {"midpoint": 20_000}]);
            body[field] = json!([
                "Sum",
                [
                    relevance,
                    ["Product", weight, recency],
                    ["Product", 0.125, ["team", "Eq", 1]]
                ]
            ]);
        }
        body
    }

    /// The query for the scores of all matching rows in one namespace, if it ranks by words.
    pub(super) fn score_query(&self) -> Option<Value> {
        let text = self.text.as_ref()?;
        if !self.is_search_box {
            return Some(json!({"rank_by": ["text", "BM25", text], "limit": 10_000}));
        }
        // The score of a search box depends on the rows before it, and so on the filter and the groups.
        let mut body = self.to_json();
        let limit = match self.per {
            Some(limit) => json!({"total": 10_000, "per": {"attributes": ["doc"], "limit": limit}}),
            None => json!(10_000),
        };
        Some(
            json!({"search": text, "filters": body["filters"].take(), "include_attributes": ["doc"], "limit": limit}),
        )
    }

    fn chooses(&self) -> bool {
        self.boost.is_some() || self.diversity.is_some()
    }

    /// The page with its distances or scores. `text_scores` has those of the matching rows, for a query by words.
    pub(super) fn answer<'a>(
        &self,
        rows: &[&'a Row],
        text_scores: &BTreeMap<u64, f64>,
    ) -> Vec<(&'a Row, f64)> {
        let measure = |row: &&'a Row| match self.text {
            Some(_) => Some((*row, *text_scores.get(&row.id)?)),
            None => Some((*row, distance(&self.vector, &row.vector))),
        };
        let mut hits: Vec<_> = rows
            .iter()
            .filter(|row| Some(row.team) != self.other_team)
            .filter_map(measure)
            .collect();
        let sign = if self.text.is_some() { -1.0 } else { 1.0 };
        hits.sort_by(|a, b| {
            (sign * a.1)
                .total_cmp(&(sign * b.1))
                .then(a.0.id.cmp(&b.0.id))
        });
        hits.retain(|(_, distance)| self.max_distance.is_none_or(|max| *distance <= max));
        let mut counts = BTreeMap::new();
        hits.retain(|(row, _)| {
            let count = counts.entry(row.doc).or_insert(0);
            *count += 1;
            self.per.is_none_or(|limit| *count <= limit)
        });
        let n_candidates = self.candidates.unwrap_or((4 * self.limit).max(40));
        let size = if self.chooses() {
            n_candidates
        } else {
            hits.len().max(1)
        };
        // Each set of candidates keeps its places, though `min_score` may leave some empty.
        let places = hits.chunks(size).flat_map(|set| {
            let rows = self.order(set.to_vec()).into_iter().map(Some);
            rows.chain(std::iter::repeat(None)).take(size)
        });
        places
            .skip(self.offset)
            .take(self.limit)
            .flatten()
            .collect()
    }

    /// Boosts, cuts off and diversifies one set of candidates.
    fn order<'a>(&self, mut hits: Vec<(&'a Row, f64)>) -> Vec<(&'a Row, f64)> {
        if let Some((weight, _)) = self.boost {
            for (row, measure) in &mut hits {
                let relevance = if self.text.is_some() {
                    *measure
                } else {
                    (1.0 - *measure).max(0.0)
                };
                let recency = 20_000.0 / (20_000 + LATEST - row.at) as f64;
                *measure = relevance + weight * recency + if row.team == 1 { 0.125 } else { 0.0 };
            }
            hits.sort_by(|a, b| b.1.total_cmp(&a.1));
        }
        hits.retain(|(_, score)| self.min_score.is_none_or(|min| *score >= min));
        if let Some(weight) = self.diversity {
            hits = diversify(hits, weight, self.text.is_some() || self.boost.is_some());
        }
        hits
    }
}

/// Maximal marginal relevance, as in its paper.
fn diversify(mut open: Vec<(&Row, f64)>, weight: f64, has_scores: bool) -> Vec<(&Row, f64)> {
    let mut chosen: Vec<_> = open.drain(..open.len().min(1)).collect();
    while !open.is_empty() {
        let value = |(row, measure): &(&Row, f64)| {
            let relevance = if has_scores {
                measure / chosen[0].1
            } else {
                1.0 - measure
            };
            let similarities = chosen
                .iter()
                .map(|(other, _)| 1.0 - distance(&row.vector, &other.vector));
            (1.0 - weight) * relevance - weight * similarities.fold(f64::MIN, f64::max)
        };
        let best = (0..open.len()).min_by(|a, b| value(&open[*b]).total_cmp(&value(&open[*a])));
        chosen.push(open.remove(best.expect("a row")));
    }
    chosen
}
