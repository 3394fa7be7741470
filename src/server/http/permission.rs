//! The permission of a route, which is checked before the body is read. Each operation of the service checks its own again.

use elacsym_api::Action;

use crate::format::access::Role;

/// The permission that a route needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Permission {
    /// None: probes, scrapers and a browser that loads the console carry no key.
    Public,
    /// Any valid key.
    Key,
    /// An action in the namespace of the path.
    InPath(Action),
    /// An action in a namespace that the handler finds in the request, and admits.
    InBody(Action),
    /// The role `admin` in the namespace of the path, whatever its status and quotas.
    Owner,
    /// The role `admin` in all namespaces.
    Operator,
}

impl Permission {
    /// Whether it needs more than the role `read`.
    pub(super) fn exceeds_reading(self) -> bool {
        match self {
            Self::Public | Self::Key => false,
            Self::InPath(action) | Self::InBody(action) => action.role() != Role::Read,
            Self::Owner | Self::Operator => true,
        }
    }

    /// Whether calls are written to the audit log.
    pub(super) fn is_administrative(self) -> bool {
        match self {
            Self::Public | Self::Key => false,
            Self::InPath(action) | Self::InBody(action) => action.role() >= Role::Admin,
            Self::Owner | Self::Operator => true,
        }
    }
}
