//! The event trigger that withdraws a publication within the migration that makes the publication harmful. Without the trigger, `UPDATE`
//! and `DELETE` fail from that migration until a running follower notices.
//!
//! The trigger, its schema, the slot and the publication share one name.

use serde::Deserialize;

use super::lookout::Lookout;
use super::settings::publication_change;
use crate::error::Result;

/// Selects the publications among `$1` that forbid `UPDATE` and `DELETE` with any options. PostgreSQL demands a replica identity of each
/// logged table that holds rows, and no virtual column in that identity.
pub(super) const HARMFUL_SQL: &str = include_str!("harmful.sql");

#[derive(Debug, Clone, Copy, Deserialize)]
pub(in crate::cli::follow) struct TriggerStatus {
    /// Also true of a trigger that an administrator has disabled, which the follower leaves so.
    pub(in crate::cli::follow) exists: bool,
    /// Only a superuser may create or drop an event trigger.
    pub(in crate::cli::follow) is_superuser: bool,
}

/// Without `CASCADE` on the schema, nothing that another role has put there is dropped.
pub(in crate::cli::follow) fn drop_trigger_sql(name: &str) -> String {
    format!(
        "DROP EVENT TRIGGER IF EXISTS {name}; DROP FUNCTION IF EXISTS {name}.withdraw(); DROP SCHEMA IF EXISTS {name}"
    )
}

/// The statements that create the trigger, on one line.
///
/// The function runs for every role's migrations with a superuser's rights. So no error leaves the function, its wait for a lock ends
/// before PostgreSQL looks for a deadlock, and `session_replication_role` keeps other event triggers from running with those rights.
pub(in crate::cli::follow) fn create_trigger_sql(name: &str) -> String {
    let harmful = HARMFUL_SQL.replace("$1", &format!("'{{{name}}}'"));
    let sql = format!(
        "{drop}; CREATE SCHEMA {name};
        CREATE FUNCTION {name}.withdraw() RETURNS pg_catalog.event_trigger LANGUAGE plpgsql SECURITY DEFINER
        SET search_path = pg_catalog, pg_temp SET lock_timeout = '500ms' SET jit = off AS $$
        DECLARE former text := current_setting('session_replication_role');
        BEGIN
            IF EXISTS (SELECT FROM pg_event_trigger_ddl_commands() HAVING bool_and(coalesce(schema_name, '') = 'pg_temp')) THEN RETURN; END IF;
            IF EXISTS ({harmful}) THEN
                SET LOCAL session_replication_role = replica;
                DROP PUBLICATION IF EXISTS {name};
                PERFORM set_config('session_replication_role', former, true);
                RAISE NOTICE 'dropped the publication {name}, which would stop UPDATE and DELETE: Elacsym will copy its table again';
            END IF;
        EXCEPTION WHEN OTHERS THEN RAISE WARNING 'cannot withdraw the publication {name}: %', SQLERRM;
        END $$;
        CREATE EVENT TRIGGER {name} ON ddl_command_end EXECUTE FUNCTION {name}.withdraw();
        ALTER EVENT TRIGGER {name} ENABLE ALWAYS",
        drop = drop_trigger_sql(name)
    );
    Vec::from_iter(sql.split_whitespace()).join(" ")
}

impl Lookout<'_> {
    pub(in crate::cli::follow) async fn trigger_status(&self, name: &str) -> Result<TriggerStatus> {
        let sql = format!(
            "SELECT json_build_object('exists', EXISTS (SELECT FROM pg_event_trigger WHERE evtname = '{name}'),
                'is_superuser', current_setting('is_superuser')::bool)"
        );
        self.ask(&sql).await
    }

    pub(in crate::cli::follow) async fn create_trigger(&self, name: &str) -> Result<()> {
        self.ask(&publication_change(&create_trigger_sql(name)))
            .await
    }

    pub(in crate::cli::follow) async fn drop_trigger(&self, name: &str) -> Result<()> {
        self.ask(&publication_change(&drop_trigger_sql(name))).await
    }
}
