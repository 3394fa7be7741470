//! Authenticates bearer credentials: operator keys, stored keys and tokens.

use std::sync::Arc;

use super::claims::ClaimRules;
use super::directory::KeyLookup;
use super::jwks::KeySet;
use super::keyring::{Keyring, digest, hex};
use super::keys::SECRET_PREFIX;
use super::pacer::Pacer;
use super::{AccessLog, Principal, unauthenticated};
use crate::config::{JwtSettings, Settings};
use crate::error::{Error, Result};
use crate::types::Clock;

/// Time beyond the refresh interval for which a server that cannot read the access log still trusts its copy, milliseconds.
const STALENESS_GRACE_MS: u64 = 10_000;

/// The authenticator of one server.
#[derive(Debug)]
pub struct Authenticator {
    pub(super) keyring: Keyring,
    pub(super) log: Arc<AccessLog>,
    pacer: Pacer,
    tokens: Option<(KeySet, ClaimRules)>,
    /// The principal of requests without a known key; `None` unless the server is open.
    anonymous: Option<Arc<Principal>>,
    max_staleness_ms: u64,
}

impl Authenticator {
    /// Creates an authenticator. Reads nothing. Errors: `InvalidRequest` for the `[jwt]` settings.
    pub fn new(settings: &Settings, log: Arc<AccessLog>, clock: &Arc<dyn Clock>) -> Result<Self> {
        Ok(Self {
            keyring: Keyring(settings.auth.key_digests.clone()),
            log,
            pacer: Pacer::new(Arc::clone(clock)),
            tokens: token_checks(&settings.jwt, clock)?,
            anonymous: settings
                .is_open()
                .then(|| Arc::new(Principal::operator(None))),
            max_staleness_ms: settings.auth.refresh_ms.saturating_add(STALENESS_GRACE_MS),
        })
    }

    /// Checks the `[jwt]` settings as a server does at its start, and reads the key set even from a URL, which a server
    /// would retry later. Errors: `InvalidRequest`.
    pub async fn check_token_settings(jwt: &JwtSettings, clock: &Arc<dyn Clock>) -> Result<()> {
        match token_checks(jwt, clock)? {
            Some((keys, _)) => keys.read().await,
            None => Ok(()),
        }
    }

    /// Whether a request needs no key.
    pub fn is_open(&self) -> bool {
        self.anonymous.is_some()
    }

    /// Reads the key set for tokens. Errors: `InvalidRequest` if it is a file that cannot be used.
    pub async fn load(&self) -> Result<()> {
        match &self.tokens {
            Some((keys, _)) => keys.load().await,
            None => Ok(()),
        }
    }

    /// Rereads the key set at its interval, for ever. Cancel safe.
    pub async fn follow_key_set(&self) {
        if let Some((keys, _)) = &self.tokens {
            keys.follow().await;
        }
    }

    /// Authenticates a credential. An open server accepts any, but still limits a stored key to its scope.
    ///
    /// Errors: `Unauthenticated`; `Unavailable` if the access log or the key set cannot be read. Cancel safe.
    pub async fn authenticate(&self, bearer: Option<&str>) -> Result<Arc<Principal>> {
        let secret = bearer.map(str::trim).unwrap_or_default();
        let is_stored = secret.starts_with(SECRET_PREFIX);
        if let Some(anonymous) = self.anonymous.as_ref().filter(|_| !is_stored) {
            return Ok(Arc::clone(anonymous));
        }
        if secret.is_empty() {
            return Err(unauthenticated(
                "no API key was sent: expected the header `Authorization: Bearer <key>`",
            ));
        }
        let secret_digest = digest(secret);
        if let Some(name) = self.keyring.find(&secret_digest) {
            return Ok(Arc::new(Principal::operator(Some(name.into()))));
        }
        match &self.tokens {
            _ if is_stored => Box::pin(self.authenticate_stored_key(&hex(&secret_digest))).await,
            Some((keys, rules)) if secret.split('.').count() == 3 => {
                Box::pin(self.token(secret, keys, rules)).await
            }
            _ => Err(invalid_key()),
        }
    }

    async fn authenticate_stored_key(&self, secret_digest: &str) -> Result<Arc<Principal>> {
        let find_key = || {
            self.log
                .read(|directory| directory.find(secret_digest, self.log.now()))
        };
        // Another server may just have created the key.
        if !self.log.is_fresh(self.max_staleness_ms) || matches!(find_key(), KeyLookup::Unknown) {
            self.pacer.refresh(&self.log).await?;
        }
        match find_key() {
            KeyLookup::Valid(principal) => Ok(principal),
            KeyLookup::Expired(at) => Err(unauthenticated(format!(
                "the API key expired at {}",
                at.to_rfc3339()
            ))),
            KeyLookup::Unknown => Err(invalid_key()),
        }
    }

    async fn token(
        &self,
        token: &str,
        keys: &KeySet,
        rules: &ClaimRules,
    ) -> Result<Arc<Principal>> {
        let principal = rules.principal(&keys.verify(token).await?, self.log.now())?;
        // The token's namespace may have been suspended.
        if !self.log.is_fresh(self.max_staleness_ms) {
            self.pacer.refresh(&self.log).await?;
        }
        Ok(Arc::new(principal))
    }
}

fn token_checks(jwt: &JwtSettings, clock: &Arc<dyn Clock>) -> Result<Option<(KeySet, ClaimRules)>> {
    let Some(source) = &jwt.jwks else {
        return Ok(None);
    };
    let keys = KeySet::new(source, jwt.refresh_secs, Arc::clone(clock))?;
    Ok(Some((keys, ClaimRules::new(jwt)?)))
}

fn invalid_key() -> Error {
    unauthenticated("the API key is not valid")
}
