//! A server that stops at a chosen commit, for a while or for good.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use async_trait::async_trait;
use bytes::Bytes;
use elacsym_engine::store::{Bucket, CreateOutcome, Layer, StoreError};
use tokio::sync::Notify;

use crate::rig::{Rig, forgetful};

/// A server's way to a store, which can stop before or after the create of a log slot.
#[derive(Debug)]
pub(super) struct Stall {
    inner: Arc<dyn Bucket>,
    /// Such points to pass before the stop; negative for never.
    pub(super) n_points: AtomicI64,
    pub(super) reached: Notify,
    pub(super) released: Notify,
}

impl Stall {
    /// Starts a server behind it. Each `seed` gives other random numbers.
    pub(super) fn server(inner: Arc<dyn Bucket>, seed: usize) -> (Rig, Arc<Self>) {
        let stall = Arc::new(Self {
            inner,
            n_points: AtomicI64::new(-1),
            reached: Notify::new(),
            released: Notify::new(),
        });
        let mut first = Rig::on(Arc::clone(&stall) as _, forgetful);
        let server = std::iter::repeat_with(|| first.another()).nth(seed + 1);
        (server.expect("a server"), stall)
    }

    async fn pass(&self, key: &str) {
        if key.contains("/wal/") && self.n_points.fetch_sub(1, Ordering::SeqCst) == 0 {
            self.reached.notify_one();
            self.released.notified().await;
        }
    }
}

#[async_trait]
impl Layer for Stall {
    fn wrapped(&self) -> &dyn Bucket {
        &*self.inner
    }

    async fn on_create(&self, key: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        self.pass(key).await;
        let outcome = self.inner.create(key, bytes).await;
        self.pass(key).await;
        outcome
    }
}
