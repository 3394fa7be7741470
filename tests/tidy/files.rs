//! File sizes, and files that are never compiled.

use std::collections::BTreeSet;

use super::syntax::{code_only, identifier, words};
use super::tree::{self, Tree, is_example};

/// Maximum lines of a Rust file.
const FILE_LINES_MAX: usize = 600;

/// The root files of the libraries and the binary.
const CRATE_ROOTS: &[&str] = &[
    "src/macros/lib.rs",
    "src/types/lib.rs",
    "src/vector/lib.rs",
    "src/store/lib.rs",
    "src/core/lib.rs",
    "src/engine/lib.rs",
    "src/api/lib.rs",
    "src/qdrant/lib.rs",
    "src/documents/lib.rs",
    "src/client/lib.rs",
    "src/evaluator/lib.rs",
    "src/exporter/lib.rs",
    "src/follower/lib.rs",
    "src/importer/lib.rs",
    "src/server/lib.rs",
    "src/server/main.rs",
    "src/python/lib.rs",
];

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
    let mut pending: Vec<String> = CRATE_ROOTS.iter().map(ToString::to_string).collect();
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

/// Checks that every test suite and benchmark is a target of a package that `cargo test` and `cargo bench` select by default.
pub(crate) fn check_dead_suites(files: &Tree) -> Vec<String> {
    let workspace = &files["Cargo.toml"];
    let default_members = workspace
        .split_once("default-members")
        .and_then(|(_, rest)| rest.split_once(']'))
        .map_or("", |(members, _)| members);
    let lists = |manifest: &str, name: &str| manifest.contains(&format!("\"{name}\""));
    let mut violations = Vec::new();
    for path in files.keys().filter(|path| path.ends_with(".rs")) {
        let (folder, name) = path.rsplit_once('/').unwrap_or_default();
        let package = files.get(&format!("{folder}/Cargo.toml"));
        let parts: Vec<&str> = path.split('/').collect();
        let is_suite = match parts[..] {
            ["tests" | "benches", _] | ["tests" | "benches", _, "main.rs"] => true,
            ["benches", _, _] => package.is_some(),
            _ => false,
        };
        let is_target = match package {
            Some(manifest) => lists(manifest, name) && lists(default_members, folder),
            None => lists(workspace, path),
        };
        if is_suite && !is_target {
            violations.push(format!(
                "{path}: not a target of a default member, so it never runs"
            ));
        }
    }
    violations
}

#[test]
fn lint_reports_a_source_file_over_the_line_limit() {
    let long = "x\n".repeat(FILE_LINES_MAX + 1);
    assert_eq!(check_size("src/a.rs", &long).len(), 1);
    assert_eq!(check_size("src/a.rs", &long[2..]), [""; 0]);
}

#[test]
fn lint_reports_a_source_file_without_a_mod_declaration() {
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
fn lint_reports_a_test_suite_outside_the_default_cargo_targets() {
    let workspace = r#"
        members = ["tests/sim", "tests/model", "benches/vector"]
        default-members = ["tests/sim", "benches/vector"]
        path = "tests/kill/main.rs""#;
    let files = tree::of(&[
        ("Cargo.toml", workspace),
        ("benches/support/slow.rs", ""),
        ("benches/vector/Cargo.toml", r#"path = "kernel.rs""#),
        ("benches/vector/kernel.rs", ""),
        ("benches/vector/scan.rs", ""),
        ("examples/main.rs", ""),
        ("tests/api/cases.rs", ""),
        ("tests/api/main.rs", ""),
        ("tests/kill/main.rs", ""),
        ("tests/model/Cargo.toml", r#"path = "main.rs""#),
        ("tests/model/main.rs", ""),
        ("tests/sim/Cargo.toml", r#"path = "main.rs""#),
        ("tests/sim/main.rs", ""),
    ]);
    let dead = [
        "benches/vector/scan.rs",
        "tests/api/main.rs",
        "tests/model/main.rs",
    ];
    assert_eq!(
        check_dead_suites(&files),
        dead.map(|path| format!("{path}: not a target of a default member, so it never runs"))
    );
}
