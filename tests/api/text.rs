//! Full-text search, checked against brute-force scoring of every document.

use std::collections::{BTreeMap, BTreeSet};

use axum::Router;
use axum::http::StatusCode;
use serde_json::{Value, json};

use super::{app, request, send};

pub(super) async fn ask(app: &Router, method: &str, path: &str, body: Value) -> Value {
    let (status, _, answer) = send(app, request(method, path, body.to_string())).await;
    assert!(status.is_success(), "{path}: {status} {answer}");
    answer
}

/// The ids and scores of a result.
pub(super) async fn ranked(app: &Router, body: Value) -> Vec<(u64, f64)> {
    let answer = ask(app, "POST", "/v2/namespaces/t/query", body).await;
    let rows = answer["rows"].as_array().expect("rows");
    let row = |row: &Value| {
        let id = row["id"].as_u64().expect("an id");
        (id, row["$dist"].as_f64().unwrap_or(0.0))
    };
    rows.iter().map(row).collect()
}

/// A deterministic RNG.
pub(super) struct Rng(pub(super) u64);

impl Rng {
    pub(super) fn below(&mut self, end: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % end
    }

    /// Random words, skewed towards low-numbered ones.
    fn text(&mut self, most: u64) -> String {
        let count = self.below(most);
        let word = |_| {
            let among = 1 + self.below(300);
            format!("w{}", self.below(among))
        };
        (0..count).map(word).collect::<Vec<_>>().join(" ")
    }
}

#[derive(Debug, Clone, Copy)]
struct Weights {
    k1: f64,
    b: f64,
    k3: f64,
}

fn words(text: &str) -> Vec<&str> {
    text.split_whitespace().collect()
}

/// BM25 by its definition, document by document.
fn bm25(documents: &BTreeMap<u64, String>, weights: Weights, query: &str) -> BTreeMap<u64, f64> {
    let Weights { k1, b, k3 } = weights;
    let texts: Vec<(u64, Vec<&str>)> = documents
        .iter()
        .map(|(id, text)| (*id, words(text)))
        .collect();
    let with_words = texts.iter().filter(|(_, words)| !words.is_empty());
    let lengths: Vec<f64> = with_words.map(|(_, words)| words.len() as f64).collect();
    let (count, average) = (
        lengths.len() as f64,
        lengths.iter().sum::<f64>() / lengths.len() as f64,
    );
    let mut scores: BTreeMap<u64, f64> = BTreeMap::new();
    for term in words(query).into_iter().collect::<BTreeSet<_>>() {
        let asked = words(query).iter().filter(|word| **word == term).count() as f64;
        let having = texts
            .iter()
            .filter(|(_, words)| words.contains(&term))
            .count() as f64;
        let rarity = (1.0 + (count - having + 0.5) / (having + 0.5)).ln();
        for (id, words) in &texts {
            let times = words.iter().filter(|word| **word == term).count() as f64;
            if times > 0.0 {
                let long = 1.0 - b + b * words.len() as f64 / average;
                let part = times * (k1 + 1.0) / (times + k1 * long);
                *scores.entry(*id).or_default() +=
                    rarity * part * asked * (k3 + 1.0) / (asked + k3);
            }
        }
    }
    scores
}

fn assert_first(found: &[(u64, f64)], expected: &BTreeMap<u64, f64>, limit: usize, what: &str) {
    let mut sorted: Vec<f64> = expected.values().copied().collect();
    sorted.sort_by(|a, b| b.total_cmp(a));
    sorted.truncate(limit);
    assert_eq!(found.len(), sorted.len(), "{what}");
    for ((id, score), best) in found.iter().zip(sorted) {
        let own = expected.get(id).copied().unwrap_or(f64::NAN);
        let alike = |other: f64| (score - other).abs() <= 1e-5 * other.max(1e-9);
        assert!(
            alike(own) && alike(best),
            "{what}: {id} {score}, expected {own}, {best}"
        );
    }
    let in_order = |a: &(u64, f64), b: &(u64, f64)| a.1 > b.1 || (a.1 == b.1 && a.0 < b.0);
    assert!(found.is_sorted_by(in_order), "{what}: {found:?}");
}

