//! The names of collections, and their aliases.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::field::Field;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::types::NamespaceName;
use elacsym_api::tenancy::AliasChange;
use elacsym_api::wire::admin::page::Page;
use elacsym_api::{Caller, Tenant};

/// Changes of one request. A new alias takes two seconds.
const ACTIONS_MAX: usize = 100;

/// All namespaces that the caller may read, since only opening each would tell the collections among them.
pub(super) async fn list_collections(caller: &Caller) -> Result<Value> {
    let names = caller.all_namespaces(usize::MAX).await?;
    let collections = names.iter().map(|name| json!({"name": name}));
    Ok(json!({"collections": Value::from_iter(collections)}))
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
    let aliases = all(caller)
        .await?
        .into_iter()
        .filter(|(_, target)| collection.is_none_or(|name| name.as_str() == target));
    let aliases =
        aliases.map(|(alias, target)| json!({"alias_name": alias, "collection_name": target}));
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
        let name = |field: &str| NamespaceName::parse(operands.required(field)?.text()?);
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
                        format!("Alias {old_name} does not exist!"),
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
