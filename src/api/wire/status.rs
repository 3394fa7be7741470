//! Responses that report success, progress or failure.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::engine::WarmProgress;
use crate::error::{Error, Fact};

/// A successful response without data.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Status {
    /// Always `OK`.
    status: &'static str,
}

impl Status {
    pub const OK: Self = Self { status: "OK" };
}

/// The progress of warming the cache.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Warmth")
)]
pub struct WarmReply {
    /// Bytes already cached.
    pub bytes_ready: u64,
    /// Bytes to cache in total.
    pub bytes_total: u64,
    /// Whether warming has finished.
    pub done: bool,
    /// A human-readable summary.
    pub message: String,
    /// Estimated milliseconds left; null if unknown.
    pub remaining_ms: Option<u64>,
    /// Always `ACCEPTED`.
    pub status: &'static str,
}

impl From<WarmProgress> for WarmReply {
    fn from(progress: WarmProgress) -> Self {
        let (bytes_ready, bytes_total) = (progress.bytes_ready, progress.bytes_total);
        Self {
            bytes_ready,
            bytes_total,
            done: progress.done,
            message: format!("{bytes_ready} of {bytes_total} bytes are in the cache"),
            remaining_ms: progress.remaining_ms,
            status: "ACCEPTED",
        }
    }
}

/// The body of every error response.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Error")
)]
pub struct ErrorReply<'a> {
    /// Machine-readable context, such as the path of an invalid field.
    details: BTreeMap<&'static str, String>,
    /// A human-readable message.
    error: &'a str,
    /// The id of the request, as in the `x-request-id` header and the server's log.
    request_id: &'a str,
    /// Always `error`.
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["error"])))]
    status: &'static str,
    /// The stable error code. Later versions may add codes.
    #[cfg_attr(feature = "schema", schemars(extend("enum" = crate::error::Code::NAMES)))]
    r#type: &'static str,
}

impl<'a> ErrorReply<'a> {
    pub fn new(error: &'a Error, request_id: &'a str) -> Self {
        let facts = error.facts().iter().map(Fact::entry);
        Self {
            details: facts.map(|(key, value)| (key, value.to_string())).collect(),
            error: error.message(),
            request_id,
            status: "error",
            r#type: error.code().name(),
        }
    }
}
