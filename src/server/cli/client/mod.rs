//! The client of the commands: makes the same calls on a server or on a bucket, and returns the same JSON and errors.
//!
//! Owns: the choice of the target, retries under a rate limit, waiting for operations. Must not know: what commands print. Read
//! `call.rs` first.

mod bucket;
mod call;
#[cfg(feature = "qdrant")]
mod collection;
mod refusal;
mod retry;
mod server;
mod target;

use serde_json::Value;

use self::bucket::BucketClient;
pub(super) use self::call::{Call, ImportCall, NamespaceCall, OperatorCall};
#[cfg(feature = "qdrant")]
pub(super) use self::collection::CollectionCall;
pub(super) use self::retry::sleep;
pub(super) use self::server::{ServerClient, import_path};
pub(super) use self::target::{ServerArgs, TargetArgs};
use super::startup;
use crate::error::{ErrorKind, Result};
use crate::types::NamespaceName;

/// Client of one server or bucket.
pub(super) enum Client {
    Server(ServerClient),
    Bucket(BucketClient),
}

impl Client {
    /// Errors: `InvalidRequest` for invalid settings; `Unavailable` if the store is unreachable.
    async fn open(target: &TargetArgs) -> Result<Self> {
        match target.bucket_settings()? {
            None => ServerClient::new(target).map(Self::Server),
            Some(settings) => BucketClient::open(settings).await.map(Self::Bucket),
        }
    }

    /// Shuts down the in-process engine, if any.
    async fn close(self) {
        if let Self::Bucket(bucket) = self {
            bucket.close().await;
        }
    }

    /// Makes a call, again while a rate limit refuses it, and waits for the operation that it may start.
    ///
    /// Errors: the service's error, with a kind derived from its HTTP status.
    pub(super) async fn call(&self, call: Call<'_>) -> Result<Value> {
        match self {
            Self::Server(server) => server.call(call).await,
            Self::Bucket(bucket) => bucket.call(call).await,
        }
    }

    /// Like [`call`](Self::call), on one namespace.
    pub(super) async fn call_namespace(
        &self,
        name: &NamespaceName,
        call: NamespaceCall<'_>,
    ) -> Result<Value> {
        self.call(Call::Namespace(name, call)).await
    }

    /// The namespace that a name stands for, if it is an alias. Errors: as [`call`](Self::call).
    pub(super) async fn alias_target(&self, name: &NamespaceName) -> Result<Option<NamespaceName>> {
        match self.call(Call::Alias { name }).await {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            response => {
                NamespaceName::parse(response?["namespace"].as_str().unwrap_or_default()).map(Some)
            }
        }
    }

    /// Makes a write whose body is JSON text already. Errors: as [`call`](Self::call).
    #[cfg(feature = "postgres")]
    pub(super) async fn write_text(&self, name: &NamespaceName, body: String) -> Result<Value> {
        if let Self::Server(server) = self {
            return server.write_text(name, body.into()).await;
        }
        let body = serde_json::from_str(&body).map_err(|error| {
            crate::error::Error::internal("a write is not JSON").with_source(error)
        })?;
        self.call_namespace(name, NamespaceCall::Write(&body)).await
    }

    /// Sends an import, once. Errors: as [`call`](Self::call).
    pub(super) async fn import(&self, import: ImportCall<'_>) -> Result<Value> {
        match self {
            Self::Server(server) => server.import(import).await,
            Self::Bucket(bucket) => bucket.import(import).await,
        }
    }
}

/// Runs a command with a client for its target. Errors: from opening the client or from the command.
pub(super) fn with_client<T>(
    target: &TargetArgs,
    command: impl AsyncFnOnce(&Client) -> Result<T>,
) -> Result<T> {
    startup::runtime()?.block_on(async {
        let client = Client::open(target).await?;
        let outcome = command(&client).await;
        client.close().await;
        outcome
    })
}
