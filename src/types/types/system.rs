//! System attributes: timestamps that hide a document. A schema gains each on first use and never loses it.

use serde::{Deserialize, Serialize};

use super::{AttrId, NamespaceSchema, Timestamp};

/// The time from which a document is hidden.
pub const EXPIRES_AT: &str = "$expires_at";
/// The time of a soft delete. Requests can neither set nor read it.
pub const DELETED_AT: &str = "$deleted_at";
/// A request field that sets [`EXPIRES_AT`] relative to the time of the write.
pub const TTL_SECONDS: &str = "$ttl_seconds";

/// Whether `name` is a system attribute.
pub fn is_attribute(name: &str) -> bool {
    matches!(name, EXPIRES_AT | DELETED_AT)
}

/// Whether a request field sets the expiry.
pub fn is_expiry_field(name: &str) -> bool {
    matches!(name, EXPIRES_AT | TTL_SECONDS)
}

/// A set of hidden documents to delete.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purge {
    /// Documents that expire at or before this time.
    Expired(Timestamp),
    /// All soft-deleted documents.
    SoftDeleted,
}

/// A predicate on a system attribute: the value is set, and at most `until`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cutoff {
    /// The system attribute.
    pub attr: AttrId,
    /// The inclusive upper bound.
    pub until: Timestamp,
}

impl Purge {
    /// The predicate for these documents; `None` if the namespace never had any.
    pub fn cutoff(self, schema: &NamespaceSchema) -> Option<Cutoff> {
        let (name, until) = match self {
            Self::Expired(until) => (EXPIRES_AT, until),
            // A soft delete holds whatever the reader's clock says.
            Self::SoftDeleted => (DELETED_AT, Timestamp::MAX),
        };
        Some(Cutoff {
            attr: schema.get(name)?.id,
            until,
        })
    }
}

/// The predicates that hide documents from a reader. The default hides none.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Cutoffs {
    /// Matches expired documents.
    pub expired: Option<Cutoff>,
    /// Matches soft-deleted documents.
    pub soft_deleted: Option<Cutoff>,
}

impl Cutoffs {
    /// The predicates for a reader whose clock says `now`.
    pub fn at(schema: &NamespaceSchema, now: Timestamp) -> Self {
        Self {
            expired: Purge::Expired(now).cutoff(schema),
            soft_deleted: Purge::SoftDeleted.cutoff(schema),
        }
    }

    /// Iterates over the predicates that are set.
    pub fn iter(self) -> impl Iterator<Item = Cutoff> {
        self.expired.into_iter().chain(self.soft_deleted)
    }

    /// Whether no document can be hidden.
    pub fn is_empty(self) -> bool {
        self == Self::default()
    }
}
