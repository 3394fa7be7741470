//! The start of a session: it goes on from the stored position if that still fits the database, and otherwise copies anew.

use std::sync::Arc;

use super::analysis::Samples;
use super::cursor::{Cursor, State};
use super::follower::Follower;
use super::guard::{giving_way, install_trigger};
use super::postgres::{Database, Snapshot};
use super::renames::ColumnNames;
use super::replica::{Replica, Replicas};
use super::session::{Session, Source, discard_unserved, observe, observing_slot};
use super::{options, refusal, settings};
use crate::error::{Error, Result};
use crate::runtime::clock::sleep_ms;
use crate::types::Clock;

/// The time between two attempts of a second follower to take over, milliseconds.
const STANDBY_MS: u64 = 500;

impl<'a> Source<'a> {
    fn new_cursor(&self, earlier: Option<&Cursor>) -> Cursor {
        let earlier_names = earlier.and_then(|cursor| cursor.column_names.as_ref());
        let names = self.mapping.numbered_names();
        Cursor {
            database: self.database.address.database.clone(),
            table: self.table.name.clone(),
            shape: self.shape(),
            declarations: Some(options::digests(&self.mapping.creation)),
            column_names: Some(ColumnNames::new(self.table.id, &names, earlier_names)),
            ..Cursor::default()
        }
    }

    /// The reason why a new copy may store values under other names than an old copy, if it may. Equal names prove nothing without
    /// the numbers of the columns, since two may have swapped their names.
    fn possible_renames(&self, old: Option<&Replica>, old_name: &str) -> Option<String> {
        let unknown = |cause: &str| {
            Some(format!(
                "{cause}, so columns may have been renamed since `{old_name}`"
            ))
        };
        let Some(old) = old else {
            return unknown("the last copy was deleted");
        };
        let Some(cursor) = old.cursor() else {
            return unknown("a restore or an undo has removed the position");
        };
        let names = self.mapping.numbered_names();
        let earlier = cursor.column_names.as_ref();
        match earlier.map(|earlier| earlier.renamed(self.table.id, &names)) {
            Some(Some(names)) if names.is_empty() => None,
            Some(Some(names)) => Some(format!(
                "the values of `{}` had other names up to `{old_name}`",
                names.join("`, `")
            )),
            // The user has chosen another table for this name.
            _ if !cursor.table.is_empty() && cursor.table != self.table.name => None,
            Some(None) => unknown("the table was replaced"),
            None => unknown("the last copy has no record of its columns"),
        }
    }

    /// Refuses a new copy after a rename that the user has not accepted. Keys and tokens hide attributes by name, and no server knows
    /// what a token or a later key hides. Errors: `InvalidRequest`; `Unavailable`.
    async fn check_renames(&mut self, replicas: &Replicas<'_>) -> Result<()> {
        let follower = self.follower;
        let old = replicas.all.last();
        // The alias outlasts a deleted copy.
        let Some(old_name) = old.map(Replica::name).or(replicas.served.as_ref()) else {
            return Ok(());
        };
        let old_name = old_name.as_str();
        let accepted = &follower.args.accept_renames;
        if accepted
            .iter()
            .any(|name| name == "all" || name == old_name)
        {
            return Ok(());
        }
        let Some(reason) = self.possible_renames(old, old_name) else {
            return Ok(());
        };
        // Waiting keeps no log, since the next copy begins with a new slot.
        self.database.drop_slot().await?;
        let is_stopped = refusal::mark_outdated(follower).await?;
        // The error then does not end the command, which may follow other tables.
        if !is_stopped {
            follower.note_start();
        }
        Err(Error::invalid(format!(
            "{reason}, and API keys and tokens hide attributes by name: make any that hides an old name hide the new one too, and \
             restart the follower with --accept-renames {old_name}"
        )))
    }

