//! A command on a bucket calls the server's router, without the limits that only protect a server.

use serde_json::{Map, Value, json};

use super::done;
use super::files::{folder, rows_of};

#[test]
fn schema_of_an_import_may_be_longer_than_a_uri() {
    let declaration = |number: usize| (format!("a{number:0120}"), json!("string"));
    let schema = Value::Object(Map::from_iter((0..600).map(declaration))).to_string();
    assert!(schema.len() > 64 << 10);
    let dir = folder(&[("a.ndjson", br#"{"id": 1}"#), ("s.json", schema.as_bytes())]);
    done(
        dir.path(),
        &["import", "t", "a.ndjson", "--schema", "s.json"],
    );
    let metadata: Value =
        serde_json::from_str(&done(dir.path(), &["ns", "stats", "t"])).expect("JSON");
    assert_eq!(metadata["schema"].as_object().map(Map::len), Some(601));
}

#[test]
fn limits_of_a_server_on_bodies_and_time_stop_no_write_and_no_backup() {
    let text = "The sea was calm. ".repeat(1_000);
    let dir = folder(&[("notes/a.md", text.as_bytes())]);
    let dir = dir.path();
    done(
        dir,
        &["import", "t", "notes", "--set=server.max_body_size=1KiB"],
    );
    let no_time = "--set=server.request_timeout=1ms";
    done(dir, &["ns", "branch", "t", "copy", no_time]);
    done(dir, &["backup", "create", "t", "b", no_time]);
    done(dir, &["restore", "t", "b", "--target=again", no_time]);
    assert_ne!(rows_of(dir, &["t"]), json!([]));
    for name in ["copy", "again"] {
        assert_eq!(rows_of(dir, &[name]), rows_of(dir, &["t"]), "{name}");
    }
}
