//! All that a follower needs to go on. It is the cursor of the namespace's position, so it commits with the rows. Pure.

use serde::{Deserialize, Serialize};

use super::mapping::ColumnMap;
use super::postgres::Table;
use super::renames::ColumnNames;
use crate::types::position::{Lsn, Position};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum State {
    /// The namespace is empty, and has no slot yet.
    #[default]
    Preparing,
    Copying,
    Following,
    /// Another namespace is to take its place.
    Outdated,
    Stopped,
}

/// The things that can change without a message in the stream.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Shape {
    system: String,
    publication: Option<String>,
    partitions: Option<String>,
    pub(super) mapping: String,
    file: u32,
    revision: String,
    /// `None`, like the following fields, in the cursor of an older follower.
    attachments: Option<String>,
    types: Option<String>,
    /// The collations of the key, in whose order a copy resumes.
    collations: Option<Vec<u32>>,
    key_id: Option<u32>,
}

impl Shape {
    pub(super) fn of(system: &str, table: &Table, mapping: &ColumnMap) -> Self {
        Self {
            system: system.to_owned(),
            publication: table.publication.clone(),
            partitions: table.partitions.clone(),
            mapping: mapping.fingerprint(),
            file: table.file,
            revision: mapping.revision(),
            attachments: Some(table.attachments.clone()),
            types: Some(mapping.type_definitions()),
            key_id: table.key_id,
            collations: Some(Vec::from_iter(
                mapping.key_columns().iter().map(|column| column.collation),
            )),
        }
    }

    /// The reason why documents of this shape do not fit a later one, if they do not.
    pub(super) fn difference(&self, later: &Self) -> Option<&'static str> {
        [
            (
                self.system != later.system,
                "the database is another, or on another timeline",
            ),
            (
                self.publication != later.publication,
                "the table or its publication was replaced",
            ),
            (
                self.partitions != later.partitions
                    || (self.attachments.is_some() && self.attachments != later.attachments),
                "the partitions have changed",
            ),
            (
                self.mapping != later.mapping,
                "the columns or their flags have changed",
            ),
            (
                self.types.is_some() && self.types != later.types,
                "the type of a column was altered",
            ),
            (
                self.collations.is_some() && self.collations != later.collations,
                "the key has another collation",
            ),
            (
                self.key_id.is_some() && self.key_id != later.key_id,
                "the key was replaced, or the replica identity is no longer FULL",
            ),
            // Either alone changes no value: VACUUM FULL makes a new file, and SET DEFAULT alters a column.
            (
                self.file != later.file && self.revision != later.revision,
                "a column was rewritten",
            ),
        ]
        .into_iter()
        .find_map(|(differs, reason)| differs.then_some(reason))
    }
}

/// The first changes of a transaction that is too large for one commit.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Part {
    pub(super) transaction: Lsn,
    pub(super) changes: u64,
}

/// Stores hold it, and the console reads it: a new field needs a default.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Cursor {
    pub(super) database: String,
    pub(super) table: String,
    pub(super) state: State,
    pub(super) shape: Shape,
    /// The hashes of the attributes as the follower has declared them, by which the next copy tells flags from options set by hand.
    pub(super) declarations: Option<String>,
    /// `None` in the cursor of an older follower.
    pub(super) column_names: Option<ColumnNames>,
    /// The documents are the rows at this position, apart from `part`.
    pub(super) lsn: Lsn,
    pub(super) part: Option<Part>,
    /// During a copy, the key after which it goes on.
    pub(super) last_key: Vec<String>,
    pub(super) rows_copied: u64,
    /// The times that a row could not be stored, and the last of them.
    pub(super) rows_set_aside: u64,
    pub(super) last_set_aside: Option<String>,
    pub(super) retained_wal_bytes: u64,
    pub(super) lag_ms: u64,
    /// By the follower's clock.
    pub(super) committed_at: String,
    /// Makes each commit's position unique, so that it fences every other follower also where `lsn` stays.
    pub(super) nonce: String,
}

impl Cursor {
    pub(super) fn parse(position: &Position) -> Option<Self> {
        serde_json::from_str(position.cursor.as_deref()?).ok()
    }

    /// Only a whole table has an offset, for which queries wait.
    pub(super) fn to_position(&self) -> Position {
        Position {
            offset: (self.state == State::Following).then_some(self.lsn.0),
            cursor: serde_json::to_string(self).ok(),
        }
    }

    /// A position before which all transactions lie of which the documents show anything.
    pub(super) fn horizon(&self) -> Lsn {
        self.part
            .map_or(self.lsn, |part| Lsn(part.transaction.0 + 1))
    }
}
