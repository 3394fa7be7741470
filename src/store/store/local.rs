//! A local directory as a bucket.
//!
//! A create writes a temporary file next to the final name, fsyncs it, calls `link(2)`, fsyncs the directory and
//! unlinks the temporary name. `link` is the put-if-absent; the two fsyncs make it durable. Directories are made
//! durable before use. Another process may just have created one, so it counts as durable only once this process has
//! synced its parent. Empty directories are removed if they will not be reused. A directory whose sync fails after a
//! link is in doubt: reads in it fail until a sync succeeds, so that no create is confirmed by an entry that a power
//! loss could still undo. `sweep` removes temporary files left by a crash after an hour, and `remove_abandoned_writes` at once.
//! All operations except tiny
//! reads, and small ones that the page cache serves, run as one task on the blocking pool, so dropping the future does not
//! interrupt them.

use std::collections::HashSet;
use std::fs::{self, File};
use std::hash::{BuildHasher, Hasher};
use std::io::{self, ErrorKind as IoKind, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::UNIX_EPOCH;

use async_trait::async_trait;
use bytes::Bytes;

use super::{Bucket, CreateOutcome, GetOutcome, ListEntry, ObjectData, StoreError, StoreKind, key};
use crate::error::{Error, Result};
use crate::runtime::FailPoint;
use crate::runtime::failpoint::{self, Arrival};
use crate::types::lock::Mutex;
use crate::types::{Timestamp, limits};

mod mounts;
mod page_cache;
mod sweep;
mod temp;
mod walk;

pub use mounts::{memory_file_system, network_file_system};
use sweep::Sweep;
pub use sweep::SweepStats;

/// Maximum directories cached as durable. On overflow the set is cleared, which only costs fsyncs.
const DURABLE_DIRS_MAX: usize = 65_536;
/// Largest range read inline, bytes: that takes a few microseconds, against hundreds on another thread. Every strong
/// read fetches a slot header.
const INLINE_READ_BYTES: u64 = 128;
/// Largest single range that is copied from the page cache on the calling task, bytes.
const PAGE_CACHE_READ_BYTES: u64 = 128 << 10;

/// A bucket in a local directory.
#[derive(Debug)]
pub struct LocalBucket {
    disk: Arc<Disk>,
    url: String,
}

impl LocalBucket {
    /// Opens a directory, creating it if missing.
    ///
    /// Errors: `Unavailable` with the OS error.
    #[allow(
        clippy::disallowed_methods,
        reason = "a per-process tag that is never persisted"
    )]
    pub async fn open(path: impl AsRef<Path>) -> Result<Self> {
        let path = path.as_ref().to_owned();
        let display_path = path.display().to_string();
        #[allow(clippy::disallowed_methods)] // blocking I/O, not CPU work
        let outcome = tokio::task::spawn_blocking(move || open_root(&path)).await;
        let to_error = |reason: String| {
            Error::unavailable(format!("cannot use directory `{display_path}`: {reason}"))
        };
        let root = match outcome {
            Ok(Ok(root)) => root,
            Ok(Err(error)) => return Err(to_error(error.to_string())),
            Err(error) => return Err(to_error(error.to_string())),
        };
        let url = format!("file://{}", root.display());
        // Temporary names must differ between processes, even between containers with the same PID.
        let tag = std::hash::RandomState::new().build_hasher().finish();
        let disk = Arc::new(Disk {
            root,
            tag,
            n_temps: AtomicU64::new(0),
            page_cache: page_cache::PageCache::new(),
            durable_dirs: Mutex::new(HashSet::new()),
            unsynced_dirs: Mutex::new(HashSet::new()),
        });
        Ok(Self { disk, url })
    }

    /// Whether the directory exists. An inaccessible one counts as existing, so that opening it reports the cause.
    pub async fn exists(path: impl AsRef<Path>) -> bool {
        let path = path.as_ref().to_owned();
        #[allow(clippy::disallowed_methods)] // blocking I/O, not CPU work
        let outcome = tokio::task::spawn_blocking(move || path.try_exists()).await;
        !matches!(outcome, Ok(Ok(false)))
    }

    /// Removes temporary files left by a crash that are at least an hour old by the file system's clock.
    ///
    /// Walks the tree one directory at a time, up to ten million entries. Entries that cannot be read or removed are
    /// counted and skipped. Errors: `Unavailable` if the file used to read the clock cannot be created. Cancel safe:
    /// stops after the current directory.
    pub async fn sweep(&self) -> Result<SweepStats> {
        let url = self.url.clone();
        let start_sweep = move |disk: &Disk| {
            let now = disk
                .now()
                .map_err(|error| to_store_error("sweep", &url, &error))?;
            Ok(Sweep::new(&disk.root, now))
        };
        let mut sweep = self.run("sweep", &self.url, start_sweep).await?;
        loop {
            let step = move |_: &Disk| {
                let final_stats = sweep.step();
                Ok((sweep, final_stats))
            };
            let (advanced_sweep, final_stats) = self.run("sweep", &self.url, step).await?;
            if let Some(stats) = final_stats {
                return Ok(stats);
            }
            sweep = advanced_sweep;
        }
    }

    /// Runs one operation on the blocking pool.
    async fn run<T: Send + 'static>(
        &self,
        operation: &'static str,
        key: &str,
        work: impl FnOnce(&Disk) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let disk = self.disk.clone();
        #[allow(clippy::disallowed_methods)] // blocking I/O, not CPU work
        let join_result = tokio::task::spawn_blocking(move || work(&disk)).await;
        match join_result {
            Ok(outcome) => outcome,
            Err(error) => Err(StoreError::indeterminate(operation, key, error)),
        }
    }
}

