//! Numbers parse exactly, alone and in lists, and the fast path agrees with the general parser.

use proptest::collection::vec;
use proptest::prelude::*;

use super::parse_write;
use crate::types::document::RawValue;
use crate::wire::json::numbers::{count, read};

/// Edge cases, and literals that a naive parser rounds incorrectly by scaling with powers of ten.
const EXACT: &[&str] = &[
    "130.65331632653061",
    "18.916268423199654",
    "0.30000000000000004",
    "123456789.12345678",
    "9007199254740993.0",
    "5e-324",
    "2.2250738585072014e-308",
    "1.7976931348623157e308",
    "-0.0",
    "-0",
    "1E2",
    "1e+2",
];

fn first_row(values: &str) -> Vec<RawValue> {
    let body = format!(r#"{{"upsert_rows":[{{"id":1,{values}}}]}}"#);
    let mut batch = parse_write(body.as_bytes()).expect("valid");
    let attributes = batch.take_upserts().remove(0).attributes;
    attributes.into_iter().map(|(_, value)| value).collect()
}

#[test]
fn json_floats_are_correctly_rounded_alone_and_in_lists() {
    for text in EXACT {
        let expected_float: f64 = text.parse().expect("a number");
        let values = first_row(&format!(r#""a":{text},"b":[{text}],"c":[{text},null]"#));
        let RawValue::Float(alone) = values[0] else {
            panic!("{text}: {:?}", values[0])
        };
        assert_eq!(alone.to_bits(), expected_float.to_bits(), "{text} alone");
        let RawValue::Numbers {
            values: list,
            integers,
        } = &values[1]
        else {
            panic!("{text}: {:?}", values[1])
        };
        assert_eq!(
            list[0].to_bits(),
            expected_float.to_bits(),
            "{text} in a list"
        );
        assert!(!integers, "{text}");
        let RawValue::Array(mixed_list) = &values[2] else {
            panic!("{text}: {:?}", values[2])
        };
        assert_eq!(
            mixed_list[0],
            RawValue::Float(expected_float),
            "{text} beside null"
        );
    }
}

#[test]
fn fast_list_parser_accepts_only_lists_of_plain_numbers() {
    for text in [
        "1",
        "[]",
        "[ ]",
        r#""[1]""#,
        "[null]",
        r#"["1,2"]"#,
        "[[1]]",
        "{}",
        "[true,1]",
    ] {
        assert_eq!(count(text), None, "{text}");
    }
    for text in [
        "[1,null]",
        "[1,[2]]",
        r#"[1,"2"]"#,
        "[1e999]",
        "[-1e999]",
        "[1234567890123456]",
    ] {
        let n = count(text).expect("begins with a number");
        assert_eq!(read(text, n), None, "{text}");
    }
    let spaced_list = "[ 1 ,\n-2\t, 3.5 ]";
    assert_eq!(count(spaced_list), Some(3));
    assert_eq!(read(spaced_list, 3), Some((vec![1.0, -2.0, 3.5], false)));
    assert_eq!(
        read("[999999999999999]", 1),
        Some((vec![999_999_999_999_999.0], true))
    );
}

/// A number as a client may write it.
fn number_literal() -> impl Strategy<Value = String> {
    prop_oneof![
        any::<i64>().prop_map(|n| n.to_string()),
        (-1_000i64..1_000).prop_map(|n| n.to_string()),
        any::<f64>()
            .prop_filter("JSON has no others", |n| n.is_finite())
            .prop_map(|n| format!("{n:?}")),
        any::<f32>()
            .prop_filter("JSON has no others", |n| n.is_finite())
            .prop_map(|n| n.to_string()),
        (any::<u64>(), 0i32..340).prop_map(|(digits, shift)| format!("{digits}e-{shift}")),
        (any::<u64>(), any::<u64>()).prop_map(|(whole, fraction)| format!("{whole}.{fraction}")),
    ]
}

proptest! {
    #[test]
    fn fast_list_parser_agrees_with_parsing_each_number(texts in vec(number_literal(), 1..40)) {
        let list = format!("[{}]", texts.join(","));
        prop_assert_eq!(count(&list), Some(texts.len()));
        let integer = |text: &String| text != "-0" && !text.contains(['.', 'e']);
        let Some((numbers, integers)) = read(&list, texts.len()) else {
            prop_assert!(texts.iter().any(|text| text.len() > 15 && integer(text)));
            return Ok(());
        };
        let expected_bits: Vec<u64> = texts.iter().map(|text| text.parse::<f64>().expect("a number").to_bits()).collect();
        let parsed_bits: Vec<u64> = numbers.iter().map(|number| number.to_bits()).collect();
        prop_assert_eq!(parsed_bits, expected_bits);
        prop_assert_eq!(integers, texts.iter().all(integer));
    }
}
