//! Results must not depend on where documents are stored: in the log, in a replayed log, in segments, merged, or during an
//! index rebuild. Token filters are also checked against a plain model.
//!
//! `ELACSYM_TEST_PLACES=100000` runs more queries, `ELACSYM_TEST_PLACES_SEED=17` replays one history and prints its requests.

use serde_json::{Map, Value, json};

use crate::referee::seed::Seed;
use crate::referee::server::Server;
use crate::referee::setting;

/// Namespaces with the same documents, each in a different storage location.
const PLACES: [&str; 5] = ["flushed", "merged", "rebuilt", "reopened", "tail"];
/// Queries in a default run.
const QUESTIONS: u64 = 1_000;
/// Queries per history.
const A_HISTORY: u64 = 60;
const WORDS: [&str; 12] = [
    "sea", "river", "salt", "run", "running", "Runs", "the", "a", "x1", "Sea", "sand", "sandy",
];

/// Analyzer options, and whether `tokens` below models them fully.
fn analysis(seed: &mut Seed) -> (Value, bool) {
    let plain = json!({"tokenizer": "word_v4"});
    let options = [
        plain.clone(),
        plain.clone(),
        plain.clone(),
        json!(true),
        json!({"tokenizer": "word_v2", "case_sensitive": true}),
        json!({"tokenizer": "word_v4", "stemming": true, "remove_stopwords": true}),
        json!({"tokenizer": "word_v4", "k1": 0.4, "b": 0.1}),
        json!({"tokenizer": "cjk_bigram", "ascii_folding": true}),
    ];
    let options = seed.pick(&options);
    let is_plain = options == plain;
    (options, is_plain)
}

fn sentence(seed: &mut Seed, most: usize) -> String {
    let n_words = seed.below(most + 1);
    let words: Vec<&str> = (0..n_words).map(|_| seed.pick(&WORDS)).collect();
    words.join(seed.pick(&[" ", " ", ", ", "-", "  "]))
}

fn document(seed: &mut Seed, id: u64) -> Value {
    let mut document = Map::new();
    document.insert("id".to_owned(), json!(id));
    let mut set = |name: &str, value: Value| document.insert(name.to_owned(), value);
    set(
        "v",
        json!([seed.below(9) as f64 - 4.0, seed.below(9) as f64]),
    );
    if !seed.once_in(6) {
        set("t", json!(sentence(seed, 9)));
    }
    if !seed.once_in(3) {
        let texts: Vec<String> = (0..seed.below(3)).map(|_| sentence(seed, 4)).collect();
        set("l", json!(texts));
    }
    if !seed.once_in(4) {
        set(
            "n",
            seed.pick(&[
                json!(0),
                json!(-1),
                json!(3),
                json!(i64::MAX),
                json!(i64::MIN),
            ]),
        );
    }
    if !seed.once_in(4) {
        set(
            "f",
            seed.pick(&[
                json!(0.0),
                json!(-0.0),
                json!(1e300),
                json!(-2.5),
                json!(1e-300),
            ]),
        );
    }
    Value::Object(document)
}

/// A token filter, alone or combined with other predicates.
fn filter(seed: &mut Seed, depth: usize) -> Value {
    match seed.below(if depth == 0 { 6 } else { 9 }) {
        0..=3 => {
            let op = seed.pick(&[
                "ContainsAnyToken",
                "ContainsAllTokens",
                "ContainsTokenSequence",
            ]);
            let (attribute, words) = (seed.pick(&["t", "t", "l"]), sentence(seed, 3));
            match seed.once_in(4) && op != "ContainsTokenSequence" {
                true => json!([attribute, op, words, {"last_as_prefix": true}]),
                false => json!([attribute, op, words]),
            }
        }
        4 => json!([
            "n",
            seed.pick(&["Eq", "NotEq", "Gt", "Lte"]),
            seed.pick(&[-1, 0, 3])
        ]),
        5 => json!([
            "f",
            seed.pick(&["Eq", "Lt", "Gte"]),
            seed.pick(&[0.0, -2.5, 1e-300])
        ]),
        6 => json!(["Not", filter(seed, depth - 1)]),
        verb => {
            let parts: Vec<Value> = (0..=seed.below(2))
                .map(|_| filter(seed, depth - 1))
                .collect();
            json!([if verb == 7 { "And" } else { "Or" }, parts])
        }
    }
}

fn rank(seed: &mut Seed) -> Value {
    let words = sentence(seed, 4);
    match seed.below(9) {
        0 | 1 => json!(["id", "asc"]),
        2 => json!([["n", "desc"], ["id", "asc"]]),
        3 | 4 => json!(["t", "BM25", words]),
        5 => json!([
            "Sum",
            [
                ["t", "BM25", words],
                ["Product", 0.5, ["l", "BM25", sentence(seed, 2)]]
            ]
        ]),
        6 => json!([
            "Sum",
            [["t", "BM25", words], ["Product", 2, filter(seed, 0)]]
        ]),
        7 => {
            json!(["Decay", ["Product", seed.pick(&[0, 1]), ["Dist", ["Attribute", "n"], 0]], {"midpoint": 1}])
        }
        _ => json!(["v", "ANN", [0.5, 1.5]]),
    }
}

