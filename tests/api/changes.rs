//! Queries with `since`: change feeds, their streams, and changes to ranked results.

mod copies;

use std::collections::BTreeMap;

use elacsym_engine::runtime::SeededEntropy;
use elacsym_engine::types::Entropy;
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tower::ServiceExt;

use super::branches::{books, compact, fill};
use super::request;
use super::rig::{QUERY, Rig, assert_includes, forgetful};

/// Reads all pages of a feed. Returns its rows and `next_since`.
async fn pages(rig: &Rig, mut body: Value) -> (Vec<Value>, Value) {
    let mut rows = Vec::new();
    loop {
        let mut page = rig.query(body.clone()).await;
        rows.extend(page["rows"].as_array().expect("rows").iter().cloned());
        body["cursor"] = page["next_cursor"].take();
        if body["cursor"].is_null() {
            return (rows, page["next_since"].take());
        }
        assert_eq!(page["next_since"], Value::Null);
    }
}

fn by_id(rows: &Value) -> BTreeMap<u64, Value> {
    rows.as_array()
        .expect("rows")
        .iter()
        .map(|row| (row["id"].as_u64().expect("an id"), row.clone()))
        .collect()
}

/// The feed that leads from one set of documents to another.
fn difference(old: &BTreeMap<u64, Value>, new: &BTreeMap<u64, Value>) -> Vec<Value> {
    let mut rows: BTreeMap<u64, Value> = old
        .keys()
        .filter(|id| !new.contains_key(id))
        .map(|id| (*id, json!({"id": id, "$change": "left"})))
        .collect();
    for (id, row) in new.iter().filter(|(id, row)| old.get(id) != Some(row)) {
        rows.entry(*id).or_insert(row.clone())["$change"] = json!(if old.contains_key(id) {
            "changed"
        } else {
            "added"
        });
    }
    rows.into_values().collect()
}

#[tokio::test]
async fn feed_equals_the_diff_of_full_reads_across_maintenance_loads_and_restores() {
    for seed in 0..8 {
        let entropy = SeededEntropy::new(seed);
        let below = |bound: u64| (entropy.next_u128() % u128::from(bound)) as u64;
        let mut rig = Rig::with(|options| options.history_ms = u64::MAX);
        match seed {
            0 => rig.load_golden("unversioned").await,
            1 => rig.load_golden("arrow-dialect").await,
            _ => {}
        }
        let filters = [Value::Null, json!(["n", "Lt", 2])];
        let mut states = vec![(json!({"seq": 0}), [BTreeMap::new(), BTreeMap::new()])];
        rig.write(json!({"upsert_rows": [{"id": 0, "n": 0}]})).await;
        for round in 0..24 {
            let rows: Vec<Value> = (below(30)..)
                .step_by(3)
                .take(1 + below(6) as usize)
                .map(|id| json!({"id": id, "n": below(4)}))
                .collect();
            match below(10) {
                0 => drop(rig.post("flush").await),
                1 => compact(&rig, "t").await,
                2 => rig.restart().await,
                3 => drop(
                    rig.write(
                        json!({"deletes": rows.iter().map(|row| &row["id"]).collect::<Vec<_>>()}),
                    )
                    .await,
                ),
                4 => drop(rig.ok("POST", "bulk?format=json", json!(rows)).await),
                7 => drop(
                    rig.call(
                        "POST",
                        &format!("documents/{}/soft-delete", below(30)),
                        Value::Null,
                    )
                    .await,
                ),
                8 if rig.call("POST", "snapshots", json!({"name": "s"})).await.0 == 409 => {
                    drop(rig.post("snapshots/s/restore").await)
                }
                _ => drop(rig.write(json!({"upsert_rows": rows})).await),
            }
            let (mut now, mut next) = ([BTreeMap::new(), BTreeMap::new()], Value::Null);
            for (at, filter) in filters.iter().enumerate() {
                now[at] = by_id(&rig.query(json!({"rank_by": ["id", "asc"], "limit": 99, "include_attributes": true, "filters": filter})).await["rows"]);
                for (since, then) in [
                    &states[below(states.len() as u64) as usize],
                    &states[states.len() - 1],
                ] {
                    let found;
                    (found, next) = pages(&rig, json!({"since": since, "limit": 1 + below(8), "include_attributes": true, "filters": filter})).await;
                    assert_eq!(
                        found,
                        difference(&then[at], &now[at]),
                        "seed {seed}, round {round}, since {since}, {filter}"
                    );
                }
            }
            states.push((next, now));
        }
    }
}

