//! Requests that grow after they are parsed get their memory first: they wait for it, or are refused, and loads split them.

use serde_json::{Map, Value, json};

use super::loads::load;
use super::mock::Provider;
use super::{MODEL, NO_TEXTS, embedded_texts, schema, upsert};
use crate::rig::{QUERY, Rig, WRITE, assert_includes};

const ADVICE: &str = "split the request, or raise `server.max_inflight_body_size`";

/// A server on which the requests of a namespace may grow by 96 KiB.
async fn start() -> (Rig, Provider) {
    let provider = Provider::start().await;
    let rig = Rig::with(|options| {
        (options.models, options.growth_bytes) = (provider.models(), 128 << 10)
    });
    (rig, provider)
}

fn rows(n_rows: usize, row: impl Fn(usize) -> Value) -> Vec<Value> {
    let with_id = |id: usize| {
        let mut row = row(id);
        row["id"] = id.into();
        row
    };
    (0..n_rows).map(with_id).collect()
}

fn write(schema: &Value, rows: &[Value]) -> Value {
    let mut write = json!({"schema": schema, "upsert_rows": rows});
    if schema.get("tokens").is_some() || rows[0].get("vector").is_some() {
        write["distance_metric"] = "cosine_distance".into();
    }
    write
}

/// Schemas, and rows that each grow under them.
fn growing_rows() -> [(&'static str, Value, Vec<Value>); 6] {
    let lists = json!({"tokens": {"type": "[][1]f32", "ann": {"late_interaction": true}}});
    let wide = Map::from_iter((0..100).map(|n| (format!("a{n}"), json!("int"))));
    [
        (
            "embedded texts",
            schema(MODEL),
            rows(1_000, |_| json!({"text": "a"})),
        ),
        (
            "encodings of lists",
            lists.clone(),
            rows(20, |_| json!({"tokens": [[1]]})),
        ),
        ("missing lists", lists, rows(20, |_| json!({}))),
        ("declared attributes", wide.into(), rows(100, |_| json!({}))),
        (
            "inferred attributes",
            json!({}),
            rows(100, |id| json!({format!("a{id}"): 1})),
        ),
        (
            "nested attributes",
            json!({}),
            rows(100, |id| json!({"o": {format!("a{id}"): 1}})),
        ),
    ]
}

#[tokio::test]
async fn write_that_outgrows_its_memory_is_refused_and_a_load_of_its_rows_is_split() {
    for (what, schema, rows) in growing_rows() {
        let (rig, provider) = start().await;
        rig.refused("POST", WRITE, write(&schema, &rows), 413, ADVICE)
            .await;
        assert_eq!(provider.take_texts(), NO_TEXTS, "{what}");
        rig.write(write(&schema, &rows[..1])).await;
        for part in ["upsert_rows", "patch_rows"] {
            rig.refused("POST", WRITE, json!({part: rows}), 413, ADVICE)
                .await;
        }
        let file: String = rows.iter().map(|row| format!("{row}\n")).collect();
        let (_, report) = load(&rig, "format=ndjson", &file).await;
        assert_includes(&report, json!({"rows_upserted": rows.len()}));
        assert!(report["commits"].as_u64() > Some(1), "{what}: {report}");
    }
}

#[tokio::test]
async fn rows_that_bring_their_values_need_no_more_memory() {
    let (rig, _provider) = start().await;
    rig.write(json!({"upsert_rows": [{"id": 0}]})).await;
    let full_rows = rows(
        500,
        |_| json!({"vector": vec![1; 64], "o": {"a": 1, "b": 2}, "n": 1}),
    );
    for _ in 0..2 {
        rig.write(write(&json!({}), &full_rows)).await;
    }
}

#[tokio::test]
async fn write_waits_for_the_memory_of_another_while_other_namespaces_go_on() {
    let (rig, provider) = start().await;
    rig.write(upsert(&["a"])).await;
    let large_write =
        |text: &str| rig.write(json!({"upsert_rows": rows(500, |_| json!({"text": text}))}));
    let (has_arrived, release) = provider.hold();
    let meanwhile = async {
        has_arrived.await.expect("a call");
        provider.take_texts();
        let other_namespace = async {
            rig.write_to("other", upsert(&["other"])).await;
            assert_eq!(provider.take_texts(), ["other"]);
            drop(release);
        };
        tokio::join!(biased; large_write("second"), other_namespace);
    };
    tokio::join!(large_write("first"), meanwhile);
    assert_eq!(embedded_texts(&rig, "t").await, ["second"; 500]);
}

#[tokio::test]
async fn query_whose_text_stands_for_too_many_vectors_is_refused() {
    let (rig, provider) = start().await;
    rig.write(upsert(&["a"])).await;
    provider.take_texts();
    let distances = Map::from_iter((0..200).map(|n| {
        (
            format!("d{n}"),
            json!(["text", "VectorDist", ["Embed", "x"]]),
        )
    }));
    let query = json!({"rank_by": ["id", "asc"], "limit": 1, "compute_attributes": distances});
    for path in [QUERY, "/v2/namespaces/t/explain_query", "query/estimate"] {
        rig.refused(
            "POST",
            path,
            json!({"queries": vec![&query; 8]}),
            413,
            ADVICE,
        )
        .await;
    }
    assert_eq!(provider.take_texts(), NO_TEXTS);
    rig.query(query).await;
}
