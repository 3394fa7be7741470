//! `--verify`: compares a snapshot of the table with the documents, beside writers and a follower.
//!
//! The documents move on meanwhile. A row that differs counts only if the stream after the snapshot has no change to it.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64;

use super::body;
use super::changes::{Batch, Change, Field, Key, Row, Size};
use super::copy::ChangedKeys;
use super::cursor::{Cursor, State};
use super::follower::Follower;
use super::guard::giving_way;
use super::postgres::Snapshot;
use super::replica::{Replica, Replicas};
use super::session::{LOOKUP_ROWS, Source, next_row, observe};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::runtime::clock::sleep_ms;
use crate::types::position::Lsn;

/// The polls of a position that does not move, after which its follower counts as not running.
const STILL_POLLS_MAX: u32 = 50;
const POLL_MS: u64 = 100;
const ID_PAGE_ROWS: usize = 1_000;
/// The memory for the rows that differ. A pass only counts further ones.
const DIFFERENCE_BYTES_MAX: usize = 128 << 20;

/// The outcome of a verification, the best first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Equal,
    /// Only rows differ that no repair can store.
    Unstorable,
    Repairable,
}

impl Verdict {
    pub(super) fn into_result(self) -> Result<()> {
        let advice = match self {
            Self::Equal => return Ok(()),
            Self::Unstorable => "change the rows that cannot be stored",
            Self::Repairable => "add --repair to correct them",
        };
        Err(Error::unavailable(format!(
            "the documents differ from the rows: {advice}"
        )))
    }
}

/// A row that differs: how, and the change that would correct it.
struct Difference {
    description: String,
    repair: Option<Change>,
}

#[derive(Default)]
struct Findings {
    n_rows: u64,
    /// By id.
    differences: BTreeMap<String, Difference>,
    n_bytes: usize,
    n_unlisted: u64,
}

impl Findings {
    fn add(&mut self, id: String, description: String, repair: Option<Change>) {
        self.n_bytes += 2 * id.len()
            + description.len()
            + repair.as_ref().map_or(0, |change| Size::of(change).bytes);
        if self.n_bytes > DIFFERENCE_BYTES_MAX {
            self.n_unlisted += 1;
        } else {
            self.differences.insert(
                id,
                Difference {
                    description,
                    repair,
                },
            );
        }
    }
}

struct Comparison<'a> {
    source: Source<'a>,
    replica: Replica,
    /// The attributes of the namespace, whose types may have been changed by hand.
    schema: Value,
    has_rows_set_aside: bool,
    findings: Findings,
}

impl<'a> Comparison<'a> {
    async fn open(follower: &'a Follower<'a>) -> Result<Self> {
        let source = Source::read(follower, follower.connect().await?).await?;
        let mut replicas = Replicas::find(follower.client, &follower.plan.name).await?;
        let not_followed = || {
            Error::invalid(format!(
                "`{}` follows no table: start `elacsym follow` without --verify",
                follower.plan.name
            ))
        };
        let replica = replicas.all.pop().ok_or_else(not_followed)?;
        Ok(Self {
            source,
            schema: replica.namespace.schema().await?,
            replica,
            has_rows_set_aside: false,
            findings: Findings::default(),
        })
    }

    /// Errors: `Unavailable` unless the namespace is a whole copy of the table as it is.
    async fn cursor(&mut self) -> Result<Cursor> {
        observe(self.source.follower, &mut self.source.database).await?;
        let replica = Replica::open(self.source.follower.client, self.replica.name()).await?;
        let cursor = replica
            .and_then(|replica| replica.cursor())
            .filter(|cursor| cursor.state == State::Following);
        let reason = match cursor {
            None => "it is no whole copy of the table",
            Some(cursor) => match cursor.shape.difference(&self.source.shape()) {
                None => return Ok(cursor),
                Some(reason) => reason,
            },
        };
        Err(Error::unavailable(format!(
            "cannot compare `{}`, since {reason}: pass the flags of its follower, and let that copy the table",
            self.source.follower.plan.name
        )))
    }

    async fn await_position(&mut self, position: Lsn) -> Result<()> {
        let (mut cursor, mut n_still) = (self.cursor().await?, 0);
        while cursor.lsn < position && n_still < STILL_POLLS_MAX {
            sleep_ms(POLL_MS).await;
            let last_nonce = std::mem::replace(&mut cursor, self.cursor().await?).nonce;
            n_still = if cursor.nonce == last_nonce {
                n_still + 1
            } else {
                0
            };
        }
        if cursor.lsn < position {
            self.source.follower.say(format_args!(
                "no follower seems to run: the namespace is at {}, and the table at {position}",
                cursor.lsn
            ));
        }
        self.has_rows_set_aside = cursor.rows_set_aside > 0;
        Ok(())
    }

