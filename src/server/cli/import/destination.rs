//! The namespace that an import writes to, and the calls on it.

use backon::Retryable;
use serde_json::Value;

use super::transfer::BACKOFF;
use crate::cli::client::{Client, NamespaceCall, sleep};
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::types::NamespaceName;

/// The namespace of one pass over the files.
pub(super) struct Destination<'a> {
    pub(super) name: &'a NamespaceName,
    pub(super) stored_schema: &'a Value,
    /// Further namespaces that may have the vectors of its texts.
    pub(super) relatives: &'a [NamespaceName],
}

/// Makes a call, again while the server is unavailable.
pub(super) async fn call(
    client: &Client,
    name: &NamespaceName,
    call: NamespaceCall<'_>,
) -> Result<Value> {
    let send = || client.call_namespace(name, call);
    send.retry(BACKOFF)
        .sleep(sleep)
        .when(|error| error.kind() == ErrorKind::Unavailable)
        .await
}

/// The answer to a read; `None` without the namespace, and null if the key may only write.
pub(super) fn if_readable(outcome: Result<Value>) -> Result<Option<Value>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) if error.kind() == ErrorKind::Unauthenticated => Ok(Some(Value::Null)),
        outcome => outcome.map(Some),
    }
}

/// The schema of a namespace, as [`if_readable`] gives it. Errors: those of the server.
pub(super) async fn stored_schema(client: &Client, name: &NamespaceName) -> Result<Option<Value>> {
    if_readable(client.call_namespace(name, NamespaceCall::Schema).await)
}

/// The rows that a quota allows in one request, if it has refused one with more. Errors: any other `error`.
pub(super) fn allowed_rows(error: Error, n_refused: usize) -> Result<usize> {
    match error.facts() {
        [Fact::Limit(limit)]
            if error.code() == Code::QuotaExceeded && (1..n_refused as u64).contains(limit) =>
        {
            Ok(*limit as usize)
        }
        _ => Err(error),
    }
}
