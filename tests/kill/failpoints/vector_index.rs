//! A kill at each step of the build of a vector index, of an append to one, and of the conversion of an old one.

use std::collections::BTreeSet;
use std::path::Path;
use std::thread;
use std::time::Duration;

use elacsym_engine::runtime::failpoint::VARIABLE;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::died;
use super::stage::copy_tree;
use crate::client::{Client, Values};
use crate::kills::nothing_else_is_left;
use crate::left::count;
use crate::server::{Process, sleep};

const NAMESPACE: &str = "vectors";
const ROWS: u64 = 200;
const LIMIT: usize = 5;
/// Only a request builds, so that a failpoint's hits are those of one build.
const SETTINGS: [&str; 3] = [
    "compaction.enabled=false",
    "vector_index.min_rows=64",
    "flush.claim_patience_ms=50",
];
/// With so few segments, this merges nothing and builds the index.
const BUILD: &str = "compact?if_needed=true";
/// The claim, the leaves, the pages, the root and the commit.
const STEPS: [(&str, u32); 5] = [("k1", 1), ("k2", 1), ("k2", 2), ("k2", 3), ("k3", 1)];
/// Timeout, in `TICK`s, for the claim of the dead server to expire.
const TICKS: u32 = 1_200;
const TICK: Duration = Duration::from_millis(50);

#[test]
fn failpoint_at_each_step_of_a_vector_index_build_loses_no_row_and_leaves_no_garbage() {
    if super::lacks_failpoints(
        "failpoint_at_each_step_of_a_vector_index_build_loses_no_row_and_leaves_no_garbage",
    ) {
        return;
    }
    thread::scope(|scope| {
        for (point, hit) in STEPS {
            scope.spawn(move || {
                for action in ["die-before", "die-after"] {
                    for is_append in [false, true] {
                        kill_and_recover(&format!("{point}={action}@{hit}"), is_append);
                    }
                }
            });
        }
    });
}

/// Leaves an index of `ROWS` rows that lie beyond those of the test.
fn index_far_rows(directory: &TempDir) -> Values {
    let mut server = Process::start_with(directory.path(), &[], &SETTINGS).serving();
    let client = Client::new(&server.url, NAMESPACE);
    let values: Values = (ROWS..2 * ROWS).map(|id| (id, id % 7)).collect();
    client.upsert(&Vec::from_iter(values.clone()));
    assert_eq!(client.try_flush().expect("an answer").status, 200);
    assert_eq!(client.operate(BUILD).expect("an answer").status, 200);
    server.kill();
    values
}

fn kill_and_recover(order: &str, is_append: bool) {
    let directory = TempDir::new().expect("a directory");
    let mut values = match is_append {
        true => index_far_rows(&directory),
        false => Values::new(),
    };
    let mut armed =
        Process::start_with(directory.path(), &[(VARIABLE, order)], &SETTINGS).serving();
    let client = Client::new(&armed.url, NAMESPACE);
    let rows = Vec::from_iter((0..ROWS).map(|id| (id, id % 7)));
    client.upsert(&rows);
    values.extend(rows);
    assert_eq!(client.try_flush().expect("an answer").status, 200);
    // The tail replaces and deletes the two nearest rows, which the index will still hold.
    client.upsert(&[(0, 900)]);
    client.write(&json!({"deletes": [1]}));
    values.insert(0, 900);
    values.remove(&1);
    let answer = client.operate(BUILD);
    assert!(answer.is_err(), "{order}: {answer:?}");
    died(&mut armed.process);

    let mut restarted = Process::start_with(directory.path(), &[], &SETTINGS).serving();
    let client = Client::new(&restarted.url, NAMESPACE);
    check_search(&client, &values, order);
    assert_eq!(
        searches_index(&client),
        order == "k3=die-after@1",
        "{order}"
    );
    let is_built = (0..TICKS).any(|_| {
        let answer = client.operate(BUILD).expect("an answer");
        assert!(matches!(answer.status, 200 | 503), "{order}: {answer:?}");
        sleep(TICK);
        searches_index(&client)
    });
    assert!(is_built, "{order}: no index is built after the restart");
    check_search(&client, &values, order);
    restarted.kill();
    nothing_else_is_left(directory.path(), 1 + u64::from(is_append));
    // An append may add a partition, with its leaves and pages.
    let n_files = count(&directory.path().join("data"), ".vix");
    assert!(
        n_files == 3 || (is_append && n_files == 5),
        "{order}: {n_files}"
    );
}

