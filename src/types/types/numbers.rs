//! Checks of the numbers in a request. An error says what was expected and found; the caller adds the name of the field.

use std::fmt::Display;
use std::ops::RangeInclusive;

/// Checks that a value is in a range. Errors: a description of the problem, also for NaN.
pub fn in_range<T: PartialOrd + Display>(range: RangeInclusive<T>, value: T) -> Result<(), String> {
    if range.contains(&value) {
        return Ok(());
    }
    let (min, max) = range.into_inner();
    Err(format!("expected {min} to {max}, found {value}"))
}

/// Checks that a number is finite and at least 0. Errors: a description of the problem.
pub fn not_negative(number: f64) -> Result<(), String> {
    if number.is_finite() && number >= 0.0 {
        return Ok(());
    }
    Err(format!("expected a non-negative number, found {number}"))
}

/// Checks that a number is finite and above 0. Errors: a description of the problem.
pub fn positive(number: f64) -> Result<(), String> {
    if number.is_finite() && number > 0.0 {
        return Ok(());
    }
    Err(format!("expected a number above 0, found {number}"))
}
