use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::super::conformance;
use super::super::count::CountingLayer;
use super::super::local::{LocalBucket, SweepStats};
use super::super::{Bucket, CreateOutcome, StoreError};
use super::{CounterEntropy, body, create, text};
use crate::error::ErrorKind;

async fn open() -> (tempfile::TempDir, LocalBucket) {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let bucket = LocalBucket::open(dir.path().join("made/on/the/way")).await;
    (dir, bucket.expect("it opens"))
}

fn root(dir: &tempfile::TempDir) -> std::path::PathBuf {
    dir.path().join("made/on/the/way")
}

async fn keys(bucket: &dyn Bucket, prefix: &str) -> Vec<String> {
    let rows = bucket.list(prefix, None, None).await.expect("it lists");
    rows.into_iter().map(|row| row.key).collect()
}

#[tokio::test]
async fn local_create_leaves_no_temporary_file() {
    let (dir, bucket) = open().await;
    create(&bucket, "a/k", "one").await;
    assert!(matches!(
        create(&bucket, "a/k", "two").await,
        CreateOutcome::Exists
    ));
    bucket.put("a/h", text("hint")).await.expect("it puts");
    let names: Vec<_> = fs::read_dir(root(&dir).join("a"))
        .expect("it is there")
        .map(|entry| entry.expect("an entry").file_name())
        .collect();
    assert_eq!(names.len(), 2, "{names:?}");
}

#[tokio::test]
async fn local_temp_file_left_by_a_crash_is_neither_listed_nor_readable() {
    let (dir, bucket) = open().await;
    create(&bucket, "a/k", "one").await;
    fs::write(root(&dir).join("a/~tmp-0-0"), "half").expect("it writes");
    assert_eq!(keys(&bucket, "").await, ["a/k"]);
    assert_eq!(keys(&bucket, "a/").await, ["a/k"]);
    let get_result = bucket.get("a/~tmp-0-0").await;
    assert!(matches!(get_result, Err(StoreError::Determinate { .. })));
}

#[tokio::test]
async fn local_key_outside_of_the_bucket_is_refused_by_every_operation() {
    let (_dir, bucket) = open().await;
    for key in ["../x", "a/../../x", "/etc/x", "a//b", "a/", "", ".", "a\0b"] {
        let refusals = [
            bucket.create(key, text("x")).await.is_err(),
            bucket.put(key, text("x")).await.is_err(),
            bucket.get(key).await.is_err(),
            bucket.get_range(key, 0..1).await.is_err(),
            bucket.delete(key).await.is_err(),
        ];
        assert_eq!(refusals, [true; 5], "key {key:?}");
    }
    for prefix in ["../", "/", "a//", "a/../b"] {
        assert!(bucket.list(prefix, None, None).await.is_err(), "{prefix:?}");
    }
}

#[tokio::test]
async fn local_create_whose_parent_is_a_file_fails_definitely_with_the_reason() {
    let (_dir, bucket) = open().await;
    create(&bucket, "a", "file").await;
    let error = bucket.create("a/k", text("x")).await;
    let Err(StoreError::Determinate { reason, .. }) = error else {
        panic!("expected a determinate error, found {error:?}");
    };
    assert!(reason.contains("directory"), "{reason}");
    assert_eq!(body(&bucket, "a/k").await, None);
    bucket.delete("a/k").await.expect("missing is done");
}

#[tokio::test]
async fn local_create_with_an_overlong_name_fails_definitely() {
    let (_dir, bucket) = open().await;
    let key = "n".repeat(300);
    let error = bucket.create(&key, text("x")).await;
    assert!(
        matches!(error, Err(StoreError::Determinate { .. })),
        "{error:?}"
    );
}

#[tokio::test]
async fn opening_a_regular_file_as_a_local_store_fails_and_names_the_path() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let file = dir.path().join("file");
    fs::write(&file, "x").expect("it writes");
    let error = LocalBucket::open(file.join("below"))
        .await
        .expect_err("a file is no directory");
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(error.message().contains("file/below"), "{error}");
}

