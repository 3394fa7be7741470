//! The advisory objects through which servers find each other. Format: `docs/format/fleet.md`.

use std::num::NonZeroU16;

use serde::{Deserialize, Serialize};

use crate::lsm::entry::Id16;
use crate::types::role::ServerRole;
use crate::types::{NamespaceId, NamespaceName};

/// Prefix of the heartbeats, the pinned names and the queues, so that one listing has them all.
pub const FLEET: &str = "fleet/";
/// Prefix of the heartbeats.
pub const SERVERS: &str = "fleet/servers/";
/// The age, by the store's clock, at which a heartbeat or a place in a queue has expired, milliseconds.
pub const HEARTBEAT_LIFE_MS: i64 = 150_000;
/// Prefix of the empty markers of pinned namespaces.
pub const PINNED: &str = "fleet/pinned/";
/// Prefix of the empty markers of the servers that wait to commit.
pub const TURNS: &str = "fleet/turns/";
/// Prefix of the statuses of long operations.
pub const OPERATIONS: &str = "operations/";

/// The random id of a server process.
pub use crate::lsm::entry::Id16 as ServerId;

/// A heartbeat. The contents never change while the process runs.
#[derive(Debug, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The server.
    #[serde(flatten)]
    pub server: ServerRecord,
    /// The newest format level that it reads. Builds up to level 16 do not tell.
    pub format_level: Option<u16>,
}

/// The identity and the address of a server.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServerRecord {
    /// The id.
    pub id: ServerId,
    /// The name or IP address at which other servers reach it.
    pub host: String,
    /// The HTTP port, if it has one.
    #[serde(with = "zero_for_none")]
    pub port: Option<NonZeroU16>,
    /// The role.
    pub role: ServerRole,
    /// The Ed25519 key that verifies its calls, in base64.
    pub public_key: String,
}

impl ServerRecord {
    /// The port as it is stored and shown: 0 if there is none.
    pub fn port_number(&self) -> u16 {
        self.port.map_or(0, NonZeroU16::get)
    }
}

mod zero_for_none {
    use std::num::NonZeroU16;

    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(
        port: &Option<NonZeroU16>,
        serializer: S,
    ) -> Result<S::Ok, S::Error> {
        serializer.serialize_u16(port.map_or(0, NonZeroU16::get))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        deserializer: D,
    ) -> Result<Option<NonZeroU16>, D::Error> {
        u16::deserialize(deserializer).map(NonZeroU16::new)
    }
}

/// The key of a server's heartbeat.
pub fn server_key(id: ServerId) -> String {
    format!("{SERVERS}{:032x}", id.0)
}

/// Parses the key of a heartbeat.
pub fn parse_server_key(key: &str) -> Option<ServerId> {
    parse_id(key.strip_prefix(SERVERS)?)
}

/// Parses 32 lower-case hexadecimal digits.
pub fn parse_id(text: &str) -> Option<Id16> {
    let is_canonical = text.len() == 32
        && text
            .bytes()
            .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    u128::from_str_radix(text, 16)
        .ok()
        .filter(|_| is_canonical)
        .map(Id16)
}

/// The key that marks a namespace as pinned.
pub fn pinned_key(name: &NamespaceName) -> String {
    format!("{PINNED}{name}!")
}

/// Parses such a key.
pub fn parse_pinned_key(key: &str) -> Option<NamespaceName> {
    NamespaceName::parse(key.strip_prefix(PINNED)?.strip_suffix('!')?).ok()
}

/// The prefix of a namespace's queue.
pub fn queue_prefix(namespace: NamespaceId) -> String {
    format!("{TURNS}{namespace}.")
}

/// A server's place in the queue for a namespace's log, as in Lamport's bakery. The lowest goes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueuePlace {
    /// The highest number that the server saw, plus one.
    pub number: u64,
    /// Breaks ties, and keeps a late delete from removing the server's next place.
    pub nonce: u32,
    /// The server.
    pub server: ServerId,
}

impl QueuePlace {
    /// The key of its marker.
    pub fn key(self, namespace: NamespaceId) -> String {
        format!(
            "{}{}.{}.{:032x}",
            queue_prefix(namespace),
            self.number,
            self.nonce,
            self.server.0
        )
    }

    /// Parses such a key.
    pub fn parse(key: &str) -> Option<Self> {
        let mut parts = key.strip_prefix(TURNS)?.split('.').skip(1);
        Some(Self {
            number: parts.next()?.parse().ok()?,
            nonce: parts.next()?.parse().ok()?,
            server: parse_id(parts.next()?)?,
        })
    }
}

/// The status of a long operation, for polls that reach another server.
#[derive(Debug, Serialize, Deserialize)]
pub struct OperationRecord {
    /// The server that runs it.
    pub server: ServerId,
    /// The namespace that it belongs to.
    pub namespace: NamespaceName,
    /// The response to a poll.
    pub response: serde_json::Value,
}

/// The key of an operation's first or last status. They differ, so that a late write of the first cannot replace the last.
pub fn operation_key(token: Id16, has_ended: bool) -> String {
    format!(
        "{OPERATIONS}{:032x}.{}",
        token.0,
        if has_ended { "end" } else { "start" }
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn absent_port_is_stored_as_zero() {
        for number in [0, 8_080] {
            let record = ServerRecord {
                id: Id16(1),
                host: "a".to_owned(),
                port: NonZeroU16::new(number),
                role: ServerRole::default(),
                public_key: String::new(),
            };
            let json = serde_json::to_value(&record).expect("JSON");
            assert_eq!(json["port"], number);
            assert_eq!(
                serde_json::from_value::<ServerRecord>(json).expect("a record"),
                record
            );
        }
    }
}
