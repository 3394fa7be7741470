//! A table as the catalog describes it, and whether it can be followed.

use serde::Deserialize;

use crate::error::{Error, Result};

/// Describes the table `$1` and its publication `$2` as JSON. It takes no lock on the table, so it never waits for a migration.
pub(super) const DESCRIPTION_SQL: &str = include_str!("table.sql");

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(in crate::cli::follow) struct Column {
    pub(in crate::cli::follow) name: String,
    pub(in crate::cli::follow) number: i16,
    pub(in crate::cli::follow) type_id: u32,
    pub(in crate::cli::follow) modifier: i32,
    /// The type beneath domains and an array, and its modifier.
    pub(in crate::cli::follow) base_type: String,
    pub(in crate::cli::follow) base_modifier: i32,
    pub(in crate::cli::follow) is_array: bool,
    /// A hash of the labels of an enum, which can be renamed without a change to any row.
    pub(in crate::cli::follow) labels: Option<String>,
    /// The transaction that last altered it.
    pub(in crate::cli::follow) version: String,
    pub(in crate::cli::follow) is_generated: bool,
    pub(in crate::cli::follow) is_readable: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(in crate::cli::follow) struct Table {
    pub(in crate::cli::follow) id: u32,
    /// With its schema, and quoted for SQL.
    pub(in crate::cli::follow) name: String,
    kind: char,
    is_logged: bool,
    /// The number of its file, which a rewrite changes.
    pub(in crate::cli::follow) file: u32,
    /// A hash of its partitions and their files. Attaching, detaching or truncating one sends no rows.
    pub(in crate::cli::follow) partitions: Option<String>,
    /// The columns of the primary key, or else of the index that is the replica identity.
    pub(in crate::cli::follow) key: Vec<i16>,
    is_key_deferrable: bool,
    /// Whether the log names each changed row by that key, in all partitions.
    is_key_logged: bool,
    pub(super) may_publish: bool,
    pub(super) has_row_security: bool,
    /// The identity of the publication, if that has all changes of the table.
    pub(in crate::cli::follow) publication: Option<String>,
    pub(in crate::cli::follow) columns: Vec<Column>,
}

impl Table {
    /// The table in a `FROM`, without those that inherit from it.
    pub(in crate::cli::follow) fn source(&self) -> String {
        let only = if self.kind == 'p' { "" } else { "ONLY " };
        format!("{only}{}", self.name)
    }

    /// Publishing a table without a fit key makes the application's own updates fail. Errors: `InvalidRequest`.
    pub(in crate::cli::follow) fn check(&self) -> Result<()> {
        let name = &self.name;
        let problem = if !matches!(self.kind, 'r' | 'p') {
            "expected a table, found a view or another object: follow the table beneath it"
                .to_owned()
        } else if !self.is_logged {
            format!("it is not in PostgreSQL's log: run ALTER TABLE {name} SET LOGGED")
        } else if self.key.is_empty() {
            format!(
                "expected a primary key, found none: run ALTER TABLE {name} ADD PRIMARY KEY (...)"
            )
        } else if self.is_key_deferrable {
            "its primary key is DEFERRABLE, which logical replication cannot use: create the key anew without that".to_owned()
        } else if !self.is_key_logged {
            format!(
                "its replica identity, or that of a partition, is not its primary key: run ALTER TABLE {name} REPLICA IDENTITY DEFAULT"
            )
        } else {
            return Ok(());
        };
        Err(Error::invalid(format!("cannot follow {name}: {problem}")))
    }
}
