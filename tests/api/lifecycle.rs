//! Random histories of operations, expiry, flushes, merges and restarts on two servers, checked against a map.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::rig::{Rig, assert_includes};
use super::text::Rng;

const IDS: u64 = 12;

#[derive(Debug, Clone, Copy)]
struct Document {
    n: u64,
    expires_at: Option<u64>,
    is_soft_deleted: bool,
}

#[derive(Debug, Default)]
struct Model {
    documents: BTreeMap<u64, Document>,
    now: u64,
}

impl Model {
    fn has_expired(&self, document: &Document) -> bool {
        document.expires_at.is_some_and(|time| time <= self.now)
    }

    /// Applies a random operation; returns it and whether it succeeds.
    fn operate(&mut self, rng: &mut Rng) -> (Value, bool) {
        let (id, n) = (rng.below(IDS), rng.below(5));
        let ttl = (rng.below(3) == 0).then(|| 1 + rng.below(4));
        let expires_at = ttl.map(|ttl| self.now + ttl);
        let current = self
            .documents
            .get(&id)
            .copied()
            .filter(|document| !self.has_expired(document));
        let metadata = json!({"n": n, "text": format!("w{n}")});
        let (operation, after) = match rng.below(8) {
            0..3 => (
                json!({"op": "upsert", "id": id, "vector": [id, 0], "metadata": metadata, "ttl_seconds": ttl}),
                Some(Some(Document {
                    n,
                    expires_at,
                    is_soft_deleted: false,
                })),
            ),
            3 => (
                json!({"op": "update_metadata", "id": id, "metadata": metadata, "ttl_seconds": ttl}),
                current.filter(|old| !old.is_soft_deleted).map(|old| {
                    Some(Document {
                        n,
                        expires_at: expires_at.or(old.expires_at),
                        ..old
                    })
                }),
            ),
            4 => (json!({"op": "delete", "id": id}), current.map(|_| None)),
            kind => (
                json!({"op": if kind == 5 { "restore" } else { "soft_delete" }, "id": id}),
                current.map(|old| {
                    Some(Document {
                        is_soft_deleted: kind != 5,
                        ..old
                    })
                }),
            ),
        };
        match after {
            Some(Some(document)) => drop(self.documents.insert(id, document)),
            Some(None) => drop(self.documents.remove(&id)),
            None => {}
        }
        (operation, after.is_some())
    }

    fn purge(&mut self, is_purged: impl Fn(&Self, &Document) -> bool) -> usize {
        let ids: Vec<u64> = self
            .documents
            .iter()
            .filter(|(_, document)| is_purged(self, document))
            .map(|(id, _)| *id)
            .collect();
        self.documents.retain(|id, _| !ids.contains(id));
        ids.len()
    }

    async fn check(&self, rig: &Rig, what: &str) {
        let alive = || {
            self.documents
                .iter()
                .filter(|(_, document)| !self.has_expired(document))
        };
        let visible = || alive().filter(|(_, document)| !document.is_soft_deleted);
        let rows: Vec<Value> = visible()
            .map(|(id, document)| json!({"id": id, "n": document.n}))
            .collect();
        let found = rig
            .query(json!({"rank_by": ["id", "asc"], "limit": 99, "include_attributes": ["n"]}))
            .await;
        assert_eq!(found["rows"], json!(rows), "{what}");
        let nearest = rig
            .ids(json!({"rank_by": ["vector", "ANN", [-1, 0]], "limit": 3}))
            .await;
        assert_eq!(
            nearest,
            Vec::from_iter(visible().map(|(id, _)| *id).take(3)),
            "{what}"
        );
        let twos = Vec::from_iter(
            visible()
                .filter(|(_, document)| document.n == 2)
                .map(|(id, _)| *id),
        );
        assert_eq!(
            rig.ids(json!({"search": "w2", "limit": 99})).await,
            twos,
            "{what}"
        );
        assert_eq!(
            rig.ids(json!({"filters": ["n", "Eq", 2], "limit": 99}))
                .await,
            twos,
            "{what}"
        );
        let (n_alive, n_visible) = (alive().count(), rows.len());
        let counts = json!({"rows": n_visible, "soft_deleted_rows": n_alive - n_visible, "expired_rows": self.documents.len() - n_alive});
        assert_includes(&rig.get("stats").await, counts);
    }
}

#[tokio::test]
async fn random_histories_of_hidden_documents_agree_with_a_model() {
    for seed in 0..20 {
        let (mut rng, mut model) = (Rng(seed), Model::default());
        let mut first = Rig::with(|options| options.compaction.policy.max_segments = 2);
        let schema = json!({"id": "uint", "n": "int", "vector": {"type": "[2]f32", "ann": true}, "text": {"type": "string", "full_text_search": true}});
        first.write(json!({"schema": schema, "distance_metric": "euclidean_squared", "create_namespace": true})).await;
        let mut rigs = [first.another(), first];
        for step in 0..80 {
            let (rig, what) = (
                &mut rigs[rng.below(2) as usize],
                format!("seed {seed}, step {step}"),
            );
            match rng.below(20) {
                0..3 => drop(rig.post("flush").await),
                3 => rig.restart().await,
                4 => assert_eq!(
                    rig.post("expire").await["expired_count"],
                    model.purge(Model::has_expired),
                    "{what}"
                ),
                5 => {
                    let n_purged = model.purge(|_, document| document.is_soft_deleted);
                    let reply = rig.post("compact?purge_soft_deleted=true").await;
                    assert_eq!(reply["purged_count"], n_purged, "{what}: {reply}");
                }
                6..10 => {
                    rig.clock.advance_ms(1_000);
                    model.now += 1;
                }
                _ => {
                    let (operations, outcomes): (Vec<Value>, Vec<bool>) =
                        (0..=rng.below(6)).map(|_| model.operate(&mut rng)).unzip();
                    let reply = rig
                        .ok("POST", "batch", json!({"operations": operations}))
                        .await;
                    let failed = outcomes
                        .iter()
                        .enumerate()
                        .filter(|(_, succeeds)| !**succeeds);
                    assert_includes(
                        &reply,
                        json!({"errors": Vec::from_iter(failed.map(|(index, _)| json!({"index": index})))}),
                    );
                }
            }
            model.check(&rigs[rng.below(2) as usize], &what).await;
        }
    }
}
