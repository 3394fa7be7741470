//! The work on a namespace that other servers do: background jobs, and shares of its searches.

use std::sync::Arc;

use super::handle::Namespace;
use super::view::View;
use crate::fleet::Loads;
use crate::fleet::messages::{DelegatedJob, PeerRequest};
use crate::lsm::settings;
use crate::peers::Shards;
use crate::runtime::clock::within_ms;
use crate::segment::{VectorIndexReader, leaves_fit};

/// The time after which an indexer is reminded of a job that is still due, milliseconds.
const REMINDER_MS: u64 = 1_000;

impl Namespace {
    /// Leaves a job to the namespace's indexer. Returns `false` if this server must do it.
    pub(crate) fn delegate(&self, job: DelegatedJob) -> bool {
        let Some(indexer) = self
            .shared
            .fleet
            .get()
            .and_then(|fleet| fleet.indexer(&self.name))
        else {
            return false;
        };
        let (mut sent_jobs, now_ms) = (
            self.delegated_jobs.0.lock(),
            self.shared.clock.monotonic_ms(),
        );
        sent_jobs.retain(|_, sent_ms| now_ms < *sent_ms + REMINDER_MS);
        sent_jobs.entry(job).or_insert_with(|| {
            let request = PeerRequest::Delegate(self.name.clone(), self.id(), job);
            self.shared
                .tasks
                .spawn(async move { drop(within_ms(REMINDER_MS, indexer.call(&request)).await) });
            now_ms
        });
        true
    }

    /// Like `delegate`, for a flush. An indexer that has let the tail grow until writes are delayed is not waited for.
    pub(crate) fn delegate_flush(&self) -> bool {
        let view = self.view();
        view.tail.memory_bytes < self.shared.options.tail_slow_bytes
            && self.delegate(DelegatedJob::Flush(view.state.flushed_seq))
    }

    /// The servers that search a view; `None` unless it is sharded or pinned.
    pub(crate) fn shards(&self, view: &View) -> Option<Arc<Shards>> {
        let (fleet, config) = (self.shared.fleet.get()?, &view.state.config);
        let mut shards = match (
            settings::num_shards(config).unwrap_or(1),
            settings::replicas(config),
        ) {
            (1, None) => return None,
            (n_shards, n_replicas) => {
                fleet.placement(&self.name, n_shards, n_replicas.unwrap_or(1))
            }
        };
        // Leaves that fit are on every server.
        if !leaves_fit(&view.vector_indexes, &self.shared.cache) {
            let segments = view.state.segments.iter();
            let indexes = view.vector_indexes.iter();
            let loads = Loads {
                striped_files: segments
                    .map(|segment| (segment.parquet.hash, segment.rows, segment.parquet.bytes))
                    .collect(),
                whole_items: indexes.flat_map(VectorIndexReader::shard_items).collect(),
            };
            shards.placement.balance(loads, &mut self.balance.lock());
        }
        Some(Arc::new(shards))
    }
}
