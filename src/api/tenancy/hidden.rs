//! The checks that a key's hidden attributes exist, for a new key and behind an alias. A misspelled or renamed one would hide nothing.

use std::collections::{BTreeMap, BTreeSet};

use super::Tenancy;
use super::admin::is_revoked;
use crate::access::{Directory, KeySpec, Pattern, Principal};
use crate::engine::describe::Description;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::query::reply::SubqueryResult;
use crate::query::request::{Aggregate, QueryRequest, Subquery};
use crate::types::filter::Filter;
use crate::types::policy::RowPolicy;
use crate::types::{NamespaceName, NamespaceSchema, Timestamp};

/// The namespaces that are searched for each pattern of a key.
const NAMESPACES_PER_PATTERN_MAX: usize = 100;

impl Tenancy {
    /// Checks that each hidden attribute is in one of the key's namespaces, if any has attributes yet.
    ///
    /// Errors: `InvalidRequest` with the most similar name; `Unavailable`.
    pub(super) async fn check_hidden_attributes(&self, spec: &KeySpec) -> Result<()> {
        if spec.allows_unknown_attributes {
            return Ok(());
        }
        let mut unknown_paths = Vec::from_iter(&spec.hidden_attributes);
        let mut known_names = BTreeSet::new();
        let mut is_complete = true;
        for pattern in &spec.namespaces {
            if unknown_paths.is_empty() {
                return Ok(());
            }
            let names = self.names_of(&Pattern::parse(pattern)?).await?;
            is_complete &= names.len() < NAMESPACES_PER_PATTERN_MAX;
            for name in names {
                let schema = match self.engine.describe(&name).await {
                    Err(error) if error.code() == Code::NamespaceNotFound => continue,
                    Err(error) if error.kind() == ErrorKind::Corrupted => {
                        is_complete = false;
                        continue;
                    }
                    description => description?.schema,
                };
                unknown_paths.retain(|path| !hides_anything(path, &schema));
                if unknown_paths.is_empty() {
                    return Ok(());
                }
                known_names.extend(schema.attributes.keys().cloned());
            }
        }
        let Some(path) = unknown_paths.first() else {
            return Ok(());
        };
        let distance = |name: &&String| strsim::damerau_levenshtein(path, name);
        let Some(closest_name) = known_names.iter().min_by_key(distance) else {
            return Ok(());
        };
        if !is_complete {
            return Err(Error::invalid(format!(
                "`hidden_attributes`: `{path}` was not found, but not all namespaces of the key could be read: check its spelling, and set \
                 `allow_unknown_attributes` (`--allow-unknown-attributes`)"
            )));
        }
        Err(Error::invalid(format!(
            "`hidden_attributes`: no namespace of the key has `{path}`, so it would hide nothing: did you mean `{closest_name}`? For an \
             attribute that will be written later, set `allow_unknown_attributes` (`--allow-unknown-attributes`)"
        )))
    }

    /// Refuses to switch an alias if a stored key might then read a hidden attribute under another name.
    ///
    /// Errors: `InvalidRequest`, which names the key only to an operator; `Unavailable`.
    pub(super) async fn check_switch(
        &self,
        principal: &Principal,
        old_name: &NamespaceName,
        new_name: &NamespaceName,
        new: &Description,
    ) -> Result<()> {
        let now = self.engine.clock().now();
        let keys = self
            .log
            .read(|directory| keys_by_hidden_paths(directory, new_name, now));
        if keys.is_empty() {
            return Ok(());
        }
        let old_schema = match self.engine.describe(old_name).await {
            Err(error) if error.code() == Code::NamespaceNotFound => None,
            Err(error) if error.kind() == ErrorKind::Corrupted || is_revoked(&error) => None,
            description => Some(description?.schema),
        };
        for (paths, key_name) in keys {
            let risk = match &old_schema {
                Some(old_schema) => {
                    self.possible_rename(&paths, (old_name, old_schema), (new_name, new))
                        .await?
                }
                None => unverifiable_rename(&paths, old_name, &new.schema),
            };
            let Some(risk) = risk else {
                continue;
            };
            let key = if principal.is_operator() {
                format!("API key `{key_name}`")
            } else {
                "an API key".to_owned()
            };
            return Err(Error::invalid(format!(
                "cannot switch the alias to `{new_name}`: {key} {risk}"
            )));
        }
        Ok(())
    }