fn question(seed: &mut Seed) -> Value {
    let mut asked = match seed.once_in(8) {
        true => json!({"aggregate_by": {"n": ["Count"]}}),
        false => {
            json!({"rank_by": rank(seed), "limit": 1 + seed.below(30), "include_attributes": true})
        }
    };
    if !seed.once_in(4) {
        asked["filters"] = filter(seed, 2);
    }
    asked
}

/// Splits a text at non-alphanumeric characters.
fn tokens(text: &str) -> Vec<String> {
    let words = text.split(|letter: char| !letter.is_ascii_alphanumeric());
    let words = words.filter(|word| !word.is_empty());
    words.map(str::to_lowercase).collect()
}

/// Whether a document matches; `None` if the model does not support the predicate.
fn matches(filter: &Value, document: &Value) -> Option<bool> {
    let (first, rest) = (filter[0].as_str()?, &filter[1]);
    let mut parts = rest.as_array().into_iter().flatten();
    match first {
        "Not" => return Some(!matches(rest, document)?),
        "And" => return parts.try_fold(true, |all, part| Some(all & matches(part, document)?)),
        "Or" => return parts.try_fold(false, |any, part| Some(any | matches(part, document)?)),
        _ => {}
    }
    let asked = tokens(filter[2].as_str()?);
    let is_prefix = filter[3]["last_as_prefix"] == json!(true);
    let fits = |at: usize, token: &String| match is_prefix && at + 1 == asked.len() {
        true => token.starts_with(&asked[at]),
        false => *token == asked[at],
    };
    let value = &document[first];
    let texts = value
        .as_array()
        .cloned()
        .unwrap_or_else(|| vec![value.clone()]);
    let texts: Vec<Vec<String>> = texts.iter().filter_map(Value::as_str).map(tokens).collect();
    let has = |at: usize| texts.iter().flatten().any(|token| fits(at, token));
    Some(match rest.as_str()? {
        // An empty token list is not modelled; the namespaces only have to agree.
        _ if asked.is_empty() => return None,
        "ContainsAnyToken" => (0..asked.len()).any(has),
        "ContainsAllTokens" => (0..asked.len()).all(has),
        "ContainsTokenSequence" => texts.iter().any(|text| {
            let mut runs = text.windows(asked.len());
            runs.any(|run| run.iter().enumerate().all(|(at, token)| fits(at, token)))
        }),
        _ => return None,
    })
}

struct History {
    number: u64,
    server: Server,
}

impl History {
    async fn must(&self, method: &str, path: &str, body: &Value) -> Value {
        let (status, answer) = self.server.ask(method, path, body).await;
        assert_eq!(status, 200, "seed {}: {path} {body}: {answer}", self.number);
        answer
    }

    async fn write(&self, place: &str, body: &Value) -> Value {
        self.must("POST", &format!("/v2/namespaces/{place}"), body)
            .await
    }

    async fn act(&self, place: &str, verb: &str) {
        self.must(
            "POST",
            &format!("/v1/namespaces/{place}/{verb}"),
            &json!({}),
        )
        .await;
    }

    /// The response of one namespace, without its cost.
    async fn ask(&self, place: &str, asked: &Value) -> (u16, Value) {
        let path = format!("/v2/namespaces/{place}/query");
        let (status, mut answer) = self.server.ask("POST", &path, asked).await;
        if let Some(fields) = answer.as_object_mut() {
            fields.remove("performance");
            fields.remove("billing");
        }
        (status, answer)
    }

    /// Queries every namespace and returns their common response.
    async fn agreed(&self, asked: &Value) -> Value {
        let (mut agreed, mut first) = (None, "");
        for place in PLACES {
            let answer = self.ask(place, asked).await;
            let (seed, expected) = (self.number, agreed.get_or_insert_with(|| answer.clone()));
            assert_eq!(
                answer, *expected,
                "seed {seed}: `{place}` and `{first}` differ on {asked}"
            );
            first = PLACES[0];
        }
        agreed.map(|(_, answer)| answer).unwrap_or_default()
    }

