//! Small records, stored as JSON in the common envelope: the store record, name records, birth records, hints and pins.
//!
//! Format: `docs/format/records.md`.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::frame::{self, ObjectKind};
use super::json;
use super::path::KeyKind;
use crate::error::Result;
use crate::lsm::entry::Id16;
use crate::lsm::{State, checkpoint, erasure, settings, vector_index};
use crate::types::encryption::{self, EncryptionKey};
use crate::types::{NamespaceId, Timestamp};

/// `STORE`: the identity of the bucket.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoreRecord {
    /// Random id of the store.
    pub store: NamespaceId,
    /// Version of the conformance checks that the store has passed.
    pub conformance: u32,
    /// The format level of the store, if it is above [`frame::UNRECORDED_LEVEL`]. No build that lacks this level starts on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<u16>,
}

impl StoreRecord {
    /// The record of a store whose objects may have any level up to `format_level`.
    pub fn at_level(self, format_level: u16) -> Self {
        let level = (format_level > frame::UNRECORDED_LEVEL).then_some(format_level);
        Self { level, ..self }
    }

    /// The newest level that the store's objects may have.
    pub fn format_level(&self) -> u16 {
        self.level.unwrap_or(frame::UNRECORDED_LEVEL)
    }
}

/// A record in the history of a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "record", rename_all = "snake_case", deny_unknown_fields)]
pub enum NameRecord {
    /// Binds the name to an incarnation.
    Created {
        /// The incarnation.
        namespace: NamespaceId,
    },
    /// Unbinds the name.
    Dropped {
        /// The dropped incarnation.
        namespace: NamespaceId,
    },
    /// Rebinds the name to an undeleted incarnation.
    Restored {
        /// The incarnation.
        namespace: NamespaceId,
    },
}

/// A namespace's birth record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "genesis", rename_all = "snake_case", deny_unknown_fields)]
pub enum Genesis {
    /// Created empty, or as a copy.
    Created {
        /// The original name; informational only.
        name: String,
    },
    /// Created as a branch.
    Branched {
        /// The original name; informational only.
        name: String,
        /// The namespace that may hold its pin.
        parent: NamespaceId,
    },
    /// Created in either way, under a customer's key.
    Encrypted {
        /// The original name; informational only.
        name: String,
        /// The source, if it is a branch.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        parent: Option<NamespaceId>,
        /// The key, for writers that have no state of the namespace.
        key: EncryptionKey,
    },
}

impl Genesis {
    /// Chooses the variant.
    pub fn new(name: String, parent: Option<NamespaceId>, key: Option<EncryptionKey>) -> Self {
        match (parent, key) {
            (_, Some(key)) => Self::Encrypted { name, parent, key },
            (Some(parent), None) => Self::Branched { name, parent },
            (None, None) => Self::Created { name },
        }
    }

    /// The customer's key, if the namespace has one.
    pub fn key(&self) -> Option<&EncryptionKey> {
        match self {
            Self::Created { .. } | Self::Branched { .. } => None,
            Self::Encrypted { key, .. } => Some(key),
        }
    }

    /// The original name.
    pub fn name(&self) -> &str {
        match self {
            Self::Created { name } | Self::Branched { name, .. } | Self::Encrypted { name, .. } => {
                name
            }
        }
    }

    /// The source, if the namespace is a branch.
    pub fn parent(&self) -> Option<NamespaceId> {
        match self {
            Self::Created { .. } => None,
            Self::Branched { parent, .. } => Some(*parent),
            Self::Encrypted { parent, .. } => *parent,
        }
    }
}

/// A pin: the objects that a branch needs of its source, which may itself have borrowed some of them. It only ever shrinks.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Pin {
    /// The keys of the objects.
    pub objects: BTreeSet<String>,
}

/// The advisory hint of a name: its incarnation and a recent state.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Hint {
    /// The incarnation.
    pub namespace: NamespaceId,
    /// The newest state when the hint was written.
    pub state: State,
}

/// A quarantine marker: an advisory record of a corrupt object. No decision depends on it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Marker {
    /// The key of the object.
    pub object: String,
    /// The object's kind, inferred from its key.
    pub kind: KeyKind,
    /// Byte offset of the corruption, if known.
    pub offset: Option<u64>,
    /// The expected value.
    pub expected: Option<String>,
    /// The actual value.
    pub found: Option<String>,
    /// The full error message.
    pub error: String,
    /// Detection time, on the reporting server's clock.
    pub at: Timestamp,
    /// The reporting server's random id, which also appears in its log.
    pub node: Id16,
}

/// A value with an object kind of its own.
pub trait Record: Serialize + DeserializeOwned {
    /// The object kind in the envelope.
    const KIND: ObjectKind;

    /// The format level that a reader must know.
    fn level(&self) -> u16 {
        frame::LEVEL
    }
}

impl Record for StoreRecord {
    const KIND: ObjectKind = ObjectKind::Store;

    fn level(&self) -> u16 {
        self.level.unwrap_or(frame::LEVEL)
    }
}
impl Record for NameRecord {
    const KIND: ObjectKind = ObjectKind::Name;

    fn level(&self) -> u16 {
        match self {
            Self::Created { .. } | Self::Dropped { .. } => 1,
            Self::Restored { .. } => 2,
        }
    }
}
impl Record for Genesis {
    const KIND: ObjectKind = ObjectKind::Genesis;

    fn level(&self) -> u16 {
        match self {
            Self::Created { .. } => frame::LEVEL,
            Self::Branched { .. } => checkpoint::LEVEL,
            Self::Encrypted { .. } => encryption::LEVEL,
        }
    }
}
impl Record for Pin {
    const KIND: ObjectKind = ObjectKind::Pin;

    fn level(&self) -> u16 {
        checkpoint::LEVEL
    }
}
impl Record for Hint {
    const KIND: ObjectKind = ObjectKind::Hint;

    fn level(&self) -> u16 {
        self.state.level()
    }
}
impl Record for Marker {
    const KIND: ObjectKind = ObjectKind::Marker;
}

impl Record for State {
    const KIND: ObjectKind = ObjectKind::Manifest;

    fn level(&self) -> u16 {
        let log_level = match (self.slot_hash, self.restored) {
            _ if self.erasure.is_some() => erasure::LEVEL,
            _ if !self.positions.is_empty() => crate::types::position::LEVEL,
            _ if self.loaded_at.is_some() => crate::lsm::load::LEVEL,
            _ if self.level >= checkpoint::LEVEL.into() => checkpoint::LEVEL,
            (Some(_), _) => 3,
            (None, Some(_)) => 2,
            (None, None) => 1,
        };
        let segments = self.segments.iter().map(|segment| &**segment);
        let index_level = vector_index::required_level(segments);
        let log_level = log_level.max(settings::required_level(&self.config));
        self.schema.level().max(log_level).max(index_level)
    }
}

/// Encodes a record canonically: fields in declared order, maps sorted, no white space.
pub fn encode<R: Record>(record: &R) -> Vec<u8> {
    let json = json::encode(record).expect("records have string keys and finite numbers only");
    frame::seal_at(R::KIND, record.level(), &json)
}

/// Decodes and verifies a record. Errors: `Corrupted`; `Unavailable` for an unknown format.
pub fn decode<R: Record>(key: &str, bytes: &[u8]) -> Result<R> {
    let (level, payload) = frame::open_any(key, R::KIND, bytes)?;
    let record: R = json::decode(key, "payload", payload)?;
    frame::check_level(key, level, record.level())?;
    Ok(record)
}
