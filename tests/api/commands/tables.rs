//! Tables whose layout or values invite a misreading.

use serde_json::{Value, json};

use super::done;
use super::files::{
    expect_column, expect_refusal, expect_rows, folder, import, import_text, rows_of,
};

fn lines(rows: &Value) -> String {
    rows.as_array()
        .expect("rows")
        .iter()
        .map(|row| format!("{row}\n"))
        .collect()
}

#[test]
fn integers_from_2_to_the_63_make_an_attribute_of_json_unsigned() {
    let rows = json!([
        {"id": 1, "n": 5, "list": [1, 2], "o": {"n": 0}},
        {"id": 2, "n": 1_u64 << 63, "list": [u64::MAX, 3], "o": {"n": u64::MAX}},
    ]);
    expect_rows("a.json --nested", &lines(&rows), rows, "");
    let beside =
        |number: Value| lines(&json!([{"id": 1, "n": number}, {"id": 2, "n": 1_u64 << 63}]));
    expect_refusal("a.json", &beside(json!(-1)), "line 2");
    let rounded = json!([{"id": 1, "n": 0.5}, {"id": 2, "n": 2_f64.powi(63)}]);
    expect_rows("a.json", &beside(json!(0.5)), rounded, "were rounded");
}

#[test]
fn header_that_lacks_one_name_puts_no_value_under_another() {
    let rows = |first: Value, second: Value| json!([{"id": 1, "column_1": first, "name": "Ann", "age": 30}, {"id": 2, "column_1": second, "name": "Bo", "age": 41}]);
    for (text, first, second) in [
        ("name,age / 0,Ann,30 / 1,Bo,41", json!(0), json!(1)),
        ("name\tage / 0\tAnn\t30 / 1\tBo\t41", json!(0), json!(1)),
        (
            r#""name";"age" / "x";"Ann";30 / "y";"Bo";41"#,
            json!("x"),
            json!("y"),
        ),
    ] {
        expect_rows(
            "a.csv --number-rows",
            text,
            rows(first, second),
            "`column_1`",
        );
    }
    let rows = json!([{"id": 7, "column_1": 1}, {"id": 9, "column_1": 2}]);
    expect_rows("a.csv", r#""id" / "1",7 / "2",9"#, rows, "");
    let rows = json!([{"id": 1, "column_1": 0, "x": 5}, {"id": 2, "column_1": 1, "x": 6}]);
    expect_rows("a.csv --number-rows", "x / 0,5 / 1,6", rows, "");
    expect_rows(
        "a.csv",
        "id,n / 1,7, / 2,9,",
        json!([{"id": 1, "n": 7}, {"id": 2, "n": 9}]),
        "",
    );
    for (first, second) in [(1, 2), (7, 9)] {
        expect_rows(
            "a.csv",
            &format!(r#""id","name" / "{first}","Ann","Oslo" / "{second}","Bo","Rome""#),
            json!([{"id": first, "name": "Ann", "column_3": "Oslo"}, {"id": second, "name": "Bo", "column_3": "Rome"}]),
            "`column_3`",
        );
    }
    expect_rows(
        "a.csv --number-rows",
        r#""Report" / "name","city" / "Ann","Oslo" / "Bo","Rome""#,
        json!([{"id": 1, "name": "Ann", "city": "Oslo"}, {"id": 2, "name": "Bo", "city": "Rome"}]),
        "earlier lines were skipped",
    );
    for text in [
        "id,name / 0,a,Ann / 1,b,Bo",
        "id,name / 1,17,Ann / 2,18,Bo",
        "mpg,cyl / Mazda,21,6 / Fiat,32,4",
        "name,age / 1,Ann,30 / 2,Bo,41",
        "user,name / 1,Ann,Oslo / 2,Bo,Rome",
    ] {
        expect_refusal("a.csv --number-rows", text, "line 1: expected 3 names");
    }
}

#[test]
fn single_column_keeps_its_header_and_its_commas() {
    for (name, cells) in [
        ("name", &["Berg, Ann", "Smith, Bo"][..]),
        (
            "full address",
            &["1 Main St, Springfield, IL", "2 High St, Salem, OR"],
        ),
        ("text", &["Yes, he said, twice", "No", "Well, then"]),
        ("tags", &["a,b", "c,d,e", "f,g"]),
    ] {
        let rows = cells
            .iter()
            .zip(1..)
            .map(|(cell, id)| json!({"id": id, name: cell}));
        let text = format!("{name} / {}", cells.join(" / "));
        expect_rows("a.csv --number-rows", &text, rows.collect(), "");
    }
    let prices = json!([{"id": 1, "price": 1.5}, {"id": 2, "price": 12.75}]);
    expect_rows(
        "a.csv --number-rows",
        "price / 1,50 / 12,75",
        prices,
        "decimal comma",
    );
    for text in [
        "Parts / id,name / 1,Bolt",
        "Parts /  / id,name / 1,Bolt",
        "Parts of spring / name,id / Bolt,1",
    ] {
        expect_rows(
            "a.csv",
            text,
            json!([{"id": 1, "name": "Bolt"}]),
            "earlier lines were skipped",
        );
    }
    for title in ["```csv", "#parts", "Parts:", "Parts of spring"] {
        let rows = json!([{"id": 1, "name": "Bolt", "city": "Oslo"}]);
        expect_rows(
            "a.csv --number-rows",
            &format!("{title} / name,city / Bolt,Oslo"),
            rows,
            "earlier lines",
        );
    }
    let rows = json!([{"id": 1, "name": "Bolt", "size": 8}]);
    expect_rows(
        "a.csv --number-rows",
        "Parts / name,size / Bolt,8",
        rows,
        "earlier lines",
    );
}

#[test]
fn title_above_a_single_column_is_pointed_out() {
    for (text, is_doubted) in [
        ("Parts /  / name / Bolt", true),
        ("# exported today / name / Bolt", true),
        ("Parts: / name / Bolt", true),
        ("Parts / size / 8 / 12", true),
        ("name / Bolt / Nut", false),
        ("size / 8 / 12", false),
    ] {
        let (_, is_done, told) = import_text("a.csv --number-rows", text);
        assert!(is_done, "{text}: {told}");
        let has_note = told.contains("line 1 was read as the header, though it looks like a title");
        assert_eq!(has_note, is_doubted, "{text}: {told}");
    }
}

#[test]
fn values_that_only_look_like_grouped_numbers_are_text() {
    for cells in [
        ["192.168.100.200", "10.100.200.250"],
        ["555 123 456", "555 987 654"],
        ["123.456.789", "987.654.321"],
        ["1.100.200", "2.300.400"],
    ] {
        expect_column(&cells, json!(cells), "column `c` is text");
    }
    expect_column(
        &["1 234 567", "555 123 456"],
        json!([1_234_567, 555_123_456]),
        "",
    );
    let table = "id;price;host;people / 192.168.100.200;12,50;172.217.168.206;1.234.567";
    let rows = json!([{"id": "192.168.100.200", "price": 12.5, "host": "172.217.168.206", "people": 1_234_567}]);
    for command in ["a.csv", "a.csv --decimal ,"] {
        expect_rows(command, table, rows.clone(), "");
    }
    for command in [
        "a.csv --decimal ,",
        "a.csv --column n=int_comma",
        r#"a.csv --schema {"n":"int"}"#,
    ] {
        expect_rows(
            command,
            "id;n / 1;123.456.789",
            json!([{"id": 1, "n": 123_456_789}]),
            "",
        );
    }
}

#[test]
fn declared_string_takes_values_of_any_kind() {
    let schema = r#"{"page":"string","m.page":"string","m.points":"string","tags":"[]string"}"#;
    let file = lines(&json!([
        {"id": 1, "page": 1, "m": {"page": true, "points": [[1.5, 2.5], [3.5, 4.5]]}, "tags": [1, 2.5]},
        {"id": 2, "page": "iv", "m": {"page": 0.5}, "tags": ["a", 7]},
    ]));
    let rows = json!([
        {"id": 1, "page": "1", "m": {"page": "true", "points": "[[1.5,2.5],[3.5,4.5]]"}, "tags": ["1", "2.5"]},
        {"id": 2, "page": "iv", "m": {"page": "0.5"}, "tags": ["a", "7"]},
    ]);
    expect_rows(
        &format!("a.json --nested --schema {schema}"),
        &file,
        rows,
        "so `1.10` is `1.1`",
    );
    // The parser has rounded this number.
    let large = r#"{"id":1,"page":123456789012345678901234567890}"#;
    expect_refusal(
        &format!("a.json --schema {schema}"),
        large,
        "expected string",
    );
}

#[test]
fn malformed_schema_is_blamed_on_its_flag() {
    for command in ["a.csv", "a.csv --dry-run"] {
        let command = format!("{command} --schema {{");
        expect_refusal(&command, "id,n\n1,2\n", "--schema is not JSON of a schema");
    }
}

#[test]
fn list_of_lists_is_refused_with_the_ways_out() {
    let file = r#"{"id":1,"metadata":{"points":[[1.5,2.5],[3.5,4.5]],"page":1}}"#;
    for command in ["a.json", "a.json --nested", "a.json --dry-run"] {
        expect_refusal(command, file, "(--schema), or leave it out (--exclude)");
    }
    expect_rows(
        "a.json --exclude metadata.points",
        file,
        json!([{"id": 1, "metadata.page": 1}]),
        "",
    );
}

#[test]
fn single_value_becomes_a_list_where_its_attribute_has_lists() {
    let mixed = json!([
        {"id": 1, "tags": "red", "sizes": [1, 2], "o": {"tags": ["a"]}},
        {"id": 2, "tags": ["red", "blue"], "sizes": 3, "o": {"tags": "b"}},
    ]);
    let lists = json!([
        {"id": 1, "tags": ["red"], "sizes": [1, 2], "o": {"tags": ["a"]}},
        {"id": 2, "tags": ["red", "blue"], "sizes": [3], "o": {"tags": ["b"]}},
    ]);
    expect_rows("a.json --nested", &lines(&mixed), lists, "");

    let dir = folder(&[
        ("a.json", br#"{"id": 1, "tags": ["red"], "any": [1]}"#),
        ("b.json", br#"{"id": 2, "tags": "blue", "any": 2}"#),
    ]);
    assert!(
        import(dir.path(), r#"a.json --schema {"any":"json"}"#).0 && import(dir.path(), "b.json").0
    );
    let expected =
        json!([{"id": 1, "tags": ["red"], "any": [1]}, {"id": 2, "tags": ["blue"], "any": 2}]);
    assert_eq!(rows_of(dir.path(), &["t"]), expected);
}

#[test]
fn text_in_an_unclear_language_gets_a_note_that_says_how_to_name_one() {
    let (dir, is_done, told) = import_text(
        "a.csv",
        "id,keywords / 1,data index radio model status signal / 2,video filter standard total media format",
    );
    assert!(
        is_done && told.contains("its language is unclear") && told.contains("--schema"),
        "{told}"
    );
    let declaration = &told[told.find('{').expect("a schema")..=told.rfind('}').expect("a schema")];
    done(
        dir.path(),
        &["import", "stems", "a.csv", "--schema", declaration],
    );
    assert!(done(dir.path(), &["query", "stems", "\"filters\""]).contains("video"));
}
