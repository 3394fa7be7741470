use std::sync::Arc;

use super::{meter, parse::check};
use crate::query::reply::{Group, QueryResponse, SubqueryResult, Total};
use crate::query::request::{Fold, GroupBy, Subquery};
use crate::types::Value;
use crate::wire::query::body::{ResponseFormat, parse_query};
use crate::wire::query::reply::encode_query;

#[test]
fn malformed_aggregation_is_refused_with_status_and_message() {
    check(
        &[
            (r#"{"aggregate_by":["Count"]}"#, 422, "expected a map"),
            (r#"{"aggregate_by":{}}"#, 400, "expected 1 to 8, found 0"),
            (
                r#"{"aggregate_by":{"1":["Count"],"2":["Count"],"3":["Count"],"4":["Count"],"5":["Count"],"6":["Count"],"7":["Count"],"8":["Count"],"9":["Count"]}}"#,
                400,
                "found 9",
            ),
            (r#"{"aggregate_by":{"n":"Count"}}"#, 422, "`aggregate_by.n`"),
            (r#"{"aggregate_by":{"n":[]}}"#, 422, "unknown form"),
            (
                r#"{"aggregate_by":{"n":["Median","x"]}}"#,
                422,
                "unknown variant `Median`",
            ),
            (r#"{"aggregate_by":{"n":["Sum"]}}"#, 422, "unknown form"),
            (r#"{"aggregate_by":{"n":["Sum",1]}}"#, 422, "unknown form"),
            (
                r#"{"aggregate_by":{"n":["Count","x"]}}"#,
                400,
                "counts documents",
            ),
            (
                r#"{"aggregate_by":{"n":["Count"]},"rank_by":["id","asc"]}"#,
                422,
                "found both",
            ),
            (
                r#"{"aggregate_by":{"n":["Count"]},"include_attributes":true}"#,
                422,
                "found both",
            ),
            (
                r#"{"aggregate_by":{"n":["Count"]},"top_k":3}"#,
                400,
                "needs `group_by`",
            ),
            (
                r#"{"aggregate_by":{"n":["Count"]},"group_by":[],"limit":3}"#,
                400,
                "needs `group_by`",
            ),
            (
                r#"{"aggregate_by":{"n":["Count"]},"group_by":["a"],"limit":10001}"#,
                400,
                "found 10001",
            ),
            (
                r#"{"aggregate_by":{"n":["Count"]},"offset":3}"#,
                400,
                "`offset`",
            ),
            (
                r#"{"group_by":["a"],"limit":1}"#,
                400,
                "needs `aggregate_by`",
            ),
            (
                r#"{"aggregate_by":{"n":["Count"]},"group_by":"a"}"#,
                422,
                "`group_by`",
            ),
            (
                r#"{"aggregate_by":{"n":["Count"]},"group_by":[1]}"#,
                422,
                "unknown form",
            ),
            (
                r#"{"aggregate_by":{"n":["Count"]},"group_by":["id"]}"#,
                400,
                "`id`",
            ),
            (
                r#"{"aggregate_by":{"n":["Count"]},"group_by":["a","a"]}"#,
                400,
                "twice",
            ),
            (
                r#"{"aggregate_by":{"n":["Count"]},"group_by":["n"]}"#,
                400,
                "twice",
            ),
            (
                r#"{"aggregate_by":{"n":["Count"]},"group_by":["b",{"b":["ForEachUnique","a"]}]}"#,
                400,
                "twice",
            ),
            (
                r#"{"aggregate_by":{"n":["Count"]},"group_by":[{"x":["ForEachUnique","a"]},{"y":["ForEachUnique","b"]}]}"#,
                400,
                "at most one",
            ),
            (
                r#"{"aggregate_by":{"n":["Count"]},"group_by":[{"x":["Each","a"]}]}"#,
                422,
                "unknown variant `Each`, expected `ForEachUnique`",
            ),
            (
                r#"{"aggregate_by":{"n":["Count"]},"group_by":[{"x":["ForEachUnique","a"],"y":1}]}"#,
                422,
                "unknown form",
            ),
        ],
        |body| parse_query(body, &meter()).map(drop),
    );
}

#[test]
fn aggregations_and_group_by_are_parsed() {
    let body = r#"{"aggregate_by":{"n":["Count","id"],"s":["Sum","x"]},"group_by":["g",{"t":["ForEachUnique","tags"]}],"limit":{"total":7},"filters":["x","Gt",1],"consistency":{"level":"eventual"}}"#;
    let body = parse_query(body.as_bytes(), &meter()).expect("valid");
    let [Subquery::Totals(aggregate)] = body.request.subqueries.as_slice() else {
        panic!("numbers, not {:?}", body.request.subqueries);
    };
    let folds = [
        ("n".to_owned(), Fold::Count),
        ("s".to_owned(), Fold::Sum("x".to_owned())),
    ];
    assert_eq!(aggregate.folds, folds);
    let group = |label: &str, attribute: &str, each| GroupBy {
        label: label.to_owned(),
        attribute: attribute.to_owned(),
        each,
    };
    assert_eq!(
        aggregate.groups,
        [group("g", "g", false), group("t", "tags", true)]
    );
    assert_eq!(aggregate.limit, 7);
    assert!(aggregate.filter.is_some());
}

#[test]
fn aggregation_responses_encode_to_the_expected_json() {
    let response_with = |result| QueryResponse {
        found: vec![result],
        ..QueryResponse::default()
    };
    let text = |result| {
        let bytes =
            encode_query(&response_with(result), ResponseFormat::default(), 0).expect("encodes");
        String::from_utf8(bytes).expect("UTF-8")
    };
    let totals: Vec<(Arc<str>, Total)> = vec![
        ("a".into(), Total::Integer(i128::from(u64::MAX) * 3)),
        ("b".into(), Total::Float(0.0)),
    ];
    let response_json = text(SubqueryResult::Totals(totals));
    let expected_json = r#"{"aggregations":{"a":55340232221128654845,"b":0.0},"billing":{"billable_logical_bytes_queried":256000000,"billable_logical_bytes_returned":16},"performance""#;
    assert!(response_json.starts_with(expected_json), "{response_json}");
    let response_json = text(SubqueryResult::Groups {
        keys: Arc::from(["g".into()]),
        labels: Arc::from(["n".into()]),
        groups: vec![
            Group {
                key: vec![Value::Null],
                totals: vec![Total::Integer(2)],
            },
            Group {
                key: vec![Value::Int(-1)],
                totals: vec![Total::Integer(1)],
            },
        ],
    });
    let expected_json = r#"{"aggregation_groups":[{"g":null,"n":2},{"g":-1,"n":1}],"billing""#;
    assert!(response_json.starts_with(expected_json), "{response_json}");
}
