//! The error type shared by all layers.
//!
//! The *kind* tells a caller what to do next, the *code* is a stable name for machines, the *message*
//! tells a human what happened (lower case, no full stop, names the thing, gives expected and found),
//! the *source* tells a developer why. `Display` never repeats the source.

pub mod allowance;
pub mod cancellation;
mod code;
mod fact;
pub mod json;

use std::fmt;

pub use code::Code;
pub use fact::Fact;

use crate::sequence::SegmentId;

/// Error class that tells the caller what to do next. The set is closed: a fifteenth kind needs a decision record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum ErrorKind {
    /// The request has the wrong shape (422): fix the program that sent it.
    Malformed,
    /// The request is well formed but semantically invalid (400): fix the values.
    InvalidRequest,
    /// The resource does not exist (404).
    NotFound,
    /// The requested state is no longer retained (410).
    Gone,
    /// The resource already exists or was modified concurrently (409).
    Conflict,
    /// A condition of the request did not hold (412).
    PreconditionFailed,
    /// No valid key was sent (401).
    Unauthenticated,
    /// The key is valid but not authorised for this operation (403).
    PermissionDenied,
    /// A rate or size quota is used up (429): wait.
    QuotaExceeded,
    /// The request is larger than a hard limit (413): split it.
    TooLarge,
    /// A transient failure; nothing was changed (503): retry.
    Unavailable,
    /// The write may or may not have happened (503): retry with the same `Idempotency-Key`.
    OutcomeUnknown,
    /// Stored data is corrupt and needs an operator (500).
    Corrupted,
    /// A bug in Elacsym (500): report it.
    Internal,
}

/// An error with its kind, stable code, message, facts and cause.
#[derive(Debug)]
pub struct Error {
    kind: ErrorKind,
    code: Code,
    message: String,
    /// The length of the quotation that ends the message.
    quote_bytes: usize,
    facts: Vec<Fact>,
    retry_after_ms: Option<u64>,
    source: Option<Box<dyn std::error::Error + Send + Sync>>,
}

