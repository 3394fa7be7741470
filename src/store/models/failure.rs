//! The ways in which a call fails, and the error that each becomes. Pure.
//!
//! Clients repeat a 429 and a 5xx, so only what may pass gets one.

use serde_json::Value;

use crate::config::Secret;
use crate::error::{Code, Error, ErrorKind, Fact};

/// Characters of a provider's message that an error quotes.
const QUOTED_CHARS_MAX: usize = 300;
/// The delay that clients are told if the provider names none, milliseconds.
const DEFAULT_RETRY_AFTER_MS: u64 = 1_000;
/// The longest delay that is passed on, milliseconds. A provider's limit may be raised long before the day that it names.
const RETRY_AFTER_MS_MAX: u64 = 300_000;
const REFUSED_INPUT: Fact = Fact::Refused("input");

/// Whether a model has refused the texts of a call, so that it may accept others.
pub fn refuses_input(error: &Error) -> bool {
    error.facts().contains(&REFUSED_INPUT)
}

/// The failure of one attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Failure {
    /// The provider asks for fewer calls, perhaps with a delay in milliseconds.
    RateLimit(Option<u64>),
    /// The provider is down, slow or overloaded, and perhaps names a delay.
    Outage(String, Option<u64>),
    /// The response is not what the API describes. Paying for another is left to the client.
    InvalidResponse(String),
    /// The same texts would fail again. The provider's own message follows the problem, if there is one.
    BadInput(String, Option<String>),
    /// Any call would fail again.
    Refusal(String),
    /// The files or the settings of a local model do not make one.
    Unusable(String),
}

impl Failure {
    /// Classifies a response that is no success.
    pub(super) fn of_status(
        status: u16,
        retry_after_ms: Option<u64>,
        body: &[u8],
        key: Option<&Secret>,
    ) -> Self {
        let json: Value = serde_json::from_slice(body).unwrap_or_default();
        match status {
            429 if json["error"]["code"] == "insufficient_quota" => Self::Refusal(
                "the server's account with the provider has no credit left".to_owned(),
            ),
            429 => Self::RateLimit(retry_after_ms),
            408 | 409 | 500.. => Self::Outage(format!("status {status}"), retry_after_ms),
            // Only these concern the input. The messages of the others describe the operator's account.
            400 | 413 | 422 => Self::BadInput(format!("status {status}"), quote(&json, key)),
            _ => Self::Refusal(format!(
                "status {status}: check its `url`, `model` and key in the server's settings"
            )),
        }
    }

    /// The delay that the provider asks for, 0 if it names none; `None` if another attempt is useless.
    pub(super) fn retry_after_ms(&self) -> Option<u64> {
        match self {
            Self::RateLimit(delay_ms) | Self::Outage(_, delay_ms) => Some(delay_ms.unwrap_or(0)),
            Self::InvalidResponse(_)
            | Self::BadInput(..)
            | Self::Refusal(_)
            | Self::Unusable(_) => None,
        }
    }

    /// The label in metrics and spans.
    pub(super) fn label(&self) -> &'static str {
        match self {
            Self::RateLimit(_) => "rate_limited",
            Self::Outage(..) => "unavailable",
            Self::InvalidResponse(_) => "invalid",
            Self::BadInput(..) | Self::Refusal(_) | Self::Unusable(_) => "refused",
        }
    }

    pub(super) fn into_error(self, model: &str) -> Error {
        let error = |kind, code, problem: &str| {
            Error::new(kind, code, format!("model `{model}` {problem}"))
        };
        let unavailable =
            |problem: &str| error(ErrorKind::Unavailable, Code::ModelUnavailable, problem);
        let capped = |delay_ms: Option<u64>| {
            delay_ms
                .unwrap_or(DEFAULT_RETRY_AFTER_MS)
                .min(RETRY_AFTER_MS_MAX)
        };
        match self {
            Self::RateLimit(delay_ms) => error(
                ErrorKind::QuotaExceeded,
                Code::ModelRateLimited,
                "is at its provider's rate limit: try again later",
            )
            .with_retry_after_ms(capped(delay_ms)),
            Self::Outage(problem, delay_ms) => unavailable(&format!("is unavailable: {problem}"))
                .with_retry_after_ms(capped(delay_ms)),
            Self::InvalidResponse(problem) => {
                unavailable(&format!("gave an invalid response: {problem}"))
            }
            Self::BadInput(problem, quote) => {
                let refusal = Self::Refusal(problem).into_error(model);
                let refusal = refusal.with_fact(REFUSED_INPUT);
                match quote {
                    Some(quote) => refusal.with_quote(&quote),
                    None => refusal,
                }
            }
            Self::Refusal(problem) => error(
                ErrorKind::InvalidRequest,
                Code::ModelRefused,
                &format!("refused the call: {problem}"),
            ),
            Self::Unusable(problem) => error(
                ErrorKind::InvalidRequest,
                Code::ModelRefused,
                &format!("cannot be loaded: {problem}"),
            ),
        }
    }
}

/// The provider's message, in any of the places where the APIs put it, without the key.
fn quote(json: &Value, key: Option<&Secret>) -> Option<String> {
    let places = [
        &json["error"]["message"],
        &json["error"],
        &json["message"],
        &json["detail"],
    ];
    let message = places.into_iter().find_map(Value::as_str)?;
    let message = key.map_or(message.to_owned(), |key| {
        message.replace(key.expose(), "<redacted>")
    });
    Some(message.chars().take(QUOTED_CHARS_MAX).collect())
}
