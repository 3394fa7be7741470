//! Requests and responses of the admin API for keys, and the entries of the audit log. No digest leaves the server.

use serde::Serialize;
use serde_json::Value;

use super::aliases::AliasView;
use super::tenants::{TenantView, TierName, unix_seconds};
use crate::access::{KeySpec, NewKey, parse_role};
use crate::error::Result;
use crate::format::access::{
    AccessChange, AccessEntry, AliasRecord, ApiKey, ErasureRecord, NamespaceLimit,
};
use crate::runtime::Meter;
use crate::tenancy::KeyQuotas;
use crate::types::quota::NAMESPACE_LIMIT_MAX;
use crate::wire::json::common::Ttl;
use crate::wire::json::fields::{Explicit, FromJson, Object, object, required};
use crate::wire::json::reader::{invalid, parse_object, wrong_type};

object! {
    /// A new API key.
    pub struct KeyRequest<'a> {
        /// The unique name, which logs and document histories show.
        name: Option<String>,
        /// `read`, `write`, `admin` or `erase`; each includes the ones before it.
        role: Option<String>,
        /// Names, and prefixes such as `acme-*`; `*` is all.
        namespaces: Option<Names>,
        /// A filter, as in a query: the key sees only the documents that match. Needs the role `read`.
        filter: Option<&'a Value>,
        /// Attributes that the key never sees. Needs the role `read`.
        hidden_attributes: Option<Names>,
        /// Whether to accept entries of `hidden_attributes` that none of the key's namespaces has yet.
        allow_unknown_attributes: Option<bool>,
        /// The lifetime. Defaults to no expiry.
        ttl_seconds: Option<Ttl>,
        /// The quotas of the key. Defaults to those of `quota.default_tier`.
        quotas: Option<KeyQuotasUpdate>,
    }
}

object! {
    /// The quotas of a key.
    pub struct KeyQuotasUpdate {
        /// `free`, `pro` or `enterprise`: sets the limit of that tier.
        tier: Option<TierName>,
        /// Namespaces that the key has created and that still exist, at most 10,000; null is unlimited. Overrides `tier`.
        max_namespaces: Explicit<Option<u64>>,
    }
}

impl KeyQuotasUpdate {
    fn limit(&self) -> Result<NamespaceLimit> {
        let tier_limit = self.tier.as_ref().map(|tier| tier.0.max_namespaces());
        match self.max_namespaces.0.or(tier_limit) {
            Some(None) => Ok(NamespaceLimit::Unlimited),
            Some(Some(max @ ..=NAMESPACE_LIMIT_MAX)) => Ok(NamespaceLimit::Max(max)),
            Some(Some(max)) => Err(invalid(
                "max_namespaces",
                format!(
                    "expected at most {NAMESPACE_LIMIT_MAX}, or null for no limit, found {max}"
                ),
            )),
            None => Err(invalid("quotas", "expected `max_namespaces` or `tier`")),
        }
    }
}

object! {
    /// The options of a rotation.
    pub struct Rotation {
        /// The time for which the old secret still works. Defaults to 0.
        grace_seconds: Option<u64>,
    }
}

/// A list of names. A single name may stand for the list.
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
struct Names(Vec<String>);

impl FromJson<'_> for Names {
    fn from_json(path: &str, value: &Value) -> Result<Self> {
        match value {
            Value::String(name) => Ok(Self(vec![name.clone()])),
            Value::Array(names) => names
                .iter()
                .map(|name| String::from_json(path, name))
                .collect::<Result<_>>()
                .map(Self),
            other => Err(wrong_type(path, other, "a list of names")),
        }
    }
}

/// Parses a new key and its limit. Errors: `Malformed`, `InvalidRequest`.
pub fn parse_key(body: &[u8], meter: &Meter) -> Result<(KeySpec, NamespaceLimit)> {
    let fields = parse_object(body, meter)?;
    let key = KeyRequest::read("", &fields)?;
    let limit = key
        .quotas
        .as_ref()
        .map(KeyQuotasUpdate::limit)
        .transpose()?;
    let spec = KeySpec {
        name: required(key.name, "", "name")?,
        role: parse_role(&required(key.role, "", "role")?)?,
        namespaces: required(key.namespaces, "", "namespaces")?.0,
        filter: key.filter.cloned(),
        hidden_attributes: key
            .hidden_attributes
            .map(|names| names.0)
            .unwrap_or_default(),
        allows_unknown_attributes: key.allow_unknown_attributes.unwrap_or(false),
        ttl_seconds: key.ttl_seconds.map(|ttl| ttl.0),
    };
    Ok((spec, limit.unwrap_or_default()))
}

/// Parses the quotas of a key. Errors: `Malformed`, `InvalidRequest`.
pub fn parse_key_quotas(body: &[u8], meter: &Meter) -> Result<NamespaceLimit> {
    KeyQuotasUpdate::read("", &parse_object(body, meter)?)?.limit()
}

