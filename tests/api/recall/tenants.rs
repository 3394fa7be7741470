//! The attribute that is declared as the tenant's: its rules, and searches in a tenant's own codes.

use std::cell::Cell;
use std::sync::Arc;

use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::store::Bucket;
use elacsym_engine::store::object::ObjectBucket;
use elacsym_engine::types::NamespaceName;
use serde_json::{Value, json};

use super::corpus::{Corpus, TOPICS};
use super::filters::post_with_key;
use crate::cold::server;
use crate::rig::{QUERY, Rig, ids};
use crate::text::ask;
use crate::{DIGEST, app_over, request, send};

const SCHEMA: &str = "/v1/namespaces/t/schema";
const EXPLAIN: &str = "/v2/namespaces/t/explain_query";

async fn declare(rig: &Rig, schema: Value) -> (u16, Value) {
    let app = app_over(rig.engine.clone(), &[]);
    let (status, _, answer) = send(&app, request("POST", SCHEMA, schema.to_string())).await;
    (status.as_u16(), answer)
}

/// Waits until every segment has its new index file.
async fn until_indexed(rig: &Rig, query: &Value) {
    for _ in 0..600 {
        if !rig
            .ok("POST", EXPLAIN, query.clone())
            .await
            .to_string()
            .contains("vector index")
        {
            return;
        }
        sleep_ms(100).await;
    }
    panic!("a segment lacks the codes of its tenants");
}

#[tokio::test]
async fn one_filterable_attribute_of_a_naming_type_can_be_the_tenant() {
    let rig = Rig::with(|_| {});
    let first = json!({"upsert_rows": [{"id": 1, "a": "x", "b": 1}], "schema": {"a": {"type": "string", "tenant": true}}});
    rig.write(first).await;
    for (schema, cause) in [
        (
            json!({"b": {"type": "int", "tenant": true}}),
            "found `a` and `b`",
        ),
        (
            json!({"c": {"type": "[]string", "tenant": true}}),
            "needs type string, int, uint or uuid",
        ),
        (
            json!({"a": {"type": "string", "filterable": false}}),
            "needs `filterable`",
        ),
    ] {
        let (status, answer) = declare(&rig, schema).await;
        assert!(
            status == 400 && answer.to_string().contains(cause),
            "{status} {answer}"
        );
    }
    let (_, schema) = declare(&rig, json!({"a": "string"})).await;
    assert_eq!(schema["a"]["tenant"], true, "a bare type keeps it");
    let (_, schema) = declare(
        &rig,
        json!({"a": {"type": "string", "tenant": false}, "b": {"type": "int", "tenant": true}}),
    )
    .await;
    assert_eq!(
        [&schema["a"]["tenant"], &schema["b"]["tenant"]],
        [&Value::Null, &json!(true)]
    );
}

