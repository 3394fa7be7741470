//! Keeps the follower's publications and locks from stopping the application's statements.
//!
//! PostgreSQL lets a migration take the replica identity from a published table, and then refuses each `UPDATE` and `DELETE` on that
//! table. An event trigger withdraws the publication within that migration. Since the trigger may be missing, the publications are also
//! watched beside all other work, whatever the state of the server and of the copies.

use super::follower::Follower;
use super::postgres::{
    Backend, Lookout, Publication, create_trigger_sql, drop_trigger_sql, publish_generated_sql,
};
use super::replica::Replicas;
use crate::error::{Error, Result};
use crate::runtime::clock::sleep_ms;

/// The time between two looks at the publications, and the time after a look that failed, milliseconds.
const PUBLICATION_POLL_MS: u64 = 100;
const RETRY_MS: u64 = 1_000;
/// The time between two looks at the locks, milliseconds. It is well below PostgreSQL's default `deadlock_timeout`.
const LOCK_POLL_MS: u64 = 250;

/// Refuses to begin following a table while that can stop the application or lose its commits, unless the risks are accepted. A table
/// that is followed already continues.
///
/// Errors: `InvalidRequest` with the SQL that removes the risks; `Unavailable`.
pub(super) async fn check_risks(
    follower: &Follower<'_>,
    keeps_all_wal: bool,
    may_be_standby: bool,
) -> Result<()> {
    if follower.args.accept_risks {
        return Ok(());
    }
    let name = &follower.plan.slot;
    let trigger = follower.lookout.trigger_status(name).await?;
    let mut steps = String::new();
    if keeps_all_wal {
        steps += "\n  -- Otherwise the slot of a stopped follower fills the disk. Choose a size that the disk can spare.\
                  \n  ALTER SYSTEM SET max_slot_wal_keep_size = '10GB';\n  SELECT pg_reload_conf();";
    }
    if may_be_standby {
        // Only a comment: with a name that no standby has, every commit would wait for ever.
        steps += "\n  -- Otherwise the follower can be the synchronous standby, and a failover loses confirmed commits.\
                  \n  -- Set synchronous_standby_names to the names of your real standbys, without `*` and `elacsym`.";
    }
    if !trigger.exists && !trigger.is_superuser {
        steps += "\n  -- Otherwise a migration can make UPDATE and DELETE fail. This needs a superuser.\n  ";
        steps += &create_trigger_sql(name);
        steps += ";";
    }
    if steps.is_empty()
        || !Replicas::find(follower.client, &follower.plan.name)
            .await?
            .all
            .is_empty()
    {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "following {} could stop your application or lose its commits. Pass --accept-risks, or as an administrator of the database, run:{steps}",
        follower.plan.table
    )))
}

/// Creates the event trigger, or tells an administrator how to. The table is followed either way.
pub(super) async fn install_trigger(follower: &Follower<'_>) -> Result<()> {
    let name = &follower.plan.slot;
    let status = follower.lookout.trigger_status(name).await?;
    if status.exists {
        return Ok(());
    }
    let reason = if status.is_superuser {
        match follower.lookout.create_trigger(name).await {
            Ok(()) => return Ok(()),
            Err(error) => error.message().to_owned(),
        }
    } else {
        "the role is no superuser".to_owned()
    };
    follower.say_once(format!(
        "warning: cannot create an event trigger: {reason}. If a migration takes the table's replica identity, UPDATE and DELETE fail until a follower notices. A superuser prevents that with: {};",
        create_trigger_sql(name)
    ));
    Ok(())
}

/// Drops the event trigger, or tells an administrator how to. A trigger without a publication does nothing.
pub(super) async fn remove_trigger(follower: &Follower<'_>) -> Result<()> {
    let name = &follower.plan.slot;
    let status = follower.lookout.trigger_status(name).await?;
    if !status.has_schema
        || (status.is_superuser && follower.lookout.drop_trigger(name).await.is_ok())
    {
        return Ok(());
    }
    follower.say_once(format!(
        "the event trigger stays. Once the table is no longer followed, a superuser drops the trigger with: {};",
        drop_trigger_sql(name)
    ));
    Ok(())
}

