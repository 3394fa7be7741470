//! Tests of the finder's decisions in isolation.

mod own_hints;
mod schedule;

use uuid::Uuid;

use super::tails::OpenTail;
use crate::format::dirty::{DirtyHint, DirtyNamespace};
use crate::types::{NamespaceId, NamespaceName, WalSeq};

fn id(n: u128) -> NamespaceId {
    NamespaceId(Uuid::from_u128(n))
}

fn name() -> NamespaceName {
    NamespaceName::parse("books").expect("a legal name")
}

fn hint(ids: impl IntoIterator<Item = u128>) -> DirtyHint {
    let namespaces = ids.into_iter().map(|n| DirtyNamespace {
        namespace: id(n),
        name: name(),
        waited_ms: 0,
    });
    DirtyHint {
        namespaces: namespaces.collect(),
    }
}

fn tail(n: u128, flushed: u64, waits_since_ms: Option<u64>) -> (NamespaceId, OpenTail) {
    let tail = OpenTail {
        name: name(),
        flushed: WalSeq(flushed),
        waits_since_ms,
    };
    (id(n), tail)
}
