//! Files as they come: each is imported with its values, or refused with its cause and the way out.

use std::path::Path;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::{done, run};

pub(super) fn folder(files: &[(&str, &[u8])]) -> TempDir {
    let dir = tempfile::tempdir().expect("a folder");
    for (name, bytes) in files {
        let path = dir.path().join(name);
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
        std::fs::write(path, bytes).expect("written");
    }
    dir
}

pub(super) fn rows_of(dir: &Path, arguments: &[&str]) -> Value {
    let lines = done(dir, &[&["export"], arguments].concat());
    let parse = |line| serde_json::from_str::<Value>(line).expect("JSON");
    lines.lines().map(parse).collect()
}

/// Imports into the namespace `t`. Returns whether that succeeded, and what the command told.
pub(super) fn import(dir: &Path, arguments: &str) -> (bool, String) {
    let arguments: Vec<&str> = ["import", "-n", "t"]
        .into_iter()
        .chain(arguments.split(' '))
        .collect();
    let output = run(dir, &arguments);
    (
        output.status.success(),
        String::from_utf8_lossy(&output.stderr).into_owned(),
    )
}

/// Imports one file, in which ` / ` ends a line. `command` begins with its name.
pub(super) fn import_text(command: &str, text: &str) -> (TempDir, bool, String) {
    let name = command.split(' ').next().expect("a name");
    let dir = folder(&[(name, text.replace(" / ", "\n").as_bytes())]);
    let (is_done, told) = import(dir.path(), command);
    (dir, is_done, told)
}

pub(super) fn expect_rows(command: &str, text: &str, rows: Value, note: &str) {
    let (dir, is_done, told) = import_text(command, text);
    assert!(is_done && told.contains(note), "{text}: {told}");
    assert_eq!(rows_of(dir.path(), &["t"]), rows, "{text}");
}

pub(super) fn expect_refusal(command: &str, text: &str, cause: &str) {
    let (dir, is_done, told) = import_text(command, text);
    assert!(!is_done && told.contains(cause), "{text}: {told}");
    assert!(
        !run(dir.path(), &["export", "t"]).status.success(),
        "{text}: rows were written"
    );
}

/// Imports a column `c`, and expects its values.
pub(super) fn expect_column(cells: &[&str], values: Value, note: &str) {
    let line = |(cell, id): (&&str, u64)| format!("{id},\"{}\"\n", cell.replace('"', "\"\""));
    let text = format!(
        "id,c\n{}",
        cells.iter().zip(1..).map(line).collect::<String>()
    );
    let values = values.as_array().expect("values").iter().zip(1..);
    expect_rows(
        "a.csv",
        &text,
        values
            .map(|(value, id)| json!({"id": id, "c": value}))
            .collect(),
        note,
    );
}

#[test]
fn quotes_are_read_as_the_file_means_them_or_refused() {
    let rows = |texts: [&str; 3]| json!([{"id": 1, "t": texts[0]}, {"id": 2, "t": texts[1]}, {"id": 3, "t": texts[2]}]);
    expect_rows(
        "a.tsv",
        "id\tt / 1\t\"Yes,\" he said. / 2\t\"No. / 3\tfine",
        rows(["\"Yes,\" he said.", "\"No.", "fine"]),
        "",
    );
    expect_rows(
        "a.tsv",
        "id\tt / 1\t\"a\tb\" / 2\t\"c / d\" / 3\t5\" nail",
        rows(["a\tb", "c\nd", "5\" nail"]),
        "",
    );
    expect_rows(
        "a.csv",
        r#"id,t / 1,"a \"b\", c" / 2,"d\\" / 3,e"#,
        rows(["a \"b\", c", "d\\", "e"]),
        "backslash",
    );
    expect_rows(
        "a.csv",
        r#"id,t / 1,"C:\" / 2,"a""b" / 3,e"#,
        rows(["C:\\", "a\"b", "e"]),
        "",
    );
    expect_rows(
        "a.csv --quoting none",
        "id,t / 1,\"a / 2,b\" / 3,\"c\"",
        rows(["\"a", "b\"", "\"c\""]),
        "",
    );
    expect_refusal(
        "a.csv",
        "id,t / 1,\"Open / 2,b / 3,c",
        "quote on line 2 is never closed",
    );
    expect_refusal(
        "a.csv --on-error skip",
        "id,t\r / 1,a\r / 2,\"b\r / 3,\"c\"\r",
        "quote on line 3 is never closed",
    );
    expect_refusal(
        "a.csv",
        "id,t / 1,\"Yes\" he said",
        "line 2: expected a separator after a closing quote",
    );
}