async fn make_harmless(follower: &Follower<'_>, publication: &Publication) -> Result<()> {
    let name = &publication.name;
    if publication.is_harmful && publication.is_owned {
        follower.lookout.withdraw(publication).await?;
        follower.say(format_args!(
            "withdrew the publication `{name}`, since PostgreSQL would refuse UPDATE and DELETE on its table"
        ));
    } else if publication.is_harmful {
        follower.say_once(format!(
            "warning: PostgreSQL refuses UPDATE and DELETE on the table of the publication `{name}`, which another role owns: as that role, run DROP PUBLICATION {name}"
        ));
    } else if publication.lacks_generated && publication.is_owned {
        follower.lookout.publish_generated(publication).await?;
        follower.say(format_args!(
            "added generated columns to the publication `{name}`, so that no replica identity with one stops UPDATE and DELETE"
        ));
    } else if publication.lacks_generated {
        follower.say_once(format!(
            "warning: PostgreSQL refuses UPDATE and DELETE on a table whose replica identity has a generated column, as FULL may, while its publication lacks such columns: as the owner, run {}",
            publish_generated_sql(name)
        ));
    } else if !publication.is_owned {
        follower.say_once(format!(
            "warning: another role owns the publication, so the follower cannot withdraw it if a migration makes it stop UPDATE and DELETE: run ALTER PUBLICATION {name} OWNER TO the follower's role"
        ));
    }
    Ok(())
}

/// Mends or withdraws each publication that could make PostgreSQL refuse a statement.
pub(super) async fn inspect_publications(
    lookout: &Lookout<'_>,
    followers: &[Follower<'_>],
) -> Result<()> {
    let names = Vec::from_iter(followers.iter().map(|follower| follower.plan.slot.as_str()));
    for publication in lookout.publications(&names).await? {
        for follower in followers {
            if follower.plan.slot == publication.name {
                make_harmless(follower, &publication).await?;
            }
        }
    }
    Ok(())
}

/// Inspects the publications until it is dropped.
pub(super) async fn watch_publications(
    lookout: &Lookout<'_>,
    followers: &[Follower<'_>],
) -> Result<()> {
    let mut last_failure = None;
    loop {
        let Err(error) = inspect_publications(lookout, followers).await else {
            last_failure = None;
            sleep_ms(PUBLICATION_POLL_MS).await;
            continue;
        };
        let failure = error.chain();
        if last_failure.as_ref() != Some(&failure)
            && let Some(follower) = followers.first()
        {
            follower.warn(format_args!(
                "cannot watch the publications: {failure}; trying again"
            ));
        }
        last_failure = Some(failure);
        sleep_ms(RETRY_MS).await;
    }
}

/// Returns once a statement waits for a lock of the backend. Until then it tells of each long wait of the backend itself.
async fn watch_locks(follower: &Follower<'_>, backend: &Backend, task: &str) -> Result<()> {
    let mut last_blockers = None;
    let mut is_told = false;
    loop {
        sleep_ms(LOCK_POLL_MS).await;
        let waits = follower.lookout.lock_waits(backend).await?;
        if waits.is_blocking {
            return Ok(());
        }
        if waits.blockers != last_blockers {
            last_blockers = waits.blockers;
            is_told = false;
        } else if !is_told && let Some(blockers) = &last_blockers {
            follower.say(format_args!("{task} waits for the end of {blockers}"));
            is_told = true;
        }
    }
}

/// Awaits work whose backend locks the table. A migration would wait for those locks, and all later queries behind the migration, so the
/// work is given up. After that error, the backend's connection is unfit.
pub(super) async fn giving_way<T>(
    follower: &Follower<'_>,
    backend: &Backend,
    task: &str,
    work: impl Future<Output = Result<T>> + Send,
) -> Result<T> {
    tokio::select! {
        biased;
        outcome = Box::pin(work) => return outcome,
        outcome = Box::pin(watch_locks(follower, backend, task)) => outcome?,
    }
    follower.lookout.terminate(backend).await?;
    Err(Error::unavailable(format!(
        "{task} has given way to a statement that needs the table alone"
    )))
}
