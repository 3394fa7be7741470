//! The ordinary connection of one followed table: the checks of the database, its catalog, and the slot with its publication.

use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::address::Address;
use super::charset::{CHARACTERS_SQL, Charset, UNCHECKED_NAMES_SQL};
use super::connection::{Connection, ask, quote_name, quote_text};
use super::lookout::{Backend, publish_generated_sql, transactions_sql};
use super::settings::{includes_follower, publication_change, qualify_table, with_role_path};
use super::table::{Column, DESCRIPTION_SQL, Table};
use crate::error::{Error, Result};
use crate::types::position::Lsn;

const VERSION_MIN: u32 = 150_000;
/// A follower that is frozen loses its connection after `idle_session_timeout`, and so lets another take over.
const SESSION_SQL: &str = "SET lock_timeout = '30s'; SET idle_session_timeout = '60s'; SET plan_cache_mode = force_generic_plan";

const STATUS_SQL: &str = "SELECT json_build_object('inserted', (pg_current_wal_insert_lsn() - '0/0')::int8,
    'confirmed', (confirmed_flush_lsn - '0/0')::int8, 'restart', (restart_lsn - '0/0')::int8,
    'is_lost', coalesce(wal_status = 'lost', false))
    FROM (SELECT) one LEFT JOIN pg_replication_slots ON slot_name = $1 AND database = current_database()";

const SETUP_SQL: &str = "SELECT json_build_object('is_standby', pg_is_in_recovery(), 'wal_level', current_setting('wal_level'),
    'may_replicate', (SELECT rolsuper OR rolreplication FROM pg_roles WHERE rolname = current_user)
        OR EXISTS (SELECT FROM pg_roles WHERE rolname = 'rds_replication' AND pg_has_role(oid, 'USAGE')),
    'slots', coalesce((SELECT json_agg(slot_name) FROM pg_replication_slots), '[]'),
    'slots_max', current_setting('max_replication_slots')::int,
    'keeps_all_wal', current_setting('max_slot_wal_keep_size') = '-1')";

#[derive(Deserialize)]
struct Setup {
    is_standby: bool,
    wal_level: String,
    may_replicate: bool,
    slots: Vec<String>,
    slots_max: usize,
    keeps_all_wal: bool,
}

/// The end of the log, and the place of a slot in it.
#[derive(Debug, Clone, Copy, Default, Deserialize)]
pub(crate) struct SlotStatus {
    pub(crate) inserted: Lsn,
    confirmed: Option<Lsn>,
    restart: Option<Lsn>,
    is_lost: bool,
}

impl SlotStatus {
    pub(crate) fn exists(self) -> bool {
        self.confirmed.is_some() || self.restart.is_some()
    }

    pub(crate) fn retained_bytes(self) -> u64 {
        self.restart
            .map_or(0, |restart| self.inserted.0.saturating_sub(restart.0))
    }

    pub(crate) fn lag_bytes(self) -> u64 {
        self.confirmed
            .map_or(0, |confirmed| self.inserted.0.saturating_sub(confirmed.0))
    }

    /// The reason why the slot cannot send all that follows `position`, if it cannot.
    pub(crate) fn gap_after(self, position: Lsn) -> Option<&'static str> {
        match self.confirmed {
            None => Some("the slot is gone"),
            Some(_) if self.is_lost => Some("the slot has lost WAL"),
            Some(confirmed) if confirmed > position => Some("the slot is ahead of the namespace"),
            Some(_) if position > self.inserted => Some("the database is behind the namespace"),
            Some(_) => None,
        }
    }
}

pub(crate) struct Database<'a> {
    pub(crate) address: &'a Address,
    pub(crate) connection: Connection,
    /// The table as the user has named it, with the schema in which it was found.
    pub(crate) table_name: String,
    /// The name of the slot and of the publication.
    pub(crate) slot: &'a str,
    pub(crate) backend: Backend,
}

