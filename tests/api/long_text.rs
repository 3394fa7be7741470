//! Texts that are too long for a filter, from writers that send no schema.

use elacsym::http::router;
use elacsym_engine::config::{LongText, McpMode, Settings};
use serde_json::{Value, json};

use super::mcp::call_tool;
use super::rig::{QUERY, Rig, WRITE, assert_includes};
use super::state_over;

fn start(long_text: LongText) -> Rig {
    let mut rig = Rig::new();
    let mut settings = Settings::default();
    settings.server.long_text = long_text;
    settings.server.mcp = McpMode::ReadWrite;
    rig.app = router(state_over(rig.engine.clone(), &settings));
    rig
}

/// Requests that give the document `a` a text, each with the attribute that gets it.
fn writes(text: &str) -> Vec<(&'static str, Value, &'static str)> {
    let row = json!({"id": "a", "vector": [1, 0], "text": text});
    let upsert = |row: Value| json!({"upsert_rows": [row], "distance_metric": "cosine_distance"});
    let tool = json!({"upserts": [row]});
    vec![
        (WRITE, upsert(row), "text"),
        (
            WRITE,
            upsert(json!({"id": "a", "vector": [1, 0], "texts": ["short", text]})),
            "texts",
        ),
        (
            WRITE,
            upsert(json!({"id": "a", "vector": [1, 0], "page": {"text": text}})),
            "page.text",
        ),
        (
            WRITE,
            json!({"patch_rows": [{"id": "a", "text": text}]}),
            "text",
        ),
        (
            WRITE,
            json!({"patch_by_filter": {"filters": ["n", "Eq", 1], "patch": {"text": text}}}),
            "text",
        ),
        (
            "/v1/upsert",
            json!({"namespace": "t", "id": "a", "vector": [1, 0], "metadata": {"text": text}}),
            "text",
        ),
        ("/mcp", tool, "text"),
    ]
}

async fn post(rig: &Rig, path: &str, body: Value) -> Value {
    if path == "/mcp" {
        return call_tool(rig, "write_documents", body).await;
    }
    rig.call("POST", path, body).await.1
}

async fn write_first_document(rig: &Rig) {
    let row = json!({"id": "a", "vector": [1, 0], "n": 1, "tag": "x"});
    rig.write(json!({"upsert_rows": [row], "distance_metric": "cosine_distance"}))
        .await;
}

#[tokio::test]
async fn long_text_is_refused_by_default_with_the_name_of_the_setting() {
    for (path, body, attribute) in writes(&"word ".repeat(1_000)) {
        let rig = start(LongText::Refuse);
        write_first_document(&rig).await;
        let answer = post(&rig, path, body).await;
        assert!(
            answer.to_string().contains("server.long_text"),
            "{path}: {answer}"
        );
        assert_eq!(rig.get("schema").await[attribute], Value::Null, "{path}");
    }
}

#[tokio::test]
async fn long_text_makes_a_new_or_existing_attribute_unfilterable_if_the_setting_says_so() {
    let text = "word ".repeat(1_000);
    for exists in [false, true] {
        for ((path, body, attribute), (_, short_body, _)) in
            writes(&text).into_iter().zip(writes("short"))
        {
            let rig = start(LongText::Unfilter);
            write_first_document(&rig).await;
            if exists {
                post(&rig, path, short_body).await;
                rig.post("flush").await;
                assert_eq!(rig.get("schema").await[attribute]["filterable"], true);
            }
            post(&rig, path, body).await;
            rig.post("flush").await;
            let expected = json!({attribute: {"filterable": false}, "tag": {"filterable": true}});
            assert_includes(&rig.get("schema").await, expected);
            assert!(
                rig.documents("t").await.to_string().contains(&text),
                "{path}"
            );
            let query = json!({"filters": [attribute, "In", ["short"]], "limit": 1});
            rig.refused("POST", QUERY, query, 400, "not filterable")
                .await;
        }
    }
}

#[tokio::test]
async fn long_text_changes_nothing_if_its_write_declares_it_filterable_or_is_refused() {
    let rig = start(LongText::Unfilter);
    write_first_document(&rig).await;
    let row = json!({"id": "a", "vector": [1, 0], "tag": "x".repeat(4_097)});
    let schema = json!({"tag": {"type": "string", "filterable": true}});
    let declaring = json!({"upsert_rows": [row], "schema": schema});
    rig.refused("POST", WRITE, declaring, 400, "at most 4096 bytes")
        .await;
    let invalid = json!({"upsert_rows": [row, {"id": "b", "vector": [1, 0], "n": "one"}]});
    rig.refused("POST", WRITE, invalid, 400, "expected int")
        .await;
    rig.write(json!({"patch_rows": [{"id": "a", "tag": "x".repeat(4_096)}]}))
        .await;
    assert_eq!(rig.get("schema").await["tag"]["filterable"], true);
}

#[tokio::test]
async fn long_text_is_refused_in_the_tenant_attribute_which_stays_filterable() {
    let writes = writes(&"word ".repeat(1_000));
    for (path, body, attribute) in writes.into_iter().filter(|(_, _, name)| *name != "texts") {
        let rig = start(LongText::Unfilter);
        write_first_document(&rig).await;
        let schema = json!({attribute: {"type": "string", "tenant": true}});
        rig.ok("POST", "schema", schema).await;
        let answer = post(&rig, path, body).await;
        assert!(answer.to_string().contains("`tenant`"), "{path}: {answer}");
        let schema = rig.ok("POST", "schema", json!({"note": "string"})).await;
        assert_includes(
            &schema,
            json!({attribute: {"filterable": true, "tenant": true}}),
        );
    }
}
