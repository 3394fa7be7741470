//! The health check of a node.

use super::Engine;
use super::describe::Health;
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::path;
use crate::models::ModelState;

impl Engine {
    /// Reports this node's health. Costs one store read, plus a write if the latest write failed.
    #[boxed]
    pub async fn health(&self) -> Health {
        let probe = self.shared.bucket.get(path::STORE).await;
        let write_error = self.shared.store_health.writable.fault(&self.shared).await;
        let gauges = &self.shared.metrics.namespace;
        let wal = &self.shared.metrics.wal;
        let usages = self.census().inventory().usages;
        let models = self.shared.models.states();
        Health {
            segments: usages.iter().map(|usage| usage.segments).sum(),
            wal_bytes: usages.iter().map(|usage| usage.wal_bytes).sum(),
            cache_block_bytes: self.shared.cache.used_bytes(),
            cache_capacity_bytes: self.shared.options.cache_bytes,
            store_ok: probe.is_ok(),
            store_error: probe.err().map(|error| error.to_string()),
            store_write_error: write_error,
            store_url: self.shared.bucket.url().to_owned(),
            namespaces_open: gauges.open_namespaces.get().max(0) as u64,
            tail_rows: gauges.tail_rows.get().max(0) as u64,
            tail_bytes: gauges.tail_bytes.get().max(0) as u64,
            anchor_failures: wal.anchor_failures_total.get(),
            unknown_outcomes: wal.unknown_outcomes_total.get(),
            divergence_alarms: wal.divergence_alarms_total.get(),
            quarantined_objects: self.shared.store_health.quarantine.objects(),
            unreadable_namespaces: self.shared.store_health.unreadable_namespaces.entries(),
            models: models
                .map(|(name, state)| (name.to_owned(), state))
                .collect(),
        }
    }

    /// Checks that the local models which this node loads at its start are running. Errors: `Unavailable`, with the cause.
    pub fn check_models(&self) -> Result<()> {
        let message = match self.shared.models.first_unready() {
            None => return Ok(()),
            Some((_, ModelState::Failed(message))) => message,
            Some((name, _)) => format!("model `{name}` is being loaded"),
        };
        Err(Error::new(
            ErrorKind::Unavailable,
            Code::ModelUnavailable,
            message,
        ))
    }
}
