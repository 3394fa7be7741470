//! The use that one request makes of models.

use parking_lot::Mutex;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::types::embedding::EmbeddingUsage;

/// The counters of one request. Each call adds to them as it ends, so they also cover a request that fails.
#[derive(Debug)]
pub struct ModelMeter {
    /// The key under which the request's calls wait for their turn.
    pub(super) queue: u64,
    embedding: Mutex<Option<EmbeddingUsage>>,
    n_reranked: Mutex<u64>,
}

impl ModelMeter {
    /// Starts the counters of a tenant's query or write. The two queue apart, so that a load does not hold up searches.
    pub fn new(tenant: &str, is_query: bool) -> Self {
        Self {
            queue: xxh3_64_with_seed(tenant.as_bytes(), is_query.into()),
            embedding: Mutex::default(),
            n_reranked: Mutex::default(),
        }
    }

    /// The work of embedding models; `None` if none was called.
    pub fn embedding(&self) -> Option<EmbeddingUsage> {
        *self.embedding.lock()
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

    pub(super) fn add_reranked(&self, n_documents: usize) {
        *self.n_reranked.lock() += n_documents as u64;
    }
}
