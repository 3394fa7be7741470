//! The census: the sizes of all namespaces, for metrics that do not depend on which ones this node has open.
//!
//! Scrapes drive it, so a node that nobody watches makes no requests for it.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::stream::{self, StreamExt};

use crate::ThreadSafe;
use crate::boxed;
use crate::catalog::Catalog;
use crate::error::Result;
use crate::format::path;
use crate::namespace::NodeState;
use crate::namespace::SizeBasis;
use crate::query::request::Consistency;
use crate::runtime::clock::within_ms;
use crate::telemetry::metrics::usage::{Inventory, Usage};
use crate::types::NamespaceName;
use crate::types::lock::Mutex;
use crate::types::quota::Footprint;

/// The namespaces that a census visits.
const NAMESPACES_MAX: usize = 1_000;
/// Namespaces visited at once. Each holds its unflushed rows meanwhile.
const CONCURRENCY: usize = 4;
/// The pause after a census: at least a minute, and so long for each namespace and each page of a log's listing that the store gets
/// about one request a second.
const PAUSE_MS_MIN: u64 = 60_000;
const PAUSE_MS_PER_LISTING: u64 = 10_000;
const SLOTS_PER_LISTING: usize = 1_000;
/// The time for which a scrape waits for the update that it has started.
const WAIT_MS: u64 = 2_000;

#[derive(Debug, Default)]
struct CensusState {
    /// The monotonic time of the next census. Locked while an update runs.
    next_ms: Arc<tokio::sync::Mutex<u64>>,
    findings: Mutex<Findings>,
}

#[derive(Debug, Default)]
struct Findings {
    namespaces: BTreeMap<NamespaceName, Size>,
    is_complete: bool,
}

#[derive(Debug)]
struct Size {
    usage: Usage,
    footprint: Footprint,
}

/// The sizes of all namespaces.
#[derive(Debug, Clone, ThreadSafe)]
pub struct Census {
    shared: Arc<NodeState>,
    catalog: Arc<Catalog>,
    state: Arc<CensusState>,
}

impl Census {
    pub(crate) fn new(catalog: &Arc<Catalog>) -> Self {
        Self {
            shared: Arc::clone(&catalog.shared),
            catalog: Arc::clone(catalog),
            state: Arc::default(),
        }
    }

    /// Forgets a namespace that was deleted.
    pub(crate) fn forget(&self, name: &NamespaceName) {
        self.state.findings.lock().namespaces.remove(name);
    }

    /// Lists the usage of all open namespaces, as this node last saw them.
    pub fn usage(&self) -> Vec<Usage> {
        let now_ms = self.shared.clock.monotonic_ms();
        self.catalog
            .open_namespaces()
            .iter()
            .filter_map(|namespace| namespace.usage(now_ms))
            .collect()
    }

    /// Updates the sizes that [`inventory`](Self::inventory) reports. Slow work goes on in the background. Cancel safe.
    #[boxed]
    pub async fn update(&self) {
        let Ok(mut next_ms) = Arc::clone(&self.state.next_ms).try_lock_owned() else {
            return;
        };
        let census = self.clone();
        let update = self.shared.run_detached(async move {
            let update = async {
                census.measure_open_namespaces().await;
                let clock = &census.shared.clock;
                if census.shared.options.takes_census && clock.monotonic_ms() >= *next_ms {
                    let pause_ms =
                        PAUSE_MS_MIN.max(PAUSE_MS_PER_LISTING * census.take_census().await);
                    *next_ms = clock.monotonic_ms() + pause_ms;
                }
            };
            census.shared.shutdown.unless_triggered(update).await;
            Ok(())
        });
        within_ms(WAIT_MS, update).await;
    }

