//! Following the slot: whole transactions become commits, and only what is committed is confirmed.

use futures::FutureExt;

use super::changes::{Batch, Change, Size};
use super::cursor::Part;
use super::decoder::{Decoder, Event};
use super::postgres::Stream;
use super::replica::Replicas;
use super::session::{Session, discard_unserved, observe};
use crate::error::{Error, Result};
use crate::runtime::clock::within_ms;
use crate::types::Clock;
use crate::types::position::Lsn;

/// The time between two looks at the end of the log, milliseconds.
const TICK_MS: u64 = 500;
/// The wait for the position after a commit with rows, milliseconds. An application reads its position a little after its commit.
const AFTER_ROWS_MS: u64 = 100;
/// The time for which a replaced copy stays, for the requests that began before the switch, milliseconds.
const OLD_COPY_MS: u64 = 15_000;
/// The time without a commit after which the position is read, milliseconds.
const IDLE_CHECK_MS: u64 = 5_000;
/// The silence after which the database counts as gone, milliseconds. It is asked at every tick.
const SILENCE_MS_MAX: u64 = 90_000;

/// The transaction that is being read.
#[derive(Default)]
struct Transaction {
    lsn: Lsn,
    changes: Vec<Change>,
    size: Size,
    /// The changes that were read, with those that are committed already.
    n_read: u64,
}

struct Streamer<'s, 'a> {
    session: &'s mut Session<'a>,
    stream: Stream,
    decoder: Decoder,
    /// The whole transactions since the last commit.
    batch: Batch,
    transaction: Transaction,
    committed_ms: u64,
    /// The last time that the position was read.
    checked_ms: u64,
    had_rows: bool,
    /// The position of the stream and the end of the log, at the last tick.
    last_look: Option<(Lsn, Lsn)>,
}

impl Session<'_> {
    /// Follows until something fails.
    pub(super) async fn stream(&mut self, replicas: &mut Replicas<'_>) -> Result<()> {
        let follower = self.source.follower;
        let stream = Stream::open(follower.address, &follower.plan.slot, self.cursor.lsn).await?;
        follower.say(format_args!(
            "following {} from {}",
            self.source.table.name, self.cursor.lsn
        ));
        let now_ms = || follower.clock.monotonic_ms();
        let began_ms = now_ms();
        let mut streamer = Streamer {
            stream,
            decoder: Decoder::new(&self.source.table, self.cursor.lsn),
            batch: Batch::default(),
            transaction: Transaction::default(),
            committed_ms: 0,
            checked_ms: began_ms,
            had_rows: true,
            last_look: None,
            session: self,
        };
        let (mut tick_ms, mut heard_ms) = (began_ms, began_ms);
        loop {
            let wait_ms = streamer
                .commit_due_ms()
                .min(tick_ms)
                .saturating_sub(now_ms());
            // What has arrived already joins the commit.
            let message = match streamer.stream.next().now_or_never() {
                None if wait_ms > 0 => within_ms(wait_ms, streamer.stream.next()).await,
                message => message,
            };
            if let Some(message) = &message {
                heard_ms = now_ms();
                streamer
                    .read(message.as_ref().map_err(Error::duplicate)?)
                    .await?;
            } else if now_ms() > heard_ms + SILENCE_MS_MAX {
                return Err(Error::unavailable(
                    "the stream of PostgreSQL has fallen silent",
                ));
            }
            let is_tick = now_ms() >= tick_ms;
            if (message.is_none() || is_tick) && now_ms() >= streamer.commit_due_ms() {
                streamer.commit().await?;
            }
            if is_tick {
                streamer.tick().await?;
                tick_ms = now_ms() + TICK_MS;
                if now_ms() >= began_ms + OLD_COPY_MS {
                    discard_unserved(follower, replicas).await?;
                }
            }
        }
    }
}

impl Streamer<'_, '_> {
    fn commit_due_ms(&self) -> u64 {
        let args = self.session.source.follower.args;
        let interval = if !self.batch.is_empty() {
            args.commit_interval.as_millis() as u64
        } else if self.decoder.reached <= self.session.cursor.lsn {
            return u64::MAX;
        } else if self.had_rows {
            AFTER_ROWS_MS.max(args.commit_interval.as_millis() as u64)
        } else {
            args.idle_interval.as_millis() as u64
        };
        self.committed_ms.saturating_add(interval)
    }

