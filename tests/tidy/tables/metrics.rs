//! The rows of the metric tables, from the names, help texts and labels in the source files that register metrics.

use super::{Row, row};
use crate::syntax::{code_only, literal_end};
use crate::tree::{Tree, is_shipped};

const NAME_PREFIX: &str = "elacsym_";

pub(super) fn rows(files: &Tree) -> Vec<Row> {
    let registers_metrics = |path: &str, text: &str| {
        is_shipped(path) && (text.contains("prometheus::") || path.contains("/telemetry/metrics/"))
    };
    let sources = files
        .iter()
        .filter(|(path, text)| registers_metrics(path, text));
    sources.flat_map(|(_, text)| rows_of_file(text)).collect()
}

fn rows_of_file(text: &str) -> Vec<Row> {
    let text = text.split("#[cfg(test)]").next().unwrap_or_default();
    let code = code_only(text);
    let literals = string_literals(text);
    let mut rows = Vec::new();
    for (index, (at, name)) in literals.iter().enumerate() {
        let Some(key) = name.strip_prefix(NAME_PREFIX) else {
            continue;
        };
        // A registration can fail, and an entry of a constant list has a closure.
        let end = at + code[*at..].find(['?', '|']).expect("a registration");
        let arguments = literals[index..].iter().take_while(|(at, _)| *at < end);
        let mut arguments = arguments
            .map(|(_, literal)| literal.as_str())
            .filter(|literal| !literal.starts_with(NAME_PREFIX));
        let help = help_constant(&code, *at..end, &literals).or_else(|| arguments.next());
        let labels = Vec::from_iter(arguments).join(",");
        let metric = format!("`{name}{{{labels}}}`").replace("{}", "");
        let help = help.unwrap_or_else(|| panic!("`{name}`: expected a help text, found none"));
        rows.push(row(key, &[&metric, help]));
    }
    rows
}

/// The value of the constant `..._HELP` that a registration names.
fn help_constant<'a>(
    code: &str,
    registration: std::ops::Range<usize>,
    literals: &'a [(usize, String)],
) -> Option<&'a str> {
    let mut words = code[registration].split(|c: char| !c.is_alphanumeric() && c != '_');
    let constant = words.find(|word| word.ends_with("_HELP"))?;
    let definition = code.find(&format!("const {constant}"))?;
    let (_, help) = literals.iter().find(|(at, _)| *at > definition)?;
    Some(help)
}

/// The offset and the value of each plain string literal.
fn string_literals(text: &str) -> Vec<(usize, String)> {
    let mut literals = Vec::new();
    let mut at = 0;
    while at < text.len() {
        let end = literal_end(text.as_bytes(), at);
        if text.as_bytes()[at] == b'"' {
            let lines = text[at + 1..end - 1].split("\\\n").map(str::trim_start);
            literals.push((at, String::from_iter(lines).replace("\\\"", "\"")));
        }
        at = end.max(at + 1);
    }
    literals
}

#[test]
fn metric_gets_its_own_help_text_and_labels() {
    let text = r#"
        const SHARED_HELP: &str = "Shared.";
        // "elacsym_comment"
        counters("elacsym_a", "Two \
            lines.", &["x", "y"])?.with_label_values(&["value"]);
        gauges("elacsym_b", SHARED_HELP, &["z"])?;
        [("elacsym_c", "elacsym_d", "Both.", |usage| "other")];
    "#;
    let expected = [
        row("a", &["`elacsym_a{x,y}`", "Two lines."]),
        row("b", &["`elacsym_b{z}`", "Shared."]),
        row("c", &["`elacsym_c`", "Both."]),
        row("d", &["`elacsym_d`", "Both."]),
    ];
    assert_eq!(rows_of_file(text), expected);
}