#[tokio::test]
async fn bm25_scores_match_brute_force_across_writes_flushes_and_compaction() {
    let app = app(&[]).await;
    let mut chance = Rng(7);
    let mut documents: BTreeMap<u64, String> = BTreeMap::new();
    let schema = json!({"x": {"type": "string", "full_text_search": true}, "n": "uint"});
    for round in 0..9_u64 {
        let mut upserts = BTreeMap::new();
        for _ in 0..400 {
            let id = chance.below(2_500);
            // Texts of some rounds are far longer than those of others.
            upserts.insert(id, chance.text(if round % 3 == 1 { 90 } else { 9 }));
        }
        let gone: BTreeSet<u64> = (0..30).map(|_| chance.below(2_500)).collect();
        let gone: Vec<u64> = gone
            .into_iter()
            .filter(|id| !upserts.contains_key(id))
            .collect();
        let row = |(id, text): (&u64, &String)| json!({"id": id, "x": text, "n": id % 10});
        let rows: Vec<Value> = upserts.iter().map(row).collect();
        let write = json!({"upsert_rows": rows, "deletes": gone, "schema": schema});
        ask(&app, "POST", "/v2/namespaces/t", write).await;
        gone.iter().for_each(|id| drop(documents.remove(id)));
        documents.extend(upserts);
        match round {
            1 | 3 | 4 => drop(ask(&app, "POST", "/v1/namespaces/t/flush", json!({})).await),
            6 => drop(ask(&app, "POST", "/v1/namespaces/t/compact", json!({})).await),
            _ => {}
        }
        for _ in 0..23 {
            let weights = Weights {
                k1: (1 + chance.below(400)) as f64 / 100.0,
                b: chance.below(101) as f64 / 100.0,
                k3: (1 + chance.below(2_000)) as f64 / 100.0,
            };
            let text = json!({"k1": weights.k1, "b": weights.b, "k3": weights.k3});
            let settings = json!({"x": {"type": "string", "full_text_search": text}});
            ask(&app, "POST", "/v1/namespaces/t/schema", settings).await;
            let query = format!("w{} {}", chance.below(5), chance.text(6));
            let expected = bm25(&documents, weights, &query);
            let what = format!("round {round}, {weights:?}, `{query}`");
            let limit = 1 + chance.below(30) as usize;
            let plain = json!({"rank_by": ["x", "BM25", query], "limit": limit});
            assert_first(&ranked(&app, plain).await, &expected, limit, &what);

            let filtered =
                json!({"rank_by": ["x", "BM25", query], "limit": limit, "filters": ["n", "Lt", 3]});
            let few: BTreeMap<u64, f64> = expected
                .clone()
                .into_iter()
                .filter(|(id, _)| id % 10 < 3)
                .collect();
            assert_first(&ranked(&app, filtered).await, &few, limit, &what);

            // Sums with other clauses, and with an attribute that finds every row.
            let twice = json!([
                "Sum",
                [["Product", 2, ["x", "BM25", query]], ["x", "BM25", "w0"]]
            ]);
            let zero = bm25(&documents, weights, "w0");
            let mut sums: BTreeMap<u64, f64> = expected
                .iter()
                .map(|(id, score)| (*id, 2.0 * score))
                .collect();
            zero.iter()
                .for_each(|(id, score)| *sums.entry(*id).or_default() += score);
            let found = ranked(&app, json!({"rank_by": twice, "limit": limit})).await;
            assert_first(&found, &sums, limit, &what);
            let with_n = json!(["Sum", [["x", "BM25", query], ["Attribute", "n"]]]);
            let by_n = documents
                .keys()
                .map(|id| (*id, (id % 10) as f64 + expected.get(id).unwrap_or(&0.0)));
            let found = ranked(&app, json!({"rank_by": with_n, "limit": limit})).await;
            assert_first(&found, &by_n.collect(), limit, &what);
        }
    }
}

