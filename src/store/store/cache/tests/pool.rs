//! Cache folders that servers take from one pool.

use std::path::Path;
use std::sync::Arc;

use super::super::{CacheFolder, CacheLimits, ClearStamp, Disk};
use super::Setup;
use crate::error::ErrorKind;

const BYTES: u64 = 512 << 20;

/// A folder on a disk: the temporary directory may be memory.
fn home() -> tempfile::TempDir {
    let program = std::env::current_exe().expect("the test's path");
    tempfile::tempdir_in(program.parent().expect("a folder")).expect("a folder")
}

async fn open(pool: &Path, store: u128) -> Arc<CacheFolder> {
    let folder = CacheFolder::open_in_pool(pool, store, BYTES).await;
    Arc::new(folder.expect("a folder of the pool"))
}

/// Reads a block as a new server would, and returns whether that took a request.
async fn misses(folder: &Arc<CacheFolder>) -> bool {
    let disk = Arc::clone(folder) as Arc<dyn Disk>;
    let setup = Setup::on_disk(Some(disk), CacheLimits::of_total(64 << 20)).await;
    setup.read(0..1).await.expect("a block");
    folder.written().await;
    setup.gets() > 0
}

#[tokio::test]
async fn servers_get_folders_of_their_own_and_find_them_again() {
    let home = home();
    let pool = home.path().join("pool");
    let folders = [open(&pool, 1).await, open(&pool, 2).await];
    let paths = folders.each_ref().map(|folder| folder.path().to_owned());
    assert_ne!(paths[0], paths[1]);
    assert!(misses(&folders[1]).await);
    drop(folders);
    let restarted = open(&pool, 2).await;
    assert_eq!(restarted.path(), paths[1]);
    assert!(!misses(&restarted).await);
    assert_private(&pool);
}

fn assert_private(pool: &Path) {
    let metadata = pool.metadata().expect("the pool");
    assert!(metadata.is_dir());
    #[cfg(unix)]
    assert_eq!(
        std::os::unix::fs::MetadataExt::mode(&metadata) & 0o777,
        0o700
    );
}

#[tokio::test]
async fn folder_of_another_store_is_emptied_and_reused() {
    let home = home();
    let first = open(home.path(), 1).await;
    assert!(misses(&first).await);
    let stamp = ClearStamp {
        at_ms: 1,
        erasure: 9,
    };
    first.clear(stamp).await.expect("the cache is emptied");
    assert!(misses(&first).await);
    let path = first.path().to_owned();
    drop(first);
    let second = open(home.path(), 2).await;
    assert_eq!(
        (second.path(), second.stamp()),
        (&*path, ClearStamp::default())
    );
    assert!(misses(&second).await);
}

#[tokio::test]
async fn clearing_also_empties_the_folders_that_stopped_servers_of_the_store_have_left() {
    let home = home();
    let pool = home.path();
    let running = open(pool, 1).await;
    let stopped = [open(pool, 1).await, open(pool, 2).await];
    for folder in &stopped {
        assert!(misses(folder).await);
    }
    drop(stopped);
    let clearing = running.clear(ClearStamp::default()).await;
    clearing.expect("the cache is emptied");
    let other_store = open(pool, 2).await;
    assert!(!misses(&other_store).await);
    assert!(misses(&open(pool, 1).await).await);
}

#[tokio::test]
async fn deleted_folder_comes_back_private_and_locked_and_is_never_given_to_another_server() {
    let home = home();
    let pool = home.path().join("pool");
    for is_followed in [false, true] {
        let first = open(&pool, 1).await;
        std::fs::remove_dir_all(&pool).expect("the pool is deleted");
        if is_followed {
            assert_ne!(open(&pool, 2).await.path(), first.path());
        }
        let clearing = first.clear(ClearStamp::default()).await;
        clearing.expect("the cache is emptied");
        assert!(misses(&first).await);
        assert_private(&pool);
        let path = first.path().to_owned();
        let second = open(&pool, 1).await;
        assert_ne!(second.path(), path);
        drop(first);
        let clearing = second.clear(ClearStamp::default()).await;
        clearing.expect("the cache is emptied");
        assert_eq!(
            path.read_dir().expect("a folder").count(),
            1,
            "only the lock is left"
        );
    }
}

#[tokio::test]
async fn pool_in_memory_or_below_a_file_is_refused_with_the_reason() {
    let home = home();
    let file = home.path().join("file");
    std::fs::write(&file, "").expect("a file");
    let error = CacheFolder::open_in_pool(&file.join("pool"), 1, BYTES).await;
    assert_eq!(error.expect_err("no folder").kind(), ErrorKind::Unavailable);
    #[cfg(target_os = "linux")]
    {
        let memory = tempfile::tempdir_in("/dev/shm").expect("a folder in memory");
        let error = CacheFolder::open_in_pool(memory.path(), 1, BYTES).await;
        let error = error.expect_err("no disk");
        assert!(error.message().contains("found tmpfs"), "{error}");
    }
}
