//! The claims of a JSON Web Token: their checks, and the principal that they describe. Pure.

use serde_json::Value;

use super::claim_lookup::{claim, invalid_claim, invalid_setting};
use super::principal::{Grant, Principal, TOKEN_PREFIX};
use super::token_policy::PolicyRules;
use super::unauthenticated;
use crate::config::JwtSettings;
use crate::error::Result;
use crate::types::{NamespaceName, Timestamp};

/// Characters of `sub` that name the principal in logs and commits.
const SUBJECT_CHARS_MAX: usize = 128;

/// The rules for the tokens of one issuer.
#[derive(Debug)]
pub(super) struct ClaimRules {
    settings: JwtSettings,
    /// Values of the scope claim, each with a scope that may name other claims in braces.
    map: Vec<(String, String)>,
    /// The claims that the scopes insert, each with a character that follows it in any of them.
    separators: Vec<(String, char)>,
    policy: PolicyRules,
}

impl ClaimRules {
    /// Errors: `InvalidRequest` for `jwt.filter` or a rule of `jwt.scope_map`.
    pub(super) fn new(settings: &JwtSettings) -> Result<Self> {
        let parse_rule = |rule: &String| {
            let is_scope = |scope: &str| {
                expand(scope, |_| Some("a".to_owned()))
                    .is_some_and(|scope| Grant::parse(&scope).is_ok())
            };
            let (value, scope) = rule
                .rsplit_once('=')
                .filter(|(_, scope)| is_scope(scope.trim()))
                .ok_or_else(|| {
                    invalid_setting(
                        "jwt.scope_map",
                        &format!("expected a rule such as `support=read:acme-*`, found `{rule}`"),
                    )
                })?;
            Ok((value.trim().to_owned(), scope.trim().to_owned()))
        };
        let map: Vec<_> = settings
            .scope_map
            .iter()
            .map(parse_rule)
            .collect::<Result<_>>()?;
        let mut configured_claims = vec![
            settings.scope_claim.clone(),
            settings.audience_claim.clone(),
        ];
        let mut separators = Vec::new();
        for (_, scope) in &map {
            if scope.contains("}*") || scope.contains("}{") {
                return Err(invalid_setting(
                    "jwt.scope_map",
                    &format!(
                        "`{scope}` would let `acme` into `acmecorp`: expected a separator after each claim, as in `{{org_id}}.*`"
                    ),
                ));
            }
            for (path, suffix) in scope
                .split('{')
                .filter_map(|fragment| fragment.split_once('}'))
            {
                configured_claims.push(path.to_owned());
                separators.extend(
                    suffix
                        .chars()
                        .next()
                        .map(|separator| (path.to_owned(), separator)),
                );
            }
        }
        Ok(Self {
            settings: settings.clone(),
            map,
            separators,
            policy: PolicyRules::new(settings, configured_claims)?,
        })
    }

    /// Checks the claims of a token whose signature is valid. Errors: `Unauthenticated`, naming the claim.
    pub(super) fn principal(&self, claims: &Value, now: Timestamp) -> Result<Principal> {
        self.check(claims, now)?;
        let restrictions = self.policy.restrictions(claims)?;
        let subject: String = claims["sub"]
            .as_str()
            .unwrap_or_default()
            .chars()
            .filter(|letter| !letter.is_control())
            .take(SUBJECT_CHARS_MAX)
            .collect();
        let (grants, withheld_reason) = self.grants(claims);
        Ok(Principal {
            name: Some(format!("{TOKEN_PREFIX}{subject}").into()),
            grants,
            policy: restrictions.policy,
            max_namespaces: restrictions.max_namespaces,
            withheld: withheld_reason,
        })
    }

