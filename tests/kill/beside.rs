//! Two servers that continuously flush, merge and garbage-collect one namespace without coordination.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use crate::client::Client;
use crate::journal::Journal;
use crate::kills::{FLUSHING, audit, nothing_else_is_left, setting};
use crate::random::Random;
use crate::server::{Process, Server, sleep};

const NAMESPACE: &str = "beside";
const WRITERS_EACH: u64 = 2;
/// Duration of a default run; override with `ELACSYM_TEST_BESIDE_SECONDS`.
const SECONDS: u64 = 5;
const AUDIT_EVERY: Duration = Duration::from_secs(1);
/// Maximum extension of a run in which the servers have not yet compacted and collected garbage.
const EXTRA_SECONDS_MAX: u64 = 120;
const COMPACTIONS: &str = "elacsym_compaction_merges_total";
const GC_PASSES: &str = "elacsym_gc_passes_total";

#[test]
fn two_servers_that_flush_compact_and_gc_concurrently_lose_no_write() {
    let directory = TempDir::new().expect("a directory");
    let start = || Process::start_with(directory.path(), &[], &FLUSHING).serving();
    let servers = [start(), start()];
    let mut random = Random::new(7);
    let mut journals: Vec<Journal> = (0..2 * WRITERS_EACH)
        .map(|writer| Journal::new(writer, random.next()))
        .collect();
    let seconds_min = setting("ELACSYM_TEST_BESIDE_SECONDS", SECONDS);
    let total = |name: &str| -> u64 { servers.iter().map(|server| counter(server, name)).sum() };
    let mut seconds = 0;
    // Either server may lose every race, and a busy machine may need longer: only the sums are certain to grow.
    while seconds < seconds_min || total(COMPACTIONS) == 0 || total(GC_PASSES) == 0 {
        assert!(
            seconds < seconds_min + EXTRA_SECONDS_MAX,
            "{} compactions and {} garbage collection passes in {seconds} s",
            total(COMPACTIONS),
            total(GC_PASSES)
        );
        seconds += 1;
        let stop = AtomicBool::new(false);
        thread::scope(|scope| {
            for (place, journal) in journals.iter_mut().enumerate() {
                let client = Client::new(&servers[place % 2].url, NAMESPACE);
                let stop = &stop;
                scope.spawn(move || journal.write_until_stopped(&client, stop));
            }
            for server in &servers {
                for operation in ["flush", "compact?if_needed=true", "compact"] {
                    let client = Client::new(&server.url, NAMESPACE);
                    let stop = &stop;
                    scope.spawn(move || ask_until_stopped(&client, operation, stop));
                }
            }
            sleep(AUDIT_EVERY);
            stop.store(true, Ordering::SeqCst);
        });
        for server in &servers {
            let client = Client::new(&server.url, NAMESPACE);
            audit(&client, &mut journals, "by one of the two");
        }
    }
    let acknowledged: u64 = journals
        .iter()
        .map(|journal| journal.acknowledgements)
        .sum();
    assert!(acknowledged > 0, "nothing was ever acknowledged");
    for (place, server) in servers.iter().enumerate() {
        println!(
            "server {place}: {} merges, {} in vain; {} flushes failed; {} objects collected in {} passes, {} failed",
            counter(server, COMPACTIONS),
            counter(server, "elacsym_compaction_failures_total"),
            counter(server, "elacsym_flush_failures_total"),
            counter(server, "elacsym_gc_deleted_objects_total"),
            counter(server, GC_PASSES),
            counter(server, "elacsym_gc_failures_total"),
        );
        let alarms = counter(server, "elacsym_divergence_alarms_total");
        assert_eq!(alarms, 0, "manifests of one state differ");
    }
    println!("{acknowledged} writes acknowledged in {seconds} s");
    drop(servers);
    nothing_else_is_left(directory.path(), 0);
    let last = start();
    let client = Client::new(&last.url, NAMESPACE);
    audit(&client, &mut journals, "after garbage was collected");
}

/// The value of a server's counter, which must exist.
fn counter(server: &Server, name: &str) -> u64 {
    let metrics = Client::new(&server.url, NAMESPACE).get("/metrics").body;
    let mut lines = metrics.as_str().expect("text").lines();
    let value = lines.find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
    value.unwrap_or_else(|| panic!("no counter `{name}`"))
}

/// Requests an operation until stopped; it may fail only by losing a race.
fn ask_until_stopped(client: &Client, operation: &str, stop: &AtomicBool) {
    while !stop.load(Ordering::SeqCst) {
        let answer = client.operate(operation).expect("a living server answers");
        let fine = matches!(answer.status, 200 | 404 | 503);
        assert!(fine, "{operation}: {} {}", answer.status, answer.body);
    }
}
