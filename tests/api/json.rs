//! Attributes of type `json`, and the points in them.

use serde_json::{Value, json};

use super::rig::{QUERY, Rig, WRITE, assert_includes};

fn values() -> Vec<Value> {
    vec![
        json!({"n": 1, "tags": ["a", "b"], "text": "The red fox", "at": "2024-05-01T10:00:00+02:00"}),
        json!({"n": 1.0, "tags": "a", "none": null, "empty": {}, "id": 9, "a.b": 1}),
        json!({"n": "1", "tags": [], "items": [{"k": 1, "v": [2, 2.5]}, {"k": 3}], "large": 9_007_199_254_740_993_u64}),
        json!({"n": [7, 2.5, null, true], "at": "2024-05-01T09:00:00Z"}),
        json!("only a text"),
        json!([1, 2, 3]),
    ]
}

async fn rig_with(values: Vec<Value>) -> Rig {
    let rig = Rig::new();
    let rows = (1..)
        .zip(values)
        .map(|(id, value)| json!({"id": id, "meta": value}));
    rig.write(json!({"schema": {"meta": "json"}, "upsert_rows": Value::from_iter(rows.chain([json!({"id": 99})]))})).await;
    rig
}

async fn stored_values(rig: &Rig, name: &str) -> Vec<Value> {
    let rows = rig.documents(name).await;
    rows.as_array()
        .expect("rows")
        .iter()
        .filter_map(|row| row.get("meta").cloned())
        .collect()
}

#[tokio::test]
async fn any_value_returns_as_sent_and_is_filtered_and_sorted_by_path() {
    let mut rig = rig_with(values()).await;
    rig.in_every_place(async |rig| {
        assert_eq!(stored_values(rig, "t").await, values());
        assert_eq!(
            rig.documents("t").await[0],
            json!({"id": 1, "meta": values()[0]})
        );
        for (filters, ids) in [
            (json!(["meta.n", "Eq", 1]), vec![1, 2]),
            (json!(["meta.n", "Eq", "1"]), vec![3]),
            (json!(["meta.text", "Glob", "The*fox"]), vec![1]),
            (json!(["meta.text", "Glob", "The*hen"]), vec![]),
            (
                json!(["meta.tags", "NotIGlob", "B"]),
                vec![2, 3, 4, 5, 6, 99],
            ),
            (json!(["meta.n", "Regex", "[0-9]"]), vec![3]),
            (json!(["meta.n", "In", [true]]), vec![4]),
            (json!(["meta.n", "Gt", 2]), vec![4]),
            (json!(["meta.n", "Eq", null]), vec![5, 6, 99]),
            (json!(["meta.tags", "Contains", "a"]), vec![1, 2]),
            (json!(["meta.tags[1]", "Eq", "b"]), vec![1]),
            (json!(["meta.items[].v", "Eq", 2.5]), vec![3]),
            (json!(["meta.\"a.b\"", "Eq", 1]), vec![2]),
            (
                json!(["meta.large", "Eq", 9_007_199_254_740_993_u64]),
                vec![3],
            ),
            (
                json!(["meta.large", "Eq", 9_007_199_254_740_992_u64]),
                vec![],
            ),
            (
                json!(["meta.text", "ContainsAllTokens", "FOX red"]),
                vec![1],
            ),
            (json!(["meta", "Eq", "only a text"]), vec![5]),
            (json!("meta.n != 1"), vec![3, 4]),
        ] {
            assert_eq!(
                rig.ids(json!({"filters": filters, "limit": 9})).await,
                ids,
                "{filters}"
            );
        }
        assert_eq!(
            rig.ids(json!({"rank_by": ["meta.at", "desc"], "limit": 2}))
                .await,
            [4, 1]
        );
    })
    .await;
    let schema = rig.get("schema").await;
    assert_includes(&schema["meta"], json!({"type": "json", "filterable": true}));
    assert_eq!(schema.as_object().expect("an object").len(), 2);
}

#[tokio::test]
async fn patches_branches_and_restores_keep_the_index_true_to_the_values() {
    let mut rig = rig_with(vec![json!({"n": 1}), json!({"n": 2}), json!({"n": 3})]).await;
    rig.post("flush").await;
    rig.ok("POST", "snapshots", json!({"name": "first"})).await;
    rig.write_to("b", json!({"branch_from_namespace": "t"}))
        .await;
    rig.write_to("b", json!({"patch_rows": [{"id": 3, "meta": {"n": 2}}]}))
        .await;
    rig.write(json!({"patch_rows": [{"id": 1, "meta": {"m": 2}}]}))
        .await;
    rig.write(
        json!({"patch_by_filter": {"filters": ["meta.n", "Eq", 2], "patch": {"meta": null}}}),
    )
    .await;
    rig.ok("POST", "merge", json!({"from": "b"})).await;
    let has_n = json!({"filters": ["meta.n", "In", [1, 2]], "limit": 9});
    rig.in_every_place(async |rig| {
        assert_eq!(
            stored_values(rig, "t").await,
            [json!({"m": 2}), json!({"n": 2})]
        );
        assert_eq!(rig.ids(has_n.clone()).await, [3]);
    })
    .await;
    rig.write(json!({"schema": {"meta": {"drop": true}}})).await;
    assert_eq!(
        rig.get("schema")
            .await
            .as_object()
            .expect("an object")
            .len(),
        1
    );
    rig.post("snapshots/first/restore").await;
    assert_eq!(rig.ids(has_n).await, [1, 2]);
    rig.collect().await;
}

