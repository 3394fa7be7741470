//! The statuses of long operations in the bucket, so that a client can poll through any server.

use std::sync::Arc;

use serde_json::Value;

use super::{Operation, Operations};
use crate::boxed;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::fleet::ServerId;
use crate::fleet::records::{OperationRecord, operation_key, parse_id, server_key};
use crate::lsm::entry::Id16;
use crate::runtime::clock::sleep_ms;
use crate::store::GetOutcome;
use crate::types::NamespaceName;

/// Attempts to store the last status, and the pause between them in milliseconds. Polls say `running` until one succeeds.
const STORE_ATTEMPTS: u32 = 60;
const STORE_PAUSE_MS: u64 = 5_000;

/// Renders the response to a poll.
type Render = fn(&Operation) -> Value;

impl Operations {
    /// Stores the response to a poll, now and when the operation ends. If that fails, only this node knows the operation.
    #[boxed]
    pub async fn share(&self, operation: Arc<Operation>, render: Render) {
        let Some(server) = self.shared.fleet.get().map(|fleet| fleet.record.id) else {
            return;
        };
        if !self.shared.works_in_background() {
            // The process may be gone before the first poll.
            operation.ended().await;
            self.store_status(server, &operation, true, render(&operation))
                .await;
            return;
        }
        let (operations, ending) = (self.clone(), Arc::clone(&operation));
        self.shared.tasks.spawn(async move {
            ending.ended().await;
            for _ in 0..STORE_ATTEMPTS {
                if operations
                    .store_status(server, &ending, true, render(&ending))
                    .await
                    || !operations.shared.is_ready()
                {
                    return;
                }
                sleep_ms(STORE_PAUSE_MS).await;
            }
        });
        self.store_status(server, &operation, false, render(&operation))
            .await;
    }

    async fn store_status(
        &self,
        server: ServerId,
        operation: &Operation,
        has_ended: bool,
        response: Value,
    ) -> bool {
        let record = serde_json::json!(OperationRecord {
            server,
            namespace: operation.namespace.clone(),
            response
        });
        let key = operation_key(Id16(operation.id), has_ended);
        let outcome = self
            .shared
            .bucket
            .put(&key, record.to_string().into())
            .await;
        outcome
            .inspect_err(|error| tracing::warn!(%error, "cannot store the status of an operation"))
            .is_ok()
    }

    /// Reads the response to a poll that any server has stored. Errors: `NotFound`, also if that server died first; `Unavailable`.
    #[boxed]
    pub async fn find_shared(&self, name: &NamespaceName, token: &str) -> Result<Value> {
        let not_found = |problem: &str| {
            Error::new(
                ErrorKind::NotFound,
                Code::OperationNotFound,
                format!("operation `{token:.64}` on namespace `{name}` {problem}"),
            )
        };
        let id = parse_id(token).ok_or_else(|| not_found("was not found"))?;
        let start = self.read_status(name, id, false).await?;
        // A server stores the end before it withdraws its heartbeat.
        let is_server_alive = match &start {
            Some(start) => matches!(
                self.shared.bucket.get(&server_key(start.server)).await?,
                GetOutcome::Found(_)
            ),
            None => false,
        };
        match (self.read_status(name, id, true).await?, start) {
            (Some(end), _) => Ok(end.response),
            (None, Some(start)) if is_server_alive => Ok(start.response),
            (None, Some(_)) => Err(not_found(
                "was lost with its server: check its effect, and start it again",
            )),
            (None, None) => Err(not_found("was not found")),
        }
    }

    async fn read_status(
        &self,
        name: &NamespaceName,
        id: Id16,
        has_ended: bool,
    ) -> Result<Option<OperationRecord>> {
        let GetOutcome::Found(object) = self
            .shared
            .bucket
            .get(&operation_key(id, has_ended))
            .await?
        else {
            return Ok(None);
        };
        let record: OperationRecord = serde_json::from_slice(&object.bytes).map_err(|error| {
            Error::unavailable("the stored status of the operation cannot be read")
                .with_source(error)
        })?;
        Ok((record.namespace == *name).then_some(record))
    }
}
