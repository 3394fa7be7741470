//! Generates the tables of the reference pages that repeat the code: routes, settings and metrics.
//!
//! A page marks each table as `<!-- rows: PREFIX... -->` and `<!-- end -->`. A row goes to the table that names the longest prefix of its
//! key, so a page chooses its own groups, and a row that no table takes is a violation.

mod metrics;
mod routes;
mod settings;

use super::tree::Tree;

const TABLE_START: &str = "<!-- rows: ";
const MARK_END: &str = " -->\n";
const TABLE_END: &str = "<!-- end -->";

/// A row of a table.
#[derive(Debug, PartialEq)]
struct Row {
    key: String,
    cells: Vec<String>,
}

/// A page with generated tables.
pub(crate) struct Page {
    pub(crate) path: &'static str,
    columns: &'static [&'static str],
    rows: fn(&Tree) -> Vec<Row>,
}

pub(crate) const PAGES: [Page; 3] = [
    Page {
        path: "docs/reference/routes.md",
        columns: &["Method and path", "Purpose"],
        rows: |files| routes::rows(&files["docs/openapi.json"]),
    },
    Page {
        path: "docs/reference/settings.md",
        columns: &["Setting", "Default", "Meaning"],
        rows: |files| settings::rows(&files["config/elacsym.toml"]),
    },
    Page {
        path: "docs/metrics.md",
        columns: &["Metric", "Meaning"],
        rows: metrics::rows,
    },
];

impl Page {
    /// Returns the text of the page with current tables, or the keys of the rows that no table takes.
    pub(crate) fn generate(&self, files: &Tree) -> Result<String, Vec<String>> {
        fill(&files[self.path], self.columns, &(self.rows)(files))
    }
}

fn fill(page: &str, columns: &[&str], rows: &[Row]) -> Result<String, Vec<String>> {
    let mut parts = page.split(TABLE_START);
    let mut text = parts.next().unwrap_or_default().to_owned();
    let tables: Vec<(&str, &str)> = parts
        .map(|part| part.split_once(MARK_END).expect("the end of a mark"))
        .collect();
    let prefixes: Vec<&str> = tables
        .iter()
        .flat_map(|(mark, _)| mark.split(' '))
        .collect();
    let longest_prefix = |row: &Row| {
        let matches = prefixes
            .iter()
            .filter(|prefix| row.key.starts_with(**prefix));
        matches.max_by_key(|prefix| prefix.len()).copied()
    };
    let unlisted_rows = rows.iter().filter(|row| longest_prefix(row).is_none());
    let unlisted_keys: Vec<String> = unlisted_rows.map(|row| row.key.clone()).collect();
    if !unlisted_keys.is_empty() {
        return Err(unlisted_keys);
    }
    for (mark, rest) in tables {
        text += &format!("{TABLE_START}{mark}{MARK_END}\n");
        text += &line(columns);
        text += &line(&vec!["---"; columns.len()]);
        for prefix in mark.split(' ') {
            for row in rows
                .iter()
                .filter(|row| longest_prefix(row) == Some(prefix))
            {
                text += &line(&row.cells);
            }
        }
        let (_, prose) = rest.split_once(TABLE_END).expect("the end of a table");
        text += &format!("\n{TABLE_END}{prose}");
    }
    Ok(text)
}

fn line(cells: &[impl AsRef<str>]) -> String {
    let cells: Vec<String> = cells.iter().map(|cell| escape(cell.as_ref())).collect();
    format!("| {} |\n", cells.join(" | "))
}

/// Keeps text that was not written as Markdown from being read as a tag, as emphasis or as the end of a cell.
fn escape(cell: &str) -> String {
    let mut escaped = String::new();
    let mut is_code = false;
    for character in cell.chars() {
        is_code ^= character == '`';
        if character == '|' || (!is_code && matches!(character, '<' | '*' | '$')) {
            escaped.push('\\');
        }
        escaped.push(character);
    }
    escaped
}

fn row(key: &str, cells: &[&str]) -> Row {
    Row {
        key: key.to_owned(),
        cells: cells.iter().map(|&cell| cell.to_owned()).collect(),
    }
}

#[test]
fn row_goes_to_the_table_with_the_longest_prefix_and_replaces_stale_rows() {
    let page =
        "A\n<!-- rows: a -->\n| stale |\n<!-- end -->\nB\n<!-- rows: c ab -->\n<!-- end -->\n";
    let rows = [row("abc", &["<1>"]), row("ax", &["`*|`"]), row("c", &["3"])];
    let expected = "A\n<!-- rows: a -->\n\n| N |\n| --- |\n| `*\\|` |\n\n<!-- end -->\n\
        B\n<!-- rows: c ab -->\n\n| N |\n| --- |\n| 3 |\n| \\<1> |\n\n<!-- end -->\n";
    assert_eq!(fill(page, &["N"], &rows).as_deref(), Ok(expected));
    assert_eq!(fill(expected, &["N"], &rows).as_deref(), Ok(expected));
}

#[test]
fn row_that_no_table_takes_is_reported() {
    let page = "<!-- rows: a -->\n<!-- end -->\n";
    let rows = [row("a", &["1"]), row("b", &["2"])];
    assert_eq!(fill(page, &["N"], &rows), Err(vec!["b".to_owned()]));
}
