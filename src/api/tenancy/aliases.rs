//! Aliases: names that stand for a namespace.
//!
//! They live in the access log, which every server holds in memory, so a name that is no alias costs no request. A request to an
//! alias reads the log first, which makes a switch take effect on all servers at once.

use super::{Tenancy, existing};
use crate::access::{Directory, Principal};
use crate::error::{Code, Error, ErrorKind, Fact, Result};
use crate::format::access::{AccessChange, AliasRecord};
use crate::runtime::clock::sleep_ms;
use crate::types::NamespaceName;
use crate::types::limits::ALIASES_MAX;

/// A request to point an alias at a namespace.
#[derive(Debug, Clone)]
pub struct AliasChange {
    /// The alias.
    pub name: NamespaceName,
    /// The namespace that it is to stand for.
    pub namespace: NamespaceName,
    /// The namespace that it must stand for until now.
    pub if_namespace: Option<NamespaceName>,
    /// Whether the namespace first gets those quotas of the alias's present namespace that are lower than its own.
    pub keeps_quotas: bool,
}

impl Tenancy {
    /// The namespace of an alias, as this server last read it.
    pub fn alias_target(&self, name: &NamespaceName) -> Option<NamespaceName> {
        self.log.read(|directory| directory.alias(name).cloned())
    }

    /// Creates or switches an alias, and returns its earlier namespace, which `check_earlier` may refuse.
    ///
    /// Errors: `NotFound` for the namespace; `Conflict` if a namespace has the name, or for `if_namespace`; `InvalidRequest`;
    /// `Unavailable`; `OutcomeUnknown`.
    pub async fn put_alias(
        &self,
        principal: &Principal,
        change: &AliasChange,
        check_earlier: impl Fn(&NamespaceName) -> Result<()> + Send + Sync,
    ) -> Result<Option<NamespaceName>> {
        let AliasChange {
            name, namespace, ..
        } = change;
        let actor = principal.label();
        self.log.refresh().await?;
        self.log
            .read(|directory| check_target(directory, name, namespace))?;
        let description = self.engine.describe(namespace).await?;
        match self.alias_target(name) {
            None => self.check_no_namespace(name).await?,
            Some(old_target) => {
                check_earlier(&old_target)?;
                self.check_switch(principal, &old_target, namespace, &description)
                    .await?;
                if change.keeps_quotas {
                    check_condition(change, Some(&old_target))?;
                    self.carry_over_quotas(actor, &old_target, namespace)
                        .await?;
                }
            }
        }
        let put = |directory: &Directory, _| {
            let earlier_target = directory.alias(name);
            earlier_target.map_or(Ok(()), &check_earlier)?;
            check_target(directory, name, namespace)?;
            check_condition(change, earlier_target)?;
            if earlier_target.is_none() {
                check_not_a_target(directory, name)?;
            }
            let record = AliasRecord {
                name: name.to_string(),
                namespace: namespace.to_string(),
            };
            Ok((AccessChange::PutAlias(record), earlier_target.cloned()))
        };
        let earlier_target = self.log.commit((actor, "put_alias"), put).await?;
        // A request that changes nothing may repeat one whose server died while it waited.
        if earlier_target
            .as_ref()
            .is_none_or(|earlier| earlier == namespace)
        {
            self.settle_new_alias(actor, name).await?;
        }
        Ok(earlier_target)
    }

    /// Lowers the quotas of the new namespace of an alias to those of the old one. No quota rises, so this needs no operator.
    async fn carry_over_quotas(
        &self,
        actor: &str,
        old_target: &NamespaceName,
        new_target: &NamespaceName,
    ) -> Result<()> {
        let Some(earlier) = existing(self.tenant(old_target).await)? else {
            return Ok(());
        };
        let own_quotas = self.tenant(new_target).await?.quotas;
        if own_quotas.stricter(earlier.quotas) != own_quotas {
            self.set_quotas(actor, new_target, |quotas| quotas.stricter(earlier.quotas))
                .await?;
        }
        Ok(())
    }

    /// Removes an alias, unless `check_target` refuses its namespace. Errors: `NotFound`, `Unavailable`, `OutcomeUnknown`.
    pub async fn remove_alias(
        &self,
        actor: &str,
        name: &NamespaceName,
        check_target: impl Fn(&NamespaceName) -> Result<()> + Send + Sync,
    ) -> Result<()> {
        let remove = |directory: &Directory, _| {
            check_target(directory.alias(name).ok_or_else(|| alias_not_found(name))?)?;
            Ok((AccessChange::RemoveAlias(name.to_string()), ()))
        };
        self.log.commit((actor, "delete_alias"), remove).await
    }

