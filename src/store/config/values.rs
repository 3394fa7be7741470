//! Value types and their parsers.

use std::fmt;

use serde::de::{Error as _, Unexpected};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::types::quota::Tier;

/// Stands for a value that an error must not quote.
pub(super) const SECRET: Unexpected<'static> = Unexpected::Other("a secret");

/// The availability of the web console.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ConsoleMode {
    /// All pages and actions.
    On,
    /// No action that changes data. The API itself still accepts writes.
    ReadOnly,
    /// Not served.
    Off,
}

/// The log output format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// A JSON object per line.
    Json,
}

/// Policy for skipping the anchor check, which confirms that a commit's block still exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Freshness {
    /// Skipped if the store reports its clock and the last proof is fresh.
    #[default]
    Auto,
    /// Never skipped.
    AlwaysCheck,
}

/// An amount of money: finite, and not negative.
#[derive(Debug, Clone, Copy, PartialEq, Default, Serialize)]
#[serde(transparent)]
pub struct Price(f64);

impl Eq for Price {}

impl Price {
    /// The amount.
    pub fn get(self) -> f64 {
        self.0
    }
}

impl<'de> Deserialize<'de> for Price {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        parse_scalar(deserializer, "a price such as 0.4", |text| {
            let amount: f64 = text.parse().ok()?;
            (amount.is_finite() && amount >= 0.0).then_some(Self(amount))
        })
    }
}

/// Text that is never printed: `Debug` and serialisation show a placeholder.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// Wraps a secret.
    pub fn new(secret: impl Into<String>) -> Self {
        Self(secret.into())
    }

    /// Returns the plaintext, for request signing.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<redacted>")
    }
}

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str("<redacted>")
    }
}

impl<'de> Deserialize<'de> for Secret {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let secret = String::deserialize(deserializer).map(Self);
        secret.map_err(|_| D::Error::invalid_value(SECRET, &"text"))
    }
}

/// The SHA-256 of an API key, with an optional name for logs: `name:64 hex digits`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyDigest {
    /// The key's name in logs.
    pub name: Option<String>,
    /// SHA-256 of the key's bytes.
    pub sha256: [u8; 32],
}

impl KeyDigest {
    /// Maximum name length, bytes: the name is repeated on log lines.
    const NAME_BYTES_MAX: usize = 64;

    /// Parses `[name:]digest`; `None` unless the digest is 64 hex digits and the name 1 to 64 characters of `A-Z a-z 0-9 - _ .`.
    pub fn parse(text: &str) -> Option<Self> {
        let (name, digits) = match text.trim().rsplit_once(':') {
            Some((name, digits)) => (Some(name), digits),
            None => (None, text.trim()),
        };
        let is_name_byte =
            |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        let is_name_valid = name.is_none_or(|name| {
            (1..=Self::NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_name_byte)
        });
        let sha256 = decode_hex(digits)?;
        is_name_valid.then(|| Self {
            name: name.map(str::to_owned),
            sha256,
        })
    }
}

impl fmt::Display for KeyDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(name) = &self.name {
            write!(f, "{name}:")?;
        }
        self.sha256
            .iter()
            .try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl Serialize for KeyDigest {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

fn decode_hex(digits: &str) -> Option<[u8; 32]> {
    let nibble = |byte: u8| (byte as char).to_digit(16);
    let mut bytes = [0; 32];
    if digits.len() != 2 * bytes.len() {
        return None;
    }
    for (byte, [high, low]) in bytes.iter_mut().zip(digits.as_bytes().as_chunks::<2>().0) {
        *byte = u8::try_from(nibble(*high)? << 4 | nibble(*low)?).ok()?;
    }
    Some(bytes)
}

/// Reads a number for which users write 0 to leave the choice to the program.
pub(super) fn none_if_zero<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default + PartialEq>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    Ok(Some(T::deserialize(deserializer)?).filter(|number| *number != T::default()))
}

/// Reads digests. A key pasted in place of its digest must not reach a log.
pub(super) fn key_digests<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<KeyDigest>, D::Error> {
    let form = "a list of `[name:]digest`, each digest the 64 hex digits of a SHA-256";
    let texts = Vec::<String>::deserialize(deserializer).ok();
    texts
        .and_then(|texts| texts.iter().map(|text| KeyDigest::parse(text)).collect())
        .ok_or_else(|| D::Error::invalid_value(SECRET, &form))
}

/// Reads a `SocketAddr`, or an optional one.
pub(super) fn address<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    T::deserialize(deserializer)
        .map_err(|_| D::Error::custom("expected an IP address and port such as `127.0.0.1:3000`"))
}

pub(super) fn tier<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Tier, D::Error> {
    parse_scalar(deserializer, "`free`, `pro` or `enterprise`", Tier::parse)
}

/// Parses text, or a number as it is written. Errors: the value does not have the `form`.
pub(super) fn parse_scalar<'de, D: Deserializer<'de>, T>(
    deserializer: D,
    form: &str,
    parse: impl FnOnce(&str) -> Option<T>,
) -> Result<T, D::Error> {
    let value = match serde_json::Value::deserialize(deserializer) {
        Ok(serde_json::Value::String(text)) => parse(&text),
        Ok(serde_json::Value::Number(number)) => parse(&number.to_string()),
        _ => None,
    };
    value.ok_or_else(|| D::Error::custom(format_args!("expected {form}")))
}
