//! A node's background loop: publishes hints about its unflushed rows, finds those of other nodes, and closes idle namespaces.
//!
//! Owns: the loop and its state. Must not know: how a flush works, slots, HTTP. Costs one LIST per round and none per namespace.
//! Hints are advisory: one that is lost, stale or read by two nodes costs time or a request, never data. Read `finder.rs` first;
//! `own_hints.rs` and `schedule.rs` make the decisions and do no I/O.

mod finder;
mod own_hints;
mod schedule;
mod sweep;
#[cfg(test)]
mod tests;

use std::pin::pin;

use futures::future;

use crate::engine::{Engine, ModelLoading, World};
use crate::runtime::Shutdown;
use crate::runtime::tasks::Tasks;
use crate::types::limits;
use finder::Finder;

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

impl Default for BackgroundOptions {
    fn default() -> Self {
        Self {
            find: true,
            interval_ms: limits::FIND_INTERVAL_MS,
            sweep_ms: limits::SWEEP_MS,
            reap_ms: limits::GC_INTERVAL_MS,
            idle_ms: limits::IDLE_MS,
            flush_age_ms: limits::FLUSH_AGE_MS,
        }
    }
}

/// A handle to an engine's background loop. Dropping it aborts the loop.
#[derive(Debug)]
pub struct Background {
    stop: Shutdown,
    tasks: Tasks,
}

impl Background {
    /// Starts the loop. Needs a tokio runtime.
    pub fn start(engine: Engine, world: World, options: BackgroundOptions) -> Self {
        Self::start_with(engine, world, options, ModelLoading::AtStart)
    }

    pub(crate) fn start_with(
        engine: Engine,
        world: World,
        options: BackgroundOptions,
        loading: ModelLoading,
    ) -> Self {
        if loading == ModelLoading::AtStart {
            engine.shared.models.require_all();
        }
        let (stop, tasks) = (Shutdown::new(), Tasks::default());
        let (maintained, stopped) = (engine.clone(), stop.clone());
        tasks.spawn(async move {
            let scheduled = future::join3(
                maintained.run_maintenance(),
                maintained.run_backups(),
                maintained.run_models_with(loading),
            );
            future::select(pin!(stopped.triggered()), pin!(scheduled)).await;
        });
        let finder = Finder::new(engine, world, options);
        tasks.spawn(finder.run(stop.clone()));
        Self { stop, tasks }
    }

    /// Stops the loop after it has published a final hint. Call it after the engine's `finish`.
    pub async fn finish(&self) {
        self.stop.trigger();
        self.tasks.join_all().await;
    }
}
