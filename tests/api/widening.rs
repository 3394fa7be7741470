//! Integer attributes that become floats: by a schema change, or by themselves in imports and VecStore's routes.

use serde_json::{Value, json};

use super::rig::{Rig, WRITE};
use super::{request, send};

const INEXACT: i64 = (1 << 53) + 1;

async fn type_of(rig: &Rig, name: &str) -> Value {
    rig.get("schema").await[name]["type"].take()
}

async fn load(rig: &Rig, parameters: &str, body: &str) -> (u16, Value) {
    let path = format!("/v1/namespaces/t/bulk?{parameters}");
    let (status, _, answer) = send(&rig.app, request("POST", &path, body.to_owned())).await;
    (status.as_u16(), answer)
}

#[tokio::test]
async fn fraction_in_an_int_attribute_suggests_widening_to_float_which_keeps_all_values() {
    let mut rig = Rig::new();
    let rows = json!([{"id": 1, "price": 10, "l": [1, 2], "o": [{"k": 1}]}, {"id": 2, "l": []}, {"id": 3, "price": -(1_i64 << 53)}]);
    rig.write(
        json!({"upsert_rows": rows, "schema": {"l": {"type": "[]int", "filterable": false}}}),
    )
    .await;
    rig.post("flush").await;
    rig.write(json!({"upsert_rows": [{"id": 4, "price": 4}, {"id": 5}]}))
        .await;
    rig.post("documents/4/soft-delete").await;
    let row = json!({"id": 6, "price": 9.99, "l": [0.5], "o": [{"k": 1.5}]});
    for (name, kind, n_rows) in [
        ("l", "[]float", 2),
        ("o.k", "[]float", 1),
        ("price", "float", 3),
    ] {
        let (write, schema) = (json!({"upsert_rows": [row]}), json!({name: kind}));
        rig.refused(
            "POST",
            WRITE,
            write,
            400,
            &format!("only \"schema\": {schema}"),
        )
        .await;
        let both = json!({"upsert_rows": [row], "schema": schema});
        rig.refused("POST", WRITE, both, 400, "`schema` alone")
            .await;
        assert_eq!(
            rig.write(json!({"schema": schema})).await["rows_patched"],
            n_rows
        );
    }
    rig.write(json!({"upsert_rows": [row]})).await;
    rig.post("documents/4/restore").await;
    let expected = json!([
        {"id": 1, "price": 10.0, "l": [1.0, 2.0], "o": [{"k": 1}]}, {"id": 2, "l": []}, {"id": 3, "price": -9_007_199_254_740_992.0},
        {"id": 4, "price": 4.0}, {"id": 5}, row,
    ]);
    rig.in_every_place(async |rig| {
        assert_eq!(rig.documents("t").await, expected);
        assert_eq!(
            rig.ids(json!({"filters": ["price", "Gt", 4.5], "limit": 9}))
                .await,
            [1, 6]
        );
        assert_eq!(
            rig.ids(json!({"filters": ["o.k", "Contains", 1], "limit": 9}))
                .await,
            [1]
        );
        assert_eq!(rig.get("schema").await["l"]["filterable"], false);
    })
    .await;
    rig.refused(
        "POST",
        "schema",
        json!({"price": "int"}),
        400,
        "cannot change",
    )
    .await;
}

