//! A JSON attribute and a sparse vector, in the seeds that have them. The model knows each as a number.
//!
//! Only the data plane writes them, since it can declare their types in the same request.

use serde_json::{Value, json};

use super::call::{Action, Edit, Fields, Request, Route};
use super::model::Documents;
use super::server::{OPERATOR, Server};
use super::{Simulation, Verdict};

const JSON: &str = "j";
const SPARSE: &str = "s";

/// Gives the edits of a write values that follow from their others.
pub(super) fn add_to(action: &mut Action) {
    let Action::Write {
        route: Route::Rows,
        edits,
        ..
    } = action
    else {
        return;
    };
    for (name, source) in [(JSON, "b"), (SPARSE, "a")] {
        for (_, edit) in edits.iter_mut() {
            match edit {
                Edit::Upsert(fields) => {
                    fields.extend(fields.get(source).map(|value| (name, 3 - value)))
                }
                Edit::Patch(patch) => patch.extend(patch.get(source).map(|value| (name, *value))),
                _ => {}
            }
        }
    }
}

/// The declarations that some edits need.
pub(super) fn schema(edits: &[(u64, Edit)]) -> Option<Value> {
    let has_object = |(_, edit): &(u64, Edit)| match edit {
        Edit::Upsert(fields) => fields.contains_key(JSON),
        Edit::Patch(patch) => patch.contains_key(JSON) || patch.contains_key(SPARSE),
        _ => false,
    };
    let sparse =
        json!({"type": "{}f32", "sparse_knn": {"distance_metric": "dot_product", "idf": true}});
    edits
        .iter()
        .any(has_object)
        .then(|| json!({JSON: "json", SPARSE: sparse}))
}

/// The value that stands for a number; `None` for another attribute.
pub(super) fn encode(name: &str, number: i64) -> Option<Value> {
    let mixed = [json!(null), json!(1.0), json!("2"), json!([{"k": 3}])];
    match name {
        JSON => Some(
            json!({"n": number, "mixed": mixed[number as usize], "place": {"lat": number, "lon": 0}}),
        ),
        SPARSE => Some(json!({"all": number as f64 - 1.5, format!("only{number}"): 1.0})),
        _ => None,
    }
}

pub(super) fn decode(row: &Value, fields: &mut Fields) {
    for name in [JSON, SPARSE]
        .into_iter()
        .filter(|name| !row[name].is_null())
    {
        let number = (0..4).find(|number| encode(name, *number).as_ref() == Some(&row[name]));
        fields.insert(
            name,
            number.unwrap_or_else(|| panic!("`{name}` was never written so: {row}")),
        );
    }
}

impl Simulation {
    /// Checks the indexes of both attributes against the documents.
    pub(super) async fn search_objects(
        &self,
        server: &Server,
        name: &str,
        documents: &Documents,
    ) -> Verdict {
        let values = |attribute: &str| {
            Vec::from_iter(
                documents
                    .iter()
                    .filter_map(|(id, fields)| Some((*id, *fields.get(attribute)?))),
            )
        };
        let ask = async |query: Value| {
            let mut body = server
                .send(OPERATOR, Request::query(name, &query))
                .await
                .ok(&format!("search `{name}` by {query}"))?;
            Ok::<_, String>(body["rows"].take().as_array().cloned().unwrap_or_default())
        };
        if let [(_, wanted), ..] = values(JSON)[..] {
            let place = json!({"center": {"lat": wanted, "lon": 0}, "meters": 9});
            let filter = json!([
                "And",
                [["j.n", "Gte", wanted], ["j.place", "GeoRadius", place]]
            ]);
            let rows =
                ask(json!({"rank_by": ["id", "asc"], "filters": filter, "limit": 100})).await?;
            let expected = values(JSON)
                .into_iter()
                .filter(|(_, value)| *value == wanted)
                .map(|(id, _)| json!({"id": id}));
            if !expected.eq(rows.clone()) {
                return Err(format!(
                    "{filter} in `{name}` among {documents:?}: {rows:?}"
                ));
            }
            self.world.count("JSON filtered");
            let has_number = json!(["j.n", "Gte", 0]);
            for (direction, sign) in [("asc", 1), ("desc", -1)] {
                let rows =
                    ask(json!({"rank_by": ["j.n", direction], "filters": has_number, "limit": 2}))
                        .await?;
                let mut expected = values(JSON);
                expected.sort_by_key(|(_, value)| sign * *value);
                let expected = expected.iter().take(2).map(|(id, _)| Some(*id));
                if !expected.eq(rows.iter().map(|row| row["id"].as_u64())) {
                    return Err(format!(
                        "`j.n` {direction} in `{name}` among {documents:?}: {rows:?}"
                    ));
                }
            }
        }
        let weights = values(SPARSE);
        if !weights.is_empty() {
            let rows =
                ask(json!({"rank_by": [SPARSE, "SparseKNN", {"all": 1}], "limit": 100})).await?;
            let mut found = Vec::from_iter(rows.iter().map(|row| {
                (
                    row["id"].as_u64(),
                    row["$dist"].as_f64().map(|score| score > 0.0),
                )
            }));
            found.sort();
            if !weights
                .iter()
                .map(|(id, value)| (Some(*id), Some(*value > 1)))
                .eq(found)
            {
                return Err(format!(
                    "sparse search of `{name}` among {documents:?}: {rows:?}"
                ));
            }
            self.world.count("sparse vectors searched");
        }
        Ok(())
    }
}
