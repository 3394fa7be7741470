//! The cost of an application's requests: UUIDs, returned texts, rows that are not flushed, and a server's first query.

use std::ops::Range;
use std::sync::Arc;

use elacsym_engine::engine::EngineOptions;
use elacsym_engine::runtime::SeededEntropy;
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::store::Bucket;
use elacsym_engine::store::object::ObjectBucket;
use elacsym_engine::types::Entropy;
use serde_json::{Value, json};

use super::cold::{piecewise_server, server};
use super::recall::base64;
use super::rig::{QUERY, Rig, ids};
use super::text::ask;

const SEGMENT_ROWS: u64 = 5_000;
const SEGMENTS: u64 = 4;

fn id(number: u64) -> String {
    uuid::Uuid::from_u128(SeededEntropy::new(number).next_u128()).to_string()
}

/// A number below `end`, the small ones far more often.
fn skewed(random: &SeededEntropy, end: u64) -> u64 {
    let share = (random.next_u128() % 10_000) as f64 / 10_000.0;
    (end as f64).powf(share) as u64
}

fn vector(number: u64) -> Vec<f64> {
    Vec::from_iter((0..8).map(|at| ((number * 31 + at * number / 7) % 101) as f64))
}

fn upsert(numbers: impl Iterator<Item = u64>) -> Value {
    let row = |number: u64| {
        let random = SeededEntropy::new(!number);
        let mut words = Vec::from_iter((0..55).map(|_| format!("word{}", skewed(&random, 20_000))));
        words.extend((number == 78).then(|| "cast".to_owned()));
        words.extend(number.is_multiple_of(200).then(|| "coast scene".to_owned()));
        let tenant = format!("t{}", skewed(&random, 300));
        json!({"id": id(number), "vector": vector(number), "text": words.join(" "), "tenant": tenant, "at": number})
    };
    json!({
        "upsert_rows": Vec::from_iter(numbers.map(row)),
        "distance_metric": "euclidean_squared",
        "schema": {"id": "uuid", "text": {"type": "string", "full_text_search": true}},
    })
}

async fn load(rig: &Rig, numbers: Range<u64>) {
    for start in numbers.clone().step_by(1_000) {
        rig.write(upsert(start..numbers.end.min(start + 1_000)))
            .await;
    }
}

fn without_merges(options: &mut EngineOptions) {
    options.compaction.enabled = false;
}

async fn unflushed_rows(rig: &Rig) -> u64 {
    let stats = rig.get("/v1/namespaces/t/stats").await;
    stats["tail"]["rows"].as_u64().expect("a number")
}

#[tokio::test(start_paused = true)]
async fn first_query_of_each_kind_keeps_to_its_round_trips_requests_and_bytes() {
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    let rig = Rig::on(Arc::clone(&bucket), without_merges);
    for start in (0..SEGMENTS).map(|segment| segment * SEGMENT_ROWS) {
        load(&rig, start..start + SEGMENT_ROWS).await;
        rig.post("flush").await;
    }
    let words = json!(["text", "BM25", "word3 word70 word900"]);
    let phrase = json!(["text", "ContainsTokenSequence", "word3 word70"]);
    let near = json!(["vector", "ANN", vector(77)]);
    // The most round trips, requests and kB of the flushed namespace.
    let kinds = [
        ("vector", json!({"rank_by": near}), [4, 20, 5_300]),
        (
            "search box",
            json!({"search": "word3 word70 word900"}),
            [5, 45, 4_600],
        ),
        (
            "search box with ties",
            json!({"search": "scene"}),
            [6, 38, 2_000],
        ),
        (
            "search box with a rare word",
            json!({"search": "cast scene"}),
            [6, 52, 2_900],
        ),
        ("words", json!({"rank_by": words}), [5, 32, 3_400]),
        (
            "words, ids alone",
            json!({"rank_by": words, "include_attributes": ["id"]}),
            [5, 26, 2_000],
        ),
        (
            "phrase",
            json!({"rank_by": words, "filters": phrase}),
            [7, 40, 4_800],
        ),
        (
            "newest",
            json!({"rank_by": ["at", "desc"], "filters": ["tenant", "Eq", "t9"]}),
            [5, 25, 1_700],
        ),
        (
            "by id",
            json!({"filters": ["id", "Eq", id(77)]}),
            [5, 15, 500],
        ),
    ];
    let mut costs = Vec::new();
    for is_updated in [false, true] {
        for (kind, query, bounds) in &kinds {
            let mut query = query.clone();
            query["limit"] = json!(10);
            let returned = query.get("include_attributes").map_or("text", |_| "id");
            if returned == "text" {
                query["include_attributes"] = json!(["text", "tenant"]);
            }
            let answer = ask(&piecewise_server(&bucket, 9), "POST", QUERY, query).await;
            assert!(answer["rows"][0][returned].is_string(), "{kind}: {answer}");
            let count = |name: &str| answer["performance"][name].as_u64().expect("a number");
            let found = [
                count("round_trips"),
                count("store_gets"),
                count("store_bytes") / 1_000,
            ];
            let more = if is_updated { [2, 55, 500] } else { [0; 3] };
            let is_within = (0..3).all(|at| found[at] <= bounds[at] + more[at]);
            costs.push((is_within, kind, is_updated, found));
        }
        // No manifest lists these slots, as after a kill.
        for update in (0..20).filter(|_| !is_updated) {
            rig.write(upsert((0..10).map(|row| 100 + update * 700 + row)))
                .await;
        }
    }
    println!("{costs:?}");
    assert!(costs.iter().all(|(is_within, ..)| *is_within), "{costs:?}");
}

