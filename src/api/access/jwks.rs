//! The JSON Web Key Set (RFC 7517) of a file or URL, and the signatures of tokens.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey};
use serde_json::Value;
use tokio::sync::Mutex as AsyncMutex;
use url::{Host, Url};

use super::moment::Moment;
use super::{signatures, unauthenticated};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::runtime::periodic;
use crate::store;
use crate::types::Clock;
use crate::types::lock::{Mutex, RwLock};

const READ_FAILURE: &str = "cannot read the JSON Web Key Set";

const BYTES_MAX: usize = 1 << 20;
const TIMEOUT_MS: u64 = 10_000;
/// Shortest interval between the reads that unknown key ids cause, milliseconds: anyone can send one.
const RETRY_MS: u64 = 5_000;
/// Keys are trusted after their last read for a day, or for this many refresh intervals if that is longer.
const TRUST_MS: u64 = 24 * 60 * 60 * 1_000;
const TRUSTED_INTERVALS: u64 = 3;

#[derive(Debug)]
enum Source {
    File(String),
    Url(reqwest::Client, Url),
}

#[derive(Debug, Clone)]
struct SigningKey {
    id: Option<String>,
    /// The only algorithm that it may be used with, if it names one.
    algorithm: Option<String>,
    key: DecodingKey,
}

/// The parts of a token, unverified.
struct Token<'a> {
    algorithm: Algorithm,
    key_id: Option<String>,
    claims: &'a str,
    /// The header and the claims, as they were signed.
    message: &'a str,
    signature: &'a str,
}

impl<'a> Token<'a> {
    fn parse(text: &'a str) -> Result<Self> {
        let (message, signature) = text.rsplit_once('.').ok_or_else(not_a_token)?;
        let (header, claims) = message.split_once('.').ok_or_else(not_a_token)?;
        let header = decode_object(header)?;
        if header.get("crit").is_some() {
            return Err(unauthenticated(
                "the token has critical extensions, which are not supported",
            ));
        }
        Ok(Self {
            algorithm: header["alg"].as_str().and_then(parse_algorithm).ok_or_else(|| {
                unauthenticated(
                    "the token is not a signed JWT: expected an `alg` of RS256 to RS512, PS256 to PS512, ES256, ES384, EdDSA or Ed25519",
                )
            })?,
            key_id: header["kid"].as_str().map(str::to_owned),
            claims,
            message,
            signature,
        })
    }

    fn is_signed_by(&self, key: &DecodingKey) -> bool {
        jsonwebtoken::crypto::verify(self.signature, self.message.as_bytes(), key, self.algorithm)
            .unwrap_or(false)
    }
}

/// RFC 9864 renames `EdDSA` to `Ed25519`.
fn parse_algorithm(name: &str) -> Option<Algorithm> {
    match name {
        "Ed25519" => Some(Algorithm::EdDSA),
        _ => name.parse().ok(),
    }
}

fn decode_object(base64_text: &str) -> Result<Value> {
    let bytes = URL_SAFE_NO_PAD
        .decode(base64_text)
        .map_err(|_| not_a_token())?;
    let json = serde_json::from_slice(&bytes).ok();
    json.filter(Value::is_object).ok_or_else(not_a_token)
}

fn not_a_token() -> Error {
    unauthenticated("the token is not a signed JWT")
}

/// An issuer's public keys. A failed read keeps the earlier ones for a limited time; a set without keys revokes them.
#[derive(Debug)]
pub(super) struct KeySet {
    source: Source,
    refresh_ms: u64,
    clock: Arc<dyn Clock>,
    /// The keys and the time of their read; `None` until a read succeeds.
    keys: RwLock<Option<(Vec<SigningKey>, Moment)>>,
    /// The end of the last read, successful or not.
    attempted_at: Mutex<Option<Moment>>,
    /// The time of the last read that a token caused.
    retried_at: AsyncMutex<Option<Moment>>,
}

impl KeySet {
    /// Errors: `InvalidRequest` for a URL that is neither HTTPS nor on this machine.
    pub(super) fn new(source: &str, refresh_secs: u64, clock: Arc<dyn Clock>) -> Result<Self> {
        signatures::install_provider();
        let source = match source.split_once("://") {
            None => Source::File(source.to_owned()),
            Some(("file", path)) => Source::File(path.to_owned()),
            Some(_) => {
                let url = Url::parse(source).ok().filter(is_trusted);
                let url = url.ok_or_else(|| {
                    invalid(
                        "expected a file, an https:// URL, or an http:// URL on a loopback address",
                    )
                })?;
                let client = store::cloud::http_client_for(is_loopback(&url), |builder| {
                    builder
                        .timeout(Duration::from_millis(TIMEOUT_MS))
                        .redirect(reqwest::redirect::Policy::none())
                });
                Source::Url(client?, url)
            }
        };
        Ok(Self {
            source,
            refresh_ms: refresh_secs.saturating_mul(1_000),
            clock,
            keys: RwLock::default(),
            attempted_at: Mutex::default(),
            retried_at: AsyncMutex::default(),
        })
    }

    /// Reads the keys for the first time. An issuer that is down does not keep the server from starting.
    pub(super) async fn load(&self) -> Result<()> {
        match self.source {
            Source::File(_) => self.read().await?,
            Source::Url(..) => self.reread().await,
        }
        Ok(())
    }

    pub(super) async fn follow(&self) {
        let schedule = periodic::after_pause(self.refresh_ms);
        periodic::repeat(schedule, READ_FAILURE, || self.read()).await;
    }

