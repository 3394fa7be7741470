//! Row-level security. A key with a filter and hidden attributes gets the same responses as a namespace that never held more.

use futures::StreamExt;
use serde_json::{Value, json};

use super::{OPERATOR, Server, all_rows, upsert};
use crate::rig::assert_includes;
use crate::streams::{connect, converse, serving};

/// Version `round` of a document. Every third is visible in each round, and only hidden ones have rare words.
fn document(id: u64, round: u64) -> Value {
    let is_visible = (id + round * (id % 2)).is_multiple_of(3);
    let word = if is_visible {
        ["garden", "harbour"][id as usize % 2]
    } else {
        ["gardens", "merger", "harbour"][id as usize % 4 % 3]
    };
    json!({
        "id": id, "vector": [id % 17, id % 5 + 1], "n": id % 7, "tags": [format!("t{}", id % 4), word],
        "text": format!("report {} {word}", "on ".repeat(id as usize % 3)), "owner": {"city": word, "phone": id + round},
        "team": if is_visible { "a" } else { "b" }, "salary": 1_000 * round + id, "notes": "merger", "visits": [{"day": 1, "ip": id}],
    })
}

/// The whole namespace `t`, and on another server its visible part.
struct Twins {
    whole: Server,
    part: Server,
    key: String,
}

impl Twins {
    async fn new() -> Self {
        let (whole, part) = (Server::new().await, Server::new().await);
        let hidden = [
            "team",
            "salary",
            "notes",
            "owner.phone",
            "visits.ip",
            "never",
        ];
        let key = whole.key(json!({"name": "k", "role": "read", "namespaces": "t*", "filter": ["team", "Eq", "a"], "hidden_attributes": hidden})).await;
        Self { whole, part, key }
    }

    async fn write(&self, ids: std::ops::Range<u64>, round: u64) {
        let (rows, text): (Vec<Value>, _) = (
            ids.map(|id| document(id, round)).collect(),
            json!({"type": "string", "full_text_search": true}),
        );
        self.whole.write(json!({"upsert_rows": rows, "distance_metric": "euclidean_squared", "schema": {"text": text, "notes": text}})).await.ok();
        let (mut visible, hidden): (Vec<Value>, Vec<Value>) =
            rows.into_iter().partition(|row| row["team"] == "a");
        for row in &mut visible {
            row["owner"] = json!({"city": row["owner"]["city"]});
            row.as_object_mut()
                .expect("an object")
                .retain(|name, _| !["team", "salary", "notes", "visits"].contains(&name.as_str()));
        }
        let deletes: Value = hidden.iter().map(|row| row["id"].clone()).collect();
        self.part.write(json!({"upsert_rows": visible, "deletes": deletes, "distance_metric": "euclidean_squared", "schema": {"text": text}})).await.ok();
        let synonyms = json!({"synonyms": [["port", "harbour", "merger"]]});
        for server in [&self.whole, &self.part] {
            let path = "/v1/namespaces/t/config/synonyms";
            server.admin("PUT", path, synonyms.clone()).await;
        }
    }

    async fn both(&self, path: &str, body: Value) {
        for server in [&self.whole, &self.part] {
            server.admin("POST", path, body.clone()).await;
        }
    }

    async fn compare(&self, namespace: &str) {
        for (method, path, body, is_valid) in requests(namespace) {
            // The operator's result must not reach the key through the cache.
            self.whole.call(OPERATOR, method, &path, body.clone()).await;
            let (found, expected) = (
                self.whole
                    .call(&self.key, method, &path, body.clone())
                    .await,
                self.part.call(OPERATOR, method, &path, body.clone()).await,
            );
            assert_eq!(
                expected.status == 200,
                is_valid,
                "{path} {body}: {}",
                expected.text
            );
            let performance = &found.json["performance"];
            assert_eq!(
                performance["approx_namespace_size"],
                expected.json["performance"]["approx_namespace_size"],
                "{body}"
            );
            for figure in [
                "segments_searched",
                "segments_pruned",
                "unindexed_rows",
                "store_bytes",
                "memory_bytes",
            ] {
                assert_eq!(
                    performance[figure].as_u64().unwrap_or(0),
                    0,
                    "{figure} of {body}"
                );
            }
            assert_eq!(
                (found.status, comparable(found.json)),
                (expected.status, comparable(expected.json)),
                "{path} {body}"
            );
        }
    }
}

/// Removes times, positions and figures of the storage layout.
fn comparable(mut json: Value) -> Value {
    const VARYING: &str = "performance billing request_id next_cursor next_since created_at updated_at last_write_at index \
        approx_logical_bytes duration_ms graph_stats";
    match &mut json {
        Value::Object(fields) => {
            fields.retain(|name, _| !VARYING.split_whitespace().any(|varying| varying == name));
            fields
                .values_mut()
                .for_each(|value| *value = comparable(value.take()));
        }
        Value::Array(items) => items
            .iter_mut()
            .for_each(|value| *value = comparable(value.take())),
        _ => {}
    }
    json
}

