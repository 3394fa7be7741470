//! The digests of files as they would be cut, and a memory of them while the files stay as they are.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use elacsym_documents::{Content, DocumentReader};
use xxhash_rust::xxh3::xxh3_64;

use crate::error::Result;
use crate::runtime::SystemClock;
use crate::types::Clock;

/// Changes whenever the same file and options give other chunks, so that the next import cuts it again.
const CHUNKING_VERSION: u32 = 3;
/// The coarsest step of a file system's times, milliseconds.
const TIME_STEP_MS: i64 = 2_000;

/// The facts of a file that change with its content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stamp {
    n_bytes: u64,
    modified: Option<SystemTime>,
    /// The inode and the time of its last change, which no program can set back.
    inode: (u64, i64, i64),
}

impl Stamp {
    /// `None` if the file is gone, or is no regular one.
    pub(super) fn of(path: &Path) -> Option<Self> {
        let metadata = path.metadata().ok().filter(std::fs::Metadata::is_file)?;
        #[cfg(unix)]
        let inode = {
            use std::os::unix::fs::MetadataExt;
            (metadata.ino(), metadata.ctime(), metadata.ctime_nsec())
        };
        #[cfg(not(unix))]
        let inode = (0, 0, 0);
        Some(Self {
            n_bytes: metadata.len(),
            modified: metadata.modified().ok(),
            inode,
        })
    }

    /// Whether the file could still change without changing it.
    pub(super) fn is_recent(&self) -> bool {
        let modified = self
            .modified
            .and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        modified.is_some_and(|time| {
            (SystemClock::default().now().0 - time.as_millis() as i64).abs() < TIME_STEP_MS
        })
    }
}

/// The last that was seen of a file.
#[derive(Debug, Clone)]
struct Version {
    stamp: Option<Stamp>,
    digest: String,
    /// If it gives no chunks: whether that is a failure.
    has_failed: Option<bool>,
}

/// The versions of the files of an import.
#[derive(Debug, Default)]
pub(super) struct Versions {
    /// The options that decide on the chunks.
    options: String,
    known: BTreeMap<PathBuf, Version>,
}

impl Versions {
    /// Sets the options that decide on the chunks, and forgets all files but these.
    pub(super) fn begin(&mut self, options: String, paths: &[PathBuf]) {
        let mut earlier = std::mem::take(&mut self.known);
        if self.options == options {
            self.known = paths
                .iter()
                .filter_map(|path| earlier.remove_entry(path))
                .collect();
        }
        self.options = options;
    }

    /// The digest of a file, if it has not changed since it was opened.
    pub(super) fn known_digest(&self, path: &Path) -> Option<&str> {
        let version = self
            .known
            .get(path)
            .filter(|version| version.stamp.is_some() && version.stamp == Stamp::of(path));
        version.map(|version| version.digest.as_str())
    }

    /// The digest of an open file.
    pub(super) fn digest(&self, content: &Content) -> String {
        let text = format!("{CHUNKING_VERSION} {} {:x}", self.options, content.digest);
        format!("{:016x}", xxh3_64(text.as_bytes()))
    }

    /// Opens a file, and returns it with its digest. Blocks. Errors: those of the reader.
    pub(super) fn open(
        &mut self,
        reader: &DocumentReader,
        path: &Path,
    ) -> Result<(Content, String)> {
        let (stamp, earlier) = (
            Stamp::of(path).filter(|stamp| !stamp.is_recent()),
            self.known.remove(path),
        );
        let content = reader.open(path)?;
        let digest = self.digest(&content);
        let version = Version {
            stamp,
            has_failed: earlier
                .filter(|earlier| earlier.digest == digest)
                .and_then(|earlier| earlier.has_failed),
            digest: digest.clone(),
        };
        self.known.insert(path.to_owned(), version);
        Ok((content, digest))
    }

    /// If the file gave no chunks as it was last opened: whether that was a failure.
    pub(super) fn has_failed(&self, path: &Path) -> Option<bool> {
        self.known.get(path)?.has_failed
    }

    /// Records that the file gives no chunks as it was last opened.
    pub(super) fn set_without_chunks(&mut self, path: &Path, has_failed: bool) {
        if let Some(version) = self.known.get_mut(path) {
            version.has_failed = Some(has_failed);
        }
    }
}
