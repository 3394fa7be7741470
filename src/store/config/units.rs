//! Durations and sizes as text, such as `24h` and `512MiB`. Whatever could be misread is refused.

use std::time::Duration;

use bytesize::ByteSize;

/// The accepted units of size, case included: `512m` and `512M` mean different sizes in different programs, and `512Mb` may be bits.
const SIZE_UNITS: [&str; 10] = [
    "B", "kB", "KB", "MB", "GB", "TB", "KiB", "MiB", "GiB", "TiB",
];

/// The unit in which a field of the settings counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Unit {
    Milliseconds,
    Seconds,
    Bytes,
}

impl Unit {
    /// Converts text with a unit to this unit; `None` unless the result is a whole number that fits.
    pub(super) fn parse(self, text: &str) -> Option<u64> {
        let text = text.trim();
        match self {
            Self::Milliseconds => divide_exactly(parse_duration(text)?.as_nanos(), 1_000_000),
            Self::Seconds => divide_exactly(parse_duration(text)?.as_nanos(), 1_000_000_000),
            Self::Bytes => parse_size(text),
        }
    }

    /// Describes the accepted values, for errors.
    pub(super) fn describe(self, allows_bare_number: bool) -> String {
        let duration = "a duration with a unit, such as `90s`, `15m` or `24h`";
        let (name, text) = match self {
            Self::Milliseconds => ("milliseconds", duration),
            Self::Seconds => ("seconds", duration),
            Self::Bytes => ("bytes", "a size with a unit, such as `512MiB` or `2GB`"),
        };
        let bare_number_phrase = if allows_bare_number {
            "a number or "
        } else {
            ""
        };
        format!("{bare_number_phrase}{text}, that comes to a whole number of {name} below 2^64")
    }
}

/// Splits the name of a field into its name in the manual, and the unit if it is a duration or size.
pub(super) fn split_field_name(field: &str) -> (String, Option<Unit>) {
    for (suffix, unit) in [("_ms", Unit::Milliseconds), ("_secs", Unit::Seconds)] {
        if let Some(name) = field.strip_suffix(suffix) {
            return (name.to_owned(), Some(unit));
        }
    }
    let name = match field {
        "memory_bytes" => "memory".to_owned(),
        "limit_bytes" => "limit".to_owned(),
        "build_bytes" => "build_memory".to_owned(),
        _ if field.ends_with("bytes") => field.replace("bytes", "size"),
        _ => field.to_owned(),
    };
    (name, field.contains("bytes").then_some(Unit::Bytes))
}

/// Parses a sum of terms, such as `1h 30m`. `humantime` gets one term at a time: it reads `1 5s` as 15 s, and a sum that overflows
/// can make it panic.
fn parse_duration(mut text: &str) -> Option<Duration> {
    let mut total_duration = Duration::ZERO;
    loop {
        let (amount, unit, rest) = split_term(text)?;
        // Months to `humantime`, but more likely meant as minutes.
        if unit == "M" {
            return None;
        }
        let term_duration = humantime::parse_duration(&format!("{amount}{unit}")).ok()?;
        total_duration = total_duration.checked_add(term_duration)?;
        if rest.is_empty() {
            return Some(total_duration);
        }
        text = rest;
    }
}

/// Parses a size, such as `1.5GiB`, to bytes. `bytesize` supplies only the factor: it rounds fractions and saturates on overflow.
fn parse_size(text: &str) -> Option<u64> {
    let (amount, unit, rest) = split_term(text)?;
    if !rest.is_empty() || !SIZE_UNITS.contains(&unit) {
        return None;
    }
    let unit_bytes = format!("1{unit}").parse::<ByteSize>().ok()?.as_u64();
    let (integer, fraction) = amount.split_once('.').unwrap_or((amount, "0"));
    if integer.is_empty() || fraction.is_empty() {
        return None;
    }
    let mantissa: u128 = format!("{integer}{fraction}").parse().ok()?;
    let decimal_scale = 10_u128.checked_pow(u32::try_from(fraction.len()).ok()?)?;
    divide_exactly(mantissa.checked_mul(u128::from(unit_bytes))?, decimal_scale)
}

/// Splits text into a number, its unit and the rest; `None` if the number or the unit is missing.
fn split_term(text: &str) -> Option<(&str, &str, &str)> {
    let (amount, rest) = split_while(text, |c| c.is_ascii_digit() || c == '.');
    let (unit, rest) = split_while(rest.trim_start(), char::is_alphabetic);
    (!amount.is_empty() && !unit.is_empty()).then_some((amount, unit, rest.trim_start()))
}

fn split_while(text: &str, predicate: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c: char| !predicate(c)).unwrap_or(text.len()))
}

fn divide_exactly(dividend: u128, divisor: u128) -> Option<u64> {
    let quotient = u64::try_from(dividend / divisor).ok()?;
    dividend.is_multiple_of(divisor).then_some(quotient)
}