#[tokio::test(start_paused = true)]
async fn tenant_that_is_declared_later_is_found_in_its_own_codes_by_a_filter_or_a_key() {
    const ROWS: usize = 30_000;
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    let rig = Rig::on(Arc::clone(&bucket), |options| {
        options.compaction.enabled = false
    });
    let mut corpus = Corpus::new(rig, 128, 12, 0.1);
    // Tenant 0 has a third of the rows, and tenant 14 too few for blocks of its own.
    let topic = |row: usize| match (row % 3, row / 3 % TOPICS) {
        (0, topic) => topic / 15 * 15,
        (_, topic) if topic % 15 == 14 && !row.is_multiple_of(49) => 1,
        (_, topic) => topic,
    };
    for rows in [0..ROWS / 2, ROWS / 2..ROWS] {
        corpus.add(rows.map(topic)).await;
    }
    let name = NamespaceName::parse("t").expect("a name");
    corpus
        .rig
        .engine
        .compact(&name, true)
        .await
        .expect("a build");
    assert_eq!(
        declare(
            &corpus.rig,
            json!({"tenant": {"type": "int", "tenant": true}})
        )
        .await
        .0,
        200
    );
    let probe = json!({"rank_by": ["vector", "ANN", vec![0; 128]], "filters": ["tenant", "Eq", 0], "limit": 1});
    until_indexed(&corpus.rig, &probe).await;
    let or = json!(["Or", [["tenant", "Eq", 2], ["tenant", "In", [14, 99]]]]);
    type Admits = fn(usize) -> bool;
    let cases: [(Value, Admits, u64); 4] = [
        (json!(["tenant", "Eq", 0]), |topic| topic % 15 == 0, 360),
        (json!(["tenant", "Eq", 14]), |topic| topic % 15 == 14, 12),
        (or, |topic| matches!(topic % 15, 2 | 14), 64),
        (
            json!(["And", [["topic", "Lt", 30], ["tenant", "Eq", 3]]]),
            |topic| topic % 15 == 3 && topic < 30,
            52,
        ),
    ];
    for (filter, is_match, max_kilobytes) in cases {
        let round_trips = Cell::new(0);
        let first_query = async |_: &Rig, mut query: Value| {
            query["filters"] = filter.clone();
            let answer = ask(&server(&bucket, 9), "POST", QUERY, query).await;
            let count = answer["performance"]["round_trips"].as_u64();
            round_trips.set(round_trips.get().max(count.expect("a number")));
            answer
        };
        let recall = corpus.recall(0..20, is_match, first_query).await;
        let query = json!({"rank_by": probe["rank_by"], "filters": filter, "limit": 1});
        let estimate = corpus.rig.ok("POST", "query/estimate", query.clone()).await;
        let n_codes = estimate["estimated_nodes_visited"]
            .as_f64()
            .expect("a number");
        // Other conditions spare none of the codes of a tenant.
        let is_scanned =
            |topic: usize| (0..TOPICS).any(|other| other % 15 == topic % 15 && is_match(other));
        let n_tenant_rows = (0..ROWS).filter(|row| is_scanned(topic(*row))).count();
        assert!(
            (n_codes - n_tenant_rows as f64).abs() <= 5.0,
            "{filter}: expected {n_tenant_rows} codes, and no leaf or cluster: {estimate}"
        );
        let plan = corpus.rig.ok("POST", EXPLAIN, query).await.to_string();
        let (_, rest) = plan.split_once("tenants: ").expect("a line on tenants");
        let (code_bytes, _) = rest.split_once(' ').expect("a size");
        let code_bytes: u64 = code_bytes.parse().expect("a number");
        let case = format!("{filter}: {round_trips:?}, {code_bytes} bytes, recall {recall}");
        assert!(
            round_trips.get() <= 5 && code_bytes <= max_kilobytes << 10 && recall >= 0.975,
            "{case}"
        );
    }
    let app = app_over(corpus.rig.engine.clone(), &[DIGEST]);
    let spec =
        json!({"name": "k", "role": "read", "namespaces": "t", "filter": ["tenant", "Eq", 7]});
    let created = post_with_key(&app, "secret", "/v1/admin/keys", spec).await;
    let by_key = async |_: &Rig, query| {
        post_with_key(&app, created["key"].as_str().expect("a key"), QUERY, query).await
    };
    assert!(corpus.recall(0..20, |topic| topic % 15 == 7, by_key).await >= 0.975);

    // A row changes its tenant, and a merge writes the codes again.
    let moved = ids(&corpus.rig.query(probe.clone()).await)[0];
    corpus
        .rig
        .write(json!({"patch_rows": [{"id": moved, "tenant": 99}]}))
        .await;
    for route in ["flush", "compact"] {
        corpus.rig.post(route).await;
        let mut query = probe.clone();
        assert_ne!(
            ids(&corpus.rig.query(query.clone()).await),
            [moved],
            "{route}"
        );
        query["filters"][2] = 99.into();
        assert_eq!(ids(&corpus.rig.query(query).await), [moved], "{route}");
    }
}

#[tokio::test]
async fn damaged_codes_of_tenants_give_exact_answers() {
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    let mut corpus = Corpus::new(Rig::on(Arc::clone(&bucket), |_| {}), 128, 12, 0.1);
    let first = json!({"upsert_rows": [{"id": 0, "tenant": 0}], "schema": {"tenant": {"type": "int", "tenant": true}}});
    corpus.rig.write(first).await;
    corpus.add((0..6_000).map(|row| row % TOPICS)).await;
    let listing = bucket.list("", None, None).await.expect("a listing");
    let key = &listing
        .iter()
        .find(|object| object.key.ends_with(".idx"))
        .expect("an index file")
        .key;
    let mut bytes = bucket
        .get(key)
        .await
        .expect("it answers")
        .into_bytes()
        .expect("it exists")
        .to_vec();
    let footer = elacsym_engine::format::segment::Footer::find(key, &bytes)
        .expect("a footer")
        .expect("a footer");
    let (_, (start, end)) = footer
        .sections()
        .iter()
        .find(|(name, _)| name.starts_with("codes.tenants."))
        .expect("codes");
    bytes[*start as usize..*end as usize]
        .iter_mut()
        .step_by(997)
        .for_each(|byte| *byte ^= 1);
    bucket.put(key, bytes.into()).await.expect("a put");
    let cold_rig = corpus.rig.another();
    let by_filter = async |_: &Rig, mut query: Value| {
        query["filters"] = json!(["tenant", "Eq", 3]);
        cold_rig.query(query).await
    };
    assert!(
        corpus
            .recall(0..10, |topic| topic % 15 == 3, by_filter)
            .await
            >= 0.99
    );
    assert!(cold_rig.metrics.damage.unindexed_queries_total.get() > 0);
}
