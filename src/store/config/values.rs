//! Value types and their parsers.

use std::fmt;
use std::net::SocketAddr;

use serde::{Serialize, Serializer};

use crate::types::quota::Tier;

/// The availability of the web console.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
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
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// A JSON object per line.
    Json,
}

/// Policy for skipping the anchor check, which confirms that a commit's block still exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize)]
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

/// A raw value from a source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum RawValue {
    /// Text from the environment or a flag; the key determines its type.
    Untyped(String),
    /// A TOML string.
    Text(String),
    /// A TOML integer.
    Integer {
        /// Digits with an optional sign.
        digits: String,
        /// The base of `digits`.
        radix: u32,
    },
    /// A TOML float, as written.
    Float(String),
    /// A TOML boolean.
    Boolean(bool),
    /// A TOML array of strings.
    List(Vec<String>),
    /// The name of an unsupported type.
    Other(&'static str),
}

impl RawValue {
    /// Returns the value if it is text.
    pub(super) fn text(&self) -> Option<&str> {
        match self {
            Self::Untyped(text) | Self::Text(text) => Some(text),
            Self::Integer { .. }
            | Self::Float(_)
            | Self::Boolean(_)
            | Self::List(_)
            | Self::Other(_) => None,
        }
    }

    /// Describes the value for an error message: its first 80 characters if `is_printable`, otherwise only its type.
    pub(super) fn describe(&self, is_printable: bool) -> String {
        let (kind, value) = match self {
            Self::Untyped(text) | Self::Text(text) => ("text", text.clone()),
            Self::Integer { digits, .. } => ("number", digits.clone()),
            Self::Float(_) => return "a number with a fraction".to_owned(),
            Self::Boolean(value) => ("boolean", value.to_string()),
            Self::List(items) => return format!("a list of {}", items.len()),
            Self::Other(kind) => return format!("a {kind}"),
        };
        if is_printable {
            format!("{kind} `{}`", value.chars().take(80).collect::<String>())
        } else {
            format!("a {kind} of {} characters", value.chars().count())
        }
    }
}

/// The type of a setting.
pub(super) trait Value: Sized {
    /// Description of the type, for errors.
    const EXPECTED_FORM: &'static str;
    /// Whether an error may show the value that was found.
    const IS_PRINTABLE: bool = true;
    /// Parses a value; `None` on a mismatch.
    fn read(value: &RawValue) -> Option<Self>;
}

impl Value for String {
    const EXPECTED_FORM: &'static str = "text";
    fn read(value: &RawValue) -> Option<Self> {
        value
            .text()
            .filter(|text| !text.is_empty())
            .map(str::to_owned)
    }
}

impl Value for bool {
    const EXPECTED_FORM: &'static str = "true or false";
    fn read(value: &RawValue) -> Option<Self> {
        match value {
            RawValue::Boolean(value) => Some(*value),
            RawValue::Untyped(word) => word.parse().ok(),
            RawValue::Text(_)
            | RawValue::Integer { .. }
            | RawValue::List(_)
            | RawValue::Float(_)
            | RawValue::Other(_) => None,
        }
    }
}

macro_rules! whole_number {
    ($($number:ty),*) => {$(
        impl Value for $number {
            const EXPECTED_FORM: &'static str = "a whole number";
            fn read(value: &RawValue) -> Option<Self> {
                match value {
                    RawValue::Integer { digits, radix } => <$number>::from_str_radix(digits, *radix).ok(),
                    RawValue::Untyped(word) => word.parse().ok(),
                    RawValue::Text(_) | RawValue::Boolean(_) | RawValue::List(_) | RawValue::Float(_) | RawValue::Other(_) => None,
                }
            }
        }
    )*};
}
whole_number!(u16, u32, u64, usize);

impl Value for SocketAddr {
    const EXPECTED_FORM: &'static str = "an IP address and port such as `127.0.0.1:3000`";
    fn read(value: &RawValue) -> Option<Self> {
        value.text()?.parse().ok()
    }
}

