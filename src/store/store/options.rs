//! Options for opening a store.

use crate::config::Environment;

/// Store options. Fields left `None` fall back to `environment`, then to the provider's defaults.
#[derive(Clone)]
pub struct StoreOptions {
    /// Endpoint of a compatible server, such as `http://127.0.0.1:9000`.
    pub endpoint: Option<String>,
    /// The only bucket of the endpoint under virtual-hosted requests. If `None`, the endpoint must name its bucket.
    pub endpoint_bucket: Option<String>,
    /// S3 region.
    pub region: Option<String>,
    /// S3 access key id; for Azure the account name.
    pub access_key_id: Option<String>,
    /// S3 secret access key; for Azure the account key.
    pub secret_access_key: Option<String>,
    /// Whether plain HTTP is allowed.
    pub allow_http: bool,
    /// Timeout for a response or its next chunk, milliseconds; uploads get an extra second per MiB.
    pub request_timeout_ms: u64,
    /// Connect timeout, milliseconds.
    pub connect_timeout_ms: u64,
    /// Client-level retries per idempotent request; creates are never retried.
    pub retries_max: usize,
    /// The provider's environment variables.
    pub environment: Environment,
    /// Whether to query the instance metadata service if no credentials are set.
    pub instance_metadata: bool,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            endpoint: None,
            endpoint_bucket: None,
            region: None,
            access_key_id: None,
            secret_access_key: None,
            allow_http: false,
            request_timeout_ms: 30_000,
            connect_timeout_ms: 5_000,
            retries_max: 2,
            environment: Environment::default(),
            instance_metadata: false,
        }
    }
}

impl std::fmt::Debug for StoreOptions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let redact = |secret: &Option<String>| secret.as_ref().map(|_| "(hidden)");
        f.debug_struct("StoreOptions")
            .field("endpoint", &self.endpoint)
            .field("endpoint_bucket", &self.endpoint_bucket)
            .field("region", &self.region)
            .field("access_key_id", &redact(&self.access_key_id))
            .field("secret_access_key", &redact(&self.secret_access_key))
            .field("allow_http", &self.allow_http)
            .field("request_timeout_ms", &self.request_timeout_ms)
            .field("connect_timeout_ms", &self.connect_timeout_ms)
            .field("retries_max", &self.retries_max)
            .field("environment", &self.environment)
            .field("instance_metadata", &self.instance_metadata)
            .finish()
    }
}