#[test]
fn text_that_resembles_a_number_stays_text_and_numbers_keep_their_digits() {
    expect_rows(
        "a.csv",
        "id,rooms,price / 1,\"2,3\",\"1,250\" / 2,1,900",
        json!([{"id": 1, "rooms": "2,3", "price": 1250}, {"id": 2, "rooms": "1", "price": 900}]),
        "column `rooms` is text",
    );
    expect_rows(
        "a.csv",
        "id;price;lat / 1;12,50;48.137",
        json!([{"id": 1, "price": 12.5, "lat": 48_137}]),
        "`48.137` was read as integer 48137, with a separator of thousands",
    );
    expect_rows(
        "a.csv",
        "id;price;lat / 1;12,50;48.1372",
        json!([{"id": 1, "price": 12.5, "lat": 48.1372}]),
        "",
    );
    expect_refusal(
        "a.csv",
        "id,a,b / 1,\"12,50\",\"1,250\"",
        "`1,250` is an ambiguous number",
    );
    expect_column(&["12,50", "3,9"], json!([12.5, 3.9]), "decimal comma");
    expect_column(&["3.1", "3.10"], json!(["3.1", "3.10"]), "trailing zeros");
    expect_column(&["3.1", "3.10", "3.05"], json!([3.1, 3.1, 3.05]), "");
    expect_column(
        &["11898508762506083287", "5"],
        json!([11_898_508_762_506_083_287_u64, 5]),
        "",
    );
    expect_column(
        &["9007199254740993", "0.5"],
        json!(["9007199254740993", "0.5"]),
        "no type of number",
    );
    expect_column(
        &["12345678901234567.891"],
        json!([1.234_567_890_123_456_8e16]),
        "rounded",
    );
    let prices = json!([{"id": 1, "p": [1_234_567.89, 1.0, 2.0, 3.0, 4.0, 5.0, 6.0, 7.0]}]);
    expect_rows(
        "a.json",
        &prices.to_string(),
        prices,
        "a vector would round",
    );
}

#[test]
fn header_is_found_or_its_doubt_is_told() {
    let named = |name: &str| json!([{"id": 1, "name": "Ann", name: "x"}, {"id": 2, "name": "Bo", name: "y"}]);
    expect_rows(
        "a.csv",
        "id,name, / 1,Ann,x / 2,Bo,y",
        named("column_3"),
        "`column_3`",
    );
    expect_rows(
        "a.csv",
        "id,name / 1,Ann,x / 2,Bo,y",
        named("column_3"),
        "`column_3`",
    );
    expect_rows(
        "a.csv",
        "id,name,name / 1,Ann,x / 2,Bo,y",
        named("name_3"),
        "`name_3`",
    );
    expect_rows(
        "a.csv --map name_3=z",
        "id,name,name / 1,Ann,x / 2,Bo,y",
        named("z"),
        "",
    );
    expect_rows(
        "a.csv --no-header --id column_1 --map column_2=name",
        "1,Ann,x / 2,Bo,y",
        named("column_3"),
        "",
    );
    expect_rows(
        "a.csv --number-rows",
        "name / Ann Berg / Bo",
        json!([{"id": 1, "name": "Ann Berg"}, {"id": 2, "name": "Bo"}]),
        "",
    );
    expect_rows(
        "a.csv --number-rows",
        "1,Ann / 2,Bo",
        json!([{"id": 1, "1": 2, "Ann": "Bo"}]),
        "--no-header",
    );
    expect_refusal("a.csv", "1,Ann,30 / 2,Bo,41", "--no-header");
    expect_rows(
        "a.csv --exclude a --exclude typo",
        "id,a,b / 1,2,3",
        json!([{"id": 1, "b": 3}]),
        "no column `typo`",
    );
}

