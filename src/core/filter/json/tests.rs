use std::ops::Bound;

use proptest::prelude::*;
use serde_json::{Value as Json, json};

use super::test::PathTest;
use crate::filter::{bind, eval, parse};
use crate::rows::{RowsBuilder, json as stored};
use crate::types::filter::{Filter, JsonTest, TokenOp};
use crate::types::geo::{GeoPoint, Region};
use crate::types::json::{JsonPath, terms_name};
use crate::types::{DocId, NamespaceSchema, Value, order_bits};

/// The positions of the values that a filter on `m` matches.
fn matches(filter: &Filter, values: &[Json]) -> Vec<usize> {
    let mut schema = NamespaceSchema::default();
    schema.add_json("m", true).expect("room");
    let [attr, terms_attr] = ["m", &terms_name("m")].map(|name| schema.attributes[name].id);
    let mut rows = RowsBuilder::new(&schema, values.len());
    for (value, id) in values.iter().zip(0..) {
        let terms = stored::terms(value)
            .expect("few")
            .into_iter()
            .map(Value::String)
            .collect();
        let cells = [
            (attr, Value::String(stored::text(value).expect("short"))),
            (terms_attr, Value::Array(terms)),
        ];
        rows.push_row(DocId::Uint(id), if value.is_null() { &[] } else { &cells })
            .expect("a row");
    }
    eval(
        &bind(filter, &schema).expect("valid"),
        &rows.finish().expect("rows").1,
    )
    .iter()
    .collect()
}

fn text() -> impl Strategy<Value = String> + Clone {
    let texts = [
        "",
        "a",
        "a b",
        "a\0",
        "b",
        "2020-01-01",
        "2020-01-01T00:00:00.000001Z",
        "\u{10ffff}",
    ];
    (
        prop::sample::select(vec![0, 0, 0, 126, 127, 128]),
        prop::sample::select(texts.to_vec()),
    )
        .prop_map(|(n_bytes, end)| "x".repeat(n_bytes) + end)
}

fn point() -> impl Strategy<Value = GeoPoint> + Clone {
    let degrees = |max: f64| {
        prop_oneof![
            -max..max,
            Just(max),
            Just(-max),
            -0.01..0.01,
            (0.0..0.01).prop_map(move |gap| max - gap)
        ]
    };
    (degrees(90.0), degrees(180.0)).prop_map(|(lat, lon)| GeoPoint { lat, lon })
}

fn scalar() -> impl Strategy<Value = Json> + Clone {
    let others = vec![
        json!(true),
        json!(false),
        json!(0),
        json!(-0.0),
        json!(1),
        json!(1.0),
        json!(-1.5),
        json!(u64::MAX),
        json!(u64::MAX - 1),
    ];
    prop_oneof![text().prop_map(Json::from), prop::sample::select(others)]
}

fn value() -> impl Strategy<Value = Json> {
    let leaf = prop_oneof![4 => scalar(), 1 => Just(Json::Null), 2 => point().prop_map(|point| json!(point))];
    leaf.prop_recursive(3, 12, 3, |inner| {
        let key = prop::sample::select(vec!["a", "a", "b", "a.b", "a=s"]);
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..3).prop_map(Json::from),
            prop::collection::vec((key, inner), 0..3).prop_map(Json::from_iter),
        ]
    })
}

