//! The messages of the stream as changes to one table, and how far they have come. Pure.

use std::collections::BTreeMap;

use super::changes::Change;
use super::mapping::ColumnMap;
use super::postgres::{Cell, Column, Message, Relation, Table};
use crate::error::Result;
use crate::types::Timestamp;
use crate::types::position::Lsn;

pub(super) enum Event {
    Change(Change),
    /// A transaction has ended, or none was sent up to now.
    Progress,
    /// The database asks whether the follower lives.
    Ping,
    /// The rows that follow have other columns than the mapping, or are not named by its key.
    OtherColumns,
    Nothing,
}

pub(super) struct Decoder {
    table: u32,
    is_partitioned: bool,
    /// For each column of the mapping, its place in the rows of the stream.
    places: Vec<usize>,
    /// All transactions before this have been read, as of this time of the database.
    pub(super) reached: Lsn,
    pub(super) reached_at: Option<Timestamp>,
    /// The transaction that is being read.
    pub(super) transaction: Option<Lsn>,
}

fn place_of(mapping: &ColumnMap, relation: &Relation<'_>, column: &Column) -> Option<usize> {
    relation.columns.iter().position(|sent| {
        sent.type_id == column.type_id
            && sent.modifier == column.modifier
            && mapping.charset.decode(sent.name) == column.name
    })
}

/// Whether updates and deletes name their rows by the key. The catalog does not show a replica identity that was another for a while.
fn logs_key(mapping: &ColumnMap, relation: &Relation<'_>) -> bool {
    mapping.key_columns().iter().all(|column| {
        place_of(mapping, relation, column).is_some_and(|place| relation.columns[place].is_identity)
    })
}

/// Whether the columns are sent in the order of their numbers. The catalog does not show names that were swapped for a while.
fn keeps_order(mapping: &ColumnMap, places: &[usize]) -> bool {
    let numbers = mapping.columns.iter().map(|column| column.number);
    let places_by_number = BTreeMap::from_iter(numbers.zip(places));
    places_by_number.values().is_sorted()
}

impl Decoder {
    pub(super) fn new(table: &Table, start: Lsn) -> Self {
        Self {
            table: table.id,
            is_partitioned: table.is_partitioned(),
            places: Vec::new(),
            reached: start,
            reached_at: None,
            transaction: None,
        }
    }

    pub(super) fn decode(&mut self, mapping: &ColumnMap, bytes: &[u8]) -> Result<Event> {
        Ok(match Message::parse(bytes)? {
            Message::Begin(transaction) => {
                self.transaction = Some(transaction);
                Event::Nothing
            }
            Message::Commit { end, time } => {
                self.transaction = None;
                self.reach(end, time);
                Event::Progress
            }
            Message::Keepalive {
                end,
                time,
                needs_reply,
            } => {
                if self.transaction.is_none() {
                    self.reach(end, time);
                }
                if needs_reply {
                    Event::Ping
                } else {
                    Event::Nothing
                }
            }
            // A partition's rows are sent as the table's, but are logged with the partition's own replica identity.
            Message::Relation(relation)
                if (relation.table == self.table || self.is_partitioned)
                    && !logs_key(mapping, &relation) =>
            {
                Event::OtherColumns
            }
            Message::Relation(relation) if relation.table == self.table => {
                self.learn(mapping, &relation)
            }
            Message::Row { table, old, new } if table == self.table => {
                self.change(mapping, old.as_deref(), new.as_deref())?
            }
            Message::Truncate(tables) if tables.contains(&self.table) => {
                Event::Change(Change::Truncate)
            }
            _ => Event::Nothing,
        })
    }

    /// A stream that starts reads the log again from an earlier place, and reports that too.
    fn reach(&mut self, end: Lsn, time: Timestamp) {
        if end >= self.reached {
            (self.reached, self.reached_at) = (end, Some(time));
        }
    }

    fn learn(&mut self, mapping: &ColumnMap, relation: &Relation<'_>) -> Event {
        let places = mapping
            .columns
            .iter()
            .map(|column| place_of(mapping, relation, column));
        let Some(places) = places.collect::<Option<Vec<usize>>>() else {
            return Event::OtherColumns;
        };
        if !keeps_order(mapping, &places) {
            return Event::OtherColumns;
        }
        self.places = places;
        Event::Nothing
    }

    fn change(
        &self,
        mapping: &ColumnMap,
        old: Option<&[Cell<'_>]>,
        new: Option<&[Cell<'_>]>,
    ) -> Result<Event> {
        let (old, new) = (
            old.map(|cells| self.select(cells)),
            new.map(|cells| self.select(cells)),
        );
        let old_key = old.as_deref().map(|cells| mapping.key(cells)).transpose()?;
        let Some(mut new) = new else {
            return Ok(old_key.map_or(Event::Nothing, |key| Event::Change(Change::Delete(key))));
        };
        // The old row has a large key, and under `REPLICA IDENTITY FULL` every large value.
        for (cell, old_cell) in new.iter_mut().zip(old.into_iter().flatten()) {
            if *cell == Cell::Unchanged && old_cell != Cell::Null {
                *cell = old_cell;
            }
        }
        let row = mapping.row(&new)?;
        Ok(Event::Change(match old_key {
            Some(key) => Change::Update(key, row),
            None if new.contains(&Cell::Unchanged) => Change::Update(row.key.clone(), row),
            // An update with all values and the same key has the effect of an insert.
            None => Change::Insert(row),
        }))
    }

    fn select<'a>(&self, cells: &[Cell<'a>]) -> Vec<Cell<'a>> {
        self.places
            .iter()
            .map(|place| cells.get(*place).copied().unwrap_or(Cell::Null))
            .collect()
    }
}
