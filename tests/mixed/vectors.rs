//! Approximate vector searches, in the seeds whose documents have vectors.
//!
//! A vector follows from its document's id, so the model needs to know nothing of it. `tests/sim/vectors.rs` changes vectors.

use serde_json::json;

use super::call::{Request, vector_of};
use super::model::Documents;
use super::observe::parse_row;
use super::server::{OPERATOR, Server};
use super::{Simulation, Verdict};

impl Simulation {
    /// Searches a namespace that has `documents`, as the operator or with the filtered key. A near row may be missed, but the rows
    /// must be as many as possible, distinct, current and in order.
    pub(super) async fn search(
        &self,
        server: &Server,
        name: &str,
        documents: &Documents,
    ) -> Verdict {
        let (target, limit, is_viewer) = self.world.choose(|random| {
            let limit = random.pick(&[1_usize, 1, 1, 3]);
            (vector_of(random.below(5)), limit, random.below(4) == 0)
        });
        let mut matches = documents.clone();
        let secret = if is_viewer {
            matches.retain(|_, fields| fields.remove("b").is_some_and(|value| value >= 2));
            self.viewer.as_str()
        } else {
            OPERATOR
        };
        let query = json!({"rank_by": ["vector", "ANN", target], "limit": limit,
            "include_attributes": true});
        let response = server.send(secret, Request::query(name, &query)).await;
        let body = response.ok(&format!("search `{name}`"))?;
        let rows = body["rows"].as_array().ok_or("no rows")?;
        let violation = format!("search of `{name}` by {query} among {matches:?}: {body}");
        if rows.len() != limit.min(matches.len()) {
            return Err(violation);
        }
        let mut last_distance = 0.0;
        for row in rows {
            let (id, fields) = parse_row(row);
            let components = vector_of(id).into_iter().zip(target);
            let distance: f64 = components.map(|(a, b)| (a - b) * (a - b)).sum();
            let reported = row["$dist"].as_f64().ok_or("no distance")?;
            if matches.remove(&id) != Some(fields)
                || (reported - distance).abs() > 0.01
                || distance < last_distance
            {
                return Err(violation);
            }
            last_distance = distance;
        }
        // A viewer's plan hides the indexes, and an index is probed only for a small share of its rows.
        if !is_viewer && documents.len() > limit {
            let path = format!("/v2/namespaces/{name}/explain_query");
            let plan = server.expect(Request::new("POST", path, &query)).await?;
            let plan = plan["plan_text"].as_str().ok_or("no plan")?;
            if plan.contains("unreadable") {
                return Err(format!("`{name}` has lost a file: {plan}"));
            }
            if plan.contains("leaves are probed") {
                self.world.count("vector index searched");
            }
        }
        Ok(())
    }
}
