//! The memory charged for a parsed body is never less than its actual size.

use std::mem::size_of;

use serde_json::Value;

use super::batch_of as parse_write;
use super::meter;
use crate::error::ErrorKind;
use crate::rows::json::to_raw;
use crate::runtime::{MemoryBudget, Meter};
use crate::types::document::{Document, RawValue};
use crate::types::write::WriteBatch;
use crate::wire::json::reader::{list_bytes, parse_object, parse_object_of_records};
use crate::wire::namespace::schema::parse_schema_body;
use crate::wire::query::body::parse_query;

/// Heap size of a batch.
fn of_batch(batch: &WriteBatch) -> usize {
    let changes = batch.documents();
    let documents = list_bytes::<Document>(changes.upserts.as_ref().map_or(0, Vec::capacity));
    let values: usize = batch.upserts().iter().map(of_document).sum();
    let deletes = list_bytes::<RawValue>(changes.deletes.as_ref().map_or(0, Vec::capacity));
    let ids: usize = batch.deletes().iter().map(of_value).sum();
    documents + values + deletes + ids
}

fn of_document(document: &Document) -> usize {
    let attributes = &document.attributes;
    let values: usize = attributes.iter().map(|(_, value)| of_value(value)).sum();
    of_value(&document.id)
        + list_bytes::<(std::sync::Arc<str>, RawValue)>(attributes.capacity())
        + values
}

fn of_value(value: &RawValue) -> usize {
    match value {
        RawValue::String(text) => list_bytes::<u8>(2 * size_of::<usize>() + text.len()),
        RawValue::Numbers { values, .. } => list_bytes::<f64>(values.capacity()),
        RawValue::Array(values) => {
            list_bytes::<RawValue>(values.capacity()) + values.iter().map(of_value).sum::<usize>()
        }
        RawValue::Object(entries) => {
            let of_entry = |(name, value): &(std::sync::Arc<str>, RawValue)| {
                list_bytes::<u8>(2 * size_of::<usize>() + name.len()) + of_value(value)
            };
            list_bytes::<(std::sync::Arc<str>, RawValue)>(entries.capacity())
                + entries.iter().map(of_entry).sum::<usize>()
        }
        _ => 0,
    }
}

/// Heap size of a JSON tree, assuming fully packed map nodes.
fn of_tree(value: &Value) -> usize {
    match value {
        Value::String(text) => list_bytes::<u8>(text.capacity()),
        Value::Array(values) => {
            list_bytes::<Value>(values.capacity()) + values.iter().map(of_tree).sum::<usize>()
        }
        Value::Object(fields) => {
            let names: usize = fields
                .keys()
                .map(|name| list_bytes::<u8>(name.capacity()))
                .sum();
            let nodes = fields.len().div_ceil(11);
            names
                + nodes * list_bytes::<(String, Value)>(11)
                + fields.values().map(of_tree).sum::<usize>()
        }
        _ => 0,
    }
}

fn repeat_joined(item: &str, n: usize) -> String {
    vec![item; n].join(",")
}