impl<'a> Database<'a> {
    /// Errors: `InvalidRequest` for a refused login or an old version; `Unavailable`.
    pub(crate) async fn open(
        address: &'a Address,
        table_name: &'a str,
        slot: &'a str,
    ) -> Result<Self> {
        let mut connection = Connection::open(address, false).await?;
        let table_name = qualify_table(&mut connection, table_name).await?;
        let mut database = Self {
            address,
            connection,
            table_name,
            slot,
            backend: Backend::default(),
        };
        let version: u32 = database.ask("SHOW server_version_num").await?;
        if version < VERSION_MIN {
            return Err(Error::invalid(format!(
                "{address}: expected version 15 or later, found {}: upgrade it",
                version / 10_000
            )));
        }
        let sql = format!(
            "{SESSION_SQL}; PREPARE status(name) AS {STATUS_SQL}; PREPARE description(text, name) AS {DESCRIPTION_SQL}"
        );
        database.ask::<()>(&sql).await?;
        database.ask::<()>(UNCHECKED_NAMES_SQL).await?;
        database.backend = Backend::of(&mut database.connection).await?;
        Ok(database)
    }

    async fn ask<T: DeserializeOwned>(&mut self, sql: &str) -> Result<T> {
        ask(&mut self.connection, sql).await
    }

    pub(crate) async fn encoding(&mut self) -> Result<String> {
        self.ask("SELECT to_json(getdatabaseencoding())").await
    }

    /// Reads the characters of the database's encoding, which takes up to half a second.
    pub(crate) async fn charset(&mut self, encoding: &str) -> Result<Charset> {
        match Charset::plain(encoding) {
            Some(charset) => Ok(charset),
            None => Charset::parse(encoding, &self.ask::<String>(CHARACTERS_SQL).await?),
        }
    }

    /// Describes the table as it is now. Errors: `InvalidRequest` if there is none.
    pub(crate) async fn describe(&mut self) -> Result<Table> {
        self.find().await?.ok_or_else(|| self.missing_table())
    }

    /// Describes the table, if there is one.
    pub(crate) async fn find(&mut self) -> Result<Option<Table>> {
        self.describe_after("").await
    }

    /// Like [`describe`](Self::describe), after any migration whose commit the stream may have passed: that is in the log before
    /// it is visible, and holds its lock until then.
    pub(crate) async fn describe_locked(&mut self, table: &Table) -> Result<Table> {
        let table = self
            .describe_after(&format!("{};", table.lock_sql()))
            .await?;
        table.ok_or_else(|| self.missing_table())
    }

