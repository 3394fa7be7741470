//! Synonyms: what they find, how they rank, and how they live with a namespace's history.

use serde_json::{Value, json};

use super::matches;
use crate::rig::{Rig, ids};

const SYNONYMS: &str = "config/synonyms";
const TEXTS: [&str; 12] = [
    "Leather couch",
    "Red sofas",
    "MacBook sleeve",
    "Laptop stand",
    "Pizza in New York",
    "NYC pizza",
    "York has a new pizza",
    "State of the art",
    "SOTA models",
    "Vitamin C",
    "Modern cpp",
    "Soda water",
];

fn rules() -> Value {
    json!([
        ["sofa", "couch"],
        {"from": ["laptop", "ordinateur portable"], "to": ["macbook"]},
        ["nyc", "new york"],
        ["state of the art", "sota"],
        {"from": ["c++"], "to": ["cpp"]},
        {"from": ["divan", "canapé"], "to": ["couch"]},
    ])
}

async fn set(rig: &Rig, rules: Value) -> Value {
    rig.ok("PUT", SYNONYMS, json!({"synonyms": rules})).await
}

async fn shop() -> Rig {
    let rig = Rig::new();
    let row = |(text, id): (&&str, u64)| json!({"id": id, "t": text});
    let rows: Vec<Value> = TEXTS.iter().zip(0..).map(row).collect();
    let analysis = json!({"stemming": true, "remove_stopwords": true});
    let schema = json!({"t": {"type": "string", "full_text_search": analysis}});
    rig.write(json!({"upsert_rows": rows, "schema": schema}))
        .await;
    assert_eq!(set(&rig, rules()).await["synonyms"], rules());
    rig
}

async fn ranked(rig: &Rig, text: &str) -> Vec<u64> {
    rig.ids(json!({"search": text, "limit": 99})).await
}

#[tokio::test]
async fn synonyms_match_in_their_direction_for_words_and_phrases() {
    let cases: &[(&str, &[u64])] = &[
        ("sofa", &[0, 1]),
        ("Couches", &[0, 1]),
        ("t:sofa", &[0, 1]),
        ("leather sofa*", &[0]),
        ("laptop", &[2, 3]),
        ("macbook", &[2]),
        ("ordinateur portable sleeve", &[2]),
        ("portable sleeve", &[]),
        ("nyc pizza", &[4, 5]),
        ("new york pizza", &[4, 5, 6]),
        ("york new", &[4, 6]),
        ("state of the art", &[7, 8]),
        ("sota", &[7, 8]),
        ("C++", &[9, 10]),
        ("c", &[9]),
        ("c#", &[9]),
        ("canape", &[0]),
        ("divan", &[0]),
        ("\"sofa\"", &[1]),
        ("couch -sofa", &[0]),
    ];
    let check = async |rig: &Rig| {
        for (text, expected) in cases {
            let search = json!({"query": text, "operator": "and", "typos": false});
            assert_eq!(matches(rig, search).await, *expected, "{text}");
        }
        let by_bm25 = json!({"rank_by": ["t", "BM25", "sofa"], "limit": 9});
        assert_eq!(rig.ids(by_bm25).await, [1]);
    };
    shop().await.in_every_place(check).await;
}

#[tokio::test]
async fn typed_word_ranks_before_its_synonym_which_is_highlighted() {
    let rig = shop().await;
    assert_eq!(ranked(&rig, "sofa").await, [1, 0]);
    assert_eq!(ranked(&rig, "couch").await, [0, 1]);
    assert_eq!(ranked(&rig, "nyc pizza").await, [5, 4, 6]);
    let marks = json!({"marks": ["Highlight", "t", {"fragment_by": "word"}]});
    let answer = rig
        .query(json!({"search": "divan", "limit": 9, "compute_attributes": marks}))
        .await;
    assert_eq!(answer["rows"][0]["marks"][0]["text"], "couch", "{answer}");
}

#[tokio::test]
async fn word_with_a_synonym_is_not_corrected() {
    let rig = shop().await;
    rig.write(json!({"deletes": [1]})).await;
    assert_eq!(ranked(&rig, "sofa").await, [0]);
    set(&rig, json!([])).await;
    assert_eq!(matches(&rig, json!("sofa")).await, [8, 11]);
}

#[tokio::test]
async fn change_of_synonyms_or_schema_applies_at_once_on_every_server() {
    let mut rig = shop().await;
    let other = rig.another();
    assert_eq!(ranked(&other, "divan").await, [0]);
    set(&rig, json!([{"from": "divan", "to": "water"}])).await;
    assert_eq!(ranked(&other, "divan").await, [11]);
    let stored = json!([{"from": ["divan"], "to": ["water"]}]);
    assert_eq!(other.get(SYNONYMS).await["synonyms"], stored);
    let schema = json!({"u": {"type": "string", "full_text_search": true}});
    rig.write(json!({"schema": schema, "upsert_rows": [{"id": 20, "u": "water"}]}))
        .await;
    assert_eq!(matches(&other, json!("divan")).await, [11, 20]);
}

