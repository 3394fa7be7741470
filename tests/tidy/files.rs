//! File sizes, and files that are never compiled.

use std::collections::BTreeSet;

use super::syntax::{code_only, identifier, words};
use super::tree::{self, Tree, is_example};

/// Maximum lines of a Rust file.
const FILE_LINES_MAX: usize = 600;

/// Checks the length of a file.
pub(crate) fn check_size(path: &str, text: &str) -> Vec<String> {
    let lines = text.lines().count();
    if lines <= FILE_LINES_MAX {
        return Vec::new();
    }
    vec![format!(
        "{path}: {lines} lines, the limit is {FILE_LINES_MAX}"
    )]
}

/// Checks that `mod` declarations reach every source file from a crate root.
pub(crate) fn check_dead_files(files: &Tree) -> Vec<String> {
    let mut reached = BTreeSet::new();
    let mut pending: Vec<String> = vec![
        "src/core/lib.rs".into(),
        "src/engine/lib.rs".into(),
        "src/server/lib.rs".into(),
        "src/server/main.rs".into(),
    ];
    while let Some(path) = pending.pop() {
        let Some(text) = files.get(&path) else {
            continue;
        };
        if !reached.insert(path.clone()) {
            continue;
        }
        let code = code_only(text);
        let folder = match path.rsplit_once('/') {
            Some((folder, "lib.rs" | "main.rs" | "mod.rs")) => folder.to_owned(),
            _ => path.trim_end_matches(".rs").to_owned(),
        };
        for at in words(&code, "mod") {
            let rest = code[at + "mod".len()..].trim_start();
            let name = identifier(rest);
            if rest[name.len()..].trim_start().starts_with(';') {
                pending.push(format!("{folder}/{name}.rs"));
                pending.push(format!("{folder}/{name}/mod.rs"));
            }
        }
    }
    files
        .keys()
        .filter(|path| path.starts_with("src/") && path.ends_with(".rs"))
        .filter(|path| !reached.contains(*path) && !is_example(path))
        .map(|path| format!("{path}: no `mod` declaration reaches it"))
        .collect()
}

/// Checks that every test suite and benchmark is in `Cargo.toml`, where target discovery is off.
pub(crate) fn check_dead_suites(cargo_toml: &str, paths: &[&str]) -> Vec<String> {
    paths
        .iter()
        .filter(|path| {
            let parts: Vec<&str> = path.split('/').collect();
            matches!(
                parts.as_slice(),
                ["tests" | "benches", _] | ["tests" | "benches", _, "main.rs"]
            ) && path.ends_with(".rs")
        })
        .filter(|path| !cargo_toml.contains(&format!("\"{path}\"")))
        .map(|path| format!("{path}: not a target in Cargo.toml, so it never runs"))
        .collect()
}

#[test]
fn long_file_is_found() {
    let long = "x\n".repeat(FILE_LINES_MAX + 1);
    assert_eq!(check_size("src/a.rs", &long).len(), 1);
    assert_eq!(check_size("src/a.rs", &long[2..]), [""; 0]);
}

#[test]
fn dead_file_is_found() {
    let files = tree::of(&[
        ("src/engine/lib.rs", "pub mod wal;\n// mod lost;\n"),
        ("src/engine/wal/mod.rs", "mod append;\n"),
        ("src/engine/wal/append.rs", "mod inner;\n"),
        ("src/engine/wal/append/inner.rs", ""),
        ("src/engine/examples/search.rs", ""),
        ("src/lost.rs", ""),
    ]);
    assert_eq!(
        check_dead_files(&files),
        ["src/lost.rs: no `mod` declaration reaches it"]
    );
}

#[test]
fn dead_suite_is_found() {
    let cargo = "[[test]]\nname = \"tidy\"\npath = \"tests/tidy.rs\"\n";
    let paths = ["tests/tidy.rs", "tests/api/main.rs", "tests/api/cases.rs"];
    assert_eq!(
        check_dead_suites(cargo, &paths),
        ["tests/api/main.rs: not a target in Cargo.toml, so it never runs"]
    );
}
