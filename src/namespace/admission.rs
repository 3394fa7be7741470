//! Query admission control: permits are shared fairly between namespaces.

use xxhash_rust::xxh3::xxh3_64;

use super::options::EngineOptions;
use crate::error::{Error, ErrorKind, Result};
use crate::runtime::{FairTurns, NoTurn, Turn, TurnLimits};
use crate::types::NamespaceName;

/// Maximum queued queries per permit. Any more would time out anyway.
const WAITING_PER_TURN: usize = 16;

/// Retry delay for a rejected query, in milliseconds.
const RETRY_AFTER_MS: u64 = 1_000;

/// The limiter of concurrent queries.
#[derive(Debug)]
pub(super) struct Admission {
    turns: FairTurns,
    limits: TurnLimits,
}

impl Admission {
    pub(super) fn new(options: &EngineOptions) -> Self {
        let total = options.max_concurrent_queries;
        let limits = TurnLimits {
            total,
            // Reserve a quarter for other namespaces, however slow this one's queries are.
            per_key: total - total / 4,
            waiting: total.saturating_mul(WAITING_PER_TURN),
            wait_ms: options.query_queue_ms,
        };
        Self {
            turns: FairTurns::new(limits),
            limits,
        }
    }

    /// Acquires a permit for one query request. Cancel safe: no permit is taken.
    ///
    /// Errors, each with a retry delay: `QuotaExceeded` if the namespace is at its limit, `Unavailable` if the node is.
    pub(super) async fn turn(&self, name: &NamespaceName) -> Result<Turn> {
        let key = xxh3_64(name.as_str().as_bytes());
        let turn = self.turns.take(key).await;
        turn.map_err(|none| self.refused(none, name).with_retry_after_ms(RETRY_AFTER_MS))
    }

    fn refused(&self, none: NoTurn, name: &NamespaceName) -> Error {
        let TurnLimits {
            total,
            per_key,
            wait_ms,
            ..
        } = self.limits;
        match none {
            NoTurn::KeyBusy => Error::new(
                ErrorKind::QuotaExceeded,
                "too_many_queries",
                format!(
                    "{per_key} queries of namespace `{name}` run already, the most of one namespace, and none ended \
                     within {wait_ms} ms"
                ),
            ),
            NoTurn::AllBusy => Error::new(
                ErrorKind::Unavailable,
                "too_many_queries",
                format!("{total} queries run already and none ended within {wait_ms} ms"),
            ),
        }
    }
}
