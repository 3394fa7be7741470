//! Messy tables yield the same documents as clean ones, or an error that names the fix.

use serde_json::{Value, json};

use super::*;
use crate::types::AttributeType;

fn read(text: &str, options: TableOptions) -> Result<(Vec<Value>, Table, Vec<Failure>)> {
    let mut table = Table::new(options);
    table.push(text.as_bytes());
    let (mut rows, mut failures) = (Vec::new(), Vec::new());
    while let Some((piece, _)) = table.piece(true)? {
        rows.extend(piece.documents.iter().map(row_of));
        failures.extend(piece.failures);
    }
    Ok((rows, table, failures))
}

fn row_of(document: &Document) -> Value {
    let mut row = json!({"id": value(&document.id)});
    for (name, raw_value) in &document.attributes {
        row[&**name] = value(raw_value);
    }
    row
}

fn value(raw: &RawValue) -> Value {
    match raw {
        RawValue::Bool(value) => json!(value),
        RawValue::Int(value) => json!(value),
        RawValue::Uint(value) => json!(value),
        RawValue::Float(value) => json!(value),
        RawValue::String(text) => json!(**text),
        RawValue::Numbers { values, .. } => json!(values),
        RawValue::Array(values) => values.iter().map(value).collect(),
        other => panic!("{other:?}"),
    }
}

fn rows(text: &str) -> Vec<Value> {
    let (rows, _, failures) = read(text, TableOptions::default()).expect("a table");
    assert_eq!(failures, [], "{text}");
    rows
}

const CLEAN: &str = "id,name,price,sold,on,code\n\
    1,\"Bolt, M8\",1234.5,true,2024-03-31,007\n\
    2,Nut,0.25,false,2024-04-01,042\n";

#[test]
fn csv_dialects_and_locales_give_the_same_documents() {
    let expected_rows = rows(CLEAN);
    assert_eq!(
        expected_rows,
        [
            json!({"id": 1, "name": "Bolt, M8", "price": 1234.5, "sold": true, "on": "2024-03-31", "code": "007"}),
            json!({"id": 2, "name": "Nut", "price": 0.25, "sold": false, "on": "2024-04-01", "code": "042"}),
        ]
    );
    let german = "id;name;price;sold;on;code\r\n\
        1;Bolt, M8;1.234,5;WAHR;31.03.2024;007\r\n\
        2;Nut;0,25;FALSCH;1.4.2024;042\r\n";
    let ways = [
        CLEAN.replace('\n', "\r\n"),
        CLEAN.replace("1234.5", "\"1,234.50\""),
        CLEAN.replace("true", "TRUE").replace("false", "False"),
        CLEAN.replace("true", "yes").replace("false", "No"),
        CLEAN
            .replace("2024-03-31", "3/31/2024")
            .replace("2024-04-01", "4/1/2024"),
        CLEAN
            .replace("2024-03-31", "2024/03/31")
            .replace("2024-04-01", "2024/4/1"),
        CLEAN
            .replace("\"Bolt, M8\"", "Bolt\\ M8")
            .replace(',', "\t")
            .replace("Bolt\\ M8", "Bolt, M8"),
        format!("Parts of spring,,,,,\n,,,,,\n{CLEAN}"),
        format!("sep=,\n{CLEAN}"),
        CLEAN.replace("\n2,", "\n\n,,,,,\n2,"),
        CLEAN.replace("id,", "ID,"),
        "id, name, price, sold, on, code\n1, Bolt - M8, 1234.5, true, 2024-03-31, 007\n\
         2, Nut, 0.25, false, 2024-04-01, 042\n"
            .replace("Bolt - M8", "Bolt; M8"),
        CLEAN.replace("1234.5", "1 234.5"),
        CLEAN.replace("1234.5", "1\u{a0}234.5"),
        CLEAN.replace("\n1,", "\n1.0,").replace("\n2,", "\n2.0,"),
        CLEAN.replace('\n', ",\n"),
        CLEAN
            .replace("2024-03-31", "31 Mar 2024")
            .replace("2024-04-01", "\"April 1, 2024\""),
        german.to_owned(),
        format!("sep=;\r\n{german}"),
        format!("Teile;;;;;\r\nStand: heute;;;;;\r\n\r\n{german}"),
    ];
    for csv_text in ways {
        // An unquoted comma would be a separator.
        let parsed_rows: Vec<Value> = rows(&csv_text)
            .into_iter()
            .map(|mut row| {
                if row["name"] == "Bolt; M8" {
                    row["name"] = json!("Bolt, M8");
                }
                row
            })
            .collect();
        assert_eq!(parsed_rows, expected_rows, "{csv_text}");
    }
}

