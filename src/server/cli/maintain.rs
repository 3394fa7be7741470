//! `elacsym maintain`: does the background work of servers that scale to zero.

use std::time::Duration;

use clap::Args;
use elacsym_api::tenancy::Tenancy;

use super::{SettingsArgs, startup};
use crate::config::Settings;
use crate::engine::{RunOptions, RunReport};
use crate::error::{Code, Error, Result};
use crate::node::{Node, Parts};
use crate::observability::log;
use crate::runtime::Shutdown;
use crate::runtime::clock::within_ms;
use crate::runtime::failpoint;
use crate::runtime::shutdown::listen_for_signals;

/// The end of the time limit, in which unfinished work gives up its claims, milliseconds. At most a fifth of the limit.
const WIND_DOWN_MS_MAX: u64 = 5_000;
/// The words with which a server logs the same condition.
const MISSED_DEADLINE: &str = "erasure is behind its deadline";

#[derive(Debug, Args)]
pub(super) struct MaintainArgs {
    #[command(flatten)]
    settings: SettingsArgs,
    /// Time after which the command exits and leaves the remaining work to the next run. The limit must exceed the duration of the
    /// longest compaction or index build
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_limit)]
    time_limit: Duration,
    /// Interval between runs that check all namespaces. The runs in between check only namespaces that were written to
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = humantime::parse_duration)]
    sweep_every: Duration,
}

fn parse_limit(text: &str) -> Result<Duration, String> {
    match humantime::parse_duration(text) {
        Ok(limit) if limit.as_secs() == 0 => Err("expected at least 1s".to_owned()),
        outcome => outcome.map_err(|error| error.to_string()),
    }
}

fn to_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Runs once over the bucket. Errors: the store's; after all other work, the first failure of a namespace or a missed erasure deadline.
pub(super) fn maintain(args: &MaintainArgs) -> Result<()> {
    let mut settings = args.settings.load(&[])?;
    // No job may start that the run does not wait for.
    settings.server.scale_to_zero = true;
    failpoint::arm()?;
    log::init(&settings.log)?;
    let runtime = startup::runtime()?;
    let limit_ms = to_ms(args.time_limit);
    let outcome = runtime.block_on(within_ms(limit_ms, run(&settings, args)));
    // Dropping the runtime would wait for blocked threads.
    runtime.shutdown_background();
    outcome.unwrap_or_else(|| {
        Err(Error::unavailable(format!(
            "the work did not stop within the time limit of {limit_ms} ms: raise `--time-limit`, or check the store"
        )))
    })
}

async fn run(settings: &Settings, args: &MaintainArgs) -> Result<()> {
    startup::check_store_exists(&settings.storage.url).await?;
    let signals = listen_for_signals(Shutdown::new())?;
    let (node_parts, store_check) = Parts::open_with_check(settings).await?;
    let clock = &node_parts.clock;
    let started_ms = clock.monotonic_ms();
    crate::store::cloud::provide_tls();
    let node = Node::without_disk_cache(settings, &node_parts)?;
    let (engine, tenancy) = (node.engine(), Tenancy::new(node.engine(), settings)?);
    engine.fleet().join_queues();
    futures::try_join!(store_check, tenancy.log.refresh())?;
    let work = async {
        let chores = tenancy.delete_due().await;
        let limit_ms = to_ms(args.time_limit);
        let work_ms = limit_ms - WIND_DOWN_MS_MAX.min(limit_ms / 5);
        let options = RunOptions {
            time_limit_ms: work_ms.saturating_sub(clock.monotonic_ms() - started_ms),
            sweep_interval_ms: to_ms(args.sweep_every),
        };
        let report = engine.jobs().run_once(options).await?;
        if report.has_swept {
            engine.fleet().delete_old_statuses().await?;
        }
        print_report(&report);
        first_failure(report).map_or(chores, Err)
    };
    let outcome = tokio::select! {
        biased;
        () = signals => Ok(()),
        outcome = work => outcome,
    };
    engine.finish().await;
    tenancy.finish().await;
    outcome
}

fn first_failure(report: RunReport) -> Option<Error> {
    let mut failures = report.failures.into_iter();
    if let Some((name, error)) = failures.find(|(_, error)| !is_revoked(error)) {
        return Some(error.within(&format!("namespace `{name}`")));
    }
    let missed_deadline = report.missed_deadlines.into_iter().next();
    missed_deadline.map(|error| error.within(MISSED_DEADLINE))
}

/// A customer who revokes a key is no failure of the job.
fn is_revoked(error: &Error) -> bool {
    error.code() == Code::EncryptionKeyUnavailable
}

fn print_report(report: &RunReport) {
    for (name, error) in &report.failures {
        let verdict = if is_revoked(error) {
            "skipped"
        } else {
            "failed"
        };
        println!("{name}: {verdict}: {}", error.chain());
    }
    for name in &report.waiting_backfills {
        println!("{name}: a backfill waits for the next run");
    }
    for error in &report.missed_deadlines {
        println!("{MISSED_DEADLINE}: {}", error.chain());
    }
    let ending = match (report.is_out_of_time, report.has_swept) {
        (true, _) => "; out of time, the next run goes on",
        (false, true) => "; all namespaces are visited",
        (false, false) => "",
    };
    println!(
        "namespaces: {}, flushes: {}, merges: {}, objects deleted: {}{ending}",
        report.namespaces, report.flushes, report.merges, report.deleted_objects
    );
}
