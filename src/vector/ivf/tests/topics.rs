//! Rows in topics, for filters that follow the vectors.

use crate::clustering::rng::SplitMix64;
use crate::kernel::tests::Numbers;
use crate::types::DistanceMetric;
use crate::{PreparedQuery, TopK};

/// The number of topics.
const TOPICS: usize = 60;

/// Each topic is a Gaussian centre, plus some directions of its own, plus noise.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Topics {
    pub(crate) dims: usize,
    n_directions: usize,
    /// The deviation of each component of a direction's term.
    direction_scale: f32,
    noise: f32,
    /// Whether the sizes of the topics fall as 1/n, instead of being equal.
    is_skewed: bool,
}

/// Vectors, `[rows, dims]`, and the topic of each.
pub(crate) struct Rows {
    pub(crate) vectors: Vec<f32>,
    pub(crate) topics: Vec<usize>,
}

/// Numbers that are nearly standard normal.
fn normal(rng: &mut Numbers, count: usize) -> Vec<f32> {
    let terms = rng.take(6 * count);
    let sum = |terms: &[f32]| terms.iter().sum::<f32>() / 2_f32.sqrt();
    terms.chunks(6).map(sum).collect()
}

impl Topics {
    /// Round topics of one size, far from each other.
    pub(crate) const TIGHT: Self = Self {
        dims: 32,
        n_directions: 0,
        direction_scale: 0.0,
        noise: 0.25,
        is_skewed: false,
    };
    /// Flat topics, nearly as wide as they are apart. A far query is nearest to rows at their rims.
    pub(crate) const WIDE: Self = Self {
        dims: 64,
        n_directions: 12,
        direction_scale: 0.25,
        noise: 0.1,
        is_skewed: true,
    };
    /// The same with directions of unit length.
    pub(crate) const NARROW: Self = Self {
        direction_scale: 0.25 / 8.0,
        ..Self::WIDE
    };

    /// Draws rows in random order.
    fn rows(&self, count: usize, seed: u64) -> Rows {
        let weight = |topic: usize| 100_000 / if self.is_skewed { topic + 1 } else { TOPICS };
        let (total, mut rng) = ((0..TOPICS).map(weight).sum(), SplitMix64::new(seed));
        let draw = |_| {
            let mut ends = (0..TOPICS).scan(0, |end, topic| {
                *end += weight(topic);
                Some(*end)
            });
            let point = rng.next_below(total);
            ends.position(|end| point < end).expect("a topic")
        };
        self.rows_of((0..count).map(draw).collect(), seed)
    }

    /// Draws the rows of indexes of these sizes.
    pub(crate) fn parts(&self, sizes: &[usize]) -> Vec<Rows> {
        let part = |(size, seed): (&usize, u64)| self.rows(*size, seed);
        sizes.iter().zip(10..).map(part).collect()
    }

    /// Draws queries from all but the three largest topics.
    pub(crate) fn queries(&self) -> Rows {
        self.rows_of((3..TOPICS).cycle().take(2 * (TOPICS - 3)).collect(), 2)
    }

    /// Draws a row of each of these topics.
    fn rows_of(&self, topics: Vec<usize>, seed: u64) -> Rows {
        let topic_len = (1 + self.n_directions) * self.dims;
        let shapes = normal(&mut Numbers(7), TOPICS * topic_len);
        let (mut rng, mut vectors) = (Numbers(seed << 32), Vec::new());
        for topic in &topics {
            let (centre, directions) = shapes[topic * topic_len..][..topic_len].split_at(self.dims);
            let mut vector = centre.to_vec();
            let mut add = |term: &[f32], factor: f32| {
                let components = vector.iter_mut().zip(term);
                components.for_each(|(sum, x)| *sum += factor * x);
            };
            let weights = normal(&mut rng, self.n_directions);
            for (direction, weight) in directions.chunks(self.dims).zip(weights) {
                add(direction, self.direction_scale * weight);
            }
            add(&normal(&mut rng, self.dims), self.noise);
            vectors.extend(vector);
        }
        Rows { vectors, topics }
    }
}

/// A filter, given the number of a query, its topic, the topic of a row and the row's position.
pub(crate) type TopicFilter = fn(usize, usize, usize, usize) -> bool;

/// Admits four topics, which have nothing to do with the query's.
pub(crate) const TENANT: TopicFilter =
    |query, _, topic, _| topic % 15 == (7 * query + query / 15) % 15;
/// Admits the three largest topics.
pub(crate) const LARGEST: TopicFilter = |_, _, topic, _| topic < 3;
/// Admits all but the query's topic.
pub(crate) const OTHERS: TopicFilter = |_, own_topic, topic, _| topic != own_topic;

/// The ten rows nearest to a query that match, each as the position of its part and its own.
pub(crate) fn nearest(
    metric: DistanceMetric,
    parts: &[Rows],
    query: &[f32],
    is_match: impl Fn(usize, usize) -> bool,
) -> Vec<(usize, usize)> {
    let (prepared, mut nearest) = (PreparedQuery::new(metric, query), TopK::new(10));
    for (part, rows) in parts.iter().enumerate() {
        for (row, vector) in rows.vectors.chunks_exact(query.len()).enumerate() {
            if is_match(part, row) {
                nearest.push(prepared.finite_distance(vector), (part, row));
            }
        }
    }
    let nearest = nearest.into_sorted().into_iter();
    nearest.map(|(_, row)| row).collect()
}