    /// The fields of the write that would store a batch.
    async fn encode(&self, batch: &Batch) -> Result<String> {
        let mapping = &self.source.mapping;
        let long_texts = self.replica.long_filterable_texts(mapping, batch).await?;
        Ok(body::encode(mapping, batch, &long_texts))
    }

    /// Asks the server which of some rows it would refuse. Returns the reasons by id.
    async fn refusals(&self, rows: &[&Row]) -> Result<BTreeMap<String, String>> {
        let mut refusals = BTreeMap::new();
        let mut pending = Vec::from_iter(rows.chunks(LOOKUP_ROWS));
        while let Some(rows) = pending.pop() {
            let mut batch = Batch::default();
            for &row in rows {
                batch.add(Change::Insert(row.clone()));
            }
            let Some(error) = self.replica.rehearse(&self.encode(&batch).await?).await else {
                continue;
            };
            if error.kind() == ErrorKind::Unavailable {
                return Err(error);
            }
            let refused_key = body::refused_row(&batch, &error);
            let is_too_large =
                error.code() == Code::TooLarge || error.kind() == ErrorKind::QuotaExceeded;
            if rows.len() > 1 && (refused_key.is_some() || is_too_large) {
                pending.extend(rows.chunks(rows.len().div_ceil(2)));
            } else if let Some(key) = refused_key {
                refusals.insert(key.id, error.message().to_owned());
            }
        }
        Ok(refusals)
    }

    async fn compare_rows(&mut self, mut rows: Vec<Row>) -> Result<()> {
        let attributes = &self.source.mapping.attributes;
        let names = Vec::from_iter(attributes.iter().map(|attribute| attribute.name.as_str()));
        let ids = Vec::from_iter(rows.iter().map(|row| row.key.id.as_str()));
        let documents = self.replica.fetch(&ids, &names).await?;
        if self.has_rows_set_aside {
            let is_missing =
                |row: &&Row| row.fields.is_ok() && !documents.contains_key(&row.key.id);
            let missing = Vec::from_iter(rows.iter().filter(is_missing));
            let mut refusals = self.refusals(&missing).await?;
            for row in &mut rows {
                if let Some(reason) = refusals.remove(&row.key.id) {
                    row.fields = Err(reason);
                }
            }
        }
        for row in rows {
            let problem = match (&row.fields, documents.get(&row.key.id)) {
                (Err(problem), _) => format!("cannot be stored: {problem}"),
                (Ok(_), None) => "is missing".to_owned(),
                (Ok(fields), Some(document)) => {
                    let differing = attributes.iter().zip(fields).filter(|(attribute, field)| {
                        let expected = if let Field::Json(text) = field {
                            text.parse().unwrap_or_default()
                        } else {
                            Value::Null
                        };
                        let stored_type = self.schema[&attribute.name]["type"].as_str();
                        !attribute.kind.is_stored_as(
                            stored_type.unwrap_or_default(),
                            &expected,
                            &document[&attribute.name],
                        )
                    });
                    match Vec::from_iter(differing.map(|(attribute, _)| attribute.name.as_str()))
                        .join("`, `")
                    {
                        names if names.is_empty() => continue,
                        names => format!("differs in `{names}`"),
                    }
                }
            };
            let (id, description) = (row.key.id.clone(), format!("row {} {problem}", row.key));
            self.findings.add(
                id,
                description,
                row.fields.is_ok().then_some(Change::Insert(row)),
            );
        }
        observe(self.source.follower, &mut self.source.database)
            .await
            .map(drop)
    }

    /// Compares each row with its document. Returns the sorted hashes of the ids.
    async fn compare_table(&mut self, snapshot: &mut Snapshot) -> Result<Vec<u64>> {
        snapshot
            .connection
            .start(&self.source.mapping.rows_after_sql(&self.source.table, &[]))
            .await?;
        let (mut hashes, mut rows, mut n_bytes) = (Vec::new(), Vec::new(), 0);
        while let Some(row) = next_row(&mut snapshot.connection, &self.source.mapping).await? {
            hashes.push(xxh3_64(row.key.id.as_bytes()));
            n_bytes += row.bytes();
            rows.push(row);
            if rows.len() == LOOKUP_ROWS || n_bytes > self.source.follower.limit.bytes_max {
                self.compare_rows(std::mem::take(&mut rows)).await?;
                n_bytes = 0;
            }
        }
        if !rows.is_empty() {
            self.compare_rows(rows).await?;
        }
        self.findings.n_rows = hashes.len() as u64;
        hashes.sort_unstable();
        Ok(hashes)
    }

