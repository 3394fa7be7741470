//! Responses that report success, progress or failure.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::error::{Error, Fact};

/// A successful response without data.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(in crate::http) struct Status {
    /// Always `OK`.
    status: &'static str,
}

impl Status {
    pub(in crate::http) const OK: Self = Self { status: "OK" };
}

/// The progress of warming the cache.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Warmth"))]
pub(in crate::http) struct WarmReply {
    /// Bytes already cached.
    pub(in crate::http) bytes_ready: u64,
    /// Bytes to cache in total.
    pub(in crate::http) bytes_total: u64,
    /// Whether warming has finished.
    pub(in crate::http) done: bool,
    /// A human-readable summary.
    pub(in crate::http) message: String,
    /// Estimated milliseconds left; null if unknown.
    pub(in crate::http) remaining_ms: Option<u64>,
    /// Always `ACCEPTED`.
    pub(in crate::http) status: &'static str,
}

/// The body of every error response.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Error"))]
pub(in crate::http) struct ErrorReply<'a> {
    /// Machine-readable context, such as the path of an invalid field.
    details: BTreeMap<&'static str, String>,
    /// A human-readable message.
    error: &'a str,
    /// The id of the request, as in the `x-request-id` header and the server's log.
    request_id: &'a str,
    /// Always `error`.
    #[cfg_attr(test, schemars(extend("enum" = ["error"])))]
    status: &'static str,
    /// The stable error code.
    r#type: &'static str,
}

impl<'a> ErrorReply<'a> {
    pub(in crate::http) fn new(error: &'a Error, request_id: &'a str) -> Self {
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
