//! The restrictions of a token, from its own claims and from `jwt.filter`. Pure.
//!
//! A restriction that cannot be understood refuses the token: ignoring it would show everything.

use std::sync::Arc;

use serde_json::Value;

use super::claim_lookup::{claim, invalid_claim, invalid_setting};
use super::principal::build_policy;
use super::unauthenticated;
use crate::config::JwtSettings;
use crate::error::{Error, Result};
use crate::filter;
use crate::types::filter::Filter;
use crate::types::policy::RowPolicy;
use crate::types::quota::NAMESPACE_LIMIT_MAX;

const PRODUCT_NAME: &str = "elacsym";
/// The claims of restrictions. Providers put them after a prefix of their own, or inside an object.
const FILTER_CLAIM: &str = "elacsym:filter";
const HIDDEN_ATTRIBUTES_CLAIM: &str = "elacsym:hidden_attributes";
const MAX_NAMESPACES_CLAIM: &str = "elacsym:max_namespaces";
const RESTRICTION_CLAIMS: [&str; 3] = [FILTER_CLAIM, HIDDEN_ATTRIBUTES_CLAIM, MAX_NAMESPACES_CLAIM];

/// The operators whose operand is a list.
const LIST_OPERATORS: [&str; 4] = ["In", "NotIn", "ContainsAny", "NotContainsAny"];

/// The restrictions of one token.
pub(super) struct Restrictions {
    pub(super) policy: Option<Arc<RowPolicy>>,
    pub(super) max_namespaces: Option<u64>,
}

/// The rules by which claims restrict a token.
#[derive(Debug)]
pub(super) struct PolicyRules {
    template: Option<Value>,
    requires_filter: bool,
    /// The claims that the settings name, which are therefore no misspellings.
    configured_claims: Vec<String>,
}

/// A claim that restricts a token: its name in [`RESTRICTION_CLAIMS`], its path and its value.
type Restriction<'a> = (&'static str, String, &'a Value);

impl PolicyRules {
    /// `configured_claims` are the claims that other settings name. Errors: `InvalidRequest` for `jwt.filter`.
    pub(super) fn new(settings: &JwtSettings, mut configured_claims: Vec<String>) -> Result<Self> {
        let parse_template = |text: &str| {
            let template: Value = serde_json::from_str(text)
                .ok()
                .filter(Value::is_array)
                .ok_or_else(|| {
                    Error::invalid(r#"expected a filter as JSON, such as ["team", "Eq", "{team}"]"#)
                })?;
            let sample_filter = fill_template(&template, &mut |path| {
                configured_claims.push(path.to_owned());
                Ok(Value::from("a"))
            })?;
            filter::parse_at("filter", &sample_filter).map(|_| template)
        };
        let template = settings.filter.as_deref().map(parse_template).transpose();
        Ok(Self {
            template: template.map_err(|error| invalid_setting("jwt.filter", error.message()))?,
            requires_filter: settings.require_filter,
            configured_claims,
        })
    }

    /// All restrictions of a token, which apply together. Errors: `Unauthenticated`.
    pub(super) fn restrictions(&self, claims: &Value) -> Result<Restrictions> {
        let mut restriction_claims = Vec::new();
        self.collect(claims, "", &mut restriction_claims)?;
        let (mut filters, mut hidden, mut limits) = (Vec::new(), Vec::new(), Vec::new());
        for (kind, path, value) in restriction_claims {
            match kind {
                FILTER_CLAIM => filters.push(value.clone()),
                HIDDEN_ATTRIBUTES_CLAIM => hidden.extend(
                    serde_json::from_value::<Vec<String>>(value.clone())
                        .map_err(|_| invalid_claim(&path, "a list of names"))?,
                ),
                _ => limits.push(
                    value
                        .as_u64()
                        .filter(|limit| *limit <= NAMESPACE_LIMIT_MAX)
                        .ok_or_else(|| {
                            invalid_claim(
                                &path,
                                &format!("a number from 0 to {NAMESPACE_LIMIT_MAX}"),
                            )
                        })?,
                ),
            }
        }
        if let Some(template) = &self.template {
            filters.push(fill_template(template, &mut |path| operand(claims, path))?);
        }
        if self.requires_filter && filters.is_empty() {
            return Err(invalid_claim(
                FILTER_CLAIM,
                "a filter, since `jwt.require_filter` is set",
            ));
        }
        let policy = combine(&filters, &hidden).map_err(|error| {
            unauthenticated(format!(
                "the token's row security policy is invalid: {}",
                error.message()
            ))
        })?;
        Ok(Restrictions {
            policy,
            max_namespaces: limits.into_iter().min(),
        })
    }

    /// Finds the restrictions at any depth, which the JSON parser has bounded.
    fn collect<'a>(
        &self,
        value: &'a Value,
        parent: &str,
        restriction_claims: &mut Vec<Restriction<'a>>,
    ) -> Result<()> {
        for item in value.as_array().into_iter().flatten() {
            self.collect(item, parent, restriction_claims)?;
        }
        for (name, value) in value.as_object().into_iter().flatten() {
            let path = if parent.is_empty() {
                name.clone()
            } else {
                format!("{parent}.{name}")
            };
            if let Some(kind) = RESTRICTION_CLAIMS
                .into_iter()
                .find(|claim_name| name.ends_with(claim_name))
            {
                restriction_claims.push((kind, path, value));
            } else if is_misspelling(parent, name) && !self.is_configured(&path) {
                return Err(unauthenticated(format!(
                    "the token has the unknown claim `{path:.100}`: expected `{FILTER_CLAIM}`, `{HIDDEN_ATTRIBUTES_CLAIM}` or `{MAX_NAMESPACES_CLAIM}`"
                )));
            } else {
                self.collect(value, &path, restriction_claims)?;
            }
        }
        Ok(())
    }

