//! The commands of an operator: `inspect`, `fsck`, `doctor` and `top`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::{done, files, run};
use crate::process::ServerProcess;
use crate::walk::file_paths;

/// The contents of the files below a folder, by their keys.
fn objects(root: &Path) -> BTreeMap<String, Vec<u8>> {
    let mut objects = BTreeMap::new();
    for path in file_paths(root) {
        let key = path.strip_prefix(root).expect("a path below the root");
        let key = key.to_string_lossy().replace('\\', "/");
        objects.insert(key, fs::read(&path).expect("a file"));
    }
    objects
}

fn put(dir: &Path, key: &str, bytes: &[u8]) {
    let path = dir.join("store").join(key);
    fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
    fs::write(path, bytes).expect("written");
}

fn inspect(dir: &Path, key: &str) -> Value {
    serde_json::from_str(&done(dir, &["inspect", key])).expect("JSON")
}

/// A store with the namespace `books` in one segment, and the stem of the segment's keys.
fn flushed_store() -> (tempfile::TempDir, String) {
    let line = |id| format!("{}\n", json!({"id": id, "text": "word ".repeat(400)}));
    let lines = String::from_iter((0..3_000).map(line));
    let dir = files::folder(&[("a.ndjson", lines.as_bytes())]);
    done(dir.path(), &["import", "books", "a.ndjson"]);
    let stem = objects(&dir.path().join("store"))
        .keys()
        .find_map(|key| key.strip_suffix(".parquet").map(str::to_owned));
    (dir, stem.expect("a segment"))
}

fn damage(dir: &Path, key: &str) {
    let mut bytes = fs::read(dir.join("store").join(key)).expect("an object");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    put(dir, key, &bytes);
}

/// Expects a command to exit with a status, and to print a line with each of the prefixes.
fn assert_prints(dir: &Path, arguments: &[&str], status: i32, prefixes: &[&str]) {
    let output = run(dir, arguments);
    let printed = String::from_utf8_lossy(&output.stdout);
    assert_eq!(output.status.code(), Some(status), "{output:?}");
    for prefix in prefixes {
        let is_printed = printed.lines().any(|line| line.starts_with(prefix));
        assert!(is_printed, "{arguments:?}: no `{prefix}` in {printed}");
    }
}

#[test]
fn inspect_describes_each_kind_of_object_in_a_golden_store() {
    let dir = tempfile::tempdir().expect("a folder");
    let dir = dir.path();
    let golden = objects(Path::new("tests/golden/bucket/v20"));
    let mut key_of_kind = BTreeMap::new();
    for (key, bytes) in &golden {
        put(dir, key, bytes);
        let parts = Vec::from_iter(key.split('/'));
        let folder = parts
            .get(2)
            .filter(|_| matches!(parts[0], "ns" | "backups"));
        let ending = key.rsplit(['.', '/']).next();
        let ending = ending.filter(|ending| !ending.contains(|c: char| c.is_ascii_digit()));
        key_of_kind.insert((parts[0], folder.copied(), ending), key);
    }
    assert!(key_of_kind.len() > 15, "{key_of_kind:?}");
    for key in key_of_kind.values() {
        let description = inspect(dir, key);
        let is_plain = description.get("contents").is_some();
        assert_eq!(is_plain, golden[*key].is_empty(), "{key}: {description}");
    }
    assert_eq!(done(dir, &["inspect", ""]).lines().count(), golden.len());
    assert!(objects(&dir.join("store")) == golden);
}

