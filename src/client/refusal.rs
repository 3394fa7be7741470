//! The error of a refused call, with the facts by which a caller decides what to do next.

use serde_json::Value;

use crate::error::{Code, Error, ErrorKind, Fact, Result};

/// The quota on the documents of one write.
const BATCH_QUOTA: &str = "max_batch_size";

/// Converts an error response to an `Error`.
pub(crate) fn refusal(status: u16, body: &Value) -> Error {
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
        Code::AliasChanged,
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
    facts(code, &body["details"]).fold(error, Error::with_fact)
}

fn facts(code: Code, details: &Value) -> impl Iterator<Item = Fact> {
    let limit = details["limit"]
        .as_str()
        .and_then(|limit| limit.parse().ok());
    let row = details["row"].as_str().and_then(|row| row.parse().ok());
    let list = [Fact::UPSERTS, Fact::PATCHES]
        .into_iter()
        .find(|list| details["list"] == list.entry().1.to_string());
    let mut facts = vec![limit.map(Fact::Limit), row.map(Fact::Row), list];
    if code == Code::SegmentsOutdated {
        facts.push(
            details["found"]
                .as_str()
                .map(|found| Fact::Found(found.to_owned())),
        );
    }
    if details["quota"] == BATCH_QUOTA {
        facts.push(Some(Fact::Quota(BATCH_QUOTA)));
    }
    facts.into_iter().flatten()
}

/// Turns `NotFound` into `None`.
pub fn if_found<T>(outcome: Result<T>) -> Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        outcome => outcome.map(Some),
    }
}

/// Whether a quota has refused a write for the number of its documents.
pub fn exceeds_batch_size(error: &Error) -> bool {
    error.facts().contains(&Fact::Quota(BATCH_QUOTA))
}

/// The rows that a quota allows in one request, if it has refused a request for `n_refused` rows. Errors: any other `error`.
pub fn allowed_rows(error: Error, n_refused: usize) -> Result<usize> {
    let limit = error.facts().iter().find_map(|fact| match fact {
        Fact::Limit(limit) => usize::try_from(*limit).ok(),
        _ => None,
    });
    match limit {
        Some(limit) if error.code() == Code::QuotaExceeded && (1..n_refused).contains(&limit) => {
            Ok(limit)
        }
        _ => Err(error),
    }
}
