//! The markers by which an erasure finds what no state lists any more. None holds an id or a value of a document.
//!
//! Format: `docs/format/paths.md`.

use xxhash_rust::xxh3::xxh3_64;

use super::path;
use crate::types::{NamespaceId, NamespaceName, WalSeq};

/// A fact about the incarnations of one name, stored as the key of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ErasureMarker {
    /// A backup of `origin` was restored into `heir`.
    Restore {
        /// The incarnation that has received the documents.
        heir: NamespaceId,
        /// The incarnation that was backed up.
        origin: NamespaceId,
    },
    /// Like `Restore`, but the restore may never have been committed.
    RestoreAttempt {
        /// As in `Restore`.
        heir: NamespaceId,
        /// As in `Restore`.
        origin: NamespaceId,
    },
    /// Backups were made to another bucket, whose URL has this hash and is the content of the marker.
    Location(u64),
    /// The backups of `origin` up to `seq` may hold documents that were erased in a related namespace.
    OutdatedBackups {
        /// The incarnation that was backed up.
        origin: NamespaceId,
        /// The position of the last of these backups.
        seq: WalSeq,
    },
    /// A holder may have an erased document that no filter finds.
    Suspicion(Suspicion),
}

/// A holder within one incarnation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Suspect<'a> {
    /// The live documents.
    Namespace,
    /// The snapshot of this name.
    Snapshot(&'a str),
    /// The backup of this name.
    Backup(&'a str),
    /// All backups at this URL.
    Location(&'a str),
}

/// The record of a holder that had the id of an erased document, or could not be searched for it. Later requests no longer know the id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Suspicion {
    /// The incarnation that the holder belongs to.
    pub origin: NamespaceId,
    /// The position of the holder in the log of that incarnation.
    seq: WalSeq,
    /// The hash of the [`Suspect`].
    suspect: u64,
}

impl Suspect<'_> {
    fn hash(self) -> u64 {
        let text = match self {
            Self::Namespace => return 0,
            Self::Snapshot(name) => format!("snapshot {name}"),
            Self::Backup(name) => format!("backup {name}"),
            Self::Location(url) => url.to_owned(),
        };
        xxh3_64(text.as_bytes())
    }
}

impl Suspicion {
    /// Suspects a holder with the documents of `origin` at `seq`.
    pub fn new(origin: NamespaceId, seq: WalSeq, suspect: Suspect<'_>) -> Self {
        Self {
            origin,
            seq,
            suspect: suspect.hash(),
        }
    }

    /// Whether the suspect is the live documents of `origin`.
    pub fn is_of_namespace(self) -> bool {
        self.suspect == Suspect::Namespace.hash()
    }

    /// Whether the suspicion falls on a holder. A suspect namespace passes it on to its later snapshots and backups, while a later
    /// holder that only reuses a name is free of it.
    pub fn covers(self, origin: NamespaceId, seq: WalSeq, suspect: Suspect<'_>) -> bool {
        if self.origin != origin {
            false
        } else if self.is_of_namespace() {
            seq >= self.seq
        } else {
            self.suspect == suspect.hash() && seq <= self.seq
        }
    }
}

impl ErasureMarker {
    /// The marker of the backups at a URL.
    pub fn location(url: &str) -> Self {
        Self::Location(Suspect::Location(url).hash())
    }

    /// The key of the marker.
    pub fn key(self, name: &NamespaceName) -> String {
        let prefix = path::erasure_prefix(name);
        match self {
            Self::Restore { heir, origin } => format!("{prefix}restored.{heir}.{origin}"),
            Self::RestoreAttempt { heir, origin } => format!("{prefix}restoring.{heir}.{origin}"),
            Self::Location(hash) => format!("{prefix}location.{hash:016x}"),
            Self::OutdatedBackups { origin, seq } => {
                format!("{prefix}outdated.{origin}.{:020}", seq.0)
            }
            Self::Suspicion(Suspicion {
                origin,
                seq,
                suspect,
            }) => format!("{prefix}suspect.{origin}.{:020}.{suspect:016x}", seq.0),
        }
    }