    /// The reason why a copy cannot go on, if it cannot.
    async fn obstacle(&mut self, cursor: Option<&Cursor>) -> Result<Option<&'static str>> {
        let Some(cursor) = cursor else {
            return Ok(Some("a restore or an undo has removed the position"));
        };
        Ok(match cursor.state {
            State::Preparing | State::Outdated | State::Stopped => {
                Some("the last one cannot be continued")
            }
            State::Copying if !self.database.has_free_slot().await? => {
                Some("no slot is free to resume the copy")
            }
            State::Copying | State::Following => cursor
                .shape
                .difference(&self.shape())
                .or(self.status.gap_after(cursor.lsn)),
        })
    }

    /// Makes an empty namespace beside the others, and a new slot. The namespace comes first, so that a refusal by the server leaves
    /// nothing in the database.
    async fn begin_copy(mut self, replicas: &mut Replicas<'a>) -> Result<(Session<'a>, Snapshot)> {
        let follower = self.follower;
        let earlier = replicas.all.last().and_then(Replica::cursor);
        let mut cursor = self.new_cursor(earlier.as_ref());
        let is_fresh = |replica: &mut Replica| {
            replica.cursor().is_some_and(|stored| {
                stored.state == State::Preparing && stored.shape.mapping == cursor.shape.mapping
            })
        };
        let replica = match replicas.all.pop_if(is_fresh) {
            Some(replica) => replica,
            None => {
                let samples = Samples::read(&mut self).await?;
                settings::create_successor(
                    follower,
                    replicas,
                    &self.mapping.creation,
                    &samples,
                    &cursor,
                )
                .await?
            }
        };
        // After a failover, the offset of the old copy could satisfy a query for a later transaction.
        for old in &mut replicas.all {
            if old
                .cursor()
                .is_none_or(|stored| stored.state != State::Outdated)
            {
                old.mark(State::Outdated, &cursor).await?;
            }
        }
        if replicas.served_replica().is_none() {
            replicas.rehearse_serving(replica.name()).await?;
        }
        follower.note_start();
        self.database.drop_slot().await?;
        // A key can read a copy by its own name, so one that would uncover a hidden column must stay empty. Without a slot, the
        // database keeps no log meanwhile.
        if replicas.served_replica().is_some() {
            replicas.rehearse_serving(replica.name()).await?;
        }
        install_trigger(follower).await?;
        if self.table.publication.is_none() {
            let backend = self.database.backend.clone();
            let publishing = self.database.publish(&self.table);
            self.table = giving_way(follower, &backend, "the publication", publishing).await?;
            self.mapping = follower.map(&self.table, Arc::clone(&self.mapping.charset))?;
            if self.mapping.fingerprint() != cursor.shape.mapping {
                return Err(Error::unavailable(
                    "the table was altered while it was published",
                ));
            }
        }
        let snapshot = self.snapshot(&follower.plan.slot, false).await?;
        cursor = Cursor {
            state: State::Copying,
            lsn: snapshot.position,
            ..self.new_cursor(earlier.as_ref())
        };
        Ok((
            Session {
                source: self,
                replica,
                cursor,
            },
            snapshot,
        ))
    }
}

/// Connects, and waits while another follower has the table.
async fn take_over<'a>(follower: &'a Follower<'a>) -> Result<Database<'a>> {
    let mut database = follower.connect().await?;
    if !database.try_lock().await? {
        follower.say(format_args!(
            "another follower uses the slot `{}`: waiting to take over",
            follower.plan.slot
        ));
        follower.note_start();
        while !database.try_lock().await? {
            // The follower that has the table reports the lag.
            follower.metrics.current_at_ms.set(follower.clock.now().0);
            sleep_ms(STANDBY_MS).await;
        }
    }
    Ok(database)
}

/// Runs one session, which ends without an error only if the following was stopped.
pub(super) async fn run(follower: &Follower<'_>) -> Result<()> {
    let mut database = take_over(follower).await?;
    observe(follower, &mut database).await?;
    let charset = follower.charset(&mut database).await?;
    let table = database
        .find()
        .await?
        .ok_or_else(|| database.missing_table());
    if let Err(reason) = table.and_then(|table| follower.map(&table, charset)) {
        return refusal::suspend(follower, &mut database, reason).await;
    }
    let mut source = Source::read(follower, database).await?;
    let mut replicas = Replicas::find(follower.client, &follower.plan.name).await?;
    let cursor = replicas.all.last().and_then(Replica::cursor);
    match &cursor {
        Some(cursor) if cursor.state == State::Stopped && follower.has_started() => return Ok(()),
        Some(cursor)
            if cursor.state != State::Stopped
                && (&cursor.database, &cursor.table)
                    != (&follower.address.database, &source.table.name) =>
        {
            return Err(Error::invalid(format!(
                "`{}` follows {} of the database `{}`: end that with --stop, or choose another --namespace",
                follower.plan.name, cursor.table, cursor.database
            )));
        }
        _ => {}
    }
    let obstacle = source.obstacle(cursor.as_ref()).await?;
    let mut session = match (replicas.all.pop_if(|_| obstacle.is_none()), cursor) {
        (Some(replica), Some(cursor)) => {
            follower.note_start();
            install_trigger(follower).await?;
            let lacks_names = cursor.column_names.is_none();
            let current = source.new_cursor(Some(&cursor));
            let cursor = Cursor {
                shape: current.shape,
                declarations: current.declarations,
                column_names: current.column_names,
                ..cursor
            };
            let mut session = Session {
                source,
                replica,
                cursor,
            };
            // A rename may come before the next change of a row.
            if lacks_names {
                session.replica.commit("", &session.cursor).await?;
            }
            if session.cursor.state == State::Copying {
                Box::pin(session.resume_copy()).await?;
            }
            session
        }
        _ => {
            Box::pin(source.check_renames(&replicas)).await?;
            if let Some(reason) = obstacle.filter(|_| !replicas.all.is_empty()) {
                follower.say(format_args!("copying the table again, since {reason}"));
            }
            let (mut session, snapshot) = Box::pin(source.begin_copy(&mut replicas)).await?;
            let preparation = async {
                session.commit(Default::default()).await?;
                discard_unserved(follower, &mut replicas).await
            };
            giving_way(follower, &snapshot.backend, "the copy", preparation).await?;
            Box::pin(session.copy(snapshot)).await?;
            session
        }
    };
    let handover = settings::hand_over(follower, &replicas, &session.replica);
    let lacks_quotas = observing_slot(follower, &mut session.source.database, handover).await?;
    replicas.serve(session.replica.name(), lacks_quotas).await?;
    Box::pin(session.stream(&mut replicas)).await
}
