//! Numbers of different types compare by their exact values, wherever a filter runs.

use std::cmp::Ordering;

use serde_json::{Value, json};

use super::rig::{Rig, ids};

/// Numbers in ascending order, each with the types that hold it exactly. One with a point or an exponent is sent as a float.
const NUMBERS: [(&[&str], &str); 19] = [
    (&["-1e300"], "f"),
    (&["-9223372036854775808", "-9223372036854775808.0"], "if"),
    (&["-9223372036854775807"], "i"),
    (&["-9007199254740993"], "i"),
    (&["-1", "-1.0"], "if"),
    (&["-0.5"], "f"),
    (&["0", "-0.0"], "iuf"),
    (&["5e-324"], "f"),
    (&["1", "1.0"], "iuf"),
    (&["1.5"], "f"),
    (&["9007199254740992", "9007199254740992.0"], "iuf"),
    (&["9007199254740993"], "iu"),
    (&["9007199254740995"], "iu"),
    (&["9007199254740996", "9007199254740996.0"], "iuf"),
    (&["9223372036854775807"], "iu"),
    (&["9223372036854775808", "9223372036854775808.0"], "uf"),
    (&["18446744073709551615"], "u"),
    (&["18446744073709551616.0"], "f"),
    (&["1e300"], "f"),
];

type Test = fn(Ordering) -> bool;

/// The operators in JSON and SQL.
const COMPARISONS: [(&str, &str, Test); 6] = [
    ("Eq", "=", Ordering::is_eq),
    ("NotEq", "!=", Ordering::is_ne),
    ("Lt", "<", Ordering::is_lt),
    ("Lte", "<=", Ordering::is_le),
    ("Gt", ">", Ordering::is_gt),
    ("Gte", ">=", Ordering::is_ge),
];

fn number(text: &str) -> Value {
    serde_json::from_str(text).expect("a number")
}

/// A document for each number, with its position as id, and the number in each attribute that holds it.
async fn filled() -> Rig {
    let rig = Rig::with(|options| options.compaction.enabled = false);
    let row = |(id, (spellings, kinds)): (usize, &(&[&str], &str))| {
        let mut row = json!({"id": id});
        for kind in kinds.chars() {
            row[format!("{kind}")] = number(spellings[0]);
            row[format!("{kind}s")] = json!([number(spellings[0])]);
        }
        row
    };
    let rows: Vec<Value> = NUMBERS.iter().enumerate().map(row).collect();
    let schema = json!({"i": "int", "u": "uint", "f": "float", "is": "[]int", "us": "[]uint", "fs": "[]float"});
    rig.write(json!({"upsert_rows": rows, "schema": schema}))
        .await;
    rig
}

/// Filters of an attribute by the number at `position`, with the ids that match.
fn cases(kind: char, position: usize, spelling: &str) -> Vec<(Value, Vec<u64>)> {
    let matches = |test: Test, matches_missing: bool| {
        let is_match = |id: &usize| {
            if NUMBERS[*id].1.contains(kind) {
                test(id.cmp(&position))
            } else {
                matches_missing
            }
        };
        Vec::from_iter((0..NUMBERS.len()).filter(is_match).map(|id| id as u64))
    };
    let (scalar, list, operand) = (format!("{kind}"), format!("{kind}s"), number(spelling));
    let equal = matches(Ordering::is_eq, false);
    // No attribute has a quarter.
    let mut cases = vec![
        (json!([scalar, "In", [operand, 0.25]]), equal.clone()),
        (
            json!([scalar, "NotIn", [operand]]),
            matches(Ordering::is_ne, true),
        ),
        (json!([list, "Eq", [operand]]), equal.clone()),
        (json!([list, "Eq", [operand, 0.25]]), Vec::new()),
        (json!([list, "Contains", operand]), equal.clone()),
        (json!([list, "ContainsAny", [0.25, operand]]), equal),
    ];
    for (name, sign, test) in COMPARISONS {
        cases.push((
            json!([scalar, name, operand]),
            matches(test, test(Ordering::Less)),
        ));
        cases.push((
            json!(format!("{scalar} {sign} {spelling}")),
            matches(test, false),
        ));
        if !name.ends_with("Eq") {
            cases.push((
                json!([list, format!("Any{name}"), operand]),
                matches(test, false),
            ));
        }
    }
    cases
}