#[tokio::test(start_paused = true)]
async fn first_query_finds_its_rows_in_a_new_segment_by_a_part_of_its_codes() {
    const DIMS: usize = 768;
    const TOPICS: u64 = 40;
    let noise = |seed: u64| {
        let random = SeededEntropy::new(seed);
        (0..DIMS).map(move |_| (random.next_u128() % 2_001) as f32 / 1_000.0 - 1.0)
    };
    // The new rows are of other topics, so they hold all neighbours of a query.
    let vector = |number: u64| {
        let topic = number % TOPICS + TOPICS * u64::from(number >= 12_000);
        let parts = noise(!topic)
            .zip(noise(!(number % 1_000 + 100)))
            .zip(noise(number));
        base64(&Vec::from_iter(
            parts.map(|((a, b), c)| a + 0.7 * b + 0.5 * c),
        ))
    };
    let bucket: Arc<dyn Bucket> = Arc::new(ObjectBucket::memory());
    let rig = Rig::on(Arc::clone(&bucket), without_merges);
    for (numbers, step) in [(0..12_000, "compact"), (12_000..22_000, "flush")] {
        for start in numbers.step_by(200) {
            let rows = (start..start + 200).map(|id| json!({"id": id, "vector": vector(id)}));
            rig.write(
                json!({"upsert_rows": Vec::from_iter(rows), "distance_metric": "cosine_distance"}),
            )
            .await;
        }
        rig.post(step).await;
    }
    let (mut n_found, mut second_bytes) = (0, 0);
    for number in 30_000..30_010 {
        let query = |kind| json!({"rank_by": ["vector", kind, vector(number)], "limit": 10});
        let mut exact = query("kNN");
        exact["filters"] = json!(["id", "Gte", 0]);
        let (truth, server) = (rig.ids(exact).await, server(&bucket, number));
        let found = ids(&ask(&server, "POST", QUERY, query("ANN")).await);
        n_found += found.iter().filter(|id| truth.contains(id)).count();
        let mut again = query("ANN");
        again["limit"] = json!(9);
        let second = ask(&server, "POST", QUERY, again).await;
        second_bytes += second["performance"]["store_bytes"]
            .as_u64()
            .expect("a number");
    }
    assert!(n_found >= 97, "{n_found}");
    assert!(
        second_bytes > 10 * 2_000_000,
        "the row codes were left to the next query: {second_bytes}"
    );
}