    async fn play(number: u64, prints: bool) {
        let mut seed = Seed::new(number);
        let (options, is_plain) = analysis(&mut seed);
        let schema = |text: &Value| {
            json!({
                "t": {"type": "string", "full_text_search": text},
                "l": {"type": "[]string", "full_text_search": text},
                "n": "int", "f": "float", "v": {"type": "[2]f32", "ann": true},
            })
        };
        let n_documents = 4 + seed.below(40) as u64;
        let first: Vec<Value> = (0..n_documents).map(|id| document(&mut seed, id)).collect();
        let mut second = Vec::new();
        for id in 0..n_documents + 3 {
            if seed.once_in(3) {
                second.push(document(&mut seed, id));
            }
        }
        let gone: Vec<u64> = (0..n_documents).filter(|_| seed.once_in(6)).collect();
        let write = |documents: &[Value], text: &Value| {
            let mut body = json!({"schema": schema(text), "distance_metric": "euclidean_squared"});
            if !documents.is_empty() {
                body["upsert_rows"] = json!(documents);
            }
            body
        };
        let delete = json!({"deletes": gone});
        let mut history = Self {
            number,
            server: Server::new(prints).await,
        };
        for place in PLACES {
            if place == "tail" {
                history.server.restart();
            }
            let before = match place {
                // Starts with another tokenizer, so its posting lists are rebuilt while it is queried.
                "rebuilt" => json!({"tokenizer": "word_v1"}),
                _ => options.clone(),
            };
            let in_segments = !matches!(place, "reopened" | "tail");
            history.write(place, &write(&first, &before)).await;
            if in_segments {
                history.act(place, "flush").await;
            }
            if !second.is_empty() {
                history.write(place, &write(&second, &before)).await;
            }
            if !gone.is_empty() {
                history.write(place, &delete).await;
            }
            if in_segments {
                history.act(place, "flush").await;
            }
            match place {
                "merged" => history.act(place, "compact").await,
                "rebuilt" => {
                    history
                        .write(place, &json!({"schema": schema(&options)}))
                        .await;
                }
                _ => {}
            }
        }
        for _ in 0..A_HISTORY {
            history.agreed(&question(&mut seed)).await;
        }
        if is_plain {
            history.judge(&mut seed).await;
        }
        history.change(&mut seed, is_plain).await;
    }

    async fn all(&self) -> Vec<Value> {
        let asked = json!({"rank_by": ["id", "asc"], "limit": 1_000, "include_attributes": true});
        let all = self.agreed(&asked).await;
        all["rows"].as_array().cloned().unwrap_or_default()
    }

    /// Checks token filters against the model.
    async fn judge(&self, seed: &mut Seed) {
        let all = self.all().await;
        for _ in 0..40 {
            let filter = filter(seed, 2);
            let expected: Option<Vec<&Value>> = all
                .iter()
                .map(|row| Some((matches(&filter, row)?, &row["id"])))
                .filter(|judged| !matches!(judged, Some((false, _))))
                .map(|judged| judged.map(|(_, id)| id))
                .collect();
            let Some(expected) = expected else { continue };
            let asked = json!({"rank_by": ["id", "asc"], "limit": 1_000, "filters": filter});
            let found = self.agreed(&asked).await;
            let found = found["rows"].as_array().cloned().unwrap_or_default();
            let found: Vec<&Value> = found.iter().map(|row| &row["id"]).collect();
            assert_eq!(found, expected, "seed {}: {filter}", self.number);
        }
    }

    /// Deletes, patches or replaces by filter: every namespace must end with the same, correct documents.
    async fn change(&self, seed: &mut Seed, is_plain: bool) {
        for _ in 0..4 {
            let before = self.all().await;
            let filter = filter(seed, 2);
            let patch = json!({"n": 77});
            let body = match seed.below(3) {
                0 => json!({"delete_by_filter": filter}),
                1 => json!({"patch_by_filter": {"filters": filter, "patch": patch}}),
                _ => {
                    let rows: Vec<Value> = before
                        .iter()
                        .map(|row| json!({"id": row["id"], "n": 77}))
                        .collect();
                    if rows.is_empty() {
                        return;
                    }
                    json!({"patch_rows": rows, "patch_condition": filter})
                }
            };
            for place in PLACES {
                self.write(place, &body).await;
            }
            let after = self.all().await;
            if !is_plain {
                continue;
            }
            let deletes = body.get("delete_by_filter").is_some();
            for row in &before {
                let Some(matched) = matches(&filter, row) else {
                    break;
                };
                let left = after.iter().find(|left| left["id"] == row["id"]);
                let is_right = match (matched, deletes) {
                    (true, true) => left.is_none(),
                    (true, false) => left.is_some_and(|left| left["n"] == json!(77)),
                    (false, _) => left == Some(row),
                };
                assert!(
                    is_right,
                    "seed {}: {body} left {left:?} of {row}",
                    self.number
                );
            }
        }
    }
}

#[tokio::test]
async fn query_results_are_independent_of_flushes_restarts_and_compactions() {
    if let Some(number) = setting("ELACSYM_TEST_PLACES_SEED") {
        return History::play(number, true).await;
    }
    let questions = setting("ELACSYM_TEST_PLACES").unwrap_or(QUESTIONS);
    for number in 0..questions.div_ceil(A_HISTORY) {
        History::play(number, false).await;
    }
}
