//! The entry of a write: finds or creates the namespace, has its texts embedded, retries if the name was rebound, and records metrics.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use super::embed::{self, Payment};
use super::pressure::limit_all_tails;
use super::{FirstWrite, PaidVectors};
use crate::catalog::{Attempt, Catalog, ModelCharge};
use crate::error::{Code, Result};
use crate::namespace::{
    IdempotencyKey, Namespace, NodeState, WriteRequest, WriteTerms, admit_creation,
};
use crate::types::NamespaceName;
use crate::types::encryption::Encryption;
use crate::types::write::{WriteBatch, WriteOutcome};
use crate::{ThreadSafe, boxed, maintain};

/// The server that commits a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Committer {
    ThisServer,
    Preferred,
}

/// A write, and what its attempts share.
struct PendingWrite<'a> {
    committer: Committer,
    name: &'a NamespaceName,
    request: WriteRequest,
    paid: &'a PaidVectors,
    /// Set by the first attempt that needs a model.
    charge: OnceLock<ModelCharge<'a>>,
    has_prepared_again: AtomicBool,
}

impl PendingWrite<'_> {
    /// Decides whether the result of an attempt ends the write.
    fn conclude(
        &self,
        namespace: Arc<Namespace>,
        result: Result<WriteOutcome>,
    ) -> Result<Attempt<WriteOutcome>> {
        // The refusal has brought this server's view up to date.
        if result
            .as_ref()
            .is_err_and(|error| error.code() == Code::SchemaChanged)
            && !self.has_prepared_again.swap(true, Ordering::Relaxed)
        {
            return Ok(Attempt::Again);
        }
        let result = result.inspect_err(|error| maintain::consider_repair(&namespace, error));
        Attempt::from_outcome(namespace, result)
    }
}

/// The writes of a node, by the names of their namespaces.
#[derive(Debug, Clone, ThreadSafe)]
pub struct Writer {
    pub(super) shared: Arc<NodeState>,
    pub(super) catalog: Arc<Catalog>,
}

impl Writer {
    pub(crate) fn new(catalog: &Arc<Catalog>) -> Self {
        Self {
            shared: Arc::clone(&catalog.shared),
            catalog: Arc::clone(catalog),
        }
    }

    /// Writes a batch without an idempotency key on this server.
    pub(super) async fn write_here(
        &self,
        name: &NamespaceName,
        batch: WriteBatch,
    ) -> Result<WriteOutcome> {
        self.write_by(
            Committer::ThisServer,
            name,
            batch,
            None,
            &PaidVectors::default(),
        )
        .await
    }

    /// The idempotency keys that an open namespace remembers, as of this node's last read or write.
    pub fn remembered_keys(&self, name: &NamespaceName) -> Vec<u128> {
        let Some(namespace) = self.catalog.get(name) else {
            return Vec::new();
        };
        let state = Arc::clone(&namespace.view().state);
        state.keyed.iter().map(|(_, entry)| entry.key.0).collect()
    }

    /// Writes a batch, as `Engine::write` describes. `paid` has the vectors of an earlier attempt.
    #[boxed]
    pub(crate) async fn write_by(
        &self,
        committer: Committer,
        name: &NamespaceName,
        batch: WriteBatch,
        key: Option<IdempotencyKey>,
        paid: &PaidVectors,
    ) -> Result<WriteOutcome> {
        let began_us = self.shared.clock.monotonic_us();
        limit_all_tails(&self.catalog).await;
        let write = PendingWrite {
            committer,
            name,
            request: WriteRequest {
                batch: Arc::new(batch),
                key,
            },
            paid,
            charge: OnceLock::new(),
            has_prepared_again: AtomicBool::new(false),
        };
        let result = self.catalog.retry(name, || self.attempt(&write)).await;
        let charge = write.charge.get();
        if let Some(charge) = charge {
            *paid.unread.lock() += charge.meter.unread();
        }
        let result = result.map(|outcome| WriteOutcome {
            embedding: charge.and_then(|charge| charge.meter.embedding()),
            ..outcome
        });
        let seconds = self.shared.clock.seconds_since(began_us);
        if let Ok(outcome) = &result {
            self.shared.metrics.write.observe(outcome, seconds);
        }
        self.catalog.tally(
            name,
            |requests| &mut requests.writes,
            seconds,
            result.is_err(),
        );
        self.shared.inspect_damage(result)
    }

