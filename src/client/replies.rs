//! The parts of replies that callers act on.

use serde::Deserialize;
use serde_json::Value;

use crate::error::{Error, Result};

/// A name that stands for a namespace.
#[derive(Debug, Deserialize)]
pub struct Alias {
    /// The alias.
    pub name: String,
    /// The namespace.
    pub namespace: String,
    /// The namespace before a switch.
    pub previous_namespace: Option<String>,
}

/// The reply to a write or a branch.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct WriteReply {
    /// The rows that were upserted, patched, deleted or branched.
    pub rows_affected: u64,
    /// Whether a partial write by filter has left rows that match.
    pub rows_remaining: bool,
}

/// The reply to a query.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct QueryReply {
    /// The rows; `None` for aggregates and for several queries.
    pub rows: Option<Vec<Value>>,
    /// The groups of a query with `group_by`.
    pub aggregation_groups: Vec<Value>,
    /// The replies to several queries.
    pub results: Vec<QueryReply>,
    /// The cursor of the next page.
    pub next_cursor: Option<String>,
    performance: Performance,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct Performance {
    embedding_incomplete: bool,
}

impl QueryReply {
    /// Takes the rows of a query that ranks. Errors: `Unavailable` if the reply has no list of rows.
    pub fn take_rows(&mut self) -> Result<Vec<Value>> {
        self.rows
            .take()
            .ok_or_else(|| Error::unavailable("the server has returned no rows"))
    }

    /// Whether the query has searched vectors that a backfill has yet to complete.
    pub fn lacks_vectors(&self) -> bool {
        self.performance.embedding_incomplete
    }
}

/// The backups of a namespace.
#[derive(Debug, Deserialize)]
pub struct Backups {
    /// The backups, oldest first.
    pub backups: Vec<Value>,
    /// The names of the backups whose records cannot be read.
    #[serde(default)]
    pub unreadable: Vec<String>,
}
