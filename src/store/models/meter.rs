//! The use that one request makes of models, and the tokens that it may use.

use std::fmt::Debug;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::input::UnreadTexts;
use crate::error::{ErrorKind, Result};
use crate::types::embedding::EmbeddingUsage;
use crate::types::lock::Mutex;

/// The tokens that a tenant may still use.
pub trait TokenQuota: Debug + Send + Sync {
    /// Takes the estimated tokens of some texts. Errors: `QuotaExceeded`.
    fn take(&self, estimate: TokenEstimate) -> Result<()>;

    /// Replaces the tokens that a request has taken by those that it has used.
    fn settle(&self, n_taken: u64, n_used: u64);
}

/// The expected tokens of some texts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TokenEstimate {
    /// The tokens of all.
    pub n_tokens: u64,
    /// The number of texts.
    pub n_texts: usize,
}

impl std::ops::AddAssign for TokenEstimate {
    fn add_assign(&mut self, other: Self) {
        self.n_tokens += other.n_tokens;
        self.n_texts += other.n_texts;
    }
}

/// The tokens of one request.
#[derive(Debug, Default)]
struct Balance {
    n_taken: u64,
    /// The tokens that were taken for calls which have not begun.
    n_reserved: u64,
    /// A call counts by its estimate until it ends, and so does one that is cancelled.
    n_used: u64,
}

/// The counters of one request. Each call adds to them as it ends, so they also cover a request that fails.
#[derive(Debug)]
pub struct ModelMeter {
    /// The key under which the request's calls wait for their turn.
    pub(super) queue: u64,
    embedding: Mutex<Option<EmbeddingUsage>>,
    unread: Mutex<UnreadTexts>,
    n_reranked: Mutex<u64>,
    quota: Option<Box<dyn TokenQuota>>,
    balance: Mutex<Balance>,
}

impl Drop for ModelMeter {
    fn drop(&mut self) {
        if let Some(quota) = &self.quota {
            let balance = self.balance.get_mut();
            quota.settle(balance.n_taken, balance.n_used);
        }
    }
}

impl ModelMeter {
    /// Starts the counters of a tenant's query or write. The two queue apart, so that a load does not hold up searches.
    pub fn new(tenant: &str, is_query: bool) -> Self {
        Self {
            queue: xxh3_64_with_seed(tenant.as_bytes(), is_query.into()),
            embedding: Mutex::default(),
            unread: Mutex::default(),
            n_reranked: Mutex::default(),
            quota: None,
            balance: Mutex::default(),
        }
    }

    /// Subjects the calls to a quota.
    #[must_use]
    pub fn with_quota(mut self, quota: Option<Box<dyn TokenQuota>>) -> Self {
        self.quota = quota;
        self
    }

    /// Makes sure of the tokens for the next calls. A request for several models does so for all before it pays for one.
    ///
    /// Errors: `QuotaExceeded`.
    pub fn reserve(&self, estimate: TokenEstimate) -> Result<()> {
        let mut balance = self.balance.lock();
        let n_tokens = estimate.n_tokens.saturating_sub(balance.n_reserved);
        if let Some(quota) = self.quota.as_ref().filter(|_| n_tokens > 0) {
            quota.take(TokenEstimate {
                n_tokens,
                ..estimate
            })?;
        }
        balance.n_taken += n_tokens;
        balance.n_reserved += n_tokens;
        Ok(())
    }

    /// Runs a call of about `n_estimated` tokens, which returns its results and its true tokens.
    pub(super) async fn spend<T>(
        &self,
        n_estimated: u64,
        call: impl Future<Output = Result<(T, u64)>>,
    ) -> Result<(T, u64)> {
        {
            let mut balance = self.balance.lock();
            balance.n_reserved = balance.n_reserved.saturating_sub(n_estimated);
            balance.n_used = balance.n_used.saturating_add(n_estimated);
        }
        let result = call.await;
        let n_used = match &result {
            Ok((_, n_tokens)) => *n_tokens,
            // A provider charges for a response that is of no use.
            Err(error)
                if error.kind() == ErrorKind::Unavailable && error.retry_after_ms().is_none() =>
            {
                n_estimated
            }
            Err(_) => 0,
        };
        let mut balance = self.balance.lock();
        balance.n_used = balance
            .n_used
            .saturating_sub(n_estimated)
            .saturating_add(n_used);
        result
    }

    /// The work of embedding models; `None` if none was called.
    pub fn embedding(&self) -> Option<EmbeddingUsage> {
        *self.embedding.lock()
    }

    /// The embedded texts that were not read whole.
    pub fn unread(&self) -> UnreadTexts {
        *self.unread.lock()
    }

    /// The number of documents that models have scored.
    pub fn n_reranked(&self) -> u64 {
        *self.n_reranked.lock()
    }

    pub(super) fn add_embedding(&self, tokens: u64, elapsed_ms: u64) {
        let mut usage = self.embedding.lock();
        let usage = usage.get_or_insert_default();
        usage.tokens = usage.tokens.saturating_add(tokens);
        usage.elapsed_ms += elapsed_ms;
    }

    pub(super) fn add_unread(&self, unread: UnreadTexts) {
        *self.unread.lock() += unread;
    }

    pub(super) fn add_reranked(&self, n_documents: usize) {
        *self.n_reranked.lock() += n_documents as u64;
    }
}