#[test]
fn column_type_is_inferred_from_all_its_cells() {
    let column = |cells: &[&str]| {
        let lines = cells.iter().enumerate();
        let lines = lines
            .map(|(row_index, cell)| format!("{row_index},\"{}\"\n", cell.replace('"', "\"\"")));
        let text = format!("id,c\n{}", lines.collect::<String>());
        let (_, table, _) = read(&text, TableOptions::default()).expect("a table");
        let schema = table.schema();
        schema
            .attributes
            .get("c")
            .map_or("list".to_owned(), |spec| spec.kind.to_string())
    };
    for (cells, kind) in [
        (&["1", "-2", "NA", ""][..], "int"),
        (&["1", "2.5", "null"], "float"),
        (&["1,234", "5"], "int"),
        (&["1e3", "2"], "float"),
        (&["007", "8"], "string"),
        (&["+4917012345", "+4930"], "string"),
        (&["99999999999999999999", "1"], "string"),
        (&["1", "x"], "string"),
        (&["NO", "NO"], "string"),
        (&["NO", "SE", "NA"], "string"),
        (&["no", "yes", ""], "bool"),
        (&["true", "true"], "bool"),
        (&["2024-03-31", "2024-03-31 9:05"], "datetime"),
        (&["2024-03-31T09:05:00Z", ""], "datetime"),
        (&["3/31/2024 9:05 PM"], "datetime"),
        (&["1.2.3", "2.0.0"], "string"),
        (&["1", "2", "#DIV/0!", "n/a"], "int"),
        (&["$1", "2", "3"], "string"),
        (&["[1, 2]", "[]"], "list"),
        (&["[\"a\", \"b\"]"], "list"),
        (&["[[1, 2], [3, 4]]"], "string"),
        (&["", ""], "string"),
    ] {
        assert_eq!(column(cells), kind, "{cells:?}");
    }
}

#[test]
fn lists_of_vectors_are_read_as_json_and_numpy_print_them() {
    let read = |text| super::lists::parse_vectors(text);
    let expected = read("[[1.0,2.5],[3.0,-4.0]]");
    assert!(expected.is_some());
    assert_eq!(read("[ [1.0, 2.5], [3.0, -4.0] ]"), expected);
    assert_eq!(read("[[ 1.   2.5]\n [ 3.  -4. ]]"), expected);
    for text in ["[[1, 2]", "[[1], 2]", "[[[1]]]", "[['a']]", "[[1] ... [2]]"] {
        assert_eq!(read(text), None, "{text}");
    }
}

#[test]
fn ambiguous_dates_and_numbers_and_invalid_headers_are_reported() {
    let dates = "id,on\n1,3/4/2024\n2,5/6/2024\n";
    let (parsed_rows, table, _) = read(dates, TableOptions::default()).expect("a table");
    assert_eq!(parsed_rows[0]["on"], "3/4/2024");
    assert!(table.notes()[0].contains("`dates`"), "{:?}", table.notes());
    for (day_first, iso) in [(true, "2024-04-03"), (false, "2024-03-04")] {
        let options = TableOptions {
            day_first: Some(day_first),
            ..TableOptions::default()
        };
        assert_eq!(read(dates, options).expect("a table").0[0]["on"], iso);
    }
    let ambiguous_csv = "id;n\n1;1.234\n2;5.678\n";
    let error = read(ambiguous_csv, TableOptions::default()).expect_err("in doubt");
    assert!(error.message().contains("line 2: `1.234`"), "{error}");
    for (decimal, n) in [('.', json!(1.234)), (',', json!(1234))] {
        let options = TableOptions {
            decimal: Some(decimal),
            ..TableOptions::default()
        };
        assert_eq!(read(ambiguous_csv, options).expect("a table").0[0]["n"], n);
    }
    for (text, message_fragment) in [
        ("sku,n\na,1\nb,2\n", "no column `id` in line 1"),
        ("id,n\n1,\"2\n", "the quote on line 2 is never closed"),
        ("", ""),
    ] {
        match read(text, TableOptions::default()) {
            Err(error) => assert!(error.message().contains(message_fragment), "{error}"),
            Ok((rows, ..)) => assert!(rows.is_empty() && message_fragment.is_empty(), "{text}"),
        }
    }
}

