//! The rows of the settings tables, from the sample settings file, whose values a test of `store` holds to the defaults.

use super::{Row, row};

pub(super) fn rows(sample: &str) -> Vec<Row> {
    let mut rows = Vec::new();
    let mut section = "";
    let mut comment = Vec::new();
    for line in sample.lines() {
        if let Some(text) = line.strip_prefix("# ") {
            comment.push(text);
            continue;
        }
        // The entry of a model is commented out, without a space.
        let line = line.trim_start_matches('#');
        if line.starts_with('[') {
            section = line.trim_matches(['[', ']']);
        } else if let Some((name, value)) = line.split_once(" = ") {
            let key = format!("{section}.{name}");
            let cells: [&str; 3] = [
                &format!("`{key}`"),
                &format!("`{value}`"),
                &comment.join(" "),
            ];
            rows.push(row(&key, &cells));
        }
        comment.clear();
    }
    rows
}

#[test]
fn setting_gets_the_comment_directly_above() {
    let sample =
        "# Head.\n\n[a]\n# First,\n# second.\nb = 1\n# List.\n#[[c]]\n# Third.\n#d = \"x = y\"\n";
    let expected = [
        row("a.b", &["`a.b`", "`1`", "First, second."]),
        row("c.d", &["`c.d`", "`\"x = y\"`", "Third."]),
    ];
    assert_eq!(rows(sample), expected);
}
