//! The error of a refused call, which decides on retries and the exit code, for a server and a bucket alike.

use serde_json::Value;

use crate::error::{Code, Error, ErrorKind, Fact};

/// Converts an error response to an `Error`.
pub(super) fn refusal(status: u16, body: &Value) -> Error {
    // Iceberg's errors are objects, and Qdrant's are in `status`.
    let message = body["error"]
        .as_str()
        .or(body["error"]["message"].as_str())
        .or(body["status"]["error"].as_str())
        .unwrap_or_default();
    let message = match message {
        "" => format!("the server returned status {status}"),
        message => message.to_owned(),
    };
    let code = [
        Code::RateLimited,
        Code::QuotaExceeded,
        Code::IdempotencyKeyReused,
        Code::SegmentsOutdated,
        Code::PositionChanged,
        Code::ByFilterTooMuch,
    ]
    .into_iter()
    .find(|code| body["type"] == code.name())
    .unwrap_or(if status == 413 {
        Code::TooLarge
    } else {
        Code::ServerRefused
    });
    let kind = match status {
        404 => ErrorKind::NotFound,
        401 | 403 => ErrorKind::Unauthenticated,
        429 if code == Code::QuotaExceeded => ErrorKind::QuotaExceeded,
        // Transient.
        408 | 429 => ErrorKind::Unavailable,
        400..500 => ErrorKind::InvalidRequest,
        _ => ErrorKind::Unavailable,
    };
    let commits = body["details"]["commits"].as_str();
    let rows = body["details"]["rows_upserted"].as_str();
    let error = match (commits, rows) {
        (Some(commits), Some(rows)) if commits != "0" => Error::new(
            kind,
            code,
            format!("{message}; {rows} earlier rows were written"),
        ),
        _ => Error::new(kind, code, message),
    };
    let limit = body["details"]["limit"]
        .as_str()
        .and_then(|limit| limit.parse().ok());
    let found = body["details"]["found"]
        .as_str()
        .filter(|_| code == Code::SegmentsOutdated);
    let row = body["details"]["row"]
        .as_str()
        .and_then(|row| row.parse().ok());
    limit
        .map(Fact::Limit)
        .into_iter()
        .chain(row.map(Fact::Row))
        .chain(found.map(|found| Fact::Found(found.to_owned())))
        .fold(error, Error::with_fact)
}
