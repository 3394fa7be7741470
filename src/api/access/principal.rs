//! Principals: the roles that a caller has in namespaces, and its row security policy. Pure.

use std::sync::Arc;

use serde_json::Value;

use crate::error::{Code, Error, ErrorKind, Result};
use crate::filter;
use crate::format::access::Role;
use crate::types::filter::Filter;
use crate::types::policy::RowPolicy;
use crate::types::schema::validate_attribute_name;
use crate::types::{NamespaceName, limits};

/// The start of a token's name, before its subject.
pub(super) const TOKEN_PREFIX: &str = "jwt:";

/// A namespace name, or a prefix of names.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pattern {
    /// The name, or the prefix without its `*`.
    pub stem: String,
    /// Whether it matches all names that begin with `stem`.
    pub is_prefix: bool,
}

impl Pattern {
    /// Parses `name`, `prefix*` or `*`. Errors: `InvalidRequest`.
    pub fn parse(text: &str) -> Result<Self> {
        let stem = text.strip_suffix('*');
        let is_valid = match stem {
            Some(stem) => {
                stem.len() <= limits::NAMESPACE_NAME_BYTES_MAX
                    && stem.bytes().all(NamespaceName::allows)
            }
            None => NamespaceName::parse(text).is_ok(),
        };
        if !is_valid {
            let excerpt: String = text.chars().take(200).collect();
            return Err(Error::invalid(format!(
                "expected a namespace name, a prefix such as `acme-*`, or `*`, found `{excerpt}`"
            )));
        }
        Ok(Self {
            stem: stem.unwrap_or(text).to_owned(),
            is_prefix: stem.is_some(),
        })
    }

    /// Whether it matches a name.
    pub fn matches(&self, name: &str) -> bool {
        name == self.stem || (self.is_prefix && name.starts_with(&self.stem))
    }
}

/// A role in the namespaces of a pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Grant {
    /// The role.
    pub role: Role,
    /// The namespaces.
    pub pattern: Pattern,
}

impl Grant {
    /// Parses a scope, `role:pattern`. Errors: `InvalidRequest`.
    pub fn parse(scope: &str) -> Result<Self> {
        let (role, pattern) = scope
            .split_once(':')
            .ok_or_else(|| Error::invalid("expected a scope such as `read:acme-*`"))?;
        Ok(Self {
            role: parse_role(role)?,
            pattern: Pattern::parse(pattern)?,
        })
    }
}

/// Parses a role in any letter case. Errors: `InvalidRequest`.
pub fn parse_role(text: &str) -> Result<Role> {
    let role = Role::ALL
        .into_iter()
        .find(|role| role.name().eq_ignore_ascii_case(text));
    role.ok_or_else(|| {
        let excerpt: String = text.chars().take(200).collect();
        Error::invalid(format!(
            "expected the role `read`, `write`, `admin` or `erase`, found `{excerpt}`"
        ))
    })
}

/// Parses a row security policy. Errors: `Malformed`; as `build_policy`.
pub(super) fn parse_policy(
    filter: Option<&Value>,
    hidden_attributes: &[String],
) -> Result<Option<Arc<RowPolicy>>> {
    let filter = filter.map(|filter| filter::parse_at("filter", filter));
    build_policy(filter.transpose()?, hidden_attributes)
}

/// Builds a row security policy; `None` if it would hide nothing. Errors: `InvalidRequest`.
pub(super) fn build_policy(
    filter: Option<Filter>,
    hidden_attributes: &[String],
) -> Result<Option<Arc<RowPolicy>>> {
    for name in hidden_attributes {
        validate_attribute_name(name).map_err(|error| error.within("`hidden_attributes`"))?;
    }
    let is_restrictive = filter.is_some() || !hidden_attributes.is_empty();
    Ok(is_restrictive.then(|| {
        Arc::new(RowPolicy {
            filter,
            hidden: hidden_attributes.to_vec(),
        })
    }))
}

/// The authenticated sender of a request.
#[derive(Debug, Clone, PartialEq)]
pub struct Principal {
    /// The name in logs and in the commit log; `None` for a request without a key on an open server.
    pub name: Option<Arc<str>>,
    pub(super) grants: Vec<Grant>,
    /// The row security policy. A principal that has one can only read.
    pub policy: Option<Arc<RowPolicy>>,
    /// The limit on new namespaces that a token states.
    pub max_namespaces: Option<u64>,
    /// The reason why a rule for tokens granted nothing, for error messages.
    pub withheld: Option<String>,
}

