//! The place of a disk cache that nobody has configured: a folder in a pool that the user's servers share.
//!
//! A server holds the lock of its folder. The marker tells the store and the size, so that a restarted server finds its cache again.
//! No name is used twice, so a server whose folder was deleted never writes into that of another.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use super::folder_lock::{LOCK_FILE, lock};
use crate::error::{Error, Result};
use crate::store::local::{memory_file_system, network_file_system};
use crate::types::limits::CACHE_DISK_BYTES_MIN;

/// The file that names the store and the size of a folder's cache.
const MARKER_FILE: &str = "STORE";

/// A locked folder of a pool.
#[derive(Debug)]
pub(super) struct PoolFolder {
    pub(super) path: PathBuf,
    pub(super) marker: Marker,
    pub(super) lock: File,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Marker {
    store: u128,
    pub(super) bytes: u64,
    /// The setting from which the size was chosen.
    max_bytes: u64,
}

impl Marker {
    fn read(folder: &Path) -> Option<Self> {
        let text = fs::read_to_string(folder.join(MARKER_FILE)).ok()?;
        let mut fields = text.split(' ');
        Some(Self {
            store: u128::from_str_radix(fields.next()?, 16).ok()?,
            bytes: fields.next()?.parse().ok()?,
            max_bytes: fields.next()?.parse().ok()?,
        })
    }

    fn write(self, folder: &Path) -> io::Result<()> {
        let text = format!("{:032x} {} {}", self.store, self.bytes, self.max_bytes);
        fs::write(folder.join(MARKER_FILE), text)
    }

    /// Whether a cache of this marker may stand for one of `wanted`. Another size would discard its contents, and the size that a
    /// server gets depends on the order of the starts.
    fn can_replace(self, wanted: Self) -> bool {
        self.store == wanted.store
            && self.max_bytes == wanted.max_bytes
            && self.bytes.max(wanted.bytes) <= 2 * self.bytes.min(wanted.bytes)
    }
}

/// The size of one more cache: half of what the running ones leave of half of the free space. A power of two, so that a restart
/// usually finds the same size.
fn share_bytes(free_bytes: u64, taken_bytes: u64, max_bytes: u64) -> Option<u64> {
    let n_bytes = (free_bytes / 2).saturating_sub(taken_bytes) / 2;
    let n_bytes = max_bytes.min(1 << n_bytes.checked_ilog2()?);
    (n_bytes >= CACHE_DISK_BYTES_MIN).then_some(n_bytes)
}

/// Locks the folder that a store had before, or else empties an unused one, or creates one.
///
/// Errors: `Unavailable` saying why the pool is no place for a cache.
pub(super) fn take(pool: &Path, store: u128, max_bytes: u64) -> Result<PoolFolder> {
    let unfit = |reason: &dyn std::fmt::Display| {
        Error::unavailable(format!(
            "folder `{}` is no place for a cache: {reason}",
            pool.display()
        ))
    };
    create_private(pool).map_err(|error| unfit(&error))?;
    if let Some(kind) = memory_file_system(pool).or_else(|| network_file_system(pool)) {
        return Err(unfit(&format_args!("expected a local disk, found {kind}")));
    }
    let _pool_lock = lock_pool(pool).map_err(|error| unfit(&error))?;
    let mut unused_folders = Vec::new();
    let mut taken_bytes = 0;
    for path in folders(pool).map_err(|error| unfit(&error))? {
        match lock(&path) {
            Ok(lock) => unused_folders.push((path, lock)),
            Err(_) => taken_bytes += Marker::read(&path).map_or(0, |marker| marker.bytes),
        }
    }
    let is_of_store = |path: &Path| Marker::read(path).is_some_and(|marker| marker.store == store);
    unused_folders.sort_by_key(|(path, _)| !is_of_store(path));
    let (path, lock) = match unused_folders.into_iter().next() {
        Some(folder) => folder,
        None => {
            let new_folder = tempfile::Builder::new().prefix("cache-").tempdir_in(pool);
            let path = new_folder.map_err(|error| unfit(&error))?.keep();
            let lock = lock(&path)?;
            (path, lock)
        }
    };
    let free_bytes = fs4::available_space(pool).map_err(|error| unfit(&error))? + used_bytes(&path);
    let Some(bytes) = share_bytes(free_bytes, taken_bytes, max_bytes) else {
        empty(&path).map_err(|error| unfit(&error))?;
        return Err(unfit(&format_args!(
            "expected at least {} MiB of free space, found {}",
            (2 * (2 * CACHE_DISK_BYTES_MIN + taken_bytes)) >> 20,
            free_bytes >> 20
        )));
    };
    let wanted = Marker {
        store,
        bytes,
        max_bytes,
    };
    let marker = match Marker::read(&path) {
        Some(marker) if marker.can_replace(wanted) => marker,
        _ => {
            let renewal = empty(&path).and_then(|()| wanted.write(&path));
            renewal.map_err(|error| unfit(&error))?;
            wanted
        }
    };
    Ok(PoolFolder { path, marker, lock })
}

/// Creates a server's folder again after someone has deleted it, and returns the new lock.
pub(super) fn restore(folder: &Path, marker: Marker) -> io::Result<File> {
    let pool = folder.parent().unwrap_or(folder);
    create_private(pool)?;
    let _pool_lock = lock_pool(pool)?;
    let lock = lock(folder).map_err(io::Error::other)?;
    marker.write(folder)?;
    Ok(lock)
}

/// Empties the unused folders that hold the same store as `own_folder`. No server might ever open them again and see an erasure.
pub(super) fn empty_unused_siblings(own_folder: &Path) -> io::Result<()> {
    let (Some(pool), Some(own)) = (own_folder.parent(), Marker::read(own_folder)) else {
        return Ok(());
    };
    let _pool_lock = lock_pool(pool)?;
    for path in folders(pool)? {
        if Marker::read(&path).is_some_and(|marker| marker.store == own.store)
            && let Ok(_lock) = lock(&path)
        {
            empty(&path)?;
        }
    }
    Ok(())
}

/// Creates a folder that only its user can enter.
fn create_private(path: &Path) -> io::Result<()> {
    fs::create_dir_all(path)?;
    #[cfg(unix)]
    fs::set_permissions(path, std::os::unix::fs::PermissionsExt::from_mode(0o700))?;
    Ok(())
}

/// Waits until no other server chooses or empties a folder.
fn lock_pool(pool: &Path) -> io::Result<File> {
    let file = File::create(pool.join(LOCK_FILE))?;
    file.lock()?;
    Ok(file)
}

/// The folders of a pool, in order.
fn folders(pool: &Path) -> io::Result<Vec<PathBuf>> {
    let mut paths = Vec::from_iter(fs::read_dir(pool)?.flatten().map(|entry| entry.path()));
    paths.retain(|path| path.is_dir());
    paths.sort();
    Ok(paths)
}

/// Removes all but the lock. The marker goes last, so that an interrupted removal is repeated.
fn empty(folder: &Path) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.is_dir() {
            fs::remove_dir_all(path)?;
        } else if !path.ends_with(LOCK_FILE) && !path.ends_with(MARKER_FILE) {
            fs::remove_file(path)?;
        }
    }
    match fs::remove_file(folder.join(MARKER_FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        outcome => outcome,
    }
}