    /// The sizes of the open namespaces, and of the others as they were last seen. Makes no store request.
    pub fn inventory(&self) -> Inventory {
        let (open_usages, findings) = (self.usage(), self.state.findings.lock());
        let sizes = findings.namespaces.iter();
        let mut usages: BTreeMap<NamespaceName, Usage> = sizes
            .clone()
            .map(|(name, size)| (name.clone(), size.usage.clone()))
            .collect();
        for mut usage in open_usages {
            // An open namespace knows only the part of its log that it needs.
            usage.wal_bytes = usage
                .wal_bytes
                .max(usages.get(&usage.name).map_or(0, |last| last.wal_bytes));
            usages.insert(usage.name.clone(), usage);
        }
        let utilizations = sizes.filter_map(|(name, size)| {
            Some((
                name.clone(),
                self.shared
                    .quotas
                    .for_name(name)
                    .utilization(size.footprint)?,
            ))
        });
        Inventory {
            usages: usages.into_values().collect(),
            quota_utilizations: utilizations.collect(),
            is_complete: findings.is_complete,
            shows_names: self.shared.options.per_namespace_metrics,
        }
    }

    /// Records the open namespaces, so that their sizes stay when they are closed.
    async fn measure_open_namespaces(&self) {
        let mut sizes = BTreeMap::new();
        for namespace in self.catalog.open_namespaces() {
            let Some(usage) = namespace.usage(0) else {
                continue;
            };
            let mut footprint = Footprint {
                rows: usage.rows,
                bytes: 0,
            };
            // The exact size may need reads, which a quota's next check would make anyway.
            if self
                .shared
                .quotas
                .for_name(&usage.name)
                .utilization(footprint)
                .is_some()
            {
                footprint = namespace
                    .footprint_by(SizeBasis::Estimate, &namespace.view())
                    .await
                    .unwrap_or(footprint);
            }
            sizes.insert(
                usage.name.clone(),
                Size {
                    usage: Usage {
                        requests: None,
                        ..usage
                    },
                    footprint,
                },
            );
        }
        let namespaces = &mut self.state.findings.lock().namespaces;
        if !self.shared.options.takes_census {
            // Nothing would remove those that other servers delete.
            namespaces.clear();
        }
        for (name, mut size) in sizes {
            size.usage.wal_bytes = size
                .usage
                .wal_bytes
                .max(namespaces.get(&name).map_or(0, |last| last.usage.wal_bytes));
            namespaces.insert(name, size);
        }
    }

    /// Visits the namespaces, and returns the number of listings that it took.
    async fn take_census(&self) -> u64 {
        let Ok(page) = self.catalog.list("", None, NAMESPACES_MAX).await else {
            self.state.findings.lock().is_complete = false;
            return 1;
        };
        let is_listed = |name: &NamespaceName| {
            page.names.contains(name)
                || (page.next_after.is_some() && self.catalog.get(name).is_some())
        };
        self.state
            .findings
            .lock()
            .namespaces
            .retain(|name, _| is_listed(name));
        let (mut is_complete, mut n_listings) = (page.next_after.is_none(), 0);
        let mut visits = stream::iter(page.names)
            .map(|name| self.visit(name))
            .buffer_unordered(CONCURRENCY);
        while let Some(n_slots) = visits.next().await {
            is_complete &= n_slots.is_ok();
            n_listings += 1 + (n_slots.unwrap_or(0) / SLOTS_PER_LISTING) as u64;
        }
        self.state.findings.lock().is_complete = is_complete;
        n_listings
    }

    /// Records a namespace without keeping it open, and returns the number of slots in its log.
    #[boxed]
    async fn visit(&self, name: NamespaceName) -> Result<usize> {
        let Some(namespace) = self.catalog.peek(&name).await? else {
            return Ok(0);
        };
        let view = namespace.view_at(Consistency::Strong).await?;
        let Some(usage) = namespace.usage(0) else {
            self.forget(&name);
            return Ok(0);
        };
        let footprint = namespace.footprint_by(SizeBasis::Estimate, &view).await?;
        let slots = self
            .shared
            .bucket
            .list(&path::wal_prefix(namespace.id()), None, None)
            .await?;
        let usage = Usage {
            wal_bytes: slots.iter().map(|slot| slot.size_bytes).sum(),
            requests: None,
            ..usage
        };
        self.state
            .findings
            .lock()
            .namespaces
            .insert(name, Size { usage, footprint });
        Ok(slots.len())
    }
}
