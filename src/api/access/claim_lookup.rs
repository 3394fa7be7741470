//! Looks up a claim of a token, and words the errors about claims and their settings. Pure.

use serde_json::Value;

use super::unauthenticated;
use crate::error::{Code, Error, ErrorKind};

/// The claim of this name, or else at this dotted path.
pub(super) fn claim<'a>(claims: &'a Value, path: &str) -> &'a Value {
    claims
        .get(path)
        .unwrap_or_else(|| path.split('.').fold(claims, |object, key| &object[key]))
}

pub(super) fn invalid_claim(claim: &str, expected_form: &str) -> Error {
    unauthenticated(format!(
        "the token's `{claim:.100}` claim is missing or wrong: expected {expected_form}"
    ))
}

pub(super) fn invalid_setting(key: &str, message: &str) -> Error {
    Error::new(
        ErrorKind::InvalidRequest,
        Code::InvalidConfig,
        format!("`{key}`: {message}"),
    )
}
