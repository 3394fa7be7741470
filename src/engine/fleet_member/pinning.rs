//! Warming a namespace on the servers that search it, and keeping pinned ones warm.
//!
//! The log says whether a namespace is pinned. A marker in the bucket only tells servers which logs to look at.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;

use super::FleetMember;
use super::notify;
use crate::boxed;
use crate::error::{Code, Result};
use crate::fleet::messages::PeerRequest;
use crate::fleet::records::pinned_key;
use crate::lsm::settings;
use crate::lsm::state::Lifecycle;
use crate::namespace::{Namespace, View, WarmProgress};
use crate::peers::{Fleet, Member};
use crate::runtime::periodic;
use crate::types::{NamespaceName, Timestamp};

const ROUND_MS: u64 = 1_000;
/// The time after which the log of a pinned namespace is checked, for commits that no running server reports.
const CHECK_MS: u64 = 30_000;
/// The pinned namespaces that are kept warm (the public API's limit).
const PINNED_MAX: usize = 256;

/// The spread of a namespace over servers.
#[derive(Debug, Clone, Copy, Default)]
pub struct Distribution {
    /// The number of shards, if one is set.
    pub num_shards: Option<u32>,
    /// The replicas, if it is pinned.
    pub pinning: Option<PinningStatus>,
}

/// The replicas of a pinned namespace.
#[derive(Debug, Clone, Copy)]
pub struct PinningStatus {
    /// Replicas for which there are servers.
    pub replicas: usize,
    /// Replicas whose servers have loaded their share.
    pub ready_replicas: usize,
    /// The mean share of those servers' query permits in use.
    pub utilization: f64,
    /// The time of these figures.
    pub updated_at: Timestamp,
}

fn is_pinned(view: &View) -> bool {
    view.state.life == Lifecycle::Live && settings::replicas(&view.state.config).is_some()
}

impl FleetMember {
    /// Describes the spread of a namespace from memory, as of this node's last read of its log.
    pub fn distribution(&self, name: &NamespaceName) -> Distribution {
        self.catalog
            .get(name)
            .map_or_else(Distribution::default, |namespace| Distribution {
                num_shards: settings::num_shards(&namespace.view().state.config),
                pinning: self.pinning_status(&namespace),
            })
    }

    fn pinning_status(&self, namespace: &Namespace) -> Option<PinningStatus> {
        let (fleet, view) = (self.shared.fleet.get()?, namespace.view());
        let shards = namespace.shards(&view).filter(|_| is_pinned(&view))?;
        let reports = shards.placement.servers().map(|member| match member {
            Member::Local => fleet.report.load_full(),
            Member::Remote(peer) => peer.report(),
        });
        let (reports, replicas) = (Vec::from_iter(reports), shards.placement.n_replicas());
        let n_cold = reports
            .iter()
            .filter(|report| !report.warm_names.contains(&namespace.name))
            .count();
        Some(PinningStatus {
            replicas,
            ready_replicas: replicas.saturating_sub(n_cold),
            utilization: reports.iter().map(|report| report.utilization).sum::<f64>()
                / reports.len() as f64,
            updated_at: self.shared.clock.now(),
        })
    }

    /// Has each server of a namespace load its share, and returns this one's progress.
    pub(crate) fn warm_everywhere(&self, namespace: &Namespace) -> WarmProgress {
        let shards = namespace.shards(&namespace.view());
        for member in shards.iter().flat_map(|shards| shards.placement.servers()) {
            if let Member::Remote(peer) = member {
                self.shared.tasks.spawn(notify(
                    Arc::clone(peer),
                    PeerRequest::Warm(namespace.name.clone()),
                ));
            }
        }
        self.warm_share(namespace)
    }

    fn warm_share(&self, namespace: &Namespace) -> WarmProgress {
        let view = namespace.view();
        let shards = namespace.shards(&view);
        self.shared.warm(&namespace.name, view, shards)
    }

    /// Loads this server's share of namespaces, in order, until that would fill its cache.
    pub(super) fn warm_in_background(&self, names: Vec<NamespaceName>) {
        let this = self.clone();
        self.shared.tasks.spawn(async move {
            // The other half stays with what is hot here.
            let mut room_bytes = this.shared.cache.room_bytes() / 2;
            for name in names {
                if room_bytes > 0
                    && this.shared.is_ready()
                    && let Ok(namespace) = this.catalog.open_live(&name).await
                {
                    room_bytes = room_bytes.saturating_sub(this.warm_share(&namespace).bytes_total);
                }
            }
        });
    }

    /// Writes the marker of a pinned namespace. After a failure, any server that uses the namespace tries again.
    pub(crate) async fn mark_pinned(&self, name: &NamespaceName) {
        if let Some(fleet) = self.shared.fleet.get()
            && self
                .shared
                .bucket
                .put(&pinned_key(name), Bytes::new())
                .await
                .is_ok()
        {
            fleet.pinned_names.lock().insert(name.clone());
        }
    }

    /// Runs for ever. A finished warm-up is forgotten after a while, so what was evicted is loaded again.
    pub(super) async fn keep_pinned_warm(&self, fleet: &Fleet) {
        let schedule = periodic::first_after(0, periodic::on_ticks(&*self.shared.clock, ROUND_MS));
        periodic::run(schedule, || self.warm_pinned(fleet)).await;
    }

    async fn warm_pinned(&self, fleet: &Fleet) {
        if !self.shared.is_ready() {
            return;
        }
        let marked_names = fleet.pinned_names.lock().clone();
        for namespace in self.active_namespaces() {
            if is_pinned(&namespace.view()) && !marked_names.contains(&namespace.name) {
                self.mark_pinned(&namespace.name).await;
            }
        }
        let mut warm_names = BTreeSet::new();
        for name in marked_names.into_iter().take(PINNED_MAX) {
            // A failure shows in the status.
            if self.keep_warm(fleet, &name).await.unwrap_or(false) {
                warm_names.insert(name);
            }
        }
        *fleet.warm_names.lock() = warm_names;
    }

    /// Returns whether this server holds a share of the namespace and has loaded it.
    #[boxed]
    async fn keep_warm(&self, fleet: &Fleet, name: &NamespaceName) -> Result<bool> {
        let lookup = match self.catalog.get(name) {
            Some(namespace)
                if is_pinned(&namespace.view()) && namespace.staleness_ms() < CHECK_MS =>
            {
                Ok(namespace)
            }
            _ => self.catalog.open_live(name).await,
        };
        let namespace = match lookup {
            Ok(namespace) if is_pinned(&namespace.view()) => namespace,
            Err(error) if error.code() != Code::NamespaceNotFound => return Err(error),
            _ => {
                self.shared.bucket.delete(&pinned_key(name)).await?;
                fleet.pinned_names.lock().remove(name);
                return Ok(false);
            }
        };
        if !namespace
            .shards(&namespace.view())
            .is_some_and(|shards| shards.includes_this_server())
        {
            return Ok(false);
        }
        namespace.touch();
        let progress = self.warm_share(&namespace);
        // A new segment does not make a replica cold.
        Ok(if progress.done {
            progress.bytes_ready >= progress.bytes_total
        } else {
            fleet.warm_names.lock().contains(name)
        })
    }
}