#[tokio::test]
async fn large_feed_reports_only_changed_rows_after_compaction() {
    let rig = Rig::new();
    let rows = |ids: std::ops::Range<u64>, n: u64| {
        Value::from_iter(ids.map(|id| json!({"id": format!("k{id:05}"), "n": n})))
    };
    rig.write(json!({"upsert_rows": rows(0..20_000, 0)})).await;
    rig.ok("POST", "snapshots", json!({"name": "s"})).await;
    rig.write(json!({"upsert_rows": rows(8_190..8_195, 1), "deletes": ["k00000", "k19999"]}))
        .await;
    compact(&rig, "t").await;
    let (found, _) = pages(&rig, json!({"since": {"snapshot": "s"}, "limit": 3})).await;
    let found: Vec<String> = found
        .iter()
        .map(|row| format!("{} {}", row["id"], row["$change"]).replace('"', ""))
        .collect();
    assert_eq!(
        found.join(", "),
        "k00000 left, k08190 changed, k08191 changed, k08192 changed, k08193 changed, k08194 changed, k19999 left"
    );
    assert_eq!(
        pages(&rig, json!({"since": {"seq": 0}, "limit": 7_000}))
            .await
            .0
            .len(),
        19_998
    );
}

#[tokio::test]
async fn expired_document_leaves_the_feed_without_a_write() {
    let mut rig = Rig::new();
    let seq = rig
        .write(json!({"upsert_rows": [{"id": 1, "$ttl_seconds": 60}, {"id": 2}]}))
        .await["seq"]
        .take();
    assert_eq!(
        pages(&rig, json!({"since": {"seq": seq}})).await.0,
        Vec::<Value>::new()
    );
    rig.clock.advance_ms(60_000);
    rig.in_every_place(async |rig| {
        assert_eq!(
            pages(rig, json!({"since": {"seq": seq}})).await.0,
            [json!({"id": 1, "$change": "left"})]
        )
    })
    .await;
    let next = pages(&rig, json!({"since": {"seq": seq}})).await.1;
    assert_eq!(
        pages(&rig, json!({"since": next})).await.0,
        Vec::<Value>::new()
    );
}

