//! Vectors in topics, and the recall of queries among them.

use elacsym_engine::types::DistanceMetric;
use elacsym_engine::vector::{PreparedQuery, TopK};
use serde_json::{Value, json};

use super::mixture::Normal;
use super::{TOP_K, base64};
use crate::rig::{Rig, ids};

pub(super) const TOPICS: usize = 60;

/// A namespace whose vectors lie in topics: each a Gaussian centre, plus directions of its own, plus noise.
pub(super) struct Corpus {
    pub(super) rig: Rig,
    pub(super) metric: DistanceMetric,
    rng: Normal,
    /// For each topic, its centre and then its directions.
    shapes: Vec<Vec<Vec<f64>>>,
    noise: f64,
    /// The topic and the vector of each row, by id.
    pub(super) rows: Vec<(usize, Vec<f32>)>,
}

impl Corpus {
    pub(super) fn new(rig: Rig, dims: usize, n_directions: usize, noise: f64) -> Self {
        let mut rng = Normal(1);
        let shape = |_| Vec::from_iter((0..=n_directions).map(|_| rng.vector(&vec![1.0; dims])));
        Self {
            shapes: (0..TOPICS).map(shape).collect(),
            rig,
            metric: DistanceMetric::EuclideanSquared,
            rng,
            noise,
            rows: Vec::new(),
        }
    }

    fn draw(&mut self, topic: usize) -> Vec<f32> {
        let (centre, directions) = self.shapes[topic].split_first().expect("a centre");
        let weights = self.rng.vector(&vec![0.25; directions.len()]);
        let noise = self.rng.vector(&vec![self.noise; centre.len()]);
        let component = |dim: usize| {
            let terms = directions.iter().zip(&weights);
            let spread: f64 = terms
                .map(|(direction, weight)| weight * direction[dim])
                .sum();
            (centre[dim] + spread + noise[dim]) as f32
        };
        (0..centre.len()).map(component).collect()
    }

    /// Writes a row for each of `topics`, and flushes.
    pub(super) async fn add(&mut self, topics: impl Iterator<Item = usize>) {
        let new_rows: Vec<_> = topics.map(|topic| (topic, self.draw(topic))).collect();
        for batch in new_rows.chunks(1_000) {
            let row = |(id, (topic, vector)): (usize, &(usize, Vec<f32>))| json!({"id": id, "topic": topic, "tenant": topic % 15, "vector": base64(vector)});
            let rows: Value = (self.rows.len()..).zip(batch).map(row).collect();
            self.rig
                .write(json!({"upsert_rows": rows, "distance_metric": self.metric}))
                .await;
            self.rows.extend_from_slice(batch);
        }
        self.rig.post("flush").await;
    }

    /// The recall of a query from each of `topics`, if the rows of the topics that pass `is_match` should be found.
    pub(super) async fn recall(
        &mut self,
        topics: impl Iterator<Item = usize>,
        is_match: impl Fn(usize) -> bool,
        mut ask: impl AsyncFnMut(&Rig, Value) -> Value,
    ) -> f64 {
        let (mut n_found, mut n_wanted) = (0_u32, 0_u32);
        for topic in topics {
            let vector = self.draw(topic);
            let (exact, mut nearest) = (PreparedQuery::new(self.metric, &vector), TopK::new(TOP_K));
            for (id, (_, row)) in (0..).zip(&self.rows).filter(|(_, row)| is_match(row.0)) {
                nearest.push(exact.finite_distance(row), id);
            }
            let query = json!({"rank_by": ["vector", "ANN", base64(&vector)], "limit": TOP_K});
            let found = ids(&ask(&self.rig, query).await);
            for (_, id) in nearest.into_sorted() {
                n_found += u32::from(found.contains(&id));
                n_wanted += 1;
            }
        }
        f64::from(n_found) / f64::from(n_wanted)
    }
}