    /// Names the unfinished transactions that have altered a type within the table's columns, if there are any. A migration locks an
    /// enum as an object, and a composite type as a relation. No statement waits for the first lock without altering the enum too.
    pub(crate) async fn type_migrations(&mut self, table: &Table) -> Result<Option<String>> {
        if table.alterable_types.is_empty() {
            return Ok(None);
        }
        let holders = format!(
            "ARRAY(SELECT coalesce(pid, 0) FROM pg_locks, pg_type altered
                WHERE altered.oid = ANY (ARRAY{:?}::oid[]) AND granted
                    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
                    AND (classid = 'pg_type'::regclass AND objid = altered.oid AND mode = 'ExclusiveLock'
                        OR relation = altered.typrelid AND mode = 'AccessExclusiveLock'))",
            table.alterable_types
        );
        self.ask(&format!("SELECT to_json(({}))", transactions_sql(&holders)))
            .await
    }

    async fn describe_after(&mut self, statement: &str) -> Result<Option<Table>> {
        let sql = format!(
            "{statement} EXECUTE description({}, {})",
            quote_text(&self.table_name),
            quote_text(self.slot)
        );
        self.ask(&sql).await
    }

    pub(crate) fn missing_table(&self) -> Error {
        Error::invalid(format!(
            "table `{}` was not found in the database `{}`: give it as SCHEMA.TABLE, with capital letters in double quotes, and check that the role has USAGE on the schema",
            self.table_name, self.address.database
        ))
    }

    /// Checks that the table can be followed with these columns, beside the tables of `all_slots`. Returns whether a slot may fill
    /// the disk. Errors: `InvalidRequest` with every statement that is needed.
    pub(crate) async fn check_setup(
        &mut self,
        table: &Table,
        columns: &[Column],
        all_slots: &[&str],
    ) -> Result<bool> {
        let setup: Setup = self.ask(SETUP_SQL).await?;
        if setup.is_standby {
            return Err(Error::invalid(format!(
                "{}: expected a primary, found a standby: connect to the primary",
                self.address
            )));
        }
        let user = quote_name(&self.address.user);
        let n_slots = setup.slots.len()
            + all_slots
                .iter()
                .filter(|slot| setup.slots.iter().all(|name| name != *slot))
                .count();
        let closed_schemas = self.closed_schemas(columns).await?;
        let steps = [
            (
                setup.wal_level != "logical",
                "ALTER SYSTEM SET wal_level = logical;  -- and restart PostgreSQL".to_owned(),
            ),
            (
                n_slots > setup.slots_max,
                format!(
                    "ALTER SYSTEM SET max_replication_slots = {0};  -- also max_wal_senders, and restart PostgreSQL",
                    n_slots + all_slots.len()
                ),
            ),
            (
                !setup.may_replicate,
                format!(
                    "ALTER ROLE {user} REPLICATION;  -- on RDS: GRANT rds_replication TO {user};"
                ),
            ),
            (
                columns.iter().any(|column| !column.is_readable),
                format!("GRANT SELECT ON {} TO {user};", table.name),
            ),
            (
                !closed_schemas.is_empty(),
                format!("GRANT USAGE ON SCHEMA {closed_schemas} TO {user};"),
            ),
            (
                table.has_row_security,
                format!("ALTER ROLE {user} BYPASSRLS;"),
            ),
            (
                table.publication.is_none() && !table.may_publish,
                self.administrator_sql(table),
            ),
            (
                table.publication_lacks_generated
                    && columns.iter().any(|column| column.is_generated),
                format!("{};", publish_generated_sql(self.slot)),
            ),
        ];
        let steps = String::from_iter(
            steps
                .into_iter()
                .filter(|(is_needed, _)| *is_needed)
                .map(|(_, sql)| format!("\n  {sql}")),
        );
        if !steps.is_empty() {
            return Err(Error::invalid(format!(
                "cannot follow {} yet. As an administrator of the database, run:{steps}",
                table.name
            )));
        }
        Ok(setup.keeps_all_wal)
    }

    /// Lists the schemas of the key's operators that the role may not use. Only a resumed copy or a lookup would notice.
    async fn closed_schemas(&mut self, columns: &[Column]) -> Result<String> {
        let mut closed_schemas = Vec::new();
        for schema in columns.iter().flat_map(|column| &column.operator_schema) {
            let name = quote_text(schema);
            let sql = format!("SELECT to_json(has_schema_privilege({name}, 'USAGE'))");
            if !self.ask::<bool>(&sql).await? {
                closed_schemas.push(quote_name(schema));
            }
        }
        Ok(closed_schemas.join(", "))
    }

    /// Whether the follower's replication connection may become a synchronous standby.
    pub(crate) async fn takes_follower_for_standby(&mut self) -> Result<bool> {
        let names: String = self
            .ask("SELECT to_json(current_setting('synchronous_standby_names'))")
            .await?;
        Ok(includes_follower(&names))
    }

    pub(crate) async fn has_free_slot(&mut self) -> Result<bool> {
        let setup: Setup = self.ask(SETUP_SQL).await?;
        Ok(setup.slots.len() < setup.slots_max)
    }

    /// A publication without a column list or a row filter, and with generated columns, forbids its table the least.
    fn publication_sql(&self, table: &Table) -> String {
        let generated = if table.can_publish_generated {
            ", publish_generated_columns = stored"
        } else {
            ""
        };
        format!(
            "CREATE PUBLICATION {} FOR TABLE {} WITH (publish_via_partition_root = true{generated})",
            self.slot,
            table.source()
        )
    }

    /// The statements by which another role publishes the table. As the owner, the follower can withdraw the publication.
    fn administrator_sql(&self, table: &Table) -> String {
        format!(
            "DROP PUBLICATION IF EXISTS {0}; {1}; ALTER PUBLICATION {0} OWNER TO {2};",
            self.slot,
            self.publication_sql(table),
            quote_name(&self.address.user)
        )
    }

    /// Publishes the table, and describes it again. The publication may have waited for a migration, so it commits only if the table
    /// is still fit under its lock. After an error, the connection must be closed.
    pub(crate) async fn publish(&mut self, table: &Table) -> Result<Table> {
        if !table.may_publish {
            return Err(Error::invalid(format!(
                "cannot publish {}. As an administrator of the database, run: {}",
                table.name,
                self.administrator_sql(table)
            )));
        }
        self.drop_publication().await?;
        let creation = with_role_path(&self.publication_sql(table));
        self.ask::<()>(&format!("BEGIN; {creation}")).await?;
        let table = self.describe().await?;
        table.check()?;
        self.ask::<()>("COMMIT").await?;
        Ok(table)
    }

    /// Whether the follower's role owns the publication; `None` if there is none.
    pub(crate) async fn owns_publication(&mut self) -> Result<Option<bool>> {
        self.ask(&format!("SELECT to_json(pg_has_role(pubowner, 'USAGE')) FROM pg_publication WHERE pubname = '{}'", self.slot)).await
    }

    pub(crate) async fn drop_publication(&mut self) -> Result<()> {
        let sql = format!("DROP PUBLICATION IF EXISTS {}", self.slot);
        self.ask(&publication_change(&sql)).await
    }

    pub(crate) async fn drop_slot(&mut self) -> Result<()> {
        self.ask(&format!("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '{}'", self.slot)).await
    }

    /// Drops the slot unless somebody reads it. Returns whether it has.
    pub(crate) async fn drop_idle_slot(&mut self) -> Result<bool> {
        self.ask(&format!("SELECT to_json(count(pg_drop_replication_slot(slot_name)) > 0) FROM pg_replication_slots WHERE slot_name = '{}' AND NOT active", self.slot)).await
    }

    fn lock_key(&self) -> u32 {
        xxhash_rust::xxh3::xxh3_64(self.slot.as_bytes()) as u32
    }

    /// Becomes the only user of the slot until this connection ends, unless another is. That spares two followers from undoing each
    /// other's copies; what keeps the documents right is the position.
    pub(crate) async fn try_lock(&mut self) -> Result<bool> {
        self.ask(&format!(
            "SELECT to_json(pg_try_advisory_lock({}::int8))",
            self.lock_key()
        ))
        .await
    }

    /// Ends the connections of another follower that hold the lock or read the slot.
    pub(crate) async fn disconnect_others(&mut self) -> Result<()> {
        let sql = format!(
            "SELECT to_json(count(pg_terminate_backend(pid, 5000))) FROM (
                SELECT active_pid FROM pg_replication_slots WHERE slot_name = '{}'
                UNION SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND granted AND (classid, objid::int8, objsubid) = (0, {}, 1)
                    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
            ) others(pid) WHERE pid <> pg_backend_pid()",
            self.slot,
            self.lock_key()
        );
        self.ask::<u64>(&sql).await.map(drop)
    }

    pub(crate) async fn status(&mut self) -> Result<SlotStatus> {
        self.ask(&format!("EXECUTE status('{}')", self.slot)).await
    }

    /// Commits an empty transaction. The stream reports no position inside a record that is not flushed, nor the start of a page.
    pub(crate) async fn flush_log(&mut self) -> Result<()> {
        self.ask::<String>("SELECT to_json(pg_logical_emit_message(true, 'elacsym', ''::text))")
            .await
            .map(drop)
    }
}