#[test]
fn ids_are_taken_as_files_have_them() {
    let ids = |ids: [&str; 3]| json!(ids.map(|id| json!({"id": id})));
    expect_rows(
        "a.csv --id zip",
        "zip / 00501 / 10001 / 10002",
        ids(["00501", "10001", "10002"]),
        "",
    );
    expect_rows("a.csv", "id / 1 / 2 / 3X", ids(["1", "2", "3X"]), "");
    expect_refusal(
        "a.csv --id n",
        "n / 1 / 2 / Total",
        "column `n`: expected an integer",
    );
    expect_refusal("a.csv --id sku", "id,sku / 1,X1", "--map id=");
    expect_refusal("a.json --id sku", r#"{"id":1,"sku":"X1"}"#, "--map id=");
    expect_rows(
        "a.csv --id sku --map id=old",
        "id,sku / 1,X1",
        json!([{"id": "X1", "old": 1}]),
        "",
    );
    expect_rows(
        "a.csv",
        "id,a / 1,x / 1,y",
        json!([{"id": 1, "a": "y"}]),
        "1 more rows were replaced",
    );
    for command in ["a.json", "a.json --id _id", "a.json --id _id.$oid"] {
        expect_rows(
            command,
            r#"{"_id":{"$oid":"55f1"},"t":"a"}"#,
            json!([{"id": "55f1", "t": "a"}]),
            "",
        );
    }
    expect_rows(
        "a.json",
        r#"{"_id":7} / {"_id":8}"#,
        json!([{"id": 7}, {"id": 8}]),
        "",
    );
    expect_rows(
        "a.json --id m.key",
        r#"{"m":{"key":7,"n":1}}"#,
        json!([{"id": 7, "m.n": 1}]),
        "",
    );
}

#[test]
fn json_of_other_programs_is_read_or_its_layout_is_named() {
    let row = json!({"id": 1, "name": "cap", "attributes": {"colour": "red"}});
    expect_rows("a.json --nested", &row.to_string(), json!([row]), "");
    expect_rows(
        "a.json --nested --exclude attributes.colour",
        &row.to_string(),
        json!([{"id": 1, "name": "cap"}]),
        "",
    );
    let wrapped = r#"{"total":2,"data":{"products":[{"id":1},{"id":2}]}}"#;
    expect_rows(
        "a.json --path data.products",
        wrapped,
        json!([{"id": 1}, {"id": 2}]),
        "",
    );
    expect_refusal("a.json", wrapped, "the list `data.products`");
    expect_refusal(
        "a.json --path products",
        wrapped,
        "expected a list at `products`",
    );
    assert!(
        import_text("a.json --number-rows", wrapped)
            .2
            .contains("the list `data.products`")
    );
    for command in ["a.json", "a.json --number-rows"] {
        expect_refusal(
            command,
            r#"{"id":{"0":1,"1":2},"t":{"0":"a","1":"b"}}"#,
            "orient=\"records\"",
        );
    }
    expect_rows(
        "a.csv --json-column m",
        r#"id,m / 1,"{""a"":[{""b"":1}]}""#,
        json!([{"id": 1, "m": {"a": [{"b": 1}]}}]),
        "",
    );
    expect_refusal("a.csv --json-column m", "id,m / 1,{a", "line 2: column `m`");
}

#[test]
fn lists_that_are_written_as_text_become_lists() {
    let vector = json!([0.5, 1.0, -0.25, 0.125, 2.0, 3.0, 4.0, 5.0]);
    let numpy = "[ 0.5   1.   -0.25  1.25e-01\n  2.    3.    4.    5.  ]";
    let scalars = "[np.float32(0.5), np.float32(1.0), -0.25, 0.125, 2.0, 3.0, 4.0, 5.0]";
    expect_column(
        &[numpy, scalars, "{0.5,1,-0.25,0.125,2,3,4,5}"],
        json!([vector, vector, vector]),
        "a vector of 8",
    );
    expect_column(
        &["['a', \"b's\", '\\xe9\\n']", "['c' 'd']", "[]"],
        json!([["a", "b's", "é\n"], ["c", "d"], []]),
        "",
    );
    expect_column(
        &["[True, False]", "[true]"],
        json!([[true, false], [true]]),
        "",
    );
    expect_column(
        &["[9007199254740993]"],
        json!([[9_007_199_254_740_993_u64]]),
        "",
    );
    for text in ["[draft]", "[007]", "[1,5 2,5]", "['a' or b]"] {
        expect_column(&[text], json!([text]), "");
    }
    expect_column(
        &["[0.1 0.2 ... 0.9]"],
        json!(["[0.1 0.2 ... 0.9]"]),
        "tolist()",
    );
    expect_rows(
        "a.csv --vector e",
        "id,e / 1,[1. 2.]",
        json!([{"id": 1, "vector": [1.0, 2.0]}]),
        "",
    );
    expect_refusal(
        "a.csv --vector e",
        "id,e / 1,[1. 2.] / 2,soon",
        "line 3: column `e`: expected a list",
    );
}

#[test]
fn rows_after_the_first_piece_decide_the_types_too() {
    let (padding, long_text) = ("x".repeat(4_000), "word ".repeat(1_000));
    let mut text = "id\tcode\tprice\ton\tnote\tpadding\n".to_owned();
    text.extend((1..2_200).map(|id| format!("{id}\t{id}\t5\t3/4/2024\tshort\t{padding}\n")));
    text.push_str(&format!("last-1\t\"A1\t2.5\t25/4/2024\t{long_text}\t\n"));
    let dir = folder(&[("a.tsv", text.as_bytes())]);
    let (is_done, told) = import(dir.path(), "a.tsv --exclude padding");
    assert!(
        is_done
            && told.contains("column `code` is text")
            && told.contains("`note` is not filterable"),
        "{told}"
    );
    let row = |id, code, price, day, note| json!({"id": id, "code": code, "price": price, "on": format!("2024-04-{day}T00:00:00.000000000Z"), "note": note});
    assert_eq!(
        rows_of(dir.path(), &["t", "--filter", "id = '7' OR price < 3"]),
        json!([
            row("7", "7", 5.0, "03", "short"),
            row("last-1", "\"A1", 2.5, "25", &long_text)
        ])
    );
}

#[test]
fn several_files_are_one_load() {
    let long_row = format!("n,t,on\nx,{},13/1/2024\n", "word ".repeat(1_000));
    let vectors = |first: f32| {
        [
            2_u32.to_le_bytes(),
            first.to_le_bytes(),
            1_f32.to_le_bytes(),
        ]
        .concat()
        .repeat(2)
    };
    let dir = folder(&[
        ("d/lang=en/y=1/part-2.csv", b"n,t,on\n1,a,2/1/2024\n2,b,\n"),
        ("d/lang=en/y=1/part-10.csv", long_row.as_bytes()),
        ("d/lang=pt%2DBR/y=2/part-0.csv", b"n;t;on\n3;c;\n"),
        ("d/dataset_info.json", b"{}"),
        ("d/_SUCCESS", b""),
        ("v/a.fvecs", &vectors(1.0)),
        ("v/b.fvecs", &vectors(2.0)),
        ("delta/_delta_log/0.json", b"{}"),
    ]);
    let dir = dir.path();
    let column = |rows: &Value, name: &str| -> Value {
        rows.as_array()
            .expect("rows")
            .iter()
            .map(|row| row[name].clone())
            .collect()
    };
    for (name, files) in [("folder", "d"), ("pattern", "d/*/*/*.csv")] {
        done(dir, &["import", "-n", name, files, "--number-rows"]);
        let rows = rows_of(dir, &[name]);
        assert_eq!(column(&rows, "id"), json!([1, 2, 3, 4]));
        assert_eq!(column(&rows, "n"), json!(["1", "2", "x", "3"]));
        assert_eq!(column(&rows, "lang"), json!(["en", "en", "en", "pt-BR"]));
        assert_eq!(column(&rows, "y"), json!([1, 1, 1, 2]));
        assert_eq!(rows[0]["on"], "2024-01-02T00:00:00.000000000Z");
    }
    done(dir, &["import", "-n", "vectors", "v/a.fvecs"]);
    let alone = run(dir, &["import", "-n", "vectors", "v/b.fvecs"]);
    assert!(String::from_utf8_lossy(&alone.stderr).contains("is the id of another document"));
    done(dir, &["import", "-n", "vectors", "v"]);
    assert_eq!(
        column(&rows_of(dir, &["vectors"]), "id"),
        json!([0, 1, 2, 3])
    );
    assert!(import(dir, "delta").1.contains("Delta"));
}

#[test]
fn long_text_changes_an_existing_attribute_only_on_request() {
    let long_row = json!({"id": 2, "t": "word ".repeat(1_000)}).to_string();
    let dir = folder(&[
        ("a.json", br#"{"id":1,"t":"short"}"#),
        ("b.json", long_row.as_bytes()),
    ]);
    assert!(import(dir.path(), "a.json").0);
    let (is_done, told) = import(dir.path(), "b.json");
    assert!(!is_done && told.contains("filterable"), "{told}");
    let (is_done, told) = import(dir.path(), "b.json --long-text unfilter");
    assert!(is_done && told.contains("`t` is not filterable"), "{told}");
}

#[test]
fn names_and_codes_are_searchable_after_an_import() {
    let row = json!({"id": 1, "author": "Ann Berg", "tags": ["poetry"], "shop": {"city": "Oslo"}, "url": "https://x.example/y"});
    let (dir, ..) = import_text("a.json --nested", &row.to_string());
    for (text, n_hits) in [("berg", 1), ("poetry", 1), ("oslo", 1), ("https", 0)] {
        assert_eq!(
            done(dir.path(), &["query", "t", text]).lines().count(),
            n_hits,
            "{text}"
        );
    }
    assert_eq!(
        rows_of(dir.path(), &["t", "--filter", "author = 'Ann Berg'"]),
        json!([row])
    );
}

#[test]
fn export_keeps_nesting_and_the_metric_in_every_format() {
    let rows = json!([
        {"id": 1, "vector": [10.0, 0.0], "it": [{"k": "a"}], "o": {"p": {"q": 1}, "r.s": "x"}, "b": [true, false], "w": {"a": 0.5}, "a.b": 2},
        {"id": 2, "vector": [1.0, 1.0], "phone": "+49 170 1", "big": [u64::MAX]},
    ]);
    let schema =
        r#"{"w":{"type":"{}f16","sparse_knn":{"distance_metric":"dot_product"}},"big":"[]uint"}"#;
    let (dir, is_done, told) = import_text(
        &format!("a.json --nested --distance-metric euclidean_squared --schema {schema}"),
        &rows.to_string(),
    );
    assert!(is_done, "{told}");
    let dir = dir.path();
    let read = |name: &str| std::fs::read_to_string(dir.join(name)).expect("written");
    for format in ["ndjson", "json", "csv", "tsv", "parquet"] {
        let file = format!("first.{format}");
        done(dir, &["export", "t", "-o", &file]);
        done(dir, &["import", &file, "-n", format]);
        assert_eq!(rows_of(dir, &[format]), rows, "{format}");
        done(dir, &["export", format, "-o", "again.ndjson"]);
        assert_eq!(
            read("again.ndjson.schema.json"),
            read("first.ndjson.schema.json"),
            "{format}"
        );
    }
    assert!(read("first.csv.schema.json").contains("euclidean_squared"));
    assert_eq!(
        serde_json::from_str::<Value>(&read("first.json")).expect("JSON"),
        rows
    );
    let earlier_file = read("first.csv");
    assert!(earlier_file.contains(",'+49"));
    assert!(
        !run(dir, &["export", "t", "-o", "first.csv", "--filter", "x >"])
            .status
            .success()
    );
    assert_eq!(read("first.csv"), earlier_file);
    assert!(
        done(
            dir,
            &["export", "t", "--format", "csv", "--no-formula-guard"]
        )
        .contains(",+49")
    );
}

#[test]
fn ids_that_repeat_across_files_are_counted() {
    let dir = folder(&[("d/1.csv", b"id,a\n1,x\n2,y"), ("d/2.csv", b"id,a\n2,z")]);
    let (is_done, told) = import(dir.path(), "d");
    let summary = "`t` has 2 documents: 1 of the rows were replaced";
    assert!(is_done && told.contains(summary), "{told}");
}