async fn check_all(rig: &Rig, place: &str) {
    for (position, (spellings, _)) in NUMBERS.iter().enumerate() {
        for spelling in *spellings {
            let cases = "iuf"
                .chars()
                .flat_map(|kind| cases(kind, position, spelling));
            for cases in Vec::from_iter(cases).chunks(16) {
                let query = |(filter, _): &(Value, _)| json!({"filters": filter, "limit": 100});
                let queries = Vec::from_iter(cases.iter().map(query));
                let answer = rig.query(json!({"queries": queries})).await;
                for (index, (filter, expected)) in cases.iter().enumerate() {
                    assert_eq!(
                        ids(&answer["results"][index]),
                        *expected,
                        "{filter} in {place}"
                    );
                }
            }
        }
    }
}

#[tokio::test]
async fn numbers_compare_exactly_across_types_in_the_tail_and_in_an_index() {
    let rig = filled().await;
    check_all(&rig, "the tail").await;
    rig.post("flush").await;
    check_all(&rig, "a segment").await;
}

#[tokio::test]
async fn numbers_of_another_type_prune_segments_and_select_ids_words_and_writes() {
    let rig = Rig::with(|options| options.compaction.enabled = false);
    for id in 0..3 {
        rig.write(json!({"upsert_rows": [{"id": id, "n": id}]}))
            .await;
        rig.post("flush").await;
    }
    for (filter, expected, n_pruned) in [
        (json!(["n", "Gt", 0.5]), vec![1, 2], 1),
        (json!("n < 0.5"), vec![0], 2),
        (json!(["n", "Eq", 0.5]), vec![], 3),
        (json!(["id", "Gt", -1]), vec![0, 1, 2], 0),
        (json!(["id", "Lte", 1.5]), vec![0, 1], 1),
        (json!(["id", "In", [-1, 0.5, 2.0]]), vec![2], 2),
    ] {
        let answer = rig.query(json!({"filters": filter, "limit": 9})).await;
        assert_eq!(ids(&answer), expected, "{filter}");
        assert_eq!(
            answer["performance"]["segments_pruned"], n_pruned,
            "{filter}"
        );
    }
    for (search, expected) in [
        ("n:>0.5", vec![1, 2]),
        ("n:[-1e300 TO 1.5]", vec![0, 1]),
        ("n:0.5", vec![]),
    ] {
        assert_eq!(
            rig.ids(json!({"search": search, "limit": 9})).await,
            expected,
            "{search}"
        );
    }
    let patch = json!({"patch_rows": [{"id": 0, "n": 5}, {"id": 1, "n": 6}], "patch_condition": ["n", "Lt", 0.5]});
    assert_eq!(rig.write(patch).await["rows_affected"], 1);
    rig.write(json!({"delete_by_filter": "n > 1.5"})).await;
    assert_eq!(rig.all_ids().await, [1]);
}

#[tokio::test]
async fn condition_compares_a_new_value_as_it_would_be_stored() {
    let rig = Rig::new();
    let row = json!({"id": 1, "f": 9_007_199_254_740_993_u64, "n": 1, "limit": 1.5});
    rig.write(json!({"upsert_rows": [row], "schema": {"f": "float"}}))
        .await;
    for (attribute, op, reference, n_written) in [
        ("f", "Lt", "f", 0),
        ("f", "Eq", "f", 1),
        ("n", "Lt", "limit", 1),
        ("n", "Gte", "limit", 0),
    ] {
        let condition = json!([attribute, op, {"$ref_new": reference}]);
        let answer = rig
            .write(json!({"upsert_rows": [row], "upsert_condition": condition}))
            .await;
        assert_eq!(answer["rows_affected"], n_written, "{condition}");
    }
}
