//! A consumer that applies the changes to its copy has what the same query returns now.

use std::collections::BTreeMap;
use std::sync::Arc;

use elacsym_engine::query::reply::{ComputedValue, SubqueryResult};
use elacsym_engine::query::request::{Query, QueryRequest, RankBy};
use elacsym_engine::runtime::SeededEntropy;
use elacsym_engine::types::policy::RowPolicy;
use elacsym_engine::types::{Entropy, NamespaceName, WalSeq};
use serde_json::{Value, json};

use super::{by_id, pages};
use crate::branches::compact;
use crate::rig::{QUERY, Rig, WRITE};

struct Consumer {
    query: Value,
    since: Value,
    copy: BTreeMap<u64, Value>,
}

impl Consumer {
    fn new(mut query: Value) -> Self {
        query["include_attributes"] = json!(true);
        Self {
            query,
            since: json!({"seq": 0}),
            copy: BTreeMap::new(),
        }
    }

    /// Applies the changes and compares. Returns whether the query is valid at present.
    async fn catch_up(&mut self, rig: &Rig, context: &str) -> bool {
        let (mut plain, mut changes) = (self.query.clone(), self.query.clone());
        changes["since"] = self.since.clone();
        if plain["rank_by"].is_null() {
            (plain["rank_by"], plain["limit"]) = (json!(["id", "asc"]), json!(99));
            changes["limit"] = json!(4);
        }
        let (status, expected) = rig.call("POST", QUERY, plain).await;
        if status != 200 {
            assert_eq!(
                (status, rig.call("POST", QUERY, changes).await.0),
                (400, 400)
            );
            return false;
        }
        let rows;
        (rows, self.since) = pages(rig, changes.clone()).await;
        for mut row in rows {
            let id = row["id"].as_u64().expect("an id");
            let change = row.as_object_mut().and_then(|row| row.remove("$change"));
            if change == Some(json!("left")) {
                self.copy.remove(&id);
            } else {
                self.copy.insert(id, row);
            }
        }
        assert_eq!(self.copy, by_id(&expected["rows"]), "{context}: {changes}");
        true
    }
}

/// Makes one random change. The schema may refuse it.
#[allow(clippy::future_not_send, reason = "the test runs on one thread")]
async fn act(rig: &mut Rig, below: &impl Fn(u64) -> u64) {
    let id = below(12);
    let word = ["run", "running", "Run"][below(3) as usize];
    let write = match below(18) {
        0 => return drop(rig.post("flush").await),
        1 => return compact(rig, "t").await,
        2 => return rig.restart().await,
        3 => {
            if rig.call("POST", "snapshots", json!({"name": "s"})).await.0 == 409 {
                rig.post("snapshots/s/restore").await;
            }
            return;
        }
        4 => {
            let verb = ["soft-delete", "restore"][below(2) as usize];
            let path = format!("documents/{id}/{verb}");
            return drop(rig.call("POST", &path, Value::Null).await);
        }
        5 | 6 => return rig.clock.advance_ms(1_000),
        7 => json!({"deletes": [id]}),
        8 => json!({"schema": {(["a", "t", "o", "o.k"][below(4) as usize]): {"drop": true}}}),
        9 => json!({"schema": {"a": {"type": "int", "filterable": below(3) > 0}}}),
        10 => {
            json!({"schema": {"t": {"type": "string", "full_text_search": {"stemming": below(2) == 0}}}})
        }
        11 => json!({"upsert_rows": [{"id": id, "a": word}]}),
        12 => json!({"upsert_rows": [{"id": id, "o": {"j": below(2)}}]}),
        13 => json!({"upsert_rows": [{"id": id, "o.k": below(2), "t": word}]}),
        14 => json!({"patch_rows": [{"id": id, "a": below(3)}], "deletes": [id + 1]}),
        15 => {
            json!({"upsert_rows": [{"id": id, "n": below(9), "$ttl_seconds": 1}, {"id": id + 1, "n": below(9), "$ttl_seconds": 2}]})
        }
        _ => json!({"upsert_rows": [{"id": id, "a": below(3), "n": below(9), "t": word}]}),
    };
    let (status, answer) = rig.call("POST", WRITE, write).await;
    assert!(matches!(status, 200 | 400), "{answer}");
}

