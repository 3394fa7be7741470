//! Computed attributes beside every kind of ranking.

use serde_json::json;

use crate::rig::Rig;

#[tokio::test]
async fn computed_value_is_the_same_with_and_without_included_attributes_under_every_ranking() {
    let mut rig = Rig::new();
    let rows = Vec::from_iter((0..8).map(
        |id| json!({"id": id, "vector": [id, 1], "n": id, "text": (["sea", "sea sky"][id % 2])}),
    ));
    let schema = json!({"text": {"type": "string", "full_text_search": true}});
    rig.write(
        json!({"upsert_rows": rows, "schema": schema, "distance_metric": "euclidean_squared"}),
    )
    .await;
    let rankings = [
        json!(["vector", "ANN", [2.2, 1]]),
        json!(["vector", "kNN", [2.2, 1]]),
        json!(["text", "BM25", "sea"]),
        json!(["n", "desc"]),
        json!(["id", "asc"]),
    ];
    rig.in_every_place(async |rig| {
        for (rank_by, offset) in rankings.iter().flat_map(|rank_by| [(rank_by, 0), (rank_by, 1)]) {
            for value in [json!(["text", "BM25", "sky"]), json!(["Max", [0.25, ["id", "Eq", 2]]]), json!(["Max", [0.25, ["n", "Eq", 2]]])] {
                let mut query = json!({"rank_by": rank_by, "filters": ["n", "Gte", 0], "limit": 3, "offset": offset, "compute_attributes": {"value": value}});
                let alone = rig.query(query.clone()).await;
                query["include_attributes"] = json!(["n"]);
                let included = rig.query(query.clone()).await;
                for row in 0..3 {
                    assert!(alone["rows"][row]["value"].is_number(), "{query}");
                    assert_eq!(alone["rows"][row]["value"], included["rows"][row]["value"], "{query}");
                }
            }
        }
    }).await;
}
