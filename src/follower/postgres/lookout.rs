//! A connection that watches what the followers of a process do to the database: their publications and their locks. Its queries lock
//! no table, so no migration holds them up.

use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;

use super::address::Address;
use super::connection::{Connection, ask, quote_text};
use super::settings::publication_change;
use crate::error::Result;

const SESSION_SQL: &str = "SET lock_timeout = '1s'; SET idle_session_timeout = '60s'; SET plan_cache_mode = force_generic_plan";

/// Selects the publications among `$1` that forbid `UPDATE` and `DELETE` with any options. PostgreSQL demands a replica identity of each
/// logged table that holds rows, and no virtual column in that identity.
pub(super) const HARMFUL_SQL: &str = include_str!("harmful.sql");

/// The process of PostgreSQL that serves a connection. After a restart its number alone may be that of an application's.
#[derive(Debug, Clone, Default, Deserialize)]
pub(crate) struct Backend {
    pid: i32,
    start: String,
}

impl Backend {
    pub(super) async fn of(connection: &mut Connection) -> Result<Self> {
        let sql = "SELECT json_build_object('pid', pid, 'start', concat(backend_start)) FROM pg_stat_get_activity(pg_backend_pid())";
        ask(connection, sql).await
    }

    /// A `FROM` with one row, named `own`, while the process lives.
    fn source(&self) -> String {
        format!(
            "(SELECT pid FROM pg_stat_get_activity({}) WHERE concat(backend_start) = {}) own",
            self.pid,
            quote_text(&self.start)
        )
    }
}

/// The waits for locks in which a backend takes part.
#[derive(Debug, Default, Deserialize)]
pub(crate) struct LockWaits {
    /// Whether another statement waits for the backend's lock on a table, a partition or an index.
    pub(crate) is_blocking: bool,
    /// The transactions for which the backend waits, in words.
    pub(crate) blockers: Option<String>,
}

/// A publication of updates or deletes.
#[derive(Debug, Deserialize)]
pub(crate) struct Publication {
    pub(crate) name: String,
    /// The transaction that last altered it.
    version: String,
    pub(crate) is_owned: bool,
    /// Whether it leaves out generated columns although PostgreSQL could send them. It then forbids `UPDATE` and `DELETE` once a
    /// replica identity has such a column.
    pub(crate) lacks_generated: bool,
    /// Whether it forbids `UPDATE` and `DELETE` on a table, and would with any options.
    pub(crate) is_harmful: bool,
}

/// Describes the publications among `$1`, as a list of [`Publication`].
fn publications_sql() -> String {
    format!(
        "SELECT coalesce(json_agg(json_build_object('name', pubname, 'version', xmin::text, 'is_owned', pg_has_role(pubowner, 'USAGE'),
            'lacks_generated', coalesce(to_jsonb(own) ->> 'pubgencols' = 'n', false), 'is_harmful', pubname IN ({HARMFUL_SQL}))), '[]')
        FROM pg_publication own WHERE pubname = ANY ($1) AND (pubupdate OR pubdelete)"
    )
}

/// A query that names the transactions of an array of processes, or gives null for none. Process 0 is a prepared transaction.
pub(super) fn transactions_sql(processes: &str) -> String {
    format!(
        "SELECT string_agg(DISTINCT CASE process WHEN 0 THEN 'a prepared transaction'
            ELSE concat('the transaction of process ', process, ' (' || nullif(application_name, '') || ')') END, ' and ')
        FROM unnest({processes}) process LEFT JOIN pg_stat_activity ON pid = process"
    )
}

/// The statement that adds the generated columns to a publication.
pub(crate) fn publish_generated_sql(publication: &str) -> String {
    format!("ALTER PUBLICATION {publication} SET (publish_generated_columns = stored)")
}

pub(crate) struct Lookout<'a> {
    address: &'a Address,
    /// `None` before the first query, and after one that failed or was cancelled.
    connection: Mutex<Option<Connection>>,
}

impl<'a> Lookout<'a> {
    pub(crate) fn new(address: &'a Address) -> Self {
        Self {
            address,
            connection: Mutex::new(None),
        }
    }

    /// Cancel safe.
    pub(super) async fn ask<T: DeserializeOwned>(&self, sql: &str) -> Result<T> {
        let mut idle = self.connection.lock().await;
        let mut connection = match idle.take() {
            Some(connection) => connection,
            None => {
                let mut connection = Connection::open(self.address, false).await?;
                let sql = format!(
                    "{SESSION_SQL}; PREPARE publications(name[]) AS {}",
                    publications_sql()
                );
                ask::<()>(&mut connection, &sql).await?;
                connection
            }
        };
        let answer = ask(&mut connection, sql).await?;
        *idle = Some(connection);
        Ok(answer)
    }

    /// The publications that exist among some.
    pub(crate) async fn publications(&self, names: &[&str]) -> Result<Vec<Publication>> {
        self.ask(&format!("EXECUTE publications('{{{}}}')", names.join(",")))
            .await
    }

    pub(crate) async fn withdraw(&self, publication: &Publication) -> Result<()> {
        let sql = format!("DROP PUBLICATION IF EXISTS {}", publication.name);
        self.ask(&publication_change(&sql)).await
    }

    /// Adds the generated columns. No change of a row is lost by that, so a comment lets `table.sql` report the identity from before,
    /// and no new copy follows.
    pub(crate) async fn publish_generated(&self, publication: &Publication) -> Result<()> {
        let Publication { name, version, .. } = publication;
        let sql = format!(
            "{}; COMMENT ON PUBLICATION {name} IS 'Continues version {version}'",
            publish_generated_sql(name)
        );
        self.ask(&publication_change(&sql)).await
    }

    pub(crate) async fn lock_waits(&self, backend: &Backend) -> Result<LockWaits> {
        let sql = format!(
            "SELECT json_build_object(
                'is_blocking', EXISTS (SELECT FROM pg_locks
                    WHERE CASE WHEN locktype = 'relation' AND NOT granted THEN own.pid = ANY (pg_blocking_pids(pid)) END),
                'blockers', ({})
            ) FROM {}",
            transactions_sql("pg_blocking_pids(own.pid)"),
            backend.source()
        );
        let waits: Option<LockWaits> = self.ask(&sql).await?;
        Ok(waits.unwrap_or_default())
    }

    /// Ends a backend of this process. One that sorts or waits would not notice that its connection was closed.
    pub(crate) async fn terminate(&self, backend: &Backend) -> Result<()> {
        let sql = format!(
            "SELECT to_json(pg_terminate_backend(pid)) FROM {}",
            backend.source()
        );
        self.ask::<Option<bool>>(&sql).await.map(drop)
    }
}
