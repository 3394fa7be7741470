//! The calls of Qdrant's API that an import makes.

use bytes::Bytes;
use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;

use crate::client::Client;
use crate::error::Result;
use crate::transport::{Request, encode};
use crate::types::NamespaceName;

/// A collection, reached below `/qdrant` on the server's own port.
#[derive(Debug, Clone)]
pub struct Collection {
    client: Client,
    path: String,
}

#[derive(Deserialize)]
struct Envelope {
    result: Value,
}

impl Collection {
    pub(crate) fn new(client: Client, name: &NamespaceName) -> Self {
        let path = format!("/qdrant/collections/{name}");
        Self { client, path }
    }

    /// Whether the collection exists. Errors: `NotFound` if the server does not serve Qdrant's API.
    pub async fn exists(&self) -> Result<bool> {
        let result = self.call(Method::GET, "/exists", Bytes::new()).await?;
        Ok(result["exists"] == true)
    }

    /// Returns the settings, the payload indexes and the number of points.
    pub async fn describe(&self) -> Result<Value> {
        self.call(Method::GET, "", Bytes::new()).await
    }

    /// Creates the collection.
    pub async fn create(&self, settings: &Value) -> Result<()> {
        self.call(Method::PUT, "", encode(settings)).await.map(drop)
    }

    /// Changes the settings or the metadata.
    pub async fn configure(&self, change: &Value) -> Result<()> {
        self.call(Method::PATCH, "", encode(change)).await.map(drop)
    }

    /// Creates a payload index.
    pub async fn create_index(&self, index: &Value) -> Result<()> {
        self.call(Method::PUT, "/index", encode(index))
            .await
            .map(drop)
    }

    /// Inserts or replaces points.
    pub async fn upsert(&self, points: &Value) -> Result<()> {
        self.call(Method::PUT, "/points", encode(points))
            .await
            .map(drop)
    }

    async fn call(&self, method: Method, path: &str, body: Bytes) -> Result<Value> {
        let request = Request::new(method, format!("{}{path}", self.path));
        let envelope: Envelope = self.client.call(request, body).await?;
        Ok(envelope.result)
    }
}
