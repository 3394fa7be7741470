//! Buckets on S3, Google Cloud Storage and Azure: the `cloud` feature.

pub(super) mod clients;
pub(super) mod config;
mod error_page;
pub(super) mod transport;

use std::sync::Arc;

use self::config::ClientConfig;
use super::error::bad_url;
use super::object::{Clients, ObjectBucket};
use super::{Bucket, Provider, StoreOptions, key};
use crate::error::{Error, Result};

/// Opens the bucket at `scheme://rest`.
pub(super) async fn open(
    provider: Provider,
    scheme: &str,
    after_scheme: &str,
    options: &StoreOptions,
) -> Result<Arc<dyn Bucket>> {
    let bucket_url = BucketUrl::parse(scheme, after_scheme)?;
    if provider == Provider::S3 && bucket_url.name.ends_with("--x-s3") {
        return Err(bad_url(format!(
            "`{}` is a directory bucket of S3 Express One Zone, which cannot list keys in order: use a general purpose bucket",
            bucket_url.name
        )));
    }
    let config = ClientConfig::new(provider, &bucket_url.name, options);
    let endpoint = config.endpoint().ok_or_else(|| {
        bad_url("the store's endpoint is not a URL: expected `https://HOST` in `storage.endpoint`")
    })?;
    if endpoint.starts_with("http://") && !options.allow_http {
        return Err(bad_url(format!(
            "endpoint {endpoint} is not encrypted: use https, or set `storage.allow_http = true`"
        )));
    }
    config.check(options)?;
    provide_tls();
    Ok(bucket_url.bucket(Clients::connect(&config, options).await?))
}

/// The effective endpoint, without secrets.
pub(super) fn endpoint(provider: Provider, options: &StoreOptions) -> Option<String> {
    ClientConfig::new(provider, "", options).endpoint()
}

/// A bucket name and key prefix.
struct BucketUrl<'a> {
    scheme: &'a str,
    name: String,
    /// Empty or ending in `/`.
    root: String,
}

impl<'a> BucketUrl<'a> {
    fn parse(scheme: &'a str, after_scheme: &str) -> Result<Self> {
        let (name, prefix) = after_scheme.split_once('/').unwrap_or((after_scheme, ""));
        let is_name_byte =
            |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        // An `@`, `:` or `?` here suggests a misplaced credential: reject it without echoing it.
        if name.is_empty() || !name.bytes().all(is_name_byte) {
            return Err(bad_url(format!(
                "invalid store url: expected `{scheme}://bucket/prefix` with letters, digits, - _ . in the bucket"
            )));
        }
        let prefix = prefix.trim_end_matches('/');
        if prefix.is_empty() {
            return Ok(Self {
                scheme,
                name: name.to_owned(),
                root: String::new(),
            });
        }
        let is_prefix_byte = |byte: u8| is_name_byte(byte) || matches!(byte, b'/' | b'=' | b'+');
        if !prefix.bytes().all(is_prefix_byte) || key::check("open", prefix).is_err() {
            return Err(bad_url(format!(
                "invalid store url: the prefix after `{scheme}://{name}/` may hold parts of letters, digits, - _ . = + only"
            )));
        }
        Ok(Self {
            scheme,
            name: name.to_owned(),
            root: format!("{prefix}/"),
        })
    }

    fn bucket(&self, clients: Clients) -> Arc<dyn Bucket> {
        let root = self.root.trim_end_matches('/');
        let url = if root.is_empty() {
            format!("{}://{}", self.scheme, self.name)
        } else {
            format!("{}://{}/{root}", self.scheme, self.name)
        };
        Arc::new(ObjectBucket::http(clients, self.root.clone(), url))
    }
}

/// Builds an HTTP client with the options of `configure`. Errors: `Internal`.
pub fn http_client(
    configure: impl FnOnce(reqwest::ClientBuilder) -> reqwest::ClientBuilder,
) -> Result<reqwest::Client> {
    provide_tls();
    configure(reqwest::Client::builder())
        .build()
        .map_err(|error| Error::internal("cannot create an HTTP client").with_source(error))
}

/// Like [`http_client`], for one address. A proxy of the environment cannot reach a loopback address, so none is used for one.
pub fn http_client_for(
    is_loopback: bool,
    configure: impl FnOnce(reqwest::ClientBuilder) -> reqwest::ClientBuilder,
) -> Result<reqwest::Client> {
    http_client(|builder| {
        configure(if is_loopback {
            builder.no_proxy()
        } else {
            builder
        })
    })
}

/// Installs ring as the TLS provider, unless one is already installed.
pub fn provide_tls() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        // An error means that a provider is already installed.
        let _ = tls_provider().install_default();
    });
}

/// The cryptography of every TLS connection.
#[expect(
    deprecated,
    reason = "the provider with post-quantum key exchange is a second, large library of cryptography"
)]
pub fn tls_provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
