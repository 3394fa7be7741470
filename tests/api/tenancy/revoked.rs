//! Past states under a key with a filter, after documents have left that filter.

use serde_json::{Value, json};

use super::{OPERATOR, Server, all_rows};
use crate::rig::ids;

fn row(id: u64, team: &str, text: &str) -> Value {
    json!({"id": id, "team": team, "text": text})
}

/// Six documents of team `a` in the snapshot `s`, and a key for that team.
async fn server() -> (Server, String) {
    let server = Server::new().await;
    let rows = Value::from_iter((1..=6).map(|id| row(id, "a", "old")));
    server.write(json!({"upsert_rows": rows})).await.ok();
    let path = "/v1/namespaces/t/snapshots";
    server.admin("POST", path, json!({"name": "s"})).await;
    let spec = json!({"name": "k", "role": "read", "namespaces": "t*", "filter": "team = 'a'"});
    let key = server.key(spec).await;
    (server, key)
}

/// Takes document 3 from the team, deletes 4, and edits 5.
async fn revoke(server: &Server) {
    let rows = [row(3, "b", "old"), row(5, "a", "new")];
    let write = json!({"upsert_rows": rows, "deletes": [4]});
    server.write(write).await.ok();
}

fn changes(response: &Value) -> Vec<(u64, &str)> {
    let rows = response["rows"].as_array().expect("rows");
    let kinds = rows.iter().filter_map(|row| row["$change"].as_str());
    ids(response).into_iter().zip(kinds).collect()
}

#[tokio::test]
async fn past_state_shows_a_filtered_key_only_the_documents_that_it_still_sees() {
    let (mut server, key) = server().await;
    let other = json!({"upsert_rows": [row(9, "a", "old")]});
    server.admin("POST", "/v2/namespaces/t2", other).await;
    let path = "/v1/namespaces/t2/snapshots";
    server.admin("POST", path, json!({"name": "s"})).await;
    let mut page = json!({"rank_by": ["id", "asc"], "limit": 2, "cursor": true});
    let first = server.query(&key, page.clone()).await.ok();
    page["cursor"] = first["next_cursor"].clone();
    let mut past = all_rows();
    past["as_of"] = json!({"snapshot": "s"});
    // This result must not come back from the cache.
    assert_eq!(ids(&server.query(&key, past.clone()).await.ok()).len(), 6);
    revoke(&server).await;
    for step in ["write", "flush", "compact", "restart"] {
        match step {
            "write" => {}
            "restart" => server = server.another().await,
            _ => {
                let path = format!("/v1/namespaces/t/{step}");
                server.admin("POST", &path, Value::Null).await;
            }
        }
        let found = server.query(&key, past.clone()).await.ok();
        assert_eq!(ids(&found), [1, 2, 5, 6], "{step}");
        assert_eq!(found["rows"][2]["text"], "old", "{step}");
        let later_page = server.query(&key, page.clone()).await.ok();
        assert_eq!(ids(&later_page), [5, 6], "{step}");
        let count = json!({"as_of": past["as_of"], "aggregate_by": {"n": ["Count"]}});
        assert_eq!(server.query(&key, count).await.ok()["aggregations"]["n"], 4);
        let mut both = past.clone();
        both["namespaces"] = json!(["t2"]);
        assert_eq!(ids(&server.query(&key, both).await.ok()), [1, 2, 5, 6, 9]);
    }
    assert_eq!(
        ids(&server.query(OPERATOR, past.clone()).await.ok()).len(),
        6
    );
    // A filter that does not fit today's schema shows nothing of the past either.
    server
        .write(json!({"schema": {"team": {"type": "string", "filterable": false}}}))
        .await
        .ok();
    assert_eq!(server.query(&key, past).await.ok()["rows"], json!([]));
}

#[tokio::test]
async fn change_feed_tells_a_filtered_key_nothing_about_documents_that_have_left() {
    let (server, key) = server().await;
    revoke(&server).await;
    for (text, edited) in [("old", Some((5, "left"))), ("other", None)] {
        let feed = json!({"since": {"snapshot": "s"}, "filters": ["text", "Eq", text]});
        let expected = Vec::from_iter([(3, "left"), (4, "left")].into_iter().chain(edited));
        assert_eq!(changes(&server.query(&key, feed).await.ok()), expected);
    }
    let ranked = json!({"since": {"snapshot": "s"}, "rank_by": ["text", "asc"], "limit": 1});
    server
        .query(&key, ranked)
        .await
        .refused(400, "a key with a filter");
}

#[tokio::test]
async fn change_feed_withholds_a_revoked_document_and_delivers_it_once_it_is_back() {
    let (server, key) = server().await;
    let mut page = json!({"since": {"seq": 0}, "limit": 2});
    page["cursor"] = server.query(&key, page.clone()).await.ok()["next_cursor"].take();
    page["limit"] = json!(10);
    revoke(&server).await;
    let last = server.query(&key, page).await.ok();
    assert_eq!(changes(&last), [(5, "added"), (6, "added")]);
    let write = json!({"upsert_rows": [row(3, "a", "old")]});
    server.write(write).await.ok();
    let later = server
        .query(&key, json!({"since": last["next_since"]}))
        .await;
    let expected = [(3, "changed"), (4, "left"), (5, "changed")];
    assert_eq!(changes(&later.ok()), expected);
}
