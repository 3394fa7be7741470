//! Checks a namespace's customer-managed key: that a request names it, and that it is not revoked.
//!
//! The store would not tell of a revocation: a warm read asks it only for a slot that is missing.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::handle::Namespace;
use crate::boxed;
use crate::error::{Code, Error, Result};
use crate::format::path;
use crate::types::encryption::Encryption;

impl Namespace {
    /// Checks that it has the encryption that a request names. Errors: `InvalidRequest`; `NotFound` if it was dropped.
    #[boxed]
    pub(crate) async fn check_encryption(self: &Arc<Self>, encryption: &Encryption) -> Result<()> {
        let own_key = self.view().state.encryption_key();
        if own_key.as_ref() == encryption.key() {
            return Ok(());
        }
        // The name may belong to another incarnation by now.
        self.live_view().await?;
        let expected = own_key.map_or("no key".to_owned(), |key| {
            format!("key `{}` with its context", key.name)
        });
        Err(Error::invalid(format!(
            "`encryption` is fixed when a namespace is created: expected {expected}, as `{}` has; to change it, copy the namespace with \
             `dest_encryption`",
            self.name
        )))
    }

    /// Checks that the store can still decrypt the namespace, unless it did so recently. Errors: `PermissionDenied`, `Unavailable`.
    pub(crate) async fn check_key(&self) -> Result<()> {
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
