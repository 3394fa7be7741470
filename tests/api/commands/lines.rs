//! The lines of a JSON file do not decide which of its rows are loaded.

use serde_json::{Value, json};

use super::{done, run};

#[test]
fn rows_that_share_lines_are_all_loaded_or_reported() {
    // Rejected rows split a piece into batches, and so do many attributes.
    for (n_rows, n_attributes, bad_row_every) in [(2_000, 1, 10), (17_000, 500, usize::MAX)] {
        for rows_per_line in [n_rows, 700] {
            let is_bad = |id: usize| id.is_multiple_of(bad_row_every);
            let row = |id| {
                json!({"id": id, format!("a{}", id % n_attributes): true, "n": if is_bad(id) { json!("x") } else { json!(1) }}).to_string()
            };
            let rows: Vec<String> = (1..=n_rows).map(row).collect();
            let lines: Vec<String> = rows
                .chunks(rows_per_line)
                .map(|rows| rows.join(","))
                .collect();
            let dir = tempfile::tempdir().expect("a folder");
            std::fs::write(
                dir.path().join("a.json"),
                format!("[{}]", lines.join(",\n")),
            )
            .expect("written");
            let command = r#"import -n t a.json --json --on-error skip --schema {"n":"int"}"#;
            let output = run(dir.path(), &command.split(' ').collect::<Vec<_>>());
            let report: Value = serde_json::from_slice(&output.stdout).expect("a report");
            let n_bad = n_rows / bad_row_every;
            let n_stored = done(dir.path(), &["export", "t"]).lines().count();
            assert_eq!(
                json!([n_stored, report["rows_upserted"], report["rows_failed"]]),
                json!([n_rows - n_bad, n_rows - n_bad, n_bad]),
                "{n_rows} rows, {rows_per_line} in a line"
            );
        }
    }
}
