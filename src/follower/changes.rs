//! Changes to rows, and their net effect within one commit. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::postgres::UNDECODABLE;
use super::values::{Conversion, Loss};
use crate::types::position::Lsn;

/// The memory of a change and of each of its fields, beside their texts.
const CHANGE_BYTES: usize = 128;
const FIELD_BYTES: usize = 24;

/// The parts of values that are not kept, each with the place of its column.
pub(super) type Losses = BTreeSet<(usize, Loss)>;

/// The primary key of a row.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Key {
    /// The id of its document, as JSON.
    pub(super) id: String,
    /// The columns, as PostgreSQL prints them.
    pub(super) parts: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Field {
    Absent,
    /// As it was before an update.
    Unchanged,
    Json(String),
}

#[derive(Debug, Clone)]
pub(super) struct Row {
    pub(super) key: Key,
    /// A field for each attribute.
    pub(super) fields: Conversion<Vec<Field>>,
    pub(super) losses: Losses,
}

#[derive(Debug)]
pub(super) enum Change {
    Insert(Row),
    /// The key before, and the row after.
    Update(Key, Row),
    Delete(Key),
    Truncate,
}

impl Row {
    pub(super) fn bytes(&self) -> usize {
        let field_bytes = |field: &Field| {
            FIELD_BYTES
                + if let Field::Json(text) = field {
                    text.len()
                } else {
                    0
                }
        };
        self.key.bytes() + self.fields.iter().flatten().map(field_bytes).sum::<usize>()
    }
}

impl Key {
    pub(super) fn bytes(&self) -> usize {
        CHANGE_BYTES + self.id.len() + self.parts.iter().map(String::len).sum::<usize>()
    }
}

impl std::fmt::Display for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let parts = self
            .parts
            .iter()
            .map(|part| match part.strip_prefix(UNDECODABLE) {
                Some(escaped) => escaped.to_owned(),
                None => part.escape_debug().to_string(),
            });
        write!(f, "({:.200})", Vec::from_iter(parts).join(", "))
    }
}

/// The size of some changes, or a limit on it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Size {
    pub(super) rows: usize,
    pub(super) bytes: usize,
}

impl Size {
    pub(super) fn of(change: &Change) -> Self {
        let bytes = match change {
            Change::Insert(row) => row.bytes(),
            Change::Update(key, row) => key.bytes() + row.bytes(),
            Change::Delete(key) => key.bytes(),
            Change::Truncate => CHANGE_BYTES,
        };
        Self { rows: 1, bytes }
    }

    pub(super) fn plus(self, other: Self) -> Self {
        Self {
            rows: self.rows + other.rows,
            bytes: self.bytes + other.bytes,
        }
    }

    pub(super) fn fits(self, limit: Self) -> bool {
        self.rows <= limit.rows && self.bytes <= limit.bytes
    }
}

/// The newest version of a row.
#[derive(Debug)]
pub(super) struct Version {
    pub(super) fields: Vec<Field>,
    /// The document that was this row before the batch, and so has its unchanged fields.
    pub(super) stored_id: Option<String>,
    /// The vectors of that document's texts, by the name of their attribute, if the row has moved to another id with them.
    pub(super) vectors: Vec<(String, String)>,
}

impl Version {
    pub(super) fn is_partial(&self) -> bool {
        self.fields.contains(&Field::Unchanged)
    }

    /// Takes the unchanged fields from an earlier version.
    pub(super) fn complete(&mut self, earlier: impl Fn(usize) -> Field) {
        for (place, field) in self
            .fields
            .iter_mut()
            .enumerate()
            .filter(|(_, field)| **field == Field::Unchanged)
        {
            *field = earlier(place);
        }
    }
}

