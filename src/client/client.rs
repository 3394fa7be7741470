//! The client: how a call is sent and repeated, and the calls that concern no single namespace.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use reqwest::Method;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::admin::Admin;
use crate::collection::Collection;
use crate::error::{Error, Result};
use crate::namespace::Namespace;
use crate::pages::Pages;
use crate::refusal::{if_found, refusal};
use crate::replies::Alias;
use crate::retry::{while_rate_limited, while_unavailable};
use crate::runtime::clock::within_ms;
use crate::transport::{Body, Request, Transport, encode};
use crate::types::NamespaceName;

const ALIASES_PATH: &str = "/v1/aliases";

/// The client of one server or bucket. Clones share the transport.
///
/// Every call fails with the service's refusal, whose kind follows from the HTTP status. A call that a rate limit refuses is repeated
/// for a minute.
#[derive(Clone)]
pub struct Client {
    transport: Arc<dyn Transport>,
    retries_when_unavailable: bool,
    timeout_ms: Option<u64>,
}

#[derive(Deserialize)]
struct ListedNamespace {
    id: String,
}

impl Client {
    /// Creates a client without a timeout, which gives up when the service is unavailable.
    pub fn new(transport: impl Transport + 'static) -> Self {
        Self {
            transport: Arc::new(transport),
            retries_when_unavailable: false,
            timeout_ms: None,
        }
    }

    /// Returns a client that repeats a call for some seconds while the service is unavailable. A write may so apply twice.
    pub fn with_retries(&self) -> Self {
        Self {
            retries_when_unavailable: true,
            ..self.clone()
        }
    }

    /// Returns a client whose calls fail as `Unavailable` after this time, retries included.
    pub fn with_timeout_ms(&self, timeout_ms: u64) -> Self {
        Self {
            timeout_ms: Some(timeout_ms),
            ..self.clone()
        }
    }

    /// The calls on a namespace, which need not exist.
    pub fn namespace(&self, name: &NamespaceName) -> Namespace {
        Namespace::new(self.clone(), name.clone())
    }

    /// The calls of Qdrant's API on a collection.
    pub fn collection(&self, name: &NamespaceName) -> Collection {
        Collection::new(self.clone(), name)
    }

    /// The calls on keys, tenants and the audit log.
    pub fn admin(&self) -> Admin {
        Admin::new(self.clone())
    }

    /// Lists the names of the namespaces that begin with `prefix`.
    pub fn namespaces(&self, prefix: &str) -> Pages<String> {
        let request = Request::new(Method::GET, "/v1/namespaces").parameter("prefix", prefix);
        Pages::new(self.clone(), request, "namespaces", |item| {
            serde_json::from_value(item).map(|ListedNamespace { id }| id)
        })
    }

    /// Lists the aliases.
    pub fn aliases(&self) -> Pages<Alias> {
        let request = Request::new(Method::GET, ALIASES_PATH);
        Pages::new(self.clone(), request, "aliases", serde_json::from_value)
    }

    /// The namespace that a name stands for, if the name is an alias.
    pub async fn alias_target(&self, name: &NamespaceName) -> Result<Option<NamespaceName>> {
        let request = Request::new(Method::GET, format!("{ALIASES_PATH}/{name}"));
        let alias: Option<Alias> = if_found(self.call(request, Bytes::new()).await)?;
        alias
            .map(|alias| NamespaceName::parse(&alias.namespace))
            .transpose()
    }

    /// Creates or switches an alias. With `if_namespace`, the call is refused unless the alias stands for that namespace.
    pub async fn set_alias(
        &self,
        name: &NamespaceName,
        namespace: &str,
        if_namespace: Option<&str>,
    ) -> Result<Alias> {
        let request = Request::new(Method::PUT, format!("{ALIASES_PATH}/{name}"));
        let body = json!({"namespace": namespace, "if_namespace": if_namespace});
        self.call(request, encode(&body)).await
    }

    /// Like [`set_alias`](Self::set_alias), and lowers the namespace's quotas to those of the alias's present namespace.
    pub async fn set_alias_keeping_quotas(
        &self,
        name: &NamespaceName,
        namespace: &str,
        if_namespace: Option<&str>,
    ) -> Result<Alias> {
        let request = Request::new(Method::PUT, format!("{ALIASES_PATH}/{name}"));
        let body =
            json!({"namespace": namespace, "if_namespace": if_namespace, "keep_quotas": true});
        self.call(request, encode(&body)).await
    }

    /// Deletes an alias, and leaves its namespace.
    pub async fn delete_alias(&self, name: &NamespaceName) -> Result<()> {
        let request = Request::new(Method::DELETE, format!("{ALIASES_PATH}/{name}"));
        self.call::<Value>(request, Bytes::new()).await.map(drop)
    }

    /// Sends a message of MCP once, in the last revision that needs no headers for its contents.
    pub async fn mcp(&self, message: &Value) -> Result<Value> {
        let request = Request::new(Method::POST, "/mcp")
            .header("content-type", "application/json")
            .header("accept", "application/json, text/event-stream")
            .header("mcp-protocol-version", "2025-11-25");
        decode(
            &self
                .send_once(&request, Body::Bytes(encode(message)))
                .await?,
        )
    }

    /// Sends a request with this client's retries and timeout, and decodes the reply.
    pub(crate) async fn call<T: DeserializeOwned>(
        &self,
        request: Request,
        body: Bytes,
    ) -> Result<T> {
        decode(&self.send(request, body).await?)
    }

    /// Boxed, so that the retries are compiled once.
    fn send(&self, request: Request, body: Bytes) -> BoxFuture<'_, Result<Bytes>> {
        Box::pin(async move {
            let send_once = || self.send_once(&request, Body::Bytes(body.clone()));
            let attempts = async {
                if self.retries_when_unavailable {
                    while_unavailable(|| while_rate_limited(send_once)).await
                } else {
                    while_rate_limited(send_once).await
                }
            };
            let Some(timeout_ms) = self.timeout_ms else {
                return attempts.await;
            };
            within_ms(timeout_ms, attempts).await.unwrap_or_else(|| {
                Err(Error::unavailable(format!(
                    "the server has not answered for {} seconds",
                    timeout_ms / 1_000
                )))
            })
        })
    }

    /// Returns the body of a successful response.
    pub(crate) async fn send_once(&self, request: &Request, body: Body) -> Result<Bytes> {
        let response = self.transport.send(request, body).await?;
        if (200..300).contains(&response.status) {
            return Ok(response.body);
        }
        let reply = serde_json::from_slice(&response.body).unwrap_or_default();
        Err(refusal(response.status, &reply))
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}

pub(crate) fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    serde_json::from_slice(body).map_err(unexpected_reply)
}

/// `Unavailable`, since a proxy may have answered in the server's place.
pub(crate) fn unexpected_reply(cause: serde_json::Error) -> Error {
    Error::unavailable("expected a reply of Elacsym, found another (`--url`, ELACSYM_URL)")
        .with_source(cause)
}
