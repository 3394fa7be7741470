//! The actions that operations need, and their checks against a principal. Pure.

use crate::access::{Principal, forbidden};
use crate::error::Result;
use crate::format::access::Role;
use crate::types::NamespaceName;

/// A kind of access to a namespace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Reads under a row security policy, if there is one.
    Read,
    /// Reads or describes all documents, which a row security policy forbids.
    Inspect,
    /// Changes documents or the schema.
    Write,
    /// Administers the namespace without changing it.
    Maintain,
    /// Administers the namespace and changes it.
    Manage,
    /// Erases documents, and with them the history.
    Erase,
}

impl Action {
    /// The least role that allows the action.
    pub fn role(self) -> Role {
        match self {
            Self::Read | Self::Inspect => Role::Read,
            Self::Write => Role::Write,
            Self::Maintain | Self::Manage => Role::Admin,
            Self::Erase => Role::Erase,
        }
    }

    pub(super) fn is_change(self) -> bool {
        matches!(self, Self::Write | Self::Manage | Self::Erase)
    }

    /// Checks the action in a namespace, or else in any. The error does not depend on whether the namespace exists.
    pub(super) fn check(self, principal: &Principal, name: Option<&NamespaceName>) -> Result<()> {
        let (role, key) = (self.role(), principal.label());
        if !name.map_or_else(
            || principal.has_anywhere(role),
            |name| principal.has(role, name),
        ) {
            let scope = name.map_or("any namespace".to_owned(), |name| {
                format!("namespace `{name}`")
            });
            let advice = principal.advice_without(role);
            return Err(forbidden(format!(
                "key `{key}` does not have the role `{}` in {scope}: {advice}",
                role.name()
            )));
        }
        if self == Self::Inspect && principal.policy.is_some() {
            return Err(forbidden(format!(
                "key `{key}` has a filter or hidden attributes, but this request concerns all documents: use a key without them"
            )));
        }
        Ok(())
    }
}

/// Checks that a principal is an operator. `subject` names the request or option.
pub(super) fn check_operator(principal: &Principal, subject: &str) -> Result<()> {
    if principal.is_operator() {
        return Ok(());
    }
    Err(forbidden(format!(
        "{subject} needs the role `admin` in `*`, which key `{}` does not have",
        principal.label()
    )))
}
