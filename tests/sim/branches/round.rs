//! A round: calm preparation, an operation in a storm with a trap set, and the check of its outcome.

use elacsym_engine::engine::{Engine, Location, Merge, OnConflict};
use elacsym_engine::error::{ErrorKind, Result};
use elacsym_engine::runtime::clock::sleep_ms;
use elacsym_engine::types::NamespaceName;
use elacsym_engine::types::document::{Document, RawValue};
use elacsym_engine::types::write::{DocumentChanges, WriteBatch};
use harness::trap::Trap;

use super::steps::{Operation, Step};
use super::{Contents, SETTLE_MS, Simulation, Verdict, must};

/// Namespaces that live at once.
const NAMESPACES_MAX: usize = 4;
/// Ids that writes choose from.
const IDS: usize = 8;

/// The arguments of an operation.
struct Call {
    operation: Operation,
    source: NamespaceName,
    /// A new name, or a branch of `source`.
    other: NamespaceName,
    /// The name of a snapshot or backup.
    label: String,
    /// Whether a branch begins at the snapshot `label`.
    is_of_snapshot: bool,
}

impl Call {
    async fn send(&self, engine: &Engine) -> Result<()> {
        let Self {
            source,
            other,
            label,
            ..
        } = self;
        match self.operation {
            Operation::Branch if self.is_of_snapshot => engine
                .history()
                .restore_snapshot(source, label, Some(other))
                .await
                .map(drop),
            Operation::Branch => engine.history().branch(other, source).await.map(drop),
            Operation::Copy => engine
                .history()
                .copy(other, source, &Location::Own)
                .await
                .map(drop),
            Operation::Snapshot => engine
                .history()
                .create_snapshot(source, label)
                .await
                .map(drop),
            Operation::DeleteSnapshot => engine.history().delete_snapshot(source, label).await,
            Operation::RestoreSnapshot => engine
                .history()
                .restore_snapshot(source, label, None)
                .await
                .map(drop),
            Operation::Backup => engine
                .backups()
                .create(source, label, None, false)
                .await
                .map(drop),
            Operation::DeleteBackup => engine.backups().delete(source, label, None).await,
            Operation::RestoreBackup => engine
                .backups()
                .restore(source, label, None, None)
                .await
                .map(drop),
            Operation::Merge => engine
                .history()
                .merge(
                    source,
                    &Merge {
                        from: other.clone(),
                        on_conflict: OnConflict::Theirs,
                        dry_run: false,
                        author: None,
                    },
                )
                .await
                .map(drop),
            Operation::Drop => engine.delete(source).await,
            Operation::Reap => engine.admin().reap(false).await.map(drop),
            Operation::Collect => engine.admin().collect(other, false).await.map(drop),
            Operation::Expire => engine.expire(source).await.map(drop),
        }
    }

    /// Applies the operation to the expected contents, unless it is a merge.
    fn apply(&self, contents: &mut Contents) {
        let (key, documents) = (
            (self.source.clone(), self.label.clone()),
            contents
                .namespaces
                .get(&self.source)
                .cloned()
                .unwrap_or_default(),
        );
        match self.operation {
            Operation::Branch if self.is_of_snapshot => contents
                .namespaces
                .insert(self.other.clone(), contents.snapshots[&key].clone()),
            Operation::Branch | Operation::Copy => {
                contents.namespaces.insert(self.other.clone(), documents)
            }
            Operation::Snapshot => contents.snapshots.insert(key, documents),
            Operation::DeleteSnapshot => contents.snapshots.remove(&key),
            Operation::RestoreSnapshot => contents
                .namespaces
                .insert(self.source.clone(), contents.snapshots[&key].clone()),
            Operation::Backup => contents.backups.insert(key, documents),
            Operation::DeleteBackup => contents.backups.remove(&key),
            Operation::RestoreBackup => contents
                .namespaces
                .insert(self.source.clone(), contents.backups[&key].clone()),
            Operation::Drop => {
                contents
                    .snapshots
                    .retain(|(name, _), _| *name != self.source);
                contents.namespaces.remove(&self.source)
            }
            Operation::Merge | Operation::Reap | Operation::Collect | Operation::Expire => None,
        };
    }

    fn with(&self, operation: Operation) -> Self {
        Self {
            operation,
            source: self.source.clone(),
            other: self.other.clone(),
            label: self.label.clone(),
            is_of_snapshot: false,
        }
    }

    fn on_other(&self, operation: Operation) -> Self {
        Self {
            source: self.other.clone(),
            ..self.with(operation)
        }
    }
}

impl Simulation {
    pub(super) async fn round(&mut self, step: Step) -> Verdict {
        let (call, after) = self.prepare(step.operation).await?;
        let victim = self.start("victim");
        *self.world.trap.lock() = Some(Trap {
            node: victim.label.clone(),
            writes: step.writes.iter().copied().collect(),
            is_sent: self.below(2) == 0,
        });
        self.world.set_stormy(true);
        let attempt = async {
            tokio::select! {
                biased;
                () = victim.gate.dead() => None,
                outcome = Box::pin(call.send(&victim.engine)) => Some(outcome),
            }
        };
        let (outcome, ()) = futures::join!(attempt, Box::pin(self.disturb(&call)));
        self.world.set_stormy(false);
        sleep_ms(SETTLE_MS).await;
        if self.world.trap.lock().take().is_none() {
            self.world.count(step.name);
        }
        victim.crash(&self.world);
        let found = self.observe(&[&call.source, &call.other], &after).await?;
        let (is_before, is_after) = (found == self.expected, found == after);
        let is_lawful = match &outcome {
            Some(Ok(())) => is_after,
            // A merge is several commits.
            Some(Err(error))
                if error.kind() != ErrorKind::OutcomeUnknown
                    && call.operation != Operation::Merge =>
            {
                error.kind() == ErrorKind::Unavailable && is_before
            }
            None | Some(Err(_)) => is_before || is_after,
        };
        if !is_lawful {
            return Err(format!(
                "{outcome:?}\n  before {:?}\n  after  {after:?}\n  found  {found:?}",
                self.expected
            ));
        }
        self.expected = found;
        if call.operation == Operation::Merge {
            must("the merge again", call.send(&self.keeper.engine).await)?;
            self.expected = after;
        }
        Ok(())
    }

