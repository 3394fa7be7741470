//! The library's use of the access log, which it shares with the servers of its bucket. It reads the log only when it needs to.

use std::collections::BTreeMap;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::Mutex as AsyncMutex;

use crate::access_log;
use crate::boxed;
use crate::engine::{Creation, CreationGuard, Engine, ErasureReport};
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::format::access::{
    AccessChange, AccessCheckpoint, AccessEntry, ErasureRecord, LIBRARY_ACTOR,
};
use crate::types::NamespaceName;

/// A reader of the access log, which refuses the names of aliases to new namespaces, and tells the servers of erasures.
#[derive(Debug)]
pub(super) struct LibraryAccess {
    engine: Engine,
    /// The state at the last read; `None` before the first, and after one that failed.
    state: AsyncMutex<Option<AccessState>>,
}

/// The part of the log's state that concerns the library.
#[derive(Debug, Default)]
struct AccessState {
    seq: u64,
    /// The namespace of each alias.
    aliases: BTreeMap<String, String>,
    /// The number of the last entry that made servers empty their caches; 0 if there is none.
    erasure_seq: u64,
}

impl From<AccessCheckpoint> for AccessState {
    fn from(checkpoint: AccessCheckpoint) -> Self {
        let aliases = checkpoint.aliases.into_iter();
        Self {
            seq: checkpoint.seq,
            aliases: aliases.map(|alias| (alias.name, alias.namespace)).collect(),
            erasure_seq: checkpoint.erasure_seq.unwrap_or(0),
        }
    }
}

impl AccessState {
    fn apply(&mut self, change: AccessChange) {
        self.seq += 1;
        match change {
            AccessChange::PutAlias(alias) => drop(self.aliases.insert(alias.name, alias.namespace)),
            AccessChange::RemoveAlias(name) => drop(self.aliases.remove(&name)),
            AccessChange::Erasure(erasure) if erasure.rows.is_some() => self.erasure_seq = self.seq,
            _ => {}
        }
    }
}

impl LibraryAccess {
    /// Creates a reader. Makes no store requests.
    pub(super) fn new(engine: &Engine) -> Self {
        Self {
            engine: engine.clone(),
            state: AsyncMutex::default(),
        }
    }

    /// Reads the log to its end, from a known state or else from its newest checkpoint.
    async fn catch_up(&self, known_state: Option<AccessState>) -> Result<AccessState> {
        let bucket = &**self.engine.bucket();
        let Some(mut state) = known_state else {
            let (checkpoint, changes) = access_log::load(bucket).await?;
            let mut state = checkpoint.map(AccessState::from).unwrap_or_default();
            for change in changes {
                state.apply(change);
            }
            return Ok(state);
        };
        while let Some(entry) = access_log::entry(bucket, state.seq + 1).await? {
            state.apply(entry.change);
        }
        Ok(state)
    }

    /// Records the end of an erasure in each of its namespaces. Unless it was idle there, all servers then empty their caches.
    ///
    /// Errors: `Unavailable`, `OutcomeUnknown`, `Corrupted`. Repeating the erasure makes up for them.
    #[boxed]
    pub(super) async fn announce_erasure(&self, report: &ErasureReport) -> Result<()> {
        let mut access_seq = 0;
        for erased in &report.namespaces {
            access_seq = self.record_erasure(erased.end_record()).await?;
        }
        self.engine
            .admin()
            .note_announcement(report, access_seq)
            .await;
        Ok(())
    }

    /// Appends an entry, and returns the `erasure_seq` after it. Checkpoints are left to the servers, which hold the whole state.
    async fn record_erasure(&self, record: ErasureRecord) -> Result<u64> {
        let entry = AccessEntry {
            nonce: format!("{:032x}", self.engine.entropy().next_u128()),
            at: self.engine.clock().now(),
            actor: LIBRARY_ACTOR.to_owned(),
            action: ErasureRecord::END_ACTION.to_owned(),
            change: AccessChange::Erasure(record),
        };
        let mut known_state = self.state.lock().await;
        for _ in 0..access_log::ATTEMPTS_MAX {
            let state = self.catch_up(known_state.take()).await?;
            let state = known_state.insert(state);
            if access_log::append(&**self.engine.bucket(), state.seq + 1, &entry).await? {
                state.apply(entry.change);
                return Ok(state.erasure_seq);
            }
        }
        Err(access_log::contended_error())
    }

    /// Refuses to create a namespace that an alias would hide from the servers. Errors: `Conflict`, `Unavailable`, `Corrupted`.
    async fn check_no_alias(&self, name: &NamespaceName) -> Result<()> {
        let mut known_state = self.state.lock().await;
        let state = self.catch_up(known_state.take()).await?;
        let Some(target) = known_state.insert(state).aliases.get(name.as_str()) else {
            return Ok(());
        };
        let message = format!(
            "cannot create `{name}`: an alias of `{target}` has that name, and the library follows no alias: use the name `{target}`, or delete the alias"
        );
        Err(
            Error::new(ErrorKind::Conflict, Code::NamespaceExists, message)
                .with_fact(Fact::Namespace(name.to_string())),
        )
    }
}

impl CreationGuard for LibraryAccess {
    fn admit<'a>(&'a self, creation: Creation<'a>) -> BoxFuture<'a, Result<()>> {
        self.check_no_alias(creation.name).boxed()
    }
}
