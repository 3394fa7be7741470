//! A table as the catalog describes it, and whether it can be followed.

use serde::Deserialize;

use super::settings::with_role_path;
use crate::error::{Error, Result};

/// Describes the table `$1` and its publication `$2` as JSON. It takes no lock on the table, so it never waits for a migration.
pub(super) const DESCRIPTION_SQL: &str = include_str!("table.sql");

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct Column {
    pub(crate) name: String,
    pub(crate) number: i16,
    pub(crate) type_id: u32,
    pub(crate) modifier: i32,
    /// The type beneath domains and an array, and its modifier.
    pub(crate) base_type: String,
    pub(crate) base_modifier: i32,
    pub(crate) is_array: bool,
    /// A hash of the labels of an enum, which can be renamed without a change to any row.
    pub(crate) labels: Option<String>,
    /// A hash of the composite types and enums within its type, which decide how a value is printed.
    pub(crate) definition: Option<String>,
    /// For a column of the key, the schema of its comparison operators, unless that is `pg_catalog`.
    pub(crate) operator_schema: Option<String>,
    /// The type in which its values are compared, where PostgreSQL infers none: a composite type, or an enum beneath a domain.
    pub(crate) comparison_type: Option<String>,
    /// The id of its collation, or 0.
    pub(crate) collation: u32,
    /// The transaction that last altered it.
    pub(crate) version: String,
    pub(crate) is_generated: bool,
    is_virtual: bool,
    pub(crate) is_readable: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub(crate) struct Table {
    pub(crate) id: u32,
    /// With its schema, and quoted for SQL.
    pub(crate) name: String,
    kind: char,
    /// The number of its file, which a rewrite changes.
    pub(crate) file: u32,
    /// A hash of its partitions and their files. Attaching, detaching or truncating one sends no rows.
    pub(crate) partitions: Option<String>,
    /// A hash of the transactions that attached the partitions, which tells of one that was detached for a while.
    pub(crate) attachments: String,
    /// The tables that inherit from it, other than partitions.
    pub(crate) children: Vec<String>,
    /// The columns of the primary key, or else of the index that is the replica identity.
    pub(crate) key: Vec<i16>,
    /// The id of the key's constraint, if a replica identity is `FULL`. Rows may have shared a key between one constraint and the next.
    pub(crate) key_id: Option<u32>,
    is_key_primary: bool,
    is_key_deferrable: bool,
    /// The table or a partition, if its changes are not in the log.
    unlogged_part: Option<String>,
    /// The table or a partition, if the log does not name its changed rows by the key.
    part_without_key: Option<String>,
    /// The table or a partition, if its replica identity has a virtual generated column.
    part_with_virtual_identity: Option<String>,
    pub(super) can_publish_generated: bool,
    pub(super) may_publish: bool,
    pub(super) has_row_security: bool,
    /// The identity of the publication, if that has all changes of the table.
    pub(crate) publication: Option<String>,
    pub(super) publication_lacks_generated: bool,
    /// The ids of the enums and composite types within its columns, which a migration alters without a lock on the table.
    pub(super) alterable_types: Vec<u32>,
    pub(crate) columns: Vec<Column>,
}

impl Table {
    pub(crate) fn is_partitioned(&self) -> bool {
        self.kind == 'p'
    }

    /// Whether PostgreSQL can send the changes of a column.
    pub(crate) fn can_send(&self, column: &Column) -> bool {
        !column.is_generated || (self.can_publish_generated && !column.is_virtual)
    }

    /// The table in a `FROM`, without those that inherit from it.
    pub(crate) fn source(&self) -> String {
        let only = if self.is_partitioned() { "" } else { "ONLY " };
        format!("{only}{}", self.name)
    }

    /// The statement that takes the locks of a query. `LOCK TABLE` would need the right to read every column.
    pub(super) fn lock_sql(&self) -> String {
        with_role_path(&format!("SELECT FROM {} LIMIT 0", self.source()))
    }

    /// The statement that makes the key the replica identity of the table or of a partition.
    fn identity_sql(&self, part: &str) -> String {
        let identity = if self.is_key_primary {
            "DEFAULT"
        } else {
            "USING INDEX ..."
        };
        format!("ALTER TABLE {part} REPLICA IDENTITY {identity}")
    }

    /// Publishing a table without a fit key makes the application's own updates fail. Errors: `InvalidRequest`.
    pub(crate) fn check(&self) -> Result<()> {
        let name = &self.name;
        let problem = if !matches!(self.kind, 'r' | 'p') {
            "expected a table, found a view or another object: follow the table beneath it"
                .to_owned()
        } else if let Some(part) = &self.unlogged_part {
            format!("{part} is not in PostgreSQL's log: run ALTER TABLE {part} SET LOGGED")
        } else if self.key.is_empty() {
            format!(
                "expected a primary key, found none: run ALTER TABLE {name} ADD PRIMARY KEY (...)"
            )
        } else if self.is_key_deferrable {
            "its primary key is DEFERRABLE, which logical replication cannot use: create the key anew without that".to_owned()
        } else if let Some(part) = &self.part_without_key {
            format!(
                "the replica identity of {part} lacks the table's key: run {}",
                self.identity_sql(part)
            )
        } else if let Some(part) = &self.part_with_virtual_identity {
            format!(
                "{part} has REPLICA IDENTITY FULL and a virtual generated column, so a publication would make PostgreSQL refuse its UPDATE and DELETE: run {}",
                self.identity_sql(part)
            )
        } else {
            return Ok(());
        };
        Err(Error::invalid(format!("cannot follow {name}: {problem}")))
    }
}