#[async_trait]
impl Bucket for LocalBucket {
    async fn create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        key::check("create", key)?;
        let name = key.to_owned();
        let outcome = self
            .run("create", key, move |disk| disk.create(&name, &bytes))
            .await;
        match outcome {
            // The task died, so the outcome is unknown.
            Err(error @ StoreError::Indeterminate { .. }) => Ok(CreateOutcome::Unknown(error)),
            other => other,
        }
    }

    async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        key::check("put", key)?;
        let name = key.to_owned();
        self.run("put", key, move |disk| disk.put(&name, &bytes))
            .await
    }

    async fn get(&self, key: &str) -> Result<GetOutcome, StoreError> {
        key::check("get", key)?;
        let name = key.to_owned();
        let read = move |disk: &Disk| disk.read("get", &name, 0..u64::MAX, Vec::new());
        self.run("get", key, read).await
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<GetOutcome, StoreError> {
        key::check("get_range", key)?;
        let n_bytes = range.end.saturating_sub(range.start);
        // Allocate here: freed memory returns to the allocating thread, and each of hundreds of blocking threads would
        // retain some.
        let buffer = || Vec::with_capacity(n_bytes.min(limits::CACHE_GET_BYTES_MAX) as usize);
        if n_bytes <= INLINE_READ_BYTES && self.disk.unsynced_dirs.lock().is_empty() {
            return self.disk.read("get_range", key, range, buffer());
        }
        if n_bytes <= PAGE_CACHE_READ_BYTES {
            // Lets other tasks run, and the other reads of this wave start.
            tokio::task::yield_now().await;
            let pieces = self.try_get_ranges(key, std::slice::from_ref(&range));
            if let Some(bytes) = pieces.into_iter().flatten().next() {
                return Ok(GetOutcome::Found(ObjectData {
                    bytes,
                    store_date: None,
                }));
            }
        }
        let (name, bytes) = (key.to_owned(), buffer());
        let read = move |disk: &Disk| disk.read("get_range", &name, range, bytes);
        self.run("get_range", key, read).await
    }

    fn try_get_ranges(&self, key: &str, ranges: &[Range<u64>]) -> Option<Vec<Bytes>> {
        if key::check("get_range", key).is_err() || !self.disk.unsynced_dirs.lock().is_empty() {
            return None;
        }
        self.disk
            .page_cache
            .try_read(&self.disk.root.join(key), ranges)
    }

    async fn list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        limit: Option<usize>,
    ) -> Result<Vec<ListEntry>, StoreError> {
        key::check_prefix(prefix)?;
        let prefix = prefix.to_owned();
        let start_after = start_after.map(str::to_owned);
        let error_key = prefix.clone();
        self.run("list", &error_key, move |disk| {
            walk::list(&disk.root, &prefix, start_after.as_deref(), limit)
                .map_err(|error| to_store_error("list", &prefix, &error))
        })
        .await
    }

    async fn delete(&self, key: &str) -> Result<(), StoreError> {
        key::check("delete", key)?;
        let name = key.to_owned();
        self.run("delete", key, move |disk| disk.delete(&name))
            .await
    }

    async fn remove_abandoned_writes(&self, folder: &str) -> Result<(), StoreError> {
        key::check("sweep", folder.trim_end_matches('/'))?;
        let name = folder.to_owned();
        let remove = move |disk: &Disk| {
            sweep::remove_abandoned(&disk.root.join(&name))
                .map_err(|error| to_store_error("sweep", &name, &error))
        };
        self.run("sweep", folder, remove).await
    }

    async fn evict_hint(&self, key: &str) {
        let name = key.to_owned();
        let _ = self
            .run("evict_hint", key, move |disk| {
                disk.evict_hint(&name);
                Ok(())
            })
            .await;
    }

    async fn load_hint(&self, key: &str, ranges: &[Range<u64>]) -> bool {
        if key::check("get_range", key).is_err() || !self.disk.page_cache.accepts(ranges) {
            return false;
        }
        let (name, ranges) = (key.to_owned(), ranges.to_vec());
        let load = move |disk: &Disk| Ok(page_cache::load(&disk.root.join(name), &ranges).is_ok());
        self.run("get_range", key, load).await.unwrap_or(false)
    }

    fn may_ignore_case(&self) -> bool {
        // Every store in use has the object `STORE`.
        self.disk.root.join("sTORE").exists()
    }

    fn kind(&self) -> StoreKind {
        StoreKind::Local
    }

    fn url(&self) -> &str {
        &self.url
    }
}

