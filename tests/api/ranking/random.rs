//! Random queries over three namespaces against the model: now and in the past, with and without a row filter.
//!
//! Scores by words come from a fourth namespace that has the rows of all three.

use std::collections::BTreeMap;

use axum::Router;
use serde_json::{Value, json};

use super::model::{NAMES, Query, Row};
use super::post_with_key;
use crate::referee::setting;
use crate::rig::Rig;
use crate::text::Rng;
use crate::{DIGEST, app_over};

const ALL: &str = "all";
const OPERATOR: &str = "secret";
/// The team that the restricted key cannot see.
const HIDDEN_TEAM: u64 = 2;

fn first_seed() -> u64 {
    setting("ELACSYM_TEST_SEED").unwrap_or(1)
}

struct World {
    rig: Rig,
    rng: Rng,
    rows: BTreeMap<u64, Row>,
    /// The rows at the snapshot.
    earlier_rows: BTreeMap<u64, Row>,
    restricted_key: String,
}

impl World {
    /// Writes `n_rows`, takes a snapshot, and changes some.
    async fn new(rig: Rig, seed: u64, n_rows: u64) -> Self {
        let key = json!({"name": "restricted", "role": "read", "namespaces": "*", "filter": ["team", "NotEq", HIDDEN_TEAM]});
        let key = rig.ok("POST", "/v1/admin/keys", key).await;
        let mut world = Self {
            rig,
            rng: Rng(seed),
            rows: BTreeMap::new(),
            earlier_rows: BTreeMap::new(),
            restricted_key: key["key"].as_str().expect("a secret").to_owned(),
        };
        for first_id in (0..n_rows).step_by(1_000) {
            world
                .write(
                    (first_id..n_rows.min(first_id + 1_000)).collect(),
                    Vec::new(),
                )
                .await;
        }
        world.on_all("compact", Value::Null).await;
        world.on_all("snapshots", json!({"name": "before"})).await;
        world.earlier_rows = world.rows.clone();
        world
            .write(
                (0..n_rows + 100).step_by(13).collect(),
                (0..n_rows).filter(|id| id % 13 == 5).collect(),
            )
            .await;
        world
    }

    async fn write(&mut self, ids: Vec<u64>, deleted_ids: Vec<u64>) {
        let new_rows: Vec<Row> = ids
            .into_iter()
            .map(|id| Row::random(&mut self.rng, id))
            .collect();
        let deleted_rows: Vec<Row> = deleted_ids
            .iter()
            .filter_map(|id| self.rows.remove(id))
            .collect();
        for name in NAMES.into_iter().chain([ALL]) {
            let is_own = |row: &&Row| name == ALL || row.namespace() == name;
            let body = json!({
                "upsert_rows": Value::from_iter(new_rows.iter().filter(is_own).map(Row::to_json)),
                "deletes": Value::from_iter(deleted_rows.iter().filter(is_own).map(|row| row.id)),
                "distance_metric": "cosine_distance", "schema": {"text": {"type": "string", "full_text_search": true}},
            });
            self.rig.write_to(name, body).await;
        }
        self.rows
            .extend(new_rows.into_iter().map(|row| (row.id, row)));
    }

    async fn on_all(&self, operation: &str, body: Value) {
        for name in NAMES.into_iter().chain([ALL]) {
            self.rig
                .ok(
                    "POST",
                    &format!("/v1/namespaces/{name}/{operation}"),
                    body.clone(),
                )
                .await;
        }
    }

