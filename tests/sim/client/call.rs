//! Calls to nodes: routing, timeouts, and the errors that a client accepts.

use std::sync::Arc;

use elacsym_engine::engine::Engine;
use elacsym_engine::error::{Code, Error, ErrorKind, Result};
use elacsym_engine::runtime::clock::sleep_ms;
use harness::node::Node;

use super::Client;

/// Error codes that describe a namespace or name rather than a failure.
const EXPECTED_CODES: [Code; 5] = [
    Code::NamespaceReadOnly,
    Code::ByFilterTooMuch,
    NOT_RETAINED,
    Code::NamespaceExists,
    Code::NamespaceReaped,
];

/// An error code allowed for reads of historical states.
pub(crate) const NOT_RETAINED: Code = Code::StateNotRetained;

/// Timeout of a patient client, milliseconds.
const PATIENCE_MS: u64 = 90_000;

/// The reason a call returned no result.
#[derive(Debug)]
pub(crate) enum CallError {
    /// An error that guarantees nothing changed.
    Refused,
    /// As above, but caused by the namespace's state; holds the error code.
    Said(Code),
    /// There is no such namespace.
    NotFound,
    /// The outcome is unknown.
    Lost,
}

pub(crate) type CallResult<T> = std::result::Result<T, CallError>;

impl Client {
    /// Calls a node; the node may crash, and the client may time out.
    pub(crate) async fn call<T>(
        &self,
        ask: impl AsyncFnOnce(Engine) -> Result<T>,
    ) -> CallResult<T> {
        if let Some(node) = &self.only {
            let answer = ask(node.engine.clone()).await;
            return answer.map_err(|error| self.heed(node, &error));
        }
        let (astray, patience_ms) = self.world.choose(|random| {
            let short = random.below(20) == 0;
            let patience_ms = if short {
                random.below(200)
            } else {
                PATIENCE_MS
            };
            (random.below(6) == 0, patience_ms)
        });
        let mut place = self.place;
        if astray {
            place = self
                .world
                .choose(|random| random.below(self.fleet.len() as u64))
                as usize;
        }
        let node = self.reach(place).await;
        let engine = node.engine.clone();
        let answer = tokio::select! {
            biased;
            () = node.gate.dead() => return Err(CallError::Lost),
            answer = ask(engine) => answer,
            () = sleep_ms(patience_ms) => return Err(CallError::Lost),
        };
        // A stalled node sends its pending response when it resumes.
        if !node.gate.pass_or_dead().await {
            return Err(CallError::Lost);
        }
        answer.map_err(|error| self.heed(&node, &error))
    }

    /// A running node.
    async fn reach(&self, place: usize) -> Arc<Node> {
        loop {
            if let Some(node) = self.fleet.node_near(place)
                && node.gate.pass_or_dead().await
            {
                return node;
            }
            sleep_ms(50).await;
        }
    }

    fn heed(&self, node: &Node, error: &Error) -> CallError {
        self.note(format_args!("{} says {}", node.label, error.chain()));
        let allowed = match error.kind() {
            ErrorKind::NotFound => return CallError::NotFound,
            ErrorKind::OutcomeUnknown => return CallError::Lost,
            ErrorKind::InvalidRequest | ErrorKind::Gone | ErrorKind::Conflict
                if EXPECTED_CODES.contains(&error.code()) =>
            {
                return CallError::Said(error.code());
            }
            ErrorKind::Unavailable => true,
            ErrorKind::Corrupted => self.records.cuts,
            _ => false,
        };
        if !allowed {
            self.world.alarm(format!(
                "{} answered {} with {:?} `{}`: {}",
                node.label,
                self.label,
                error.kind(),
                error.code(),
                error.chain()
            ));
        }
        CallError::Refused
    }
}
