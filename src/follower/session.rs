//! A connected run for a table, and its commits. After any failure the session ends, and the next starts from the stored position.

use std::collections::BTreeMap;
use std::sync::Arc;

use elacsym_client::exceeds_batch_size;
use serde_json::Value;

use super::changes::{Batch, Field, Key, Row, Size};
use super::cursor::{Cursor, Shape, State};
use super::follower::Follower;
use super::guard::giving_way;
use super::mapping::ColumnMap;
use super::postgres::{
    Connection, Database, SlotStatus, Snapshot, Table, data_row, identify_system,
};
use super::replica::{Replica, Replicas};
use super::{body, notes};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::runtime::clock::{sleep_ms, within_ms};
use crate::types::Clock;

/// Rows that one query asks for by their keys.
pub(super) const LOOKUP_ROWS: usize = 256;
/// The time between two looks at the slot during a long wait, milliseconds. They also keep the connection and its lock.
const WAIT_TICK_MS: u64 = 5_000;
/// The time between two looks at the locks on types, milliseconds.
const TYPE_POLL_MS: u64 = 100;
const RETRIES_MAX: u32 = 20;
const RETRY_MS: u64 = 250;
/// A write that fails after this long is taken for too large, as when a model is slow.
const SLOW_WRITE_MS: u64 = 30_000;

/// The table as a session has found it.
pub(super) struct Source<'a> {
    pub(super) follower: &'a Follower<'a>,
    pub(super) database: Database<'a>,
    pub(super) system: String,
    pub(super) table: Table,
    pub(super) mapping: ColumnMap,
    pub(super) status: SlotStatus,
}

impl<'a> Source<'a> {
    pub(super) async fn read(
        follower: &'a Follower<'a>,
        mut database: Database<'a>,
    ) -> Result<Self> {
        let status = observe(follower, &mut database).await?;
        let charset = follower.charset(&mut database).await?;
        let table = database.describe().await?;
        let mapping = follower.map(&table, charset)?;
        let system = identify_system(database.address).await?;
        Ok(Self {
            follower,
            database,
            system,
            table,
            mapping,
            status,
        })
    }

    /// Takes a snapshot in which the table is as it was described. After a rewrite, an older snapshot would find it empty.
    pub(super) async fn snapshot(&mut self, slot: &str, is_temporary: bool) -> Result<Snapshot> {
        let mut snapshot = Snapshot::connect(self.database.address).await?;
        let backend = snapshot.backend.clone();
        let taking = snapshot.take(slot, is_temporary, &self.table);
        let taking = giving_way(self.follower, &backend, "the snapshot of the table", taking);
        observing_slot(self.follower, &mut self.database, taking).await?;
        if self.database.describe().await? != self.table {
            return Err(Error::unavailable(
                "the table was altered while its snapshot was taken",
            ));
        }
        Ok(snapshot)
    }

    pub(super) fn shape(&self) -> Shape {
        Shape::of(&self.system, &self.table, &self.mapping)
    }

    /// Waits for the end of each `ALTER TYPE` within the columns. The stream may have passed the commit of such a migration, which is in
    /// the log before the catalog shows the new type.
    async fn await_type_migrations(&mut self) -> Result<()> {
        let mut last_migrations = None;
        let mut is_told = false;
        while let Some(migrations) = self.database.type_migrations(&self.table).await? {
            if last_migrations.as_ref() != Some(&migrations) {
                last_migrations = Some(migrations);
                is_told = false;
            } else if !is_told {
                self.follower.say(format_args!(
                    "the next commit waits for the end of {migrations}, which alters the type of a column"
                ));
                is_told = true;
            }
            sleep_ms(TYPE_POLL_MS).await;
            observe(self.follower, &mut self.database).await?;
        }
        Ok(())
    }
}

/// Reads the state of the slot into the metrics.
pub(super) async fn observe(
    follower: &Follower<'_>,
    database: &mut Database<'_>,
) -> Result<SlotStatus> {
    let status = database.status().await?;
    follower
        .metrics
        .retained_wal_bytes
        .set(status.retained_bytes().cast_signed());
    follower
        .metrics
        .lag_bytes
        .set(status.lag_bytes().cast_signed());
    Ok(status)
}

/// Awaits work that may take long, and polls the slot meanwhile.
pub(super) async fn observing_slot<T>(
    follower: &Follower<'_>,
    database: &mut Database<'_>,
    work: impl Future<Output = Result<T>> + Send,
) -> Result<T> {
    let mut work = Box::pin(work);
    loop {
        if let Some(outcome) = within_ms(WAIT_TICK_MS, &mut work).await {
            return outcome;
        }
        observe(follower, database).await?;
    }
}

/// Deletes the other copies, except one that the alias stands for.
pub(super) async fn discard_unserved(
    follower: &Follower<'_>,
    replicas: &mut Replicas<'_>,
) -> Result<()> {
    let served = replicas.served.clone();
    let unserved = Vec::from_iter(
        replicas
            .all
            .extract_if(.., |replica| served.as_ref() != Some(replica.name())),
    );
    for replica in unserved {
        if !replica.discard().await? {
            follower.say(format_args!(
                "keeping the old copy `{}`, since it has snapshots",
                replica.name()
            ));
        }
    }
    Ok(())
}