#[tokio::test]
async fn applied_changes_reproduce_the_query_result_over_random_histories() {
    let queries = [
        json!({}),
        json!({"filters": ["a", "NotEq", 1]}),
        json!({"filters": ["Or", [["a", "Eq", null], ["o.k", "Eq", 1]]]}),
        json!({"filters": ["t", "ContainsAllTokens", "run"]}),
        json!({"filters": ["$expires_at", "Eq", null]}),
        json!({"rank_by": ["n", "desc"], "limit": 2}),
        json!({"rank_by": ["id", "asc"], "limit": 2, "offset": 1}),
        json!({"rank_by": ["id", "desc"], "limit": {"total": 4, "per": {"attributes": ["a"], "limit": 1}}}),
    ];
    let mut n_compared = [0; 8];
    for seed in 0..4 {
        let entropy = SeededEntropy::new(seed);
        let below = |bound: u64| (entropy.next_u128() % u128::from(bound)) as u64;
        let mut rig = Rig::with(|options| options.history_ms = u64::MAX);
        let rows =
            (0..8).map(|id| json!({"id": id, "n": id, "a": id % 3, "o.k": id % 2, "t": "running"}));
        let schema = json!({"t": {"type": "string", "full_text_search": true}});
        rig.write(json!({"upsert_rows": Value::from_iter(rows), "schema": schema}))
            .await;
        let mut consumers = queries.clone().map(Consumer::new);
        for round in 0..40 {
            for (consumer, n_compared) in consumers.iter_mut().zip(&mut n_compared) {
                if below(2) == 0
                    && consumer
                        .catch_up(&rig, &format!("seed {seed}, round {round}"))
                        .await
                {
                    *n_compared += 1;
                }
            }
            act(&mut rig, &below).await;
        }
    }
    assert!(n_compared.iter().all(|n| *n > 5), "{n_compared:?}");
}

/// The changes as text, such as `1 left, 2 added`.
async fn listed(rig: &Rig, query: Value) -> String {
    let rows = pages(rig, query).await.0.into_iter();
    let rows = rows.map(|row| format!("{} {}", row["id"], row["$change"]).replace('"', ""));
    rows.collect::<Vec<_>>().join(", ")
}

#[tokio::test]
async fn since_query_may_use_attributes_and_index_options_added_later() {
    let mut rig = Rig::new();
    let rows =
        json!([{"id": 1, "note": "red fox"}, {"id": 3, "note": "red"}, {"id": 4, "note": "blue"}]);
    let schema = json!({"note": {"type": "string", "filterable": false}});
    rig.write(json!({"upsert_rows": rows, "schema": schema}))
        .await;
    let in_tail = json!({"seq": 2});
    rig.post("flush").await;
    rig.ok("POST", "snapshots", json!({"name": "s"})).await;
    let schema = json!({"note": {"type": "string", "filterable": true, "regex": true, "full_text_search": true}});
    let row = json!({"id": 2, "archived": true, "$ttl_seconds": 60});
    rig.write(json!({"upsert_rows": [row], "deletes": [1, 4], "schema": schema}))
        .await;
    rig.in_every_place(async |rig| {
        for (query, expected) in [
            (
                json!({"filters": ["archived", "NotEq", true]}),
                "1 left, 4 left",
            ),
            (json!({"filters": ["archived", "Eq", true]}), "2 added"),
            (
                json!({"filters": ["archived", "Eq", null]}),
                "1 left, 4 left",
            ),
            (
                json!({"filters": ["Or", [["archived", "Eq", true], ["id", "Eq", 1]]]}),
                "1 left, 2 added",
            ),
            (
                json!({"filters": ["$expires_at", "Eq", null]}),
                "1 left, 4 left",
            ),
            (json!({"filters": ["note", "Eq", "blue"]}), "4 left"),
            (json!({"filters": ["note", "Regex", "^red"]}), "1 left"),
            (
                json!({"filters": ["note", "ContainsAllTokens", "red"]}),
                "1 left",
            ),
            (
                json!({"rank_by": ["archived", "desc"], "limit": 2}),
                "2 added, 1 left",
            ),
            (
                json!({"rank_by": ["note", "BM25", "red"], "limit": 9}),
                "1 left",
            ),
        ] {
            for since in [&in_tail, &json!({"snapshot": "s"})] {
                let mut query = query.clone();
                query["since"] = since.clone();
                assert_eq!(listed(rig, query.clone()).await, expected, "{query}");
            }
        }
    })
    .await;
}