    /// Whether the settings name this claim, or one inside it.
    fn is_configured(&self, path: &str) -> bool {
        let mut suffixes = self
            .configured_claims
            .iter()
            .filter_map(|name| name.strip_prefix(path));
        suffixes.any(|suffix| suffix.is_empty() || suffix.starts_with('.'))
    }
}

/// Whether a claim looks meant as a restriction. The product's name alone may be that of a client or a host, as in
/// `resource_access.elacsym.roles` or `https://elacsym.example.com/email`.
fn is_misspelling(parent: &str, name: &str) -> bool {
    let (parent, name) = (parent.to_ascii_lowercase(), name.to_ascii_lowercase());
    let last_segment = name.rsplit('/').next().unwrap_or_default();
    let is_restriction = ["filter", "hidden", "max_namespaces"]
        .iter()
        .any(|word| name.contains(word));
    let names_product = name.starts_with(PRODUCT_NAME) || last_segment.contains(PRODUCT_NAME);
    (parent.is_empty() && names_product)
        || name.contains("elacsym:")
        || (is_restriction
            && [parent, name]
                .iter()
                .any(|text| text.contains(PRODUCT_NAME)))
}

fn combine(filters: &[Value], hidden: &[String]) -> Result<Option<Arc<RowPolicy>>> {
    let parsed_filters = filters.iter().map(|json| filter::parse_at("filter", json));
    let mut filters = parsed_filters.collect::<Result<Vec<_>>>()?;
    let filter = match filters.len() {
        0 | 1 => filters.pop(),
        _ => Some(Filter::And(filters)),
    };
    build_policy(filter, hidden)
}

/// A claim as an operand. Null would match the documents without the attribute.
fn operand(claims: &Value, path: &str) -> Result<Value> {
    let is_scalar = |value: &Value| value.is_string() || value.is_number() || value.is_boolean();
    match claim(claims, path) {
        Value::Array(items) if items.iter().all(is_scalar) => Ok(items.clone().into()),
        value if is_scalar(value) => Ok(value.clone()),
        _ => Err(invalid_claim(
            path,
            "a value or a list of values, for `jwt.filter`",
        )),
    }
}

type ClaimLookup<'a> = dyn FnMut(&str) -> Result<Value> + 'a;

/// Replaces each `"{claim}"` of a filter. Only operands may be one, so that no claim changes the filter's structure.
fn fill_template(template: &Value, lookup: &mut ClaimLookup<'_>) -> Result<Value> {
    match template {
        Value::Array(items) => match items.as_slice() {
            [
                attribute @ Value::String(_),
                Value::String(operator),
                operand,
                options @ ..,
            ] => {
                let operand = match fill_operand(operand, lookup)? {
                    // Providers send a single group without a list.
                    single if !single.is_array() && LIST_OPERATORS.contains(&operator.as_str()) => {
                        vec![single].into()
                    }
                    operand => operand,
                };
                let condition = [
                    fill_template(attribute, lookup)?,
                    operator.as_str().into(),
                    operand,
                ];
                Ok(condition
                    .into_iter()
                    .chain(options.iter().cloned())
                    .collect())
            }
            _ => items
                .iter()
                .map(|item| fill_template(item, lookup))
                .collect(),
        },
        Value::String(text) if text.contains('{') => Err(Error::invalid(format!(
            "expected `{{claim}}` only as a whole value after an operator, found `{text}`"
        ))),
        other => Ok(other.clone()),
    }
}

fn fill_operand(operand: &Value, lookup: &mut ClaimLookup<'_>) -> Result<Value> {
    let path = operand
        .as_str()
        .and_then(|text| text.strip_prefix('{')?.strip_suffix('}'));
    match (path.filter(|path| !path.contains('{')), operand) {
        (Some(path), _) => lookup(path),
        (None, Value::Array(items)) => items
            .iter()
            .map(|item| fill_operand(item, lookup))
            .collect(),
        (None, other) => fill_template(other, lookup),
    }
}
