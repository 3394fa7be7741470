//! The results of the tools for assistants. `tests/protocols/test_mcp.py` tests the protocol with a real client.

use axum::http::header;
use elacsym::http::router;
use elacsym_engine::config::{McpMode, Settings};
use elacsym_engine::runtime::SystemClock;
use elacsym_engine::types::Clock;
use serde_json::{Value, json};

use super::rig::Rig;
use super::tenancy::slow_rig;
use super::{models, request, send, state_over};

fn with_writing_tools(mut rig: Rig) -> Rig {
    let mut settings = Settings::default();
    settings.server.mcp = McpMode::ReadWrite;
    rig.app = router(state_over(rig.engine.clone(), &settings));
    rig
}

/// Calls a tool in the namespace `t`, and returns its result.
pub(super) async fn call_tool(rig: &Rig, tool: &str, mut arguments: Value) -> Value {
    arguments["namespace"] = "t".into();
    let message = json!({"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": tool, "arguments": arguments}});
    let mut sent = request("POST", "/mcp", message.to_string());
    for (name, value) in [
        (header::CONTENT_TYPE, "application/json"),
        (header::HOST, "localhost"),
    ] {
        sent.headers_mut()
            .insert(name, value.parse().expect("a header"));
    }
    let (status, _, mut answer) = send(&rig.app, sent).await;
    assert_eq!(status, 200, "{answer}");
    answer["result"].take()
}

async fn ok(rig: &Rig, tool: &str, arguments: Value) -> Value {
    let mut result = call_tool(rig, tool, arguments).await;
    assert_eq!(result["isError"], false, "{result}");
    result["structuredContent"].take()
}

async fn count_matches(rig: &Rig, query: &str) -> Value {
    ok(rig, "search", json!({"query": query})).await["total"].take()
}

#[tokio::test]
async fn texts_that_a_tool_adds_are_searchable_unless_it_names_others() {
    let rig = with_writing_tools(Rig::new());
    let upserts = json!([{"id": 1, "text": "red fox", "page": {"title": "Tales"}}]);
    ok(&rig, "write_documents", json!({"upserts": upserts})).await;
    ok(
        &rig,
        "write_documents",
        json!({"patches": [{"id": 1, "remark": "quick"}]}),
    )
    .await;
    let upserts = json!([{"id": 2, "named": "badger", "other": "weasel"}]);
    ok(
        &rig,
        "write_documents",
        json!({"upserts": upserts, "searchable": ["named"]}),
    )
    .await;
    for (query, n_matches) in [
        ("fox", 1),
        ("tales", 1),
        ("quick", 1),
        ("badger", 1),
        ("weasel", 0),
    ] {
        assert_eq!(count_matches(&rig, query).await, n_matches, "{query}");
    }
    let found = ok(&rig, "search", json!({"filter": "text = 'red fox'"})).await;
    assert_eq!(found["total"], 1, "{found}");
}

#[tokio::test(start_paused = true)]
async fn undo_takes_back_one_call_and_no_write_of_another_client() {
    let rig = with_writing_tools(slow_rig());
    let by_client = async |id: u64| rig.write(json!({"upsert_rows": [{"id": id}]})).await;
    let by_tool =
        async |id: u64| ok(&rig, "write_documents", json!({"upserts": [{"id": id}]})).await;
    by_client(1).await;
    let (first, _, undone, _, last) = futures::join!(
        by_client(2),
        by_client(3),
        by_tool(4),
        by_tool(5),
        by_client(6)
    );
    for write in [first, undone, last] {
        ok(&rig, "undo", json!({"seq": write["seq"]})).await;
    }
    assert_eq!(rig.all_ids().await, [1, 2, 3, 5, 6]);
}

#[tokio::test]
async fn search_without_a_searchable_attribute_names_the_argument_that_makes_one() {
    let rig = with_writing_tools(Rig::new());
    rig.write(json!({"upsert_rows": [{"id": 1, "text": "red fox"}]}))
        .await;
    ok(
        &rig,
        "write_documents",
        json!({"upserts": [{"id": 2, "text": "grey fox"}]}),
    )
    .await;
    let found = ok(&rig, "search", json!({"query": "fox"})).await;
    assert!(
        found["note"].to_string().contains("`searchable`"),
        "{found}"
    );
    ok(&rig, "write_documents", json!({"searchable": ["text"]})).await;
    let found = ok(
        &rig,
        "search",
        json!({"query": "fox", "filter": "text != ''"}),
    )
    .await;
    assert_eq!((&found["total"], &found["note"]), (&json!(2), &Value::Null));
}

#[tokio::test]
async fn search_by_meaning_has_no_total_and_every_other_search_counts_its_matches() {
    let (rig, _provider) = models::start().await;
    rig.write(models::upsert(&["red fox", "grey wolf", "brown bear"]))
        .await;
    for (arguments, n_documents, total) in [
        (json!({"query": "xyzzyq"}), 3, None),
        (json!({"query": "fox", "semantic": 1}), 3, None),
        (json!({"query": "xyzzyq", "semantic": 0}), 0, Some(0)),
        (json!({"query": "fox", "semantic": 0}), 1, Some(1)),
        (json!({"query": "fox", "sort_by": "id"}), 1, Some(1)),
        (json!({}), 3, Some(3)),
    ] {
        let found = ok(&rig, "search", arguments).await;
        assert_eq!(
            found["documents"].as_array().map(Vec::len),
            Some(n_documents),
            "{found}"
        );
        assert_eq!(found.get("total").and_then(Value::as_u64), total, "{found}");
        assert_eq!(found.get("note").is_some(), total.is_none(), "{found}");
    }
}

#[tokio::test]
async fn search_groups_prefers_recent_documents_finds_similar_ones_and_adds_namespaces() {
    let rig = Rig::new();
    let schema = json!({"text": {"type": "string", "full_text_search": true}, "at": "datetime"});
    let row = |id: u64, file: &str, text: &str, at: &str| json!({"id": id, "file": file, "text": text, "at": at, "vector": [id, 0]});
    let (old, now) = (
        "2001-01-01T00:00:00Z",
        SystemClock::default().now().to_rfc3339(),
    );
    let rows = [
        row(1, "a", "fox", old),
        row(2, "a", "fox den", old),
        row(4, "b", "fox den here", &now),
    ];
    for (name, rows) in [("t", &rows[..]), ("shared", &rows[..1])] {
        rig.write_to(
            name,
            json!({"upsert_rows": rows, "schema": schema, "distance_metric": "euclidean_squared"}),
        )
        .await;
    }
    for (arguments, expected_ids) in [
        (
            json!({"query": "fox", "one_per": "file", "attributes": ["text"]}),
            json!([1, 4]),
        ),
        (
            json!({"query": "fox", "recent_by": "at", "half_life": "1d", "limit": 1}),
            json!([4]),
        ),
        (json!({"similar_to": ["2"]}), json!([1, 4])),
        (json!({"similar_to": [2], "max_distance": 1}), json!([1])),
        (
            json!({"query": "fox", "other_namespaces": ["shared"], "limit": 2}),
            json!([1, 1]),
        ),
    ] {
        let found = ok(&rig, "search", arguments.clone()).await;
        let ids = found["documents"]
            .as_array()
            .expect("documents")
            .iter()
            .map(|document| document["id"].clone());
        assert_eq!(Value::from_iter(ids), expected_ids, "{arguments}");
    }
}
