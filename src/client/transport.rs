//! Requests, and the way by which they reach a service.

use std::{fmt, io};

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use reqwest::Method;
use serde_json::Value;

use crate::error::Result;

/// The way to a service: HTTP, or a call within the process.
pub trait Transport: Send + Sync {
    /// Sends a request once. A refusal is a response. Errors: `Unavailable` if no whole response arrives.
    fn send<'a>(&'a self, request: &'a Request, body: Body) -> BoxFuture<'a, Result<Response>>;
}

/// A request without its body.
#[derive(Debug, Clone)]
pub struct Request {
    /// The HTTP method.
    pub method: Method,
    /// The path, percent-encoded.
    pub path: String,
    /// The names and values of the query string, not encoded.
    pub parameters: Vec<(String, String)>,
    /// The headers, without the key.
    pub headers: Vec<(&'static str, String)>,
    /// Whether the work may take minutes, as a backup or the download of a model does.
    pub may_take_long: bool,
}

/// The body of a request.
pub enum Body {
    /// A body in memory, which may be empty.
    Bytes(Bytes),
    /// A body that can be sent only once.
    Stream(BoxStream<'static, io::Result<Bytes>>),
}

/// A whole response.
#[derive(Debug)]
pub struct Response {
    /// The HTTP status.
    pub status: u16,
    /// The body.
    pub body: Bytes,
}

impl Request {
    pub(crate) fn new(method: Method, path: impl Into<String>) -> Self {
        Self {
            method,
            path: path.into(),
            parameters: Vec::new(),
            headers: Vec::new(),
            may_take_long: false,
        }
    }

    pub(crate) fn long(self) -> Self {
        Self {
            may_take_long: true,
            ..self
        }
    }

    /// Adds a parameter, if it has a value.
    pub(crate) fn parameter<'a>(mut self, name: &str, value: impl Into<Option<&'a str>>) -> Self {
        if let Some(value) = value.into() {
            self.parameters.push((name.to_owned(), value.to_owned()));
        }
        self
    }

    /// Adds a header, if it has a value.
    pub(crate) fn header<'a>(
        mut self,
        name: &'static str,
        value: impl Into<Option<&'a str>>,
    ) -> Self {
        if let Some(value) = value.into() {
            self.headers.push((name, value.to_owned()));
        }
        self
    }

    /// The path with the query string.
    pub(crate) fn path_and_query(&self) -> String {
        let mut text = self.path.clone();
        for (position, (name, value)) in self.parameters.iter().enumerate() {
            let separator = if position == 0 { '?' } else { '&' };
            text += &format!("{separator}{name}={}", percent_encode(value));
        }
        text
    }
}

/// A body holds documents, which must stay out of logs.
impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Body")
    }
}

pub(crate) fn encode(body: &Value) -> Bytes {
    body.to_string().into()
}

/// Encodes a path segment or the value of a parameter.
pub(crate) fn percent_encode(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes())
        .collect::<String>()
        .replace('+', "%20")
}
