//! Leaves the database alone while a table cannot be followed. Only a new copy can follow such a time, so the publication and the slot
//! are of no use, and the slot would fill the disk.

use super::cursor::{Cursor, State};
use super::follower::Follower;
use super::guard::remove_trigger;
use super::postgres::{Database, Table};
use super::replica::Replicas;
use crate::error::{Error, Result};

/// Drops the publication, the slot and the event trigger. The connection must have the follower's lock.
async fn release(follower: &Follower<'_>, database: &mut Database<'_>) -> Result<()> {
    let slot = &follower.plan.slot;
    match database.owns_publication().await? {
        Some(true) => {
            database.drop_publication().await?;
            follower.say(format_args!("withdrew the publication `{slot}`"));
        }
        Some(false) => follower.say_once(format!(
            "cannot withdraw the publication, which another role owns: as that role, run DROP PUBLICATION {slot}"
        )),
        None => {}
    }
    if database.drop_idle_slot().await? {
        follower.say(format_args!(
            "dropped the slot `{slot}`: the documents stay as they are until the table can be copied again"
        ));
    }
    remove_trigger(follower).await
}

/// Releases what an earlier follower has left for a table that is refused at the start. A publication of another table means that
/// `--table` was mistyped, and stays.
pub(super) async fn clean_up(
    follower: &Follower<'_>,
    database: &mut Database<'_>,
    table: &Table,
) -> Result<()> {
    let is_for_another_table =
        table.publication.is_none() && database.owns_publication().await?.is_some();
    if !is_for_another_table && database.try_lock().await? {
        release(follower, database).await?;
    }
    Ok(())
}

/// Marks the newest copy as outdated. Returns whether `--stop` has ended the following instead.
pub(super) async fn mark_outdated(follower: &Follower<'_>) -> Result<bool> {
    let mut replicas = Replicas::find(follower.client, &follower.plan.name).await?;
    let Some(replica) = replicas.all.last_mut() else {
        return Ok(false);
    };
    let state = replica.cursor().map(|cursor| cursor.state);
    if matches!(state, Some(State::Copying | State::Following)) {
        replica.mark(State::Outdated, &Cursor::default()).await?;
    }
    Ok(state == Some(State::Stopped))
}

/// Ends a session whose table has become unfit: with the reason, unless the following was stopped.
pub(super) async fn suspend(
    follower: &Follower<'_>,
    database: &mut Database<'_>,
    reason: Error,
) -> Result<()> {
    release(follower, database).await?;
    // A failure of the server must not hide the reason. The next session marks the copy.
    match mark_outdated(follower).await {
        Ok(true) if follower.has_started() => Ok(()),
        _ => Err(reason),
    }
}
