//! The names of collections, and their aliases.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt, stream};
use serde_json::{Value, json};

use super::collection::SETTINGS;
use super::field::Field;
use super::name::{collection_name, namespace_of};
use crate::error::{Code, Error, ErrorKind, Result};
use crate::types::NamespaceName;
use elacsym_api::tenancy::AliasChange;
use elacsym_api::wire::admin::page::Page;
use elacsym_api::{Caller, Tenant};

/// Changes of one request. A new alias takes two seconds.
const ACTIONS_MAX: usize = 100;

/// Namespaces up to which each is opened to tell whether it is a collection. Of more, all are listed.
const OPENED_NAMESPACES_MAX: usize = 2_000;
const CONCURRENT_OPENS: usize = 32;

/// Leaves out the namespaces that another API has created.
async fn collections_among(caller: &Caller, names: Vec<NamespaceName>) -> Vec<NamespaceName> {
    if names.len() > OPENED_NAMESPACES_MAX {
        return names;
    }
    let if_collection = |name: NamespaceName| async move {
        // A collection that cannot be opened must not vanish from a list.
        let is_collection = caller.has_annotation(&name, SETTINGS).await.unwrap_or(true);
        is_collection.then_some(name)
    };
    let names = stream::iter(names)
        .map(if_collection)
        .buffered(CONCURRENT_OPENS);
    let names: Vec<Option<NamespaceName>> = names.collect().await;
    names.into_iter().flatten().collect()
}

pub(super) async fn list_collections(caller: &Caller) -> Result<Value> {
    let names = collections_among(caller, caller.all_namespaces(usize::MAX).await?).await;
    let entries = names
        .iter()
        .map(|name| json!({"name": collection_name(name.as_str())}));
    Ok(json!({"collections": Value::from_iter(entries)}))
}

/// The collection of each alias.
async fn all(caller: &Caller) -> Result<BTreeMap<String, String>> {
    let aliases = caller
        .aliases(Page {
            cursor: None,
            size: usize::MAX,
        })
        .await?
        .aliases;
    Ok(aliases
        .into_iter()
        .map(|alias| (alias.name, alias.namespace))
        .collect())
}

pub(super) async fn list(caller: &Caller, collection: Option<&NamespaceName>) -> Result<Value> {
    let stored = all(caller).await?;
    let targets = match collection {
        Some(name) => vec![name.clone()],
        None => {
            let targets = stored
                .values()
                .filter_map(|target| NamespaceName::parse(target).ok());
            collections_among(caller, Vec::from_iter(BTreeSet::from_iter(targets))).await
        }
    };
    let targets = BTreeSet::from_iter(targets.iter().map(NamespaceName::as_str));
    let aliases = stored
        .into_iter()
        .filter(|(_, target)| targets.contains(target.as_str()));
    let aliases =
        aliases.map(|(alias, target)| json!({"alias_name": collection_name(&alias), "collection_name": collection_name(&target)}));
    Ok(json!({"aliases": Value::from_iter(aliases)}))
}

/// Makes the net change of each alias, so that deleting and creating one is an atomic switch.
pub(super) async fn change(caller: &Caller, request: &Field<'_>) -> Result<Value> {
    let actions = request.required("actions")?;
    if actions.items()?.len() > ACTIONS_MAX {
        return Err(actions.invalid(format_args!("expected at most {ACTIONS_MAX}, found more")));
    }
    let stored = all(caller).await?;
    let mut targets: BTreeMap<NamespaceName, Option<NamespaceName>> = BTreeMap::new();
    for action in actions.items()? {
        let (kind, operands) = action.one_of(&["create_alias", "delete_alias", "rename_alias"])?;
        let name = |field: &str| namespace_of(operands.required(field)?.text()?);
        match kind {
            "create_alias" => targets.insert(name("alias_name")?, Some(name("collection_name")?)),
            "delete_alias" => targets.insert(name("alias_name")?, None),
            _ => {
                let old_name = name("old_alias_name")?;
                let stored_target = stored
                    .get(old_name.as_str())
                    .and_then(|target| NamespaceName::parse(target).ok());
                let target = targets
                    .insert(old_name.clone(), None)
                    .unwrap_or(stored_target);
                let missing = || {
                    Error::new(
                        ErrorKind::NotFound,
                        Code::AliasNotFound,
                        format!(
                            "Alias {} does not exist!",
                            collection_name(old_name.as_str())
                        ),
                    )
                };
                targets.insert(name("new_alias_name")?, Some(target.ok_or_else(missing)?))
            }
        };
    }
    // New names first, so that a failure takes none away.
    for (name, target) in &targets {
        if let Some(target) = target {
            caller
                .put_alias(AliasChange {
                    name: name.clone(),
                    namespace: target.clone(),
                    if_namespace: None,
                    keeps_quotas: false,
                })
                .await?;
        }
    }
    for (name, _) in targets
        .iter()
        .filter(|(name, target)| target.is_none() && stored.contains_key(name.as_str()))
    {
        caller.delete_alias(name).await?;
    }
    Ok(true.into())
}

/// Deletes a collection with its aliases. Returns whether it existed.
pub(super) async fn delete_collection(tenant: &Tenant) -> Result<Value> {
    match tenant.delete().await {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false.into()),
        outcome => outcome?,
    }
    let caller = tenant.caller();
    for (alias, _) in all(caller)
        .await?
        .into_iter()
        .filter(|(_, target)| target == tenant.name().as_str())
    {
        match caller.delete_alias(&NamespaceName::parse(&alias)?).await {
            // The alias of another key stays, as after any deletion of a namespace.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::NotFound | ErrorKind::PermissionDenied
                ) => {}
            outcome => outcome?,
        }
    }
    Ok(true.into())
}
