//! Calls for a server with tenants: quotas, usage metering, and the parts that its own records need.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Engine;
use crate::boxed;
use crate::catalog::name;
use crate::error::Result;
use crate::format::usage::Usage;
use crate::history::Location;
use crate::namespace::QuotaSource;
use crate::runtime::clock::sleep_ms;
use crate::store::Bucket;
use crate::types::{Clock, Entropy, NamespaceName};

impl Engine {
    /// Enforces the quotas of size, dimension and tokens from `source` on all later changes.
    pub fn set_quotas(&self, source: Arc<dyn QuotaSource>) {
        self.shared.quotas.set(source);
    }

    /// Meters the namespaces that are opened from here on. The caller must `take_usage` regularly, which frees their counters.
    pub fn meter_usage(&self) {
        self.shared.ledger.enable();
    }

    /// Counts a request to a namespace, if it is open.
    pub fn count_request(&self, name: &NamespaceName) {
        if let Some(namespace) = self.catalog.get(name) {
            namespace.account.add_request();
        }
    }

    /// Takes the usage since the last call.
    pub fn take_usage(&self) -> BTreeMap<NamespaceName, Usage> {
        self.shared.ledger.take()
    }

    /// The number of a name's records: one for each creation and deletion. Opens nothing. Errors: `Unavailable`, `Corrupted`.
    #[boxed]
    pub async fn count_name_records(&self, name: &NamespaceName) -> Result<u64> {
        Ok(name::find_newest_record(&*self.shared.bucket, name)
            .await?
            .0)
    }

    /// Whether a copy from `location` reads the engine's own bucket.
    pub fn is_own(&self, location: &Location) -> bool {
        matches!(location.url(&self.shared.options.remote), Ok(None))
    }

    /// The newest format level that this node may write.
    pub fn format_level(&self) -> u16 {
        self.shared.options.format_level
    }

    /// The store.
    pub fn bucket(&self) -> &Arc<dyn Bucket> {
        &self.shared.bucket
    }

    /// The clock.
    pub fn clock(&self) -> &Arc<dyn Clock> {
        &self.shared.clock
    }

    /// Sleeps until the monotonic clock reaches a multiple of `interval_ms`. Periodic jobs thus wake a thread together, which is most
    /// of what an idle server does. Cancel safe.
    pub async fn next_tick(&self, interval_ms: u64) {
        let past_ms = self.shared.clock.monotonic_ms().checked_rem(interval_ms);
        sleep_ms(interval_ms - past_ms.unwrap_or(0)).await;
    }

    /// The source of randomness.
    pub fn entropy(&self) -> &Arc<dyn Entropy> {
        &self.shared.entropy
    }
}
