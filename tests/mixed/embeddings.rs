//! Models and their backfills, in the seeds whose documents have texts.
//!
//! A vector follows from its text and its model, so the reference model knows only which embeddings exist.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use async_trait::async_trait;
use axum::body::Bytes;
use elacsym_engine::config::ModelSettings;
use elacsym_engine::models::ModelEndpoint;
use elacsym_engine::runtime::clock::sleep_ms;
use harness::world::World;
use serde_json::{Value, json};

use super::call::{Request, TEXT};
use super::server::Server;
use super::{Simulation, Verdict};

/// The vector attributes that models may fill, each with its model.
pub(super) const TARGETS: [(&str, &str); 3] = [("v1", "m1"), ("v2", "m2"), ("v3", "m1")];
/// The time in which a backfill of a few documents must end after an outage, and between looks at it, milliseconds.
const BACKFILL_MS: u64 = 400_000;
const POLL_MS: u64 = 20_000;

/// The embeddings of a namespace by vector attribute, and whether each is the primary one.
pub(super) type Embeddings = BTreeMap<&'static str, bool>;

/// A provider that is often slow, fails in storms, and never gives quite the same numbers twice.
#[derive(Debug)]
pub(super) struct Provider {
    pub(super) world: Arc<World>,
    /// Whether it fails throughout this round, which leaves backfills unfinished for the next.
    pub(super) is_down: AtomicBool,
}

pub(super) fn models() -> Vec<ModelSettings> {
    let model = |name: &str| ModelSettings {
        name: name.to_owned(),
        dims: 2,
        retry_max_tries: 2,
        ..ModelSettings::default()
    };
    vec![model("m1"), model("m2")]
}

/// A direction that no other text or model has.
fn vector_of(model: &str, text: &str) -> [f64; 2] {
    let number = |name: &str| name[1..].parse::<f64>().expect("a letter and a number");
    let angle = (number(text) + number(model) / 2.0) * std::f64::consts::FRAC_PI_2;
    [angle.cos(), angle.sin()]
}

#[async_trait]
impl ModelEndpoint for Provider {
    async fn post(&self, body: Bytes) -> (u16, Vec<u8>) {
        let world = &self.world;
        let longest_ms = world.choose(|random| random.pick(&[1, 100, 4_000]));
        sleep_ms(world.choose(|random| random.below(longest_ms))).await;
        let is_struck = world.is_stormy() && world.choose(|random| random.strikes(150));
        if is_struck || self.is_down.load(Ordering::Relaxed) {
            world.count("model failed");
            return (500, Vec::new());
        }
        let request: Value = serde_json::from_slice(&body).expect("JSON");
        let model = request["model"].as_str().expect("a model");
        let texts = request["input"].as_array().expect("texts").iter();
        let results = texts.enumerate().map(|(index, text)| {
            let noise = world.choose(|random| random.below(100)) as f64 * 1e-6;
            let text = text.as_str().filter(|text| text.len() == 2);
            // The probe of a backfill is no document's text.
            let vector = vector_of(model, text.unwrap_or("t0")).map(|number| number + noise);
            json!({"index": index, "embedding": vector})
        });
        let response = json!({"data": Value::from_iter(results)});
        (200, response.to_string().into_bytes())
    }
}

impl Server {
    async fn embeddings(&self, name: &str) -> Verdict<Vec<Value>> {
        let request = Request::get(format!("/v1/namespaces/{name}/embeddings"));
        let list = self.expect(request).await?["embeddings"].take();
        serde_json::from_value(list).map_err(|error| error.to_string())
    }

    /// Requires that the running backfills of a namespace end.
    pub(super) async fn await_backfills(&self, name: &str) -> Verdict {
        for _ in 0..BACKFILL_MS / POLL_MS {
            let embeddings = self.embeddings(name).await?;
            if embeddings.iter().all(|one| one["backfill"] != "running") {
                return Ok(());
            }
            sleep_ms(POLL_MS).await;
        }
        Err(format!("a backfill of `{name}` does not end"))
    }
}

impl Simulation {
    /// Requires that every vector is that of its text and model, and that only an unfinished backfill leaves a text without one.
    ///
    /// Returns the embeddings, and whether all their backfills are complete.
    pub(super) async fn check_vectors(
        &self,
        server: &Server,
        name: &str,
    ) -> Verdict<(Embeddings, bool)> {
        let statuses = server.embeddings(name).await?;
        let mut embeddings = Embeddings::new();
        if statuses.is_empty() {
            return Ok((embeddings, true));
        }
        let all = json!({"rank_by": ["id", "asc"], "limit": 100, "include_attributes": true});
        let response = server.expect(Request::query(name, &all)).await?;
        for status in &statuses {
            let mut targets = TARGETS.into_iter();
            let (target, model) = targets
                .find(|(target, model)| status["attribute"] == *target && status["model"] == *model)
                .filter(|_| status["backfill"] != "failed")
                .ok_or_else(|| format!("`{name}` has the embedding {status}"))?;
            embeddings.insert(target, status["primary"] == true);
            for row in response["rows"].as_array().ok_or("no rows")? {
                let vector: Option<[f64; 2]> =
                    serde_json::from_value(row[target].clone()).map_err(|_| "no vector")?;
                let is_right = match (row[TEXT].as_str(), vector) {
                    (Some(text), Some(vector)) => {
                        self.world.count("vector of a text checked");
                        let mut pairs = vector.into_iter().zip(vector_of(model, text));
                        pairs.all(|(found, expected)| (found - expected).abs() < 1e-3)
                    }
                    (Some(_), None) => {
                        self.world.count("text awaits its vector");
                        status["backfill"] != "complete"
                    }
                    (None, vector) => vector.is_none(),
                };
                if !is_right {
                    return Err(format!(
                        "`{name}`: expected the vector of the text in `{target}`, found {row} under {status}"
                    ));
                }
            }
        }
        let is_complete = statuses.iter().all(|one| one["backfill"] == "complete");
        Ok((embeddings, is_complete))
    }
}