fn requests(namespace: &str) -> Vec<(&'static str, String, Value, bool)> {
    let (near, words) = (
        json!(["vector", "ANN", [3, 2]]),
        json!(["text", "BM25", "harbour report"]),
    );
    let valid = [
        all_rows(),
        json!({"rank_by": near, "limit": 7, "include_attributes": ["owner", "n"]}),
        json!({"rank_by": words, "limit": 9, "exclude_attributes": ["vector", "salary"]}),
        json!({"rank_by": words, "limit": 3, "filters": "n < 3 OR n > 5", "explain": true}),
        json!({"rank_by": ["text", "BM25", "merger"], "limit": 9}),
        json!({"rank_by": ["n", "desc"], "limit": 5, "offset": 2, "filters": ["Not", ["n", "Eq", 6]]}),
        json!({"rank_by": ["id", "asc"], "limit": 100, "filters": ["Or", [["id", "In", [1, 2, 3]], ["n", "Eq", 0]]]}),
        json!({"search": "merger", "limit": 5}),
        json!({"search": "mergre", "limit": 5}),
        json!({"search": "report port", "limit": 5}),
        json!({"search": "gardens", "limit": 5, "facets": ["tags", "n"]}),
        json!({"aggregate_by": {"all": ["Count"], "sum": ["Sum", "n"], "most": ["Max", "n"]}}),
        json!({"aggregate_by": {"all": ["Count"]}, "group_by": ["owner.city"], "limit": 10}),
        json!({"queries": [{"rank_by": near, "limit": 5}, {"rank_by": words, "limit": 5}], "rerank_by": ["RRF"]}),
    ];
    let invalid = [
        json!({"rank_by": ["salary", "desc"], "limit": 1}),
        json!({"rank_by": ["notes", "BM25", "merger"], "limit": 1}),
        json!({"limit": 1, "filters": "salary > 5"}),
        json!({"limit": 1, "filters": "salary = 'text'"}),
        json!({"limit": 1, "filters": "team = 'b'"}),
        json!({"limit": 1, "filters": "visits.ip = 3"}),
        json!({"rank_by": ["id", "asc"], "limit": 1, "include_attributes": ["owner.phone"]}),
        json!({"rank_by": ["id", "asc"], "limit": 1, "include_attributes": ["visits"]}),
        json!({"rank_by": ["id", "asc"], "limit": 1, "facets": ["team"]}),
        json!({"aggregate_by": {"sum": ["Sum", "salary"]}}),
        json!({"aggregate_by": {"all": ["Count"]}, "group_by": ["team"], "limit": 10}),
    ];
    let queries = valid
        .into_iter()
        .map(|body| (body, true))
        .chain(invalid.map(|body| (body, false)));
    let mut all: Vec<_> = queries
        .map(|(body, is_valid)| {
            (
                "POST",
                format!("/v2/namespaces/{namespace}/query"),
                body,
                is_valid,
            )
        })
        .collect();
    for (rest, is_valid) in [
        ("", true),
        ("/schema", true),
        ("/metadata", true),
        ("/documents/6", true),
        ("/documents/2", false),
    ] {
        all.push((
            "GET",
            format!("/v1/namespaces/{namespace}{rest}"),
            Value::Null,
            is_valid,
        ));
    }
    all.push((
        "POST",
        format!("/v1/query?namespace={namespace}"),
        json!({"vector": [3, 2], "limit": 6}),
        true,
    ));
    all.push((
        "POST",
        format!("/v1/hybrid-query?namespace={namespace}"),
        json!({"vector": [3, 2], "limit": 6, "text_query": "merger harbour"}),
        true,
    ));
    all
}

#[tokio::test]
async fn restricted_key_gets_the_responses_of_a_namespace_with_only_its_documents() {
    let mut twins = Twins::new().await;
    twins.write(0..120, 0).await;
    twins.compare("t").await;
    // Odd documents enter and leave the filter; even ones change only in hidden attributes.
    twins.write(60..150, 1).await;
    twins.compare("t").await;
    for step in ["flush", "compact"] {
        twins
            .both(&format!("/v1/namespaces/t/{step}"), Value::Null)
            .await;
        twins.compare("t").await;
    }
    twins
        .both("/v2/namespaces/t2", json!({"branch_from_namespace": "t"}))
        .await;
    twins.whole = twins.whole.another().await;
    twins.compare("t").await;
    twins.compare("t2").await;
}

