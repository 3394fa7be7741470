//! The CLI's API client. Sends the same requests to a server or to an in-process engine over a bucket.

use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;

use bytes::Bytes;
use clap::Args;
use futures::Stream;
use serde_json::Value;

use super::{SettingsArgs, wire};
use crate::config::{AuthSettings, JwtSettings};
use crate::db::{self, Node};
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::http::{Router, local, router};
use crate::runtime::clock::sleep_ms;
use crate::store;

/// The wait before a request that a rate limit refused is sent again, and the total of such waits.
const RATE_WAIT_MS: u64 = 250;
const RATE_WAIT_MS_MAX: u64 = 60_000;

/// A streaming request body.
pub(super) type Parts = Pin<Box<dyn Stream<Item = io::Result<Bytes>> + Send>>;

/// Address of a server.
#[derive(Debug, Args)]
pub(super) struct ServerArgs {
    /// Address of the server
    #[arg(
        long,
        value_name = "URL",
        env = "ELACSYM_URL",
        default_value = "http://127.0.0.1:3000"
    )]
    url: String,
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
    pub(super) fn http(&self) -> Result<reqwest::ClientBuilder> {
        store::cloud::provide_tls();
        let read = |path: &Path| {
            std::fs::read(path).map_err(|error| {
                Error::invalid(format!("cannot read `{}`", path.display())).with_source(error)
            })
        };
        let mut http = reqwest::Client::builder();
        if let Some(path) = &self.ca_cert {
            let authorities = reqwest::Certificate::from_pem_bundle(&read(path)?)
                .ok()
                .filter(|found| !found.is_empty());
            http = http.tls_certs_merge(
                authorities
                    .ok_or_else(|| Error::invalid("--ca-cert: expected PEM certificates"))?,
            );
        }
        if self.client_cert.is_some() {
            let files = self
                .client_cert
                .iter()
                .chain(&self.client_key)
                .map(|path| read(path));
            let identity =
                reqwest::Identity::from_pem(&files.collect::<Result<Vec<_>>>()?.join(&b'\n'));
            http = http.identity(identity.map_err(|_| Error::invalid("--client-cert and --client-key: expected a PEM certificate and its private key"))?);
        }
        Ok(http)
    }

    /// The URL with a scheme and no trailing slash.
    pub(super) fn url(&self) -> String {
        let scheme = if self.url.contains("://") {
            ""
        } else {
            "http://"
        };
        format!("{scheme}{}", self.url.trim_end_matches('/'))
    }
}

/// Target of a command: the namespaces of a server, or of a bucket.
#[derive(Debug, Args)]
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

/// Client of one server or bucket.
pub(super) enum Client {
    Server {
        http: reqwest::Client,
        url: String,
        key: Option<String>,
    },
    Bucket {
        router: Router,
        node: Node,
    },
}

impl Client {
    /// Errors: `InvalidRequest` for invalid settings; `Unavailable` if the store is unreachable.
    async fn open(target: &TargetArgs) -> Result<Self> {
        if !target.settings.are_given() {
            let http = target.server.http()?;
            // A server under backpressure may stop reading for a while.
            #[cfg(target_os = "linux")]
            let http = http.tcp_user_timeout(None);
            let http = http.build();
            return Ok(Self::Server {
                http: http.map_err(|error| {
                    Error::internal("cannot create an HTTP client").with_source(error)
                })?,
                url: target.server.url(),
                key: target.api_key.clone(),
            });
        }
        let mut settings = target.settings.load(&[])?;
        // The command has only its user's own access to other buckets.
        settings.remote.allowed_urls.push("*".to_owned());
        // Direct access to the bucket needs no API key, and is not metered.
        (settings.auth, settings.jwt, settings.usage.flush_secs) =
            (AuthSettings::default(), JwtSettings::default(), 0);
        let parts = db::Parts::open(&settings).await?;
        let node = Node::without_disk_cache(&settings, &parts)?;
        Ok(Self::Bucket {
            router: router(wire::app(&node, &settings).await?),
            node,
        })
    }

    /// Shuts down the in-process engine, if any.
    async fn close(self) {
        if let Self::Bucket { node, .. } = self {
            node.finish().await;
        }
    }

