//! The sequential specification of a name: at most one namespace, its documents, and the effects of delete and undelete.

use std::collections::BTreeMap;

use crate::history::WrittenValue;
use crate::linear::Event;

/// Documents by id.
pub(super) type Documents = BTreeMap<u64, WrittenValue>;

/// The state of a name, which is unused by default.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(super) struct NameState {
    /// The documents of the live namespace.
    live: Option<Documents>,
    /// Whether an undelete restored it; a concurrent undelete then succeeds too.
    is_restored: bool,
    /// The deleted namespaces, oldest first.
    deleted: Vec<Deletion>,
}

/// A deleted namespace.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Deletion {
    documents: Documents,
    /// The latest moment from which the grace may count, virtual milliseconds.
    since_ms: u64,
    /// The event number of the first response to a purge of it.
    purged_at: Option<u64>,
}

/// Request of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Request {
    Write {
        document: u64,
        value: WrittenValue,
    },
    /// The first step of a write to a name without a namespace: the namespace is there, and empty.
    Create,
    Read,
    Delete {
        purge: bool,
    },
    Undelete,
}

/// The response that a client observed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Observation {
    /// Done.
    Done,
    /// All documents of the namespace.
    Rows(Documents),
    /// 404: no such namespace.
    NotFound,
    /// 409: the name is taken.
    Exists,
    /// 410: the grace is over.
    Gone,
    /// The outcome is unknown.
    Unknown,
}

/// A request to a name.
#[derive(Debug, Clone)]
pub(super) struct Operation {
    pub(super) by: String,
    pub(super) request: Request,
    pub(super) heard: Observation,
    /// Event numbers.
    pub(super) sent: u64,
    pub(super) answered: u64,
    /// Virtual milliseconds.
    pub(super) sent_ms: u64,
    pub(super) answered_ms: u64,
    /// Minimum time for which a deleted namespace can be restored, milliseconds.
    pub(super) grace_ms: u64,
}

impl Operation {
    /// Whether a deleted namespace may be gone when this is answered.
    fn may_be_gone(&self, deletion: &Deletion) -> bool {
        deletion.purged_at.is_some()
            || self.answered_ms.saturating_sub(deletion.since_ms) >= self.grace_ms
    }

    fn after_delete(&self, state: &NameState, purge: bool) -> Option<NameState> {
        let mut deleted = state.deleted.clone();
        match &state.live {
            Some(documents) => deleted.push(Deletion {
                documents: documents.clone(),
                since_ms: self.sent_ms,
                purged_at: None,
            }),
            None if purge => {}
            None => return None,
        }
        if purge {
            let last = deleted.last_mut()?;
            last.purged_at = Some(last.purged_at.unwrap_or(u64::MAX).min(self.answered));
        }
        Some(NameState {
            deleted,
            ..NameState::default()
        })
    }
}

impl Event for Operation {
    type State = NameState;

    fn span(&self) -> (u64, u64) {
        (self.sent, self.answered)
    }

    fn is_unknown(&self) -> bool {
        self.heard == Observation::Unknown
    }

    fn is_read(&self) -> bool {
        !matches!(self.heard, Observation::Done | Observation::Unknown)
    }

    fn after(&self, state: &NameState) -> Option<NameState> {
        let is_live = state.live.is_some();
        let mut after = state.clone();
        let fits = match (self.request, &self.heard) {
            (Request::Create, _) => {
                after.live = Some(Documents::new());
                !is_live
            }
            (Request::Write { document, value }, Observation::Done | Observation::Unknown) => {
                // The write may create the next namespace of the name.
                after.live.get_or_insert_default().insert(document, value);
                true
            }
            (Request::Read, Observation::Rows(rows)) => state.live.as_ref() == Some(rows),
            (Request::Undelete, Observation::NotFound) => *state == NameState::default(),
            (Request::Delete { purge: true }, Observation::NotFound) => {
                let last = state.deleted.last();
                !is_live && last.is_none_or(|deletion| self.may_be_gone(deletion))
            }
            (_, Observation::NotFound) => !is_live,
            (Request::Delete { purge }, Observation::Done | Observation::Unknown) => {
                return self.after_delete(state, purge);
            }
            (Request::Undelete, Observation::Done | Observation::Unknown) => state.is_restored,
            (Request::Undelete, Observation::Exists) => is_live,
            (Request::Undelete, Observation::Gone) => {
                let mut deleted = state.deleted.iter();
                !is_live
                    && !state.deleted.is_empty()
                    && deleted.all(|deletion| self.may_be_gone(deletion))
            }
            _ => false,
        };
        fits.then_some(after)
    }

