//! The CLI's API client. Sends the same requests to a server or to an in-process engine over a bucket.

use std::io;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use clap::Args;
use futures::Stream;
use serde_json::Value;

use super::{SettingsArgs, wire};
use crate::access::Keyring;
use crate::db::{self, Node};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::http::{App, Router, local, router};
use crate::store;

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
}

impl ServerArgs {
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
            store::cloud::provide_tls();
            let http = reqwest::Client::builder();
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
        let parts = db::Parts::open(&settings).await?;
        let node = Node::without_disk_cache(&settings, &parts)?;
        let app = App {
            // Direct access to the bucket needs no API key.
            keyring: Arc::new(Keyring::new(Vec::new())),
            ..wire::app(&node, &settings)
        };
        Ok(Self::Bucket {
            router: router(app),
            node,
        })
    }

    /// Shuts down the in-process engine, if any.
    async fn close(self) {
        if let Self::Bucket { node, .. } = self {
            node.finish().await;
        }
    }

    /// Sends a JSON request. Errors: the server's error, with a kind derived from the status.
    pub(super) async fn ask(
        &self,
        method: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Value> {
        let body = body.map(|body| -> Parts {
            let bytes = Bytes::from(body.to_string());
            Box::pin(futures::stream::iter([Ok(bytes)]))
        });
        self.send(method, path, &[], body).await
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
    let kind = match status {
        404 => ErrorKind::NotFound,
        401 | 403 => ErrorKind::Unauthenticated,
        // Transient.
        408 | 429 => ErrorKind::Unavailable,
        400..500 => ErrorKind::InvalidRequest,
        _ => ErrorKind::Unavailable,
    };
    let commits = answer["details"]["commits"].as_str();
    let rows = answer["details"]["rows_upserted"].as_str();
    match (commits, rows) {
        (Some(commits), Some(rows)) if commits != "0" => Error::new(
            kind,
            Code::ServerRefused,
            format!("{message}; {rows} earlier rows were written"),
        ),
        _ => Error::new(kind, Code::ServerRefused, message),
    }
}

/// Percent-encodes a path segment or query parameter.
pub(super) fn encoded(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes())
        .collect::<String>()
        .replace('+', "%20")
}