    /// Describes a hidden attribute whose values only the old namespace has, if the new one has gained a visible attribute.
    async fn possible_rename(
        &self,
        paths: &[String],
        (old_name, old_schema): (&NamespaceName, &NamespaceSchema),
        (new_name, new): (&NamespaceName, &Description),
    ) -> Result<Option<String>> {
        let mut visible_names = visible_schema(paths, &new.schema).attributes.into_keys();
        let Some(added) = visible_names.find(|name| old_schema.get(name).is_none()) else {
            return Ok(None);
        };
        let old_visible = visible_schema(paths, old_schema);
        for name in old_schema.attributes.keys() {
            if old_visible.get(name).is_some() {
                continue;
            }
            let is_lost = new.schema.get(name).is_none()
                || (new.rows > 0
                    && self.has_no_values(new_name, name).await?
                    && !self.has_no_values(old_name, name).await?);
            if is_lost {
                return Ok(Some(format!(
                    "hides `{name}`, which has no values there, and would read the new attribute `{added}`, which may hold them: revoke \
                     the key, or replace it with one that also hides the new attributes"
                )));
            }
        }
        Ok(None)
    }

    /// Whether a count finds no document with the attribute; `false` for JSON without an index, which cannot be counted.
    async fn has_no_values(&self, namespace: &NamespaceName, attribute: &str) -> Result<bool> {
        let attribute = attribute.to_owned();
        let count = Aggregate::count(Some(Filter::Present { attribute }));
        let request = QueryRequest::new(vec![Subquery::Totals(count)]);
        match Box::pin(self.engine.query(namespace, &request)).await {
            Err(error) if error.kind() == ErrorKind::InvalidRequest => Ok(false),
            response => Ok(response?.found.first().map(SubqueryResult::count) == Some(0)),
        }
    }

    async fn names_of(&self, pattern: &Pattern) -> Result<Vec<NamespaceName>> {
        if pattern.is_prefix {
            let page = self
                .engine
                .list(&pattern.stem, None, NAMESPACES_PER_PATTERN_MAX);
            return Ok(page.await?.names);
        }
        let name = NamespaceName::parse(&pattern.stem)?;
        Ok(vec![self.alias_target(&name).unwrap_or(name)])
    }
}

/// The lists of hidden attributes of the valid keys that can read a namespace, each with the name of one such key.
fn keys_by_hidden_paths(
    directory: &Directory,
    namespace: &NamespaceName,
    now: Timestamp,
) -> BTreeMap<Vec<String>, String> {
    let matches_namespace = |text: &String| {
        Pattern::parse(text).is_ok_and(|pattern| pattern.matches(namespace.as_str()))
    };
    directory
        .keys(None)
        .filter(|key| !key.hidden_attributes.is_empty())
        .filter(|key| key.expires_at.is_none_or(|expiry| now < expiry))
        .filter(|key| key.namespaces.iter().any(matches_namespace))
        .map(|key| (key.hidden_attributes.clone(), key.name.clone()))
        .collect()
}

/// Describes a hidden attribute that the new schema lacks. Without the old schema, any visible attribute may be its new name.
fn unverifiable_rename(
    paths: &[String],
    old_name: &NamespaceName,
    new_schema: &NamespaceSchema,
) -> Option<String> {
    let path = paths
        .iter()
        .find(|path| !hides_anything(path, new_schema))?;
    let has_visible = !visible_schema(paths, new_schema).attributes.is_empty();
    has_visible.then(|| {
        format!(
            "hides `{path}`, which that namespace lacks, and `{old_name}` cannot be read to rule out a rename: revoke the key, or, if \
             it hides all that it should there, delete the alias and create it again"
        )
    })
}

fn hides_anything(path: &str, schema: &NamespaceSchema) -> bool {
    visible_schema(&[path.to_owned()], schema).attributes.len() < schema.attributes.len()
}

fn visible_schema(hidden_paths: &[String], schema: &NamespaceSchema) -> NamespaceSchema {
    let policy = RowPolicy {
        filter: None,
        hidden: hidden_paths.to_vec(),
    };
    policy.restrict(schema, &[])
}
