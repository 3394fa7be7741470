//! The check that a new key's hidden attributes exist. A misspelled one would hide nothing.

use std::collections::BTreeSet;

use super::Tenancy;
use crate::access::{KeySpec, Pattern};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::types::policy::RowPolicy;
use crate::types::{NamespaceName, NamespaceSchema};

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

fn hides_anything(path: &str, schema: &NamespaceSchema) -> bool {
    let policy = RowPolicy {
        filter: None,
        hidden: vec![path.to_owned()],
    };
    policy.restrict(schema, &[]).attributes.len() < schema.attributes.len()
}