    /// Prepares a write, creates its namespace if need be, and then forwards or commits the write.
    async fn attempt<'a>(&'a self, write: &PendingWrite<'a>) -> Result<Attempt<WriteOutcome>> {
        let name = write.name;
        let namespace = self.catalog.find(name).await?;
        let preparation = self.prepare(write, namespace.as_ref()).await;
        let (request, terms) = match (preparation, &namespace) {
            (Err(error), Some(namespace)) => {
                return write.conclude(Arc::clone(namespace), Err(error));
            }
            (preparation, _) => preparation?,
        };
        let encryption = request.batch.encryption.as_ref();
        let namespace = match namespace {
            Some(namespace) => namespace,
            None => match self.check_first_write(name, &request, &terms).await? {
                FirstWrite::Failure(outcome) => return Ok(Attempt::Done(outcome)),
                FirstWrite::Creation(..) => {
                    let key = encryption.and_then(Encryption::key);
                    self.catalog.find_or_create_with(name, key).await?
                }
            },
        };
        if let Some(encryption) = encryption
            && let Err(error) = namespace.check_encryption(encryption).await
        {
            return write.conclude(namespace, Err(error));
        }
        // Another server would not know which vectors are placeholders.
        if write.committer == Committer::Preferred
            && terms.writable_ids.is_none()
            && let Some(outcome) = super::forward(&namespace, &request).await?
        {
            return Ok(Attempt::Done(outcome));
        }
        let result = super::write_on_terms(&namespace, request, terms).await;
        write.conclude(namespace, result)
    }

    /// Has the texts of a write embedded, and reserves the memory that the write grows into.
    async fn prepare<'a>(
        &'a self,
        write: &PendingWrite<'a>,
        namespace: Option<&Arc<Namespace>>,
    ) -> Result<(WriteRequest, WriteTerms)> {
        let PendingWrite { name, request, .. } = write;
        let schema = namespace.map_or_else(Arc::default, |namespace| {
            Arc::clone(&namespace.view().schema)
        });
        if embed::is_needed(Some(&schema), &request.batch) {
            let new_charge = || ModelCharge::new(&self.catalog, name, false);
            let payment = Payment {
                meter: &write.charge.get_or_init(new_charge).meter,
                paid: write.paid,
                may_skip: !write.has_prepared_again.load(Ordering::Relaxed),
            };
            return self.embed_write(name, namespace, request, payment).await;
        }
        let terms = WriteTerms {
            memory: super::growth::reserve(&self.shared, name, &schema, &request.batch).await?,
            writable_ids: None,
        };
        Ok((request.clone(), terms))
    }

    /// Gives a write the vectors of its texts, unless its caller may not create the namespace that it needs.
    #[boxed]
    async fn embed_write(
        &self,
        name: &NamespaceName,
        namespace: Option<&Arc<Namespace>>,
        request: &WriteRequest,
        payment: Payment<'_>,
    ) -> Result<(WriteRequest, WriteTerms)> {
        if namespace.is_none() && super::may_create(&request.batch) && request.batch.has_values() {
            admit_creation(
                name,
                self.catalog.count_name_records(name).await? + 1,
                false,
            )
            .await?;
        }
        embed::prepare(&self.shared, name, namespace, request, payment).await
    }

    /// Checks a write to a missing namespace: on the compute pool, if it is large or grows.
    #[boxed]
    async fn check_first_write(
        &self,
        name: &NamespaceName,
        request: &WriteRequest,
        terms: &WriteTerms,
    ) -> Result<FirstWrite> {
        let (shared, name) = (Arc::clone(&self.shared), name.clone());
        let (batch, memory) = (Arc::clone(&request.batch), terms.memory.clone());
        let bytes = batch.bytes as u64 + memory.bytes();
        let check = move || {
            let _memory = memory;
            super::check_first_write(&shared, &name, &batch)
        };
        self.shared.compute.run_sized(bytes, check).await?
    }
}
