//! Attributes that are JSON objects.

use serde_json::{Value, json};

use super::rig::{QUERY, Rig, WRITE, assert_includes};
use super::{request, send};

fn people() -> Value {
    json!([
        {"id": 1, "address": {"city": "Oslo", "geo": {"lat": 59.9}}, "address-2": "x", "pets": [{"kind": "cat", "age": 3}, {"kind": "dog"}]},
        {"id": 2, "address": {"city": "Lima", "lines": ["a", "b"]}, "pets": [{"kind": "cat", "age": 12}]},
        {"id": 3, "v1.2": "a dot in a flat name"},
    ])
}

#[tokio::test]
async fn objects_are_returned_as_written_and_filtered_sorted_and_grouped_by_path() {
    let mut rig = Rig::new();
    rig.write(json!({"upsert_rows": people()})).await;
    rig.in_every_place(async |rig| {
        assert_eq!(
            rig.query(json!({"rank_by": ["id", "asc"], "limit": 9, "include_attributes": true}))
                .await["rows"],
            people()
        );
        for (filters, ids) in [
            (json!(["address.city", "Eq", "Oslo"]), vec![1]),
            (json!("address.geo.lat > 50"), vec![1]),
            (json!(["pets.kind", "Contains", "cat"]), vec![1, 2]),
            (json!(["pets.age", "AnyGt", 10]), vec![2]),
        ] {
            assert_eq!(rig.ids(json!({"filters": filters, "limit": 9})).await, ids);
        }
        assert_eq!(
            rig.ids(json!({"rank_by": ["address.city", "desc"], "limit": 9}))
                .await,
            [1, 2, 3]
        );
        assert_eq!(
            rig.ids(json!({"search": "address:* -address.city:lima", "limit": 9}))
                .await,
            [1]
        );
        let counted = rig
            .query(json!({"facets": ["pets.kind"], "limit": 1}))
            .await;
        assert_eq!(
            counted["facets"]["pets.kind"]["values"],
            json!([{"value": "cat", "count": 2}, {"value": "dog", "count": 1}])
        );
        for (options, row) in [
            (
                json!({"include_attributes": ["address.geo"]}),
                json!({"id": 1, "address": {"geo": {"lat": 59.9}}}),
            ),
            (
                json!({"exclude_attributes": ["address", "pets"]}),
                json!({"id": 1, "address-2": "x"}),
            ),
            (
                json!({"include_attributes": ["address"], "flatten": true}),
                json!({"id": 1, "address.city": "Oslo", "address.geo.lat": 59.9}),
            ),
        ] {
            let mut query = options;
            (query["filters"], query["limit"]) = (json!("id = 1"), json!(1));
            assert_eq!(rig.query(query).await["rows"][0], row);
        }
    })
    .await;
}

#[tokio::test]
async fn patch_merges_objects_replaces_lists_and_removes_by_null() {
    let rig = Rig::new();
    rig.write(json!({"upsert_rows": people()})).await;
    rig.post("flush").await;
    rig.ok(
        "PATCH",
        "documents/1",
        json!({"address": {"city": "Bergen"}, "pets": [{"kind": "fish"}]}),
    )
    .await;
    rig.write(json!({"patch_rows": [{"id": 2, "address": null, "pets": null}]}))
        .await;
    let first = rig.get("documents/1").await;
    assert_eq!(
        (&first["address"], &first["pets"]),
        (
            &json!({"city": "Bergen", "geo": {"lat": 59.9}}),
            &json!([{"kind": "fish"}])
        )
    );
    assert_eq!(rig.get("documents/2").await, json!({"id": 2}));
    assert!(
        rig.ids(json!({"filters": ["pets.age", "AnyGt", 0], "limit": 9}))
            .await
            .is_empty()
    );
}

#[tokio::test]
async fn nested_value_that_contradicts_the_schema_is_refused_with_its_path() {
    let rig = Rig::new();
    rig.write(json!({"upsert_rows": people()})).await;
    for (row, part) in [
        (
            json!({"id": 4, "address": "Oslo"}),
            "`address`: expected an object",
        ),
        (json!({"id": 4, "address": {"city": 7}}), "address.city"),
        (
            json!({"id": 4, "address": {"city": "a"}, "address.city": "b"}),
            "address.city",
        ),
        (json!({"id": 4, "pets": ["cat"]}), "a list of objects"),
        (
            json!({"id": 4, "pets.kind": ["cat"]}),
            "write `pets` as a whole",
        ),
        (
            json!({"id": 4, "wide": Value::from_iter((0..5_000).map(|key| (format!("k{key}"), 1)))}),
            "too many attributes",
        ),
    ] {
        rig.refused("POST", WRITE, json!({"upsert_rows": [row]}), 400, part)
            .await;
    }
    rig.refused(
        "POST",
        QUERY,
        json!({"filters": ["address", "Eq", "x"], "limit": 1}),
        400,
        "`address.<key>`",
    )
    .await;
    assert_eq!(rig.all_ids().await, [1, 2, 3]);
}

#[tokio::test]
async fn nested_text_is_searchable_by_its_path() {
    let rig = Rig::new();
    let schema = json!({"meta.title": {"type": "string", "full_text_search": true}});
    rig.write(
        json!({"upsert_rows": [{"id": 1, "meta": {"title": "The red fox"}}], "schema": schema}),
    )
    .await;
    let found = rig
        .query(json!({"search": "fox", "limit": 1, "include_attributes": true}))
        .await;
    assert_includes(
        &found["rows"],
        json!([{"id": 1, "meta": {"title": "The red fox"}}]),
    );
}

#[tokio::test]
async fn bulk_load_keeps_objects_on_request_and_flattens_otherwise() {
    for (parameters, row) in [
        ("nested=true", json!({"id": 1, "a": {"b": 2}})),
        ("nested=false", json!({"id": 1, "a.b": 2})),
    ] {
        let rig = Rig::new();
        let path = format!("/v1/namespaces/t/bulk?format=ndjson&{parameters}");
        let (status, _, answer) = send(
            &rig.app,
            request("POST", &path, r#"{"id": 1, "a": {"b": 2}}"#),
        )
        .await;
        assert_eq!(status, 200, "{answer}");
        assert_eq!(rig.get("documents/1").await, row);
    }
}
