//! Tells a folder whose files were deleted from the empty folder that an unmounted disk leaves in its place.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

/// The folders that have held files, by their paths without links.
#[derive(Debug, Default)]
pub(super) struct KnownFolders(BTreeMap<PathBuf, FolderId>);

/// The identity of a folder. A file system may reuse the number of a deleted one at once.
#[derive(Debug, PartialEq, Eq)]
struct FolderId {
    created_at: Option<SystemTime>,
    #[cfg(unix)]
    device_and_inode: (u64, u64),
}

impl FolderId {
    fn of(folder: &Path) -> Option<Self> {
        #[cfg(unix)]
        use std::os::unix::fs::MetadataExt;
        let metadata = folder.metadata().ok()?;
        Some(Self {
            created_at: metadata.created().ok(),
            #[cfg(unix)]
            device_and_inode: (metadata.dev(), metadata.ino()),
        })
    }
}

impl KnownFolders {
    /// Notes the folders above these files. Blocks.
    pub(super) fn note(&mut self, files: &[PathBuf]) {
        let mut noted_folders = BTreeSet::new();
        for file in files.iter().filter_map(|file| file.canonicalize().ok()) {
            for folder in file.ancestors().skip(1) {
                if !noted_folders.insert(folder.to_owned()) {
                    break;
                }
                // The disk may have gone since the file was found.
                if let Some(id) = FolderId::of(folder)
                    && file.exists()
                {
                    self.0.insert(folder.to_owned(), id);
                }
            }
        }
    }

    /// Whether the nearest folder above a missing file is empty, and has replaced the one that held the file. Blocks.
    pub(super) fn is_in_empty_replacement(&self, file: &Path) -> bool {
        let mut folders = file.ancestors().skip(1);
        let Some(folder) = folders.find_map(|folder| folder.canonicalize().ok()) else {
            return false;
        };
        let is_empty = folder
            .read_dir()
            .is_ok_and(|mut entries| entries.next().is_none());
        let known_id = self.0.get(&folder);
        is_empty && known_id.is_some_and(|id| FolderId::of(&folder).as_ref() != Some(id))
    }
}
