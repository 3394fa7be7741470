//! Backfills: the work that embeds the texts which were stored before their embedding.
//!
//! Every write brings its own vectors, so between two restores the documents that lack one only become fewer, and their texts never
//! change. One pass in the order of ids therefore completes the work, and any server can take it up from the documents alone.
//! Reasons: `docs/decisions/0020-backfills-keep-no-cursor.md`.
//!
//! Read `job.rs` first. `pace.rs` decides its batches and waits, and `texts.rs` reads its documents.

mod job;
mod pace;
mod places;
pub(crate) mod texts;

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;

use futures::future::{Either, join_all, select};
use futures::stream::{FuturesUnordered, StreamExt};

use self::job::{BackfillJob, running_backfills};
use self::places::Places;
use super::Jobs;
use crate::boxed;
use crate::namespace::Namespace;
use crate::runtime::clock::sleep_ms;

/// The least time between two searches of the open namespaces for work, milliseconds.
const SEARCH_INTERVAL_MS: u64 = 200;

/// The moment at which local models are downloaded and loaded.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ModelLoading {
    /// So that no request has to wait for it.
    AtStart,
    /// So that a program which embeds nothing needs neither the network nor the memory.
    OnFirstUse,
}

impl Jobs {
    /// Loads the local models, then runs the backfills of the open namespaces, until the engine drains. Cancel safe.
    pub async fn run_models(&self) {
        self.run_models_with(ModelLoading::AtStart).await;
    }

    /// Like [`Self::run_models`], with a choice of when local models are loaded.
    #[boxed]
    pub async fn run_models_with(&self, loading: ModelLoading) {
        if !self.shared.models.is_empty() {
            let load = async {
                if loading == ModelLoading::AtStart {
                    self.shared.models.load_all().await;
                }
            };
            let work = futures::future::join(load, self.run_backfills());
            select(pin!(self.shared.shutdown.triggered()), pin!(work)).await;
        }
    }

    /// The attributes whose backfills are running in a namespace, with a model that this node has.
    fn backfill_targets(&self, namespace: &Namespace) -> Vec<String> {
        running_backfills(&namespace.view().state)
            .filter(|(_, embedding)| self.shared.models.embedder(&embedding.model).is_ok())
            .map(|(target, _)| target.to_owned())
            .collect()
    }

    /// Whether this node can work on a backfill in a namespace.
    pub(super) fn has_backfills(&self, namespace: &Namespace) -> bool {
        !self.backfill_targets(namespace).is_empty()
    }

    /// Runs the backfills of one namespace side by side, each until it ends or must wait. Returns whether any is left.
    #[boxed]
    pub(super) async fn advance_backfills(&self, namespace: &Arc<Namespace>) -> bool {
        let places = Places::new();
        let mut jobs = Vec::new();
        for target in self.backfill_targets(namespace) {
            let job = BackfillJob::new(&self.catalog, &places, Arc::clone(namespace), &target);
            jobs.push(job.run_until_wait());
        }
        let drain = self.shared.shutdown.triggered();
        select(pin!(drain), pin!(join_all(jobs))).await;
        self.has_backfills(namespace)
    }

    async fn run_backfills(&self) {
        let places = Places::new();
        let mut jobs = FuturesUnordered::new();
        let mut started = BTreeSet::new();
        loop {
            for namespace in self.catalog.open_namespaces() {
                for target in self.backfill_targets(&namespace) {
                    let key = (namespace.id(), target.clone());
                    if started.insert(key.clone()) {
                        let job = BackfillJob::new(
                            &self.catalog,
                            &places,
                            Arc::clone(&namespace),
                            &target,
                        );
                        jobs.push(async move { (job.run().await, key).1 });
                    }
                }
            }
            let is_due = async {
                sleep_ms(SEARCH_INTERVAL_MS).await;
                self.shared.work_signals.backfills_due.notified().await;
            };
            if jobs.is_empty() {
                is_due.await;
            } else if let Either::Left((Some(key), _)) = select(jobs.next(), pin!(is_due)).await {
                started.remove(&key);
            }
        }
    }
}
