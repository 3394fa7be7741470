//! Removes temporary files left by crashes.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use super::super::key;

/// Age at which a temporary file is stale, by the file system's clock: far longer than any write. A slower live writer
/// is still safe: its `link` or `rename` finds no file and the operation fails without effect.
pub(super) const STALE_AGE: Duration = Duration::from_secs(60 * 60);
/// Maximum directory entries visited per sweep.
pub(super) const ENTRIES_MAX: u64 = 10_000_000;

/// Locks a temporary file before its first byte is written, and returns whether that has succeeded. The lock ends with its process.
///
/// Not on Windows, where it would keep readers from the finished object.
pub(super) fn lock(file: &File) -> bool {
    cfg!(unix) && file.try_lock().is_ok()
}

/// Removes the temporary files below a directory whose writers have died, however young. Without locks it removes none.
pub(super) fn remove_abandoned(dir: &Path) -> io::Result<()> {
    let remove = || {
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            let name = entry.file_name();
            let is_unfinished =
                (name.to_str()).is_some_and(|name| name.starts_with(key::TEMP_PREFIX));
            let Ok(kind) = entry.file_type() else {
                continue;
            };
            if kind.is_dir() {
                remove_abandoned(&entry.path())?;
            } else if kind.is_file() && is_unfinished {
                unless_gone(remove_if_unlocked(&entry.path()))?;
            }
        }
        Ok(())
    };
    unless_gone(remove())
}

fn remove_if_unlocked(path: &Path) -> io::Result<()> {
    // A lock over NFS needs a file that is open for writing.
    let file = File::options().write(true).open(path)?;
    // The writer of an empty file may not have its lock yet.
    if file.metadata()?.len() > 0 && lock(&file) {
        fs::remove_file(path)?;
    }
    Ok(())
}

fn unless_gone(outcome: io::Result<()>) -> io::Result<()> {
    match outcome {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}

/// Statistics of a sweep.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SweepStats {
    /// Temporary files removed.
    pub removed: u64,
    /// Bytes removed.
    pub bytes: u64,
    /// Temporary files too recent to remove.
    pub young: u64,
    /// Files and directories that could not be read or removed.
    pub failed: u64,
    /// Directory entries visited.
    pub entries: u64,
}

/// A sweep in progress: the pending directories, each with its remaining depth.
#[derive(Debug)]
pub(super) struct Sweep {
    now: SystemTime,
    pending_dirs: Vec<(PathBuf, usize)>,
    stats: SweepStats,
}

impl Sweep {
    /// Begins at `root`; `now` is the file system's clock.
    pub(super) fn new(root: &Path, now: SystemTime) -> Self {
        Self {
            now,
            pending_dirs: vec![(root.to_owned(), key::KEY_PARTS_MAX)],
            stats: SweepStats::default(),
        }
    }

    /// Visits one directory; returns the statistics when done.
    pub(super) fn step(&mut self) -> Option<SweepStats> {
        let Some((dir, depth)) = self.pending_dirs.pop() else {
            return Some(self.stats);
        };
        let Ok(entries) = fs::read_dir(&dir) else {
            self.stats.failed += 1;
            return None;
        };
        for entry in entries {
            if self.stats.entries >= ENTRIES_MAX {
                return Some(self.stats);
            }
            self.stats.entries += 1;
            let Ok(entry) = entry else {
                self.stats.failed += 1;
                continue;
            };
            // Does not follow symlinks.
            let Ok(kind) = entry.file_type() else {
                continue;
            };
            let name = entry.file_name();
            let is_unfinished = name
                .to_str()
                .is_some_and(|name| name.starts_with(key::TEMP_PREFIX));
            if kind.is_dir() && !is_unfinished && depth > 1 {
                self.pending_dirs.push((entry.path(), depth - 1));
            } else if kind.is_file() && is_unfinished {
                self.remove_if_stale(&entry);
            }
        }
        None
    }

    fn remove_if_stale(&mut self, entry: &fs::DirEntry) {
        // Gone already: its writer has finished.
        let Ok(metadata) = entry.metadata() else {
            return;
        };
        let age = metadata
            .modified()
            .ok()
            .and_then(|modified_at| self.now.duration_since(modified_at).ok());
        if age.is_none_or(|age| age < STALE_AGE) {
            self.stats.young += 1;
        } else if fs::remove_file(entry.path()).is_ok() {
            self.stats.removed += 1;
            self.stats.bytes += metadata.len();
        } else {
            self.stats.failed += 1;
        }
    }
}