/// The net effect of changes, which becomes one write.
#[derive(Debug, Default)]
pub(super) struct Batch {
    /// Whether all documents are deleted first.
    pub(super) is_truncated: bool,
    /// `None` deletes a document.
    pub(super) rows: BTreeMap<Key, Option<Version>>,
    /// The rows that cannot be stored, each with the reason.
    pub(super) set_aside: Vec<String>,
    pub(super) losses: Losses,
    pub(super) size: Size,
    /// The transactions that it holds, whole or in part.
    pub(super) transactions: Vec<Lsn>,
}

impl Batch {
    pub(super) fn is_empty(&self) -> bool {
        self.size.rows == 0
    }

    pub(super) fn add(&mut self, change: Change) {
        self.size = self.size.plus(Size::of(&change));
        match change {
            Change::Insert(row) => self.put(None, row),
            Change::Update(old_key, row) => self.put(Some(old_key), row),
            Change::Delete(key) => drop(self.rows.insert(key, None)),
            Change::Truncate => {
                self.is_truncated = true;
                self.rows.clear();
            }
        }
    }

    fn put(&mut self, old_key: Option<Key>, row: Row) {
        let stored_id =
            (!self.is_truncated).then(|| old_key.as_ref().unwrap_or(&row.key).id.clone());
        let earlier = old_key.and_then(|key| self.rows.insert(key, None));
        let mut version = match row.fields {
            Ok(fields) => Version {
                fields,
                stored_id,
                vectors: Vec::new(),
            },
            Err(problem) => return self.put_aside(row.key, &problem),
        };
        self.losses.extend(row.losses);
        match earlier {
            Some(Some(earlier)) => {
                version.complete(|place| earlier.fields[place].clone());
                version.stored_id = earlier.stored_id;
            }
            // The earlier version was set aside, so only the table has the unchanged fields.
            Some(None) => version.stored_id = None,
            None => {}
        }
        self.rows.insert(row.key, Some(version));
    }

    /// Leaves a row out. Its document is deleted, since it would be out of date.
    pub(super) fn put_aside(&mut self, key: Key, problem: &str) {
        self.set_aside.push(format!("{key}: {problem:.300}"));
        self.rows.insert(key, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::SeededEntropy;
    use crate::types::Entropy;

    fn key(id: u128) -> Key {
        Key {
            id: id.to_string(),
            parts: vec![id.to_string()],
        }
    }

    /// Random inserts, deletes, truncations and changes of keys, whose large value is sent only by the insert.
    #[test]
    fn batch_applied_to_the_stored_rows_equals_the_table() {
        let entropy = SeededEntropy::new(1);
        let mut table = BTreeMap::<String, Field>::new();
        for round in 0..2_000 {
            let (stored, mut batch) = (table.clone(), Batch::default());
            for step in 0..entropy.next_u128() % 12 {
                let [old, new] = [(); 2].map(|()| key(entropy.next_u128() % 5));
                let row = |field| Row {
                    key: new.clone(),
                    fields: Ok(vec![field]),
                    losses: Losses::new(),
                };
                let is_free = !table.contains_key(&new.id) || old == new;
                match table.remove(&old.id) {
                    _ if step == 10 => {
                        table.clear();
                        batch.add(Change::Truncate);
                    }
                    Some(value) if is_free => {
                        table.insert(new.id.clone(), value);
                        batch.add(Change::Update(old, row(Field::Unchanged)));
                    }
                    Some(_) => batch.add(Change::Delete(old)),
                    None if is_free => {
                        let value = Field::Json(format!("{round}.{step}"));
                        table.insert(new.id.clone(), value.clone());
                        batch.add(Change::Insert(row(value)));
                    }
                    None => {}
                }
            }
            let mut found = if batch.is_truncated {
                BTreeMap::new()
            } else {
                stored.clone()
            };
            for (key, version) in batch.rows {
                found.remove(&key.id);
                if let Some(mut version) = version {
                    let stored_id = version.stored_id.clone().unwrap_or_default();
                    version.complete(|_| stored[&stored_id].clone());
                    found.insert(key.id, version.fields.remove(0));
                }
            }
            assert_eq!(found, table, "round {round}");
        }
    }
}
