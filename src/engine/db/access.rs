//! The library's use of the access log, which it shares with the servers of its bucket. It reads the log only when it needs to.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::sync::Mutex as AsyncMutex;

use crate::access_log;
use crate::engine::{Creation, CreationGuard, Engine};
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::format::access::{AccessChange, AccessCheckpoint};
use crate::store::Bucket;
use crate::types::NamespaceName;

/// A reader of the access log, which refuses the names of aliases to new namespaces.
#[derive(Debug)]
pub(super) struct LibraryAccess {
    bucket: Arc<dyn Bucket>,
    /// The state at the last read; `None` before the first, and after one that failed.
    state: AsyncMutex<Option<AccessState>>,
}

/// The part of the log's state that concerns the library.
#[derive(Debug, Default)]
struct AccessState {
    seq: u64,
    /// The namespace of each alias.
    aliases: BTreeMap<String, String>,
}

impl From<AccessCheckpoint> for AccessState {
    fn from(checkpoint: AccessCheckpoint) -> Self {
        let aliases = checkpoint.aliases.into_iter();
        Self {
            seq: checkpoint.seq,
            aliases: aliases.map(|alias| (alias.name, alias.namespace)).collect(),
        }
    }
}

impl AccessState {
    fn apply(&mut self, change: AccessChange) {
        self.seq += 1;
        match change {
            AccessChange::PutAlias(alias) => drop(self.aliases.insert(alias.name, alias.namespace)),
            AccessChange::RemoveAlias(name) => drop(self.aliases.remove(&name)),
            _ => {}
        }
    }
}

impl LibraryAccess {
    /// Creates a reader. Makes no store requests.
    pub(super) fn new(engine: &Engine) -> Self {
        Self {
            bucket: Arc::clone(engine.bucket()),
            state: AsyncMutex::default(),
        }
    }

    /// Reads the log to its end, from a known state or else from its newest checkpoint.
    async fn catch_up(&self, known_state: Option<AccessState>) -> Result<AccessState> {
        let Some(mut state) = known_state else {
            let (checkpoint, changes) = access_log::load(&*self.bucket).await?;
            let mut state = checkpoint.map(AccessState::from).unwrap_or_default();
            for change in changes {
                state.apply(change);
            }
            return Ok(state);
        };
        while let Some(entry) = access_log::entry(&*self.bucket, state.seq + 1).await? {
            state.apply(entry.change);
        }
        Ok(state)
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
