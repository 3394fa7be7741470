//! The work that a node does unasked: it finds unflushed rows, runs backfills, purges, erasure and scheduled backups, and takes the census.
//!
//! Owns: the loops and their state. Must not know: how a flush works, slots, HTTP. The finder costs one LIST per round and none per namespace.
//! Hints are advisory: one that is lost, stale or read by two nodes costs time or a request, never data. Read `finder.rs` first;
//! `own_hints.rs` and `schedule.rs` make the decisions and do no I/O.

pub(crate) mod backfill;
mod census;
mod deadline;
mod finder;
mod own_hints;
mod schedule;
mod single_run;
mod store_watch;
mod sweep;
mod tails;
#[cfg(test)]
mod tests;

use std::pin::pin;
use std::sync::Arc;

use futures::future;

use crate::catalog::Catalog;
use crate::config::Settings;
use crate::history::backup::Backups;
use crate::namespace::{NodeState, World};
use crate::runtime::tasks::Tasks;
use crate::runtime::{Shutdown, periodic};
use crate::types::limits;
use crate::write::expiry;
use crate::{ThreadSafe, boxed};
use finder::Finder;

pub use self::backfill::ModelLoading;
pub use self::census::Census;
pub use self::single_run::{RunOptions, RunReport};
pub use self::tails::UnflushedTail;

/// Settings of the background loop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackgroundOptions {
    /// Whether this node looks for other nodes' unflushed rows. It publishes hints either way.
    pub find: bool,
    /// Interval between rounds, milliseconds. Hints are published at most twice as often.
    pub interval_ms: u64,
    /// Interval between sweeps over all names, milliseconds; 0 for never.
    pub sweep_ms: u64,
    /// Interval between checks for dropped namespaces to remove, milliseconds.
    pub reap_ms: u64,
    /// Idle time after which a namespace with nothing to flush is closed, milliseconds; 0 for never.
    pub idle_ms: u64,
    /// Age at which rows are flushed, milliseconds. Same as the engine's setting.
    pub flush_age_ms: u64,
}

impl From<&Settings> for BackgroundOptions {
    fn from(settings: &Settings) -> Self {
        let background = &settings.background;
        Self {
            find: background.find,
            interval_ms: background.interval_ms,
            sweep_ms: background.sweep_ms,
            reap_ms: settings.gc.interval_ms,
            idle_ms: background.idle_ms,
            flush_age_ms: settings.flush.age_ms.unwrap_or(limits::FLUSH_AGE_MS),
        }
    }
}

impl Default for BackgroundOptions {
    fn default() -> Self {
        Self::from(&Settings::default())
    }
}

/// A handle to an engine's background loop. Dropping it aborts the loop.
#[derive(Debug)]
pub struct Background {
    stop: Shutdown,
    tasks: Tasks,
}

/// The background jobs of a node.
#[derive(Debug, Clone, ThreadSafe)]
pub struct Jobs {
    shared: Arc<NodeState>,
    catalog: Arc<Catalog>,
}

impl Jobs {
    pub(crate) fn new(catalog: &Arc<Catalog>) -> Self {
        Self {
            shared: Arc::clone(&catalog.shared),
            catalog: Arc::clone(catalog),
        }
    }

    /// Starts all loops. Needs a tokio runtime.
    pub fn start(
        &self,
        world: World,
        options: BackgroundOptions,
        loading: ModelLoading,
    ) -> Background {
        if loading == ModelLoading::AtStart {
            self.shared.models.require_all();
        }
        let (stop, tasks) = (Shutdown::new(), Tasks::default());
        let jobs = self.clone();
        let stopped = stop.clone();
        tasks.spawn(async move {
            let backups = Backups::new(&jobs.catalog);
            let scheduled = future::join4(
                jobs.run_erasure_deadline(),
                jobs.run_maintenance(),
                backups.run_schedule(),
                jobs.run_models_with(loading),
            );
            future::select(pin!(stopped.triggered()), pin!(scheduled)).await;
        });
        // The engine's bucket refuses requests once the store's contents were replaced.
        let bucket = Arc::clone(&self.shared.bucket);
        let world = World { bucket, ..world };
        let finder = Finder::new(self.clone(), world, options);
        tasks.spawn(finder.run(stop.clone()));
        Background { stop, tasks }
    }

    /// Purges what is due in each open namespace, once per maintenance interval, until the engine drains. Cancel safe.
    #[boxed]
    pub async fn run_maintenance(&self) {
        let interval_ms = self.shared.options.maintenance_ms;
        if interval_ms == 0 {
            return;
        }
        let maintain_all = || async {
            for namespace in self.catalog.open_namespaces() {
                expiry::maintain_or_warn(&namespace).await;
            }
        };
        let rounds = periodic::run(periodic::after_pause(interval_ms), maintain_all);
        self.shared.shutdown.unless_triggered(rounds).await;
    }
}

impl Background {
    /// Stops the loop after it has published a final hint. Call it after the engine's `finish`.
    pub async fn finish(&self) {
        self.stop.trigger();
        self.tasks.join_all().await;
    }
}
