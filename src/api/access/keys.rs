//! Creates, rotates and revokes stored keys.

use serde_json::Value;

use super::Authenticator;
use super::directory::{Directory, key_principal};
use super::keyring::{digest, hex};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::format::access::{AccessChange, ApiKey, Role};
use crate::types::Timestamp;
use crate::types::id::validate_name;

/// The start of every stored key's secret, by which secret scanners and servers recognize it.
pub(super) const SECRET_PREFIX: &str = "esk_";

/// Limits on one key, since every server holds all keys in memory.
const NAMESPACES_MAX: usize = 256;
const POLICY_BYTES_MAX: usize = 64 << 10;

/// The description of a new key.
#[derive(Debug, Clone)]
pub struct KeySpec {
    /// The unique name.
    pub name: String,
    /// The role.
    pub role: Role,
    /// Names, and prefixes that end in `*`.
    pub namespaces: Vec<String>,
    /// The filter that documents must match.
    pub filter: Option<Value>,
    /// The attributes that it never sees.
    pub hidden_attributes: Vec<String>,
    /// Whether those may include attributes that none of its namespaces has.
    pub allows_unknown_attributes: bool,
    /// The lifetime; `None` for no expiry.
    pub ttl_seconds: Option<u64>,
}

/// A key with its secret, which is not stored.
pub struct NewKey {
    /// The key.
    pub key: ApiKey,
    /// The secret.
    pub secret: String,
}

/// Leaves out the secret.
impl std::fmt::Debug for NewKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NewKey")
            .field("key", &self.key)
            .finish_non_exhaustive()
    }
}

impl Authenticator {
    /// Creates a key. Errors: `InvalidRequest`; `Conflict` if the name is taken; as [`super::AccessLog::commit`].
    pub async fn create_key(&self, actor: &str, spec: KeySpec) -> Result<NewKey> {
        let (secret, now) = (self.new_secret(), self.log.now());
        let key = ApiKey {
            name: spec.name,
            digest: hex(&digest(&secret)),
            previous: None,
            role: spec.role,
            namespaces: spec.namespaces,
            filter: spec.filter.as_ref().map(Value::to_string),
            hidden_attributes: spec.hidden_attributes,
            created_at: now,
            expires_at: spec.ttl_seconds.map(|seconds| add_seconds(now, seconds)),
        };
        validate(&key)?;
        let create = |directory: &Directory, _| {
            if directory.key(&key.name).is_some() || self.keyring.has_name(&key.name) {
                let message = format!(
                    "API key `{}` already exists: rotate or revoke it, or choose another name",
                    key.name
                );
                return Err(Error::new(ErrorKind::Conflict, Code::KeyExists, message));
            }
            Ok((AccessChange::PutKey(key.clone()), ()))
        };
        self.log.commit((actor, "create_key"), create).await?;
        Ok(NewKey { key, secret })
    }

    /// Replaces the secret of a key. The old one works for `grace_seconds` more. Errors: `NotFound`; as `create_key`.
    pub async fn rotate_key(&self, actor: &str, name: &str, grace_seconds: u64) -> Result<NewKey> {
        let secret = self.new_secret();
        let rotate = |directory: &Directory, now| {
            let old_key = self.find_stored_key(directory, name)?;
            let previous_secret = (grace_seconds > 0)
                .then(|| (old_key.digest.clone(), add_seconds(now, grace_seconds)));
            let key = ApiKey {
                digest: hex(&digest(&secret)),
                previous: previous_secret,
                ..old_key.clone()
            };
            Ok((AccessChange::PutKey(key.clone()), key))
        };
        let key = self.log.commit((actor, "rotate_key"), rotate).await?;
        Ok(NewKey { key, secret })
    }

    /// Revokes a key. Errors: `NotFound`; as `create_key`.
    pub async fn revoke_key(&self, actor: &str, name: &str) -> Result<()> {
        let revoke = |directory: &Directory, _| {
            Ok((
                AccessChange::RemoveKey(self.find_stored_key(directory, name)?.name.clone()),
                (),
            ))
        };
        self.log.commit((actor, "revoke_key"), revoke).await
    }

    /// Removes a namespace from the keys that name it exactly, and revokes those that name nothing else. Errors: as `create_key`.
    pub(crate) async fn withdraw_access(&self, actor: &str, namespace: &str) -> Result<()> {
        self.log.refresh().await?;
        let names: Vec<String> = self.log.read(|directory| {
            directory
                .keys(None)
                .filter(|key| key.namespaces.iter().any(|pattern| pattern == namespace))
                .map(|key| key.name.clone())
                .collect()
        });
        for name in names {
            let withdraw = |directory: &Directory, _| {
                let mut key = self.find_stored_key(directory, &name)?.clone();
                key.namespaces.retain(|pattern| pattern != namespace);
                if key.namespaces.is_empty() {
                    return Ok((AccessChange::RemoveKey(key.name), ()));
                }
                Ok((AccessChange::PutKey(key), ()))
            };
            match self.log.commit((actor, "withdraw_access"), withdraw).await {
                Err(error) if error.code() == Code::KeyNotFound => {}
                outcome => outcome?,
            }
        }
        Ok(())
    }

    /// Returns a stored key. Errors: `NotFound`; as [`super::AccessLog::refresh`].
    pub async fn key(&self, name: &str) -> Result<ApiKey> {
        self.log.refresh().await?;
        self.log
            .read(|directory| self.find_stored_key(directory, name).cloned())
    }

    /// Finds a stored key in a directory. Errors: `NotFound`.
    pub(crate) fn find_stored_key<'a>(
        &self,
        directory: &'a Directory,
        name: &str,
    ) -> Result<&'a ApiKey> {
        directory.key(name).ok_or_else(|| {
            // A secret in place of the name must not be echoed.
            let message = match name {
                _ if name.starts_with(SECRET_PREFIX) => {
                    "expected the name of an API key, found a secret".to_owned()
                }
                _ if self.keyring.has_name(name) => {
                    format!("API key `{name}` is not stored: change it in `auth.key_digests`")
                }
                _ => format!("API key `{name:.200}` was not found"),
            };
            Error::new(ErrorKind::NotFound, Code::KeyNotFound, message)
        })
    }

    fn new_secret(&self) -> String {
        format!(
            "{SECRET_PREFIX}{:032x}{:032x}",
            self.log.random(),
            self.log.random()
        )
    }
}

fn validate(key: &ApiKey) -> Result<()> {
    validate_name("key", &key.name)?;
    if !(1..=NAMESPACES_MAX).contains(&key.namespaces.len()) {
        return Err(Error::invalid(format!(
            "`namespaces`: expected 1 to {NAMESPACES_MAX} names or prefixes, or `*` for all, found {}",
            key.namespaces.len()
        )));
    }
    let bytes: usize = key
        .filter
        .iter()
        .chain(&key.hidden_attributes)
        .map(String::len)
        .sum();
    if bytes > POLICY_BYTES_MAX {
        return Err(Error::invalid(format!(
            "`filter` and `hidden_attributes`: expected at most {POLICY_BYTES_MAX} bytes, found {bytes}"
        )));
    }
    if key_principal(key)?.policy.is_some() && key.role != Role::Read {
        return Err(Error::invalid(format!(
            "a key with `filter` or `hidden_attributes` could overwrite documents that it does not see: expected the role `read`, found `{}`",
            key.role.name()
        )));
    }
    Ok(())
}

fn add_seconds(time: Timestamp, seconds: u64) -> Timestamp {
    Timestamp(
        time.0
            .saturating_add_unsigned(seconds.saturating_mul(1_000)),
    )
}
