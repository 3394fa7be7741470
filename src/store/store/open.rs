//! Opens buckets by URL.

use std::sync::Arc;

#[cfg(feature = "cloud")]
use super::cloud;
use super::error::bad_url;
use super::local::{LocalBucket, SweepStats};
use super::object::ObjectBucket;
pub use super::options::StoreOptions;
use super::{Bucket, Provider};
use crate::boxed;
use crate::error::Result;

/// Opens the bucket at `file:///abs/dir`, a plain path, `memory://`, `s3://bucket/prefix`, `gs://bucket/prefix` or
/// `az://container/prefix`. Creates a missing local directory. Fetches credentials but does not contact the store.
///
/// Errors: `InvalidRequest` (`invalid_store_url`) for an invalid URL or settings, `Unavailable` for an unusable
/// directory or missing credentials.
#[boxed]
pub async fn open(url: &str, options: &StoreOptions) -> Result<Arc<dyn Bucket>> {
    if let Some(path) = local_path(url)? {
        return Ok(Arc::new(LocalBucket::open(path).await?));
    }
    let (scheme, after_scheme) = url.split_once("://").unwrap_or((url, ""));
    if scheme == "memory" {
        return Ok(Arc::new(ObjectBucket::memory()));
    }
    let provider = Provider::from_url(url).ok_or_else(|| {
        bad_url(format!(
            "unknown store scheme `{scheme}`: expected file, memory, s3, gs or az, or a path"
        ))
    })?;
    cloud::open(provider, scheme, after_scheme, options).await
}

/// Describes a bucket opened with `options`: its URL and endpoint, if any, without secrets.
pub fn location(url: &str, options: &StoreOptions) -> String {
    match Provider::from_url(url).and_then(|provider| cloud::endpoint(provider, options)) {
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
#[boxed]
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
        Some(("file", after_scheme)) => file_path(after_scheme).map(Some),
        Some(_) => Ok(None),
    }
}

/// Returns the percent-decoded path of a `file://` URL without a host. Also accepts the common but nonstandard
/// `file://./dir`, relative to the working directory.
fn file_path(after_scheme: &str) -> Result<String> {
    if after_scheme.starts_with("./") {
        return Ok(after_scheme.to_owned());
    }
    let after_scheme = after_scheme
        .strip_prefix("localhost")
        .unwrap_or(after_scheme);
    if !after_scheme.starts_with('/') {
        return Err(bad_url(format!(
            "invalid store url `file://{after_scheme}`: expected an absolute path such as `file:///var/lib/elacsym`, or `file://./dir`"
        )));
    }
    let url = url::Url::parse(&format!("file://{after_scheme}")).map_err(|error| {
        bad_url(format!(
            "invalid store url `file://{after_scheme}`: {error}"
        ))
    })?;
    let path = url.to_file_path().ok();
    path.and_then(|path| path.to_str().map(str::to_owned))
        .ok_or_else(|| {
            bad_url(format!(
                "invalid store url `file://{after_scheme}`: not a path"
            ))
        })
}

#[cfg(not(feature = "cloud"))]
mod cloud {
    use super::{Arc, Bucket, Provider, Result, StoreOptions, bad_url};

    pub(super) async fn open(
        _: Provider,
        scheme: &str,
        _: &str,
        _: &StoreOptions,
    ) -> Result<Arc<dyn Bucket>> {
        Err(bad_url(format!(
            "`{scheme}://` needs the `cloud` feature of elacsym-engine"
        )))
    }

    pub(super) fn endpoint(_: Provider, _: &StoreOptions) -> Option<String> {
        None
    }
}