    /// Sends a JSON request, again while a rate limit refuses it. Errors: the server's error, with a kind derived from the status.
    pub(super) async fn ask(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value> {
        let (bytes, mut waited_ms) = (body.map(|body| Bytes::from(body.to_string())), 0);
        loop {
            let body = bytes
                .clone()
                .map(|bytes| -> Parts { Box::pin(futures::stream::iter([Ok(bytes)])) });
            match self.send(method, path, &[], body).await {
                Err(error) if error.code() == Code::RateLimited && waited_ms < RATE_WAIT_MS_MAX => {
                    sleep_ms(RATE_WAIT_MS).await
                }
                answer => return answer,
            }
            waited_ms += RATE_WAIT_MS;
        }
    }

    /// Sends a request with extra headers and a streaming body. Errors: as `ask`.
    pub(super) async fn send(
        &self,
        method: &str,
        path: &str,
        headers: &[(&str, &str)],
        body: Option<Parts>,
    ) -> Result<Value> {
        let (status, bytes) = match self {
            Self::Server { http, url, key } => {
                let method = reqwest::Method::from_bytes(method.as_bytes());
                let method = method
                    .map_err(|error| Error::invalid("invalid HTTP method").with_source(error))?;
                let mut request = http.request(method, format!("{url}{path}"));
                if let Some(key) = key {
                    request = request.bearer_auth(key);
                }
                for (name, value) in headers {
                    request = request.header(*name, *value);
                }
                if let Some(body) = body {
                    request = request.body(reqwest::Body::wrap_stream(body));
                }
                let answer = request.send().await;
                let answer = answer.map_err(|error| {
                    let message = format!("no response from {url} (`--url`, ELACSYM_URL)");
                    Error::unavailable(message).with_source(error)
                })?;
                let status = answer.status().as_u16();
                let bytes = answer.bytes().await.map_err(|error| {
                    Error::unavailable(format!("the response from {url} was truncated"))
                        .with_source(error)
                })?;
                (status, bytes)
            }
            Self::Bucket { router, .. } => local::call(router, method, path, headers, body).await?,
        };
        let answer: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        match status {
            200..300 => Ok(answer),
            _ => Err(refusal(status, &answer)),
        }
    }
}

/// Runs a command with a client for its target. Errors: from opening the client or from the command.
pub(super) fn with_client<T>(
    target: &TargetArgs,
    command: impl AsyncFnOnce(&Client) -> Result<T>,
) -> Result<T> {
    wire::runtime()?.block_on(async {
        let client = Client::open(target).await?;
        let done = command(&client).await;
        client.close().await;
        done
    })
}

/// Converts an error response to an `Error`.
fn refusal(status: u16, answer: &Value) -> Error {
    let message = answer["error"].as_str().unwrap_or_default();
    let message = match message {
        "" => format!("the server returned status {status}"),
        message => message.to_owned(),
    };
    let is = |code: Code| answer["type"] == code.name();
    let code = [
        Code::RateLimited,
        Code::QuotaExceeded,
        Code::IdempotencyKeyReused,
    ]
    .into_iter()
    .find(|code| is(*code))
    .unwrap_or(Code::ServerRefused);
    let kind = match status {
        404 => ErrorKind::NotFound,
        401 | 403 => ErrorKind::Unauthenticated,
        429 if code == Code::QuotaExceeded => ErrorKind::QuotaExceeded,
        // Transient.
        408 | 429 => ErrorKind::Unavailable,
        400..500 => ErrorKind::InvalidRequest,
        _ => ErrorKind::Unavailable,
    };
    let commits = answer["details"]["commits"].as_str();
    let rows = answer["details"]["rows_upserted"].as_str();
    let error = match (commits, rows) {
        (Some(commits), Some(rows)) if commits != "0" => Error::new(
            kind,
            code,
            format!("{message}; {rows} earlier rows were written"),
        ),
        _ => Error::new(kind, code, message),
    };
    let limit = answer["details"]["limit"]
        .as_str()
        .and_then(|limit| limit.parse().ok());
    limit
        .map(Fact::Limit)
        .into_iter()
        .fold(error, Error::with_fact)
}

/// Percent-encodes a path segment or query parameter.
pub(super) fn encoded(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes())
        .collect::<String>()
        .replace('+', "%20")
}