#[tokio::test]
async fn local_store_recreates_directories_removed_externally() {
    let (dir, bucket) = open().await;
    create(&bucket, "a/b/one", "1").await;
    fs::remove_dir_all(root(&dir).join("a")).expect("it removes");
    assert!(matches!(
        create(&bucket, "a/b/two", "2").await,
        CreateOutcome::Created { .. }
    ));
    assert_eq!(keys(&bucket, "").await, ["a/b/two"]);
}

#[tokio::test]
async fn local_buckets_on_one_directory_share_their_objects() {
    let (dir, first) = open().await;
    let second = LocalBucket::open(root(&dir)).await.expect("it opens");
    create(&first, "ns/a/wal/0", "first").await;
    let outcome = create(&second, "ns/a/wal/0", "second").await;
    assert!(matches!(outcome, CreateOutcome::Exists));
    assert_eq!(body(&second, "ns/a/wal/0").await, Some(text("first")));
}

#[cfg(unix)]
#[tokio::test]
async fn local_list_filters_by_prefix_and_skips_symlinked_directories() {
    let (dir, bucket) = open().await;
    create(&bucket, "ns/a/k", "1").await;
    create(&bucket, "ns/b/k", "2").await;
    // A link in place of a directory would be followed if it were visited.
    std::os::unix::fs::symlink(root(&dir).join("ns/a"), root(&dir).join("ns/c")).expect("a link");
    assert_eq!(keys(&bucket, "ns/a").await, ["ns/a/k"]);
    assert_eq!(keys(&bucket, "").await, ["ns/a/k", "ns/b/k"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn local_create_dropped_half_way_leaves_the_object_whole_or_absent() {
    let (_dir, bucket) = open().await;
    let bucket = Arc::new(bucket);
    for n in 0..20 {
        let key = format!("d/{n}");
        let bytes = bytes::Bytes::from(vec![7; 100_000]);
        let mut create = bucket.create(&key, bytes);
        // Polled once, then dropped.
        let _ = futures::poll!(&mut create);
        drop(create);
        let stored_body = body(bucket.as_ref(), &key).await;
        assert!(
            stored_body
                .as_ref()
                .is_none_or(|bytes| bytes.len() == 100_000),
            "half an object"
        );
    }
}

/// Leaves a three-byte temporary file that is `minutes` old by the file system's clock.
fn write_aged_file(path: &Path, minutes: u64) {
    fs::create_dir_all(path.parent().expect("below the root")).expect("folders");
    fs::write(path, "abc").expect("written");
    let file = File::options().write(true).open(path).expect("it is there");
    let now = file
        .metadata()
        .expect("it is there")
        .modified()
        .expect("times");
    file.set_modified(now - Duration::from_secs(60 * minutes))
        .expect("ours");
}

#[tokio::test]
async fn local_sweep_removes_only_unfinished_files_older_than_an_hour() {
    let (dir, bucket) = open().await;
    let root = root(&dir);
    create(&bucket, "ns/a/wal/0/000", "one").await;
    let kept = root.join("ns/a/wal/0/000");
    let file = File::options()
        .write(true)
        .open(&kept)
        .expect("it is there");
    file.set_modified(std::time::UNIX_EPOCH).expect("ours");
    let stale = [root.join("~tmp-a-0"), root.join("ns/a/wal/0/~tmp-b-1")];
    let young = [root.join("ns/a/~tmp-c-2"), root.join("ns/a/wal/0/~tmp-d-3")];
    for path in &stale {
        write_aged_file(path, 61);
    }
    for path in &young {
        write_aged_file(path, 58);
    }
    let other = root.join("~tmp");
    write_aged_file(&other, 600);
    #[cfg(unix)]
    for (target, name) in [(kept.as_path(), "~tmp-link"), (dir.path(), "up")] {
        std::os::unix::fs::symlink(target, root.join(name)).expect("a link");
    }
    write_aged_file(&dir.path().join("~tmp-outside"), 600);

    let sweep_stats = bucket.sweep().await.expect("swept");
    let expected = SweepStats {
        removed: 2,
        bytes: 6,
        young: 2,
        failed: 0,
        entries: sweep_stats.entries,
    };
    assert_eq!(sweep_stats, expected);
    assert!(
        stale.iter().all(|path| !path.exists()),
        "stale ones are gone"
    );
    assert!(
        young.iter().all(|path| path.exists()),
        "a writer may still live"
    );
    assert!(kept.exists() && other.exists() && dir.path().join("~tmp-outside").exists());
    let again = bucket.sweep().await.expect("swept");
    assert_eq!(
        (again.removed, again.young),
        (0, 2),
        "its own clock file is gone"
    );
}

#[tokio::test]
async fn local_swept_temp_file_cannot_be_linked_into_place() {
    let (dir, bucket) = open().await;
    create(&bucket, "a/k", "one").await;
    let temp = root(&dir).join("a/~tmp-x-0");
    write_aged_file(&temp, 61);
    bucket.sweep().await.expect("swept");
    // Simulates a writer resuming after an hour's stall.
    let linked = fs::hard_link(&temp, root(&dir).join("a/late"));
    let error = linked.expect_err("its file is gone");
    assert_eq!(error.kind(), std::io::ErrorKind::NotFound);
    assert_eq!(keys(&bucket, "").await, ["a/k"]);
}

#[tokio::test]
async fn sweep_of_a_memory_store_does_nothing() {
    let sweep_stats = super::super::open::sweep("memory://").await;
    assert_eq!(sweep_stats.expect("nothing to do"), None);
}

#[tokio::test]
async fn local_delete_removes_empty_segment_and_log_block_folders() {
    let (dir, bucket) = open().await;
    let keys = [
        "ns/n/seg/7/a",
        "ns/n/seg/7/b",
        "ns/n/wal/0/0",
        "ns/n/floor/0",
        "dropped/x",
    ];
    for key in keys {
        create(&bucket, key, "one").await;
    }
    let is_there = |folder: &str| root(&dir).join(folder).exists();
    bucket.delete("ns/n/seg/7/a").await.expect("it deletes");
    assert!(is_there("ns/n/seg/7"), "it has another object");
    for key in keys {
        bucket.delete(key).await.expect("it deletes");
    }
    assert!(!is_there("ns/n/seg/7") && !is_there("ns/n/wal/0"));
    assert!(is_there("ns/n/seg") && is_there("ns/n/floor") && is_there("dropped"));
    // A stale writer recreates the directory.
    create(&bucket, "ns/n/wal/0/0", "two").await;
    assert!(is_there("ns/n/wal/0"));
}

#[tokio::test]
async fn local_conformance_check_leaves_no_folders() {
    let (dir, bucket) = open().await;
    let verdict = conformance::check(&bucket, &CounterEntropy::default()).await;
    assert_eq!(verdict, Ok(()));
    let left = fs::read_dir(root(&dir).join("conformance")).expect("it is there");
    assert_eq!(left.count(), 0);
}

#[tokio::test]
async fn ranges_read_without_waiting_are_counted_and_declined_ones_are_not() {
    let (_dir, bucket) = open().await;
    create(&bucket, "a/k", "0123456789").await;
    let ranges = [0..2, 5..9];
    // Not every system has a read that refuses to wait.
    let is_supported = bucket.try_get_ranges("a/k", &ranges).is_some();
    let counting = CountingLayer::new(Arc::new(bucket));
    assert_eq!(counting.try_get_ranges("a/k", &[0..2, 5..11]), None);
    let pieces = counting.try_get_ranges("a/k", &ranges);
    assert_eq!(pieces, is_supported.then(|| vec![text("01"), text("5678")]));
    let counts = counting.snapshot();
    let expected_counts = if is_supported { (2, 6) } else { (0, 0) };
    assert_eq!((counts.get_range, counts.read_bytes), expected_counts);
}