    async fn read(&mut self, message: &[u8]) -> Result<()> {
        match self.decoder.decode(&self.session.source.mapping, message)? {
            Event::Change(change) => return self.add(change).await,
            Event::Progress => {
                self.batch_changes();
                self.transaction = Transaction::default();
            }
            Event::Ping => self.confirm(false).await?,
            Event::OtherColumns => {
                return Err(self
                    .session
                    .abandon("the columns or the replica identity have changed")
                    .await);
            }
            Event::Nothing => {}
        }
        Ok(())
    }

    /// Moves the changes that were read into the batch.
    fn batch_changes(&mut self) {
        if !self.transaction.changes.is_empty() {
            self.batch.transactions.push(self.transaction.lsn);
        }
        self.transaction
            .changes
            .drain(..)
            .for_each(|change| self.batch.add(change));
        self.transaction.size = Size::default();
    }

    /// Makes room for a change: first by a commit of the whole transactions, and then of a part of this one.
    async fn add(&mut self, change: Change) -> Result<()> {
        let transaction = self.decoder.transaction.unwrap_or_default();
        self.transaction.lsn = transaction;
        let part = self
            .session
            .cursor
            .part
            .filter(|part| part.transaction == transaction);
        // Applied again, a change of a key would not find the large values of the old one.
        if part.is_none_or(|part| self.transaction.n_read >= part.changes) {
            let size = Size::of(&change);
            let with_change = self.transaction.size.plus(size);
            if !self.batch.is_empty()
                && !self.batch.size.plus(with_change).fits(self.session.limit())
            {
                self.commit().await?;
            }
            let source = &self.session.source;
            let limit = source
                .follower
                .limit
                .of_transaction(transaction, source.mapping.has_embeddings());
            if !with_change.fits(limit) && !self.transaction.changes.is_empty() {
                self.batch_changes();
                self.session.cursor.part = Some(Part {
                    transaction,
                    changes: self.transaction.n_read,
                });
                self.commit().await?;
            }
            self.transaction.size = self.transaction.size.plus(size);
            self.transaction.changes.push(change);
        }
        self.transaction.n_read += 1;
        Ok(())
    }

    async fn commit(&mut self) -> Result<()> {
        let session = &mut *self.session;
        self.committed_ms = session.source.follower.clock.monotonic_ms();
        self.had_rows = !self.batch.is_empty();
        session.check_shape().await?;
        let reached = self.decoder.reached;
        session.cursor.lsn = reached;
        session
            .cursor
            .part
            .take_if(|part| part.transaction < reached);
        let as_of = self.decoder.reached_at;
        session.cursor.lag_ms = as_of.map_or(0, |time| {
            (session.source.follower.clock.now().0 - time.0)
                .max(0)
                .cast_unsigned()
        });
        session.commit(std::mem::take(&mut self.batch)).await?;
        self.note_time();
        self.confirm(false).await
    }

    fn note_time(&self) {
        if let Some(time) = self.decoder.reached_at {
            self.session
                .source
                .follower
                .metrics
                .current_at_ms
                .set(time.0);
        }
    }

    async fn confirm(&mut self, needs_reply: bool) -> Result<()> {
        let now = self.session.source.follower.clock.now();
        self.stream
            .confirm(self.session.cursor.lsn, now, needs_reply)
            .await
    }

    async fn tick(&mut self) -> Result<()> {
        let source = &mut self.session.source;
        source.status = observe(source.follower, &mut source.database).await?;
        let reached = self.decoder.reached;
        let last_look = self.last_look.replace((reached, source.status.inserted));
        // A query may wait for the end of the log, which the stream does not report while it is unflushed.
        let is_stalled = last_look
            .is_some_and(|(last_reached, last_end)| last_reached == reached && reached < last_end);
        if is_stalled && self.decoder.transaction.is_none() {
            source.database.flush_log().await?;
        }
        if reached == self.session.cursor.lsn {
            self.note_time();
        }
        self.confirm(true).await?;
        self.check_position().await
    }

    /// While the database is idle, no refused commit tells of a restore, an undo or a deletion.
    async fn check_position(&mut self) -> Result<()> {
        let now_ms = self.session.source.follower.clock.monotonic_ms();
        if now_ms >= self.committed_ms.max(self.checked_ms) + IDLE_CHECK_MS {
            self.checked_ms = now_ms;
            if !self.session.replica.is_current().await? {
                return Err(Error::unavailable(
                    "the position of the namespace has changed",
                ));
            }
        }
        Ok(())
    }
}
