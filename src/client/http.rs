//! The transport to a server.

use std::error::Error as _;
use std::{fmt, io};

use futures::future::BoxFuture;

use crate::error::{Error, Result};
use crate::transport::{Body, Request, Response, Transport};

/// Sends requests to a server over HTTP.
pub struct HttpTransport {
    http: reqwest::Client,
    url: String,
    api_key: Option<String>,
}

impl HttpTransport {
    /// `url` has a scheme, and no slash at its end.
    pub fn new(http: reqwest::Client, url: String, api_key: Option<String>) -> Self {
        Self { http, url, api_key }
    }

    async fn exchange(&self, request: &Request, body: Body) -> Result<Response> {
        let url = &self.url;
        let address = format!("{url}{}", request.path_and_query());
        let mut builder = self.http.request(request.method.clone(), address);
        if let Some(key) = &self.api_key {
            builder = builder.bearer_auth(key);
        }
        for (name, value) in &request.headers {
            builder = builder.header(*name, value);
        }
        builder = match body {
            Body::Bytes(bytes) if bytes.is_empty() => builder,
            Body::Bytes(bytes) => builder.body(bytes),
            Body::Stream(stream) => builder.body(reqwest::Body::wrap_stream(stream)),
        };
        let response = builder.send().await.map_err(|error| {
            let message = format!("no response from {url} (`--url`, ELACSYM_URL)");
            if is_refused(&error) {
                return Error::unavailable(format!(
                    "{message}, where no server runs: start one with `elacsym serve`, or pass --storage-url FOLDER to work without one"
                ));
            }
            Error::unavailable(message).with_source(error)
        })?;
        let status = response.status().as_u16();
        let body = response.bytes().await.map_err(|error| {
            Error::unavailable(format!("the response from {url} was truncated")).with_source(error)
        })?;
        Ok(Response { status, body })
    }
}

/// Whether nothing listens at the address.
fn is_refused(error: &reqwest::Error) -> bool {
    let mut causes = std::iter::successors(error.source(), |cause| (*cause).source());
    causes.any(|cause| {
        cause
            .downcast_ref::<io::Error>()
            .is_some_and(|cause| cause.kind() == io::ErrorKind::ConnectionRefused)
    })
}

impl Transport for HttpTransport {
    fn send<'a>(&'a self, request: &'a Request, body: Body) -> BoxFuture<'a, Result<Response>> {
        Box::pin(self.exchange(request, body))
    }
}

/// The key and the address may be secret.
impl fmt::Debug for HttpTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HttpTransport").finish_non_exhaustive()
    }
}