/// The blocking implementation.
#[derive(Debug)]
struct Disk {
    root: PathBuf,
    tag: u64,
    n_temps: AtomicU64,
    page_cache: page_cache::PageCache,
    /// Directories whose entry in their parent this process has synced.
    durable_dirs: Mutex<HashSet<PathBuf>>,
    /// Directories in which this process created an entry that may not be durable.
    unsynced_dirs: Mutex<HashSet<PathBuf>>,
}

impl Disk {
    fn create(&self, key: &str, bytes: &[u8]) -> Result<CreateOutcome, StoreError> {
        let definite_error = |error: io::Error| StoreError::determinate("create", key, error);
        let unknown_outcome = |error: io::Error| {
            Ok(CreateOutcome::Unknown(StoreError::indeterminate(
                "create", key, error,
            )))
        };
        let (path, folder) = self.locate(key);
        let (temp, _lock) = self.write_temp(&folder, bytes).map_err(definite_error)?;
        let link_failpoint = failpoint::reach(FailPoint::LinkLocalFile);
        let link_result = match link_failpoint.before_blocking() {
            Some(_) => Err(io::Error::other("failpoint l1")),
            None => fs::hard_link(&temp, &path),
        };
        let sync_result = match &link_result {
            Ok(()) => self.sync_entries(&folder, link_failpoint),
            // The creator may have crashed before syncing, and `Exists` must imply durability.
            Err(error) if error.kind() == IoKind::AlreadyExists => {
                self.sync_entries(&folder, link_failpoint)
            }
            Err(_) => Ok(()),
        };
        // Failure is harmless: temporary names are never listed.
        let _ = fs::remove_file(&temp);
        match (link_result, sync_result) {
            (Ok(()), Ok(())) => Ok(CreateOutcome::Created { store_date: None }),
            (Ok(()), Err(error)) => unknown_outcome(error),
            (Err(error), Ok(())) if error.kind() == IoKind::AlreadyExists => {
                Ok(CreateOutcome::Exists)
            }
            (Err(error), Ok(())) if is_definite_failure(&error) => Err(definite_error(error)),
            (Err(error), Ok(())) | (Err(_), Err(error)) => unknown_outcome(error),
        }
    }

