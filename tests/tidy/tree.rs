//! The repository's text files and the meaning of their paths.

use std::collections::BTreeMap;
use std::path::Path;

/// File contents by path from the repository root.
pub(crate) type Tree = BTreeMap<String, String>;

/// The repository's root. Cargo runs a test in its package's folder, wherever the binary was built.
pub(crate) const ROOT: &str = "../..";

/// Files and directories that are generated or written elsewhere.
const SKIPPED: &[&str] = &[
    ".git",
    "target",
    "__pycache__",
    "data",
    "generated",
    "released",
    "Cargo.lock",
    "LICENSE",
];

/// Reads all text files of the repository. Pictures count as empty ones, so that pages can link to them.
pub(crate) fn read() -> Tree {
    let root = Path::new(ROOT);
    let mut files = Tree::new();
    let mut folders = vec![root.to_path_buf()];
    while let Some(folder) = folders.pop() {
        for entry in std::fs::read_dir(&folder).expect("a readable directory") {
            let path = entry.expect("a readable directory").path();
            if SKIPPED.iter().any(|name| path.ends_with(name)) {
                continue;
            }
            if path.is_dir() {
                folders.push(path);
                continue;
            }
            let is_picture = path.extension().is_some_and(|ending| ending == "png");
            if let Some(text) = std::fs::read_to_string(&path)
                .ok()
                .or(is_picture.then(String::new))
            {
                let inner = path.strip_prefix(root).expect("a path below the root");
                files.insert(inner.to_string_lossy().into_owned(), text);
            }
        }
    }
    files
}

/// Builds a tree from paths and contents.
pub(crate) fn of(files: &[(&str, &str)]) -> Tree {
    files
        .iter()
        .map(|&(path, text)| (path.to_owned(), text.to_owned()))
        .collect()
}

/// The crate that a file belongs to: `engine` for `src/engine/wal/append.rs`.
pub(crate) fn crate_of(path: &str) -> Option<&str> {
    Some(path.strip_prefix("src/")?.split_once('/')?.0)
}

/// The crates that use the engine without being part of it. Cargo checks their imports.
pub(crate) const APPLICATIONS: &[&str] = &[
    "client",
    "documents",
    "evaluator",
    "exporter",
    "follower",
    "importer",
    "qdrant",
];

/// The top-level module that a file belongs to: `wal` for `src/engine/wal/append.rs`. The crate `vector` is one module, and so is
/// each application.
pub(crate) fn module_of(path: &str) -> Option<&str> {
    let crate_name = crate_of(path)?;
    if crate_name == "vector" || APPLICATIONS.contains(&crate_name) {
        return Some(crate_name);
    }
    let name = path.strip_prefix("src/")?.split('/').nth(1)?;
    Some(name.trim_end_matches(".rs"))
}

/// Whether the file is an example: a crate of its own, which Cargo discovers.
pub(crate) fn is_example(path: &str) -> bool {
    module_of(path) == Some("examples")
}

/// Whether the file holds only unit tests.
pub(crate) fn is_test_file(path: &str) -> bool {
    path.ends_with("/tests.rs") || path.contains("/tests/")
}

/// Whether the file is compiled into a library or the binary.
pub(crate) fn is_shipped(path: &str) -> bool {
    path.starts_with("src/") && path.ends_with(".rs") && !is_test_file(path) && !is_example(path)
}

#[test]
fn repository_walk_finds_the_source_files() {
    let files = read();
    for path in [
        "src/server/lib.rs",
        "src/types/error/mod.rs",
        "Cargo.toml",
        "tests/tidy/main.rs",
    ] {
        assert!(files.contains_key(path), "the walk misses {path}");
    }
}
