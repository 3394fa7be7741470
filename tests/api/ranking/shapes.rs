//! Random namespaces that store one path as a nested attribute, under a flat name or in JSON, against one with all their rows.

use serde_json::{Value, json};

use super::model::NAMES;
use super::with;
use crate::referee::setting;
use crate::rig::Rig;
use crate::text::Rng;

const PATH: &str = "about.seats";
const ALL: &str = "all";

#[derive(Debug, Clone, Copy, PartialEq)]
enum Shape {
    Nested,
    Flat,
    Json,
    Absent,
}

impl Shape {
    fn write(self, rows: &[(u64, Option<u64>)]) -> Value {
        let row = |(id, seats): &(u64, Option<u64>)| match (self, seats) {
            (Self::Absent, _) | (_, None) => json!({"id": id, "text": "cafe"}),
            (Self::Flat, _) => json!({"id": id, "text": "cafe", PATH: seats}),
            _ => json!({"id": id, "text": "cafe", "about": {"seats": seats}}),
        };
        let mut schema = json!({"text": {"type": "string", "full_text_search": true}});
        if self == Self::Json {
            schema["about"] = json!("json");
        }
        json!({"upsert_rows": Value::from_iter(rows.iter().map(row)), "schema": schema})
    }
}

/// Each query, and whether it is answered if the path is JSON in some namespaces only.
fn queries() -> Vec<(Value, bool)> {
    let by_id = json!({"rank_by": ["id", "asc"], "limit": 20, "include_attributes": [PATH], "flatten": true});
    let one_per_value = json!({"total": 20, "per": {"attributes": [PATH], "limit": 1}});
    let by_words =
        json!({"rank_by": ["text", "BM25", "cafe"], "limit": 20, "include_attributes": [PATH]});
    vec![
        (json!({"filters": [PATH, "Gt", 2], "limit": 20}), true),
        (json!({"filters": [PATH, "Eq", null], "limit": 20}), true),
        (
            json!({"aggregate_by": {"n": ["Count"]}, "filters": [PATH, "Lt", 4]}),
            true,
        ),
        (
            json!({"rank_by": ["Saturate", ["Attribute", PATH], {"midpoint": 2}], "filters": [PATH, "Gt", 0], "limit": 20}),
            true,
        ),
        (json!({"rank_by": [PATH, "desc"], "limit": 20}), false),
        (
            json!({"aggregate_by": {"sum": ["Sum", PATH], "max": ["Max", PATH]}}),
            false,
        ),
        (
            json!({"aggregate_by": {"n": ["Count"]}, "group_by": [PATH], "limit": 20}),
            false,
        ),
        (
            json!({"search": "cafe", "facets": [PATH], "limit": 20}),
            false,
        ),
        (json!({"search": "cafe about.seats:>2", "limit": 20}), false),
        (with(&by_id, json!({"limit": one_per_value})), false),
        (
            json!({"queries": [by_words, by_words], "rerank_by": ["RRF"], "limit": one_per_value}),
            false,
        ),
        (by_id, false),
    ]
}

/// The response without its costs, and without the namespaces of its rows.
fn comparable(mut json: Value) -> Value {
    match &mut json {
        Value::Object(fields) => {
            fields.retain(|name, _| {
                !["performance", "billing", "$namespace"].contains(&name.as_str())
            });
            for value in fields.values_mut() {
                *value = comparable(value.take());
            }
        }
        Value::Array(items) => {
            for item in items {
                *item = comparable(item.take());
            }
        }
        _ => {}
    }
    json
}

#[tokio::test]
async fn path_of_any_shapes_answers_as_in_one_namespace_or_is_refused() {
    let mut rng = Rng(setting("ELACSYM_TEST_SEED").unwrap_or(1));
    let with_values = [Shape::Nested, Shape::Flat, Shape::Json];
    for (first, second) in with_values
        .into_iter()
        .flat_map(|first| with_values.map(|second| (first, second)))
    {
        let third = [first, second, Shape::Absent, Shape::Absent][rng.below(4) as usize];
        let shapes = [first, second, third];
        let rig = Rig::new();
        let mut all_rows = Vec::new();
        for (number, (name, shape)) in (0..).zip(NAMES.into_iter().zip(shapes)) {
            let rows = Vec::from_iter((0..5).map(|position| {
                let has_value = shape != Shape::Absent && (position == 0 || rng.below(4) > 0);
                (position * 3 + number, has_value.then(|| 1 + rng.below(6)))
            }));
            rig.write_to(name, shape.write(&rows)).await;
            all_rows.extend(rows);
        }
        let is_mixed = (first == Shape::Json) != (second == Shape::Json);
        let common_shape = if first == second {
            first
        } else {
            Shape::Nested
        };
        rig.write_to(ALL, common_shape.write(&all_rows)).await;
        for (query, takes_mixed) in queries() {
            let (expected_status, expected) = rig
                .call("POST", "/v2/namespaces/all/query", query.clone())
                .await;
            assert!(
                expected_status == 200 || common_shape == Shape::Json,
                "{query}: {expected}"
            );
            for own in NAMES {
                let path = format!("/v2/namespaces/{own}/query");
                let (status, found) = rig
                    .call("POST", &path, with(&query, json!({"namespaces": NAMES})))
                    .await;
                let context = format!("{shapes:?} in `{own}`: {query}: {found}");
                if expected_status != 200 || (is_mixed && !takes_mixed) {
                    assert_eq!(status, 400, "{context}");
                } else {
                    assert_eq!(comparable(found), comparable(expected.clone()), "{context}");
                }
            }
        }
    }
}
