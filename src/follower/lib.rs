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
mod guard;
mod limit;
mod mapping;
mod metrics;
mod notes;
mod options;
mod plan;
mod postgres;
mod refusal;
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
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use elacsym_client::Client;
use elacsym_store::runtime;
use elacsym_types::{error, types};
use futures::future::try_join_all;

pub use self::arguments::FollowArgs;
use self::limit::Limit;
use self::mapping::ColumnMap;
pub use self::metrics::Metrics;
use self::metrics::TableMetrics;
use self::plan::Plan;
use self::postgres::{Address, Charset, Database, Lookout, Table};
use self::verify::Verdict;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::runtime::Backoff;
use crate::runtime::SystemClock;
use crate::runtime::clock::sleep_ms;
use crate::types::lock::Mutex;
use crate::types::{Clock, limits};

/// The first and the longest pause after a failure, milliseconds.
const BACKOFF: Backoff = Backoff {
    first_ms: 100,
    max_ms: 3_200,
};

/// The wait for a server, milliseconds. It is longer than a server lets a request run by default.
const RESPONSE_MS_MAX: u64 = 120_000;

/// A line for the user.
#[derive(Debug, Clone, Copy)]
pub enum Message<'a> {
    /// A result of `--verify` or `--stop`.
    Outcome(fmt::Arguments<'a>),
    /// Progress, or a warning.
    Note(fmt::Arguments<'a>),
}

/// The receiver of messages.
pub type Observer<'a> = &'a (dyn Fn(Message<'_>) + Sync);

/// The following of one table.
struct Follower<'a> {
    args: &'a FollowArgs,
    address: &'a Address,
    lookout: &'a Lookout<'a>,
    client: &'a Client,
    observer: Observer<'a>,
    clock: &'a SystemClock,
    plan: Plan<'a>,
    metrics: &'a TableMetrics,
    limit: Limit,
    /// From then on the database keeps WAL for it, so no error ends the command.
    has_started: AtomicBool,
    /// The table with the schema in which it was first found, so that no later table of that name takes its place.
    qualified_table: OnceLock<String>,
    /// The notes that were printed.
    notes: Mutex<BTreeSet<String>>,
    /// The encoding of the database, as it was last read.
    charset: Mutex<Option<Arc<Charset>>>,
}

impl Follower<'_> {
    fn say(&self, message: fmt::Arguments<'_>) {
        (self.observer)(Message::Note(format_args!("{}: {message}", self.plan.name)));
    }

    /// Tells of a risk that concerns all tables.
    fn warn(&self, message: fmt::Arguments<'_>) {
        (self.observer)(Message::Note(format_args!("warning: {message}")));
    }

    fn report(&self, outcome: fmt::Arguments<'_>) {
        (self.observer)(Message::Outcome(format_args!(
            "{}: {outcome}",
            self.plan.name
        )));
    }

    fn say_once(&self, note: String) {
        let mut notes = self.notes.lock();
        if !notes.contains(&note) {
            self.say(format_args!("{note}"));
            notes.insert(note);
        }
    }

    fn note_start(&self) {
        self.has_started.store(true, Ordering::Relaxed);
    }

    fn has_started(&self) -> bool {
        self.has_started.load(Ordering::Relaxed)
    }

    async fn connect(&self) -> Result<Database<'_>> {
        let table = (self.qualified_table.get()).map_or(self.plan.table, String::as_str);
        let database = Database::open(self.address, table, &self.plan.slot).await?;
        self.qualified_table
            .get_or_init(|| database.table_name.clone());
        Ok(database)
    }

    fn temporary_slot(&self) -> String {
        format!("{}_{:08x}", self.plan.slot, self.clock.now().0 as u32)
    }

    async fn charset(&self, database: &mut Database<'_>) -> Result<Arc<Charset>> {
        let encoding = database.encoding().await?;
        let known = self.charset.lock().clone();
        if let Some(charset) = known.filter(|charset| charset.name == encoding) {
            return Ok(charset);
        }
        let charset = Arc::new(database.charset(&encoding).await?);
        *self.charset.lock() = Some(Arc::clone(&charset));
        Ok(charset)
    }

    /// Maps the columns of a table that can be followed, and tells what that leaves out. Errors: `InvalidRequest`.
    fn map(&self, table: &Table, charset: Arc<Charset>) -> Result<ColumnMap> {
        table.check()?;
        let mapping = ColumnMap::new(&self.plan, table, charset)?;
        for note in notes::omissions(&self.plan, table, &mapping) {
            self.say_once(note);
        }
        Ok(mapping)
    }

    /// Checks the database and the flags, and creates nothing.
    async fn check(&self, all_slots: &[&str]) -> Result<()> {
        let mut database = self.connect().await?;
        let table = database.describe().await?;
        if let Err(reason) = table.check() {
            if let Err(error) = refusal::clean_up(self, &mut database, &table).await {
                self.say(format_args!(
                    "{}: end the following with --stop",
                    error.message()
                ));
            }
            return Err(reason);
        }
        let mapping = self.map(&table, self.charset(&mut database).await?)?;
        let keeps_all_wal = database
            .check_setup(&table, &mapping.columns, all_slots)
            .await?;
        let may_be_standby = database.takes_follower_for_standby().await?;
        guard::check_risks(self, keeps_all_wal, may_be_standby).await?;
        if keeps_all_wal && all_slots.first() == Some(&self.plan.slot.as_str()) {
            self.warn(format_args!(
                "while no follower runs, its slot keeps WAL until the disk is full: set `max_slot_wal_keep_size`, or end it with --stop"
            ));
        }
        if may_be_standby {
            self.say_once(
                "warning: `synchronous_standby_names` has `*` or `elacsym`, so PostgreSQL may take the follower for its synchronous standby, and then confirm commits that no real standby has: list only the real standbys".to_owned(),
            );
        }
        Ok(())
    }

    /// Repeats work until it succeeds, or fails in a way that only the user can mend before anything has started.
    async fn persist<F: Future<Output = Result<()>> + Send>(
        &self,
        work: impl Fn() -> F + Send,
    ) -> Result<()> {
        let mut n_failures = 0_u32;
        let mut last_message = String::new();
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
            if self.clock.monotonic_ms() > began_ms + BACKOFF.max_ms {
                n_failures = 0;
                last_message.clear();
            }
            if error.chain() != last_message {
                last_message = error.chain();
                self.say(format_args!("{last_message}; trying again"));
            }
            n_failures = n_failures.saturating_add(1);
            sleep_ms(BACKOFF.pause_ms(n_failures)).await;
        }
    }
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
        follower.persist(|| follower.check(&slots)).await?;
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
