//! A grouped query over all namespaces of a round, which must agree with their documents.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::call::{Request, vector_of};
use super::model::Documents;
use super::server::{OPERATOR, Server};
use super::{Simulation, Verdict};

impl Simulation {
    /// Asks for the first row of each value of `b`: by distance if there are vectors, and else by id.
    pub(super) async fn rank_together(
        &self,
        server: &Server,
        namespaces: BTreeMap<&str, &Documents>,
    ) -> Verdict {
        let rows = namespaces.iter().flat_map(|(name, documents)| {
            documents
                .iter()
                .map(move |(id, fields)| (*id, *name, fields.get("b")))
        });
        let mut rows: Vec<_> = rows.collect();
        if rows.iter().all(|(_, _, group)| group.is_none()) {
            return Ok(());
        }
        let target = vector_of(2);
        let rank_by = match self.features.has_vectors {
            true => json!(["vector", "kNN", target]),
            false => json!(["id", "asc"]),
        };
        let distance = |id: u64| {
            vector_of(id)
                .into_iter()
                .zip(target)
                .map(|(a, b)| (a - b) * (a - b))
                .sum::<f64>()
        };
        // The sort is stable, so equal ids stay in the order of their namespaces.
        rows.sort_by_key(|(id, _, _)| {
            (self.features.has_vectors.then(|| distance(*id) as u64), *id)
        });
        let mut seen = BTreeSet::new();
        rows.retain(|(_, _, group)| seen.insert(*group));
        let expected = rows.iter().take(5).map(|(id, name, _)| json!([id, name]));
        let names = Vec::from_iter(namespaces.keys());
        let query = json!({"rank_by": rank_by, "filters": ["id", "Gte", 0], "namespaces": names, "include_attributes": ["b"],
            "limit": {"total": 5, "per": {"attributes": ["b"], "limit": 1}}});
        let body = server
            .send(OPERATOR, Request::query(names[0], &query))
            .await
            .ok(&format!("rank by {query}"))?;
        let found = body["rows"]
            .as_array()
            .ok_or("no rows")?
            .iter()
            .map(|row| json!([row["id"], row["$namespace"]]));
        if !found.eq(expected) {
            return Err(format!("{query} among {namespaces:?}: {body}"));
        }
        if names.len() > 1 {
            self.world.count("namespaces ranked together");
        }
        Ok(())
    }
}
