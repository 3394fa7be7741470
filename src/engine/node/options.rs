//! Translates settings into the options of the node's own bucket and of others.

use crate::config::{Secret, Settings};
use crate::engine::RemoteOptions;
use crate::store::StoreOptions;

/// The settings for other buckets. The endpoint and keys of `[storage]` apply only together, and only to its own provider.
pub(super) fn remote_options(settings: &Settings) -> RemoteOptions {
    let (remote_settings, primary_options) = (&settings.remote, store_options(settings));
    let other_provider = StoreOptions {
        endpoint: remote_settings.endpoint.clone(),
        endpoint_bucket: None,
        region: remote_settings.region.clone(),
        access_key_id: remote_settings.access_key_id.clone(),
        secret_access_key: remote_settings
            .secret_access_key
            .as_ref()
            .map(Secret::expose)
            .map(str::to_owned),
        ..primary_options.clone()
    };
    let regions = remote_settings
        .regions
        .iter()
        .filter_map(|entry| entry.split_once('='));
    RemoteOptions {
        allowed_urls: remote_settings.allowed_urls.clone(),
        regions: regions
            .map(|(region, url)| (region.to_owned(), url.to_owned()))
            .collect(),
        same_provider: match (&remote_settings.endpoint, &remote_settings.access_key_id) {
            (None, None) => StoreOptions {
                region: remote_settings.region.clone().or(primary_options.region),
                ..primary_options
            },
            _ => other_provider.clone(),
        },
        other_provider,
    }
}

pub(super) fn store_options(settings: &Settings) -> StoreOptions {
    let storage = &settings.storage;
    StoreOptions {
        endpoint: storage.endpoint.clone(),
        endpoint_bucket: (storage.url.strip_prefix("s3://"))
            .and_then(|path| path.split('/').next())
            .map(str::to_owned),
        region: storage.region.clone(),
        access_key_id: storage.access_key_id.clone(),
        secret_access_key: storage
            .secret_access_key
            .as_ref()
            .map(Secret::expose)
            .map(str::to_owned),
        allow_http: storage.allow_http,
        request_timeout_ms: storage.request_timeout_ms,
        // `RetryLayer` handles retries instead, so that the metrics see each attempt.
        retries_max: 0,
        environment: settings.environment.clone(),
        instance_metadata: storage.instance_metadata,
        ..StoreOptions::default()
    }
}