    /// An undelete restores the last deleted namespace that is not gone.
    fn alternatives(&self, state: &NameState) -> Vec<NameState> {
        let mut states = Vec::new();
        if self.request != Request::Undelete || self.is_read() || state.live.is_some() {
            return states;
        }
        for (at, deletion) in state.deleted.iter().enumerate().rev() {
            if deletion
                .purged_at
                .is_none_or(|answered| self.sent < answered)
            {
                states.push(NameState {
                    live: Some(deletion.documents.clone()),
                    is_restored: true,
                    deleted: state.deleted[..at].to_vec(),
                });
            }
            if !self.may_be_gone(deletion) {
                break;
            }
        }
        states
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::linear::{Verdict, check};

    /// Plays operations one after the other, a second each, with a grace of three seconds.
    fn is_lawful(story: &[(Request, Observation)]) -> bool {
        let operations: Vec<Operation> = (0..)
            .zip(story)
            .map(|(at, (request, heard))| Operation {
                by: "a client".to_owned(),
                request: *request,
                heard: heard.clone(),
                sent: at * 2,
                answered: at * 2 + 1,
                sent_ms: at * 1_000,
                answered_ms: at * 1_000,
                grace_ms: 3_000,
            })
            .collect();
        check(&operations, NameState::default()) == Verdict::Linearizable
    }

    const WRITE: (Request, Observation) = (
        Request::Write {
            document: 1,
            value: 7,
        },
        Observation::Done,
    );
    const DELETE: (Request, Observation) = (Request::Delete { purge: false }, Observation::Done);
    const PURGE: (Request, Observation) = (Request::Delete { purge: true }, Observation::Done);
    const STRAY: (Request, Observation) = (
        Request::Write {
            document: 2,
            value: 8,
        },
        Observation::Done,
    );
    const UNDELETE: (Request, Observation) = (Request::Undelete, Observation::Done);

    fn read(rows: &[(u64, WrittenValue)]) -> (Request, Observation) {
        (
            Request::Read,
            Observation::Rows(rows.iter().copied().collect()),
        )
    }

    #[test]
    fn checker_accepts_valid_delete_and_undelete_histories() {
        let gone = (Request::Undelete, Observation::Gone);
        let absent = (Request::Read, Observation::NotFound);
        let wait = || absent.clone();
        let stories = [
            vec![
                (Request::Undelete, Observation::NotFound),
                WRITE,
                read(&[(1, 7)]),
            ],
            vec![WRITE, DELETE, absent.clone(), UNDELETE, read(&[(1, 7)])],
            vec![WRITE, DELETE, wait(), wait(), gone.clone(), gone],
            vec![WRITE, (Request::Undelete, Observation::Exists), DELETE],
            vec![WRITE, DELETE, STRAY, PURGE, UNDELETE, read(&[(1, 7)])],
        ];
        for story in stories {
            assert!(is_lawful(&story), "{story:?}");
        }
    }

    #[test]
    fn checker_rejects_lost_documents_and_spontaneous_undeletes() {
        let stories = [
            ("a write is lost", vec![WRITE, read(&[])]),
            (
                "an undelete does not stay",
                vec![
                    WRITE,
                    DELETE,
                    UNDELETE,
                    (Request::Read, Observation::NotFound),
                ],
            ),
            (
                "an undelete brings back nothing",
                vec![WRITE, DELETE, UNDELETE, read(&[])],
            ),
            (
                "the documents went before the grace was over",
                vec![WRITE, DELETE, (Request::Undelete, Observation::Gone)],
            ),
            (
                "the grace counts from an earlier deletion",
                vec![
                    WRITE,
                    DELETE,
                    UNDELETE,
                    DELETE,
                    (Request::Undelete, Observation::Gone),
                ],
            ),
            (
                "a purge misses a deleted namespace",
                vec![WRITE, DELETE, (PURGE.0, Observation::NotFound)],
            ),
            (
                "a purge is undone",
                vec![WRITE, DELETE, STRAY, PURGE, UNDELETE, read(&[(2, 8)])],
            ),
            (
                "a deletion undoes itself",
                vec![WRITE, DELETE, read(&[(1, 7)])],
            ),
        ];
        for (what, story) in stories {
            assert!(!is_lawful(&story), "{what}");
        }
    }
}