/// Parses the grace period of a rotation, in seconds; the body may be empty. Errors: `Malformed`, `InvalidRequest`.
pub fn parse_rotation(body: &[u8], meter: &Meter) -> Result<u64> {
    match body.trim_ascii() {
        [] => Ok(0),
        body => Ok(Rotation::read("", &parse_object(body, meter)?)?
            .grace_seconds
            .unwrap_or(0)),
    }
}

/// An API key.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "Key")
)]
pub struct KeyView {
    /// The name.
    name: String,
    /// The secret. Shown only once, when the key is created or rotated.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<String>,
    /// The role.
    role: &'static str,
    /// The names and prefixes in which it has the role.
    namespaces: Vec<String>,
    /// The filter that documents must match.
    #[serde(skip_serializing_if = "Option::is_none")]
    filter: Option<Value>,
    /// The attributes that it never sees.
    hidden_attributes: Vec<String>,
    /// The creation time in Unix seconds.
    created_at: i64,
    /// The expiry in Unix seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<i64>,
    /// The end of the last rotation's grace period in Unix seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    previous_expires_at: Option<i64>,
}

impl From<ApiKey> for KeyView {
    fn from(key: ApiKey) -> Self {
        Self {
            name: key.name,
            key: None,
            role: key.role.name(),
            namespaces: key.namespaces,
            filter: key
                .filter
                .map(|text| serde_json::from_str(&text).unwrap_or(Value::String(text))),
            hidden_attributes: key.hidden_attributes,
            created_at: unix_seconds(key.created_at),
            expires_at: key.expires_at.map(unix_seconds),
            previous_expires_at: key.previous.map(|(_, expiry)| unix_seconds(expiry)),
        }
    }
}

impl From<NewKey> for KeyView {
    fn from(new_key: NewKey) -> Self {
        Self {
            key: Some(new_key.secret),
            ..new_key.key.into()
        }
    }
}

/// The quotas of a key, and their use.
#[derive(Serialize)]
#[cfg_attr(
    feature = "schema",
    derive(schemars::JsonSchema),
    schemars(rename = "KeyQuotas")
)]
pub struct KeyQuotasView {
    /// The number of namespaces that the key may create; null is unlimited.
    max_namespaces: Option<u64>,
    /// The namespaces that count against that limit, sorted by name.
    namespaces: Vec<String>,
}

impl From<KeyQuotas> for KeyQuotasView {
    fn from(quotas: KeyQuotas) -> Self {
        Self {
            max_namespaces: quotas.max_namespaces,
            namespaces: quotas.namespaces,
        }
    }
}

/// A page of stored keys.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Keys {
    /// The keys, sorted by name.
    pub keys: Vec<KeyView>,
    /// The cursor of the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_cursor: Option<String>,
}

/// A change to a key, a tenant or an alias, or an erasure.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct AuditEntry {
    /// The position in the log, from 1.
    seq: u64,
    /// The time in RFC 3339 format.
    at: String,
    /// The name of the caller's key.
    actor: String,
    /// The call, such as `rotate_key` or `set_status`.
    action: String,
    /// The name of the key, the namespace or the alias.
    target: String,
    /// The key afterwards.
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<KeyView>,
    /// The tenant afterwards.
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<TenantView>,
    /// The alias afterwards.
    #[serde(skip_serializing_if = "Option::is_none")]
    alias: Option<AliasView>,
    /// The number of documents that an erasure deleted.
    #[serde(skip_serializing_if = "Option::is_none")]
    rows_erased: Option<u64>,
}

impl From<(u64, AccessEntry)> for AuditEntry {
    fn from((seq, entry): (u64, AccessEntry)) -> Self {
        let (mut alias, mut rows_erased) = (None, None);
        let (target, key, namespace) = match entry.change {
            AccessChange::PutKey(key) => (key.name.clone(), Some(key.into()), None),
            AccessChange::PutTenant(tenant) => {
                (tenant.id.clone(), None, Some(TenantView::new(tenant, None)))
            }
            AccessChange::PutAlias(AliasRecord { name, namespace }) => {
                alias = Some(AliasView {
                    name: name.clone(),
                    namespace,
                    previous_namespace: None,
                });
                (name, None, None)
            }
            AccessChange::Erasure(erasure) => {
                let has_ended = entry.action == ErasureRecord::END_ACTION;
                rows_erased = has_ended.then_some(erasure.rows.unwrap_or(0));
                (erasure.namespace, None, None)
            }
            AccessChange::RemoveKey(name)
            | AccessChange::RemoveTenant(name)
            | AccessChange::RemoveAlias(name) => (name, None, None),
        };
        Self {
            seq,
            at: entry.at.to_rfc3339(),
            actor: entry.actor,
            action: entry.action,
            target,
            key,
            namespace,
            alias,
            rows_erased,
        }
    }
}

/// A page of the audit log.
#[derive(Serialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct AuditLog {
    /// The entries, newest first.
    pub entries: Vec<AuditEntry>,
    /// The cursor of the next page; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_cursor: Option<String>,
}
