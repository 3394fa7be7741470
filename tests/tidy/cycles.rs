//! Import cycles between sibling modules.

use std::collections::{BTreeMap, BTreeSet};

use super::syntax::{code_only, line_of, paths, split_tests, words};
use super::tree::{self, Tree, is_shipped};

/// Folders without cycles, at any depth.
const ACYCLIC_FOLDERS: &[&str] = &[
    "src/api/access/",
    "src/api/files/",
    "src/api/import/",
    "src/api/service/",
    "src/api/wire/",
    "src/core/format/segment/",
    "src/core/index/",
    "src/core/lsm/",
    "src/core/query/",
    "src/core/rows/",
    "src/documents/",
    "src/engine/db/",
    "src/engine/maintain/compact/",
    "src/engine/namespace/",
    "src/engine/read/",
    "src/engine/write/",
    "src/follower/",
    "src/importer/",
    "src/server/http/",
    "src/store/config/",
    "src/store/store/",
    "src/types/types/",
    "src/vector/ivf/",
    "src/vector/kernel/",
    "src/vector/leaves/",
];

/// A module, as the segments of its path in the repository: `src api wire json`.
type Module<'a> = Vec<&'a str>;

/// The file and line of the first import, by importing and imported sibling.
type Imports<'a> = BTreeMap<(Module<'a>, Module<'a>), String>;

/// Checks that no sibling modules in [`ACYCLIC_FOLDERS`] import each other, directly or through others.
///
/// A module includes its descendants. Tests, and a child's use of its parent's items, do not count.
pub(crate) fn check_cycles(files: &Tree) -> Vec<String> {
    let sources: Vec<(&str, String)> = files
        .iter()
        .filter(|(path, _)| is_shipped(path) && is_checked(path))
        .map(|(path, text)| (path.as_str(), split_tests(&code_only(text)).0))
        .collect();
    let modules: BTreeSet<Module<'_>> = sources.iter().map(|(path, _)| module_at(path)).collect();
    let mut imports = Imports::new();
    for (path, code) in &sources {
        let module = module_at(path);
        for (target, at) in named_paths(&module, code) {
            let pairs = module.iter().zip(&target);
            let n_shared = pairs.take_while(|(ours, theirs)| ours == theirs).count();
            let (Some(from), Some(to)) = (module.get(..=n_shared), target.get(..=n_shared)) else {
                continue;
            };
            if modules.contains(to) && is_checked(&from.join("/")) {
                imports
                    .entry((from.to_vec(), to.to_vec()))
                    .or_insert_with(|| format!("{path}:{}", line_of(code, at)));
            }
        }
    }
    let mut violations = Vec::new();
    for ((from, to), location) in &imports {
        if depends_on(&imports, to, from) {
            let (from, to) = (from[from.len() - 1], to[to.len() - 1]);
            violations.push(format!(
                "{location}: `{from}` imports `{to}`, which depends on it"
            ));
        }
    }
    violations
}

fn is_checked(path: &str) -> bool {
    ACYCLIC_FOLDERS
        .iter()
        .any(|folder| path.starts_with(folder))
}

/// The module that a file defines.
fn module_at(path: &str) -> Module<'_> {
    let segments = path.trim_end_matches(".rs").split('/');
    segments.filter(|segment| *segment != "mod").collect()
}

/// The paths from `crate` or `super` in a module's code, made absolute, with their byte offsets.
fn named_paths<'a>(module: &[&'a str], code: &'a str) -> Vec<(Module<'a>, usize)> {
    let starts = [words(code, "crate"), words(code, "super")].concat();
    let mut named = Vec::new();
    for at in starts {
        if code[..at].ends_with("::") {
            continue;
        }
        for path in paths(&code[at..]) {
            let mut absolute = module.to_vec();
            for segment in path {
                match segment {
                    // `src` and the crate's folder remain.
                    "crate" => absolute.truncate(2),
                    "super" => absolute.truncate(absolute.len().saturating_sub(1)),
                    _ => absolute.push(segment),
                }
            }
            named.push((absolute, at));
        }
    }
    named
}

/// Whether a chain of imports leads from `start` to `goal`.
fn depends_on<'a>(imports: &Imports<'a>, start: &[&'a str], goal: &[&'a str]) -> bool {
    let mut reached = BTreeSet::new();
    let mut pending = vec![start];
    while let Some(module) = pending.pop() {
        for (from, to) in imports.keys() {
            if from.as_slice() == module && reached.insert(to.as_slice()) {
                pending.push(to.as_slice());
            }
        }
    }
    reached.contains(goal)
}

#[test]
fn lint_reports_an_import_cycle_through_three_sibling_modules() {
    let files = tree::of(&[
        ("src/engine/read/a.rs", "use super::{b::B, d};"),
        ("src/engine/read/b.rs", "\nfn f() { crate::read::c::f() }"),
        ("src/engine/read/c.rs", "use crate::{read::a::A, types};"),
        ("src/engine/read/d.rs", ""),
    ]);
    assert_eq!(
        check_cycles(&files),
        [
            "src/engine/read/a.rs:1: `a` imports `b`, which depends on it",
            "src/engine/read/b.rs:2: `b` imports `c`, which depends on it",
            "src/engine/read/c.rs:1: `c` imports `a`, which depends on it",
        ]
    );
}

#[test]
fn lint_reports_an_import_cycle_between_folders() {
    let files = tree::of(&[
        ("src/api/wire/json/mod.rs", ""),
        ("src/api/wire/json/a.rs", "use super::super::query::Query;"),
        ("src/api/wire/query/mod.rs", ""),
        ("src/api/wire/query/b.rs", "use crate::wire::json::Reader;"),
    ]);
    assert_eq!(check_cycles(&files).len(), 2);
}

#[test]
fn imports_of_parents_tests_and_other_folders_do_not_count_as_cycles() {
    let inline = "#[cfg(test)]\nmod tests {\n    use crate::db::a::A;\n}\n";
    let files = tree::of(&[
        ("src/engine/db/mod.rs", "use crate::db::a::A;"),
        ("src/engine/db/a.rs", "use super::{Elacsym, b};"),
        ("src/engine/db/b.rs", inline),
        ("src/engine/db/b/c.rs", "use super::B; // crate::db::a"),
        ("src/engine/db/b/tests.rs", "use crate::db::a::A;"),
        ("src/engine/wal/a.rs", "use super::b;"),
        ("src/engine/wal/b.rs", "use super::a;"),
    ]);
    assert_eq!(check_cycles(&files), [""; 0]);
}
