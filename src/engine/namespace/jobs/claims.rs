//! Timeouts of other workers' claims.

use std::collections::{BTreeMap, BTreeSet};

use crate::types::WalSeq;

/// Maximum timeout of another worker's claim, in milliseconds on this node's clock.
pub(crate) const CLAIM_TIMEOUT_MS_MAX: u64 = 60_000;

/// Expiry tracking for the claims of one kind.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    /// Time each active claim was first seen, in monotonic milliseconds. `None` for claims this node abandoned.
    pub(crate) first_seen_by_claim: BTreeMap<WalSeq, Option<u64>>,
    /// Claims on segments that this node is working under. They do not expire here.
    pub(crate) running_claims: BTreeSet<WalSeq>,
    /// Progress at the last revocation.
    progress: u64,
    /// Consecutive revocations without progress.
    pub(crate) revocations: u32,
}

impl Claims {
    /// Returns the claim timeout. It doubles with each revocation that brought no progress, so that slow workers do not
    /// revoke each other's claims forever.
    pub(crate) fn timeout_ms(&self, base_ms: u64, progress: u64) -> u64 {
        let doublings = if progress == self.progress {
            self.revocations.min(16)
        } else {
            0
        };
        base_ms
            .saturating_mul(1 << doublings)
            .min(CLAIM_TIMEOUT_MS_MAX.max(base_ms))
    }

    /// Records a revocation of other nodes' claims.
    pub(crate) fn record_revocation(&mut self, progress: u64) {
        if self.progress != progress {
            (self.progress, self.revocations) = (progress, 0);
        }
        self.revocations = self.revocations.saturating_add(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn claim_timeout_doubles_with_each_revocation_until_a_flush_succeeds() {
        let mut claims = Claims::default();
        let of = |claims: &Claims, flushed: u64| claims.timeout_ms(5_000, flushed);
        assert_eq!(of(&claims, 0), 5_000);
        for expected in [10_000, 20_000, 40_000, 60_000, 60_000] {
            claims.record_revocation(0);
            assert_eq!(of(&claims, 0), expected);
        }
        assert_eq!(of(&claims, 7), 5_000, "a flush came through");
        claims.record_revocation(7);
        assert_eq!(of(&claims, 7), 10_000);
        assert_eq!(claims.timeout_ms(90_000, 7), 90_000);
    }
}
