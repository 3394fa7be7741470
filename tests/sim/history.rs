//! Client requests and responses in global event order: the checker's only input.

use std::collections::BTreeMap;

use elacsym_engine::types::WalSeq;

/// A document's value; each is written by one request only, so that a read names its writer.
pub(crate) type WrittenValue = u64;

/// The effect of a request on one document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    Put(WrittenValue),
    /// Applies if the document is absent.
    Insert(WrittenValue),
    /// Applies if the document is absent or its value is lower.
    PutOver(WrittenValue, WrittenValue),
    /// Applies if the document is absent or has the second value.
    PutFor(WrittenValue, WrittenValue),
    Delete,
}

impl Change {
    /// The resulting value; `None` if the condition fails.
    pub(crate) fn of(self, current: Option<WrittenValue>) -> Option<Option<WrittenValue>> {
        match (self, current) {
            (Self::Put(new), _)
            | (Self::Insert(new) | Self::PutOver(new, _) | Self::PutFor(new, _), None) => {
                Some(Some(new))
            }
            (Self::Delete, _) => Some(None),
            (Self::Insert(_), Some(_)) => None,
            (Self::PutOver(new, limit), Some(old)) => (old < limit).then_some(Some(new)),
            (Self::PutFor(new, wanted), Some(old)) => (old == wanted).then_some(Some(new)),
        }
    }

    pub(crate) fn value(self) -> Option<WrittenValue> {
        match self {
            Self::Put(new) | Self::Insert(new) | Self::PutOver(new, _) | Self::PutFor(new, _) => {
                Some(new)
            }
            Self::Delete => None,
        }
    }
}

/// The observed outcome of an operation on one document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Observation {
    /// A strong read found this.
    Read(Option<WrittenValue>),
    /// The change was acknowledged; whether its condition held.
    Done { change: Change, applied: bool },
    /// The change may have been applied, or may still be.
    Unknown(Change),
}

/// An operation on one document.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Operation {
    /// Event number of the request.
    pub(crate) sent: u64,
    /// Event number of the response; `u64::MAX` for none.
    pub(crate) answered: u64,
    pub(crate) heard: Observation,
}

/// An acknowledged write.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Ack {
    pub(crate) seq: WalSeq,
    pub(crate) answered_ms: u64,
    /// The affected documents and their new values.
    pub(crate) made: Vec<(u64, Option<WrittenValue>)>,
}

/// A whole namespace as one read saw it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NamespaceRead {
    pub(crate) by: String,
    pub(crate) sent_ms: u64,
    pub(crate) as_of: WalSeq,
    /// Maximum staleness, milliseconds; `None` if unbounded.
    pub(crate) staleness_ms: Option<u64>,
    /// The minimum sequence requested.
    pub(crate) min_seq: WalSeq,
    pub(crate) rows: BTreeMap<u64, WrittenValue>,
}

/// The history of one namespace.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// Operations by document.
    pub(crate) operations: BTreeMap<u64, Vec<Operation>>,
    pub(crate) acks: Vec<Ack>,
    pub(crate) seen: Vec<NamespaceRead>,
}

impl History {
    pub(crate) fn add(&mut self, document: u64, operation: Operation) {
        self.operations.entry(document).or_default().push(operation);
    }

    /// Changes of a document that may have happened at any sequence.
    pub(crate) fn unknown_changes(&self, document: u64) -> impl Iterator<Item = Change> + '_ {
        let operations = self.operations.get(&document);
        operations
            .into_iter()
            .flatten()
            .filter_map(|operation| match operation.heard {
                Observation::Unknown(change) => Some(change),
                Observation::Read(_) | Observation::Done { .. } => None,
            })
    }
}