#[tokio::test(start_paused = true)]
async fn large_tail_is_flushed_once_writes_pause_and_a_small_one_is_left() {
    let rig = Rig::with(|options| options.flush_bytes = 8 << 20);
    rig.write(upsert(0..10)).await;
    sleep_ms(60_000).await;
    assert_eq!(unflushed_rows(&rig).await, 10);

    load(&rig, 10..2_000).await;
    for number in 2_000..2_010 {
        sleep_ms(6_000).await;
        rig.write(upsert(number..number + 1)).await;
    }
    assert_eq!(unflushed_rows(&rig).await, 2_010, "the writes went on");
    sleep_ms(21_000).await;
    assert_eq!(unflushed_rows(&rig).await, 0);
}

#[tokio::test(start_paused = true)]
async fn new_rows_are_indexed_as_they_come_only_while_their_text_is_searched() {
    let rig = Rig::with(|options| options.flush_bytes = 1 << 30);
    let tail_bytes = async || {
        sleep_ms(100).await;
        // A write publishes the size.
        rig.write(json!({"deletes": [id(u64::MAX)]})).await;
        rig.get("/v1/namespaces/t/stats").await["tail"]["memory_bytes"]
            .as_u64()
            .expect("a number")
    };
    let bytes_added_by_search = async |numbers: Range<u64>| {
        load(&rig, numbers).await;
        let before = tail_bytes().await;
        rig.query(json!({"rank_by": ["text", "BM25", "word3"], "limit": 1}))
            .await;
        tail_bytes().await - before
    };
    assert!(bytes_added_by_search(0..4_000).await > 100_000);
    assert!(bytes_added_by_search(4_000..8_000).await < 10_000);
    rig.clock.advance_ms(31_000);
    assert!(bytes_added_by_search(8_000..12_000).await > 100_000);
}

#[tokio::test]
async fn random_phrases_match_a_plain_model_in_old_segments_new_ones_and_the_tail() {
    const WORDS: [&str; 5] = ["ant", "bee", "beetle", "cat", "dog"];
    let random = SeededEntropy::new(5);
    let below = |end: usize| (random.next_u128() % end as u128) as usize;
    let words = |count: usize| Vec::from_iter((0..count).map(|_| WORDS[below(WORDS.len())]));
    let mut texts = vec![Vec::new(); 900];
    let mut rig = Rig::with(without_merges);
    let mut draw_rows = |ids: Range<usize>| {
        ids.clone().for_each(|id| texts[id] = words(1 + below(12)));
        Value::from_iter(ids.map(|id| json!({"id": id, "text": texts[id].join(" ")})))
    };
    rig.load_golden("phrases").await;
    assert_eq!(rig.documents("t").await, draw_rows(0..400));
    // Each place replaces some rows of the one before it.
    rig.write(json!({"upsert_rows": draw_rows(350..750)})).await;
    rig.post("flush").await;
    rig.write(json!({"upsert_rows": draw_rows(700..900)})).await;
    for n_rewrites in [0, 1, 0] {
        for _ in 0..40 {
            let (phrase, slop) = (words(2 + below(3)), below(6).saturating_sub(2));
            let search = json!({"query": format!("\"{}\"~{slop}", phrase.join(" "))});
            let query = json!({"search": search, "rank_by": ["id", "asc"], "limit": 1_000});
            let matches = (0..)
                .zip(&texts)
                .filter(|(_, text)| has_phrase(text, &phrase, None, slop));
            assert_eq!(
                rig.ids(query).await,
                Vec::from_iter(matches.map(|(id, _)| id)),
                "{phrase:?} {slop}"
            );
        }
        if n_rewrites > 0 {
            // Only the old segment lacks the layout.
            assert_eq!(rig.post("compact?rewrite=1").await["triggered"], true);
            assert_eq!(rig.post("compact?rewrite=1").await["triggered"], false);
            rig.restart().await;
        }
    }
}

/// Tries every place for each word. A step costs its distance from the place after the `last` one.
fn has_phrase(text: &[&str], phrase: &[&str], last: Option<usize>, slop: usize) -> bool {
    let [word, rest @ ..] = phrase else {
        return true;
    };
    (0..text.len()).any(|place| {
        let cost = last.map_or(0, |last| (last + 1).abs_diff(place));
        text[place] == *word
            && last != Some(place)
            && cost <= slop
            && has_phrase(text, rest, Some(place), slop - cost)
    })
}