#[tokio::test]
async fn explanations_and_recall_of_an_indexed_search_count_only_visible_documents() {
    let twins = Twins::new().await;
    twins.write(0..3_000, 0).await;
    twins
        .whole
        .admin("POST", "/v1/namespaces/t/flush", Value::Null)
        .await;
    let (server, key) = (&twins.whole, &twins.key);
    let near = json!({"rank_by": ["vector", "ANN", [3, 2]], "limit": 50, "explain": true});
    let found = server.query(key, near).await.ok();
    assert!(crate::rig::ids(&found).iter().all(|id| id % 3 == 0));
    let plan = server
        .call(key, "POST", "/v2/namespaces/t/explain_query", all_rows())
        .await
        .ok();
    let plan = plan["plan_text"].as_str().expect("a plan");
    assert!(
        plan.contains("1000 rows live") && !plan.contains("3000") && !plan.contains("segment "),
        "{plan}"
    );
    let explanation = found["rows"][0]["$explain"].to_string();
    assert!(
        explanation.contains("1000")
            && !["3000", "2000", "team"]
                .iter()
                .any(|hidden| explanation.contains(hidden)),
        "{}",
        found["rows"][0]
    );
    let recall = server
        .call(
            key,
            "POST",
            "/v1/namespaces/t/_debug/recall",
            json!({"include_ground_truth": true}),
        )
        .await
        .ok();
    let truths = recall["ground_truth"].as_array().expect("searches");
    let ids: Vec<u64> = truths
        .iter()
        .flat_map(|truth| crate::rig::ids(&json!({"rows": truth["nearest_neighbors"]})))
        .collect();
    assert!(
        !ids.is_empty() && ids.iter().all(|id| id % 3 == 0),
        "{ids:?}"
    );
}

#[tokio::test]
async fn restricted_key_cannot_fork_or_use_allow_degraded_or_disable_cache() {
    let twins = Twins::new().await;
    twins.write(0..9, 0).await;
    let (server, key) = (&twins.whole, &twins.key);
    server
        .call(
            key,
            "POST",
            "/v2/namespaces/t2",
            json!({"branch_from_namespace": "t"}),
        )
        .await
        .refused(
            403,
            "the role `write` in namespace `t2`: a key or token with a filter or hidden attributes can only read",
        );
    let (own, copy) = (
        server.scoped("own", "admin", &["own"]).await,
        json!({"source_namespace": "t", "source_api_key": key}),
    );
    server
        .call(
            &own,
            "POST",
            "/v2/namespaces/own",
            json!({"copy_from_namespace": copy}),
        )
        .await
        .refused(403, "concerns all documents");
    for option in ["allow_degraded", "disable_cache"] {
        server
            .query(
                key,
                json!({"rank_by": ["id", "asc"], "limit": 1, option: true}),
            )
            .await
            .refused(403, option);
    }
}

#[tokio::test]
async fn row_security_filter_that_does_not_fit_the_schema_matches_no_document() {
    let server = Server::new().await;
    server.write(upsert(0..3)).await.ok();
    for (name, filter) in [("missing", "team != 'b'"), ("mistyped", "n != 'b'")] {
        let key = server
            .key(json!({"name": name, "role": "read", "namespaces": "t", "filter": filter}))
            .await;
        assert_eq!(server.query(&key, all_rows()).await.ok()["rows"], json!([]));
        server
            .admin("POST", "/v1/namespaces/t/flush", Value::Null)
            .await;
    }
}

#[tokio::test]
async fn row_security_policy_applies_to_websockets_and_followed_change_feeds() {
    let twins = Twins::new().await;
    twins.write(0..3, 0).await;
    let mut feed = twins.whole.follow(&twins.key).await;
    let mut events = feed.next().await.expect("a page");
    twins.write(3..6, 0).await;
    events += &feed.next().await.expect("a page");
    assert_eq!(events.matches("\"$change\"").count(), 2, "{events}");
    assert!(
        events.contains("\"id\":3") && !events.contains("salary"),
        "{events}"
    );
    let bearer = format!("Bearer {}", twins.key);
    serving(twins.whole.app.clone(), async |address| {
        for (path, query) in [
            ("/v1/namespaces/t/query/stream", all_rows()),
            (
                "/ws/query-stream?namespace=t",
                json!({"vector": [0, 1], "limit": 9}),
            ),
        ] {
            let mut socket = connect(&address, path, &[("authorization", &bearer)])
                .await
                .expect("a socket");
            let rows = json!(converse(&mut socket, query).await.0);
            assert_includes(&rows, json!([{}, {}]));
            assert!(!rows.to_string().contains("salary"), "{rows}");
        }
        let mut socket = connect(
            &address,
            "/ws/query-stream?namespace=t",
            &[("authorization", &bearer)],
        )
        .await
        .expect("a socket");
        assert_eq!(
            converse(
                &mut socket,
                json!({"vector": [0, 1], "limit": 9, "namespace": "u"})
            )
            .await
            .1["type"],
            "forbidden"
        );
    })
    .await;
}