#[test]
fn invalid_rows_are_reported_by_line_and_valid_rows_are_kept() {
    let text = "id,n,t\n1,1,\"two\nlines\"\n2,2,b\n3,x,c\n,4,d\n5,5,e,f\n6,6,g\n";
    let options = TableOptions {
        types: [("n".to_owned(), AttributeType::parse("int").expect("a type"))].into(),
        ..TableOptions::default()
    };
    let (rows, _, failures) = read(text, options).expect("a table");
    let ids: Vec<&Value> = rows.iter().map(|row| &row["id"]).collect();
    assert_eq!(ids, [1, 2, 6]);
    assert_eq!(rows[0]["t"], "two\nlines");
    let reported_lines: Vec<(u64, bool)> = failures
        .iter()
        .zip(["expected an integer, found `x`", "no id", "quote values"])
        .map(|(failure, message_fragment)| (failure.line, failure.error.contains(message_fragment)))
        .collect();
    assert_eq!(
        reported_lines,
        [(5, true), (6, true), (7, true)],
        "{failures:?}"
    );
}

#[test]
fn csv_row_with_total_as_its_id_is_rejected_and_other_ids_stay_integers() {
    let (rows, _, failures) =
        read("id,n\n1,5\n2,6\nTotal,11\n", TableOptions::default()).expect("a table");
    assert_eq!(rows, [json!({"id": 1, "n": 5}), json!({"id": 2, "n": 6})]);
    assert_eq!(failures[0].line, 4);
    assert!(failures[0].error.contains("found `Total`"), "{failures:?}");
}

#[test]
fn csv_column_with_currency_symbols_is_reported_in_a_note() {
    let (_, table, _) = read("id,n\n1,5\n2,$6\n3,7\n", TableOptions::default()).expect("a table");
    let note = table.notes()[0].clone();
    assert!(note.contains("`$6` is not a number"), "{note}");
    let (_, table, _) = read("id,n\n1,$5\n2,$6\n", TableOptions::default()).expect("a table");
    let note = table.notes()[0].clone();
    assert!(note.contains("have units (`$5`)"), "{note}");
}

#[test]
fn column_names_match_attributes_case_insensitively() {
    let options = TableOptions {
        types: [(
            "name".to_owned(),
            AttributeType::parse("string").expect("a type"),
        )]
        .into(),
        ..TableOptions::default()
    };
    let (rows, ..) = read("Id,NAME\n1,x\n", options).expect("a table");
    assert_eq!(rows, [json!({"id": 1, "name": "x"})]);
}

#[test]
fn csv_cell_that_begins_like_a_formula_stays_text() {
    let text = "id,t\n1,=1+1\n2,'=1+1\n3,'tis\n4,''tis\n";
    let texts: Vec<Value> = rows(text)
        .into_iter()
        .map(|mut row| row["t"].take())
        .collect();
    assert_eq!(texts, ["=1+1", "=1+1", "'tis", "'tis"]);
}

#[test]
fn csv_pieces_end_at_row_boundaries_despite_line_breaks_in_cells() {
    let row = format!("{{}},\"{}\",a \"quoted\" word\n", "x\n\"\"".repeat(300));
    let mut text = "id,t,u\n".to_owned();
    for id in 0..9_000 {
        text.push_str(&row.replace("{}", &id.to_string()));
    }
    let mut table = Table::new(TableOptions::default());
    let (mut n_pieces, mut ids) = (0, Vec::new());
    for chunk in text.as_bytes().chunks(700_000) {
        table.push(chunk);
        while let Some((piece, _)) = table.piece(false).expect("a table") {
            assert_eq!(piece.failures, []);
            n_pieces += 1;
            ids.extend(piece.documents.into_iter().map(|document| document.id));
        }
    }
    while let Some((piece, _)) = table.piece(true).expect("a table") {
        ids.extend(piece.documents.into_iter().map(|document| document.id));
    }
    assert!(n_pieces > 0);
    assert_eq!(ids, (0..9_000).map(RawValue::Int).collect::<Vec<_>>());
}
