//! The quota of tokens: on each server, a bucket for each name that refills with the server's share of an hour.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::{Fact, Result};
use crate::models::{TokenEstimate, TokenQuota};
use crate::types::lock::Mutex;
use crate::types::quota::{TOKEN_QUOTA, exceeded};
use crate::types::{Clock, NamespaceName};

const HOUR_MS: u64 = 3_600_000;
/// Buckets below which full ones are not worth removing.
const PRUNE_THRESHOLD: usize = 1_024;

/// The tokens that a name has used, less those that time has given back.
#[derive(Debug, Clone, Copy, Default)]
struct Bucket {
    n_used: f64,
    at_ms: u64,
    /// The tokens that it holds, and gains in an hour.
    capacity: f64,
}

impl Bucket {
    fn refill(&mut self, now_ms: u64) {
        let hours = now_ms.saturating_sub(self.at_ms) as f64 / HOUR_MS as f64;
        (self.n_used, self.at_ms) = ((self.n_used - hours * self.capacity).max(0.0), now_ms);
    }

    /// The time until it holds these tokens, or is full if it never does, milliseconds.
    fn wait_ms(&self, n_tokens: f64) -> u64 {
        if self.capacity == 0.0 {
            return HOUR_MS;
        }
        let n_missing = self.n_used + n_tokens.min(self.capacity) - self.capacity;
        (n_missing / self.capacity * HOUR_MS as f64).ceil() as u64
    }
}

/// The buckets of a node.
#[derive(Debug, Default)]
pub(super) struct TokenBuckets {
    by_name: BTreeMap<NamespaceName, Bucket>,
    n_after_prune: usize,
}

impl TokenBuckets {
    fn refilled(&mut self, name: &NamespaceName, capacity: f64, now_ms: u64) -> &mut Bucket {
        if self.by_name.len() >= PRUNE_THRESHOLD.max(2 * self.n_after_prune) {
            self.by_name.retain(|_, bucket| {
                bucket.refill(now_ms);
                bucket.n_used > 0.0
            });
            self.n_after_prune = self.by_name.len();
        }
        let bucket = self.by_name.entry(name.clone()).or_default();
        bucket.refill(now_ms);
        bucket.capacity = capacity;
        bucket
    }
}

/// The quota of one name, as it was when a request began.
#[derive(Debug)]
pub(super) struct TokenShare {
    pub(super) buckets: Arc<Mutex<TokenBuckets>>,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) name: NamespaceName,
    pub(super) limit: u64,
    pub(super) n_servers: u64,
}

impl TokenShare {
    fn with_bucket<T>(&self, work: impl FnOnce(&mut Bucket) -> T) -> T {
        let capacity = self.limit as f64 / self.n_servers.max(1) as f64;
        let mut buckets = self.buckets.lock();
        work(buckets.refilled(&self.name, capacity, self.clock.monotonic_ms()))
    }
}

impl TokenQuota for TokenShare {
    fn take(&self, TokenEstimate { n_tokens, n_texts }: TokenEstimate) -> Result<()> {
        let limit = self.limit;
        self.with_bucket(|bucket| {
            // A single text cannot be split, so it passes on a full bucket, and leaves a debt.
            if n_texts > 1 && limit > 0 && n_tokens as f64 > bucket.capacity {
                let message = format!(
                    "Token quota exceeded: the request needs about {n_tokens} tokens, and this server admits {} an hour: send fewer \
                     texts at a time",
                    bucket.capacity.floor()
                );
                return Err(exceeded(TOKEN_QUOTA, message).with_fact(Fact::Limit(limit)));
            }
            let wait_ms = bucket.wait_ms(n_tokens as f64);
            if wait_ms > 0 {
                let message = format!(
                    "Token quota exceeded: {limit} tokens an hour, and the request needs about {n_tokens} more"
                );
                let error = exceeded(TOKEN_QUOTA, message).with_fact(Fact::Limit(limit));
                return Err(error.with_retry_after_ms(wait_ms));
            }
            bucket.n_used += n_tokens as f64;
            Ok(())
        })
    }

    fn settle(&self, n_taken: u64, n_used: u64) {
        if n_taken != n_used {
            let excess = n_used as f64 - n_taken as f64;
            self.with_bucket(|bucket| bucket.n_used = (bucket.n_used + excess).max(0.0));
        }
    }
}