#[tokio::test]
async fn score_ties_are_ordered_by_id_in_tail_and_segments() {
    let app = app(&[]).await;
    let schema = json!({"x": {"type": "string", "full_text_search": true}});
    // The highest ids are written first.
    for start in [80_u64, 60, 40, 20, 0] {
        let rows: Vec<Value> = (start..start + 20)
            .map(|id| json!({"id": id, "x": "the same words"}))
            .collect();
        let write = json!({"upsert_rows": rows, "schema": schema});
        ask(&app, "POST", "/v2/namespaces/t", write).await;
    }
    for place in ["tail", "segment"] {
        for limit in [1, 7, 30] {
            let query = json!({"rank_by": ["x", "BM25", "same"], "limit": limit});
            let ids = ranked(&app, query).await.into_iter().map(|(id, _)| id);
            assert!(ids.eq(0..limit), "{limit} of a {place}");
        }
        ask(&app, "POST", "/v1/namespaces/t/flush", json!({})).await;
    }
}

#[tokio::test]
async fn token_filters_match_sets_sequences_and_prefixes_in_tail_and_segments() {
    let app = app(&[]).await;
    let texts = [
        json!("The quick brown fox"),
        json!("A fox, quick and brown."),
        json!("quickly"),
        json!(""),
        Value::Null,
        json!("visited a café yesterday"),
    ];
    let rows = (1..).zip(&texts).map(|(id, text): (u64, &Value)| json!({"id": id, "x": text, "l": [text.as_str().unwrap_or("-"), "brown fox"]}));
    let search = json!({"language": "english", "stemming": true, "remove_stopwords": true, "ascii_folding": true});
    let schema = json!({
        "x": {"type": "string", "full_text_search": search},
        "l": {"type": "[]string", "full_text_search": true},
    });
    let write = json!({"upsert_rows": rows.collect::<Vec<_>>(), "schema": schema});
    ask(&app, "POST", "/v2/namespaces/t", write).await;
    let cases = [
        (json!(["x", "ContainsAllTokens", "fox quick"]), vec![1, 2]),
        (
            json!(["x", "ContainsAllTokens", ["fox", "browns"]]),
            vec![1, 2],
        ),
        (
            json!(["x", "ContainsAnyToken", "cafe foxes"]),
            vec![1, 2, 6],
        ),
        (
            json!(["x", "ContainsTokenSequence", "quick brown fox"]),
            vec![1],
        ),
        (json!(["x", "ContainsTokenSequence", "brown quick"]), vec![]),
        (
            json!(["x", "ContainsTokenSequence", "visited a cafe"]),
            vec![6],
        ),
        (
            json!(["x", "ContainsTokenSequence", "visited cafe"]),
            vec![],
        ),
        (
            json!(["x", "ContainsTokenSequence", "quick bro", {"last_as_prefix": true}]),
            vec![1],
        ),
        (
            json!(["x", "ContainsAllTokens", "qui", {"last_as_prefix": true}]),
            vec![1, 2, 3],
        ),
        (json!(["x", "ContainsAnyToken", "the"]), vec![]),
        (
            json!(["Not", ["x", "ContainsAnyToken", "fox"]]),
            vec![3, 4, 5, 6],
        ),
        (
            json!([
                "Or",
                [
                    ["x", "ContainsTokenSequence", "brown fox"],
                    ["x", "ContainsAllTokens", "cafe"]
                ]
            ]),
            vec![1, 6],
        ),
        (
            json!(["l", "ContainsTokenSequence", "brown fox"]),
            vec![1, 2, 3, 4, 5, 6],
        ),
        (json!(["l", "ContainsTokenSequence", "fox brown"]), vec![]),
        (json!(["l", "ContainsAllTokens", "quickly fox"]), vec![3]),
    ];
    for place in ["tail", "segment"] {
        for (filter, expected) in &cases {
            let found = ranked(&app, json!({"filters": filter, "limit": 10})).await;
            let found: Vec<u64> = found.into_iter().map(|(id, _)| id).collect();
            assert_eq!(&found, expected, "{filter} in the {place}");
        }
        let prefixed = json!(["x", "BM25", "qui", {"last_as_prefix": true}]);
        let found = ranked(&app, json!({"rank_by": prefixed, "limit": 10})).await;
        assert_eq!(found, [(1, 1.0), (2, 1.0), (3, 1.0)], "{place}");
        let computed = json!({"rank_by": ["id", "desc"], "limit": 6, "compute_attributes": {"s": ["x", "BM25", "cafe"]}});
        let answer = ask(&app, "POST", "/v2/namespaces/t/query", computed).await;
        let scores: Vec<f64> = answer["rows"]
            .as_array()
            .expect("rows")
            .iter()
            .map(|row| row["s"].as_f64().expect("a score"))
            .collect();
        assert!(
            scores[0] > 0.5 && scores[1..].iter().all(|score| *score == 0.0),
            "{scores:?}"
        );
        ask(&app, "POST", "/v1/namespaces/t/flush", json!({})).await;
    }
}

