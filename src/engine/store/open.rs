//! Opens buckets by URL.

use std::sync::Arc;

use super::clients::Clients;
use super::local::{LocalBucket, SweepStats};
use super::object::ObjectBucket;
pub use super::options::StoreOptions;
use super::provider::{ClientConfig, Provider};
use super::{Bucket, key};
use crate::error::{Code, Error, ErrorKind, Result};

/// Opens the bucket at `file:///abs/dir`, a plain path, `memory://`, `s3://bucket/prefix`, `gs://bucket/prefix` or
/// `az://container/prefix`. Creates a missing local directory. Fetches credentials but does not contact the store.
///
/// Errors: `InvalidRequest` (`invalid_store_url`) for an invalid URL or settings, `Unavailable` for an unusable
/// directory or missing credentials.
pub async fn open(url: &str, options: &StoreOptions) -> Result<Arc<dyn Bucket>> {
    if let Some(path) = local_path(url)? {
        return Ok(Arc::new(LocalBucket::open(path).await?));
    }
    let (scheme, rest) = url.split_once("://").unwrap_or((url, ""));
    if scheme == "memory" {
        return Ok(Arc::new(ObjectBucket::memory()));
    }
    let provider = Provider::of_scheme(scheme).ok_or_else(|| {
        bad_url(format!(
            "unknown store scheme `{scheme}`: expected file, memory, s3, gs or az, or a path"
        ))
    })?;
    let place = BucketUrl::parse(scheme, rest)?;
    if provider == Provider::S3 && place.name.ends_with("--x-s3") {
        return Err(bad_url(format!(
            "`{}` is a directory bucket of S3 Express One Zone, which cannot list keys in order: use a general purpose bucket",
            place.name
        )));
    }
    let config = ClientConfig::new(provider, &place.name, options);
    let endpoint = config.endpoint().ok_or_else(|| {
        bad_url("the store's endpoint is not a URL: expected `https://HOST` in `storage.endpoint`")
    })?;
    if endpoint.starts_with("http://") && !options.allow_http {
        return Err(bad_url(format!(
            "endpoint {endpoint} is not encrypted: use https, or set `storage.allow_http = true`"
        )));
    }
    provide_tls();
    Ok(place.bucket(Clients::connect(&config, options).await?))
}

/// Describes a bucket opened with `options`: its URL and endpoint, if any, without secrets.
pub fn location(url: &str, options: &StoreOptions) -> String {
    let provider = url
        .split_once("://")
        .and_then(|(scheme, _)| Provider::of_scheme(scheme));
    match provider.and_then(|provider| ClientConfig::new(provider, "", options).endpoint()) {
        Some(endpoint) => format!("{url} at {endpoint}"),
        None => url.to_owned(),
    }
}

/// Whether the local directory at a URL exists; always `true` for other stores.
///
/// Errors: `InvalidRequest` (`invalid_store_url`).
pub async fn exists(url: &str) -> Result<bool> {
    match local_path(url)? {
        Some(path) => Ok(LocalBucket::exists(path).await),
        None => Ok(true),
    }
}

/// Removes temporary files left by crashes in a local directory; `None` for other stores, which have none. Errors: as
/// [`open`] and [`LocalBucket::sweep`].
pub async fn sweep(url: &str) -> Result<Option<SweepStats>> {
    let Some(path) = local_path(url)? else {
        return Ok(None);
    };
    LocalBucket::open(path).await?.sweep().await.map(Some)
}

/// Returns the directory a URL names; `None` if the store is not local.
fn local_path(url: &str) -> Result<Option<String>> {
    match url.split_once("://") {
        None if url.is_empty() => Err(bad_url("empty store url: expected a path or a url")),
        None => Ok(Some(url.to_owned())),
        Some(("file", rest)) => file_path(rest).map(Some),
        Some(_) => Ok(None),
    }
}

/// Returns the percent-decoded path of a `file://` URL without a host. Also accepts the common but nonstandard
/// `file://./dir`, relative to the working directory.
fn file_path(rest: &str) -> Result<String> {
    if rest.starts_with("./") {
        return Ok(rest.to_owned());
    }
    let rest = rest.strip_prefix("localhost").unwrap_or(rest);
    if !rest.starts_with('/') {
        return Err(bad_url(format!(
            "invalid store url `file://{rest}`: expected an absolute path such as `file:///var/lib/elacsym`, or `file://./dir`"
        )));
    }
    let url = url::Url::parse(&format!("file://{rest}"))
        .map_err(|error| bad_url(format!("invalid store url `file://{rest}`: {error}")))?;
    let path = url.to_file_path().ok();
    path.and_then(|path| path.to_str().map(str::to_owned))
        .ok_or_else(|| bad_url(format!("invalid store url `file://{rest}`: not a path")))
}

/// A bucket name and key prefix.
struct BucketUrl<'a> {
    scheme: &'a str,
    name: String,
    /// Empty or ending in `/`.
    root: String,
}

impl<'a> BucketUrl<'a> {
    fn parse(scheme: &'a str, rest: &str) -> Result<Self> {
        let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let legal = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        // An `@`, `:` or `?` here suggests a misplaced credential: reject it without echoing it.
        if name.is_empty() || !name.bytes().all(legal) {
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
        let plain = |byte: u8| legal(byte) || matches!(byte, b'/' | b'=' | b'+');
        if !prefix.bytes().all(plain) || key::check("open", prefix).is_err() {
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

/// Installs ring as the TLS provider, unless one is already installed.
pub fn provide_tls() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        // An error means that a provider is already installed.
        let _ = rustls::crypto::ring::default_provider().install_default();
    });
}

fn bad_url(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidRequest, Code::InvalidStoreUrl, message)
}
