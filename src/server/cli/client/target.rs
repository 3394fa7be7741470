//! The flags that choose a server or a bucket.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::cli::SettingsArgs;
use crate::config::Settings;
use crate::error::{Error, Result};
use crate::store;

/// Address of a server.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct ServerArgs {
    /// Address of the server [default: http://127.0.0.1:3000]
    #[arg(long, value_name = "URL", env = "ELACSYM_URL")]
    url: Option<String>,
    /// PEM file of an authority to trust for https://, besides the system's
    #[arg(long, value_name = "PATH")]
    ca_cert: Option<PathBuf>,
    /// PEM file of the client certificate, for mutual TLS
    #[arg(long, value_name = "PATH")]
    client_cert: Option<PathBuf>,
    /// PEM file of its private key, unless that is in the same file
    #[arg(long, value_name = "PATH", requires = "client_cert")]
    client_key: Option<PathBuf>,
}

impl ServerArgs {
    /// Begins an HTTP client with the certificates of the flags. Errors: `InvalidRequest` naming a file.
    pub(in crate::cli) fn http(&self) -> Result<reqwest::ClientBuilder> {
        store::cloud::provide_tls();
        let read_file = |path: &Path| {
            std::fs::read(path).map_err(|error| {
                Error::invalid(format!("cannot read `{}`", path.display())).with_source(error)
            })
        };
        let mut client_builder = reqwest::Client::builder();
        if let Some(path) = &self.ca_cert {
            let authorities = reqwest::Certificate::from_pem_bundle(&read_file(path)?)
                .ok()
                .filter(|certificates| !certificates.is_empty());
            client_builder = client_builder.tls_certs_merge(
                authorities
                    .ok_or_else(|| Error::invalid("--ca-cert: expected PEM certificates"))?,
            );
        }
        if self.client_cert.is_some() {
            let files = self
                .client_cert
                .iter()
                .chain(&self.client_key)
                .map(|path| read_file(path));
            let identity =
                reqwest::Identity::from_pem(&files.collect::<Result<Vec<_>>>()?.join(&b'\n'));
            client_builder = client_builder.identity(identity.map_err(|_| Error::invalid("--client-cert and --client-key: expected a PEM certificate and its private key"))?);
        }
        Ok(client_builder)
    }

    /// The URL with a scheme and no trailing slash.
    pub(in crate::cli) fn url(&self) -> String {
        let url = self.url.as_deref().unwrap_or("http://127.0.0.1:3000");
        let scheme = if url.contains("://") { "" } else { "http://" };
        format!("{scheme}{}", url.trim_end_matches('/'))
    }
}

/// Target of a command: the namespaces of a server, or of a bucket.
#[derive(Debug, Clone, Args)]
pub(in crate::cli) struct TargetArgs {
    #[command(flatten)]
    pub(super) server: ServerArgs,
    /// API key for the server
    #[arg(
        long,
        value_name = "KEY",
        env = "ELACSYM_API_KEY",
        hide_env_values = true
    )]
    pub(super) api_key: Option<String>,
    /// With --storage-url, the bucket is opened directly, without a server
    #[command(flatten)]
    pub(super) settings: SettingsArgs,
}

impl TargetArgs {
    /// Makes a directory the target, unless a server or a store was named.
    #[cfg(feature = "mcp")]
    pub(in crate::cli) fn default_to(
        &mut self,
        directory: impl FnOnce() -> Result<String>,
    ) -> Result<()> {
        let names_store = |settings: Settings| {
            settings.storage.url != crate::config::StorageSettings::default().url
        };
        if self.server.url.is_none()
            && self.settings.storage_url.is_none()
            && !self.bucket_settings()?.is_some_and(names_store)
        {
            self.settings.storage_url = Some(directory()?);
        }
        Ok(())
    }

    /// The settings, if the target is a bucket. Errors: `InvalidRequest`.
    pub(in crate::cli) fn bucket_settings(&self) -> Result<Option<Settings>> {
        self.settings
            .is_any_set()
            .then(|| self.settings.load(&[]))
            .transpose()
    }
}
