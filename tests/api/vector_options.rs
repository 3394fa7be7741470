//! A metric for each vector, and sparse vectors with 32-bit weights and inverse document frequency.

use serde_json::{Value, json};

use super::rig::{Rig, WRITE, assert_includes};

#[tokio::test]
async fn each_vector_is_searched_by_its_own_metric_also_through_an_index() {
    let mut rig = Rig::new();
    let metrics = [
        "cosine_distance",
        "dot_product",
        "euclidean_squared",
        "manhattan",
    ];
    let declare = |metric| {
        (
            metric,
            json!({"type": "[2]f32", "ann": {"distance_metric": metric}}),
        )
    };
    let row = |id: u64, vector: [f64; 2]| {
        Value::from_iter(
            metrics
                .map(|name| (name, json!(vector)))
                .into_iter()
                .chain([("id", id.into())]),
        )
    };
    let far_rows = (5..3_000).map(|id| row(id, [-1.0 - (id % 50) as f64, -1.0 - (id / 50) as f64]));
    let rows = [
        row(1, [0.1, 0.1]),
        row(2, [9.0, 5.0]),
        row(3, [1.3, 0.7]),
        row(4, [1.0, 1.5]),
    ]
    .into_iter()
    .chain(far_rows);
    rig.write(json!({"schema": Value::from_iter(metrics.map(declare)), "upsert_rows": Value::from_iter(rows)})).await;
    rig.in_every_place(async |rig| {
        for (name, (id, distance)) in
            metrics
                .into_iter()
                .zip([(1, 0.0), (2, -14.0), (3, 0.18), (4, 0.5)])
        {
            let found = rig
                .query(json!({"rank_by": [name, "ANN", [1, 1]], "limit": 1}))
                .await;
            assert_includes(&found["rows"], json!([{"id": id, "$dist": distance}]));
        }
    })
    .await;
    rig.refused(
        "POST",
        WRITE,
        json!({"schema": {"manhattan": declare("dot_product").1}}),
        400,
        "the distance metric differs",
    )
    .await;
    rig.collect().await;
}

#[tokio::test]
async fn sparse_weights_keep_32_bits_and_idf_counts_the_live_documents_whatever_the_filter() {
    let mut rig = Rig::new();
    let options = |idf| json!({"type": "{}f32", "sparse_knn": {"distance_metric": "dot_product", "idf": idf}});
    let rows = (1..=40).map(|id| json!({"id": id, "plain": {"a": 100_001.5 - 10_000.0 * f64::from(id)}, "words": {(if id == 1 { "rare" } else { "common" }): 1}}));
    rig.write(json!({"schema": {"plain": options(false), "words": options(true)}, "upsert_rows": Value::from_iter(rows)})).await;
    rig.post("flush").await;
    rig.write(json!({"deletes": [39, 40], "patch_rows": [{"id": 2, "words": {"rare": 2}}]}))
        .await;
    let idf = |n_matches: f64| ((38.0 - n_matches + 0.5) / (n_matches + 0.5)).ln_1p();
    rig.in_every_place(async |rig| {
        let search = |name: &str, weights: Value, filter: &str| json!({"rank_by": [name, "SparseKNN", weights], "filters": filter, "limit": 9});
        let found = rig.query(search("plain", json!({"a": 1}), "id IN (1, 20)")).await;
        assert_includes(&found["rows"], json!([{"id": 1, "$dist": 90_001.5}, {"id": 20, "$dist": -99_998.5}]));
        let found = rig.query(search("plain", json!({"a": 1}), "id = 20")).await;
        assert_includes(&found["rows"], json!([{"id": 20, "$dist": -99_998.5}]));
        let found = rig.query(search("words", json!({"rare": 1, "common": 1}), "id IN (2, 3)")).await;
        assert_includes(&found["rows"], json!([{"id": 2, "$dist": 2.0 * idf(2.0)}, {"id": 3, "$dist": idf(36.0)}]));
    })
    .await;
}

#[tokio::test]
async fn first_write_may_give_the_namespace_one_metric_and_a_vector_another() {
    // Declarations are applied in the order of their names.
    for name in ["a", "z"] {
        let own_metric = json!({"type": "[2]f32", "ann": {"distance_metric": "dot_product"}});
        let row = json!({"id": 1, "vector": [3, 0], name: [3, 0]});
        let write = json!({"upsert_rows": [row], "schema": {name: own_metric}, "distance_metric": "cosine_distance"});
        let mut declaring_both = write.clone();
        declaring_both["schema"]["vector"] = json!({"type": "[2]f32", "ann": true});
        let mut schema_alone = declaring_both.clone();
        schema_alone["upsert_rows"] = Value::Null;
        let without_vectors = json!({"upsert_rows": [{"id": 1}]});
        for writes in [
            &[&write, &write][..],
            &[&declaring_both],
            &[&without_vectors, &schema_alone, &write],
        ] {
            let rig = Rig::new();
            for &write in writes {
                rig.write(write.clone()).await;
            }
            for (attribute, distance) in [("vector", 0.0), (name, -3.0)] {
                let query = json!({"rank_by": [attribute, "ANN", [1, 0]], "limit": 1});
                assert_includes(
                    &rig.query(query).await["rows"],
                    json!([{"$dist": distance}]),
                );
            }
        }
        let mut only_vector = write;
        only_vector["upsert_rows"] = json!([{"id": 1, name: [3, 0]}]);
        Rig::new()
            .refused(
                "POST",
                WRITE,
                only_vector,
                400,
                "the distance metric differs",
            )
            .await;
    }
}

#[tokio::test]
async fn base64_has_the_stored_type_and_is_never_read_back_as_another() {
    let mut rig = Rig::new();
    let write = |half_type: &str, half: [f64; 4]| {
        let declare = |kind: &str| json!({"type": kind, "ann": true});
        json!({
            "distance_metric": "euclidean_squared",
            "schema": {"full": declare("[1]f32"), "half": declare(half_type), "byte": declare("[4]i8")},
            "upsert_rows": [{"id": 1, "full": [1], "half": half, "byte": [1, -2, 3, 4]}],
        })
    };
    rig.write(write("[4]f16", [1.0, 2.0, 3.0, 4.0])).await;
    let query = json!({"rank_by": ["id", "asc"], "limit": 9, "include_attributes": true, "vector_encoding": "base64"});
    let row = json!({"id": 1, "full": "AACAPw==", "half": "ADwAQABCAEQ=", "byte": "Af4DBA=="});
    rig.in_every_place(async |rig| {
        assert_eq!(rig.query(query.clone()).await["rows"], json!([row]));
    })
    .await;
    for name in ["half", "byte"] {
        let mut written = json!({"id": 1, "full": [1], "half": [1, 2, 3, 4], "byte": [1, 2, 3, 4]});
        written[name] = row[name].clone();
        let body = json!({"upsert_rows": [written]});
        rig.refused("POST", WRITE, body, 400, &format!("`{name}`"))
            .await;
    }
    // Only f32 holds the numbers of both namespaces.
    rig.write_to("other", write("[4]f32", [0.1; 4])).await;
    let mut union = query;
    union["namespaces"] = json!(["other"]);
    let found = rig.query(union).await;
    let rows = found["rows"].as_array().expect("rows");
    let mut halves = Vec::from_iter(rows.iter().filter_map(|row| row["half"].as_str()));
    halves.sort_unstable();
    assert_eq!(
        halves,
        ["AACAPwAAAEAAAEBAAACAQA==", "zczMPc3MzD3NzMw9zczMPQ=="]
    );
    assert_eq!(rows[1]["byte"], row["byte"]);
}