#[tokio::test]
async fn widening_that_would_change_a_value_or_exceed_a_commit_is_refused() {
    let mut rig = Rig::with(|options| options.write_limits.patch_by_filter_rows = 2);
    let rows = json!([{"id": 1, "big": INEXACT, "all": 1}, {"id": 2, "bigs": [1, -INEXACT], "all": 1}, {"id": 3, "all": 1, "one": 1}]);
    rig.write(json!({"upsert_rows": rows})).await;
    rig.in_every_place(async |rig| {
        for (schema, part) in [
            (
                json!({"big": "float", "one": "float"}),
                "document `1`: attribute `big` cannot become float",
            ),
            (json!({"bigs": "[]float"}), "found -9007199254740993"),
            (json!({"all": "float"}), "at most 2 documents"),
        ] {
            rig.refused("POST", "schema", schema, 400, part).await;
        }
        let (status, answer) = load(rig, "format=ndjson", r#"{"id": 4, "big": 0.5}"#).await;
        assert!(
            status == 400 && answer.to_string().contains("cannot become float"),
            "{answer}"
        );
        assert_eq!(rig.documents("t").await, rows);
    })
    .await;
    assert_eq!(
        rig.ok("POST", "schema", json!({"one": "float"})).await["one"]["type"],
        "float"
    );
}

#[tokio::test]
async fn as_of_feeds_and_undo_span_a_widening_but_merge_needs_both_sides_widened() {
    let rig = Rig::new();
    let before = json!([{"id": 1, "price": 10}, {"id": 2, "price": 20}, {"id": 3}]);
    rig.write(json!({"upsert_rows": before})).await;
    rig.write_to("b", json!({"branch_from_namespace": "t"}))
        .await;
    rig.write_to("b", json!({"upsert_rows": [{"id": 7, "price": 70}]}))
        .await;
    let since = json!({"seq": rig.write(json!({"deletes": [9]})).await["seq"]});
    rig.write(json!({"deletes": [2]})).await;
    rig.write(json!({"schema": {"price": "float"}})).await;
    let past =
        json!({"as_of": since, "rank_by": ["id", "asc"], "limit": 9, "include_attributes": true});
    assert_eq!(rig.query(past).await["rows"], before);
    let feed = json!({"since": since, "filters": ["price", "Gt", 5], "include_attributes": true});
    let changes =
        json!([{"id": 1, "price": 10.0, "$change": "changed"}, {"id": 2, "$change": "left"}]);
    assert_eq!(rig.query(feed).await["rows"], changes);
    let by_fraction = json!({"since": since, "filters": ["price", "Gt", 10.5]});
    assert_eq!(
        rig.query(by_fraction).await["rows"],
        json!([{"id": 2, "$change": "left"}])
    );

    let (status, history) = rig.call("GET", "documents/2/history", Value::Null).await;
    let oldest = history
        .pointer("/versions/1/document/price")
        .and_then(Value::as_f64);
    assert_eq!((status, oldest), (200, Some(20.0)), "{history}");
    let prices = async || {
        let documents = rig.documents("t").await;
        let all = documents.as_array().expect("rows").iter();
        all.filter_map(|row| row["price"].as_f64())
            .collect::<Vec<_>>()
    };
    rig.ok("POST", "undo", json!({"since": since})).await;
    assert_eq!(prices().await, [10.0, 20.0]);
    rig.refused("POST", "merge", json!({"from": "b"}), 400, "`price`")
        .await;
    assert_eq!(prices().await, [10.0, 20.0]);
    rig.write_to("b", json!({"schema": {"price": "float"}}))
        .await;
    rig.ok("POST", "merge", json!({"from": "b"})).await;
    assert_eq!(prices().await, [10.0, 20.0, 70.0]);
}

#[tokio::test]
async fn import_widens_an_int_attribute_to_float_unless_its_schema_declares_int() {
    for (format, fractions) in [
        (
            "ndjson",
            "{\"id\": 2, \"a\": 2}\n{\"id\": 3, \"a\": 9.99}\n{\"id\": 4, \"b\": 0.5}\n",
        ),
        ("csv", "id,a,b\n2,2,\n3,9.99,\n4,,0.5\n"),
    ] {
        let rig = Rig::new();
        rig.write(json!({"upsert_rows": [{"id": 1, "a": 10, "b": 1, "c": 1}]}))
            .await;
        let declared = format!("format={format}&schema=%7B%22a%22:%22int%22%7D");
        assert_eq!(load(&rig, &declared, fractions).await.0, 400);
        assert_eq!(
            load(&rig, &format!("{declared}&dry_run=true"), fractions)
                .await
                .0,
            400
        );
        let (_, preview) = load(&rig, &format!("format={format}&dry_run=true"), fractions).await;
        let types = ["a", "b", "c"].map(|name| &preview["schema"][name]["type"]);
        assert_eq!(types, ["float", "float", "int"], "{preview}");
        assert_eq!(type_of(&rig, "a").await, "int");
        let (status, report) = load(&rig, &format!("format={format}"), fractions).await;
        assert_eq!(report["notes"], preview["notes"]);
        assert!(
            status == 200 && report["notes"].to_string().contains("`a` was widened"),
            "{report}"
        );
        let expected = json!([{"id": 1, "a": 10.0, "b": 1.0, "c": 1}, {"id": 2, "a": 2.0}, {"id": 3, "a": 9.99}, {"id": 4, "b": 0.5}]);
        assert_eq!(rig.documents("t").await, expected, "{format}");
    }
}

#[tokio::test]
async fn import_never_widens_for_an_invalid_row_or_rounds_an_integer() {
    let rig = Rig::new();
    rig.write(json!({"upsert_rows": [{"id": 1, "a": 10, "t": "x"}]}))
        .await;
    for (format, body) in [
        ("ndjson", r#"{"id": 2, "a": 0.5, "t": 7}"#),
        ("csv", "id;a\n2;1.500\n"),
    ] {
        let (status, answer) = load(&rig, &format!("format={format}"), body).await;
        assert_eq!(
            (status, type_of(&rig, "a").await),
            (400, json!("int")),
            "{answer}"
        );
    }
    let body = format!("{{\"id\": 2, \"a\": {INEXACT}}}\n{{\"id\": 3, \"a\": 0.5}}\n");
    let (_, report) = load(&rig, "format=ndjson&on_error=skip", &body).await;
    assert!(
        report["errors"][0]["line"] == 1 && report["rows_upserted"] == 1,
        "{report}"
    );
    assert_eq!(rig.all_ids().await, [1, 3]);
}

#[tokio::test]
async fn vecstore_routes_widen_for_valid_records_on_any_server() {
    let mut rig = Rig::new();
    let other = rig.another();
    let record =
        |id: &str, metadata: Value| json!({"id": id, "vector": [1, 0.5], "metadata": metadata});
    let post = async |rig: &Rig, route: &str, body| {
        rig.call("POST", &format!("/v1/{route}?namespace=t"), body)
            .await
    };
    assert_eq!(
        post(&other, "upsert", record("first", json!({}))).await.0,
        200
    );
    assert_eq!(
        post(
            &rig,
            "upsert",
            record("a", json!({"price": 10, "by": {"n": 1}, "big": 1, "c": 1}))
        )
        .await
        .0,
        200
    );
    assert_eq!(
        post(&other, "upsert", record("b", json!({"price": 9.99})))
            .await
            .0,
        200
    );
    let invalid = json!({"id": "x", "vector": [1], "metadata": {"c": 0.5}});
    let records = json!([
        invalid,
        record("c", json!({"by": {"n": 0.5}})),
        record("d", json!({"big": INEXACT})),
        record("e", json!({"big": 0.5}))
    ]);
    let (_, answer) = post(&rig, "batch-upsert", json!({"records": records})).await;
    assert_eq!(answer["inserted"], 2, "{answer}");
    for (name, kind) in [
        ("price", "float"),
        ("by.n", "float"),
        ("big", "int"),
        ("c", "int"),
    ] {
        assert_eq!(type_of(&rig, name).await, kind, "{name}");
    }
    let mut upsert = record("f", json!({"c": 0.5}));
    upsert["op"] = json!("upsert");
    post(&rig, "batch-execute", json!({"operations": [upsert]})).await;
    let documents = rig.documents("t").await;
    let found = json!([
        documents[0]["price"],
        documents[1]["price"],
        documents[3]["big"],
        documents[4]["c"]
    ]);
    assert_eq!(found, json!([10.0, 9.99, INEXACT, 0.5]));
}
