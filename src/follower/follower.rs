//! The state that all steps of following one table share, and its messages to the user.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use elacsym_client::Client;

use super::arguments::FollowArgs;
use super::limit::Limit;
use super::mapping::ColumnMap;
use super::metrics::TableMetrics;
use super::notes;
use super::plan::Plan;
use super::postgres::{Address, Charset, Database, Lookout, Table};
use crate::error::{Code, ErrorKind, Result};
use crate::runtime::clock::sleep_ms;
use crate::runtime::{Backoff, SystemClock};
use crate::types::Clock;
use crate::types::lock::Mutex;

/// The first and the longest pause after a failure, milliseconds.
const BACKOFF: Backoff = Backoff {
    first_ms: 100,
    max_ms: 3_200,
};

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
pub(super) struct Follower<'a> {
    pub(super) args: &'a FollowArgs,
    pub(super) address: &'a Address,
    pub(super) lookout: &'a Lookout<'a>,
    pub(super) client: &'a Client,
    pub(super) observer: Observer<'a>,
    pub(super) clock: &'a SystemClock,
    pub(super) plan: Plan<'a>,
    pub(super) metrics: &'a TableMetrics,
    pub(super) limit: Limit,
    /// From then on the database keeps WAL for it, so no error ends the command.
    pub(super) has_started: AtomicBool,
    /// The table with the schema in which it was first found, so that no later table of that name takes its place.
    pub(super) qualified_table: OnceLock<String>,
    /// The notes that were printed.
    pub(super) notes: Mutex<BTreeSet<String>>,
    /// The encoding of the database, as it was last read.
    pub(super) charset: Mutex<Option<Arc<Charset>>>,
}

impl Follower<'_> {
    pub(super) fn say(&self, message: fmt::Arguments<'_>) {
        (self.observer)(Message::Note(format_args!("{}: {message}", self.plan.name)));
    }

    /// Tells of a risk that concerns all tables.
    pub(super) fn warn(&self, message: fmt::Arguments<'_>) {
        (self.observer)(Message::Note(format_args!("warning: {message}")));
    }

    pub(super) fn report(&self, outcome: fmt::Arguments<'_>) {
        (self.observer)(Message::Outcome(format_args!(
            "{}: {outcome}",
            self.plan.name
        )));
    }

    pub(super) fn say_once(&self, note: String) {
        let mut notes = self.notes.lock();
        if !notes.contains(&note) {
            self.say(format_args!("{note}"));
            notes.insert(note);
        }
    }

    pub(super) fn note_start(&self) {
        self.has_started.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_started(&self) -> bool {
        self.has_started.load(Ordering::Relaxed)
    }

    pub(super) async fn connect(&self) -> Result<Database<'_>> {
        let table = (self.qualified_table.get()).map_or(self.plan.table, String::as_str);
        let database = Database::open(self.address, table, &self.plan.slot).await?;
        self.qualified_table
            .get_or_init(|| database.table_name.clone());
        Ok(database)
    }

    pub(super) fn temporary_slot(&self) -> String {
        format!("{}_{:08x}", self.plan.slot, self.clock.now().0 as u32)
    }

    pub(super) async fn charset(&self, database: &mut Database<'_>) -> Result<Arc<Charset>> {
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
    pub(super) fn map(&self, table: &Table, charset: Arc<Charset>) -> Result<ColumnMap> {
        table.check()?;
        let mapping = ColumnMap::new(&self.plan, table, charset)?;
        for note in notes::omissions(&self.plan, table, &mapping) {
            self.say_once(note);
        }
        Ok(mapping)
    }

    /// Repeats work until it succeeds, or fails in a way that only the user can mend before anything has started.
    pub(super) async fn persist<F: Future<Output = Result<()>> + Send>(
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