impl Value for ConsoleMode {
    const EXPECTED_FORM: &'static str = "`on`, `read_only` or `off`";
    fn read(value: &RawValue) -> Option<Self> {
        match value.text()? {
            "on" => Some(Self::On),
            "read_only" => Some(Self::ReadOnly),
            "off" => Some(Self::Off),
            _ => None,
        }
    }
}

impl Value for Price {
    const EXPECTED_FORM: &'static str = "a price such as 0.4";
    fn read(value: &RawValue) -> Option<Self> {
        let amount: f64 = match value {
            RawValue::Float(digits) | RawValue::Integer { digits, radix: 10 } => {
                digits.parse().ok()?
            }
            other => other.text()?.parse().ok()?,
        };
        (amount.is_finite() && amount >= 0.0).then_some(Self(amount))
    }
}

impl Value for Tier {
    const EXPECTED_FORM: &'static str = "`free`, `pro` or `enterprise`";
    fn read(value: &RawValue) -> Option<Self> {
        Self::parse(value.text()?)
    }
}

impl Value for LogFormat {
    const EXPECTED_FORM: &'static str = "`text` or `json`";
    fn read(value: &RawValue) -> Option<Self> {
        match value.text()? {
            "text" => Some(Self::Text),
            "json" => Some(Self::Json),
            _ => None,
        }
    }
}

impl Value for Freshness {
    const EXPECTED_FORM: &'static str = "`auto` or `always_check`";
    fn read(value: &RawValue) -> Option<Self> {
        match value.text()? {
            "auto" => Some(Self::Auto),
            "always_check" => Some(Self::AlwaysCheck),
            _ => None,
        }
    }
}

/// An empty string means unset: Compose passes unset variables as empty strings.
impl Value for Option<SocketAddr> {
    const EXPECTED_FORM: &'static str =
        "an address and a port, such as `127.0.0.1:6333`, or an empty text";

    fn read(value: &RawValue) -> Option<Self> {
        match value.text()? {
            "" => Some(None),
            _ => SocketAddr::read(value).map(Some),
        }
    }
}

impl Value for Option<String> {
    const EXPECTED_FORM: &'static str = String::EXPECTED_FORM;
    fn read(value: &RawValue) -> Option<Self> {
        let text = value.text()?;
        Some((!text.is_empty()).then(|| text.to_owned()))
    }
}

impl Value for Option<Secret> {
    const EXPECTED_FORM: &'static str = String::EXPECTED_FORM;
    const IS_PRINTABLE: bool = false;
    fn read(value: &RawValue) -> Option<Self> {
        Some(Option::<String>::read(value)?.map(Secret))
    }
}

impl Value for Vec<String> {
    const EXPECTED_FORM: &'static str = "a list of texts";
    fn read(value: &RawValue) -> Option<Self> {
        match value {
            RawValue::List(items) => Some(items.clone()),
            RawValue::Untyped(words) => Some(
                words
                    .split(',')
                    .map(str::trim)
                    .filter(|word| !word.is_empty())
                    .map(str::to_owned)
                    .collect(),
            ),
            RawValue::Text(_)
            | RawValue::Integer { .. }
            | RawValue::Boolean(_)
            | RawValue::Float(_)
            | RawValue::Other(_) => None,
        }
    }
}

/// Not shown in errors: a key pasted in place of its digest must not reach a log.
impl Value for Vec<KeyDigest> {
    const EXPECTED_FORM: &'static str =
        "a list of `[name:]digest`, each digest the 64 hex digits of a SHA-256";
    const IS_PRINTABLE: bool = false;
    fn read(value: &RawValue) -> Option<Self> {
        match value {
            RawValue::List(items) => items.iter().map(|item| KeyDigest::parse(item)).collect(),
            RawValue::Untyped(words) if words.trim().is_empty() => Some(Vec::new()),
            RawValue::Untyped(words) => words.split(',').map(KeyDigest::parse).collect(),
            RawValue::Text(_)
            | RawValue::Integer { .. }
            | RawValue::Boolean(_)
            | RawValue::Float(_)
            | RawValue::Other(_) => None,
        }
    }
}