fn leaf() -> impl Strategy<Value = Filter> + Clone {
    let paths = vec![
        "", "", ".a", ".a", ".a.b", ".\"a.b\"", ".a[]", "[].a", ".a[].b", ".a[0]", "[][].a",
    ];
    let operands = prop::collection::vec(scalar().prop_map(|value| stored::to_raw(&value)), 0..4);
    let number = prop::sample::select([-2.0, 0.0, 1.0, 1e30].map(order_bits::of_float).to_vec());
    let bound = (0..3, text()).prop_map(|(kind, text)| {
        [
            Bound::Unbounded,
            Bound::Included(text.clone()),
            Bound::Excluded(text),
        ][kind as usize]
            .clone()
    });
    let midnight = order_bits::of_int(stored::microseconds("2020-01-01").expect("a date"));
    let region = prop_oneof![
        (point(), prop::sample::select(vec![500.0, 2e6, 9e6, 3e7]))
            .prop_map(|(center, meters)| Region::Circle(center, meters)),
        (point(), point()).prop_map(|(first, second)| Region::Box(first, second)),
        prop::collection::vec(prop::collection::vec(point(), 3..6), 1..3).prop_map(Region::Polygon),
    ];
    let test = prop_oneof![
        operands.clone().prop_map(JsonTest::OneOf),
        operands.prop_map(JsonTest::NoneOf),
        (number.clone(), number).prop_map(|(start, end)| JsonTest::Numbers(start..=end)),
        (0..2_u64, 0..2_u64)
            .prop_map(move |(start, end)| JsonTest::Times(midnight + start..=midnight + end)),
        (bound.clone(), bound).prop_map(JsonTest::Texts),
        text().prop_map(JsonTest::Prefix),
        region.prop_map(JsonTest::Within),
        prop::sample::select(vec![
            JsonTest::Null,
            JsonTest::Empty,
            JsonTest::Count(0..=1),
            JsonTest::Words(TokenOp::All, "A".into(), Box::default())
        ]),
    ];
    (prop::sample::select(paths), test)
        .prop_map(|(path, test)| at(path, test))
        .boxed()
}

fn at(path: &str, test: JsonTest) -> Filter {
    Filter::Json {
        attribute: "m".to_owned(),
        path: JsonPath::parse_steps(path).expect("a path"),
        test,
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn terms_select_the_same_rows_as_the_values(values in prop::collection::vec(value(), 24), first in leaf(), second in leaf()) {
        let either = Filter::Or(vec![first.clone(), Filter::And(vec![second.clone(), Filter::Not(Box::new(first.clone()))])]);
        for filter in [first, at("", JsonTest::Element(Box::new(second))), at(".a", JsonTest::Element(Box::new(either)))] {
            let Filter::Json { path, test, .. } = filter.clone() else { unreachable!() };
            let test = PathTest::new(path, test).expect("valid");
            let expected = (0..values.len()).filter(|row| test.holds(Some(&values[*row]).filter(|value| !value.is_null())));
            prop_assert_eq!(matches(&filter, &values), Vec::from_iter(expected), "{:?}", filter);
        }
    }
}

#[test]
fn operators_compare_values_of_their_own_type_and_enter_lists() {
    let paris = json!({"lat": 48.8566, "lon": 2.3522});
    let values = [
        json!(1),
        json!(1.0),
        json!("1"),
        json!([0, 2]),
        json!(null),
        json!("2024-03-01T00:30:00+01:00"),
        paris.clone(),
    ]
    .map(|value| json!({"a": value}));
    let london = json!({"lat": 51.5072, "lon": -0.1276});
    for (filter, expected) in [
        (json!(["m.a", "Eq", 1]), &[0, 1][..]),
        (json!(["m.a", "NotEq", 1.0]), &[2, 3, 4, 5, 6]),
        (json!(["m.a", "Gt", 1]), &[3]),
        (json!(["m.a", "Lt", 1]), &[3, 4]),
        (json!(["m.a", "AnyLt", 1]), &[3]),
        (json!(["m.a", "Eq", null]), &[4]),
        (json!(["m.a[1]", "In", [2, 3]]), &[3]),
        (json!(["m.a", "AnyLt", "2024-03-01"]), &[5]),
        (json!("m.a.lat > 48 OR m.a = '1'"), &[2, 6]),
        (
            json!(["m.a", "GeoRadius", {"center": london, "meters": 343_000}]),
            &[],
        ),
        (
            json!(["m.a", "GeoRadius", {"center": london, "meters": 344_000}]),
            &[6],
        ),
        (
            json!(["m.a", "GeoBox", {"top_left": london, "bottom_right": {"lat": 0, "lon": -170}}]),
            &[6],
        ),
        (
            json!(["m.a", "GeoPolygon", {"points": [london, {"lat": 40, "lon": 0}, {"lat": 50, "lon": 9}]}]),
            &[6],
        ),
        (
            json!(["m.a", "GeoPolygon", {"points": [london, {"lat": 40, "lon": 0}, paris]}]),
            &[],
        ),
    ] {
        assert_eq!(
            matches(&parse(&filter).expect("valid"), &values),
            expected,
            "{filter}"
        );
    }
}
