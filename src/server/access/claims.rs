//! The claims of a JSON Web Token: their checks, and the principal that they describe. Pure.

use serde_json::Value;

use super::principal::{Grant, Principal, parse_policy};
use super::unauthenticated;
use crate::config::JwtSettings;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::types::{NamespaceName, Timestamp};

/// The claims of a row security policy.
const FILTER: &str = "elacsym:filter";
const HIDDEN_ATTRIBUTES: &str = "elacsym:hidden_attributes";
/// Characters of `sub` that name the principal in logs and commits.
const SUBJECT_CHARS_MAX: usize = 128;

/// The rules for the tokens of one issuer.
#[derive(Debug)]
pub(super) struct ClaimRules {
    settings: JwtSettings,
    /// Values of the scope claim, each with a scope that may name other claims in braces.
    map: Vec<(String, String)>,
}

impl ClaimRules {
    /// Errors: `InvalidRequest` for a rule of `jwt.scope_map`.
    pub(super) fn new(settings: &JwtSettings) -> Result<Self> {
        let parse = |rule: &String| {
            let is_scope = |scope: &str| {
                expand(scope, |_| Some("a".to_owned()))
                    .is_some_and(|scope| Grant::parse(&scope).is_ok())
            };
            let (value, scope) = rule.rsplit_once('=').filter(|(_, scope)| is_scope(scope.trim())).ok_or_else(|| {
                let message = format!("`jwt.scope_map`: expected a rule such as `support=read:acme-*`, found `{rule}`");
                Error::new(ErrorKind::InvalidRequest, Code::InvalidConfig, message)
            })?;
            Ok((value.trim().to_owned(), scope.trim().to_owned()))
        };
        Ok(Self {
            settings: settings.clone(),
            map: settings
                .scope_map
                .iter()
                .map(parse)
                .collect::<Result<_>>()?,
        })
    }

    /// Checks the claims of a token whose signature is valid. Errors: `Unauthenticated`, naming the claim.
    pub(super) fn principal(&self, claims: &Value, now: Timestamp) -> Result<Principal> {
        self.check(claims, now)?;
        // A policy that is misspelled or cannot be read must not be ignored.
        let is_ours = |name: &&String| name.to_ascii_lowercase().starts_with("elacsym");
        let mut ours = claims
            .as_object()
            .into_iter()
            .flat_map(|claims| claims.keys())
            .filter(is_ours);
        if let Some(name) = ours.find(|name| {
            ![FILTER, HIDDEN_ATTRIBUTES].contains(&name.as_str())
                && !self.settings.scope_claim.starts_with(*name)
        }) {
            return Err(unauthenticated(format!(
                "the token has the unknown claim `{name:.100}`: expected `{FILTER}` or `{HIDDEN_ATTRIBUTES}`"
            )));
        }
        let hidden: Vec<String> = match claims.get(HIDDEN_ATTRIBUTES) {
            Some(names) => serde_json::from_value(names.clone())
                .map_err(|_| wrong(HIDDEN_ATTRIBUTES, "a list of names"))?,
            None => Vec::new(),
        };
        let policy = parse_policy(claims.get(FILTER), &hidden);
        let subject = claims["sub"]
            .as_str()
            .unwrap_or_default()
            .chars()
            .filter(|letter| !letter.is_control());
        Ok(Principal {
            name: Some(
                format!(
                    "jwt:{}",
                    subject.take(SUBJECT_CHARS_MAX).collect::<String>()
                )
                .into(),
            ),
            grants: self.grants(claims),
            policy: policy.map_err(|error| {
                unauthenticated(format!(
                    "the token's row security policy is invalid: {}",
                    error.message()
                ))
            })?,
        })
    }

    fn check(&self, claims: &Value, now: Timestamp) -> Result<()> {
        let JwtSettings {
            issuer,
            audience,
            leeway_secs,
            ..
        } = &self.settings;
        if claims["iss"].as_str() != issuer.as_deref() {
            return Err(wrong("iss", "the value of `jwt.issuer`"));
        }
        let audiences = claims["aud"]
            .as_array()
            .map_or(std::slice::from_ref(&claims["aud"]), Vec::as_slice);
        if !audiences
            .iter()
            .any(|one| one.as_str() == audience.as_deref())
        {
            return Err(wrong("aud", "the value of `jwt.audience`"));
        }
        let (now, leeway) = (now.0 as f64 / 1e3, *leeway_secs as f64);
        let time = |name: &str| {
            claims[name]
                .as_f64()
                .ok_or_else(|| wrong(name, "seconds since 1970"))
        };
        if now >= time("exp")? + leeway {
            return Err(unauthenticated(format!(
                "the token expired {:.0} seconds ago",
                now - time("exp")?
            )));
        }
        if claims.get("nbf").is_some() && now < time("nbf")? - leeway {
            return Err(unauthenticated(format!(
                "the token is valid only in {:.0} seconds",
                time("nbf")? - now
            )));
        }
        Ok(())
    }

    /// The grants of the scope claim. Values for other services, such as `openid`, are skipped.
    fn grants(&self, claims: &Value) -> Vec<Grant> {
        let values: Vec<&str> = match claim(claims, &self.settings.scope_claim) {
            Value::String(words) => words.split_whitespace().collect(),
            Value::Array(items) => items.iter().filter_map(Value::as_str).collect(),
            _ => Vec::new(),
        };
        if self.map.is_empty() {
            return values.into_iter().flat_map(Grant::parse).collect();
        }
        // A value that is no name, such as `*` or an empty one, must not widen the scope.
        let name = |path: &str| {
            let value = claim(claims, path);
            let text = value
                .as_u64()
                .map(|number| number.to_string())
                .or(value.as_str().map(str::to_owned));
            text.filter(|text| NamespaceName::parse(text).is_ok())
        };
        let rules = self
            .map
            .iter()
            .filter(|(value, _)| value == "*" || values.contains(&value.as_str()));
        rules
            .filter_map(|(_, scope)| Grant::parse(&expand(scope, name)?).ok())
            .collect()
    }
}

/// The claim of this name, or else at this dotted path.
fn claim<'a>(claims: &'a Value, path: &str) -> &'a Value {
    claims
        .get(path)
        .unwrap_or_else(|| path.split('.').fold(claims, |object, key| &object[key]))
}

/// Replaces each `{claim}`; `None` if one has no value.
fn expand(template: &str, value_of: impl Fn(&str) -> Option<String>) -> Option<String> {
    let mut parts = template.split('{');
    let mut text = parts.next()?.to_owned();
    for part in parts {
        let (path, rest) = part.split_once('}')?;
        text = text + &value_of(path)? + rest;
    }
    Some(text)
}

fn wrong(claim: &str, expected: &str) -> Error {
    unauthenticated(format!(
        "the token's `{claim}` claim is missing or wrong: expected {expected}"
    ))
}
