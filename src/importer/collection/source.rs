//! A collection on a Qdrant server, which is only read.

use std::path::{Path, PathBuf};
use std::time::Duration;

use elacsym_api::import::format_of_path;
use elacsym_client::retry::while_unavailable;
use reqwest::Method;
use serde_json::Value;
use url::Url;

use crate::arguments::ImportArgs;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::location::public_address;
use crate::store::cloud;

const TIME_LIMIT: Duration = Duration::from_secs(120);
/// Far more than a page, which is sized by the one before it.
const REPLY_BYTES_MAX: usize = 256 << 20;

pub(crate) struct Source {
    http: reqwest::Client,
    url: Url,
    api_key: Option<String>,
    /// The address without secrets.
    pub(super) label: String,
}

/// The address of a collection in the API, also from that of its page in Qdrant's dashboard.
fn collection_url(argument: &Path) -> Option<Url> {
    let text = argument
        .to_str()?
        .replacen("/dashboard/#/", "/", 1)
        .replacen("/dashboard#/", "/", 1);
    let mut url = Url::parse(&text)
        .ok()
        .filter(|url| matches!(url.scheme(), "http" | "https"))?;
    let path = url.path().trim_end_matches('/').to_owned();
    let (parent, name) = path.rsplit_once('/')?;
    url.set_path(&path);
    url.set_fragment(None);
    (parent.ends_with("/collections") && format_of_path(Path::new(name)).is_none()).then_some(url)
}

impl Source {
    /// The collection that the arguments name, if any. Errors: `InvalidRequest` if they name more.
    pub(crate) fn find(files: &[PathBuf], args: &ImportArgs) -> Result<Option<Self>> {
        let url = files.iter().find_map(|argument| collection_url(argument));
        let Some(url) = url.filter(|_| args.format.is_none()) else {
            return Ok(None);
        };
        let label = public_address(&url);
        if files.len() > 1 {
            return Err(Error::invalid(format!(
                "`{label}` is a collection, which is copied alone: import the others separately"
            )));
        }
        // A redirect would take the key along.
        let http = cloud::http_client(|builder| {
            builder
                .redirect(reqwest::redirect::Policy::none())
                .timeout(TIME_LIMIT)
        })?;
        Ok(Some(Self {
            http,
            url,
            api_key: args.qdrant_api_key.clone(),
            label,
        }))
    }

    /// Returns the `result` of a call below the collection, and the size of its reply. Tries again while the server is unavailable.
    pub(super) async fn call(&self, path: &str, body: Option<&Value>) -> Result<(Value, usize)> {
        let outcome = while_unavailable(|| self.send(path, body)).await;
        outcome.map_err(|error| error.within(&format!("`{}`", self.label)))
    }

    async fn send(&self, path: &str, body: Option<&Value>) -> Result<(Value, usize)> {
        let mut url = self.url.clone();
        url.set_path(&format!("{}{path}", self.url.path()));
        let mut request = match body {
            Some(body) => self
                .http
                .request(Method::POST, url)
                .header("content-type", "application/json")
                .body(body.to_string()),
            None => self.http.get(url),
        };
        if let Some(key) = &self.api_key {
            request = request.header("api-key", key.trim());
        }
        let unreachable = |error: reqwest::Error| {
            Error::unavailable("no reply: expected Qdrant's REST port, which is 6333 by default")
                .with_source(error.without_url())
        };
        let mut response = request.send().await.map_err(unreachable)?;
        let mut bytes = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(unreachable)? {
            bytes.extend_from_slice(&chunk);
            if bytes.len() > REPLY_BYTES_MAX {
                return Err(Error::new(
                    ErrorKind::TooLarge,
                    Code::ServerRefused,
                    format!("expected a reply of at most {REPLY_BYTES_MAX} bytes, found more"),
                ));
            }
        }
        let mut reply: Value = serde_json::from_slice(&bytes).unwrap_or_default();
        let status = response.status().as_u16();
        let (kind, hint) = match status {
            200 if reply["result"].is_object() => return Ok((reply["result"].take(), bytes.len())),
            200..=399 => (
                ErrorKind::InvalidRequest,
                "the reply is not Qdrant's: for a file, pass --format",
            ),
            401 | 403 => (
                ErrorKind::Unauthenticated,
                "pass a key that may read it as QDRANT_API_KEY",
            ),
            404 => (ErrorKind::NotFound, "`/collections` lists the names"),
            408 | 429 | 500.. => (ErrorKind::Unavailable, "repeat the command to resume"),
            _ => (
                ErrorKind::InvalidRequest,
                "the server does not allow the copy",
            ),
        };
        let reason = reply["status"]["error"]
            .as_str()
            .map(|reason| format!(" ({reason:.500})"))
            .unwrap_or_default();
        let message = format!("status {status}{reason}: {hint}").replace(char::is_control, " ");
        Err(Error::new(kind, Code::ServerRefused, message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_of_a_collection_is_told_from_that_of_a_file() {
        for (text, expected) in [
            (
                "http://db:6333/collections/books/",
                Some("http://db:6333/collections/books"),
            ),
            (
                "https://db/a/dashboard#/collections/books#info",
                Some("https://db/a/collections/books"),
            ),
            ("https://db/collections/books.csv.gz", None),
            ("https://db/collections", None),
            ("s3://bucket/collections/books", None),
            ("data/collections/books", None),
        ] {
            assert_eq!(
                collection_url(Path::new(text)).as_ref().map(Url::as_str),
                expected,
                "{text}"
            );
        }
    }
}
