//! The places of backups: the simulated store, and two real directories, since the engine opens other buckets only by their URLs.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use harness::store::Store;

/// The number of folders that seeds share. A seed always gets the same, so that a stored URL cannot change its trace.
const FOLDERS: u64 = 61;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place {
    Default,
    East,
    West,
}

pub(super) const PLACES: [Place; 3] = [Place::Default, Place::East, Place::West];

pub(super) struct Places {
    /// The folder of the directories, and the lock that keeps other runs out of it; `None` if there is only the default place.
    folder: Option<(PathBuf, File)>,
    /// Whether the files of `West` have moved away from its URL.
    is_west_unmounted: bool,
}

impl Places {
    pub(super) fn new(seed: u64, has_directories: bool) -> Self {
        Self {
            folder: has_directories.then(|| prepare_folder(seed)),
            is_west_unmounted: false,
        }
    }

    fn mount_point(&self, place: Place) -> Option<PathBuf> {
        let (folder, _) = self.folder.as_ref()?;
        (place != Place::Default).then(|| folder.join(format!("{place:?}")))
    }

    /// The directory that has the files of a place now.
    fn directory(&self, place: Place) -> Option<PathBuf> {
        let mut directory = self.mount_point(place)?;
        if place == Place::West && self.is_west_unmounted {
            directory.set_extension("unmounted");
        }
        Some(directory)
    }

    pub(super) fn url(&self, place: Place) -> Option<String> {
        Some(self.mount_point(place)?.display().to_string())
    }

    pub(super) fn set_west_unmounted(&mut self, is_unmounted: bool) {
        let from = self.directory(Place::West).expect("a directory");
        self.is_west_unmounted = is_unmounted;
        let to = self.directory(Place::West).expect("a directory");
        fs::rename(from, to).expect("nothing was written to the missing directory");
    }

    /// Lists the keys that begin with a folder's `prefix` in a place.
    pub(super) fn keys(&self, place: Place, store: &Store, prefix: &str) -> Vec<String> {
        let mut keys = Vec::new();
        if place == Place::Default {
            keys.extend(
                store
                    .list(prefix, None, None)
                    .into_iter()
                    .map(|object| object.key),
            );
        } else if let Some(directory) = self.directory(place) {
            list_files(&directory, prefix, &mut keys);
        }
        keys
    }

    pub(super) fn read(&self, place: Place, key: &str) -> Vec<u8> {
        let directory = self.directory(place).expect("a directory");
        fs::read(directory.join(key)).expect("a listed file")
    }
}

/// Locks the folder of a seed, and leaves two empty directories in it.
fn prepare_folder(seed: u64) -> (PathBuf, File) {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("backups-{}", seed % FOLDERS));
    fs::create_dir_all(&folder).expect("a folder is created");
    let lock = File::create(folder.with_extension("lock")).expect("a file is created");
    lock.lock().expect("a file is locked");
    fs::remove_dir_all(&folder).expect("the files of an earlier run are removed");
    for place in [Place::East, Place::West] {
        fs::create_dir_all(folder.join(format!("{place:?}"))).expect("a directory is created");
    }
    (folder, lock)
}

fn list_files(directory: &Path, prefix: &str, keys: &mut Vec<String>) {
    let folder = directory.join(prefix);
    if !folder.exists() {
        return;
    }
    for entry in fs::read_dir(folder).expect("a folder is listed") {
        let entry = entry.expect("an entry is read");
        let key = format!("{prefix}{}", entry.file_name().display());
        if entry.path().is_dir() {
            list_files(directory, &format!("{key}/"), keys);
        } else {
            keys.push(key);
        }
    }
}