#[tokio::test]
async fn points_are_filtered_by_region_and_ranked_by_distance() {
    let point = |lat: f64, lon: f64| json!({"lat": lat, "lon": lon});
    let (oslo, bergen, fiji, samoa) = (
        point(59.91, 10.75),
        point(60.39, 5.32),
        point(-17.7, 178.1),
        point(-13.8, -172.1),
    );
    let mut rig = rig_with(vec![
        oslo.clone(),
        bergen,
        json!([fiji, samoa]),
        samoa.clone(),
        json!({"lat": "59.9", "lon": 10.7}),
    ])
    .await;
    rig.in_every_place(async |rig| {
        let ring = [point(50.0, 0.0), point(70.0, 0.0), point(70.0, 20.0), point(50.0, 20.0)];
        let hole = [point(59.0, 10.0), point(61.0, 10.0), point(60.0, 12.0)];
        // Bergen is 305 km from Oslo.
        for (op, region, ids) in [
            ("GeoRadius", json!({"center": oslo, "meters": 300_000}), vec![1]),
            ("GeoRadius", json!({"center": oslo, "meters": 310_000}), vec![1, 2]),
            ("GeoBox", json!({"top_left": point(0.0, 170.0), "bottom_right": point(-20.0, -175.0)}), vec![3]),
            ("GeoPolygon", json!({"points": ring, "holes": [hole]}), vec![2]),
        ] {
            assert_eq!(rig.ids(json!({"filters": ["meta", op, region], "limit": 9})).await, ids, "{op}");
        }
        let nearest = json!({"rank_by": ["Decay", ["Dist", ["Attribute", "meta"], oslo], {"midpoint": 1_000_000}], "limit": 2});
        assert_eq!(rig.ids(nearest).await, [1, 2]);
    })
    .await;
}

#[tokio::test]
async fn invalid_declarations_values_and_filters_are_refused() {
    let rig = rig_with(values()).await;
    let deep = (0..101).fold(json!(1), |inner, _| json!([inner]));
    for (body, cause) in [
        (
            json!({"schema": {"meta": "string"}}),
            "its type cannot change",
        ),
        (json!({"schema": {"meta.n": "int"}}), "meta"),
        (
            json!({"schema": {"meta": {"type": "json", "filterable": false}}}),
            "cannot change",
        ),
        (
            json!({"schema": {"other": {"type": "json", "regex": true}}}),
            "no other option",
        ),
        (
            json!({"upsert_rows": [{"id": 1, "meta.$terms": ["x"]}]}),
            "meta",
        ),
        (json!({"upsert_rows": [{"id": 1, "meta": deep}]}), "100"),
        (
            json!({"schema": {"meta.n": {"drop": true}}}),
            "drop `meta` as a whole",
        ),
        (
            json!({"schema": {"meta[].n": {"drop": true}}}),
            "drop `meta` as a whole",
        ),
    ] {
        rig.refused("POST", WRITE, body, 400, cause).await;
    }
    for (filters, cause) in [
        (json!(["meta.n", "Glob", 1]), "string attribute"),
        (json!(["meta.n", "Regex", "("]), "invalid pattern"),
        (json!(["meta..n", "Eq", 1]), "invalid path"),
    ] {
        rig.refused(
            "POST",
            QUERY,
            json!({"filters": filters, "limit": 9}),
            400,
            cause,
        )
        .await;
    }
    assert_eq!(stored_values(&rig, "t").await, values());
}