#[test]
fn inspect_prints_plain_objects_and_a_backup_that_is_named_like_a_file() {
    let dir = files::folder(&[("a.csv", b"id,title\n1,Emma\n")]);
    let dir = dir.path();
    done(dir, &["import", "books", "a.csv"]);
    done(dir, &["backup", "create", "books", "old.idx"]);
    let backup = inspect(dir, "backups/books!/names/old.idx");
    assert_eq!(backup["rows"], 1, "{backup}");
    for (key, bytes, contents) in [
        ("sweep", &b"ended 17"[..], json!("ended 17")),
        ("fleet/servers/a", br#"{"port":1}"#, json!({"port": 1})),
        ("probe/a", &[0xff], Value::Null),
    ] {
        put(dir, key, bytes);
        let expected = json!({"bytes": bytes.len(), "contents": contents});
        assert_eq!(inspect(dir, key), expected);
    }
}

#[test]
fn inspect_describes_each_file_of_a_segment_without_the_other_file() {
    let (dir, stem) = flushed_store();
    let dir = dir.path();
    let index_key = format!("{stem}.idx");
    let documents_key = format!("{stem}.parquet");
    let stored = objects(&dir.join("store"));
    let whole = inspect(dir, &documents_key);
    assert_eq!(whole["rows"], 3_000);
    assert_eq!(inspect(dir, &index_key), whole);
    let documents = json!({"key": documents_key, "bytes": stored[&documents_key].len()});
    assert_eq!(whole["documents"], documents);

    let index_alone = {
        let mut description = whole;
        description["documents"]["key"] = Value::Null;
        description
    };
    let documents_alone = json!({"index": null, "documents": documents});
    for (removed, kept, expected) in [
        (&index_key, &documents_key, documents_alone),
        (&documents_key, &index_key, index_alone),
    ] {
        fs::remove_file(dir.join("store").join(removed)).expect("removed");
        assert_eq!(inspect(dir, kept), expected);
        let refusal = run(dir, &["inspect", removed]);
        let message = String::from_utf8_lossy(&refusal.stderr);
        assert_eq!(refusal.status.code(), Some(1));
        assert!(message.contains(&format!("`{removed}` was not found")));
        put(dir, removed, &stored[removed]);
    }
}

#[test]
fn fsck_rebuilds_a_damaged_index_file_and_fails_on_damaged_documents() {
    let (dir, stem) = flushed_store();
    let dir = dir.path();
    let exported = done(dir, &["export", "books"]);
    assert_prints(dir, &["fsck"], 0, &["no damage"]);

    damage(dir, &format!("{stem}.idx"));
    assert_prints(dir, &["fsck"], 1, &[&format!("damaged   {stem}.idx")]);
    let rebuilt = format!("rebuilt   {stem}.idx");
    assert_prints(dir, &["fsck", "--repair"], 0, &[&rebuilt, "no damage"]);
    assert_prints(dir, &["fsck"], 0, &["no damage"]);
    assert!(done(dir, &["export", "books"]) == exported);

    let documents_key = format!("{stem}.parquet");
    damage(dir, &documents_key);
    let left = format!("left      {documents_key}");
    assert_prints(dir, &["fsck", "--repair"], 1, &[&left]);
    fs::remove_file(dir.join("store").join(&documents_key)).expect("removed");
    assert_prints(dir, &["fsck"], 1, &[&format!("missing   {documents_key}")]);
}

#[test]
fn thorough_doctor_passes_a_directory_and_leaves_its_objects_unchanged() {
    let dir = files::folder(&[("a.csv", b"id,title\n1,Emma\n")]);
    let dir = dir.path();
    done(dir, &["import", "books", "a.csv"]);
    let before = objects(&dir.join("store"));
    assert_prints(dir, &["doctor", "--thorough"], 0, &["result: passed"]);
    assert!(objects(&dir.join("store")) == before);
}

#[test]
fn top_shows_a_server_and_names_a_url_that_has_no_metrics() {
    let program = || Command::new(env!("CARGO_BIN_EXE_elacsym"));
    let arguments = ["--listen", "127.0.0.1:0", "--storage-url", "memory://"];
    let mut server =
        ServerProcess::spawn(program().arg("serve").args(arguments).stderr(Stdio::null()));
    let url = server.announced("listening on ");
    let top = |url: &str| {
        let arguments = ["top", "-d", "1", "-n", "1", "--url", url];
        program().args(arguments).output().expect("it starts")
    };
    let shown = top(&url);
    let screen = String::from_utf8_lossy(&shown.stdout);
    assert!(shown.status.success(), "{shown:?}");
    assert!(screen.starts_with(&format!("elacsym top  {url}  every 1 s")));
    assert!(
        screen.lines().any(|line| line.starts_with("queries ")),
        "{screen}"
    );

    let wrong_url = format!("{url}/elsewhere");
    let refusal = top(&wrong_url);
    let message = String::from_utf8_lossy(&refusal.stderr);
    assert_eq!(refusal.status.code(), Some(1));
    assert!(
        message.contains(&format!("no metrics from {wrong_url}")),
        "{message}"
    );
}
