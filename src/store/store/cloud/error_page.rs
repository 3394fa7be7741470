//! The body of an error response, of which only the code leaves the transport. Pure, but for reading the body.
//!
//! A page may name the account and the role, or quote the session token. Errors reach tenants and logs.

use http::HeaderMap;
use http_body_util::{BodyExt, Limited};
use object_store::client::HttpResponseBody;

/// Maximum size of a page.
const PAGE_BYTES_MAX: usize = 64 << 10;
/// Maximum size of a code. Anything longer is some other text.
const CODE_BYTES_MAX: usize = 64;

/// The error page of a store or of a service for credentials.
pub(super) struct ErrorPage {
    /// The error code, such as `AccessDenied`; empty if there is none.
    pub(super) code: String,
    text: String,
}

impl ErrorPage {
    /// Reads a page. A page that is too large or breaks off counts as empty.
    pub(super) async fn read(headers: &HeaderMap, body: HttpResponseBody) -> Self {
        let body = Limited::new(body, PAGE_BYTES_MAX).collect().await;
        let text = String::from_utf8_lossy(&body.unwrap_or_default().to_bytes()).into_owned();
        let code = find_code(headers, &text).filter(|code| is_code(code));
        Self {
            code: code.unwrap_or_default(),
            text,
        }
    }

    /// Whether this is a lasting refusal by the key service: `KMS.DisabledException` of S3, or `kms:KeyNotFound` of MinIO.
    pub(super) fn is_key_refusal(&self, status: u16) -> bool {
        let code = self.code.to_ascii_lowercase();
        let is_passing = ["throttl", "internal", "timeout", "limitexceeded"]
            .iter()
            .any(|word| code.contains(word));
        let is_of_key_service =
            code.starts_with("kms") || status == 403 && self.text.contains("kms:");
        is_of_key_service && !is_passing && matches!(status, 400..=499 if status != 429)
    }

    /// The text that replaces the page: its code, and advice if there is any.
    pub(super) fn summary(&self) -> String {
        match self.advice() {
            Some(advice) => format!("{} ({advice})", self.code),
            None => self.code.clone(),
        }
    }

    /// The way out, where the code alone does not tell it.
    fn advice(&self) -> Option<&'static str> {
        match self.code.as_str() {
            "AuthorizationHeaderMalformed" => Some("check the region in the settings"),
            "RequestTimeTooSkewed" => Some("check the server's clock"),
            // This page may mention Object Lock for another reason: a retention that has not ended.
            "AccessDenied" => None,
            _ if self.text.contains("Content-MD5") || self.text.contains("Object Lock") => Some(
                "a bucket with Object Lock needs a checksum with each write: set AWS_CHECKSUM_ALGORITHM=sha256",
            ),
            _ => None,
        }
    }
}

/// Finds the code: in a header on Azure, in an XML page on other stores, and in JSON at an OAuth service.
fn find_code(headers: &HeaderMap, text: &str) -> Option<String> {
    if let Some(code) = headers.get("x-ms-error-code") {
        return code.to_str().ok().map(str::to_owned);
    }
    if let Some((_, rest)) = text.split_once("<Code>") {
        return Some(rest.split_once("</Code>")?.0.trim().to_owned());
    }
    let reply: serde_json::Value = serde_json::from_str(text).ok()?;
    reply["error"].as_str().map(str::to_owned)
}

fn is_code(text: &str) -> bool {
    let is_code_byte = |byte: u8| byte.is_ascii_alphanumeric() || b".:_-".contains(&byte);
    text.len() <= CODE_BYTES_MAX && text.bytes().all(is_code_byte)
}
