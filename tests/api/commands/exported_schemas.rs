//! The schema file of an export, beside the options of an import.

use std::path::Path;

use serde_json::{Value, json};

use super::files::{expect_rows, folder, import, import_text};
use super::{done, run};

fn exported_schema(dir: &Path, name: &str) -> String {
    done(dir, &["export", name, "-o", &format!("{name}.ndjson")]);
    std::fs::read_to_string(dir.join(format!("{name}.ndjson.schema.json"))).expect("written")
}

fn parse(text: &str) -> Value {
    serde_json::from_str(text).expect("JSON")
}

#[test]
fn schema_option_changes_only_the_attributes_of_an_export_that_it_declares() {
    let rows = json!([{"id": 1, "vector": [1.0, 0.0], "at": "2024-03-01T00:00:00Z", "n": 1}]);
    let (dir, is_done, told) = import_text(
        r#"a.json --distance-metric euclidean_squared --schema {"at":"datetime"}"#,
        &rows.to_string(),
    );
    assert!(is_done, "{told}");
    let dir = dir.path();
    let original = parse(&exported_schema(dir, "t"));
    std::fs::write(dir.join("given.json"), r#"{"n": "float"}"#).expect("written");
    for (name, argument, attribute, kind) in [
        ("inline", r#"{"n":"float"}"#, "n", "float"),
        ("file", "given.json", "n", "float"),
        ("short", r#"{"vector":"[2]f16"}"#, "vector", "[2]f16"),
        (
            "long",
            r#"{"vector":{"type":"[2]f16","ann":true}}"#,
            "vector",
            "[2]f16",
        ),
    ] {
        done(
            dir,
            &["import", "t.ndjson", "-n", name, "--schema", argument],
        );
        let mut expected = original.clone();
        expected[attribute]["type"] = kind.into();
        assert_eq!(parse(&exported_schema(dir, name)), expected, "{name}");
    }
}

#[test]
fn declarations_of_an_export_follow_the_columns_that_an_import_renames_or_excludes() {
    let rows = json!([{"id": 1, "vector": [1.0, 0.0], "at": "2024-03-01T00:00:00Z", "n": 1, "shop": {"rank": 2}}]);
    let (dir, is_done, told) = import_text(
        r#"a.json --nested --distance-metric euclidean_squared --schema {"at":"datetime","n":"float","shop.rank":"float"}"#,
        &rows.to_string(),
    );
    assert!(is_done, "{told}");
    let dir = dir.path();
    let original = exported_schema(dir, "t");
    for (old, new) in [("at", "day"), ("vector", "place"), ("shop", "store")] {
        let rename = format!("{old}={new}");
        done(dir, &["import", "t.ndjson", "-n", new, "--map", &rename]);
        let mut expected = parse(&original.replace(&format!("\"{old}"), &format!("\"{new}")));
        if old == "vector" {
            // A schema leaves this option open only under the name `vector`.
            expected[new]["filterable"] = false.into();
        }
        assert_eq!(parse(&exported_schema(dir, new)), expected, "{rename}");
    }
    for column in ["n", "vector"] {
        done(
            dir,
            &["import", "t.ndjson", "-n", column, "--exclude", column],
        );
        let mut expected = parse(&original);
        expected.as_object_mut().expect("a schema").remove(column);
        assert_eq!(parse(&exported_schema(dir, column)), expected, "{column}");
    }
}

#[test]
fn list_of_objects_survives_an_export_and_a_renaming_import_in_every_format() {
    let rows = json!([{"id": 1, "items": [{"kind": "a"}, {"kind": "b"}], "shop": {"tags": [{"name": "c"}]}}]);
    let (dir, is_done, told) = import_text("a.json --nested", &rows.to_string());
    assert!(is_done, "{told}");
    let dir = dir.path();
    for (format, old, new) in [
        ("ndjson", "items", "things"),
        ("parquet", "items", "things"),
        ("csv", "items", "things"),
        ("ndjson", "shop", "store"),
    ] {
        let file = format!("t.{format}");
        let name = format!("{format}-{new}");
        done(dir, &["export", "t", "-o", &file]);
        let output = run(
            dir,
            &[
                "import",
                &file,
                "-n",
                &name,
                "--map",
                &format!("{old}={new}"),
            ],
        );
        let told = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{name}: {told}");
        assert_eq!(told, "", "{name}: expected no note");
        let expected = parse(&rows[0].to_string().replace(old, new));
        assert_eq!(parse(&done(dir, &["export", &name])), expected, "{name}");
    }
}

#[test]
fn renamed_column_of_json_text_is_parsed_under_either_name() {
    for name in ["old", "new"] {
        expect_rows(
            &format!("a.csv --json-column {name} --map old=new"),
            r#"id,old / 1,"{""kind"":""a""}""#,
            json!([{"id": 1, "new": {"kind": "a"}}]),
            "",
        );
    }
}

#[test]
fn export_with_an_encryption_key_is_imported_without_it_only_on_request() {
    for has_optional_vectors in [false, true] {
        let schema = json!({
            "id": "uint", "$optional_vectors": has_optional_vectors,
            "$encryption": {"mode": "customer-managed", "key_name": "books-key"},
        })
        .to_string();
        let dir = folder(&[
            ("a.ndjson", br#"{"id": 1}"#),
            ("a.ndjson.schema.json", schema.as_bytes()),
        ]);
        let dir = dir.path();
        // A directory has no key service.
        let (is_done, told) = import(dir, "a.ndjson");
        assert!(
            !is_done && told.contains("`$encryption` in --schema"),
            "{told}"
        );
        assert!(!run(dir, &["export", "t"]).status.success());
        let (is_done, told) = import(
            dir,
            r#"a.ndjson --schema {"$encryption":{"mode":"default"}}"#,
        );
        assert!(is_done, "{told}");
    }
}
