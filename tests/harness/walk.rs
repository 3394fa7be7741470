//! Lists a directory that a running server may be changing. Shared by the suites of real processes.

use std::fs::Metadata;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use walkdir::WalkDir;

/// Returns `root` and all below it, sorted. Leaves out the files and directories that are removed during the walk.
pub(crate) fn entries(root: &Path) -> Vec<(PathBuf, Metadata)> {
    let mut found = Vec::new();
    for entry in WalkDir::new(root).sort_by_file_name() {
        match entry.and_then(|entry| Ok((entry.path().to_owned(), entry.metadata()?))) {
            Ok(entry) => found.push(entry),
            Err(error) => {
                let kind = error.io_error().map(std::io::Error::kind);
                assert_eq!(kind, Some(ErrorKind::NotFound), "{error}");
            }
        }
    }
    found
}

/// Returns the paths of the files below `root`, sorted.
pub(crate) fn file_paths(root: &Path) -> Vec<PathBuf> {
    let files = entries(root).into_iter().filter(|entry| !entry.1.is_dir());
    files.map(|(path, _)| path).collect()
}