    fn put(&self, key: &str, bytes: &[u8]) -> Result<(), StoreError> {
        let (path, folder) = self.locate(key);
        let (temp, _lock) = self
            .write_temp(&folder, bytes)
            .map_err(|error| to_store_error("put", key, &error))?;
        let rename_result = fs::rename(&temp, &path);
        if rename_result.is_err() {
            let _ = fs::remove_file(&temp);
        }
        rename_result
            .and_then(|()| sync_dir(&folder))
            .map_err(|error| to_store_error("put", key, &error))
    }

    /// Reads a range into the empty buffer `bytes`.
    fn read(
        &self,
        operation: &'static str,
        key: &str,
        range: Range<u64>,
        mut bytes: Vec<u8>,
    ) -> Result<GetOutcome, StoreError> {
        let to_error = |error: io::Error| to_store_error(operation, key, &error);
        let (path, folder) = self.locate(key);
        if self.unsynced_dirs.lock().contains(&folder) {
            let retry_failpoint = failpoint::reach(FailPoint::LinkLocalFile);
            self.sync_entries(&folder, retry_failpoint)
                .map_err(to_error)?;
        }
        let mut file = match File::open(&path) {
            Ok(file) => file,
            // Windows refuses to open a directory, which is not an object.
            Err(error) if is_missing(&error) || (cfg!(windows) && path.is_dir()) => {
                return Ok(GetOutcome::Missing { store_date: None });
            }
            Err(error) => return Err(to_error(error)),
        };
        // Fast path for the slot header that every strong read fetches: one system call. A short read falls through.
        if range.start == 0 && (1..=INLINE_READ_BYTES).contains(&range.end) {
            bytes.resize(range.end as usize, 0);
            if file.read_exact(&mut bytes).is_ok() {
                return Ok(GetOutcome::Found(ObjectData {
                    bytes: bytes.into(),
                    store_date: None,
                }));
            }
            bytes.clear();
        }
        let metadata = file.metadata().map_err(to_error)?;
        // A directory is not an object.
        if metadata.is_dir() {
            return Ok(GetOutcome::Missing { store_date: None });
        }
        let end = range.end.min(metadata.len());
        let n_bytes = end.saturating_sub(range.start);
        bytes.reserve_exact(n_bytes as usize);
        if n_bytes > 0 {
            file.seek(SeekFrom::Start(range.start)).map_err(to_error)?;
            file.take(n_bytes)
                .read_to_end(&mut bytes)
                .map_err(to_error)?;
        }
        Ok(GetOutcome::Found(ObjectData {
            bytes: bytes.into(),
            store_date: None,
        }))
    }

    /// Evicts a file from the page cache. Reusing pages is several times faster than faulting in new ones.
    fn evict_hint(&self, key: &str) {
        #[cfg(target_os = "linux")]
        if let Ok(file) = File::open(self.locate(key).0) {
            use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
            let _ = posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED);
        }
        #[cfg(not(target_os = "linux"))]
        let _ = key;
    }

    fn delete(&self, key: &str) -> Result<(), StoreError> {
        let (path, folder) = self.locate(key);
        match fs::remove_file(path) {
            Ok(()) => {}
            // Sync anyway: another process may have removed it without syncing yet.
            Err(error) if is_missing(&error) => {}
            Err(error) => return Err(to_store_error("delete", key, &error)),
        }
        match sync_dir(&folder) {
            Err(error) if !is_missing(&error) => Err(to_store_error("delete", key, &error)),
            _ => {
                self.remove_single_use_dir(&folder);
                Ok(())
            }
        }
    }

    /// Removes an empty single-use directory: that of a claim, a log block or a conformance run. Other directories
    /// would be recreated while another process still considers them durable.
    fn remove_single_use_dir(&self, folder: &Path) {
        let relative_path = folder.strip_prefix(&self.root).unwrap_or(folder);
        let depth = relative_path.components().count();
        let is_scratch = relative_path.starts_with("conformance") && depth > 1;
        // `remove_dir` fails unless the directory is empty.
        if (depth > 3 || is_scratch) && fs::remove_dir(folder).is_ok() {
            self.durable_dirs.lock().remove(folder);
            if let (true, Some(parent)) = (is_scratch, folder.parent()) {
                self.remove_single_use_dir(parent);
            }
        }
    }

    /// Syncs a directory, marking it as in doubt on failure.
    fn sync_entries(&self, folder: &Path, link_failpoint: Arrival) -> io::Result<()> {
        let sync_result = match link_failpoint.after_blocking() {
            Some(_) => Err(io::Error::other("failpoint l1")),
            None => sync_dir(folder),
        };
        let mut unsynced_dirs = self.unsynced_dirs.lock();
        match &sync_result {
            Ok(()) => unsynced_dirs.remove(folder),
            Err(_) => unsynced_dirs.insert(folder.to_owned()),
        };
        sync_result
    }

    /// Returns the path and parent directory of a validated key.
    fn locate(&self, key: &str) -> (PathBuf, PathBuf) {
        let path = self.root.join(key);
        let folder = path.parent().unwrap_or(&self.root).to_owned();
        (path, folder)
    }

    /// Creates a directory and its ancestors below the root, syncing each entry.
    fn make_durable(&self, folder: &Path) -> io::Result<()> {
        if folder == self.root || self.durable_dirs.lock().contains(folder) {
            return Ok(());
        }
        let mut ancestors: Vec<&Path> = folder
            .ancestors()
            .take_while(|ancestor| *ancestor != self.root)
            .collect();
        ancestors.reverse();
        for dir in ancestors {
            if self.durable_dirs.lock().contains(dir) {
                continue;
            }
            make_dir(dir)?;
            sync_dir(dir.parent().unwrap_or(&self.root))?;
            let mut durable_dirs = self.durable_dirs.lock();
            if durable_dirs.len() >= DURABLE_DIRS_MAX {
                durable_dirs.clear();
            }
            durable_dirs.insert(dir.to_owned());
        }
        Ok(())
    }
}

