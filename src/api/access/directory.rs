//! The keys, tenants and aliases after an entry of the access log. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use subtle::ConstantTimeEq;

use super::principal::{Grant, Pattern, Principal, parse_policy};
use crate::error::{Error, Result};
use crate::format::access::{
    AccessChange, AccessCheckpoint, AliasRecord, ApiKey, TenantRecord, TenantStatus,
};
use crate::types::{NamespaceName, Timestamp};

/// Hex digits of a digest by which its key is looked up. The rest is compared in constant time.
const LOOKUP_CHARS: usize = 32;

/// The keys, tenants and aliases of a bucket.
#[derive(Debug, Default)]
pub struct Directory {
    seq: u64,
    /// The keys by name, each with its principal unless this version cannot parse its scope.
    keys: BTreeMap<String, (ApiKey, Option<Arc<Principal>>)>,
    /// Key names by the start of their digests.
    names: BTreeMap<String, String>,
    tenants: BTreeMap<String, TenantRecord>,
    aliases: BTreeMap<String, NamespaceName>,
    pending_deletion: BTreeSet<String>,
    /// The number of tenants with a quota that servers divide.
    n_shared_quotas: usize,
    /// The number of the last entry that ended an erasure.
    erasure_seq: Option<u64>,
}

/// The outcome of looking up a secret.
#[derive(Debug)]
pub(super) enum KeyLookup {
    Valid(Arc<Principal>),
    Expired(Timestamp),
    Unknown,
}

impl From<AccessCheckpoint> for Directory {
    fn from(checkpoint: AccessCheckpoint) -> Self {
        let mut directory = Self::default();
        let keys = checkpoint.keys.into_iter().map(AccessChange::PutKey);
        let tenants = checkpoint.tenants.into_iter().map(AccessChange::PutTenant);
        let aliases = checkpoint.aliases.into_iter().map(AccessChange::PutAlias);
        keys.chain(tenants)
            .chain(aliases)
            .for_each(|change| directory.apply(change));
        Self {
            seq: checkpoint.seq,
            erasure_seq: checkpoint.erasure_seq,
            ..directory
        }
    }
}

impl Directory {
    /// The number of entries that it includes.
    pub fn seq(&self) -> u64 {
        self.seq
    }

    /// The number of the last entry that ended an erasure; 0 if there is none.
    pub fn erasure_seq(&self) -> u64 {
        self.erasure_seq.unwrap_or(0)
    }

    /// The number of keys, tenants and aliases.
    pub(super) fn n_records(&self) -> usize {
        self.keys.len() + self.tenants.len() + self.aliases.len()
    }

    /// Applies the next entry.
    pub(super) fn apply(&mut self, change: AccessChange) {
        self.seq += 1;
        match change {
            AccessChange::PutKey(key) => {
                self.remove_key(&key.name);
                self.names.extend(
                    digests(&key)
                        .map(|digest| (digest_prefix(digest).to_owned(), key.name.clone())),
                );
                let principal = key_principal(&key).ok().map(Arc::new);
                self.keys.insert(key.name.clone(), (key, principal));
            }
            AccessChange::RemoveKey(name) => self.remove_key(&name),
            AccessChange::PutTenant(tenant) => {
                self.remove_tenant(&tenant.id);
                self.n_shared_quotas += usize::from(has_shared_quota(&tenant));
                self.pending_deletion.extend(
                    (tenant.status == TenantStatus::PendingDeletion).then(|| tenant.id.clone()),
                );
                self.tenants.insert(tenant.id.clone(), tenant);
            }
            AccessChange::RemoveTenant(id) => self.remove_tenant(&id),
            AccessChange::PutAlias(alias) => {
                let target = NamespaceName::parse(&alias.namespace).ok();
                self.aliases
                    .extend(target.map(|target| (alias.name, target)));
            }
            AccessChange::RemoveAlias(name) => drop(self.aliases.remove(&name)),
            AccessChange::Erasure(erasure) => {
                self.erasure_seq = erasure.rows.map(|_| self.seq).or(self.erasure_seq);
            }
        }
    }

    fn remove_key(&mut self, name: &str) {
        if let Some((key, _)) = self.keys.remove(name) {
            digests(&key).for_each(|digest| drop(self.names.remove(digest_prefix(digest))));
        }
    }

    fn remove_tenant(&mut self, id: &str) {
        self.n_shared_quotas -= usize::from(
            self.tenants
                .remove(id)
                .as_ref()
                .is_some_and(has_shared_quota),
        );
        self.pending_deletion.remove(id);
    }

