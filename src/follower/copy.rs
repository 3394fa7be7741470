//! The copy of a table from a snapshot, in the order of its key.
//!
//! A snapshot dies with its follower. The next takes a new one, reads from it the rows that the slot reports as changed in between,
//! and goes on after the last key. So the documents are always rows of one position, and no value is taken from an earlier one.

use std::collections::BTreeSet;

use super::changes::{Batch, Change, Key, Size};
use super::cursor::State;
use super::decoder::{Decoder, Event};
use super::guard::giving_way;
use super::mapping::ColumnMap;
use super::postgres::{Connection, Snapshot, Stream, Table};
use super::session::{LOOKUP_ROWS, Session, Source, next_row, observe, observing_slot};
use crate::error::Result;
use crate::runtime::clock::within_ms;
use crate::types::Clock;
use crate::types::position::Lsn;

/// Rows of a commit whose texts are embedded, so that a slow model stays within a request's time.
const EMBEDDED_ROWS: usize = 256;
/// The longest key that the cursor takes. After a longer one, a resumed copy repeats some rows.
const CURSOR_KEY_BYTES_MAX: usize = 1_500;
const TASK: &str = "the copy";
const REPORT_MS: u64 = 5_000;
/// The silence after which a stream is asked for its position, milliseconds.
const SILENCE_MS: u64 = 500;

/// The keys of the rows that change before a position.
pub(super) struct ChangedKeys {
    stream: Stream,
    decoder: Decoder,
    start: Lsn,
    end: Lsn,
}

impl ChangedKeys {
    pub(super) fn new(stream: Stream, table: &Table, start: Lsn, end: Lsn) -> Self {
        Self {
            stream,
            decoder: Decoder::new(table, start),
            start,
            end,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.decoder.transaction.unwrap_or(self.decoder.reached) >= self.end
    }

    /// The next keys, some of which may repeat earlier ones; `None` if the whole table has changed.
    pub(super) async fn next(&mut self, source: &mut Source<'_>) -> Result<Option<BTreeSet<Key>>> {
        let mut keys = BTreeSet::new();
        self.stream
            .confirm(self.start, source.follower.clock.now(), false)
            .await?;
        while keys.len() < 16 * LOOKUP_ROWS && !self.is_done() {
            let Some(message) = within_ms(SILENCE_MS, self.stream.next()).await else {
                observe(source.follower, &mut source.database).await?;
                self.stream
                    .confirm(self.start, source.follower.clock.now(), true)
                    .await?;
                continue;
            };
            match self.decoder.decode(&source.mapping, &message?)? {
                Event::Change(Change::Insert(row)) => keys.extend([row.key]),
                Event::Change(Change::Update(old_key, row)) => keys.extend([old_key, row.key]),
                Event::Change(Change::Delete(key)) => keys.extend([key]),
                Event::Change(Change::Truncate) | Event::OtherColumns => return Ok(None),
                Event::Ping => {
                    self.stream
                        .confirm(self.start, source.follower.clock.now(), false)
                        .await?
                }
                Event::Progress | Event::Nothing => {}
            }
        }
        Ok(Some(keys))
    }
}

/// Adds rows until the batch is full. Returns the key of the last, or `None` if the query has no more.
async fn fill(
    batch: &mut Batch,
    connection: &mut Connection,
    mapping: &ColumnMap,
    limit: Size,
) -> Result<Option<Vec<String>>> {
    while let Some(row) = next_row(connection, mapping).await? {
        let is_last =
            batch.size.rows + 1 >= limit.rows || batch.size.bytes + row.bytes() >= limit.bytes;
        let last_key = is_last.then(|| row.key.parts.clone());
        batch.add(Change::Insert(row));
        if is_last {
            return Ok(last_key);
        }
    }
    Ok(None)
}

impl Session<'_> {
    fn copy_limit(&self) -> Size {
        let limit = self.limit();
        let rows_max = if self.source.mapping.has_embeddings() {
            EMBEDDED_ROWS
        } else {
            usize::MAX
        };
        Size {
            rows: limit.rows.min(rows_max),
            ..limit
        }
    }

    async fn fill(
        &mut self,
        batch: &mut Batch,
        snapshot: &mut Snapshot,
    ) -> Result<Option<Vec<String>>> {
        let limit = self.copy_limit();
        let Source {
            follower,
            database,
            mapping,
            ..
        } = &mut self.source;
        observing_slot(
            follower,
            database,
            fill(batch, &mut snapshot.connection, mapping, limit),
        )
        .await
    }

