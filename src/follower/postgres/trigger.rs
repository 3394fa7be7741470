//! The event trigger that withdraws a publication within the migration that makes the publication harmful. Without the trigger, `UPDATE`
//! and `DELETE` fail from that migration until a running follower notices.
//!
//! The trigger, the slot and the publication share one name.

use serde::Deserialize;

use super::lookout::{HARMFUL_SQL, Lookout};
use super::settings::publication_change;
use crate::error::Result;

#[derive(Debug, Clone, Copy, Deserialize)]
pub(crate) struct TriggerStatus {
    /// Also true of a trigger that an administrator has disabled, which the follower leaves so.
    pub(crate) exists: bool,
    pub(crate) has_schema: bool,
    /// Only a superuser may create or drop an event trigger.
    pub(crate) is_superuser: bool,
}

/// The schema of the trigger's function. PostgreSQL reserves names with `pg_` for its own schemas.
fn schema_of(name: &str) -> String {
    if name.starts_with("pg_") {
        format!("_{name}")
    } else {
        name.to_owned()
    }
}

/// Without `CASCADE` on the schema, nothing that another role has put there is dropped.
pub(crate) fn drop_trigger_sql(name: &str) -> String {
    let schema = schema_of(name);
    format!(
        "DROP EVENT TRIGGER IF EXISTS {name}; DROP FUNCTION IF EXISTS {schema}.withdraw(); DROP SCHEMA IF EXISTS {schema}"
    )
}

/// The statements that create the trigger, on one line.
///
/// The function runs for every role's migrations with a superuser's rights. So no error leaves the function, it hardly waits for another
/// migration's lock on the publication, and `session_replication_role` keeps other event triggers from running with those rights.
pub(crate) fn create_trigger_sql(name: &str) -> String {
    let schema = schema_of(name);
    let harmful = HARMFUL_SQL.replace("$1", &format!("'{{{name}}}'"));
    let sql = format!(
        "{drop}; CREATE SCHEMA {schema};
        CREATE FUNCTION {schema}.withdraw() RETURNS pg_catalog.event_trigger LANGUAGE plpgsql SECURITY DEFINER
        SET search_path = pg_catalog, pg_temp SET lock_timeout = '5ms' SET jit = off AS $$
        DECLARE former text := current_setting('session_replication_role');
            may_set bool := has_parameter_privilege('session_replication_role', 'SET');
        BEGIN
            IF EXISTS (SELECT FROM pg_event_trigger_ddl_commands() HAVING bool_and(coalesce(schema_name, '') = 'pg_temp')) THEN RETURN; END IF;
            IF EXISTS ({harmful}) THEN
                IF may_set THEN SET LOCAL session_replication_role = replica; END IF;
                DROP PUBLICATION IF EXISTS {name};
                IF may_set THEN PERFORM set_config('session_replication_role', former, true); END IF;
                RAISE NOTICE 'dropped the publication {name}, which would stop UPDATE and DELETE: Elacsym will copy its table again';
            END IF;
        EXCEPTION WHEN OTHERS THEN RAISE WARNING 'cannot withdraw the publication {name}: %', SQLERRM;
        END $$;
        CREATE EVENT TRIGGER {name} ON ddl_command_end EXECUTE FUNCTION {schema}.withdraw();
        ALTER EVENT TRIGGER {name} ENABLE ALWAYS",
        drop = drop_trigger_sql(name)
    );
    Vec::from_iter(sql.split_whitespace()).join(" ")
}

impl Lookout<'_> {
    pub(crate) async fn trigger_status(&self, name: &str) -> Result<TriggerStatus> {
        let sql = format!(
            "SELECT json_build_object('exists', EXISTS (SELECT FROM pg_event_trigger WHERE evtname = '{name}'),
                'has_schema', to_regnamespace('{}') IS NOT NULL, 'is_superuser', current_setting('is_superuser')::bool)",
            schema_of(name)
        );
        self.ask(&sql).await
    }

    pub(crate) async fn create_trigger(&self, name: &str) -> Result<()> {
        self.ask(&publication_change(&create_trigger_sql(name)))
            .await
    }

    pub(crate) async fn drop_trigger(&self, name: &str) -> Result<()> {
        self.ask(&publication_change(&drop_trigger_sql(name))).await
    }
}
