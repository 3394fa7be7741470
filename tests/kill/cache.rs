//! Faults in a live cache directory must cause neither wrong results nor failed queries.

use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::json;
use tempfile::TempDir;

use crate::client::Client;
use crate::full::Disk;
use crate::kills::StopOnDrop;
use crate::server::{Process, Server, sleep};
use crate::unwritable::{can_run, files, large_row};

const NAMESPACE: &str = "cached";
/// Twice the smallest memory cache, so that the disk cache is used.
const ROWS: u64 = 192;
const TEXT_BYTES: usize = 128 << 10;
const READERS: u64 = 4;
/// Responses before the fault, and after it.
const ANSWERS: u64 = 2 * ROWS;

fn text_of(id: u64) -> String {
    let body = large_row(id, id, TEXT_BYTES);
    let text = body["upsert_rows"][0]["text"].as_str();
    text.expect("a text").to_owned()
}

/// Fills a bucket beyond the size of the memory cache.
fn bucket(directory: &Path) -> Vec<String> {
    let server = Server::start(directory);
    let client = Client::new(&server.url, NAMESPACE);
    for id in 0..ROWS {
        client.write(&large_row(id, id, TEXT_BYTES));
    }
    let flushed = client.try_flush().expect("an answer");
    assert_eq!(flushed.status, 200, "{}", flushed.body);
    (0..ROWS).map(text_of).collect()
}

fn serve(wrapper: &[&str], directory: &Path, folder: &Path) -> Server {
    let settings = [
        "cache.memory_bytes=16777216",
        "cache.disk_bytes=536870912",
        &format!("cache.disk_path={}", folder.display()),
    ];
    Process::start_under(wrapper, directory, &[], &settings).serving()
}

/// Reads rows from several clients, injects a fault midway, and checks every response.
fn read_while(server: &Server, texts: &[String], happens: impl FnOnce()) {
    let (n_answers, ends) = (AtomicU64::new(0), AtomicBool::new(false));
    let reader = |first: u64| {
        let client = Client::new(&server.url, NAMESPACE);
        let mut id = first * ROWS / READERS;
        while !ends.load(Ordering::Relaxed) {
            let body = json!({
                "filters": ["id", "Eq", id], "limit": 1, "include_attributes": ["text"],
            });
            let answer = client.query(&body).expect("an answer");
            assert_eq!(answer.status, 200, "{}", answer.body);
            let text = &answer.body["rows"][0]["text"];
            assert!(text.as_str() == Some(&texts[id as usize]), "row {id}");
            n_answers.fetch_add(1, Ordering::Relaxed);
            id = (id + 1) % ROWS;
        }
    };
    thread::scope(|scope| {
        // The scope waits for the readers even if the fault panics.
        let _stop = StopOnDrop(&ends);
        let readers: Vec<_> = (0..READERS)
            .map(|at| scope.spawn(move || reader(at)))
            .collect();
        let wait = |n| {
            while n_answers.load(Ordering::Relaxed) < n
                && !readers.iter().any(|it| it.is_finished())
            {
                sleep(Duration::from_millis(5));
            }
        };
        wait(ANSWERS);
        happens();
        wait(n_answers.load(Ordering::Relaxed) + ANSWERS);
    });
}

/// Disk cache hits.
fn found_on_disk(server: &Server) -> u64 {
    let answer = Client::new(&server.url, NAMESPACE).get("/metrics");
    let text = answer.body.as_str().expect("text");
    let start = "elacsym_cache_disk_reads_total{outcome=\"found\"} ";
    let line = text.lines().find_map(|line| line.strip_prefix(start));
    line.expect("the metric").parse().expect("a number")
}

/// Overwrites part of every page of every file.
fn damage(folder: &Path) {
    for (path, bytes) in files(folder) {
        let file = match File::options().write(true).open(path) {
            // The server probes its disk with a file that it removes again.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            file => file.expect("a file"),
        };
        for at in (1_000..bytes).step_by(4 << 10) {
            file.write_all_at(&[0x5a; 16], at).expect("written");
        }
    }
}

/// Removes the folder, again if the server creates a file in it meanwhile.
fn delete(folder: &Path) {
    let is_deleted = (0..10).any(|_| fs::remove_dir_all(folder).is_ok());
    assert!(is_deleted, "{}", folder.display());
}

#[test]
fn queries_survive_a_cache_folder_corrupted_or_deleted_under_load() {
    let directory = TempDir::new().expect("a directory");
    let texts = bucket(directory.path());
    for (name, happens) in [("damaged", damage as fn(&Path)), ("deleted", delete)] {
        let folder = directory.path().join(name);
        let server = serve(&[], directory.path(), &folder);
        read_while(&server, &texts, || {
            assert!(found_on_disk(&server) > 0, "{name}: the folder is in use");
            happens(&folder);
        });
        assert!(server.terminate().success(), "{name}");
        // Restart on the remains of the cache directory.
        let server = serve(&[], directory.path(), &folder);
        read_while(&server, &texts, || ());
    }
}

#[test]
fn cache_folder_on_a_disk_that_is_full_or_read_only_fails_no_query() {
    let Some(disk) = Disk::mount("cache_folder_on_a_disk_that_is_full") else {
        return;
    };
    let directory = TempDir::new().expect("a directory");
    let texts = bucket(directory.path());
    let enter = disk.enter();
    let wrapper: Vec<&str> = enter.iter().map(String::as_str).collect();
    let server = serve(&wrapper, directory.path(), &disk.path().join("cache"));
    read_while(&server, &texts, || disk.fill("filler", 0));
    assert!(server.terminate().success());
    disk.remount("ro");
    let server = serve(&wrapper, directory.path(), &disk.path().join("cache"));
    read_while(&server, &texts, || ());
}

#[test]
fn cache_folder_is_filled_again_once_writes_succeed_again() {
    // A limit on the size of files stands in for a full disk. The signal that would end the process is ignored.
    let wrapper = ["sh", "-c", "trap '' XFSZ; echo $$ > pid; exec \"$@\"", "sh"];
    if !can_run("cache_folder_is_filled_again", &["prlimit"]) {
        return;
    }
    let directory = TempDir::new().expect("a directory");
    let texts = bucket(directory.path());
    let folder = directory.path().join("cache");
    let server = serve(&wrapper, directory.path(), &folder);
    let pid = fs::read_to_string(directory.path().join("pid")).expect("written");
    let limit = |bytes: &str| {
        let arguments = ["--pid", pid.trim(), &format!("--fsize={bytes}:")];
        let status = Command::new("prlimit").args(arguments).status();
        assert!(status.expect("it starts").success());
    };
    // Only what is read from the store is written to the disk.
    let read_cold = || {
        let evicts = json!({"rank_by": ["id", "asc"], "limit": 1, "disable_cache": true});
        let answer = Client::new(&server.url, NAMESPACE).query(&evicts);
        assert_eq!(answer.expect("an answer").status, 200);
        read_while(&server, &texts, || ());
    };
    limit("65536");
    read_cold();
    // The server looks at its disk every two seconds.
    sleep(Duration::from_millis(2_500));
    limit("unlimited");
    let used_bytes = || {
        let sizes = files(&folder.join("v2/others")).into_iter();
        let blocks = sizes.filter_map(|(path, _)| Some(fs::metadata(path).ok()?.blocks()));
        512 * blocks.sum::<u64>()
    };
    // More than one unit of eviction, which a damaged writer may still fill.
    let is_filled = (0..20).any(|_| {
        read_cold();
        used_bytes() > 16 << 20
    });
    assert!(is_filled, "{} bytes", used_bytes());
    assert!(server.terminate().success());
}
