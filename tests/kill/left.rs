//! Another server finds a killed server's unflushed rows without being asked.

use std::path::Path;
use std::time::Duration;

use tempfile::TempDir;

use crate::client::{Client, Values};
use crate::server::{Process, sleep};
use crate::walk::file_paths;

const NAMESPACE: &str = "left";
const WRITES: u64 = 20;
/// Timeout, in `TICK`s, for events that normally take a second or two.
const TICKS: u32 = 3_000;
const TICK: Duration = Duration::from_millis(20);

#[test]
fn tail_of_a_killed_writer_is_flushed_automatically_by_another_server() {
    let directory = TempDir::new().expect("a directory");
    let (data, interval) = (directory.path().join("data"), "background.interval_ms=200");
    // By itself it would flush in an hour.
    let mut writer = Process::start_with(directory.path(), &[], &[interval]).serving();
    let client = Client::new(&writer.url, NAMESPACE);
    for id in 0..WRITES {
        client.upsert(&[(id, 100 + id)]);
    }
    wait_for("a dirty hint", || count(&data.join("dirty"), "") == 1);
    writer.kill();
    assert_eq!(count(&data, ".parquet"), 0, "nothing is flushed");

    let settings = [interval, "flush.age_ms=300"];
    let other = Process::start_with(directory.path(), &[], &settings).serving();
    wait_for("a segment, and no hint", || {
        count(&data, ".parquet") == 1 && count(&data.join("dirty"), "") == 0
    });
    let client = Client::new(&other.url, NAMESPACE);
    let metrics = client.get("/metrics").body;
    let metrics = metrics.as_str().expect("text");
    assert!(
        metrics.contains("\nelacsym_found_flushes_total 1\n"),
        "{metrics}"
    );
    let ids: Vec<u64> = (0..WRITES).collect();
    let expected: Values = ids.iter().map(|id| (*id, 100 + id)).collect();
    assert_eq!(client.read(&ids), Some(expected));
}

fn wait_for(what: &str, is_so: impl Fn() -> bool) {
    for _ in 0..TICKS {
        if is_so() {
            return;
        }
        sleep(TICK);
    }
    panic!("{what} never came");
}

/// Counts the complete objects under `folder` with this suffix.
pub(crate) fn count(folder: &Path, end: &str) -> usize {
    let paths = file_paths(folder);
    let names = paths.iter().filter_map(|path| path.file_name()?.to_str());
    names
        .filter(|name| name.ends_with(end) && !name.contains("~tmp-"))
        .count()
}