/// The space that the files below a path take. On Unix they are sparse.
fn used_bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries
            .flatten()
            .map(|entry| used_bytes(&entry.path()))
            .sum(),
        #[cfg(unix)]
        Err(_) => fs::metadata(path).map_or(0, |file| {
            512 * std::os::unix::fs::MetadataExt::blocks(&file)
        }),
        #[cfg(not(unix))]
        Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn cache_keeps_its_size_unless_the_setting_or_the_free_space_has_changed_much() {
        let marker = |store, bytes, max_bytes| Marker {
            store,
            bytes: bytes * GIB,
            max_bytes: max_bytes * GIB,
        };
        let kept = marker(1, 4, 10);
        assert!(
            [2, 4, 8]
                .iter()
                .all(|bytes| kept.can_replace(marker(1, *bytes, 10)))
        );
        let others = [
            marker(1, 1, 10),
            marker(1, 10, 10),
            marker(1, 4, 20),
            marker(2, 4, 10),
        ];
        assert!(!others.iter().any(|wanted| kept.can_replace(*wanted)));
    }

    #[test]
    fn caches_of_any_number_of_servers_leave_half_of_the_free_space() {
        assert_eq!(share_bytes(100 * GIB, 0, 10 * GIB), Some(10 * GIB));
        assert_eq!(share_bytes(20 * GIB, 0, 10 * GIB), Some(4 * GIB));
        assert_eq!(share_bytes(2 * GIB - 1, 0, 10 * GIB), None);
        assert_eq!(share_bytes(0, 0, 10 * GIB), None);
        let mut taken_bytes = 0;
        while let Some(bytes) = share_bytes(100 * GIB, taken_bytes, 10 * GIB) {
            taken_bytes += bytes;
        }
        assert!(
            (45 * GIB..=50 * GIB).contains(&taken_bytes),
            "{taken_bytes}"
        );
    }
}