/// The crate-wide result type.
pub type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    /// Creates an error; `code` is a stable snake_case name, `message` follows the rules in the module docs.
    pub fn new(kind: ErrorKind, code: Code, message: impl Into<String>) -> Self {
        Self {
            kind,
            code,
            message: message.into(),
            quote_bytes: 0,
            facts: Vec::new(),
            retry_after_ms: None,
            source: None,
        }
    }

    /// 422, code `malformed`.
    pub fn malformed(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Malformed, Code::Malformed, message)
    }

    /// 400, code `invalid_request`.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::InvalidRequest, Code::InvalidRequest, message)
    }

    /// Code `not_supported`: this version does not implement the operation.
    pub fn not_supported(feature: &str) -> Self {
        let message = format!("`{feature}` is not supported by this version");
        Self::new(ErrorKind::InvalidRequest, Code::NotSupported, message)
            .with_fact(Fact::Feature(feature.into()))
    }

    /// 503, code `unavailable`: nothing changed.
    pub fn unavailable(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Unavailable, Code::Unavailable, message)
    }

    /// 503, code `outcome_unknown`.
    pub fn outcome_unknown(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::OutcomeUnknown, Code::OutcomeUnknown, message)
    }

    /// 500, code `data_corrupt`.
    pub fn corrupted(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Corrupted, Code::DataCorrupt, message)
    }

    /// 500, code `internal`.
    pub fn internal(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Internal, Code::Internal, message)
    }

    /// Adds a fact.
    #[must_use]
    pub fn with_fact(mut self, fact: Fact) -> Self {
        self.facts.push(fact);
        self
    }

    /// Adds the cause.
    #[must_use]
    pub fn with_source(
        mut self,
        source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Self {
        self.source = Some(source.into());
        self
    }

    /// Ends the message with the words of another service, which may repeat a user's text.
    #[must_use]
    pub fn with_quote(mut self, quote: &str) -> Self {
        let own_bytes = self.message_without_quote().len();
        self.message = format!("{}: {quote}", self.message);
        self.quote_bytes = self.message.len() - own_bytes;
        self
    }

    /// Treats the quotation as a part of the message, since it cannot repeat a user's text.
    #[must_use]
    pub fn trusting_quote(mut self) -> Self {
        self.quote_bytes = 0;
        self
    }

    /// Sets the suggested retry delay.
    #[must_use]
    pub fn with_retry_after_ms(mut self, ms: u64) -> Self {
        self.retry_after_ms = Some(ms);
        self
    }

    /// Prefixes the message with a location in the request.
    #[must_use]
    pub fn within(mut self, location: &str) -> Self {
        self.message = format!("{location}: {}", self.message);
        self
    }

    /// Copies the error for another request that failed for the same reason; the source is reduced to its text.
    #[must_use]
    pub fn duplicate(&self) -> Self {
        Self {
            kind: self.kind,
            code: self.code,
            message: self.message.clone(),
            quote_bytes: self.quote_bytes,
            facts: self.facts.clone(),
            retry_after_ms: self.retry_after_ms,
            source: self.source.as_ref().map(|source| source.to_string().into()),
        }
    }

    /// The error class.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// The stable machine-readable name.
    pub fn code(&self) -> Code {
        self.code
    }

    /// The human-readable message, without the cause.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// The message before the words that [`Self::with_quote`] has added.
    pub fn message_without_quote(&self) -> &str {
        &self.message[..self.message.len() - self.quote_bytes]
    }

    /// The facts, in the order they were added.
    pub fn facts(&self) -> &[Fact] {
        &self.facts
    }

    /// The first [`Fact::Object`].
    pub fn object(&self) -> Option<&str> {
        self.facts.iter().find_map(|fact| match fact {
            Fact::Object(object) => Some(object.as_str()),
            _ => None,
        })
    }

    /// The first [`Fact::Slot`].
    pub fn slot(&self) -> Option<&str> {
        self.facts.iter().find_map(|fact| match fact {
            Fact::Slot(slot) => Some(slot.as_str()),
            _ => None,
        })
    }

    /// The first [`Fact::Segment`].
    pub fn segment(&self) -> Option<SegmentId> {
        self.facts.iter().find_map(|fact| match fact {
            Fact::Segment(segment) => Some(*segment),
            _ => None,
        })
    }

    /// The first [`Fact::Offset`].
    pub fn offset(&self) -> Option<u64> {
        self.facts.iter().find_map(|fact| match fact {
            Fact::Offset(offset) => Some(*offset),
            _ => None,
        })
    }

    /// The first [`Fact::Expected`].
    pub fn expected(&self) -> Option<&str> {
        self.facts.iter().find_map(|fact| match fact {
            Fact::Expected(expected) => Some(expected.as_str()),
            _ => None,
        })
    }

    /// The first [`Fact::Found`].
    pub fn found(&self) -> Option<&str> {
        self.facts.iter().find_map(|fact| match fact {
            Fact::Found(found) => Some(found.as_str()),
            _ => None,
        })
    }

    /// The first [`Fact::Row`].
    pub fn row(&self) -> Option<usize> {
        self.facts.iter().find_map(|fact| match fact {
            Fact::Row(row) => Some(*row),
            _ => None,
        })
    }

    /// The suggested retry delay.
    pub fn retry_after_ms(&self) -> Option<u64> {
        self.retry_after_ms
    }

    /// Formats the message and all its causes on one line, for logging.
    pub fn chain(&self) -> String {
        let mut text = self.message.clone();
        let mut cause = std::error::Error::source(self);
        while let Some(error) = cause {
            text.push_str(": ");
            text.push_str(&error.to_string());
            cause = error.source();
        }
        text
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.source
            .as_deref()
            .map(|source| source as &(dyn std::error::Error + 'static))
    }
}
