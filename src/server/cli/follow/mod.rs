//! `elacsym follow`: keeps namespaces equal to tables of PostgreSQL.
//!
//! Each table has its own slot and runs on its own. All state is in the namespace's position, which commits with the rows on
//! condition of the one before: a follower may die at any moment, and a second one changes nothing twice.
//!
//! Read `start.rs` first, then `copy.rs`, `stream.rs` and `session.rs`.

mod body;
mod changes;
mod copy;
mod cursor;
mod decoder;
mod limit;
mod mapping;
mod metrics;
mod plan;
mod postgres;
mod replica;
mod session;
mod start;
mod stop;
mod stream;
mod values;
mod verify;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::try_join_all;

use self::limit::Limit;
use self::mapping::ColumnMap;
use self::metrics::{Metrics, TableMetrics};
use self::plan::Plan;
use self::postgres::{Address, Database};
use super::client::{Client, with_client};
use super::follow_args::FollowArgs;
use crate::config;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::runtime::clock::sleep_ms;
use crate::runtime::shutdown::listen_for_signals;
use crate::runtime::{Shutdown, SystemClock};
use crate::types::{Clock, limits};

/// The first and the longest pause after a failure, milliseconds.
const RETRY_MS_MIN: u64 = 100;
const RETRY_MS_MAX: u64 = 3_200;

/// The following of one table.
struct Follower<'a> {
    args: &'a FollowArgs,
    address: &'a Address,
    client: &'a Client,
    clock: &'a SystemClock,
    plan: Plan<'a>,
    metrics: &'a TableMetrics,
    limit: Limit,
    /// From then on the database keeps WAL for it, so no error ends the command.
    has_started: AtomicBool,
}

impl Follower<'_> {
    fn say(&self, message: fmt::Arguments<'_>) {
        eprintln!("{}: {message}", self.plan.name);
    }

    fn note_start(&self) {
        self.has_started.store(true, Ordering::Relaxed);
    }

    fn has_started(&self) -> bool {
        self.has_started.load(Ordering::Relaxed)
    }

    async fn connect(&self) -> Result<Database<'_>> {
        Database::open(self.address, self.plan.table, &self.plan.slot).await
    }

    fn temporary_slot(&self) -> String {
        format!("{}_{:08x}", self.plan.slot, self.clock.now().0 as u32)
    }

    /// Checks the database and the flags, and creates nothing.
    async fn check(&self, all_slots: &[&str]) -> Result<()> {
        let mut database = self.connect().await?;
        let table = database.describe().await?;
        table.check()?;
        let mapping = ColumnMap::new(&self.plan, &table)?;
        let can_read = mapping.columns.iter().all(|column| column.is_readable);
        if database.check_setup(&table, can_read, all_slots).await?
            && all_slots.first() == Some(&self.plan.slot.as_str())
        {
            eprintln!(
                "warning: while no follower runs, its slot keeps WAL until the disk is full: set `max_slot_wal_keep_size`, or end it with --stop"
            );
        }
        for column in table
            .columns
            .iter()
            .filter(|column| column.is_generated && self.plan.columns.is_empty())
        {
            self.say(format_args!(
                "leaving out the generated column `{}`, whose changes PostgreSQL does not send",
                column.name
            ));
        }
        Ok(())
    }

    /// Repeats work until it succeeds, or fails in a way that only the user can mend before anything has started.
    async fn persist<F: Future<Output = Result<()>> + Send>(
        &self,
        work: impl Fn() -> F + Send,
    ) -> Result<()> {
        let (mut pause_ms, mut last_message) = (RETRY_MS_MIN, String::new());
        loop {
            let began_ms = self.clock.monotonic_ms();
            let Err(error) = Box::pin(work()).await else {
                return Ok(());
            };
            let may_pass = matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::NotFound)
                || error.code() == Code::PositionChanged;
            if !may_pass && !self.has_started() {
                return Err(error);
            }
            self.metrics.failures.inc();
            if self.clock.monotonic_ms() > began_ms + RETRY_MS_MAX {
                (pause_ms, last_message) = (RETRY_MS_MIN, String::new());
            }
            if error.chain() != last_message {
                last_message = error.chain();
                self.say(format_args!("{last_message}; trying again"));
            }
            sleep_ms(pause_ms).await;
            pause_ms = RETRY_MS_MAX.min(2 * pause_ms);
        }
    }
}

async fn follow_all(followers: &[Follower<'_>]) -> Result<()> {
    let slots = Vec::from_iter(followers.iter().map(|follower| follower.plan.slot.as_str()));
    for follower in followers {
        follower.persist(|| follower.check(&slots)).await?;
    }
    let runs = followers.iter().map(|follower| async move {
        follower.persist(|| start::run(follower)).await?;
        follower.say(format_args!("the following was ended by --stop"));
        Ok::<(), Error>(())
    });
    try_join_all(runs).await.map(drop)
}

async fn verify_all(followers: &[Follower<'_>], is_repair: bool) -> Result<()> {
    let mut are_equal = true;
    for follower in followers {
        are_equal &= verify::verify(follower).await?;
    }
    if are_equal {
        Ok(())
    } else {
        Err(verify::differences_error(is_repair))
    }
}

pub(super) fn follow(args: &FollowArgs) -> Result<()> {
    let variable = |name: &str| {
        let (_, value) = config::load::environment().find(|(key, _)| key == name)?;
        Some(value.to_string_lossy().into_owned())
    };
    let address = &Address::parse(&args.database, variable)?;
    let plans = Plan::all(args, &address.database)?;
    let commit_bytes = args.commit_size.as_u64() as usize;
    if !(1 << 10..=limits::REQUEST_BODY_BYTES_MAX).contains(&commit_bytes) {
        return Err(Error::invalid(format!(
            "--commit-size: expected 1KiB to 256MiB, found {}",
            args.commit_size
        )));
    }
    let clock = &SystemClock::new();
    let metrics = Arc::new(Metrics::new(
        &Vec::from_iter(plans.iter().map(|plan| plan.name.as_str())),
        clock,
    )?);
    with_client(&args.target, async |client| {
        let followers = Vec::from_iter(plans.into_iter().zip(&metrics.tables).map(
            |(plan, metrics)| Follower {
                args,
                address,
                client,
                clock,
                plan,
                metrics,
                limit: Limit::new(commit_bytes),
                has_started: AtomicBool::new(false),
            },
        ));
        if args.verify {
            return verify_all(&followers, args.repair).await;
        }
        if args.stop {
            let mut outcome = Ok(());
            for follower in &followers {
                outcome = stop::stop(follower).await.and(outcome);
            }
            return outcome;
        }
        tokio::select! {
            outcome = follow_all(&followers) => outcome,
            outcome = Arc::clone(&metrics).serve(args.metrics_listen.as_deref()) => outcome,
            () = listen_for_signals(Shutdown::new())? => Ok(()),
        }
    })
}
