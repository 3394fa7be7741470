//! The access log: a dense sequence of put-if-absent entries that every server follows.
//!
//! A change is decided on the state before its entry, so changes are linearizable. Entries are never deleted, which makes the log
//! the audit trail as well. Checkpoints only shorten the start.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tokio::sync::Mutex as AsyncMutex;

use super::directory::Directory;
use super::moment::Moment;
use crate::access_log;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::access::{self, AccessChange, AccessEntry, CHECKPOINTS};
use crate::format::record;
use crate::store::Bucket;
use crate::types::lock::{Mutex, RwLock};
use crate::types::{Clock, Entropy, NamespaceName, Timestamp};

/// Keys, tenants and aliases of a bucket. Every server holds them all in memory.
const RECORDS_MAX: usize = 1_000_000;
/// Records that a checkpoint may rewrite for each entry since the last one.
const CHECKPOINT_RECORDS_PER_ENTRY: usize = 64;

/// A server's copy of the access log.
#[derive(Debug)]
pub struct AccessLog {
    bucket: Arc<dyn Bucket>,
    clock: Arc<dyn Clock>,
    entropy: Arc<dyn Entropy>,
    directory: RwLock<Directory>,
    /// Held while reading or appending. Guards the number of the last read that succeeded.
    io_lock: AsyncMutex<u64>,
    reads_started: AtomicU64,
    /// The time at which the directory was last current.
    refreshed_at: Mutex<Option<Moment>>,
    checkpoint_seq: AtomicU64,
    /// The reason why the log cannot be read to its end, if that is no outage.
    damage: Mutex<Option<String>>,
}

impl AccessLog {
    /// Creates an empty copy. Makes no store requests.
    pub fn new(bucket: Arc<dyn Bucket>, clock: Arc<dyn Clock>, entropy: Arc<dyn Entropy>) -> Self {
        Self {
            bucket,
            clock,
            entropy,
            directory: RwLock::default(),
            io_lock: AsyncMutex::default(),
            reads_started: AtomicU64::default(),
            refreshed_at: Mutex::default(),
            checkpoint_seq: AtomicU64::default(),
            damage: Mutex::default(),
        }
    }

    /// Looks at the directory as it was last read.
    pub fn read<T>(&self, inspect: impl FnOnce(&Directory) -> T) -> T {
        inspect(&self.directory.read())
    }

    pub(super) fn now(&self) -> Timestamp {
        self.clock.now()
    }

    pub(super) fn random(&self) -> u128 {
        self.entropy.next_u128()
    }

    /// The error of the last read, if an entry is damaged or of an unknown format.
    pub fn damage(&self) -> Option<String> {
        self.damage.lock().clone()
    }

    /// Whether the directory was current within the last `age_ms`, and no later entry is known to be unreadable.
    pub(crate) fn is_fresh(&self, age_ms: u64) -> bool {
        let refreshed_at = *self.refreshed_at.lock();
        refreshed_at.is_some_and(|at| at.age_ms(&*self.clock) <= age_ms)
            && self.damage.lock().is_none()
    }

    /// Applies all changes that were acknowledged before this call. Concurrent calls share one read.
    ///
    /// Errors: `Unavailable`; `Corrupted` naming an entry. Cancel safe.
    pub async fn refresh(&self) -> Result<()> {
        let n_earlier_reads = self.reads_started.load(Ordering::SeqCst);
        let mut last_read = self.io_lock.lock().await;
        if *last_read <= n_earlier_reads {
            let read_ordinal = self.reads_started.fetch_add(1, Ordering::SeqCst) + 1;
            self.catch_up().await?;
            *last_read = read_ordinal;
        }
        Ok(())
    }

    /// Appends the change that `decide` derives from the newest directory.
    ///
    /// Errors: those of `decide` and of `refresh`; `OutcomeUnknown`. Cancel safe: the change may still happen.
    pub async fn commit<T: Send>(
        &self,
        (actor, action): (&str, &str),
        decide: impl Fn(&Directory, Timestamp) -> Result<(AccessChange, T)> + Send + Sync,
    ) -> Result<T> {
        let _guard = self.io_lock.lock().await;
        for _ in 0..access_log::ATTEMPTS_MAX {
            self.catch_up().await?;
            let timestamp = self.clock.now();
            let (change, outcome) = self.read(|directory| decide(directory, timestamp))?;
            self.read(|directory| check_capacity(directory, &change))?;
            let entry = AccessEntry {
                nonce: format!("{:032x}", self.random()),
                at: timestamp,
                actor: actor.to_owned(),
                action: action.to_owned(),
                change,
            };
            let seq = self.read(Directory::seq) + 1;
            if access_log::append(&*self.bucket, seq, &entry).await? {
                self.directory.write().apply(entry.change);
                if let Err(error) = self.checkpoint_if_due().await {
                    tracing::warn!(
                        error = error.chain(),
                        "cannot write a checkpoint of the access log"
                    );
                }
                return Ok(outcome);
            }
        }
        Err(access_log::contended_error())
    }

