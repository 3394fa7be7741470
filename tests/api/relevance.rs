//! Full-text search on real collections: human relevance judgements, and sentences in many scripts.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

use axum::Router;
use flate2::read::GzDecoder;
use serde_json::{Value, json};

use super::app;
use super::text::{ask, ranked};

/// Documents per request.
const BATCH: usize = 500;

/// A test data directory; prints a notice and returns `None` if its variable is unset.
#[allow(clippy::disallowed_methods, reason = "where test data lies")]
pub(super) fn data(test: &str, variable: &str) -> Option<PathBuf> {
    let folder = std::env::var_os(variable);
    if folder.is_none() {
        crate::skip::skip(test, format_args!("{variable} unset"));
    }
    folder.map(PathBuf::from)
}

/// Parses an id given as a number or as text.
fn number(id: &Value) -> u64 {
    let text = id.as_str().map(|text| text.parse().expect("a number"));
    text.or(id.as_u64()).expect("an id")
}

pub(super) fn lines(path: &Path) -> Vec<Value> {
    first_lines(path, usize::MAX)
}

pub(super) fn first_lines(path: &Path, n_lines: usize) -> Vec<Value> {
    let file = std::fs::File::open(path).expect("a file of the set");
    let reader: Box<dyn BufRead> = match path.extension().is_some_and(|kind| kind == "gz") {
        true => Box::new(BufReader::new(GzDecoder::new(file))),
        false => Box::new(BufReader::new(file)),
    };
    let lines = reader
        .lines()
        .take(n_lines)
        .map(|line| serde_json::from_str(&line.expect("text")).expect("JSON"));
    lines.collect()
}

async fn fill(app: &Router, rows: &[Value], schema: &Value) {
    for rows in rows.chunks(BATCH) {
        let write = json!({"upsert_rows": rows, "schema": schema});
        ask(app, "POST", "/v2/namespaces/t", write).await;
    }
    ask(app, "POST", "/v1/namespaces/t/flush", json!({})).await;
}

/// Keeps words of two or more letters, as the Cranfield reference does.
fn long_words(text: &str) -> String {
    let words = text.split(|letter: char| !letter.is_alphanumeric());
    let long: Vec<&str> = words.filter(|word| word.chars().nth(1).is_some()).collect();
    long.join(" ")
}

fn by_bm25(question: &str) -> Value {
    json!({"rank_by": ["x", "BM25", question], "limit": 100})
}

/// Mean nDCG@10 and recall@100 of the queries that `ask` makes.
async fn relevance(app: &Router, folder: &Path, ask: impl Fn(&str) -> Value) -> (f64, f64) {
    let judged = std::fs::read_to_string(folder.join("qrels.tsv")).expect("judgments");
    let mut relevant: BTreeMap<u64, BTreeMap<u64, f64>> = BTreeMap::new();
    for line in judged.lines().skip(1) {
        let fields: Vec<u64> = line
            .split('\t')
            .map(|field| field.trim().parse().expect("a number"))
            .collect();
        if fields[2] > 0 {
            relevant
                .entry(fields[0])
                .or_default()
                .insert(fields[1], fields[2] as f64);
        }
    }
    let discounted = |gains: &mut dyn Iterator<Item = f64>| -> f64 {
        gains
            .take(10)
            .zip(2_u32..)
            .map(|(gain, rank)| gain / f64::from(rank).log2())
            .sum()
    };
    let queries = lines(&folder.join("queries.ndjson"));
    let (mut gained, mut recalled) = (0.0, 0.0);
    for query in &queries {
        let known = &relevant[&number(&query["id"])];
        let found = ranked(app, ask(query["text"].as_str().expect("text"))).await;
        let gain = |(id, _): &(u64, f64)| known.get(id).copied().unwrap_or(0.0);
        let mut best: Vec<f64> = known.values().copied().collect();
        best.sort_by(|a, b| b.total_cmp(a));
        gained += discounted(&mut found.iter().map(gain)) / discounted(&mut best.into_iter());
        let hits = found
            .iter()
            .filter(|(id, _)| known.contains_key(id))
            .count();
        recalled += hits as f64 / known.len() as f64;
    }
    let count = queries.len() as f64;
    (gained / count, recalled / count)
}

