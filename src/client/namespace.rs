//! The calls on one namespace.

use std::io;

use bytes::Bytes;
use futures::stream::BoxStream;
use reqwest::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::client::{Client, decode};
use crate::error::Result;
use crate::refusal::refusal;
use crate::replies::{Backups, QueryReply, WriteReply};
use crate::runtime::clock::sleep_ms;
use crate::transport::{Body, Request, encode, percent_encode};
use crate::types::NamespaceName;

/// The time between two polls of a running operation, milliseconds.
const POLL_MS: u64 = 500;

/// A namespace on a server or in a bucket. A `url` is that of the backups.
#[derive(Debug, Clone)]
pub struct Namespace {
    client: Client,
    name: NamespaceName,
}

/// The options of a bulk load.
#[derive(Debug, Clone, Copy, Default)]
pub struct Load<'a> {
    /// The parameters of the route, such as `format`.
    pub parameters: &'a [(String, String)],
    /// The `Content-Encoding` of the file.
    pub compression: Option<&'a str>,
    /// The key by which a repeated load skips the pieces that are committed.
    pub idempotency_key: Option<&'a str>,
}

#[derive(Deserialize)]
struct Snapshots {
    snapshots: Vec<Value>,
}

impl Namespace {
    pub(crate) fn new(client: Client, name: NamespaceName) -> Self {
        Self { client, name }
    }

    /// The name.
    pub fn name(&self) -> &NamespaceName {
        &self.name
    }

    /// Returns the attributes with their options.
    pub async fn schema(&self) -> Result<Value> {
        self.ask(self.v1(Method::GET, "/schema")).await
    }

    /// Returns the metadata.
    pub async fn metadata(&self) -> Result<Value> {
        self.ask(self.v2(Method::GET, "/metadata")).await
    }

    /// Changes the metadata.
    pub async fn update_metadata(&self, change: &Value) -> Result<Value> {
        self.send(self.v1(Method::PATCH, "/metadata"), change).await
    }

    /// Returns the statistics of the storage.
    pub async fn stats(&self) -> Result<Value> {
        self.ask(self.v1(Method::GET, "/stats")).await
    }

    /// Returns the synonyms.
    pub async fn synonyms(&self) -> Result<Value> {
        self.ask(self.v1(Method::GET, "/config/synonyms")).await
    }

    /// Replaces the synonyms.
    pub async fn set_synonyms(&self, synonyms: &Value) -> Result<Value> {
        self.send(self.v1(Method::PUT, "/config/synonyms"), synonyms)
            .await
    }

    /// Returns the settings of compaction.
    pub async fn compaction(&self) -> Result<Value> {
        self.ask(self.v1(Method::GET, "/config/compaction")).await
    }

    /// Changes the settings of compaction.
    pub async fn update_compaction(&self, change: &Value) -> Result<Value> {
        self.send(self.v1(Method::PUT, "/config/compaction"), change)
            .await
    }

    /// Returns the embeddings, with the progress of their backfills.
    pub async fn embeddings<T: DeserializeOwned>(&self) -> Result<T> {
        self.ask(self.v1(Method::GET, "/embeddings")).await
    }

    /// Returns the limits of a model's input.
    pub async fn model_input<T: DeserializeOwned>(&self, model: &str) -> Result<T> {
        self.ask(
            self.v1(Method::GET, "/model-input")
                .parameter("model", model)
                .long(),
        )
        .await
    }

    /// Runs a query.
    pub async fn query(&self, query: &Value) -> Result<QueryReply> {
        self.send(self.v2(Method::POST, "/query"), query).await
    }

    /// Commits a write.
    pub async fn write(&self, write: &Value) -> Result<WriteReply> {
        self.write_text(write.to_string()).await
    }

    /// Commits a write that is JSON text already.
    pub async fn write_text(&self, write: String) -> Result<WriteReply> {
        self.client
            .call(self.v2(Method::POST, "").long(), write.into())
            .await
    }

    /// Sends a file once, and returns the report of the load or the preview of a dry run.
    pub async fn load(
        &self,
        load: Load<'_>,
        file: BoxStream<'static, io::Result<Bytes>>,
    ) -> Result<Value> {
        let request = self.load_request(load);
        decode(&self.client.send_once(&request, Body::Stream(file)).await?)
    }

    /// The path and query string of a load, by which a later run recognizes the same load.
    pub fn load_path(&self, parameters: &[(String, String)]) -> String {
        let load = Load {
            parameters,
            ..Load::default()
        };
        self.load_request(load).path_and_query()
    }

    /// Creates this namespace as a branch of `source`.
    pub async fn branch_from(&self, source: &str) -> Result<WriteReply> {
        self.write(&json!({"branch_from_namespace": source})).await
    }

    /// Deletes the namespace.
    pub async fn delete(&self) -> Result<()> {
        self.ask::<Value>(self.v2(Method::DELETE, ""))
            .await
            .map(drop)
    }

    /// Deletes the namespace, so that no undelete restores it.
    pub async fn purge(&self) -> Result<()> {
        let request = Request {
            parameters: vec![("purge".into(), "true".into())],
            ..self.v2(Method::DELETE, "")
        };
        self.ask::<Value>(request).await.map(drop)
    }