    /// Refuses to create a namespace that an alias would hide. Errors: `Conflict`, `Unavailable`.
    pub(super) async fn check_no_alias(&self, name: &NamespaceName) -> Result<()> {
        if !self.log.is_fresh(self.alias_settling_ms() / 2) || self.alias_target(name).is_some() {
            match self.log.refresh().await {
                Err(error) if error.kind() == ErrorKind::Corrupted => {
                    return Err(Error::unavailable(format!(
                        "namespace `{name}` cannot be created until the access log is repaired, since an alias may have that name: {}",
                        error.message()
                    )));
                }
                outcome => outcome?,
            }
        }
        match self.alias_target(name) {
            None => Ok(()),
            Some(_) => Err(name_taken(
                name,
                "an alias has that name: delete the alias, or choose another name",
            )),
        }
    }

    /// Waits until all servers know a new alias, and takes it back if one of them created a namespace of its name before.
    async fn settle_new_alias(&self, actor: &str, name: &NamespaceName) -> Result<()> {
        sleep_ms(self.alias_settling_ms()).await;
        match self.check_no_namespace(name).await {
            Err(error) if error.code() == Code::NamespaceExists => {
                self.remove_alias(actor, name, |_| Ok(())).await?;
                Err(error)
            }
            outcome => outcome.map_err(crate::engine::after_commit),
        }
    }

    fn alias_settling_ms(&self) -> u64 {
        self.refresh_ms.saturating_mul(2)
    }

    async fn check_no_namespace(&self, name: &NamespaceName) -> Result<()> {
        match existing(self.engine.describe(name).await)? {
            None => Ok(()),
            Some(_) => Err(name_taken(
                name,
                "a namespace has that name: delete the namespace, or choose another name",
            )),
        }
    }
}

fn check_target(
    directory: &Directory,
    name: &NamespaceName,
    namespace: &NamespaceName,
) -> Result<()> {
    if name == namespace || directory.alias(namespace).is_some() {
        return Err(Error::invalid(format!(
            "`namespace`: expected a namespace, found the alias `{namespace}`"
        )));
    }
    let other_aliases = directory
        .aliases(None)
        .filter(|(alias, target)| *target == namespace && *alias != name.as_str());
    if other_aliases.count() >= ALIASES_MAX {
        return Err(Error::invalid(format!(
            "namespace `{namespace}` has {ALIASES_MAX} aliases, which is the limit: delete one"
        )));
    }
    Ok(())
}

/// Refuses a new alias whose name other aliases stand for: they would lead nowhere, since aliases do not chain.
fn check_not_a_target(directory: &Directory, name: &NamespaceName) -> Result<()> {
    match directory.aliases(None).find(|(_, target)| *target == name) {
        None => Ok(()),
        Some((alias, _)) => Err(Error::invalid(format!(
            "cannot create the alias `{name}`: alias `{alias}` stands for that name, and cannot stand for an alias: first switch or delete `{alias}`"
        ))),
    }
}

fn check_condition(change: &AliasChange, earlier_target: Option<&NamespaceName>) -> Result<()> {
    let Some(expected) = change
        .if_namespace
        .as_ref()
        .filter(|expected| Some(*expected) != earlier_target)
    else {
        return Ok(());
    };
    let found = earlier_target.map_or("no such alias".to_owned(), |target| format!("`{target}`"));
    let message = format!(
        "`if_namespace`: expected alias `{}` to stand for `{expected}`, found {found}",
        change.name
    );
    Err(Error::new(ErrorKind::Conflict, Code::AliasChanged, message))
}

fn name_taken(name: &NamespaceName, reason: &str) -> Error {
    Error::new(
        ErrorKind::Conflict,
        Code::NamespaceExists,
        format!("cannot create `{name}`: {reason}"),
    )
    .with_fact(Fact::Namespace(name.to_string()))
}

/// The error for a name that is no alias.
pub fn alias_not_found(name: &NamespaceName) -> Error {
    Error::new(
        ErrorKind::NotFound,
        Code::AliasNotFound,
        format!("alias `{name}` was not found"),
    )
}
