//! The settings sections for authentication, TLS, quotas and usage.

use serde::{Deserialize, Serialize};
use smart_default::SmartDefault;

use super::values::{KeyDigest, Price, key_digests, none_if_zero, tier};
use crate::types::quota::Tier;

/// `[auth]`: API keys.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthSettings {
    /// SHA-256 of each operator key. Default none.
    #[serde(deserialize_with = "key_digests")]
    pub key_digests: Vec<KeyDigest>,
    /// Whether a key is required even if the settings name none, so that only stored keys work. Default no: a server without
    /// keys needs no setup, and is restricted to a loopback address.
    pub required: bool,
    /// Interval between reads of the access log, milliseconds. Default 1 s: one GET each, and revocations apply quickly.
    #[default(1_000)]
    pub refresh_ms: u64,
}

/// `[jwt]`: JSON Web Tokens.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct JwtSettings {
    /// File or URL of the JSON Web Key Set. Default none: no token is accepted.
    pub jwks: Option<String>,
    /// The required `iss`. Default none; needed with `jwks`.
    pub issuer: Option<String>,
    /// The required `aud`. Default none; needed with `jwks`, since an issuer also signs tokens for other services.
    pub audience: Option<String>,
    /// Further accepted values of `iss`. Default none.
    pub other_issuers: Vec<String>,
    /// Further accepted audiences. Default none.
    pub other_audiences: Vec<String>,
    /// The claim that names the audience. Default `aud`; Cognito's access tokens have `client_id` instead.
    #[default("aud")]
    pub audience_claim: String,
    /// Tolerated clock skew, seconds. Default 60.
    #[default(60)]
    pub leeway_secs: u64,
    /// The claim that lists scopes. Default `scope`, as in RFC 9068.
    #[default("scope")]
    pub scope_claim: String,
    /// Rules `value=role:namespaces` for the values of that claim. Default none: the values are scopes themselves.
    pub scope_map: Vec<String>,
    /// A filter for every token, as JSON, in which a value `"{claim}"` stands for that claim. Default none.
    pub filter: Option<String>,
    /// Whether a token without a filter is refused. Default no: a filter leaves a token only the role `read`.
    pub require_filter: bool,
    /// Interval between reads of the key set, seconds. Default 300; an unknown key id causes an earlier one.
    #[default(300)]
    pub refresh_secs: u64,
}

/// `[tls]`: HTTPS. All files are PEM.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct TlsSettings {
    /// File of the certificate chain. Default none: plain HTTP.
    pub cert: Option<String>,
    /// File of the private key. Default none.
    pub key: Option<String>,
    /// File of the authorities that must have signed each client's certificate. Default none: clients need none.
    pub client_ca: Option<String>,
}

/// `[quota]`: quotas.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct QuotaSettings {
    /// The tier of namespaces, keys and tokens without quotas of their own. Default `enterprise`: unlimited.
    #[serde(deserialize_with = "tier")]
    pub default_tier: Tier,
    /// The number of servers among which rates and concurrent queries are divided. Default none: those that are running.
    #[serde(deserialize_with = "none_if_zero")]
    pub servers: Option<u64>,
}

/// `[usage]`: usage metering. Prices are in any one currency, and default to 0.
#[derive(Debug, Clone, PartialEq, Eq, SmartDefault, Serialize, Deserialize)]
#[serde(default)]
pub struct UsageSettings {
    /// Interval between writes of the counters, seconds; 0 turns metering off. Default 30: a crash loses as much.
    #[default(30)]
    pub flush_secs: u64,
    /// Price of a million GET requests.
    pub read_price: Price,
    /// Price of a million PUT or LIST requests.
    pub write_price: Price,
    /// Price of a GiB read from the store. Also makes reads spare bytes.
    pub transfer_price: Price,
    /// Price of a GiB stored for a month.
    pub storage_price: Price,
}
