//! Resolves `$ttl_seconds` and `$expires_at` to a point in time.

use crate::error::{Error, Result};
use crate::rows::raw;
use crate::types::Timestamp;
use crate::types::document::RawValue;
use crate::types::system::TTL_SECONDS;

/// The end of the year 9999, the last time that ISO 8601 text can hold. Unix milliseconds mistaken for seconds lie beyond it.
const LATEST_EXPIRY: Timestamp = Timestamp(253_402_300_799_999);

/// Returns the stored value of an expiry field: a datetime, or null for never.
pub(super) fn resolve(name: &str, value: &RawValue, now: Timestamp) -> Result<RawValue> {
    if *value == RawValue::Null {
        return Ok(RawValue::Null);
    }
    let (time, expected_form) = match name {
        // Zero means "never" to some stores and "at once" to others.
        TTL_SECONDS => (
            seconds_to_ms(value)
                .filter(|ms| *ms > 0)
                .map(|ms| Timestamp(now.0.saturating_add(ms)).min(LATEST_EXPIRY)),
            "seconds above 0",
        ),
        _ => (
            point_in_time(value),
            "Unix seconds (not milliseconds) above 0, ISO 8601 text",
        ),
    };
    let invalid_error = || {
        Error::invalid(format!(
            "`{name}`: expected {expected_form}, or null for no expiry, found {}",
            raw::show(value)
        ))
    };
    Ok(RawValue::String(
        time.ok_or_else(invalid_error)?.to_rfc3339().into(),
    ))
}

fn point_in_time(value: &RawValue) -> Option<Timestamp> {
    let time = match (seconds_to_ms(value), value) {
        (Some(ms), _) => Timestamp(ms),
        (None, RawValue::String(text)) => raw::datetime(text.trim())?,
        (None, _) => return None,
    };
    (time.0 > 0 && time <= LATEST_EXPIRY).then_some(time)
}

/// Converts a number of seconds, which a CSV file sends as text. Saturates.
fn seconds_to_ms(value: &RawValue) -> Option<i64> {
    let seconds = match value {
        RawValue::Int(seconds) => *seconds as f64,
        RawValue::Uint(seconds) => *seconds as f64,
        RawValue::Float(seconds) => *seconds,
        RawValue::String(text) => text.trim().parse().ok()?,
        _ => return None,
    };
    Some((seconds * 1e3).round() as i64)
}
