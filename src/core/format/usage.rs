//! Usage counters by namespace: deltas that servers add, and the totals into which they are folded.
//!
//! Format: `docs/format/access.md`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::frame::{self, ObjectKind};
use super::record::Record;
use crate::types::Timestamp;

/// Prefix of the deltas, which list oldest first.
pub const DELTAS: &str = "usage/deltas/";
/// Prefix of the totals, which are numbered like the access log.
pub const TOTALS: &str = "usage/totals/";
/// Prefix of the empty heartbeats of the servers that share rate limits.
pub const SERVERS: &str = "servers/";

/// The key of a delta.
pub fn delta_key(at: Timestamp, nonce: u128) -> String {
    format!("{DELTAS}{:016}-{nonce:032x}", at.0.max(0))
}

/// The key of a server's heartbeat.
pub fn server_key(id: u128) -> String {
    format!("{SERVERS}{id:032x}")
}

/// The usage of a namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Usage {
    /// Requests that were admitted.
    pub requests: u64,
    /// Queries that succeeded.
    pub queries: u64,
    /// Writes that succeeded.
    pub writes: u64,
    /// Documents upserted or patched.
    pub upserts: u64,
    /// Documents deleted.
    pub deletes: u64,
    /// Rows and groups that queries returned.
    pub rows_returned: u64,
    /// Logical bytes written.
    pub bytes_written: u64,
    /// GET requests to the store.
    pub store_reads: u64,
    /// PUT and LIST requests to the store.
    pub store_writes: u64,
    /// Bytes read from the store.
    pub store_bytes_read: u64,
    /// Bytes written to the store.
    pub store_bytes_written: u64,
    /// Tokens that models embedded.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub embedding_tokens: u64,
    /// Documents that models reranked.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub reranked_documents: u64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde's signature")]
fn is_zero(counter: &u64) -> bool {
    *counter == 0
}

impl Usage {
    /// The format level that introduced the counters of models.
    pub const MODELS_LEVEL: u16 = 7;

    /// Adds `more` to every counter.
    pub fn add(&mut self, more: &Self) {
        for (counter, more) in [
            (&mut self.requests, more.requests),
            (&mut self.queries, more.queries),
            (&mut self.writes, more.writes),
            (&mut self.upserts, more.upserts),
            (&mut self.deletes, more.deletes),
            (&mut self.rows_returned, more.rows_returned),
            (&mut self.bytes_written, more.bytes_written),
            (&mut self.store_reads, more.store_reads),
            (&mut self.store_writes, more.store_writes),
            (&mut self.store_bytes_read, more.store_bytes_read),
            (&mut self.store_bytes_written, more.store_bytes_written),
            (&mut self.embedding_tokens, more.embedding_tokens),
            (&mut self.reranked_documents, more.reranked_documents),
        ] {
            *counter = counter.saturating_add(more);
        }
    }
}

/// A delta, or the totals.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UsageRecord {
    /// In totals: the keys of the deltas that they include and that may still exist.
    pub folded: BTreeSet<String>,
    /// In a delta: the namespaces whose counters restart at 0 before it is added.
    pub resets: BTreeSet<String>,
    /// The counters, by namespace name.
    pub namespaces: BTreeMap<String, Usage>,
}

impl UsageRecord {
    /// Applies a later delta.
    pub fn apply(&mut self, delta: &Self) {
        for name in &delta.resets {
            self.namespaces.remove(name);
        }
        for (name, usage) in &delta.namespaces {
            self.namespaces.entry(name.clone()).or_default().add(usage);
        }
    }
}

impl Record for UsageRecord {
    const KIND: ObjectKind = ObjectKind::Usage;

    fn level(&self) -> u16 {
        let mut usages = self.namespaces.values();
        if usages.any(|usage| usage.embedding_tokens > 0 || usage.reranked_documents > 0) {
            Usage::MODELS_LEVEL
        } else {
            frame::LEVEL
        }
    }
}
