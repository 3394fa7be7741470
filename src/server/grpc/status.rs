//! Statuses: the only place that maps error kinds to gRPC's codes.

use std::collections::HashMap;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderValue};
use tonic::{Code as GrpcCode, Status};
use tonic_types::{ErrorDetails, StatusExt};

use crate::error::{Code, Error, ErrorKind, Fact};

/// Clients drop a status above 8 KiB, in which the message is twice, once percent-encoded.
const MESSAGE_BYTES_MAX: usize = 1_000;
const FACT_BYTES_MAX: usize = 200;
const FACTS_MAX: usize = 8;

pub(super) fn code_of(error: &Error) -> GrpcCode {
    match (error.code(), error.kind()) {
        (Code::NotSupported | Code::NoSuchRoute | Code::UnsupportedEncoding, _) => {
            GrpcCode::Unimplemented
        }
        (Code::NamespaceExists | Code::SnapshotExists | Code::KeyExists, _) => {
            GrpcCode::AlreadyExists
        }
        (Code::BodyStalled, _) => GrpcCode::DeadlineExceeded,
        (_, ErrorKind::Malformed | ErrorKind::InvalidRequest) => GrpcCode::InvalidArgument,
        (_, ErrorKind::NotFound) => GrpcCode::NotFound,
        (_, ErrorKind::Gone) => GrpcCode::OutOfRange,
        (_, ErrorKind::Conflict | ErrorKind::PreconditionFailed) => GrpcCode::FailedPrecondition,
        (_, ErrorKind::Unauthenticated) => GrpcCode::Unauthenticated,
        (_, ErrorKind::PermissionDenied) => GrpcCode::PermissionDenied,
        (_, ErrorKind::QuotaExceeded | ErrorKind::TooLarge) => GrpcCode::ResourceExhausted,
        (_, ErrorKind::Unavailable) => GrpcCode::Unavailable,
        // Clients and proxies repeat a call that was `Unavailable`, which could apply a write twice.
        (_, ErrorKind::OutcomeUnknown) => GrpcCode::Unknown,
        (_, ErrorKind::Corrupted) => GrpcCode::DataLoss,
        (_, ErrorKind::Internal) => GrpcCode::Internal,
    }
}

pub(super) fn success() -> HeaderMap {
    HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))])
}

/// The trailers of a failed call.
pub(super) fn failure(code: GrpcCode, error: &Error) -> HeaderMap {
    let clip =
        |text: &str, max_bytes: usize| text[..text.floor_char_boundary(max_bytes)].to_owned();
    let facts = error.facts().iter().take(FACTS_MAX).map(Fact::entry);
    let facts: HashMap<String, String> = facts
        .map(|(key, value)| (key.to_owned(), clip(&value.to_string(), FACT_BYTES_MAX)))
        .collect();
    let mut details = ErrorDetails::with_error_info(error.code().name(), "elacsym", facts);
    let mut trailers = HeaderMap::new();
    trailers.insert(
        "elacsym-error-type",
        HeaderValue::from_static(error.code().name()),
    );
    if let Some(ms) = error.retry_after_ms() {
        details.set_retry_info(Some(Duration::from_millis(ms)));
        trailers.insert("grpc-retry-pushback-ms", ms.into());
    }
    if error.code() == Code::UnsupportedEncoding {
        trailers.insert("grpc-accept-encoding", HeaderValue::from_static("gzip"));
    }
    let status =
        Status::with_error_details(code, clip(error.message(), MESSAGE_BYTES_MAX), details);
    // Only an invalid header value fails, and all are percent-encoded or base64.
    let _ = status.add_header(&mut trailers);
    trailers
}
