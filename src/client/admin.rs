//! The calls on keys, tenants and the audit log.

use bytes::Bytes;
use reqwest::Method;
use serde_json::{Value, json};

use crate::client::Client;
use crate::error::Result;
use crate::pages::Pages;
use crate::transport::{Request, encode, percent_encode};

/// The administration of a server or a bucket.
#[derive(Debug, Clone)]
pub struct Admin {
    client: Client,
}

impl Admin {
    pub(crate) fn new(client: Client) -> Self {
        Self { client }
    }

    /// Lists the stored keys.
    pub fn keys(&self) -> Pages<Value> {
        self.list("keys", "keys")
    }

    /// Creates a key. The reply has its secret.
    pub async fn create_key(&self, key: &Value) -> Result<Value> {
        self.call(Method::POST, "keys", Some(key)).await
    }

    /// Returns the quotas of a key.
    pub async fn key_quotas(&self, name: &str) -> Result<Value> {
        self.call(Method::GET, &key_path(name, "/quotas"), None)
            .await
    }

    /// Changes the quotas of a key.
    pub async fn set_key_quotas(&self, name: &str, quotas: &Value) -> Result<Value> {
        self.call(Method::PUT, &key_path(name, "/quotas"), Some(quotas))
            .await
    }

    /// Replaces the secret of a key. The old secret works for `grace_seconds`.
    pub async fn rotate_key(&self, name: &str, grace_seconds: u64) -> Result<Value> {
        let body = json!({"grace_seconds": grace_seconds});
        self.call(Method::POST, &key_path(name, "/rotate"), Some(&body))
            .await
    }

    /// Revokes a key.
    pub async fn revoke_key(&self, name: &str) -> Result<Value> {
        self.call(Method::DELETE, &key_path(name, ""), None).await
    }

    /// Lists the namespaces with their status and quotas.
    pub fn tenants(&self) -> Pages<Value> {
        self.list("namespaces", "namespaces")
    }

    /// Creates an empty namespace with quotas.
    pub async fn create_tenant(&self, tenant: &Value) -> Result<Value> {
        self.call(Method::POST, "namespaces", Some(tenant)).await
    }

    /// Returns the status and quotas of a namespace.
    pub async fn tenant(&self, name: &str) -> Result<Value> {
        self.call(Method::GET, &tenant_path(name, ""), None).await
    }

    /// Returns the size and usage of a namespace.
    pub async fn usage(&self, name: &str) -> Result<Value> {
        self.call(Method::GET, &tenant_path(name, "/stats"), None)
            .await
    }

    /// Changes the quotas of a namespace.
    pub async fn set_quotas(&self, name: &str, quotas: &Value) -> Result<Value> {
        self.call(Method::PUT, &tenant_path(name, "/quotas"), Some(quotas))
            .await
    }

    /// Changes the status of a namespace.
    pub async fn set_status(&self, name: &str, status: &str) -> Result<Value> {
        let body = json!({"status": status});
        self.call(Method::PUT, &tenant_path(name, "/status"), Some(&body))
            .await
    }

    /// Deletes a namespace for good, with its quotas and usage.
    pub async fn delete_tenant(&self, name: &str) -> Result<Value> {
        self.call(Method::DELETE, &tenant_path(name, ""), None)
            .await
    }

    /// Returns the sums over all namespaces.
    pub async fn totals(&self) -> Result<Value> {
        self.call(Method::GET, "stats", None).await
    }

    /// Returns the quotas of each tier.
    pub async fn tiers(&self) -> Result<Value> {
        self.call(Method::GET, "tiers", None).await
    }

    /// Lists the changes to keys, quotas and statuses, newest first.
    pub fn audit_log(&self) -> Pages<Value> {
        self.list("audit", "entries")
    }

    async fn call(&self, method: Method, path: &str, body: Option<&Value>) -> Result<Value> {
        let body = body.map_or_else(Bytes::new, encode);
        self.client.call(request(method, path), body).await
    }

    fn list(&self, path: &str, field: &'static str) -> Pages<Value> {
        Pages::new(self.client.clone(), request(Method::GET, path), field, Ok)
    }
}

fn request(method: Method, path: &str) -> Request {
    Request::new(method, format!("/v1/admin/{path}"))
}

fn key_path(name: &str, rest: &str) -> String {
    format!("keys/{}{rest}", percent_encode(name))
}

fn tenant_path(name: &str, rest: &str) -> String {
    format!("namespaces/{}{rest}", percent_encode(name))
}