    /// Restores the namespace that was last deleted under this name, and not purged.
    pub async fn undelete(&self) -> Result<()> {
        self.ask::<Value>(self.v1(Method::POST, "/undelete"))
            .await
            .map(drop)
    }

    /// Returns the namespace as a table of Iceberg, in one of the catalog's schemas.
    pub async fn iceberg_table(&self, schema: &str) -> Result<Value> {
        let path = format!("/iceberg/v1/namespaces/{schema}/tables/{}", self.name);
        self.ask(Request::new(Method::GET, path)).await
    }

    /// Rewrites one segment of an older format, and waits for that.
    pub async fn rewrite_segment(&self) -> Result<()> {
        let request = self.v1(Method::POST, "/compact").parameter("rewrite", "1");
        self.run_operation(request, Bytes::new()).await.map(drop)
    }

    /// Lists the snapshots, oldest first.
    pub async fn snapshots(&self) -> Result<Vec<Value>> {
        let listing: Snapshots = self.ask(self.v1(Method::GET, "/snapshots")).await?;
        Ok(listing.snapshots)
    }

    /// Names the current state.
    pub async fn create_snapshot(&self, name: &str) -> Result<Value> {
        self.send(self.v1(Method::POST, "/snapshots"), &json!({"name": name}))
            .await
    }

    /// Deletes a snapshot.
    pub async fn delete_snapshot(&self, name: &str) -> Result<Value> {
        let path = format!("/snapshots/{}", percent_encode(name));
        self.ask(self.v1(Method::DELETE, &path)).await
    }

    /// Restores a snapshot.
    pub async fn restore_snapshot(&self, name: &str, options: &Value) -> Result<Value> {
        let path = format!("/snapshots/{}/restore", percent_encode(name));
        self.send(self.v1(Method::POST, &path), options).await
    }

    /// Lists the backups.
    pub async fn backups(&self, url: Option<&str>) -> Result<Backups> {
        self.ask(
            self.v1(Method::GET, "/backups")
                .parameter("destination_url", url),
        )
        .await
    }

    /// Makes a backup, and waits for its end.
    pub async fn create_backup(
        &self,
        name: &str,
        url: Option<&str>,
        is_full: bool,
    ) -> Result<Value> {
        let body = json!({"name": name, "destination_url": url, "full": is_full});
        self.run_operation(self.v1(Method::POST, "/backups"), encode(&body))
            .await
    }

    /// Reads every file of a backup, and waits for the end.
    pub async fn verify_backup(&self, name: &str, url: Option<&str>) -> Result<Value> {
        let path = format!("/backups/{}/verify", percent_encode(name));
        let request = self
            .v1(Method::GET, &path)
            .parameter("destination_url", url);
        self.run_operation(request, Bytes::new()).await
    }

    /// Deletes a backup.
    pub async fn delete_backup(&self, name: &str, url: Option<&str>) -> Result<Value> {
        let path = format!("/backups/{}", percent_encode(name));
        self.ask(
            self.v1(Method::DELETE, &path)
                .parameter("destination_url", url),
        )
        .await
    }

    /// Restores a backup, and waits for the end.
    pub async fn restore_backup(&self, name: &str, options: &Value) -> Result<Value> {
        let path = format!("/backups/{}/restore", percent_encode(name));
        self.run_operation(self.v1(Method::POST, &path), encode(options))
            .await
    }

    fn v1(&self, method: Method, path: &str) -> Request {
        Request::new(method, format!("/v1/namespaces/{}{path}", self.name))
    }

    fn v2(&self, method: Method, path: &str) -> Request {
        Request::new(method, format!("/v2/namespaces/{}{path}", self.name))
    }

    fn load_request(&self, load: Load<'_>) -> Request {
        let request = Request {
            parameters: load.parameters.to_vec(),
            ..self.v1(Method::POST, "/bulk")
        };
        request
            .header("content-encoding", load.compression)
            .header("idempotency-key", load.idempotency_key)
    }

    async fn ask<T: DeserializeOwned>(&self, request: Request) -> Result<T> {
        self.client.call(request, Bytes::new()).await
    }

    async fn send<T: DeserializeOwned>(&self, request: Request, body: &Value) -> Result<T> {
        self.client.call(request, encode(body)).await
    }

    /// Makes a call whose work may outlast the request, and returns the result of that work.
    async fn run_operation(&self, request: Request, body: Bytes) -> Result<Value> {
        let mut reply: Value = self.client.call(request.long(), body).await?;
        let Some(token) = reply["token"].as_str() else {
            return Ok(reply);
        };
        let poll = self.v1(
            Method::GET,
            &format!("/operations/{}", percent_encode(token)),
        );
        while reply["status"] == "running" {
            sleep_ms(POLL_MS).await;
            reply = self.ask(poll.clone()).await?;
        }
        let failure = &reply["result"]["error"];
        match failure["status_code"]
            .as_u64()
            .and_then(|status| u16::try_from(status).ok())
        {
            Some(status) => Err(refusal(status, &failure["detail"])),
            None => Ok(reply["result"]["success"].clone()),
        }
    }
}
