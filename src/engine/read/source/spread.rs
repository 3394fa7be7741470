//! The servers among which a source's segments are divided.

use std::pin::pin;
use std::sync::Arc;

use crate::error::Result;
use crate::fleet::scans::SegmentList;
use crate::lsm::Segment;
use crate::namespace::{Namespace, View};
use crate::peers::Shards;
use crate::runtime::clock::within_ms;
use crate::types::{NamespaceId, NamespaceName, WalSeq};

/// The wait for a server that answers pings, after which its share is also run here, milliseconds. Longer than a cold query, so
/// that this server's cache does not fill with the shares of others.
const HEDGE_MS: u64 = 2_000;

/// The state that a sharded query reads, and its servers.
#[derive(Debug)]
pub(in crate::read) struct Spread {
    pub(in crate::read) shards: Arc<Shards>,
    name: NamespaceName,
    namespace: NamespaceId,
    seq: WalSeq,
}

impl Spread {
    /// Divides a view by the newest settings; `None` if this server searches it alone.
    pub(in crate::read) fn new(namespace: &Namespace, view: &View) -> Option<Arc<Self>> {
        if namespace.shared.fleet.get()?.is_alone() {
            return None;
        }
        let shards = namespace
            .shards(&namespace.view())
            .filter(|shards| !shards.is_local())?;
        Some(Arc::new(Self {
            shards,
            name: namespace.name.clone(),
            namespace: namespace.id(),
            seq: view.seq,
        }))
    }

    /// Names segments for another server.
    pub(in crate::read) fn list<'a>(
        &self,
        segments: impl Iterator<Item = &'a Arc<Segment>>,
    ) -> SegmentList {
        SegmentList {
            name: self.name.clone(),
            namespace: self.namespace,
            seq: self.seq,
            segments: segments
                .map(|segment| (segment.id, segment.index.hash))
                .collect(),
        }
    }
}

/// Returns the result of `remote`, or that of `local` if it has none or is slow. Errors: those of `local`.
pub(in crate::read) async fn remote_or_local<T: Send>(
    remote: impl Future<Output = Option<T>> + Send,
    local: impl Future<Output = Result<T>> + Send,
) -> Result<T> {
    let mut remote = pin!(remote);
    match within_ms(HEDGE_MS, &mut remote).await {
        Some(Some(result)) => Ok(result),
        Some(None) => local.await,
        None => tokio::select! {
            biased;
            Some(result) = remote => Ok(result),
            result = local => result,
        },
    }
}