#[tokio::test]
async fn branches_backups_and_past_states_keep_their_synonyms() {
    let rig = shop().await;
    rig.ok("POST", "snapshots", json!({"name": "s"})).await;
    rig.ok("POST", "backups", json!({"name": "b"})).await;
    rig.write_to("branch", json!({"branch_from_namespace": "t"}))
        .await;
    set(&rig, json!([])).await;
    rig.ok("POST", "backups/b/restore", json!({"target": "restored"}))
        .await;
    let search = json!({"search": "divan", "limit": 9});
    for name in ["branch", "restored"] {
        let path = format!("/v2/namespaces/{name}/query");
        let answer = rig.ok("POST", &path, search.clone()).await;
        assert_eq!(ids(&answer), [0], "{name}");
    }
    let earlier = json!({"search": "divan", "limit": 9, "as_of": {"snapshot": "s"}});
    assert_eq!(rig.ids(earlier).await, [0]);
    rig.post("snapshots/s/restore").await;
    assert_eq!(rig.ids(search).await, [0_u64; 0]);
}

#[tokio::test]
async fn invalid_rules_are_refused_by_their_position_and_change_nothing() {
    let rig = shop().await;
    for (wrong_rules, status, cause) in [
        (json!(null), 400, "send an empty list"),
        (json!({"sofa": ["couch"]}), 422, "synonyms"),
        (json!(["sofa, couch"]), 422, "synonyms[0]"),
        (json!([["a", "b"], ["sofa, couch"]]), 400, "synonyms[1]"),
        (json!([["a", "sofa, couch"]]), 400, "a string of its own"),
        (json!([["a", " "]]), 400, "synonyms[0][1]"),
        (json!([["a", 1]]), 422, "synonyms[0][1]"),
        (json!([["a", "b ".repeat(9)]]), 400, "at most 8 words"),
        (json!([{"from": "a"}]), 400, "synonyms[0].to"),
        (json!([{"from": "a", "too": "b"}]), 400, "too"),
    ] {
        let body = json!({"synonyms": wrong_rules});
        rig.refused("PUT", SYNONYMS, body, status, cause).await;
    }
    assert_eq!(rig.get(SYNONYMS).await["synonyms"], rules());
}

#[tokio::test]
async fn largest_rule_set_survives_a_flush_and_too_many_synonyms_get_a_warning() {
    let mut rig = shop().await;
    let pair = |n: u32| json!([format!("left{n:05}"), format!("right{n:05}")]);
    let phrases: Vec<String> = (0..99).map(|n| format!("water no{n}")).collect();
    let mut many: Vec<Value> = (0..38_000).map(pair).collect();
    many.push(json!({"from": "right37999", "to": "couch"}));
    many.push(json!({"from": "drink", "to": phrases}));
    set(&rig, json!(many)).await;
    rig.post("flush").await;
    rig.restart().await;
    assert_eq!(ranked(&rig, "right37999").await, [0]);
    let answer = rig
        .query(json!({"search": "drink vitamin", "limit": 9}))
        .await;
    assert_eq!(ids(&answer), [9], "{answer}");
    let warning = answer["search"]["warnings"][0].as_str().unwrap_or_default();
    assert!(warning.contains("synonyms were left out"), "{answer}");
}

#[tokio::test]
async fn rules_that_add_nothing_count_against_the_budget_of_a_search() {
    let rig = shop().await;
    let warnings = async |rules: Vec<Value>| {
        set(&rig, json!(rules)).await;
        let answer = rig.query(json!({"search": "divan", "limit": 9})).await;
        assert_eq!(ids(&answer), [0], "{answer}");
        answer["search"]["warnings"].to_string()
    };
    let repeats = json!(["divan", "couch"].repeat(50));
    assert_eq!(warnings(vec![repeats; 200]).await, "[]");
    // These differ only until they are analyzed.
    let respelled = |rule: usize| {
        let spellings = (1..100).map(|n_signs| format!("couch{}", "!".repeat(n_signs)));
        json!({"from": ["divan", format!("w{rule}")], "to": Vec::from_iter(spellings)})
    };
    let warning = warnings((0..100).map(respelled).collect()).await;
    assert!(warning.contains("synonyms were left out"), "{warning}");
}

#[tokio::test]
async fn schema_that_outgrows_its_synonyms_keeps_them_for_its_oldest_attributes() {
    let mut rig = shop().await;
    let filler =
        |rule: usize| json!({"from": [format!("w{rule}")], "to": vec!["x".repeat(250); 100]});
    let small_rules = json!([["divan", "couch"]]);
    let large_rules = Value::from_iter((0..40).map(filler).chain([small_rules[0].clone()]));
    set(&rig, large_rules.clone()).await;
    for at in 0..20 {
        let name = format!("a{at}");
        let attribute =
            json!({"type": "string", "full_text_search": {"max_token_length": 50 + at}});
        let row = json!({"id": 100 + at, &name: "couch"});
        rig.write(json!({"schema": {name: attribute}, "upsert_rows": [row]}))
            .await;
    }
    rig.restart().await;
    let answer = rig.query(json!({"search": "divan", "limit": 99})).await;
    let warnings = answer["search"]["warnings"].to_string();
    assert!(warnings.contains("searched without synonyms"), "{answer}");
    let oldest = Vec::from_iter([0].into_iter().chain(100..115));
    assert_eq!(matches(&rig, json!("divan")).await, oldest);
    assert_eq!(rig.get(SYNONYMS).await["synonyms"], large_rules);
    let body = json!({"synonyms": large_rules});
    rig.refused("PUT", SYNONYMS, body, 400, "21 different settings")
        .await;
    set(&rig, small_rules).await;
    assert_eq!(matches(&rig, json!("divan")).await.len(), 21);
}
