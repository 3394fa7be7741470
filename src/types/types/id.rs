//! Names and ids, validated once.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::limits;
use crate::error::{Code, Error, Result};

/// A namespace's public name: `[A-Za-z0-9-_.]{1,128}`, not `.` or `..`.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct NamespaceName(Arc<str>);

impl TryFrom<String> for NamespaceName {
    type Error = Error;

    fn try_from(name: String) -> Result<Self> {
        Self::parse(&name)
    }
}

impl NamespaceName {
    /// Validates a name. Errors: `InvalidRequest`.
    pub fn parse(name: &str) -> Result<Self> {
        let is_valid_length = (1..=limits::NAMESPACE_NAME_BYTES_MAX).contains(&name.len());
        if is_valid_length && name.bytes().all(Self::allows) && name != "." && name != ".." {
            Ok(Self(name.into()))
        } else {
            Err(Error::new(
                crate::error::ErrorKind::InvalidRequest,
                Code::InvalidNamespaceName,
                format!(
                    "invalid namespace name `{}`: expected 1 to {} characters of A-Z a-z 0-9 - _ . other than `.` and `..`",
                    name.chars().take(200).collect::<String>(),
                    limits::NAMESPACE_NAME_BYTES_MAX
                ),
            ))
        }
    }

    /// Whether a name may contain this byte.
    pub fn allows(byte: u8) -> bool {
        byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.')
    }

    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for NamespaceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The id of one incarnation of a namespace: random, so that a re-created name never sees old objects.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NamespaceId(pub Uuid);

impl fmt::Display for NamespaceId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.as_hyphenated().fmt(f)
    }
}

/// The one kind of id a namespace has, inferred from its first write or declared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IdKind {
    /// Unsigned 64-bit integer.
    Uint,
    /// UUID, declared as `{"id": "uuid"}`.
    Uuid,
    /// Text of at most 64 bytes.
    String,
}

impl IdKind {
    /// The name the API uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Uint => "uint",
            Self::Uuid => "uuid",
            Self::String => "string",
        }
    }
}

/// A document's id. The order is that of `order by id`: numbers by value, uuids and text by bytes.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DocId {
    /// Unsigned 64-bit integer.
    Uint(u64),
    /// UUID.
    Uuid(Uuid),
    /// Text of at most 64 bytes.
    String(Box<str>),
}

/// Validates the name of a snapshot or backup, which follows the rule for namespaces. Errors: `InvalidRequest`.
pub fn validate_name(what: &str, name: &str) -> Result<()> {
    NamespaceName::parse(name).map(drop).map_err(|_| {
        Error::invalid(format!(
            "invalid {what} name `{}`: expected 1 to {} characters of A-Z a-z 0-9 - _ . other than `.` and `..`",
            name.chars().take(200).collect::<String>(),
            limits::NAMESPACE_NAME_BYTES_MAX
        ))
    })
}

/// A borrowed document id, ordered like [`DocId`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum IdRef<'a> {
    /// Unsigned 64-bit integer.
    Uint(u64),
    /// UUID.
    Uuid(Uuid),
    /// Text.
    String(&'a str),
}

impl From<IdRef<'_>> for DocId {
    fn from(id: IdRef<'_>) -> Self {
        match id {
            IdRef::Uint(id) => Self::Uint(id),
            IdRef::Uuid(id) => Self::Uuid(id),
            IdRef::String(id) => Self::String(id.into()),
        }
    }
}

impl DocId {
    /// Borrows the id.
    pub fn as_id_ref(&self) -> IdRef<'_> {
        match self {
            Self::Uint(id) => IdRef::Uint(*id),
            Self::Uuid(id) => IdRef::Uuid(*id),
            Self::String(id) => IdRef::String(id),
        }
    }

    /// The id's kind.
    pub fn kind(&self) -> IdKind {
        match self {
            Self::Uint(_) => IdKind::Uint,
            Self::Uuid(_) => IdKind::Uuid,
            Self::String(_) => IdKind::String,
        }
    }
}

impl fmt::Display for DocId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Uint(id) => id.fmt(f),
            Self::Uuid(id) => id.as_hyphenated().fmt(f),
            Self::String(id) => f.write_str(id),
        }
    }
}
