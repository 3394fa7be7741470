//! Lists a directory tree in key order, pruning subtrees that cannot match.

use std::fs;
use std::io;
use std::path::Path;

use super::super::{ListEntry, key};
use super::{is_missing, modified};

/// Lists the keys under `root` that match, in byte order.
pub(super) fn list(
    root: &Path,
    prefix: &str,
    start_after: Option<&str>,
    limit: Option<usize>,
) -> io::Result<Vec<ListEntry>> {
    let (folder, _) = key::split_prefix(prefix);
    let mut walk = Walk {
        prefix,
        start_after,
        limit: limit.unwrap_or(usize::MAX),
        listing: Vec::new(),
    };
    let depth = key::KEY_PARTS_MAX.saturating_sub(folder.matches('/').count());
    walk.visit(&root.join(folder), folder, depth)?;
    Ok(walk.listing)
}

struct Walk<'a> {
    prefix: &'a str,
    start_after: Option<&'a str>,
    limit: usize,
    listing: Vec<ListEntry>,
}

impl Walk<'_> {
    /// Visits a directory whose keys start with `base`. Sorting names, with `/` appended to directories, yields keys in
    /// byte order, so the walk can stop at the limit.
    fn visit(&mut self, dir: &Path, base: &str, depth: usize) -> io::Result<()> {
        if depth == 0 {
            return Ok(());
        }
        for key in self.matching_keys(dir, base)? {
            if self.listing.len() >= self.limit {
                return Ok(());
            }
            // `dir` corresponds to `base`, so the rest of the key is the entry name.
            let path = dir.join(key[base.len()..].trim_end_matches('/'));
            if key.ends_with('/') {
                self.visit(&path, &key, depth - 1)?;
                continue;
            }
            match fs::symlink_metadata(&path) {
                Ok(metadata) => self.listing.push(ListEntry {
                    key,
                    size_bytes: metadata.len(),
                    last_modified: modified(&metadata),
                }),
                // Deleted during the walk.
                Err(error) if is_missing(&error) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// The keys of files, and of directories with a final `/`, that can match; sorted.
    fn matching_keys(&self, dir: &Path, base: &str) -> io::Result<Vec<String>> {
        let entries = match fs::read_dir(dir) {
            Ok(entries) => entries,
            Err(error) if is_missing(&error) => return Ok(Vec::new()),
            Err(error) => return Err(error),
        };
        let mut keys = Vec::new();
        for entry in entries {
            let entry = entry?;
            let name = entry.file_name();
            // A non-UTF-8 name cannot be a key.
            let Some(name) = name.to_str() else { continue };
            if name.starts_with(key::TEMP_PREFIX) {
                continue;
            }
            let kind = match entry.file_type() {
                Ok(kind) => kind,
                Err(error) if is_missing(&error) => continue,
                Err(error) => return Err(error),
            };
            let mut key = format!("{base}{name}");
            if kind.is_dir() {
                key.push('/');
            } else if !kind.is_file() {
                continue;
            }
            if self.may_match(&key) {
                keys.push(key);
            }
        }
        keys.sort_unstable();
        Ok(keys)
    }

    fn may_match(&self, key: &str) -> bool {
        let is_dir = key.ends_with('/');
        let matches_prefix =
            key.starts_with(self.prefix) || (is_dir && self.prefix.starts_with(key));
        // Keys under a directory sort as the directory does, unless the start lies inside it.
        let is_after_start = self
            .start_after
            .is_none_or(|start| key > start || (is_dir && start.starts_with(key)));
        matches_prefix && is_after_start
    }
}