#[tokio::test]
async fn change_feed_of_a_ranked_query_lists_rows_that_entered_changed_or_left() {
    let mut rig = Rig::new();
    let seq = rig.write(books(10..20, 1)).await["seq"].take();
    rig.write(books(9..11, 2)).await;
    rig.write(books(19..20, 2)).await;
    let nearest = json!({"rank_by": ["vector", "ANN", [0, 1]], "limit": 3, "include_attributes": ["edition"], "since": {"seq": seq}});
    let expected = json!([{"id": 9, "$dist": 81.0, "edition": 2, "$change": "added"}, {"id": 10, "$dist": 100.0, "edition": 2, "$change": "changed"}, {"id": 12, "$change": "left"}]);
    rig.in_every_place(async |rig| {
        assert_includes(&rig.query(nearest.clone()).await, json!({"rows": expected}));
        assert_includes(
            &rig.query(json!({"search": "number9", "limit": 3, "since": {"seq": 0}}))
                .await,
            json!({"rows": [{"id": 9, "$change": "added"}]}),
        );
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn followed_feed_sends_later_commits_of_any_server_and_resumes_by_event_id() {
    let mut rig = Rig::new();
    let writer = rig.another();
    writer
        .write(json!({"upsert_rows": [{"id": 1}, {"id": 2}, {"id": 3}]}))
        .await;
    let open = async |last_event: Option<&str>| {
        let mut sent = request(
            "POST",
            QUERY,
            json!({"since": {"seq": 0}, "follow": true, "limit": 2}).to_string(),
        );
        for (name, value) in [
            ("accept", Some("text/event-stream")),
            ("accept-encoding", Some("gzip")),
            ("last-event-id", last_event),
        ] {
            sent.headers_mut().extend(value.map(|value| {
                (
                    name.parse::<axum::http::HeaderName>().expect("a name"),
                    value.parse().expect("a value"),
                )
            }));
        }
        rig.app
            .clone()
            .oneshot(sent)
            .await
            .expect("infallible")
            .into_body()
    };
    // The rows up to the next event id, and that id.
    let next = async |body: &mut axum::body::Body| {
        let mut text = String::new();
        while !text.contains("\nid: ") {
            let frame = body
                .frame()
                .await
                .expect("the stream stays open")
                .expect("a frame");
            text += std::str::from_utf8(frame.data_ref().expect("data")).expect("UTF-8");
        }
        let rows = text
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line.strip_prefix("data: ")?).ok())
            .filter(|event| event["complete"].is_null());
        (
            Value::from_iter(rows),
            text.rsplit("id: ").next().expect("an id").trim().to_owned(),
        )
    };
    let mut body = open(None).await;
    let (rows, id) = next(&mut body).await;
    assert_eq!(
        rows,
        json!([{"id": 1, "$change": "added"}, {"id": 2, "$change": "added"}, {"id": 3, "$change": "added"}])
    );
    assert_eq!(
        next(&mut body).await,
        (json!([]), id.clone()),
        "a heartbeat"
    );
    writer.write(json!({"deletes": [2]})).await;
    for body in [&mut body, &mut open(Some(&id)).await] {
        assert_eq!(next(body).await.0, json!([{"id": 2, "$change": "left"}]));
    }
    writer.ok("DELETE", "/v2/namespaces/t", Value::Null).await;
    let rest = body.collect().await.expect("the stream ends").to_bytes();
    assert!(String::from_utf8_lossy(&rest).contains("namespace_not_found"));
}

#[tokio::test]
async fn invalid_change_feed_request_is_refused_with_its_cause() {
    let mut rig = Rig::with(forgetful);
    fill(&rig).await;
    let (_, stale) = pages(&rig, json!({"since": {"seq": 0}})).await;
    let cursor = rig.query(json!({"since": {"seq": 0}, "limit": 1})).await["next_cursor"].take();
    rig.ok("DELETE", "/v2/namespaces/t", Value::Null).await;
    for _ in 0..3 {
        fill(&rig).await;
        compact(&rig, "t").await;
    }
    rig.collect().await;
    let zero = json!({"seq": 0});
    for (body, status, part) in [
        (json!({"since": stale}), 410, "no longer retained"),
        (
            json!({"since": {"seq": 3}}),
            410,
            "no longer retained: clear the copy, and send `since` {\"seq\": 0}",
        ),
        (json!({"since": {"seq": 9_999}}), 400, "future"),
        (json!({"since": 3}), 422, "since"),
        (
            json!({"since": {"timestamp": "yesterday"}}),
            400,
            "expected a time",
        ),
        (
            json!({"since": {"seq": 1}, "cursor": cursor}),
            400,
            "`cursor` is invalid",
        ),
        (
            json!({"since": zero, "offset": 1}),
            400,
            "pages by `cursor`",
        ),
        (
            json!({"since": zero, "aggregate_by": {"n": ["Count"]}}),
            400,
            "not aggregates",
        ),
        (
            json!({"since": zero, "filters": ["edition", "Eq", "text"]}),
            400,
            "edition",
        ),
        (
            json!({"since": zero, "follow": true}),
            400,
            "text/event-stream",
        ),
        (
            json!({"rank_by": ["id", "desc"], "limit": 1, "follow": true}),
            400,
            "needs a change feed",
        ),
    ] {
        rig.refused("POST", QUERY, body, status, part).await;
    }
}