    pub(super) fn checkpoint(&self) -> AccessCheckpoint {
        AccessCheckpoint {
            seq: self.seq,
            erasure_seq: self.erasure_seq,
            keys: self.keys(None).cloned().collect(),
            tenants: self.tenants(None).cloned().collect(),
            aliases: (self.aliases(None))
                .map(|(name, target)| AliasRecord {
                    name: name.to_owned(),
                    namespace: target.to_string(),
                })
                .collect(),
        }
    }

    /// Looks up the digest of a secret, given as hex digits.
    pub(super) fn find(&self, secret_digest: &str, now: Timestamp) -> KeyLookup {
        let Some((key, Some(principal))) = self
            .names
            .get(digest_prefix(secret_digest))
            .and_then(|name| self.keys.get(name))
        else {
            return KeyLookup::Unknown;
        };
        let matches_secret =
            |digest: &str| bool::from(digest.as_bytes().ct_eq(secret_digest.as_bytes()));
        let is_previous_secret = key
            .previous
            .as_ref()
            .is_some_and(|(digest, expires_at)| matches_secret(digest) && now < *expires_at);
        match key.expires_at {
            _ if !matches_secret(&key.digest) && !is_previous_secret => KeyLookup::Unknown,
            Some(expiry) if expiry <= now => KeyLookup::Expired(expiry),
            _ => KeyLookup::Valid(Arc::clone(principal)),
        }
    }

    /// The key of this name.
    pub fn key(&self, name: &str) -> Option<&ApiKey> {
        self.keys.get(name).map(|(key, _)| key)
    }

    /// The keys whose names sort after `after_name`.
    pub fn keys(&self, after_name: Option<&str>) -> impl Iterator<Item = &ApiKey> {
        self.keys
            .range::<str, _>(range_after(after_name))
            .map(|(_, (key, _))| key)
    }

    /// The tenant with this id.
    pub fn tenant(&self, id: &str) -> Option<&TenantRecord> {
        self.tenants.get(id)
    }

    /// The tenants whose ids sort after `after_name`.
    pub fn tenants(&self, after_name: Option<&str>) -> impl Iterator<Item = &TenantRecord> {
        self.tenants
            .range::<str, _>(range_after(after_name))
            .map(|(_, tenant)| tenant)
    }

    /// The namespace that an alias stands for.
    pub fn alias(&self, name: &NamespaceName) -> Option<&NamespaceName> {
        self.aliases.get(name.as_str())
    }

    /// The aliases that sort after `after_name`, with their namespaces.
    pub fn aliases(
        &self,
        after_name: Option<&str>,
    ) -> impl Iterator<Item = (&str, &NamespaceName)> {
        let aliases = self.aliases.range::<str, _>(range_after(after_name));
        aliases.map(|(name, target)| (name.as_str(), target))
    }

    /// The tenants that are marked for deletion.
    pub fn pending_deletion(&self) -> impl Iterator<Item = &TenantRecord> {
        self.pending_deletion
            .iter()
            .filter_map(|id| self.tenants.get(id))
    }

    /// Whether a tenant limits its rate, its concurrent queries or its tokens.
    pub fn has_shared_quotas(&self) -> bool {
        self.n_shared_quotas > 0
    }
}

/// The principal of a key. Errors: `Malformed` or `InvalidRequest` for its scope.
pub(super) fn key_principal(key: &ApiKey) -> Result<Principal> {
    let grant = |text: &String| {
        Pattern::parse(text).map(|pattern| Grant {
            role: key.role,
            pattern,
        })
    };
    let grants: Result<_> = key.namespaces.iter().map(grant).collect();
    let filter = key.filter.as_deref().map(serde_json::from_str).transpose();
    let filter =
        filter.map_err(|error| Error::invalid("`filter` is not JSON").with_source(error))?;
    Ok(Principal {
        name: Some(key.name.as_str().into()),
        grants: grants.map_err(|error| error.within("`namespaces`"))?,
        policy: parse_policy(filter.as_ref(), &key.hidden_attributes)?,
        max_namespaces: None,
        withheld: None,
    })
}

fn digests(key: &ApiKey) -> impl Iterator<Item = &str> {
    [key.digest.as_str()]
        .into_iter()
        .chain(key.previous.as_ref().map(|(digest, _)| digest.as_str()))
}

fn digest_prefix(digest: &str) -> &str {
    digest.get(..LOOKUP_CHARS).unwrap_or(digest)
}

fn has_shared_quota(tenant: &TenantRecord) -> bool {
    tenant.quotas.max_requests_per_second.is_some()
        || tenant.quotas.max_concurrent_queries.is_some()
        || tenant.quotas.max_tokens_per_hour.is_some()
}

fn range_after(after_name: Option<&str>) -> (Bound<&str>, Bound<&str>) {
    (
        after_name.map_or(Bound::Unbounded, Bound::Excluded),
        Bound::Unbounded,
    )
}