/// The same on the Cranfield collection, with documents and questions preprocessed by `worded`.
async fn cranfield(
    folder: &Path,
    search: &Value,
    worded: fn(&str) -> String,
    ask: fn(&str) -> Value,
) -> (f64, f64) {
    let app = app(&[]).await;
    let text = |field: &Value| field.as_str().unwrap_or_default().to_owned();
    let row = |document: &Value| {
        let joined = format!("{} {}", text(&document["title"]), text(&document["text"]));
        json!({"id": number(&document["id"]), "x": worded(&joined)})
    };
    let documents = lines(&folder.join("corpus.ndjson.gz"));
    let rows: Vec<Value> = documents.iter().map(row).collect();
    let schema = json!({"x": {"type": "string", "full_text_search": search}});
    fill(&app, &rows, &schema).await;
    let (gain, recall) = relevance(&app, folder, |question| ask(&worded(question))).await;
    println!("{search}: nDCG@10 {gain:.5}, recall@100 {recall:.5}");
    (gain, recall)
}

#[tokio::test]
async fn cranfield_queries_meet_ndcg_and_recall_thresholds() {
    let test = "cranfield_queries_meet_ndcg_and_recall_thresholds";
    let Some(folder) = data(test, "ELACSYM_DATA_CRANFIELD") else {
        return;
    };
    let english = json!({"language": "english", "stemming": true, "remove_stopwords": true});
    let by_word = json!({"tokenizer": "word_v4", "language": "english", "stemming": true, "remove_stopwords": true});
    for (search, least_gain, least_recall) in [
        (english, 0.3845, 0.734),
        (by_word, 0.3845, 0.734),
        (json!(true), 0.359, 0.69),
        (json!({"tokenizer": "word_v4"}), 0.359, 0.69),
    ] {
        let (gain, recall) = cranfield(&folder, &search, str::to_owned, by_bm25).await;
        assert!(
            gain >= least_gain && recall >= least_recall,
            "{search}: {gain} {recall}"
        );
    }
}

#[tokio::test]
async fn cranfield_queries_meet_ndcg_thresholds_through_the_search_box() {
    let test = "cranfield_queries_meet_ndcg_thresholds_through_the_search_box";
    let Some(folder) = data(test, "ELACSYM_DATA_CRANFIELD") else {
        return;
    };
    let english = json!({"language": "english", "stemming": true, "remove_stopwords": true});
    let by_box = |question: &str| json!({"search": question, "limit": 100});
    // The scores of a box without variants and tiers.
    for (search, least_gain) in [(english, 0.3828), (json!(true), 0.358)] {
        let (gain, _) = cranfield(&folder, &search, str::to_owned, by_box).await;
        assert!(gain >= least_gain, "{search}: {gain}");
    }
}

#[tokio::test]
async fn cranfield_scores_match_the_reference_under_its_tokenization() {
    let test = "cranfield_scores_match_the_reference_under_its_tokenization";
    let Some(folder) = data(test, "ELACSYM_DATA_CRANFIELD") else {
        return;
    };
    // The reference weights a term by its query frequency, which a large `k3` approximates. With our stems (Snowball 3.0 and
    // earlier) its formula scores 0.38512 and 0.73387; its own 0.3848 comes from later stems.
    let search =
        json!({"language": "english", "stemming": true, "remove_stopwords": true, "k3": 1e9});
    let (gain, recall) = cranfield(&folder, &search, long_words, by_bm25).await;
    assert!(
        (gain - 0.38512).abs() < 1e-5 && (recall - 0.73387).abs() < 1e-5,
        "{gain} {recall}"
    );
}

#[tokio::test]
async fn sentence_is_found_by_a_few_of_its_words_in_every_script() {
    let test = "sentence_is_found_by_a_few_of_its_words_in_every_script";
    let Some(folder) = data(test, "ELACSYM_DATA_SENTENCES") else {
        return;
    };
    let all = lines(&folder.join("sentences.ndjson.gz"));
    let languages = [
        ("zh", json!({})),
        ("ja", json!({})),
        ("ko", json!({})),
        ("ko", json!({"tokenizer": "cjk_bigram"})),
        ("de", json!({"language": "german", "stemming": true})),
        ("fr", json!({"language": "french", "stemming": true})),
        ("ru", json!({"language": "russian", "stemming": true})),
        ("ar", json!({"language": "arabic", "stemming": true})),
    ];
    for (language, search) in languages {
        let sentences: Vec<&Value> = all.iter().filter(|one| one["lang"] == language).collect();
        let (success, rank) = found_again(&sentences, &search).await;
        let mut by_word = search.clone();
        by_word["tokenizer"] = json!("word_v4");
        let (_, rank_by_word) = found_again(&sentences, &by_word).await;
        println!(
            "{language}, {search}: {success:.3} are among the first ten, 1 / rank {rank:.4}, by word_v4 {rank_by_word:.4}"
        );
        assert!(
            success >= 0.9 && rank >= rank_by_word,
            "{language}, {search}: {success} {rank} {rank_by_word}"
        );
    }
}