    async fn commit_copied(&mut self, batch: Batch) -> Result<()> {
        self.source.status = observe(self.source.follower, &mut self.source.database).await?;
        self.commit(batch).await
    }

    /// Copies the rows after the cursor's key, and ends in the state `Following`.
    pub(super) async fn copy(&mut self, mut snapshot: Snapshot) -> Result<()> {
        let follower = self.source.follower;
        follower.metrics.copying.set(1);
        follower.say(format_args!(
            "copying {} into `{}`, as of {}",
            self.source.table.name,
            self.replica.name(),
            snapshot.position
        ));
        let backend = snapshot.backend.clone();
        let last_batch = giving_way(
            follower,
            &backend,
            TASK,
            self.copy_full_batches(&mut snapshot),
        )
        .await?;
        drop(snapshot);
        self.check_shape().await?;
        self.cursor.state = State::Following;
        self.cursor.last_key.clear();
        self.commit(last_batch).await?;
        follower.metrics.copying.set(0);
        follower.say(format_args!("copied {} rows", self.cursor.rows_copied));
        Ok(())
    }

    /// Returns the rows that remain.
    async fn copy_full_batches(&mut self, snapshot: &mut Snapshot) -> Result<Batch> {
        let follower = self.source.follower;
        let sql = self
            .source
            .mapping
            .rows_after_sql(&self.source.table, &self.cursor.last_key);
        snapshot.connection.start(&sql).await?;
        let mut reported_ms = follower.clock.monotonic_ms();
        loop {
            let mut batch = Batch::default();
            let last_key = self.fill(&mut batch, snapshot).await?;
            self.cursor.rows_copied += batch.size.rows as u64;
            let Some(last_key) = last_key else {
                return Ok(batch);
            };
            if last_key.iter().map(String::len).sum::<usize>() <= CURSOR_KEY_BYTES_MAX {
                self.cursor.last_key = last_key;
            }
            self.commit_copied(batch).await?;
            if follower.clock.monotonic_ms() >= reported_ms + REPORT_MS {
                reported_ms = follower.clock.monotonic_ms();
                follower.say(format_args!(
                    "copied {} rows so far",
                    self.cursor.rows_copied
                ));
            }
        }
    }

    /// Brings the documents to a new snapshot, and copies the rest from it.
    pub(super) async fn resume_copy(&mut self) -> Result<()> {
        let follower = self.source.follower;
        follower.metrics.copying.set(1);
        follower.say(format_args!(
            "resuming the copy after {} rows",
            self.cursor.rows_copied
        ));
        let mut snapshot = self
            .source
            .snapshot(&follower.temporary_slot(), true)
            .await?;
        let backend = snapshot.backend.clone();
        giving_way(follower, &backend, TASK, self.catch_up(&mut snapshot)).await?;
        self.cursor.lsn = snapshot.position;
        self.copy(snapshot).await
    }

    /// Reads the rows again that have changed between the cursor and the snapshot.
    async fn catch_up(&mut self, snapshot: &mut Snapshot) -> Result<()> {
        let follower = self.source.follower;
        let stream = Stream::open(follower.address, &follower.plan.slot, self.cursor.lsn).await?;
        let mut changed = ChangedKeys::new(
            stream,
            &self.source.table,
            self.cursor.lsn,
            snapshot.position,
        );
        while !changed.is_done() {
            let Some(keys) = changed.next(&mut self.source).await? else {
                return Err(self
                    .abandon("the whole table has changed since its copy began")
                    .await);
            };
            self.read_again(&Vec::from_iter(keys), snapshot).await?;
        }
        Ok(())
    }

    async fn read_again(&mut self, keys: &[Key], snapshot: &mut Snapshot) -> Result<()> {
        let mut batch = Batch::default();
        for keys in keys.chunks(LOOKUP_ROWS.min(self.limit().rows)) {
            // The rows that still exist replace these.
            batch
                .rows
                .extend(keys.iter().map(|key| (key.clone(), None)));
            snapshot
                .connection
                .start(&self.source.mapping.rows_of_sql(&self.source.table, keys))
                .await?;
            while self.fill(&mut batch, snapshot).await?.is_some() {
                self.commit_copied(std::mem::take(&mut batch)).await?;
            }
            if batch.rows.len() + keys.len() > self.limit().rows {
                self.commit_copied(std::mem::take(&mut batch)).await?;
            }
        }
        self.commit_copied(batch).await
    }
}