#[tokio::test]
async fn search_box_finds_words_anywhere_and_tests_paths() {
    let mut rig = rig_with(values()).await;
    rig.in_every_place(async |rig| {
        for (text, ids) in [
            ("FOX", vec![1]),
            ("red only text", vec![5, 1]),
            ("\"fox red\"", vec![]),
            ("\"red fox\" onl*", vec![1, 5]),
            ("+a -fox", vec![2, 5]),
            ("9007199254740993", vec![3]),
            ("tags", vec![]),
            ("meta.text:Red", vec![1]),
            ("a meta.n:1", vec![1, 2]),
            ("meta.n:1", vec![1, 2, 3]),
            ("meta.n:2", vec![]),
            ("meta.n:yes", vec![4]),
            ("meta.large:9007199254740992", vec![]),
            ("meta.n:>2", vec![4]),
            ("meta.n:[3 TO 6]", vec![]),
            ("meta.at:2024-05", vec![1, 4]),
            ("meta.at:>=2024-05-02", vec![]),
            ("meta.tags:>a", vec![1]),
            ("meta.tags:*", vec![1, 2]),
            ("meta.tags: IN [b c]", vec![1]),
        ] {
            let (status, answer) = rig
                .call("POST", QUERY, json!({"search": text, "limit": 9}))
                .await;
            assert_eq!(
                (status, &answer["search"]["warnings"]),
                (200, &json!([])),
                "{text}: {answer}"
            );
            let rows = answer["rows"].as_array().expect("rows").iter();
            assert_eq!(
                Value::from_iter(rows.map(|row| row["id"].clone())),
                json!(ids),
                "{text}: {answer}"
            );
        }
    })
    .await;
}

/// A value whose order has ties, lists, both kinds of scale and gaps.
fn sorted_value(id: u64) -> Value {
    let number = id * 7_919 % 6_007;
    let time = format!("2024-05-01T10:{:02}:{:02}Z", number / 60 % 60, number % 60);
    let mixed = match id % 7 {
        0 => json!([number, -(number as f64) / 3.0]),
        1 => json!(time),
        2 => json!(["no number", time, null]),
        3 => json!(number as f64 * 1e12),
        4 => json!((1_u64 << 60) + id),
        5 => json!([-0.0, 0]),
        _ => json!({"inner": 1}),
    };
    let level = if id.is_multiple_of(3) {
        json!((id % 4) as f64)
    } else {
        json!(id % 4)
    };
    json!({"unique": number, "level": level, "some": number % 150, "mixed": mixed, "rare": id.is_multiple_of(997).then_some(id)})
}

#[tokio::test]
async fn order_from_the_index_equals_that_from_the_values() {
    let mut rig = Rig::new();
    let row = |id| json!({"id": id, "group": id % 40, "meta": sorted_value(id), "plain": sorted_value(id)});
    let schema = json!({"meta": "json", "plain": {"type": "json", "filterable": false}});
    for start in (0..6_000).step_by(1_500) {
        let rows = Value::from_iter((start..start + 1_500).map(row));
        rig.write(json!({"schema": schema, "upsert_rows": rows}))
            .await;
    }
    rig.write(json!({"deletes": Value::from_iter((0..6_000).step_by(11))}))
        .await;
    let cases = [
        (Value::Null, 1),
        (Value::Null, 30),
        (json!(["group", "Lt", 2]), 7),
    ];
    let (mut expected, mut requests) = (Vec::new(), Vec::new());
    for key in ["unique", "level", "some", "mixed", "rare", "absent"] {
        for (direction, (filters, limit)) in ["asc", "desc"]
            .into_iter()
            .flat_map(|direction| cases.iter().map(move |case| (direction, case)))
        {
            let request = |name: &str| json!({"rank_by": [format!("{name}.{key}"), direction], "filters": filters, "limit": limit});
            let (status, answer) = rig.call("POST", QUERY, request("plain")).await;
            assert_eq!(
                (status, answer["rows"].as_array().map(Vec::len)),
                (200, Some(*limit)),
                "{answer}"
            );
            expected.push(answer["rows"].clone());
            requests.push(request("meta"));
        }
    }
    rig.in_every_place(async |rig| {
        for (request, rows) in requests.iter().zip(&expected) {
            let (_, answer) = rig.call("POST", QUERY, request.clone()).await;
            assert_eq!(&answer["rows"], rows, "{request}");
        }
    })
    .await;
}

#[tokio::test]
async fn logical_bytes_of_json_include_its_index_if_it_is_filterable() {
    let value = Value::from_iter((0..30).map(|number| (format!("key{number}"), json!(number))));
    let text_bytes = value.to_string().len() as u64;
    let logical_bytes = async |is_filterable: bool| {
        let rig = Rig::new();
        let schema = json!({"meta": {"type": "json", "filterable": is_filterable}});
        rig.write(json!({"schema": schema, "upsert_rows": [{"id": 1, "meta": value}]}))
            .await;
        let metadata = rig.get("metadata").await;
        metadata["approx_logical_bytes"].as_u64().expect("a size")
    };
    assert_eq!(
        logical_bytes(false).await,
        size_of::<u64>() as u64 + text_bytes
    );
    let bytes = logical_bytes(true).await;
    assert!(
        (2 * text_bytes..10 * text_bytes).contains(&bytes),
        "{bytes} for {text_bytes}"
    );
}
