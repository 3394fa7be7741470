//! The settings of a session, which must not depend on those of the server, the database, the role or `options`.

use super::address::{Address, Host, SessionTarget};
use super::connection::{Connection, quote_text};
use crate::error::{Error, Result};

/// The name of every connection, by which PostgreSQL also chooses its synchronous standbys.
pub(super) const APPLICATION_NAME: &str = "elacsym";

/// The value of `idle_in_transaction_session_timeout`. It is no default, so it also shows that the settings have arrived.
const IDLE_TIMEOUT: &str = "601s";

/// The settings of a login: the forms of values and names, and time limits that must not end a copy.
const SETTINGS: &[(&str, &str)] = &[
    ("TimeZone", "UTC"),
    ("DateStyle", "ISO,YMD"),
    ("IntervalStyle", "postgres"),
    ("extra_float_digits", "3"),
    ("bytea_output", "hex"),
    ("standard_conforming_strings", "on"),
    ("array_nulls", "on"),
    ("quote_all_identifiers", "off"),
    ("default_transaction_isolation", r"read\ committed"),
    ("statement_timeout", "0"),
    ("idle_in_transaction_session_timeout", IDLE_TIMEOUT),
    ("lock_timeout", "0"),
    ("synchronous_commit", "local"),
    ("wal_sender_timeout", "60s"),
    ("tcp_keepalives_idle", "30"),
    ("jit", "off"),
];

/// The time limits that would make an older server refuse the login, each with the first version that has it.
const NEWER_LIMITS: [(&str, u32); 2] = [
    ("idle_session_timeout", 140_000),
    ("transaction_timeout", 170_000),
];

/// Runs under the inherited `search_path`, so every name has its schema.
const SESSION_SQL: &str = "SELECT pg_catalog.current_setting('server_version_num'),
    pg_catalog.current_setting('idle_in_transaction_session_timeout'),
    pg_catalog.pg_is_in_recovery(), pg_catalog.current_setting('transaction_read_only')";

pub(super) const POOLER_ADVICE: &str =
    "a pooler such as PgBouncer cannot be followed: use the direct address of the database";

/// Whether a value of `synchronous_standby_names` includes the follower.
pub(super) fn includes_follower(standby_names: &str) -> bool {
    standby_names
        .split([',', '(', ')'])
        .map(|name| name.trim().trim_matches('"'))
        .any(|name| name == "*" || name.eq_ignore_ascii_case(APPLICATION_NAME))
}

/// The `options` of a login. The follower's come last, and so override the user's.
pub(super) fn login_options(address: &Address) -> String {
    let own = SETTINGS
        .iter()
        .map(|(name, value)| format!("-c {name}={value}"));
    Vec::from_iter(address.options.clone().into_iter().chain(own)).join(" ")
}

/// Checks that a new session is of the wanted kind, and completes its settings. Errors: `InvalidRequest`; `Unavailable` if another host
/// may do.
pub(super) async fn prepare(
    connection: &mut Connection,
    address: &Address,
    host: &Host,
) -> Result<()> {
    let row = connection.run(SESSION_SQL).await?;
    let [version, idle_timeout, is_standby, is_read_only]: [String; 4] =
        row.try_into().unwrap_or_default();
    // Nothing may be set before this: a pooler would hand the session, with its empty `search_path`, to the application.
    if idle_timeout != IDLE_TIMEOUT {
        return Err(Error::invalid(format!(
            "{host} has dropped the settings of the login: {POOLER_ADVICE}"
        )));
    }
    let mismatch = if address.target >= SessionTarget::Primary && is_standby == "t" {
        Some("expected a primary, found a standby")
    } else if address.target == SessionTarget::ReadWrite && is_read_only == "on" {
        Some(
            "expected a session that may write, as `target_session_attrs` demands, found a read-only one",
        )
    } else {
        None
    };
    match mismatch {
        Some(problem) if address.hosts.len() > 1 => {
            return Err(Error::unavailable(format!("{host}: {problem}")));
        }
        Some(problem) => return Err(Error::invalid(format!("{host}: {problem}"))),
        None => {}
    }
    // Otherwise any role that may create a function or an operator in a schema of the path could have it run with the follower's rights.
    let mut sql = "SET search_path = ''".to_owned();
    let version: u32 = version.parse().unwrap_or_default();
    for (name, first_version) in NEWER_LIMITS {
        if version >= first_version {
            sql += &format!("; SET {name} = 0");
        }
    }
    connection.run(&sql).await.map(drop)
}

/// Runs a statement under the role's own `search_path`. The statement must name the schema of each of its functions and operators.
///
/// Planning a query reads the functions of the table's indexes, and a change of a publication runs the database's event triggers.
/// Their authors have relied on that path.
pub(crate) fn with_role_path(statement: &str) -> String {
    format!("SET LOCAL search_path TO DEFAULT; {statement}; SET LOCAL search_path = ''")
}

/// Runs statements that change the follower's own publication or event trigger, which a role that is read-only by default must not prevent.
pub(super) fn publication_change(statements: &str) -> String {
    format!("SET TRANSACTION READ WRITE; {}", with_role_path(statements))
}

/// Adds the schema in which the role's own `search_path` finds a table. Returns any other name unchanged.
pub(super) async fn qualify_table(connection: &mut Connection, name: &str) -> Result<String> {
    let mut unquoted_parts = name.split('"').step_by(2);
    if unquoted_parts.any(|part| part.contains('.')) {
        return Ok(name.to_owned());
    }
    let sql = format!(
        "BEGIN; SET LOCAL search_path TO DEFAULT; SELECT pg_catalog.to_regclass({})::pg_catalog.oid; COMMIT",
        quote_text(name)
    );
    let id = connection.run(&sql).await?.concat();
    if id.is_empty() {
        return Ok(name.to_owned());
    }
    let sql = format!("SELECT {}::oid::regclass", quote_text(&id));
    Ok(connection.run(&sql).await?.concat())
}

#[cfg(test)]
mod tests {
    use super::includes_follower;

    #[test]
    fn follower_is_a_synchronous_standby_by_a_star_or_by_its_name() {
        for names in ["*", "a, Elacsym", r#"ANY 1 (a, "*")"#, r#"2 ("elacsym",b)"#] {
            assert!(includes_follower(names), "{names}");
        }
        for names in ["", "FIRST 1 (a, elacsym_2)", r#""a*""#] {
            assert!(!includes_follower(names), "{names}");
        }
    }
}
