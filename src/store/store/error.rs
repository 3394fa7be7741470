//! Store errors, classified by whether the operation may have taken effect.

use crate::error::{Code, Error, ErrorKind};

/// Maximum length of the reason for a failed request.
const REASON_CHARS_MAX: usize = 300;

/// A failed store operation: either it had no effect, or its outcome is unknown.
///
/// The same distinction drives retries of idempotent operations: a `Determinate` failure would recur, an
/// `Indeterminate` one may be transient.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// The operation definitely had no effect.
    #[error("store refused {operation} of `{key}`: {reason}")]
    Determinate {
        /// The operation name.
        operation: &'static str,
        /// The key or prefix.
        key: String,
        /// The message from the store or operating system.
        reason: String,
        /// Whether the store reported that it does not support conditional writes.
        lacks_put_if_absent: bool,
        /// Whether the store's key service refused the key of the object.
        is_key_refused: bool,
    },
    /// The operation may have happened, or may still happen.
    #[error("store returned no definite response to {operation} of `{key}`: {reason}")]
    Indeterminate {
        /// The operation name.
        operation: &'static str,
        /// The key or prefix.
        key: String,
        /// The observed failure.
        reason: String,
        /// The retry delay requested by the store.
        retry_after_ms: Option<u64>,
        /// Whether the store has asked for fewer requests.
        is_throttled: bool,
    },
}

impl StoreError {
    /// Creates an error for an operation that had no effect.
    pub fn determinate(
        operation: &'static str,
        key: impl Into<String>,
        reason: impl ToString,
    ) -> Self {
        Self::Determinate {
            operation,
            key: key.into(),
            reason: reason.to_string(),
            lacks_put_if_absent: false,
            is_key_refused: false,
        }
    }

    /// Creates the error for an object whose encryption key cannot be used.
    pub fn key_refused(operation: &'static str, key: &str, reason: impl ToString) -> Self {
        Self::Determinate {
            operation,
            key: key.to_owned(),
            reason: reason.to_string(),
            lacks_put_if_absent: false,
            is_key_refused: true,
        }
    }

    /// Whether the encryption key of the object cannot be used.
    pub fn is_key_refused(&self) -> bool {
        matches!(
            self,
            Self::Determinate {
                is_key_refused: true,
                ..
            }
        )
    }

    /// Creates the error for a create that got a 501.
    pub(super) fn no_put_if_absent(key: &str) -> Self {
        let reason =
            "no put-if-absent: the store answers conditional writes with 501 Not Implemented";
        Self::Determinate {
            operation: "create",
            key: key.to_owned(),
            reason: reason.to_owned(),
            lacks_put_if_absent: true,
            is_key_refused: false,
        }
    }

    /// Creates an error for an operation with an unknown outcome.
    pub fn indeterminate(
        operation: &'static str,
        key: impl Into<String>,
        reason: impl ToString,
    ) -> Self {
        Self::Indeterminate {
            operation,
            key: key.into(),
            reason: reason.to_string(),
            retry_after_ms: None,
            is_throttled: false,
        }
    }

    /// The retry delay requested by the store.
    pub fn retry_after_ms(&self) -> Option<u64> {
        match self {
            Self::Determinate { .. } => None,
            Self::Indeterminate { retry_after_ms, .. } => *retry_after_ms,
        }
    }

    /// Whether the store has asked for fewer requests.
    pub fn is_throttled(&self) -> bool {
        matches!(
            self,
            Self::Indeterminate {
                is_throttled: true,
                ..
            }
        )
    }

    /// Whether the store reported that it does not support conditional writes.
    pub fn lacks_put_if_absent(&self) -> bool {
        matches!(
            self,
            Self::Determinate {
                lacks_put_if_absent: true,
                ..
            }
        )
    }

    /// Whether retrying an idempotent operation may help.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Determinate { .. } => false,
            Self::Indeterminate { .. } => true,
        }
    }
}

impl From<StoreError> for Error {
    /// Converts to `Unavailable`; writers must resolve the outcome first. The error becomes the message but not the
    /// source, which would print it twice. A refused key is its owner's decision, and no fault.
    fn from(error: StoreError) -> Self {
        if error.is_key_refused() {
            return Self::new(
                ErrorKind::PermissionDenied,
                Code::EncryptionKeyUnavailable,
                format!(
                    "the namespace's encryption key cannot be used: enable it, and let the server's credentials use it ({error})"
                ),
            );
        }
        Self::new(
            ErrorKind::Unavailable,
            Code::StoreUnavailable,
            error.to_string(),
        )
        .with_retry_after_ms(1_000)
    }
}

/// The root cause of an error.
pub(super) fn root_cause<'a>(
    error: &'a (dyn std::error::Error + 'static),
) -> &'a (dyn std::error::Error + 'static) {
    error.source().map_or(error, root_cause)
}

/// Describes the failure of an HTTP client in one bounded line that a tenant may see.
///
/// Only the root cause is shown, since the outer errors repeat the URL. It ends before any quotation, which is foreign text: the
/// names in a certificate, or a part of a response that cannot be parsed.
pub(super) fn describe(error: &object_store::Error) -> String {
    let cause = root_cause(error).to_string();
    let unquoted = cause.split('"').next().unwrap_or_default();
    let one_line = Vec::from_iter(unquoted.split_whitespace()).join(" ");
    let line = one_line
        .trim_end_matches(':')
        .replace("Server returned non-2xx status code:", "the response was");
    line.chars().take(REASON_CHARS_MAX).collect()
}

pub(super) fn bad_url(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidRequest, Code::InvalidStoreUrl, message)
}