    /// Sends a random query. Returns its body, its rows, and those of the model with their distances or scores.
    async fn ask(
        &mut self,
        app: &Router,
        is_approximate: bool,
    ) -> (Value, Vec<Value>, Vec<(Row, f64)>) {
        let query = Query::random(&mut self.rng, is_approximate);
        let (is_past, is_restricted) = (self.rng.below(3) == 0, self.rng.below(3) == 0);
        let key = if is_restricted {
            &self.restricted_key
        } else {
            OPERATOR
        };
        let post = async |name: &str, mut body: Value| {
            body["as_of"] = json!(is_past.then(|| json!({"snapshot": "before"})));
            let mut response = post_with_key(
                app,
                key,
                &format!("/v2/namespaces/{name}/query"),
                body.clone(),
            )
            .await;
            (
                body,
                serde_json::from_value::<Vec<Value>>(response["rows"].take()).expect("rows"),
            )
        };
        let mut text_scores = BTreeMap::new();
        if let Some(score_query) = query.score_query() {
            let name = if query.has_all_namespaces {
                ALL
            } else {
                NAMES[0]
            };
            for row in post(name, score_query).await.1 {
                text_scores.insert(
                    row["id"].as_u64().expect("an id"),
                    row["$dist"].as_f64().expect("a score"),
                );
            }
        }
        let is_still_shown =
            |row: &Row| (self.rows.get(&row.id)).is_some_and(|today| today.team != HIDDEN_TEAM);
        let is_visible = |row: &&Row| {
            (query.has_all_namespaces || row.namespace() == NAMES[0])
                && (!is_restricted || (row.team != HIDDEN_TEAM && is_still_shown(row)))
        };
        let rows = if is_past {
            &self.earlier_rows
        } else {
            &self.rows
        };
        let expected = query.answer(
            &Vec::from_iter(rows.values().filter(is_visible)),
            &text_scores,
        );
        let (body, found) = post(NAMES[0], query.to_json()).await;
        (
            body,
            found,
            expected
                .into_iter()
                .map(|(row, measure)| (row.clone(), measure))
                .collect(),
        )
    }

    fn app(&self) -> Router {
        app_over(self.rig.engine.clone(), &[DIGEST])
    }
}

#[tokio::test]
async fn exact_queries_equal_the_model_in_the_log_in_segments_and_after_a_restart() {
    for seed in first_seed()..first_seed() + 2 {
        let (mut world, mut n_rows) = (World::new(Rig::new(), seed, 400).await, 0);
        for operation in [None, Some("flush"), Some("compact")] {
            if let Some(operation) = operation {
                world.on_all(operation, Value::Null).await;
                world.rig.restart().await;
            }
            let app = world.app();
            for _ in 0..150 {
                let (body, found, expected) = world.ask(&app, false).await;
                let expected_ids: Vec<_> = expected.iter().map(|(row, _)| json!(row.id)).collect();
                assert_eq!(
                    Vec::from_iter(found.iter().map(|row| row["id"].clone())),
                    expected_ids,
                    "seed {seed}: {body}"
                );
                for (row, (expected_row, measure)) in found.iter().zip(&expected) {
                    assert!(
                        (row["$dist"].as_f64().expect("a number") - measure).abs() < 1e-4,
                        "{row}, {measure}: {body}"
                    );
                    let namespace =
                        (!body["namespaces"].is_null()).then(|| expected_row.namespace());
                    assert_eq!(
                        (&row["$namespace"], &row["doc"]),
                        (&json!(namespace), &expected_row.to_json()["doc"]),
                        "{body}"
                    );
                }
                n_rows += found.len();
            }
        }
        assert!(n_rows > 2_000, "only {n_rows} rows were compared");
    }
}

#[tokio::test]
async fn approximate_queries_reach_their_recall() {
    let rig = Rig::with(|options| options.vector_index.min_rows = 1_000);
    let mut world = World::new(rig, first_seed(), 12_000).await;
    assert!(!world.rig.keys(".vix").await.is_empty(), "no vector index");
    let (app, mut n_found, mut n_wanted) = (world.app(), 0, 0);
    for _ in 0..300 {
        let (body, found, expected) = world.ask(&app, true).await;
        let has_threshold = !body["max_distance"].is_null() || !body["min_score"].is_null();
        assert!(has_threshold || found.len() == expected.len(), "{body}");
        n_found += expected
            .iter()
            .filter(|(wanted, _)| found.iter().any(|row| row["id"] == wanted.id))
            .count();
        n_wanted += expected.len();
    }
    let recall = n_found as f64 / n_wanted as f64;
    println!("recall {recall:.4} of {n_wanted} rows");
    assert!(recall >= 0.97 && n_wanted > 1_500, "{recall} of {n_wanted}");
}