    /// Parses a key that [`Self::key`] has built.
    pub fn parse(key: &str) -> Option<(NamespaceName, Self)> {
        let (name, marker) = key.strip_prefix(path::ERASURES)?.split_once("!/")?;
        let parse_id = |text: &str| text.parse().ok().map(NamespaceId);
        let parse_seq = |text: &str| text.parse().ok().map(WalSeq);
        let parse_hash = |text: &str| u64::from_str_radix(text, 16).ok();
        let marker = match marker.split('.').collect::<Vec<_>>()[..] {
            ["restored", heir, origin] => Self::Restore {
                heir: parse_id(heir)?,
                origin: parse_id(origin)?,
            },
            ["restoring", heir, origin] => Self::RestoreAttempt {
                heir: parse_id(heir)?,
                origin: parse_id(origin)?,
            },
            ["location", hash] => Self::Location(parse_hash(hash)?),
            ["outdated", origin, seq] => Self::OutdatedBackups {
                origin: parse_id(origin)?,
                seq: parse_seq(seq)?,
            },
            ["suspect", origin, seq, suspect] => Self::Suspicion(Suspicion {
                origin: parse_id(origin)?,
                seq: parse_seq(seq)?,
                suspect: parse_hash(suspect)?,
            }),
            _ => return None,
        };
        Some((NamespaceName::parse(name).ok()?, marker))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(number: u128) -> NamespaceId {
        NamespaceId(uuid::Uuid::from_u128(number))
    }

    #[test]
    fn markers_keep_their_keys_and_are_not_taken_for_the_mark_of_an_erasure() {
        let name = NamespaceName::parse("mail.eu").expect("a name");
        let (heir, origin, seq) = (id(1), id(2), WalSeq(7));
        let suspicion = |suspect| ErasureMarker::Suspicion(Suspicion::new(origin, seq, suspect));
        let hash = |text: &str| format!("{:016x}", xxh3_64(text.as_bytes()));
        let place = format!("{origin}.00000000000000000007");
        for (marker, key) in [
            (
                ErasureMarker::Restore { heir, origin },
                format!("restored.{heir}.{origin}"),
            ),
            (
                ErasureMarker::RestoreAttempt { heir, origin },
                format!("restoring.{heir}.{origin}"),
            ),
            (
                ErasureMarker::location("/vault"),
                format!("location.{}", hash("/vault")),
            ),
            (
                ErasureMarker::OutdatedBackups { origin, seq },
                format!("outdated.{place}"),
            ),
            (
                suspicion(Suspect::Namespace),
                format!("suspect.{place}.0000000000000000"),
            ),
            (
                suspicion(Suspect::Snapshot("a")),
                format!("suspect.{place}.{}", hash("snapshot a")),
            ),
            (
                suspicion(Suspect::Backup("a")),
                format!("suspect.{place}.{}", hash("backup a")),
            ),
        ] {
            let key = format!("erasures/mail.eu!/{key}");
            assert_eq!(marker.key(&name), key);
            assert_eq!(ErasureMarker::parse(&key), Some((name.clone(), marker)));
            assert_eq!(path::parse_erasure(&name, &key), None);
        }
        let mark = path::erasure(&name, origin, seq);
        assert_eq!(ErasureMarker::parse(&mark), None);
    }

    #[test]
    fn suspicion_passes_from_a_namespace_to_later_snapshots_and_not_to_a_reused_name() {
        let monday = Suspect::Snapshot("monday");
        let covered = |suspect, origin| {
            let suspicion = Suspicion::new(id(1), WalSeq(5), suspect);
            [4, 5, 6].map(|seq| suspicion.covers(origin, WalSeq(seq), monday))
        };
        assert_eq!(covered(Suspect::Namespace, id(1)), [false, true, true]);
        assert_eq!(covered(monday, id(1)), [true, true, false]);
        assert_eq!(covered(monday, id(2)), [false; 3]);
        assert_eq!(covered(Suspect::Backup("monday"), id(1)), [false; 3]);
    }
}
