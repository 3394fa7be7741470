//! Notices that a customer's key was revoked. The store would not tell: a warm read asks it only for a slot that is missing.

use std::sync::atomic::{AtomicU64, Ordering};

use super::handle::Namespace;
use crate::boxed;
use crate::error::{Code, Error, Result};
use crate::format::path;

impl Namespace {
    /// Checks that the store can still decrypt the namespace, unless it did so recently. Errors: `PermissionDenied`, `Unavailable`.
    pub(super) async fn check_key(&self) -> Result<()> {
        let Some(proven_at_ms) = &self.key_proven_at_ms else {
            return Ok(());
        };
        // The monotonic clock of a frozen machine stands still.
        let now_ms = self.shared.clock.now().0.unsigned_abs();
        let age_ms = now_ms.abs_diff(proven_at_ms.load(Ordering::Relaxed));
        if age_ms < self.shared.options.encryption.recheck_ms {
            return Ok(());
        }
        self.prove_key(proven_at_ms, now_ms).await
    }

    #[boxed]
    async fn prove_key(&self, proven_at_ms: &AtomicU64, now_ms: u64) -> Result<()> {
        let outcome = self.shared.bucket.get(&path::genesis(self.id())).await;
        let outcome = outcome.map(drop).map_err(Error::from);
        match &outcome {
            Ok(()) => proven_at_ms.store(now_ms, Ordering::Relaxed),
            Err(error) if error.code() == Code::EncryptionKeyUnavailable => {
                self.shared.evict(&self.name, &self.view());
                self.shared.query_state.results.evict(self.id());
            }
            Err(_) => {}
        }
        outcome
    }
}