#[tokio::test]
async fn changed_full_text_settings_apply_to_queries_immediately() {
    let app = app(&[]).await;
    let rows = json!([{"id": 1, "x": "running shoes"}, {"id": 2, "x": "The run"}]);
    ask(
        &app,
        "POST",
        "/v2/namespaces/t",
        json!({"upsert_rows": rows}),
    )
    .await;
    ask(&app, "POST", "/v1/namespaces/t/flush", json!({})).await;
    let refused = json!({"rank_by": ["x", "BM25", "run"], "limit": 1}).to_string();
    let (status, _, answer) = send(&app, request("POST", "/v2/namespaces/t/query", refused)).await;
    assert_eq!(status, StatusCode::BAD_REQUEST, "{answer}");
    let steps = [
        (json!(true), vec![2]),
        (json!({"stemming": true}), vec![2, 1]),
        (json!({"case_sensitive": true, "stemming": false}), vec![2]),
        (
            json!({"case_sensitive": false, "stemming": true, "k1": 2.0}),
            vec![2, 1],
        ),
    ];
    for (search, expected) in steps {
        let schema = json!({"x": {"type": "string", "full_text_search": search}});
        let told = ask(&app, "POST", "/v1/namespaces/t/schema", schema).await;
        assert_eq!(
            told["x"]["full_text_search"]
                .as_object()
                .expect("options")
                .len(),
            10
        );
        // Before an index was built for it, and after.
        for _ in 0..20 {
            let found = ranked(&app, json!({"rank_by": ["x", "BM25", "run"], "limit": 9})).await;
            let mut ids: Vec<u64> = found.into_iter().map(|(id, _)| id).collect();
            ids.sort_by_key(|id| std::cmp::Reverse(*id));
            assert_eq!(ids, expected, "{search}");
            tokio::task::yield_now().await;
        }
    }
}