    fn check(&self, claims: &Value, now: Timestamp) -> Result<()> {
        let JwtSettings {
            issuer,
            other_issuers,
            audience,
            other_audiences,
            audience_claim,
            leeway_secs,
            ..
        } = &self.settings;
        let mut issuers = issuer.iter().chain(other_issuers);
        if !issuers.any(|issuer| claims["iss"] == *issuer) {
            return Err(invalid_claim(
                "iss",
                "a value of `jwt.issuer` or `jwt.other_issuers`",
            ));
        }
        let token_audiences = claim(claims, audience_claim);
        let token_audiences = token_audiences
            .as_array()
            .map_or(std::slice::from_ref(token_audiences), Vec::as_slice);
        let mut audiences = audience.iter().chain(other_audiences);
        if !audiences.any(|audience| token_audiences.iter().any(|value| value == audience)) {
            return Err(invalid_claim(
                audience_claim,
                "a value of `jwt.audience` or `jwt.other_audiences`, in the claim that `jwt.audience_claim` names",
            ));
        }
        let (now, leeway) = (now.0 as f64 / 1e3, *leeway_secs as f64);
        let time_claim = |name: &str| {
            claims[name]
                .as_f64()
                .ok_or_else(|| invalid_claim(name, "seconds since 1970"))
        };
        if now >= time_claim("exp")? + leeway {
            return Err(unauthenticated(format!(
                "the token expired {:.0} seconds ago",
                now - time_claim("exp")?
            )));
        }
        if claims.get("nbf").is_some() && now < time_claim("nbf")? - leeway {
            return Err(unauthenticated(format!(
                "the token is valid only in {:.0} seconds",
                time_claim("nbf")? - now
            )));
        }
        Ok(())
    }

    /// The grants of the scope claim, and the reason if one is withheld. Values for other services, such as `openid`, are skipped.
    fn grants(&self, claims: &Value) -> (Vec<Grant>, Option<String>) {
        let values: Vec<&str> = match claim(claims, &self.settings.scope_claim) {
            Value::String(words) => words.split_whitespace().collect(),
            Value::Array(items) => items.iter().filter_map(Value::as_str).collect(),
            _ => Vec::new(),
        };
        if self.map.is_empty() {
            return (values.into_iter().flat_map(Grant::parse).collect(), None);
        }
        // A value that is no name, such as `*` or an empty one, must not widen the scope.
        let mut withheld_reason = None;
        let mut name = |path: &str| {
            let value = claim(claims, path);
            let text = value
                .as_u64()
                .map(|number| number.to_string())
                .or(value.as_str().map(str::to_owned));
            let text = text.filter(|text| NamespaceName::parse(text).is_ok())?;
            // Under `{org}.*`, the namespaces of `acme.eu` would lie within those of `acme`.
            let mut separators = self.separators.iter();
            match separators
                .find(|(claim_path, separator)| claim_path == path && text.contains(*separator))
            {
                Some((_, separator)) => {
                    withheld_reason = Some(format!(
                        "its claim `{path}` contains `{separator}`, which follows that claim in `jwt.scope_map`: use another separator"
                    ));
                    None
                }
                None => Some(text),
            }
        };
        let rules = self
            .map
            .iter()
            .filter(|(value, _)| value == "*" || values.contains(&value.as_str()));
        let grants = rules
            .filter_map(|(_, scope)| Grant::parse(&expand(scope, &mut name)?).ok())
            .collect();
        (grants, withheld_reason)
    }
}

/// Replaces each `{claim}`; `None` if one has no value.
fn expand(template: &str, mut lookup: impl FnMut(&str) -> Option<String>) -> Option<String> {
    let mut fragments = template.split('{');
    let mut text = fragments.next()?.to_owned();
    for fragment in fragments {
        let (path, suffix) = fragment.split_once('}')?;
        text = text + &lookup(path)? + suffix;
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rule_whose_claim_has_no_separator_is_refused() {
        for (scope, is_safe) in [
            ("{org}*", false),
            ("{org}{team}", false),
            ("{org}.*", true),
            ("{org}", true),
        ] {
            let settings = JwtSettings {
                scope_map: vec![format!("member=read:{scope}")],
                ..JwtSettings::default()
            };
            assert_eq!(ClaimRules::new(&settings).is_ok(), is_safe, "{scope}");
        }
    }
}