/// The next row of a query for the columns of a mapping.
pub(super) async fn next_row(
    connection: &mut Connection,
    mapping: &ColumnMap,
) -> Result<Option<Row>> {
    let bytes = connection.next_row().await?;
    bytes
        .map(|bytes| mapping.row(&data_row(&bytes)?))
        .transpose()
}

pub(super) struct Session<'a> {
    pub(super) source: Source<'a>,
    pub(super) replica: Replica,
    /// The cursor of the next commit.
    pub(super) cursor: Cursor,
}

impl Session<'_> {
    pub(super) fn limit(&self) -> Size {
        self.source
            .follower
            .limit
            .current(self.source.mapping.has_embeddings())
    }

    /// Records that the table must be copied again, and returns the error that ends the session.
    pub(super) async fn abandon(&mut self, reason: &str) -> Error {
        let outcome = self.replica.mark(State::Outdated, &self.cursor).await;
        outcome.err().unwrap_or_else(|| Error::unavailable(reason))
    }

    /// Checks that no migration has changed the rows without a message, as a new column with a default does.
    pub(super) async fn check_shape(&mut self) -> Result<()> {
        let source = &mut self.source;
        source.await_type_migrations().await?;
        let backend = source.database.backend.clone();
        let description = source.database.describe_locked(&source.table);
        let table = giving_way(source.follower, &backend, "the next commit", description).await?;
        if table == source.table {
            return Ok(());
        }
        let mapping = source
            .follower
            .map(&table, Arc::clone(&source.mapping.charset))?;
        let shape = Shape::of(&source.system, &table, &mapping);
        if let Some(reason) = self.cursor.shape.difference(&shape) {
            return Err(self.abandon(reason).await);
        }
        self.cursor.shape = shape;
        source.table = table;
        source.mapping = mapping;
        Ok(())
    }

    /// Commits a batch with the cursor.
    pub(super) async fn commit(&mut self, mut batch: Batch) -> Result<()> {
        let follower = self.source.follower;
        let began_ms = follower.clock.monotonic_ms();
        let backend = self.source.database.backend.clone();
        let outcome = async {
            self.complete_from_documents(&mut batch).await?;
            let lookup = self.complete_from_table(&mut batch);
            // The lookup names its columns, which may have been renamed since the last check.
            if giving_way(follower, &backend, "the next commit", lookup).await? {
                self.check_shape().await?;
            }
            self.write(&mut batch).await
        };
        if let Err(error) = Box::pin(outcome).await {
            if error.code() == Code::ByFilterTooMuch {
                return Err(self
                    .abandon("TRUNCATE has removed more rows than one commit can")
                    .await);
            }
            if error.code() == Code::TooLarge
                || exceeds_batch_size(&error)
                || follower.clock.monotonic_ms() - began_ms > SLOW_WRITE_MS
            {
                follower.limit.halve(&batch);
            }
            return Err(error);
        }
        follower.limit.count_success(batch.size);
        follower.metrics.changes.inc_by(batch.size.rows as u64);
        follower
            .metrics
            .rows_set_aside
            .inc_by(batch.set_aside.len() as u64);
        Ok(())
    }

    /// Sends the write, again without each row that the server refuses.
    async fn write(&mut self, batch: &mut Batch) -> Result<()> {
        let Source {
            follower,
            database,
            mapping,
            status,
            ..
        } = &mut self.source;
        let n_set_aside = self.cursor.rows_set_aside;
        let mut n_retries = 0;
        let mut told_texts = body::LongTexts::new();
        let mut n_told_rows = 0;
        self.cursor.retained_wal_bytes = status.retained_bytes();
        loop {
            self.cursor.rows_set_aside = n_set_aside + batch.set_aside.len() as u64;
            self.cursor.last_set_aside = batch
                .set_aside
                .last()
                .cloned()
                .or(self.cursor.last_set_aside.take());
            let long_texts = self.replica.long_filterable_texts(mapping, batch);
            let long_texts = observing_slot(follower, database, long_texts).await?;
            // The notes come first: if the response to the write is lost, no follower sees these rows again.
            for row in &batch.set_aside[n_told_rows..] {
                follower.say(format_args!("set aside the row {row}"));
            }
            n_told_rows = batch.set_aside.len();
            let mut rows = batch.rows.iter();
            if rows.any(|(key, version)| version.is_some() && mapping.hides_key(key)) {
                follower.say_once(notes::HIDDEN_ID.to_owned());
            }
            let rounded = notes::rounded_numbers(mapping, batch);
            for note in rounded
                .into_iter()
                .chain(notes::lost_numbers(mapping, batch))
            {
                follower.say_once(note);
            }
            for (place, key) in &long_texts {
                if told_texts.insert(*place, key.clone()).is_none() {
                    let note = notes::long_text(&follower.plan, &mapping.attributes[*place], key);
                    follower.say(format_args!("{note}"));
                }
            }
            let fields = body::encode(mapping, batch, &long_texts);
            let began_ms = follower.clock.monotonic_ms();
            let Err(error) = observing_slot(
                follower,
                database,
                self.replica.commit(&fields, &self.cursor),
            )
            .await
            else {
                return Ok(());
            };
            let is_prompt = follower.clock.monotonic_ms() < began_ms + WAIT_TICK_MS;
            if let Some(key) = body::refused_row(batch, &error) {
                batch.put_aside(key, error.message());
            } else if error.kind() == ErrorKind::Unavailable && is_prompt && n_retries < RETRIES_MAX
            {
                // A copy keeps its snapshot through a short refusal. If the write has applied after all, the position fences this one.
                n_retries += 1;
                sleep_ms(RETRY_MS).await;
            } else {
                return Err(error);
            }
        }
    }

    /// Reads what a patch cannot keep: the unchanged fields and the embeddings of a row with a new key. Once a row was set aside, it
    /// also finds the patches that would meet no document.
    async fn complete_from_documents(&self, batch: &mut Batch) -> Result<()> {
        let mapping = &self.source.mapping;
        let may_be_missing = self.cursor.rows_set_aside > 0;
        let (mut moved, mut patched) = (Vec::new(), Vec::new());
        for (key, version) in &mut batch.rows {
            let Some((stored_id, version)) = version
                .as_mut()
                .and_then(|version| Some((version.stored_id.clone()?, version)))
            else {
                continue;
            };
            if stored_id != key.id && (version.is_partial() || mapping.has_embeddings()) {
                moved.push((stored_id, version));
            } else if version.is_partial() && may_be_missing {
                patched.push((stored_id, version));
            }
        }
        for versions in patched.chunks_mut(LOOKUP_ROWS) {
            let ids = Vec::from_iter(versions.iter().map(|(id, _)| id.as_str()));
            let documents = self.replica.fetch(&ids, &[]).await?;
            for (_, version) in versions {
                version.stored_id.take_if(|id| !documents.contains_key(id));
            }
        }
        let names = mapping
            .attributes
            .iter()
            .flat_map(|attribute| [Some(&attribute.name), attribute.embedding.as_ref()]);
        let names = Vec::from_iter(names.flatten().map(String::as_str));
        let mut n_bytes = 0;
        for versions in moved.chunks_mut(LOOKUP_ROWS) {
            self.check_memory(n_bytes)?;
            let ids = Vec::from_iter(versions.iter().map(|(id, _)| id.as_str()));
            let documents = self.replica.fetch(&ids, &names).await?;
            for (id, version) in versions {
                let Some(document) = documents.get(id) else {
                    version.stored_id = None;
                    continue;
                };
                let stored = |name: &str| {
                    document
                        .get(name)
                        .filter(|value| !value.is_null())
                        .map(Value::to_string)
                };
                let field = |place: usize| {
                    stored(&mapping.attributes[place].name).map_or(Field::Absent, Field::Json)
                };
                version.complete(field);
                for (place, attribute) in mapping.attributes.iter().enumerate() {
                    let name = attribute
                        .embedding
                        .as_ref()
                        .filter(|_| version.fields[place] == field(place));
                    version
                        .vectors
                        .extend(name.and_then(|name| Some((name.clone(), stored(name)?))));
                }
                n_bytes += document.to_string().len();
            }
        }
        Ok(())
    }

    /// Reads the unchanged fields of rows that have no document. The table may be ahead, but its later changes then follow. Returns
    /// whether there were such rows.
    async fn complete_from_table(&mut self, batch: &mut Batch) -> Result<bool> {
        let lacking =
            body::versions(batch, true).filter(|(_, version)| version.stored_id.is_none());
        let keys: Vec<Key> = lacking.map(|(key, _)| key.clone()).collect();
        let mut n_bytes = 0;
        for keys in keys.chunks(LOOKUP_ROWS) {
            self.check_memory(n_bytes)?;
            let Source {
                database,
                mapping,
                table,
                ..
            } = &mut self.source;
            database
                .connection
                .start(&mapping.rows_of_sql(table, keys))
                .await?;
            let mut rows = BTreeMap::new();
            while let Some(row) = next_row(&mut database.connection, mapping).await? {
                n_bytes += row.bytes();
                rows.insert(row.key, row.fields);
            }
            for key in keys {
                match (rows.remove(key), batch.rows.get_mut(key)) {
                    (Some(Ok(fields)), Some(Some(version))) => {
                        version.complete(|place| fields[place].clone())
                    }
                    (Some(Err(problem)), _) => batch.put_aside(key.clone(), &problem),
                    _ => drop(batch.rows.insert(key.clone(), None)),
                }
            }
        }
        Ok(!keys.is_empty())
    }

    fn check_memory(&self, n_bytes: usize) -> Result<()> {
        if n_bytes <= self.source.follower.limit.bytes_max {
            return Ok(());
        }
        Err(Error::new(
            ErrorKind::Unavailable,
            Code::TooLarge,
            "the unchanged values of the changed rows exceed --commit-size",
        ))
    }
}