#[tokio::test]
async fn dropping_an_attribute_reports_the_documents_that_had_it_as_changed() {
    let mut rig = Rig::new();
    rig.write(json!({"upsert_rows": [{"id": 1, "x": "a"}, {"id": 2}]}))
        .await;
    rig.write(json!({"schema": {"x": {"drop": true}}})).await;
    let since = json!({"seq": 2});
    assert_eq!(listed(&rig, json!({"since": since})).await, "1 changed");
    rig.write(json!({"upsert_rows": [{"id": 3, "x": "a"}]}))
        .await;
    let filtered = json!({"since": since, "filters": ["x", "Eq", "a"]});
    rig.in_every_place(async |rig| {
        assert_eq!(listed(rig, filtered.clone()).await, "1 left, 3 added")
    })
    .await;
    rig.write(json!({"schema": {"x": {"drop": true}}})).await;
    rig.write(json!({"upsert_rows": [{"id": 4, "x": 7}]})).await;
    let unfit = json!({"since": since, "filters": ["x", "Eq", 7]});
    rig.refused("POST", QUERY, unfit, 410, "clear the copy")
        .await;
}

#[tokio::test]
async fn ranked_changes_track_successive_expiries_without_a_commit() {
    let rig = Rig::new();
    let rows = (1..5).map(|id| json!({"id": id, "$ttl_seconds": id}));
    rig.write(json!({"upsert_rows": Value::from_iter(rows)}))
        .await;
    let mut consumer = Consumer::new(json!({"rank_by": ["$expires_at", "asc"], "limit": 1}));
    for second in 0..5 {
        assert!(consumer.catch_up(&rig, &format!("second {second}")).await);
        rig.clock.advance_ms(1_000);
    }
}

#[tokio::test]
async fn expiry_is_not_missed_by_a_server_whose_clock_is_behind_the_writer() {
    let writer = Rig::new();
    let mut reader = Rig::on(Arc::clone(&writer.store) as _, |_| {});
    reader.restart().await;
    writer
        .write(json!({"upsert_rows": [{"id": 1, "$ttl_seconds": 5}]}))
        .await;
    writer.clock.advance_ms(10_000);
    writer.write(json!({"upsert_rows": [{"id": 2}]})).await;
    let mut lists = vec![listed(&reader, json!({"since": {"seq": 2}})).await];
    reader.clock.advance_ms(10_000);
    lists.push(listed(&reader, json!({"since": {"seq": 3}})).await);
    assert_eq!(lists, ["1 left, 2 added", ""]);
}

/// The feed of a reader who sees the documents that match `filter`, and never the attribute `readers`.
async fn restricted(rig: &Rig, filter: Value, since: u64) -> String {
    let policy = RowPolicy {
        filter: Some(elacsym_engine::filter::parse(&filter).expect("a filter")),
        hidden: vec!["readers".to_owned()],
    };
    let request = QueryRequest {
        since: Some(WalSeq(since).into()),
        policy: Some(Arc::new(policy)),
        ..Query::new(RankBy::Id, 9).into()
    };
    let name = NamespaceName::parse("t").expect("a name");
    let found = rig
        .engine
        .query(&name, &request)
        .await
        .expect("changes")
        .found;
    let rows = found.into_iter().flat_map(SubqueryResult::into_rows);
    let rows = rows.map(|row| match row.computed.as_slice() {
        [(_, ComputedValue::Change(change))] => format!("{} {change:?}", row.id),
        other => panic!("{other:?}"),
    });
    rows.collect::<Vec<_>>().join(", ")
}

#[tokio::test]
async fn restricted_feed_reports_only_the_documents_that_its_reader_sees_or_saw() {
    let mut rig = Rig::new();
    let rows = |readers: [&[&str]; 4]| {
        Value::from_iter(
            (1..)
                .zip(readers)
                .map(|(id, readers)| json!({"id": id, "readers": readers})),
        )
    };
    rig.write(json!({"upsert_rows": rows([&["sales"], &["board"], &["sales"], &["board"]])}))
        .await;
    rig.write(json!({"patch_rows": rows([&["board"], &["sales"], &["sales", "board"], &[]])}))
        .await;
    let sales = json!(["readers", "Contains", "sales"]);
    rig.in_every_place(async |rig| {
        assert_eq!(
            restricted(rig, sales.clone(), 2).await,
            "1 Left, 2 Added, 3 Changed"
        )
    })
    .await;
    // A filter on an unknown attribute shows nothing, so the deletion of 4 is none of this reader's business.
    rig.write(json!({"upsert_rows": [{"id": 5, "team": "x"}], "deletes": [4]}))
        .await;
    assert_eq!(
        restricted(&rig, json!(["team", "NotEq", "x"]), 3).await,
        "1 Added, 2 Added, 3 Added"
    );
    rig.write(json!({"schema": {"readers": {"drop": true}}}))
        .await;
    assert_eq!(restricted(&rig, sales, 3).await, "2 Left, 3 Left");
}
