//! The flags that choose a server or a bucket, and the client for that choice.

use std::path::{Path, PathBuf};

use clap::Args;
use elacsym_api::EmbeddedService;
use elacsym_client::{Client, HttpTransport};
use reqwest::{Certificate, ClientBuilder, Identity};

use super::{SettingsArgs, startup};
use crate::config::{self, Settings};
use crate::error::{Error, Result};
use crate::http::local::RouterTransport;
use crate::store;
use crate::types::limits::REQUEST_BODY_BYTES_MAX;

/// Address of a server.
#[derive(Debug, Clone, Args)]
pub(super) struct ServerArgs {
    /// Address of the server [default: the variable ELACSYM_URL, or else http://127.0.0.1:3000]
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    /// PEM file of a certificate authority to trust for https://, in addition to the system's authorities
    #[arg(long, value_name = "PATH")]
    ca_cert: Option<PathBuf>,
    /// PEM file of the client certificate, for mutual TLS
    #[arg(long, value_name = "PATH")]
    client_cert: Option<PathBuf>,
    /// PEM file of the client certificate's private key, unless the --client-cert file contains the key
    #[arg(long, value_name = "PATH", requires = "client_cert")]
    client_key: Option<PathBuf>,
}

impl ServerArgs {
    /// Builds an HTTP client with the certificates of the flags. Errors: `InvalidRequest` naming a file.
    pub(super) fn http_client(
        &self,
        configure: impl FnOnce(ClientBuilder) -> ClientBuilder,
    ) -> Result<reqwest::Client> {
        let authorities = self.ca_cert.as_deref().map(read_authorities).transpose()?;
        let identity = self.identity()?;
        store::cloud::http_client(|mut builder| {
            if let Some(authorities) = authorities {
                builder = builder.tls_certs_merge(authorities);
            }
            if let Some(identity) = identity {
                builder = builder.identity(identity);
            }
            configure(builder)
        })
    }

    fn identity(&self) -> Result<Option<Identity>> {
        let Some(certificate_path) = &self.client_cert else {
            return Ok(None);
        };
        let mut pem = read_file(certificate_path)?;
        if let Some(key_path) = &self.client_key {
            pem.push(b'\n');
            pem.extend(read_file(key_path)?);
        }
        Identity::from_pem(&pem).map(Some).map_err(|_| {
            Error::invalid(
                "--client-cert and --client-key: expected a PEM certificate and its private key",
            )
        })
    }

    /// The URL of the flag, or else of the environment. They are kept apart, since only the flag may send a folder to a server.
    fn named_url(&self) -> Option<String> {
        self.url.clone().or_else(|| {
            let (_, url) = config::load::environment().find(|(name, _)| name == "ELACSYM_URL")?;
            Some(url.to_string_lossy().into_owned())
        })
    }

    /// The URL with a scheme and no trailing slash.
    pub(super) fn url(&self) -> String {
        let url = self.named_url();
        let url = url.as_deref().unwrap_or("http://127.0.0.1:3000");
        let scheme = if url.contains("://") { "" } else { "http://" };
        format!("{scheme}{}", url.trim_end_matches('/'))
    }
}

fn read_file(path: &Path) -> Result<Vec<u8>> {
    std::fs::read(path).map_err(|error| {
        Error::invalid(format!("cannot read `{}`", path.display())).with_source(error)
    })
}

fn read_authorities(path: &Path) -> Result<Vec<Certificate>> {
    match Certificate::from_pem_bundle(&read_file(path)?) {
        Ok(certificates) if !certificates.is_empty() => Ok(certificates),
        _ => Err(Error::invalid("--ca-cert: expected PEM certificates")),
    }
}

/// Target of a command: the namespaces of a server, or of a bucket.
#[derive(Debug, Clone, Args)]
pub(super) struct TargetArgs {
    #[command(flatten)]
    server: ServerArgs,
    /// API key for the server
    #[arg(
        long,
        value_name = "KEY",
        env = "ELACSYM_API_KEY",
        hide_env_values = true
    )]
    api_key: Option<String>,
    /// With --storage-url, the bucket is opened directly, without a server
    #[command(flatten)]
    settings: SettingsArgs,
}

impl TargetArgs {
    /// Makes a directory the target, unless the command line names a server or a store.
    #[cfg(feature = "mcp")]
    pub(super) fn default_to(&mut self, directory: impl FnOnce() -> Result<String>) -> Result<()> {
        let names_store =
            |settings: Settings| settings.storage.url != config::StorageSettings::default().url;
        if self.server.url.is_none()
            && self.settings.storage_url.is_none()
            && !self.bucket_settings()?.is_some_and(names_store)
        {
            self.settings.storage_url = Some(directory()?);
        }
        Ok(())
    }

    /// The settings, if the target is a bucket. Errors: `InvalidRequest`.
    pub(super) fn bucket_settings(&self) -> Result<Option<Settings>> {
        self.settings
            .is_any_set()
            .then(|| self.settings.load(&[]))
            .transpose()
    }

    fn server_client(&self) -> Result<Client> {
        let http = self.server.http_client(|builder| {
            // A server under backpressure may stop reading for a while.
            #[cfg(target_os = "linux")]
            let builder = builder.tcp_user_timeout(None);
            builder
        })?;
        let transport = HttpTransport::new(http, self.server.url(), self.api_key.clone());
        Ok(Client::new(transport))
    }
}

/// Runs a command with a client for its target. Errors: `InvalidRequest` for the flags and settings; `Unavailable` if the store is
/// unreachable; those of the command.
pub(super) fn with_client<T>(
    target: &TargetArgs,
    command: impl AsyncFnOnce(&Client) -> Result<T>,
) -> Result<T> {
    with_client_and_service(target, async |client, _| command(client).await)
}

/// Like [`with_client`]. If the target is a bucket, the command also gets the service that runs in this process.
pub(super) fn with_client_and_service<T>(
    target: &TargetArgs,
    command: impl AsyncFnOnce(&Client, Option<&EmbeddedService>) -> Result<T>,
) -> Result<T> {
    startup::runtime()?.block_on(async {
        let bucket = open_bucket(target).await?;
        let service = bucket.as_ref().map(EmbeddedService::service);
        let client = match service {
            Some(service) => Client::new(RouterTransport::new(service)),
            None => target.server_client()?,
        };
        let outcome = command(&client, bucket.as_ref()).await;
        if let Some(bucket) = &bucket {
            bucket.close().await;
        }
        outcome
    })
}

async fn open_bucket(target: &TargetArgs) -> Result<Option<EmbeddedService>> {
    let Some(mut settings) = target.bucket_settings()? else {
        return Ok(None);
    };
    if target.server.named_url().is_some() && target.settings.storage_url.is_none() {
        eprintln!(
            "elacsym: note: with --config or --set, the command opens the store `{}` itself, and does not call the server at {}",
            settings.storage.url,
            target.server.url()
        );
    }
    config::add_default_model(&mut settings);
    // A lower limit protects a server from its clients, and a command has none.
    settings.server.max_body_bytes = REQUEST_BODY_BYTES_MAX as u64;
    EmbeddedService::open_briefly(settings).await.map(Some)
}