/// Top-ten hit rate and mean reciprocal rank of sentences searched by three of their words.
async fn found_again(sentences: &[&Value], search: &Value) -> (f64, f64) {
    let app = app(&[]).await;
    let rows = (0..)
        .zip(sentences)
        .map(|(id, one): (u64, &&Value)| json!({"id": id, "x": one["text"]}));
    let schema = json!({"x": {"type": "string", "full_text_search": search}});
    fill(&app, &rows.collect::<Vec<_>>(), &schema).await;
    let (mut found, mut reciprocal, mut asked) = (0.0, 0.0, 0.0);
    for (id, sentence) in (0..).zip(sentences).step_by(5) {
        let tokens = sentence["tokens"].as_array().expect("tokens").iter();
        let mut tokens: Vec<&str> = tokens.map(|token| token.as_str().expect("text")).collect();
        // The longest tokens are the most selective.
        tokens.sort_by_key(|token| std::cmp::Reverse(token.chars().count()));
        tokens.truncate(3);
        let query = json!({"rank_by": ["x", "BM25", tokens.join(" ")], "limit": 10});
        asked += 1.0;
        let answer = ranked(&app, query).await;
        if let Some(rank) = answer.iter().position(|(other, _)| *other == id) {
            found += 1.0;
            reciprocal += 1.0 / (rank + 1) as f64;
        }
    }
    (found / asked, reciprocal / asked)
}

/// Letters with diacritics, and their folded forms.
const FOLDED: [(&str, &str); 7] = [
    ("àáâä", "a"),
    ("èéêë", "e"),
    ("ìíîï", "i"),
    ("òóôö", "o"),
    ("ùúûü", "u"),
    ("ç", "c"),
    ("ñ", "n"),
];

fn without_marks(text: &str) -> String {
    let fold = |letter: char| {
        let known = FOLDED.iter().find(|(marked, _)| marked.contains(letter));
        known.map_or(letter.to_string(), |(_, plain)| (*plain).to_owned())
    };
    text.to_lowercase().chars().map(fold).collect()
}

/// Consecutive words of a sentence and their separator; without a separator, its longest run of ideographs.
fn words(sentence: &Value) -> (Vec<String>, &'static str) {
    let text = sentence["text"].as_str().expect("text");
    if sentence["lang"] != "zh" && sentence["lang"] != "ja" {
        return (text.split_whitespace().map(str::to_owned).collect(), " ");
    }
    let runs = text.split(|letter| !('\u{4e00}'..='\u{9fff}').contains(&letter));
    let longest = runs.max_by_key(|run| run.len()).unwrap_or_default();
    (longest.chars().map(String::from).collect(), "")
}

#[tokio::test]
async fn phrase_prefix_and_ascii_folded_filters_match_in_every_language() {
    let test = "phrase_prefix_and_ascii_folded_filters_match_in_every_language";
    let Some(folder) = data(test, "ELACSYM_DATA_SENTENCES") else {
        return;
    };
    let all = lines(&folder.join("sentences.ndjson.gz"));
    let app = app(&[]).await;
    let schema = json!({"x": {"type": "string", "full_text_search": {"ascii_folding": true}}});
    let rows = (0_u64..).zip(&all);
    let rows: Vec<Value> = rows
        .map(|(id, one)| json!({"id": id, "x": one["text"]}))
        .collect();
    fill(&app, &rows, &schema).await;
    let mut tried: BTreeMap<&str, usize> = BTreeMap::new();
    for (id, sentence) in (0_u64..).zip(&all).step_by(29) {
        let (words, between) = words(sentence);
        let from = (id as usize / 29) % words.len().saturating_sub(3).max(1);
        let some = &words[from..words.len().min(from + 3)];
        let phrase = some.join(between);
        let Some((last, whole)) = some.split_last() else {
            continue;
        };
        let half: String = last
            .chars()
            .take(last.chars().count().div_ceil(2))
            .collect();
        let begun = format!("{} {half}", whole.join(" "));
        for filter in [
            json!(["x", "ContainsTokenSequence", phrase]),
            json!(["x", "ContainsTokenSequence", without_marks(&phrase)]),
            json!(["x", "ContainsAllTokens", begun, {"last_as_prefix": true}]),
        ] {
            let query = json!({"rank_by": ["id", "asc"], "limit": 1,
                "filters": ["And", [["id", "Eq", id], filter]]});
            let found = ask(&app, "POST", "/v2/namespaces/t/query", query).await;
            let text = &sentence["text"];
            assert_eq!(found["rows"][0]["id"], id, "{filter} in {text}");
        }
        *tried
            .entry(sentence["lang"].as_str().expect("a language"))
            .or_default() += 1;
    }
    assert!(
        tried.len() == 9 && tried.values().all(|count| *count > 25),
        "{tried:?}"
    );
}
