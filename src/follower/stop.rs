//! `--stop`: ends the following, so that the database keeps no WAL for it.

use super::cursor::{Cursor, State};
use super::follower::Follower;
use super::guard::remove_trigger;
use super::replica::{Replica, Replicas};
use crate::error::{Code, Error, Result};
use crate::runtime::clock::sleep_ms;

/// A running follower moves the position, and connects again.
const ATTEMPTS_MAX: u32 = 20;
const RETRY_MS: u64 = 100;

/// Marks the newest copy, which makes any running follower exit once it reads that.
async fn mark_stopped(follower: &Follower<'_>) -> Result<()> {
    let mut replicas = Replicas::find(follower.client, &follower.plan.name).await?;
    let stored = replicas
        .all
        .last()
        .and_then(Replica::cursor)
        .unwrap_or_default();
    if !stored.database.is_empty() && stored.database != follower.address.database {
        return Err(Error::invalid(format!(
            "`{}` follows the database `{}`, not `{}`: give the URL of that one",
            follower.plan.name, stored.database, follower.address.database
        )));
    }
    match replicas.all.last_mut() {
        Some(replica) => replica.mark(State::Stopped, &Cursor::default()).await,
        None => Ok(()),
    }
}

/// Drops the slot also if no server answers, since a full disk cannot wait.
pub(super) async fn stop(follower: &Follower<'_>) -> Result<()> {
    let mut database = follower.connect().await?;
    let mut n_attempts = 0;
    while !database.try_lock().await? {
        n_attempts += 1;
        if n_attempts > ATTEMPTS_MAX {
            return Err(Error::unavailable(
                "a follower keeps using the slot: end its process first",
            ));
        }
        database.disconnect_others().await?;
    }
    let mut marking = mark_stopped(follower).await;
    while n_attempts < ATTEMPTS_MAX
        && marking
            .as_ref()
            .is_err_and(|error| error.code() == Code::PositionChanged)
    {
        n_attempts += 1;
        sleep_ms(RETRY_MS).await;
        marking = mark_stopped(follower).await;
    }
    database.disconnect_others().await?;
    let had_slot = database.status().await?.exists();
    database.drop_slot().await?;
    let slot = &follower.plan.slot;
    if had_slot {
        follower.report(format_args!(
            "dropped the slot `{slot}`; the documents stay"
        ));
    } else {
        follower.report(format_args!("found no slot `{slot}`"));
    }
    if let Err(error) = database.drop_publication().await {
        follower.say(format_args!(
            "{}: as its owner, run DROP PUBLICATION {slot}",
            error.message()
        ));
    }
    remove_trigger(follower).await?;
    marking.map_err(|error| error.within("a follower that still runs will start again"))
}