    /// Reads the entries with these numbers, which must exist. Errors: as `refresh`. Cancel safe.
    pub async fn entries(&self, seqs: Vec<u64>) -> Result<Vec<(u64, AccessEntry)>> {
        access_log::entries(&*self.bucket, seqs).await
    }

    async fn catch_up(&self) -> Result<()> {
        let outcome = self.read_to_end().await;
        match &outcome {
            Ok(()) => *self.damage.lock() = None,
            Err(error)
                if error.kind() == ErrorKind::Corrupted || error.code() == Code::UnknownFormat =>
            {
                *self.damage.lock() = Some(error.chain());
            }
            Err(_) => {}
        }
        outcome
    }

    async fn read_to_end(&self) -> Result<()> {
        let started_at = Moment::now(&*self.clock);
        if self.refreshed_at.lock().is_none() {
            self.load().await?;
        } else {
            match self.follow().await {
                // A checkpoint may cover the damaged entry.
                Err(error) if error.kind() == ErrorKind::Corrupted => self.load().await?,
                result => result?,
            }
        }
        *self.refreshed_at.lock() = Some(started_at);
        Ok(())
    }

    async fn follow(&self) -> Result<()> {
        while let Some(entry) =
            access_log::entry(&*self.bucket, self.read(Directory::seq) + 1).await?
        {
            self.directory.write().apply(entry.change);
        }
        Ok(())
    }

    /// Replaces the directory with that of the newest checkpoint and the entries after it.
    async fn load(&self) -> Result<()> {
        let (checkpoint, changes) = access_log::load(&*self.bucket).await?;
        let mut directory = checkpoint.map(Directory::from).unwrap_or_default();
        let base_seq = directory.seq();
        for change in changes {
            directory.apply(change);
        }
        self.checkpoint_seq.store(base_seq, Ordering::Relaxed);
        *self.directory.write() = directory;
        Ok(())
    }

    /// Writes a checkpoint if one is due, and deletes all but it and the one before.
    async fn checkpoint_if_due(&self) -> Result<()> {
        let is_due = |directory: &Directory| {
            directory.seq() - self.checkpoint_seq.load(Ordering::Relaxed)
                > (directory.n_records() / CHECKPOINT_RECORDS_PER_ENTRY) as u64
        };
        let Some(checkpoint) =
            self.read(|directory| is_due(directory).then(|| directory.checkpoint()))
        else {
            return Ok(());
        };
        self.bucket
            .put(
                &access::key(CHECKPOINTS, checkpoint.seq),
                record::encode(&checkpoint).into(),
            )
            .await?;
        self.checkpoint_seq.store(checkpoint.seq, Ordering::Relaxed);
        for object in self
            .bucket
            .list(CHECKPOINTS, None, None)
            .await?
            .iter()
            .rev()
            .skip(2)
        {
            self.bucket.delete(&object.key).await?;
        }
        Ok(())
    }
}

fn check_capacity(directory: &Directory, change: &AccessChange) -> Result<()> {
    let adds_record = match change {
        AccessChange::PutKey(key) => directory.key(&key.name).is_none(),
        AccessChange::PutTenant(tenant) => directory.tenant(&tenant.id).is_none(),
        AccessChange::PutAlias(alias) => {
            NamespaceName::parse(&alias.name).is_ok_and(|name| directory.alias(&name).is_none())
        }
        AccessChange::RemoveKey(_)
        | AccessChange::RemoveTenant(_)
        | AccessChange::RemoveAlias(_)
        | AccessChange::Erasure(_) => false,
    };
    if adds_record && directory.n_records() >= RECORDS_MAX {
        Err(Error::invalid(format!(
            "a bucket holds at most {RECORDS_MAX} keys, tenants and aliases: use tokens, or `quota.default_tier`"
        )))
    } else {
        Ok(())
    }
}