#[tokio::test]
async fn highlights_return_the_best_fragments_and_their_offsets() {
    let app = app(&[]).await;
    let rows = json!([
        {"id": 1, "x": "🐡 Red fox.\nThe fox runs, a fox indeed.\n\nA bird flies.", "l": ["Next bird.", "More fox."]},
        {"id": 2, "x": "nothing"},
    ]);
    let text = |kind: &str| json!({"type": kind, "full_text_search": true});
    let schema = json!({"x": text("string"), "l": text("[]string")});
    let write = json!({"upsert_rows": rows, "schema": schema});
    ask(&app, "POST", "/v2/namespaces/t", write).await;
    let long = "The fox runs, a fox indeed.";
    let cases = [
        (
            json!(["x", "BM25", "fox"]),
            json!(["Highlight", "x"]),
            json!([{"text": long}, {"text": "🐡 Red fox."}]),
        ),
        (
            json!(["x", "BM25", "fox"]),
            json!(["Highlight", "x", {"fragment_limit": 1, "include_offsets": "utf-8"}]),
            json!([{"text": long, "fragment_range": [14, 41], "match_ranges": [[18, 21], [30, 33]]}]),
        ),
        (
            json!(["id", "asc"]),
            json!(["Highlight", "x", {"rank_fragments_by": ["$fragment", "BM25", "bird"]}]),
            json!([{"text": "A bird flies."}]),
        ),
        (
            json!(["Sum", [["l", "BM25", "fox"], ["x", "BM25", "red"]]]),
            json!(["Highlight", "l", {"fragment_by": "word", "include_offsets": "codepoints"}]),
            json!([{"text": "fox", "fragment_range": [5, 8], "match_ranges": [[5, 8]], "array_index": 1}]),
        ),
    ];
    for place in ["tail", "segment"] {
        for (rank, highlight, expected) in &cases {
            let asked =
                json!({"rank_by": rank, "limit": 1, "compute_attributes": {"h": highlight}});
            let answer = ask(&app, "POST", "/v2/namespaces/t/query", asked).await;
            assert_eq!(
                answer["rows"][0]["h"], *expected,
                "{highlight} in the {place}"
            );
        }
        ask(&app, "POST", "/v1/namespaces/t/flush", json!({})).await;
    }
}

#[tokio::test]
async fn fuzzy_filters_match_text_within_the_edit_distance() {
    let app = app(&[]).await;
    let texts = [
        "prefix turbopuffer suffix",
        "Turbopufer",
        "túrbopuffer",
        "puffin",
    ];
    let rows = (1..)
        .zip(texts)
        .map(|(id, text): (u64, &str)| json!({"id": id, "x": text}));
    let schema = json!({"x": {"type": "string", "fuzzy": true}});
    let write = json!({"upsert_rows": rows.collect::<Vec<_>>(), "schema": schema});
    ask(&app, "POST", "/v2/namespaces/t", write).await;
    let steps =
        json!([{"min_query_chars": 3, "distance": 0}, {"min_query_chars": 6, "distance": 1}]);
    for (query, case_sensitive, expected) in [
        ("turbopuffer", true, vec![1, 3]),
        ("turbopuffer", false, vec![1, 2, 3]),
        ("puf", true, vec![1, 2, 3, 4]),
        ("pu", true, vec![]),
    ] {
        let options = json!({"max_edit_distance": steps, "case_sensitive": case_sensitive});
        let filter = json!(["x", "Fuzzy", query, options]);
        let found = ranked(&app, json!({"filters": filter, "limit": 9})).await;
        let found: Vec<u64> = found.into_iter().map(|(id, _)| id).collect();
        assert_eq!(found, expected, "{query} {case_sensitive}");
    }
}