    /// Verifies a token's signature and returns its claims, unchecked.
    ///
    /// Errors: `Unauthenticated`; `Unavailable` if the set was never read, or too long ago.
    pub(super) async fn verify(&self, token: &str) -> Result<Value> {
        let token = Token::parse(token)?;
        if self.is_overdue() || self.keys_for(&token).is_none_or(|keys| keys.is_empty()) {
            self.retry().await;
        }
        let keys = self.keys_for(&token).ok_or_else(|| {
            Error::unavailable("the server cannot read the keys of the token's issuer")
                .with_retry_after_ms(RETRY_MS)
        })?;
        if !keys.iter().any(|key| token.is_signed_by(key)) {
            return Err(unauthenticated(
                "the token's signature matches no key of the issuer",
            ));
        }
        decode_object(token.claims)
    }

    /// Whether `follow` has missed a read, as it does while the process is frozen.
    fn is_overdue(&self) -> bool {
        let attempted_at = *self.attempted_at.lock();
        let gap_ms_max = self.refresh_ms.saturating_add(2 * TIMEOUT_MS);
        attempted_at.is_some_and(|at| at.age_ms(&*self.clock) > gap_ms_max)
    }

    /// The keys that may have signed a token; `None` if there is no trusted set.
    fn keys_for(&self, token: &Token<'_>) -> Option<Vec<DecodingKey>> {
        let is_candidate = |key: &&SigningKey| {
            (token.key_id.is_none() || key.id.is_none() || token.key_id == key.id)
                && key
                    .algorithm
                    .as_deref()
                    .is_none_or(|name| parse_algorithm(name) == Some(token.algorithm))
        };
        let last_read = self.keys.read();
        let (keys, read_at) = last_read.as_ref()?;
        let trust_ms = TRUST_MS.max(self.refresh_ms.saturating_mul(TRUSTED_INTERVALS));
        if read_at.age_ms(&*self.clock) > trust_ms {
            return None;
        }
        Some(
            keys.iter()
                .filter(is_candidate)
                .map(|key| key.key.clone())
                .collect(),
        )
    }

    /// Rereads the keys, which the issuer may have rotated, unless a token has just caused a read.
    async fn retry(&self) {
        let mut retried_at = self.retried_at.lock().await;
        if retried_at.is_none_or(|at| at.age_ms(&*self.clock) >= RETRY_MS) {
            // Set twice: a cancelled read counts too, and a slow one must not start the next.
            *retried_at = Some(Moment::now(&*self.clock));
            self.reread().await;
            *retried_at = Some(Moment::now(&*self.clock));
        }
    }

    async fn reread(&self) {
        if let Err(error) = self.read().await {
            tracing::warn!(error = error.chain(), "{READ_FAILURE}");
        }
    }

    pub(super) async fn read(&self) -> Result<()> {
        let bytes = match &self.source {
            Source::File(path) => tokio::fs::read(path)
                .await
                .map_err(|error| invalid(&format!("cannot read `{path}`")).with_source(error)),
            Source::Url(client, url) => fetch(client, url).await,
        };
        let now = Moment::now(&*self.clock);
        *self.attempted_at.lock() = Some(now);
        let keys = parse(&bytes?)?;
        let is_empty = keys.is_empty();
        let previous_read = self.keys.write().replace((keys, now));
        if is_empty && previous_read.is_none_or(|(keys, _)| !keys.is_empty()) {
            tracing::warn!(
                "the JSON Web Key Set has no RSA, EC or Ed25519 signing key: every token is refused"
            );
        }
        Ok(())
    }
}

async fn fetch(client: &reqwest::Client, url: &Url) -> Result<Vec<u8>> {
    let request_error =
        |error: reqwest::Error| invalid("the request failed").with_source(error.without_url());
    let mut response = client
        .get(url.clone())
        .send()
        .await
        .map_err(request_error)?;
    if !response.status().is_success() {
        return Err(invalid(&format!(
            "expected status 200, found {}",
            response.status()
        )));
    }
    let mut bytes = Vec::new();
    while let Some(chunk) = response.chunk().await.map_err(request_error)? {
        bytes.extend_from_slice(&chunk);
        if bytes.len() > BYTES_MAX {
            return Err(invalid(&format!("expected at most {BYTES_MAX} bytes")));
        }
    }
    Ok(bytes)
}

/// Parses the public signing keys of a set, and skips the others.
fn parse(bytes: &[u8]) -> Result<Vec<SigningKey>> {
    let key_set: Value =
        serde_json::from_slice(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(bytes))
            .unwrap_or_default();
    let signing_key = |json: &Value| {
        let jwk: Jwk = serde_json::from_value(json.clone()).ok()?;
        let key = DecodingKey::from_jwk(&jwk)
            .ok()
            .filter(|key| key.family() != AlgorithmFamily::Hmac)?;
        let algorithm = json["alg"].as_str().map(str::to_owned);
        (jwk.common.public_key_use != Some(PublicKeyUse::Encryption)).then_some(SigningKey {
            id: jwk.common.key_id,
            algorithm,
            key,
        })
    };
    let keys = key_set["keys"].as_array().ok_or_else(|| {
        invalid(
            "expected JSON with a list of RSA, EC or Ed25519 signing keys in `keys`, found none",
        )
    })?;
    Ok(keys.iter().filter_map(signing_key).collect())
}

fn is_trusted(url: &Url) -> bool {
    url.scheme() == "https" || (url.scheme() == "http" && is_loopback(url))
}

fn is_loopback(url: &Url) -> bool {
    url.host().is_some_and(|host| match host {
        Host::Domain(name) => name == "localhost",
        Host::Ipv4(address) => address.is_loopback(),
        Host::Ipv6(address) => address.is_loopback(),
    })
}

fn invalid(message: &str) -> Error {
    Error::new(
        ErrorKind::InvalidRequest,
        Code::InvalidConfig,
        format!("`jwt.jwks`: {message}"),
    )
}