impl Principal {
    /// Creates a principal that may do everything.
    pub(super) fn operator(name: Option<Arc<str>>) -> Self {
        let pattern = Pattern {
            stem: String::new(),
            is_prefix: true,
        };
        Self {
            name,
            grants: vec![Grant {
                role: Role::Erase,
                pattern,
            }],
            policy: None,
            max_namespaces: None,
            withheld: None,
        }
    }

    /// Whether it stands for a token. The name of a key has no colon.
    pub fn is_token(&self) -> bool {
        self.label().starts_with(TOKEN_PREFIX)
    }

    /// The name, or `anonymous`.
    pub fn label(&self) -> &str {
        self.name.as_deref().unwrap_or("anonymous")
    }

    /// Whether it administers all namespaces, and so the server.
    pub fn is_operator(&self) -> bool {
        self.grants_with_role(Role::Admin)
            .any(|grant| grant.pattern.stem.is_empty())
    }

    /// Whether it has at least `role` in a namespace.
    pub fn has(&self, role: Role, name: &NamespaceName) -> bool {
        self.grants_with_role(role)
            .any(|grant| grant.pattern.matches(name.as_str()))
    }

    /// Whether it has at least `role` in any namespace.
    pub fn has_anywhere(&self, role: Role) -> bool {
        self.grants_with_role(role).next().is_some()
    }

    /// The way out for a caller that lacks `role`.
    pub fn advice_without(&self, role: Role) -> &str {
        if self.policy.is_some() && role != Role::Read {
            return "a key or token with a filter or hidden attributes can only read, whatever its scope, so use a key without them";
        }
        self.withheld
            .as_deref()
            .unwrap_or("use a key with that scope")
    }

    /// The readable names that begin with `prefix`, as patterns that are disjoint and ascending.
    pub fn readable(&self, prefix: &str) -> Vec<Pattern> {
        let narrow_to_prefix = |Grant { pattern, .. }: &Grant| {
            if pattern.stem.starts_with(prefix) {
                Some(pattern.clone())
            } else {
                (pattern.is_prefix && pattern.matches(prefix)).then(|| Pattern {
                    stem: prefix.to_owned(),
                    is_prefix: true,
                })
            }
        };
        let mut patterns: Vec<Pattern> = self.grants.iter().filter_map(narrow_to_prefix).collect();
        patterns.sort_by(|a, b| (&a.stem, !a.is_prefix).cmp(&(&b.stem, !b.is_prefix)));
        patterns.dedup_by(|later_pattern, earlier_pattern| {
            earlier_pattern.matches(&later_pattern.stem)
        });
        patterns
    }

    fn grants_with_role(&self, role: Role) -> impl Iterator<Item = &Grant> {
        let is_allowed = self.policy.is_none() || role == Role::Read;
        self.grants
            .iter()
            .filter(move |grant| is_allowed && grant.role >= role)
    }
}

/// The error for a request that a valid key does not allow.
pub fn forbidden(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::PermissionDenied, Code::Forbidden, message)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn readable_patterns_match_each_readable_name_once_and_in_order(
            scopes in prop::collection::vec("read:([ab]{1,3}|[ab]{0,3}\\*)", 0..5),
            prefix in "[ab]{0,2}",
            names in prop::collection::btree_set("[ab]{1,4}", 1..20),
        ) {
            let grants = scopes.iter().map(|scope| Grant::parse(scope).expect("a scope")).collect();
            let principal = Principal { grants, ..Principal::operator(None) };
            let patterns = principal.readable(&prefix);
            let listed_names = patterns.iter().flat_map(|pattern| names.iter().filter(|name| pattern.matches(name)));
            let is_readable = |name: &&String| principal.has(Role::Read, &NamespaceName::parse(name).expect("a name"));
            let expected_names = names.iter().filter(|name| name.starts_with(&prefix)).filter(is_readable);
            prop_assert_eq!(listed_names.collect::<Vec<_>>(), expected_names.collect::<Vec<_>>());
        }
    }
}