    /// Replaces the source's files and removes all that may be removed, at a random moment. Failures are the storm's.
    async fn disturb(&self, call: &Call) {
        let engine = &self.keeper.engine;
        // These operations are the disturbance; a second actor would often leave them nothing to do.
        if matches!(call.operation, Operation::Reap | Operation::Collect) && self.below(4) > 0 {
            return;
        }
        sleep_ms(self.below(300) as u64).await;
        if self.below(2) == 0 {
            let _ = engine.compact(&call.source, false).await;
            let _ = engine.admin().collect(&call.source, false).await;
        }
        let _ = engine.admin().reap(false).await;
    }

    /// Creates what an operation needs. Returns it with the contents that it leads to.
    async fn prepare(&mut self, operation: Operation) -> Verdict<(Call, Contents)> {
        let [new, other] =
            [(); 2].map(|()| NamespaceName::parse(&format!("n{}", self.next())).expect("a name"));
        let label = format!("s{}", self.next());
        let mut call = Call {
            operation,
            source: new,
            other,
            label,
            is_of_snapshot: false,
        };
        while self.expected.namespaces.len() >= NAMESPACES_MAX {
            self.calmly(&Call {
                source: self.any_namespace().expect("one lives"),
                ..call.with(Operation::Drop)
            })
            .await?;
        }
        call.source = self.any_namespace().unwrap_or(call.source);
        self.write(&call.source).await?;
        let mut merged = None;
        match operation {
            Operation::Branch if self.below(4) == 0 => {
                self.calmly(&call.with(Operation::Snapshot)).await?;
                call.is_of_snapshot = true;
            }
            Operation::DeleteSnapshot | Operation::RestoreSnapshot => {
                self.calmly(&call.with(Operation::Snapshot)).await?
            }
            Operation::DeleteBackup | Operation::RestoreBackup => {
                self.calmly(&call.with(Operation::Backup)).await?
            }
            Operation::Merge => {
                self.calmly(&call.with(Operation::Branch)).await?;
                merged = Some(self.expected.namespaces[&call.source].clone());
                self.write(&call.other).await?;
            }
            Operation::Reap => {
                self.calmly(&call.with(Operation::Branch)).await?;
                self.calmly(&call.on_other(Operation::Drop)).await?;
                sleep_ms(2 * self.options.gc.undelete_grace_ms + SETTLE_MS).await;
            }
            Operation::Collect => {
                self.calmly(&call.with(Operation::Branch)).await?;
                self.write(&call.other).await?;
                must(
                    "delete the merge base",
                    self.keeper
                        .engine
                        .history()
                        .delete_snapshot(&call.other, "merge-base")
                        .await,
                )?;
                must(
                    "compact",
                    self.keeper.engine.compact(&call.other, false).await,
                )?;
            }
            Operation::Expire => {
                let expiring = WriteBatch {
                    ttl_seconds: Some(1),
                    ..WriteBatch::upsert(vec![document(IDS as u64, 0)])
                };
                must(
                    "write",
                    self.keeper.engine.write(&call.source, expiring, None).await,
                )?;
                sleep_ms(SETTLE_MS).await;
            }
            _ => {}
        }
        self.write(&call.source).await?;
        let mut after = self.expected.clone();
        call.apply(&mut after);
        if let Some(base) = merged {
            let theirs = after.namespaces[&call.other].clone();
            let ours = after.namespaces.get_mut(&call.source).expect("lives");
            ours.retain(|id, _| theirs.contains_key(id) || !base.contains_key(id));
            ours.extend(
                theirs
                    .into_iter()
                    .filter(|(id, value)| base.get(id) != Some(value)),
            );
        }
        Ok((call, after))
    }

    fn any_namespace(&self) -> Option<NamespaceName> {
        let names = &self.expected.namespaces;
        names.keys().nth(self.below(names.len().max(1))).cloned()
    }

    async fn calmly(&mut self, call: &Call) -> Verdict {
        must(
            &format!("{:?}", call.operation),
            Box::pin(call.send(&self.keeper.engine)).await,
        )?;
        call.apply(&mut self.expected);
        Ok(())
    }

    /// Upserts one document, deletes another, and usually flushes.
    async fn write(&mut self, name: &NamespaceName) -> Verdict {
        let (id, value) = (self.below(IDS) as u64, self.next());
        let deleted = (id + 1 + self.below(IDS - 1) as u64) % IDS as u64;
        let batch = WriteBatch::from(DocumentChanges {
            upserts: Some(vec![document(id, value)]),
            deletes: Some(vec![RawValue::Uint(deleted)]),
            ..DocumentChanges::default()
        });
        must("write", self.keeper.engine.write(name, batch, None).await)?;
        let documents = self.expected.namespaces.entry(name.clone()).or_default();
        documents.insert(id, value);
        documents.remove(&deleted);
        if self.below(4) > 0 {
            must("flush", self.keeper.engine.flush(name).await)?;
        }
        Ok(())
    }
}

fn document(id: u64, value: i64) -> Document {
    Document {
        id: RawValue::Uint(id),
        attributes: vec![("value".into(), RawValue::Int(value))],
    }
}