    async fn find_extra_documents(&mut self, hashes: &[u64]) -> Result<()> {
        let mut filter = json!(["id", "NotEq", null]);
        loop {
            let documents = self.replica.query(filter, ID_PAGE_ROWS, &[]).await?;
            let Some(last) = documents.last() else {
                return Ok(());
            };
            filter = json!(["id", "Gt", last["id"]]);
            for id in documents.iter().map(|document| document["id"].to_string()) {
                if hashes.binary_search(&xxh3_64(id.as_bytes())).is_err() {
                    let repair = Change::Delete(Key {
                        id: id.clone(),
                        parts: Vec::new(),
                    });
                    self.findings.add(
                        id.clone(),
                        format!("document {id} has no row"),
                        Some(repair),
                    );
                }
            }
            observe(self.source.follower, &mut self.source.database).await?;
        }
    }

    async fn run(&mut self) -> Result<()> {
        let follower = self.source.follower;
        self.cursor().await?;
        let slot = follower.temporary_slot();
        let mut snapshot = self.source.snapshot(&slot, true).await?;
        let start = snapshot.position;
        let backend = snapshot.backend.clone();
        let comparing = async {
            self.await_position(start).await?;
            self.compare_table(&mut snapshot).await
        };
        let hashes = giving_way(follower, &backend, "the comparison", comparing).await?;
        snapshot.end().await?;
        self.find_extra_documents(&hashes).await?;
        let n_suspects = self.findings.differences.len();
        if n_suspects > 0 {
            let end = self.cursor().await?.horizon();
            let stream = snapshot.into_stream(&slot, &follower.plan.slot).await?;
            let mut changed = ChangedKeys::new(stream, &self.source.table, start, end);
            while !changed.is_done() {
                let keys = changed.next(&mut self.source).await?;
                for key in keys.ok_or_else(|| {
                    Error::unavailable(
                        "the whole table has changed during the comparison: run it again",
                    )
                })? {
                    self.findings.differences.remove(&key.id);
                }
            }
        }
        if let n_changed @ 1.. = n_suspects - self.findings.differences.len() {
            follower.say(format_args!(
                "{n_changed} rows have changed during the comparison, and are left out"
            ));
        }
        Ok(())
    }

    async fn repair(&mut self, repairs: Vec<Change>) -> Result<()> {
        let mut repairs = repairs.into_iter().peekable();
        while repairs.peek().is_some() {
            let mut batch = Batch::default();
            while let Some(change) = repairs.next_if(|_| {
                batch.size.fits(Size {
                    rows: LOOKUP_ROWS,
                    bytes: self.source.follower.limit.bytes_max,
                })
            }) {
                batch.add(change);
            }
            while let Err(error) = self.replica.repair(&self.encode(&batch).await?).await {
                let key = body::refused_row(&batch, &error).ok_or_else(|| error.duplicate())?;
                self.source.follower.say(format_args!(
                    "cannot store the row {key}: {}",
                    error.message()
                ));
                batch.put_aside(key, error.message());
            }
        }
        Ok(())
    }
}

/// Prints the rows that differ. A repair can cross a change that the follower applies, so another comparison follows it, while they
/// become fewer.
pub(super) async fn verify(follower: &Follower<'_>) -> Result<Verdict> {
    let mut n_before = u64::MAX;
    loop {
        let mut comparison = Comparison::open(follower).await?;
        Box::pin(comparison.run()).await?;
        let Findings {
            n_rows,
            differences,
            n_unlisted,
            ..
        } = std::mem::take(&mut comparison.findings);
        let n_different = differences.len() as u64 + n_unlisted;
        for difference in differences.values() {
            follower.report(format_args!("{}", difference.description));
        }
        follower.report(format_args!(
            "compared {n_rows} rows, and found {n_different} differences"
        ));
        let repairs = Vec::from_iter(
            differences
                .into_values()
                .filter_map(|difference| difference.repair),
        );
        if n_different == 0 {
            return Ok(Verdict::Equal);
        }
        if repairs.is_empty() || n_different >= n_before {
            return Ok(Verdict::Unstorable);
        }
        if !follower.args.repair {
            return Ok(Verdict::Repairable);
        }
        follower.report(format_args!("repairing {} of them", repairs.len()));
        comparison.repair(repairs).await?;
        n_before = n_different;
    }
}
