//! Options of an embedded engine.

use std::path::Path;

use crate::config::{self, Secret, Settings};
use crate::error::Result;

/// Settings that differ from the server's defaults. [`Elacsym::open`](super::Elacsym::open) validates them.
#[derive(Debug, Clone, Default)]
#[must_use]
pub struct Options(Vec<(String, Secret)>);

impl Options {
    /// Sets any key of `config/elacsym.toml`, such as `flush.age`. The keys for listeners, API keys and logs have no effect.
    pub fn set(mut self, key: &str, value: impl ToString) -> Self {
        self.0
            .push((key.to_owned(), Secret::new(value.to_string())));
        self
    }

    /// Sets the endpoint of a compatible store, such as MinIO or R2.
    pub fn endpoint(self, url: &str) -> Self {
        self.set("storage.endpoint", url)
    }

    /// Sets the S3 region.
    pub fn region(self, region: &str) -> Self {
        self.set("storage.region", region)
    }

    /// Sets the S3 access key, or the Azure account and its key.
    pub fn credentials(self, key_id: &str, secret: &str) -> Self {
        self.set("storage.access_key_id", key_id)
            .set("storage.secret_access_key", secret)
    }

    /// Sets the size of the memory cache.
    pub fn memory_cache(self, bytes: u64) -> Self {
        self.set("cache.memory_bytes", bytes)
    }

    /// Caches segment files in a local directory. Needs the `disk-cache` feature.
    pub fn disk_cache(self, path: impl AsRef<Path>, bytes: u64) -> Self {
        self.set("cache.disk_path", path.as_ref().display())
            .set("cache.disk_bytes", bytes)
    }

    /// Sets the number of compute threads.
    pub fn threads(self, threads: usize) -> Self {
        self.set("compute.threads", threads)
    }

    pub(super) fn settings(&self, url: &str) -> Result<Settings> {
        let options = self
            .0
            .iter()
            .map(|(key, value)| (key.as_str(), value.expose()));
        config::from_options(options.chain([("storage.url", url)]))
    }
}