/// Creates the root and its ancestors, syncing their entries where permitted.
fn open_root(path: &Path) -> io::Result<PathBuf> {
    let absolute_path = std::path::absolute(path)?;
    fs::create_dir_all(&absolute_path)?;
    let root = absolute_path.canonicalize()?;
    // Any ancestor may just have been created, by this process or another. One we cannot open was not created by us.
    for ancestor in root.ancestors().skip(1) {
        match sync_dir(ancestor) {
            Err(error) if !is_definite_failure(&error) => return Err(error),
            _ => {}
        }
    }
    Ok(root)
}

fn make_dir(dir: &Path) -> io::Result<()> {
    match fs::create_dir(dir) {
        Err(error) if error.kind() == IoKind::AlreadyExists => Ok(()),
        other => other,
    }
}

#[cfg(not(windows))]
fn sync_dir(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

/// Windows opens a directory only with this flag, and flushes it only with write access.
#[cfg(windows)]
fn sync_dir(dir: &Path) -> io::Result<()> {
    use std::os::windows::fs::OpenOptionsExt;
    const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
    let mut options = File::options();
    options.write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS);
    options.open(dir)?.sync_all()
}

/// Whether the file is missing or a parent is not a directory.
fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), IoKind::NotFound | IoKind::NotADirectory)
}

/// Whether the OS rejected the operation before it had any effect.
fn is_definite_failure(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        IoKind::NotFound
            | IoKind::NotADirectory
            | IoKind::IsADirectory
            | IoKind::PermissionDenied
            | IoKind::ReadOnlyFilesystem
            | IoKind::StorageFull
            | IoKind::QuotaExceeded
            | IoKind::FileTooLarge
            | IoKind::InvalidFilename
            | IoKind::InvalidInput
            | IoKind::TooManyLinks
            | IoKind::CrossesDevices
            | IoKind::Unsupported
    )
}

fn to_store_error(operation: &'static str, key: &str, error: &io::Error) -> StoreError {
    if is_definite_failure(error) {
        StoreError::determinate(operation, key, error)
    } else {
        StoreError::indeterminate(operation, key, error)
    }
}

/// The file's modification time, milliseconds; 0 if unavailable.
fn modified(metadata: &fs::Metadata) -> Timestamp {
    let since_epoch = metadata
        .modified()
        .ok()
        .and_then(|time| time.duration_since(UNIX_EPOCH).ok());
    let ms = since_epoch.map_or(0, |since_epoch| since_epoch.as_millis());
    Timestamp(i64::try_from(ms).unwrap_or(i64::MAX))
}
