//! Keeps namespaces of Elacsym equal to tables of PostgreSQL: the command `follow`.
//!
//! Each table has its own slot and runs on its own. All state is in the namespace's position, which commits with the rows on
//! condition of the one before: a follower may die at any moment, and a second one changes nothing twice.
//!
//! Read `start.rs` first, then `copy.rs`, `stream.rs` and `session.rs`. `guard.rs` and `refusal.rs` protect the database.

mod analysis;
mod arguments;
mod body;
mod changes;
mod copy;
mod cursor;
mod decoder;
mod follower;
mod guard;
mod limit;
mod mapping;
mod metrics;
mod notes;
mod options;
mod plan;
mod postgres;
mod refusal;
mod renames;
mod replica;
mod session;
mod settings;
mod start;
mod stop;
mod stream;
mod values;
mod verify;

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};

use elacsym_client::Client;
use elacsym_store::runtime;
use elacsym_types::{error, types};
use futures::future::try_join_all;

pub use self::arguments::FollowArgs;
use self::follower::Follower;
pub use self::follower::{Message, Observer};
use self::limit::Limit;
pub use self::metrics::Metrics;
use self::plan::Plan;
use self::postgres::{Address, Lookout};
use self::verify::Verdict;
use crate::error::{Error, Result};
use crate::runtime::SystemClock;
use crate::types::limits;
use crate::types::lock::Mutex;

/// The wait for a server, milliseconds. It is longer than a server lets a request run by default.
const RESPONSE_MS_MAX: u64 = 120_000;

/// Checks the database and the flags, and creates nothing.
async fn check(follower: &Follower<'_>, all_slots: &[&str]) -> Result<()> {
    let mut database = follower.connect().await?;
    let table = database.describe().await?;
    if let Err(reason) = table.check() {
        if let Err(error) = refusal::clean_up(follower, &mut database, &table).await {
            follower.say(format_args!(
                "{}: end the following with --stop",
                error.message()
            ));
        }
        return Err(reason);
    }
    let mapping = follower.map(&table, follower.charset(&mut database).await?)?;
    let keeps_all_wal = database
        .check_setup(&table, &mapping.columns, all_slots)
        .await?;
    let may_be_standby = database.takes_follower_for_standby().await?;
    guard::check_risks(follower, keeps_all_wal, may_be_standby).await?;
    if keeps_all_wal && all_slots.first() == Some(&follower.plan.slot.as_str()) {
        follower.warn(format_args!(
                "while no follower runs, its slot keeps WAL until the disk is full: set `max_slot_wal_keep_size`, or end it with --stop"
            ));
    }
    if may_be_standby {
        follower.say_once(
                "warning: `synchronous_standby_names` has `*` or `elacsym`, so PostgreSQL may take the follower for its synchronous standby, and then confirm commits that no real standby has: list only the real standbys".to_owned(),
            );
    }
    Ok(())
}

async fn follow_all(lookout: &Lookout<'_>, followers: &[Follower<'_>]) -> Result<()> {
    // Before any check can end the command, since an earlier follower's publication may be stopping the application.
    if let Some(first) = followers.first() {
        first
            .persist(|| guard::inspect_publications(lookout, followers))
            .await?;
    }
    tokio::select! {
        outcome = check_and_run(followers) => outcome,
        outcome = guard::watch_publications(lookout, followers) => outcome,
    }
}

async fn check_and_run(followers: &[Follower<'_>]) -> Result<()> {
    let slots = Vec::from_iter(followers.iter().map(|follower| follower.plan.slot.as_str()));
    for follower in followers {
        follower.persist(|| check(follower, &slots)).await?;
    }
    let runs = followers.iter().map(|follower| async move {
        follower.persist(|| start::run(follower)).await?;
        follower.say(format_args!("the following was ended by --stop"));
        Ok::<(), Error>(())
    });
    try_join_all(runs).await.map(drop)
}

async fn verify_all(followers: &[Follower<'_>]) -> Result<()> {
    let mut worst = Verdict::Equal;
    for follower in followers {
        worst = worst.max(verify::verify(follower).await?);
    }
    worst.into_result()
}

async fn stop_all(followers: &[Follower<'_>]) -> Result<()> {
    let mut outcome = Ok(());
    for follower in followers {
        outcome = stop::stop(follower).await.and(outcome);
    }
    outcome
}

/// A run of the command, whose arguments are checked.
pub struct Follow<'a> {
    args: &'a FollowArgs,
    address: Address,
    plans: Vec<Plan<'a>>,
    commit_bytes: usize,
    metrics: Arc<Metrics>,
}

impl<'a> Follow<'a> {
    /// `variable` reads the environment, for `PGPASSWORD` and the like. Errors: `InvalidRequest`.
    pub fn new(args: &'a FollowArgs, variable: &dyn Fn(&str) -> Option<String>) -> Result<Self> {
        let address = Address::parse(&args.database, variable)?;
        let plans = Plan::all(args, &address.database)?;
        let commit_bytes = args.commit_size.as_u64() as usize;
        if !(1 << 10..=limits::REQUEST_BODY_BYTES_MAX).contains(&commit_bytes) {
            return Err(Error::invalid(format!(
                "--commit-size: expected 1KiB to 256MiB, found {}",
                args.commit_size
            )));
        }
        let names = Vec::from_iter(plans.iter().map(|plan| plan.name.as_str()));
        let metrics = Arc::new(Metrics::new(&names, &SystemClock::new())?);
        Ok(Self {
            args,
            address,
            plans,
            commit_bytes,
            metrics,
        })
    }

    /// The metrics, which the run keeps current.
    pub fn metrics(&self) -> Arc<Metrics> {
        Arc::clone(&self.metrics)
    }

    /// Follows, verifies or stops the tables. Cancel safe: the next run starts from the stored positions.
    ///
    /// Errors: those of the database and of the server, unless a follower has started: it then tries again.
    pub async fn run(self, client: &Client, observer: Observer<'_>) -> Result<()> {
        let client = &client.with_timeout_ms(RESPONSE_MS_MAX);
        let clock = &SystemClock::new();
        let lookout = &Lookout::new(&self.address);
        let mut followers = Vec::new();
        for (plan, metrics) in self.plans.into_iter().zip(&self.metrics.tables) {
            followers.push(Follower {
                args: self.args,
                address: &self.address,
                lookout,
                client,
                observer,
                clock,
                plan,
                metrics,
                limit: Limit::new(self.commit_bytes),
                has_started: AtomicBool::new(false),
                qualified_table: OnceLock::new(),
                notes: Mutex::new(BTreeSet::new()),
                charset: Mutex::new(None),
            });
        }
        if self.args.verify {
            verify_all(&followers).await
        } else if self.args.stop {
            stop_all(&followers).await
        } else {
            follow_all(lookout, &followers).await
        }
    }
}

/// The address holds a password.
impl fmt::Debug for Follow<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Follow").finish_non_exhaustive()
    }
}