#[tokio::test]
async fn hybrid_search_fuses_the_vector_and_bm25_rankings() {
    let app = app(&[]).await;
    let row = |id: u64, text: &str, vector: [f32; 2]| json!({"id": id, "x": text, "n": id, "vector": vector});
    let rows = [
        row(1, "a fox", [1.0, 0.0]),
        row(2, "a red fox and a fox", [0.0, 1.0]),
        row(3, "a bird", [0.9, 0.1]),
        row(4, "a fox", [0.2, 0.8]),
    ];
    let schema = json!({"x": {"type": "string", "full_text_search": true}});
    let write =
        json!({"upsert_rows": rows, "schema": schema, "distance_metric": "euclidean_squared"});
    ask(&app, "POST", "/v2/namespaces/t", write).await;
    let queries = json!([
        {"rank_by": ["vector", "ANN", [1.0, 0.0]], "limit": 3, "filters": ["n", "Lt", 4]},
        {"rank_by": ["x", "BM25", "red fox"], "limit": 3},
    ]);
    for place in ["tail", "segment"] {
        // A query of weight 0 explains nothing.
        for (how, ids, explaining) in [
            (json!({"rerank_by": ["RRF"]}), vec![1, 2, 3, 4], 0..2_usize),
            (json!({"fusion": {"alpha": 1}}), vec![1, 3, 2], 0..1),
            (json!({"fusion": {"alpha": 0}}), vec![2, 1, 4], 1..2),
        ] {
            let mut asked = json!({"queries": queries, "limit": 9, "explain": true});
            asked
                .as_object_mut()
                .expect("a map")
                .extend(how.as_object().expect("a map").clone());
            let answer = ask(&app, "POST", "/v2/namespaces/t/query", asked).await;
            let rows = answer["results"][0]["rows"].as_array().expect("rows");
            let found: Vec<u64> = rows
                .iter()
                .map(|row| row["id"].as_u64().expect("an id"))
                .collect();
            assert_eq!(found, ids, "{how} in the {place}");
            let second = rows.iter().find(|row| row["id"] == 2).expect("it is there");
            let explained = second["$explain"].as_array().expect("explanations");
            assert_eq!(explained.len(), explaining.len(), "{how} in the {place}");
            for (explanation, query) in explained.iter().zip(explaining) {
                assert_eq!(explanation["query"], query, "{how} in the {place}");
                if query == 0 {
                    assert_eq!(explanation["rank"], 3);
                    assert_eq!(explanation["filtered_out"], 1);
                } else {
                    assert_eq!(explanation["terms"], json!(["fox", "red"]));
                    assert!(explanation["dist"].as_f64().expect("a score") > 1.0);
                }
            }
        }
        ask(&app, "POST", "/v1/namespaces/t/flush", json!({})).await;
    }
}

/// `refusals.json` lists a request, status and message fragment for every full-text search error.
#[tokio::test]
async fn invalid_full_text_queries_and_schemas_are_refused_with_the_cause() {
    let app = app(&[]).await;
    let schema = json!({
        "x": {"type": "string", "full_text_search": true},
        "y": {"type": "string", "full_text_search": true},
        "w": {"type": "[]string", "full_text_search": {"tokenizer": "pre_tokenized_array"}},
        "f": {"type": "string", "fuzzy": true},
        "plain": "string", "n": "int", "u": "uint",
    });
    let rows = json!([{"id": 1, "x": "a", "y": "a", "w": ["FoO"], "f": "a", "plain": "a", "n": 1, "u": 1}]);
    let write = json!({"upsert_rows": rows, "schema": schema});
    ask(&app, "POST", "/v2/namespaces/t", write).await;
    let before = ask(&app, "GET", "/v1/namespaces/t/schema", Value::Null).await;
    let cases: Vec<Value> = serde_json::from_str(include_str!("refusals.json")).expect("cases");
    let mut wrong = Vec::new();
    for case in &cases {
        let (path, body) = match case.get("query") {
            Some(query) => ("/v2/namespaces/t/query", query),
            None => ("/v1/namespaces/t/schema", &case["schema"]),
        };
        let (status, _, answer) = send(&app, request("POST", path, body.to_string())).await;
        let error = answer["error"].as_str().unwrap_or_default();
        let says = case["error"].as_str().expect("a part of the error");
        if status.as_u16() != case["status"] || !error.contains(says) {
            wrong.push(format!("{case}: {status} {answer}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    let after = ask(&app, "GET", "/v1/namespaces/t/schema", Value::Null).await;
    assert_eq!(after, before, "a refused change has left something");
}