#[test]
fn failpoint_at_each_step_of_a_conversion_changes_no_answer_and_leaves_no_garbage() {
    if super::lacks_failpoints(
        "failpoint_at_each_step_of_a_conversion_changes_no_answer_and_leaves_no_garbage",
    ) {
        return;
    }
    thread::scope(|scope| {
        for (point, hit) in STEPS {
            scope.spawn(move || {
                for action in ["die-before", "die-after"] {
                    kill_and_convert(&format!("{point}={action}@{hit}"));
                }
            });
        }
    });
}

fn kill_and_convert(order: &str) {
    let directory = TempDir::new().expect("a directory");
    let data = directory.path().join("data");
    copy_tree(Path::new("tests/golden/bucket/v12"), &data);
    // The vector of row 100 in `tests/compat/bucket/indexed.rs`, which four others surround.
    let vector = Vec::from_iter((0..16).map(|dim| 20 * (dim + 7) * 7_919 % 1_009));
    let search = json!({"rank_by": ["vector", "ANN", vector], "limit": 5});
    let check_answer = |client: &Client| {
        let rows = client.query(&search).expect("an answer").body["rows"].take();
        let expected =
            (0..5).map(|step| json!({"id": 100 + step, "$dist": f64::from(step * step)}));
        assert_eq!(rows, Value::from_iter(expected), "{order}");
    };
    let mut armed =
        Process::start_with(directory.path(), &[(VARIABLE, order)], &SETTINGS).serving();
    let client = Client::new(&armed.url, "indexed");
    let searches_tree = |client: &Client| client.explain(&search).contains("leaves are probed");
    assert!(!searches_tree(&client), "{order}");
    check_answer(&client);
    let answer = client.operate(BUILD);
    assert!(answer.is_err(), "{order}: {answer:?}");
    died(&mut armed.process);

    let mut restarted = Process::start_with(directory.path(), &[], &SETTINGS).serving();
    let client = Client::new(&restarted.url, "indexed");
    check_answer(&client);
    let is_converted = (0..TICKS).any(|_| {
        let answer = client.operate(BUILD).expect("an answer");
        assert!(matches!(answer.status, 200 | 503), "{order}: {answer:?}");
        sleep(TICK);
        searches_tree(&client)
    });
    assert!(is_converted, "{order}: no tree is built");
    check_answer(&client);
    restarted.kill();
    nothing_else_is_left(directory.path(), 1);
    // A second attribute, of which no flushed row has a vector, gets an index of one file.
    assert_eq!(count(&data, ".vix"), 4, "{order}");
}

fn search() -> Value {
    json!({"rank_by": ["vector", "ANN", [0.0, 0.0, 0.5, -1.0]], "limit": LIMIT})
}

/// Whether an index covers every segment.
fn searches_index(client: &Client) -> bool {
    let plan = client.explain(&search());
    plan.contains("leaves are probed") && !plan.contains("no clusters")
}

/// Requires distinct live rows with their current distances, in order. An approximate search may miss a near one.
fn check_search(client: &Client, values: &Values, order: &str) {
    let body = client.query(&search()).expect("an answer").body;
    let rows = body["rows"].as_array();
    let (mut ids, mut distances) = (BTreeSet::new(), Vec::new());
    for row in rows.unwrap_or_else(|| panic!("{order}: {body}")) {
        let id = row["id"].as_u64().expect("an id");
        let value = values.get(&id);
        let value = value.unwrap_or_else(|| panic!("{order}: {id} was deleted"));
        let distance = row["$dist"].as_f64().expect("a distance");
        let error = distance - (id * id + value * value) as f64;
        assert!(error.abs() < 0.01, "{order}: {body}");
        assert!(ids.insert(id), "{order}: {body}");
        distances.push(distance);
    }
    assert!(
        ids.len() == LIMIT && distances.is_sorted(),
        "{order}: {body}"
    );
}