/// Write bodies: typical ones, then ones crafted to expand when parsed.
fn writes() -> Vec<String> {
    let vector: Vec<String> = (0..256).map(|n| format!("0.{:06}", n * 3_907)).collect();
    let row = format!(
        r#"{{"id":123456,"vector":[{}],"text":"some words"}}"#,
        vector.join(",")
    );
    let columns: Vec<String> = (0..100)
        .map(|n| format!(r#""c{n}":[{}]"#, repeat_joined("1", 200)))
        .collect();
    vec![
        format!(r#"{{"upsert_rows":[{}]}}"#, repeat_joined(&row, 50)),
        format!(
            r#"{{"upsert_rows":[{}]}}"#,
            repeat_joined(r#"{"id":1}"#, 5_000)
        ),
        format!(
            r#"{{"upsert_rows":[{}]}}"#,
            repeat_joined(r#"{"id":1,"a":1}"#, 5_000)
        ),
        format!(
            r#"{{"upsert_rows":[{}]}}"#,
            repeat_joined(r#"{"id":1,"a":[1],"b":""}"#, 5_000)
        ),
        format!(
            r#"{{"upsert_rows":[{{"id":1,"a":[{}]}}]}}"#,
            repeat_joined("[]", 20_000)
        ),
        format!(
            r#"{{"upsert_rows":[{{"id":1,"a":[{}]}}]}}"#,
            repeat_joined(r#""""#, 20_000)
        ),
        format!(
            r#"{{"upsert_rows":[{{"id":1,"a":[{}]}}]}}"#,
            repeat_joined("[[1]]", 20_000)
        ),
        format!(
            r#"{{"upsert_rows":[{{"id":1,"a":[{},""]}}]}}"#,
            repeat_joined("1", 20_000)
        ),
        format!(
            r#"{{"upsert_columns":{{"id":[{}],{}}}}}"#,
            repeat_joined("1", 200),
            columns.join(",")
        ),
        format!(r#"{{"deletes":[{}]}}"#, repeat_joined("1", 20_000)),
        format!(r#"{{"deletes":[{}]}}"#, repeat_joined(r#""\n""#, 20_000)),
    ]
}

#[test]
fn parsed_write_uses_no_more_memory_than_was_charged() {
    for body in writes() {
        let meter = meter();
        let batch = parse_write(body.as_bytes(), &meter).expect("valid");
        let (used_bytes, charged_bytes) = (of_batch(&batch), meter.charged());
        let start = &body[..60];
        assert!(
            used_bytes as u64 <= charged_bytes,
            "{start}: {used_bytes} of {charged_bytes}"
        );
        assert!(
            charged_bytes <= 3 * used_bytes as u64,
            "{start}: {used_bytes} of {charged_bytes} is far too much"
        );
        println!(
            "{:5.1} times its bytes: {start}",
            charged_bytes as f64 / body.len() as f64
        );
    }
}

#[test]
fn parsed_json_tree_is_charged_at_least_three_times_its_size() {
    let list = |item: &str| {
        format!(
            r#"{{"filters":["a","In",[{}]]}}"#,
            repeat_joined(item, 20_000)
        )
    };
    let names: Vec<String> = (0..20_000).map(|n| format!(r#""{n}":1"#)).collect();
    for body in [
        list("1"),
        list(r#""""#),
        list("[]"),
        list(r#"{"":1}"#),
        list(r#"[{"a":{"b":1}}]"#),
        format!("{{{}}}", names.join(",")),
    ] {
        let meter = meter();
        let tree = Value::Object(parse_object(body.as_bytes(), &meter).expect("valid"));
        let (used_bytes, charged_bytes) = (of_tree(&tree), meter.charged());
        let start = &body[..40];
        assert!(
            3 * used_bytes as u64 <= charged_bytes,
            "{start}: {used_bytes} of {charged_bytes}"
        );
        println!(
            "{:5.1} times its bytes: {start}",
            charged_bytes as f64 / body.len() as f64
        );
    }
}

#[test]
fn records_are_charged_for_their_tree_and_their_typed_form_and_not_far_more() {
    let object = |n_keys: usize| {
        let entries = Vec::from_iter((0..n_keys).map(|key| format!(r#""k{key}":"text""#)));
        format!("{{{}}}", entries.join(","))
    };
    let nested =
        r#"{"id":1,"vector":[0.5,1],"payload":{"page_content":"text","metadata":{"page":1}}}"#;
    for record in [1, 2, 11, 12, 100]
        .map(object)
        .into_iter()
        .chain([nested.to_owned()])
    {
        let body = format!(r#"{{"points":[{}]}}"#, repeat_joined(&record, 200));
        let meter = meter();
        let tree = Value::Object(parse_object_of_records(body.as_bytes(), &meter).expect("valid"));
        let used_bytes = (of_tree(&tree) + of_value(&to_raw(&tree))) as u64;
        let charged_bytes = meter.charged();
        assert!(
            (used_bytes..2 * used_bytes).contains(&charged_bytes),
            "{record:.40}: {used_bytes} of {charged_bytes}"
        );
    }
}

/// Asserts that `parse` rejects bodies that would expand far beyond their size.
fn assert_too_large(parse: impl Fn(&[u8], &Meter) -> crate::error::Result<()>, bodies: &[String]) {
    const LIMIT: u64 = 1 << 20;
    for body in bodies {
        let start = &body[..40];
        let budget = MemoryBudget::new("tests", 1 << 30, 0);
        let meter = Meter::new(budget.clone(), 0, LIMIT);
        let error = parse(body.as_bytes(), &meter).expect_err(start);
        assert_eq!(
            error.kind(),
            ErrorKind::TooLarge,
            "{start}: {}",
            error.message()
        );
        assert!(
            error.message().contains("once parsed"),
            "{}",
            error.message()
        );
        assert!(meter.charged() <= LIMIT, "{start}");
        drop(meter);
        assert_eq!(budget.free_bytes(), 1 << 30, "{start}");
    }
}

#[test]
fn body_whose_parsed_form_exceeds_the_memory_limit_is_refused_as_too_large() {
    let columns: Vec<String> = (0..1_000).map(|n| format!(r#""c{n}":[]"#)).collect();
    let many_attributes: Vec<String> = (0..1_000)
        .map(|n| format!(r#""c{n}":[{}]"#, repeat_joined("1", 30)))
        .collect();
    let long_string_body = format!(r#"{{"deletes":["\n{}"]}}"#, "x".repeat(1 << 20));
    let writes: Vec<String> = [
        format!(
            r#"{{"upsert_rows":[{}]}}"#,
            repeat_joined(r#"{"id":1}"#, 100_000)
        ),
        format!(
            r#"{{"upsert_rows":[{{"id":1,"a":[{}]}}]}}"#,
            repeat_joined("[[]]", 100_000)
        ),
        format!(
            r#"{{"upsert_columns":{{"id":[{}],{}}}}}"#,
            repeat_joined("1", 30),
            many_attributes.join(",")
        ),
        format!(r#"{{"deletes":[{}]}}"#, repeat_joined("1", 100_000)),
        format!(r#"{{"schema":[{}]}}"#, repeat_joined(r#"{"":1}"#, 100_000)),
        format!(
            r#"{{"upsert_condition":[{}]}}"#,
            repeat_joined("1", 100_000)
        ),
        long_string_body,
    ]
    .to_vec();
    assert_too_large(|body, meter| parse_write(body, meter).map(drop), &writes);
    let trees = [
        format!(r#"{{"filters":[{}]}}"#, repeat_joined(r#"{"":1}"#, 100_000)),
        format!(
            r#"{{"rank_by":["v","ANN",[{}]]}}"#,
            repeat_joined("1", 100_000)
        ),
    ];
    assert_too_large(|body, meter| parse_query(body, meter).map(drop), &trees);
    assert_too_large(
        |body, meter| parse_schema_body(body, meter).map(drop),
        &trees,
    );

    // Mismatched columns are rejected before transposing, which would allocate 100 MB of rows.
    let short_columns_body = format!(
        r#"{{"upsert_columns":{{"id":[{}],{}}}}}"#,
        repeat_joined("1", 2_000),
        columns.join(",")
    );
    let meter = Meter::new(MemoryBudget::new("tests", 1 << 30, 0), 0, 1 << 20);
    let error = parse_write(short_columns_body.as_bytes(), &meter).expect_err("columns differ");
    assert_eq!(
        error.kind(),
        ErrorKind::InvalidRequest,
        "{}",
        error.message()
    );
}

#[test]
fn json_nested_too_deep_is_refused_in_any_field_of_a_body() {
    let nested_lists = "[".repeat(100_000);
    let nested_maps = r#"{"a":"#.repeat(100_000);
    for nested_json in [nested_lists, nested_maps] {
        let check = |case_name: &str, outcome: crate::error::Result<()>| {
            let error = outcome.expect_err(case_name);
            assert_eq!(
                error.kind(),
                ErrorKind::InvalidRequest,
                "{case_name}: {}",
                error.message()
            );
            assert!(
                error.message().contains("recursion limit"),
                "{case_name}: {}",
                error.message()
            );
        };
        for field in ["schema", "upsert_condition", "patch_rows"] {
            let body = format!(r#"{{"{field}":{nested_json}"#);
            check(field, parse_write(body.as_bytes(), &meter()).map(drop));
        }
        for body in [format!(r#"{{"filters":{nested_json}"#), nested_json.clone()] {
            check("query", parse_query(body.as_bytes(), &meter()).map(drop));
            check(
                "schema",
                parse_schema_body(body.as_bytes(), &meter()).map(drop),
            );
        }
    }
}

#[test]
fn body_copy_for_a_lone_surrogate_counts_against_the_memory_limit() {
    // Nothing else in the body allocates.
    let row = r#"{"upsert_rows":[{"id":1,"t":"\ud83d"}]"#;
    let body = format!("{row}{}}}", " ".repeat(1 << 20));
    assert_too_large(|body, meter| parse_write(body, meter).map(drop), &[body]);
}
