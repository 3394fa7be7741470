//! Two servers on a store over HTTP, killed and paused while both write and flush.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use tempfile::TempDir;

use crate::client::Client;
use crate::journal::{Journal, SeriesOutcome};
use crate::kills::{FLUSHING, StopOnDrop, audit, setting};
use crate::random::Random;
use crate::server::{Process, Server, run_with, sleep};
use crate::store::Store;

const NAMESPACE: &str = "kill";
/// Maximum time before a fault, and maximum pause, which exceeds the claim timeout and grace in `FLUSHING`.
const MS_MAX: (u64, u64) = (300, 700);

#[test]
fn kills_and_pauses_of_two_servers_on_a_bucket_lose_no_acknowledged_write() {
    let Some(store) = Store::for_test("kills_and_pauses_of_two_servers_on_a_bucket") else {
        return;
    };
    let (seed, faults) = (
        setting("ELACSYM_TEST_KILL_SEED", 1),
        setting("ELACSYM_TEST_KILLS", 20),
    );
    let (directory, mut random) = (TempDir::new().expect("a directory"), Random::new(seed));
    let settings: Vec<&str> = FLUSHING
        .iter()
        .flat_map(|setting| ["--set", setting])
        .collect();
    let start = || Process::spawn(&[], directory.path(), &store.environment(), &settings).serving();
    let mut servers = [start(), start()];
    let mut journals: Vec<Journal> = (0..4)
        .map(|writer| Journal::new(writer, random.next()))
        .collect();
    for fault in 0..faults {
        servers.rotate_left(random.below(2) as usize);
        let is_kill = fault % 2 == 0;
        under_load(&mut servers, &mut journals, |victim| {
            sleep(Duration::from_micros(random.below(MS_MAX.0 * 1_000)));
            if is_kill {
                return victim.kill();
            }
            victim.signal("-STOP");
            sleep(Duration::from_millis(random.below(MS_MAX.1)));
            victim.signal("-CONT");
        });
        if is_kill {
            servers[0] = start();
        }
        // The store may still apply a request of the dead server; its idempotency key decides the outcome.
        journals
            .iter_mut()
            .for_each(|journal| journal.settle(&client(&servers[1])));
        for server in &servers {
            audit(
                &client(server),
                &mut journals,
                &format!("seed {seed}, after fault {fault}"),
            );
        }
    }
    drop(servers);
    let (status, said) = run_with(directory.path(), &store.environment(), &["fsck"]);
    assert!(status.success(), "{said}");
    let acknowledged: u64 = journals
        .iter()
        .map(|journal| journal.acknowledgements)
        .sum();
    let refused: u64 = journals.iter().map(|journal| journal.refused).sum();
    assert!(
        acknowledged > faults,
        "only {acknowledged} writes were acknowledged"
    );
    println!(
        "seed {seed}: {faults} kills and pauses, {acknowledged} writes acknowledged, {refused} refused"
    );
}

fn client(server: &Server) -> Client {
    Client::new(&server.url, NAMESPACE)
}

/// Injects a fault into the first server while each journal writes through one of the two.
fn under_load(
    servers: &mut [Server; 2],
    journals: &mut [Journal],
    strike: impl FnOnce(&mut Server),
) {
    let stop = &AtomicBool::new(false);
    thread::scope(|scope| {
        let _stop = StopOnDrop(stop);
        for (journal, server) in journals.iter_mut().zip(servers.iter().cycle()) {
            let client = client(server);
            scope.spawn(move || {
                while journal.write_keyed(&client, 1) == SeriesOutcome::Done
                    && !stop.load(Ordering::SeqCst)
                {}
            });
        }
        strike(&mut servers[0]);
    });
}
