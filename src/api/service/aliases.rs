//! Aliases, as a caller sees them. All permissions concern the namespace that an alias stands for.

use futures::FutureExt;

use super::Call;
use super::action::Action;
use super::caller::Caller;
use super::tenant::Tenant;
use crate::access::forbidden;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::tenancy::{AliasChange, alias_not_found};
use crate::types::NamespaceName;
use crate::wire::admin::aliases::{AliasView, Aliases};
use crate::wire::admin::page::Page;

impl Caller {
    /// Like [`admit`](Self::admit), but an alias is read from the store first, so no acknowledged switch is missed.
    ///
    /// Errors: as `admit`; `Unavailable` for an alias. Cancel safe.
    pub async fn enter(&self, name: NamespaceName, action: Action) -> Result<Tenant> {
        self.refresh_alias(&name).await?;
        self.admit(name, action)
    }

    /// Lists the aliases of the namespaces that the caller may read, by name.
    pub fn aliases(&self, page: Page) -> Call<'_, Aliases> {
        async move {
            let log = &self.service().tenancy().log;
            log.refresh().await?;
            let mut aliases: Vec<_> = log.read(|directory| {
                let aliases = directory.aliases(page.cursor.as_deref());
                aliases
                    .filter(|(_, target)| self.may_read(target))
                    .take(page.size.saturating_add(1))
                    .map(|(name, target)| AliasView::new(name, target, None))
                    .collect()
            });
            let has_more = aliases.len() > page.size;
            aliases.truncate(page.size);
            Ok(Aliases {
                next_cursor: aliases
                    .last()
                    .filter(|_| has_more)
                    .map(|alias| alias.name.clone()),
                aliases,
            })
        }
        .boxed()
    }

    /// Describes an alias. Errors: `NotFound`, also if the caller may not read its namespace.
    pub fn alias<'a>(&'a self, name: &'a NamespaceName) -> Call<'a, AliasView> {
        async move {
            let tenancy = self.service().tenancy();
            tenancy.log.refresh().await?;
            let target = tenancy
                .alias_target(name)
                .filter(|target| self.may_read(target));
            let target = target.ok_or_else(|| alias_not_found(name))?;
            Ok(AliasView::new(name.as_str(), &target, None))
        }
        .boxed()
    }

    /// Creates or switches an alias. Needs the role `admin` in its name, and in its old and its new namespace.
    pub fn put_alias(&self, change: AliasChange) -> Call<'_, AliasView> {
        async move {
            self.authorize(Action::Manage, &change.name)?;
            let quotas = self.authorize(Action::Maintain, &change.namespace)?;
            self.take_token(&change.namespace, &quotas)?;
            let check_earlier =
                |target: &NamespaceName| self.check_alias(Action::Maintain, &change.name, target);
            let earlier_target = self
                .service()
                .tenancy()
                .put_alias(self.principal(), &change, check_earlier)
                .await?;
            Ok(AliasView::new(
                change.name.as_str(),
                &change.namespace,
                earlier_target.as_ref(),
            ))
        }
        .boxed()
    }

    /// Deletes an alias, and leaves its namespace. Needs the role `admin` in both.
    pub fn delete_alias<'a>(&'a self, name: &'a NamespaceName) -> Call<'a, ()> {
        async move {
            Action::Manage.check(self.principal(), Some(name))?;
            let check_target =
                |target: &NamespaceName| self.check_alias(Action::Maintain, name, target);
            self.service()
                .tenancy()
                .remove_alias(self.name(), name, check_target)
                .await
        }
        .boxed()
    }

    /// The namespace that a name stands for, as this server last read it. Errors: `PermissionDenied`, only for an alias.
    pub(super) fn resolve(
        &self,
        name: &NamespaceName,
        action: Action,
    ) -> Result<Option<NamespaceName>> {
        let target = self.service().tenancy().alias_target(name);
        target
            .map(|target| self.check_alias(action, name, &target).map(|()| target))
            .transpose()
    }

    /// Resolves and checks the source of a branch, a copy or a merge. Errors: `PermissionDenied`, `Unavailable`.
    pub(super) async fn find_source(&self, name: &NamespaceName) -> Result<NamespaceName> {
        self.refresh_alias(name).await?;
        let source = self
            .resolve(name, Action::Inspect)?
            .unwrap_or_else(|| name.clone());
        self.authorize(Action::Inspect, &source).map(|_| source)
    }

    pub(super) async fn refresh_alias(&self, name: &NamespaceName) -> Result<()> {
        let tenancy = self.service().tenancy();
        match tenancy.alias_target(name) {
            Some(_) => Box::pin(tenancy.log.refresh()).await,
            None => Ok(()),
        }
    }

    /// Checks the role in the namespace of an alias, with an error that does not name the namespace.
    fn check_alias(
        &self,
        action: Action,
        alias: &NamespaceName,
        target: &NamespaceName,
    ) -> Result<()> {
        if self.principal().has(action.role(), target) {
            return Ok(());
        }
        // A caller without the role in the name must not learn that it is an alias.
        action.check(self.principal(), Some(alias))?;
        Err(forbidden(format!(
            "key `{}` does not have the role `{}` in the namespace that alias `{alias}` stands for: use a key with that scope",
            self.name(),
            action.role().name()
        )))
    }

    pub(super) fn may_read(&self, name: &NamespaceName) -> bool {
        self.principal().has(Action::Read.role(), name)
    }
}

impl Tenant {
    /// Refuses an operation that a switch at the wrong moment would turn against the live namespace. Errors: `InvalidRequest`.
    pub(super) fn refuse_alias(&self, verb: &str) -> Result<()> {
        self.alias().map_or(Ok(()), |alias| {
            Err(Error::invalid(format!(
                "`{alias}` is an alias: {verb} its namespace by the name `{}`, or delete the alias at /v1/aliases/{alias}",
                self.name()
            )))
        })
    }

    /// Checks that the alias of the request, if any, still stands for its namespace. Errors: `Conflict`.
    pub(super) fn confirm_alias(&self) -> Result<()> {
        let tenancy = self.caller().service().tenancy();
        match self
            .alias()
            .filter(|alias| tenancy.alias_target(alias).as_ref() != Some(self.name()))
        {
            None => Ok(()),
            Some(alias) => Err(Error::new(
                ErrorKind::Conflict,
                Code::AliasChanged,
                format!(
                    "alias `{alias}` no longer stands for `{}`: read it from the start",
                    self.name()
                ),
            )),
        }
    }
}
