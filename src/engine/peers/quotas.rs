//! The servers that get requests for a namespace, and so divide its quotas.

use std::collections::{BTreeMap, BTreeSet};

use super::Fleet;
use crate::fleet::name_key;
use crate::types::NamespaceName;
use crate::types::lock::Mutex;

/// The time after a request for which a server keeps its share, milliseconds.
const SHARE_MS: u64 = 20_000;
/// The names in a report. A server with more claims a share of every quota.
const REPORTED_NAMES_MAX: usize = 4_096;

/// The monotonic time of the last request, by the key of each name with a quota.
#[derive(Debug, Default)]
pub(super) struct LimitedNames(Mutex<BTreeMap<u64, u64>>);

impl Fleet {
    /// Records a request under a quota, and returns how many of `n_servers` divide that quota. A server that does not answer counts.
    pub(crate) fn claim_quota_share(&self, name: &NamespaceName, n_servers: u64) -> u64 {
        let key = name_key(name.as_str());
        self.limited_names
            .0
            .lock()
            .insert(key, self.clock.monotonic_ms());
        let (mut n_idle, mut n_busy) = (0, 1);
        for peer in self.peers.load().iter().filter(|peer| peer.is_reachable()) {
            match &peer.report().limited_names {
                Some(names) if !names.contains(&key) => n_idle += 1,
                _ => n_busy += 1,
            }
        }
        n_servers.saturating_sub(n_idle).max(n_busy)
    }

    /// Forgets old requests, and lists the keys of the other names for the report.
    pub(crate) fn report_limited_names(&self) -> Option<BTreeSet<u64>> {
        let (mut names, now_ms) = (self.limited_names.0.lock(), self.clock.monotonic_ms());
        names.retain(|_, last_ms| now_ms < *last_ms + SHARE_MS);
        (names.len() <= REPORTED_NAMES_MAX).then(|| names.keys().copied().collect())
    }
}
