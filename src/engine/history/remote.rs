//! Other buckets. A request may name only those that the settings allow, since the server opens them with its own credentials.

use std::sync::Arc;

use crate::error::{Code, Error, ErrorKind, Result};
use crate::namespace::{NodeState, RemoteOptions};
use crate::store::deadline::DeadlineLayer;
use crate::store::pacing::PacingLayer;
use crate::store::retry::{RetryLayer, RetryPolicy};
use crate::store::{self, Bucket, Provider, StoreKind};

/// The bucket of a namespace to copy.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Location {
    /// The engine's own bucket.
    #[default]
    Own,
    /// The bucket of a region in the settings; the engine's own if they list none.
    Region(String),
    /// The bucket at a URL.
    Url(String),
}

/// The use of a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// A local directory must exist.
    Read,
    /// A local directory is created.
    Write,
}

impl Location {
    /// The URL of the bucket, unless it is the engine's own. Errors: `InvalidRequest` for an unknown region.
    pub(crate) fn url<'a>(&'a self, options: &'a RemoteOptions) -> Result<Option<&'a str>> {
        match self {
            Self::Url(url) => Ok(Some(url)),
            Self::Region(region) if !options.regions.is_empty() => {
                let entry = options.regions.iter().find(|(name, _)| name == region);
                entry.map(|(_, url)| Some(url.as_str())).ok_or_else(|| {
                    let region_names: Vec<&str> = options
                        .regions
                        .iter()
                        .map(|(name, _)| name.as_str())
                        .collect();
                    Error::invalid(format!(
                        "`source_region`: expected {} of `remote.regions`, found `{region}`",
                        region_names.join(" or ")
                    ))
                })
            }
            Self::Own | Self::Region(_) => Ok(None),
        }
    }
}

/// Opens a bucket, or returns the engine's own for `None`.
///
/// Errors: `InvalidRequest` if the URL is invalid or not allowed; `NotFound` for a missing directory; `Unavailable`.
pub(crate) async fn open_bucket(
    shared: &NodeState,
    url: Option<&str>,
    access: Access,
) -> Result<Arc<dyn Bucket>> {
    let Some(url) = url else {
        return Ok(Arc::clone(&shared.bucket));
    };
    let remote_options = &shared.options.remote;
    let configured_urls = remote_options
        .regions
        .iter()
        .map(|(_, url)| url)
        .chain(&shared.options.backup.url);
    if !remote_options
        .allowed_urls
        .iter()
        .chain(configured_urls)
        .any(|allowed| allows(allowed, url))
    {
        return Err(Error::invalid(
            "this bucket is not allowed: add its URL, or one above it, to the server's `remote.allowed_urls`",
        ));
    }
    if url.starts_with("memory://") {
        return Err(Error::invalid(
            "`memory://` keeps nothing: expected a directory or a bucket",
        ));
    }
    if access == Access::Read && !store::open::exists(url).await? {
        return Err(Error::new(
            ErrorKind::NotFound,
            Code::ObjectNotFound,
            format!("directory `{url}` does not exist"),
        ));
    }
    let options = if Provider::from_url(url) == shared.bucket.provider() {
        &remote_options.same_provider
    } else {
        &remote_options.other_provider
    };
    let (clock, entropy) = (Arc::clone(&shared.clock), Arc::clone(&shared.entropy));
    let mut bucket = store::open(url, options).await?;
    if bucket.kind() == StoreKind::Http {
        bucket = Arc::new(DeadlineLayer::new(bucket, Arc::clone(&clock)));
        bucket = Arc::new(PacingLayer::new(bucket, Arc::clone(&clock)));
    }
    Ok(Arc::new(RetryLayer::new(
        bucket,
        RetryPolicy::default(),
        clock,
        entropy,
    )))
}

/// Whether `url` is `allowed` or lies below it, by plain names only.
fn allows(allowed: &str, url: &str) -> bool {
    let is_plain = |path_segment: &str| {
        path_segment != ".."
            && path_segment
                .chars()
                .all(|c| c.is_alphanumeric() || "-_.".contains(c))
    };
    let suffix = url
        .trim_end_matches('/')
        .strip_prefix(allowed.trim_end_matches('/'));
    allowed == "*"
        || suffix.is_some_and(|subpath| {
            (subpath.is_empty() || subpath.starts_with('/')) && subpath.split('/').all(is_plain)
        })
}

#[cfg(test)]
mod tests {
    use super::allows;

    #[test]
    fn remote_url_is_allowed_only_at_or_below_an_allowlisted_url() {
        for url in ["s3://vault/db", "s3://vault/db/", "s3://vault/db/2026/été"] {
            assert!(allows("s3://vault/db/", url), "{url}");
        }
        for url in [
            "s3://vault",
            "s3://vault/db2",
            "s3://vault/db/../other",
            "s3://vault/db/%2e%2e/x",
            "s3://vault/db/a\\..",
            "s3://vault/db?x",
        ] {
            assert!(!allows("s3://vault/db", url), "{url}");
        }
    }
}
