//! The sequential specification of a name: at most one namespace, its documents, and the effects of delete and undelete.

use std::collections::BTreeMap;

use crate::history::WrittenValue;
use crate::linear::Event;

/// Documents by id.
pub(super) type Documents = BTreeMap<u64, WrittenValue>;

/// The state of a name.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(super) enum NameState {
    /// Never used.
    #[default]
    Nothing,
    /// A live namespace.
    Live {
        documents: Documents,
        /// Whether an undelete restored it; a concurrent undelete then succeeds too.
        restored: bool,
    },
    /// A deleted namespace that can be restored.
    Deleted {
        documents: Documents,
        /// The latest moment from which the grace may count, virtual milliseconds; `None` where it was purged.
        since_ms: Option<u64>,
    },
    /// A deleted namespace whose documents are gone.
    Reaped,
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

impl Event for Operation {
    type State = NameState;

    fn span(&self) -> (u64, u64) {
        (self.sent, self.answered)
    }

    fn is_unknown(&self) -> bool {
        self.heard == Observation::Unknown
    }

    fn is_read(&self) -> bool {
        matches!(
            self.heard,
            Observation::Rows(_) | Observation::NotFound | Observation::Exists
        )
    }

    fn after(&self, meaning: &NameState) -> Option<NameState> {
        match (self.request, &self.heard) {
            (Request::Create, _) => match meaning {
                NameState::Live { .. } => None,
                _ => Some(NameState::Live {
                    documents: Documents::new(),
                    restored: false,
                }),
            },
            (Request::Write { document, value }, Observation::Done | Observation::Unknown) => {
                let (mut documents, restored) = match meaning {
                    NameState::Live {
                        documents,
                        restored,
                    } => (documents.clone(), *restored),
                    // The write creates the next namespace of the name.
                    _ => (Documents::new(), false),
                };
                documents.insert(document, value);
                Some(NameState::Live {
                    documents,
                    restored,
                })
            }
            (Request::Read, Observation::Rows(rows)) => {
                let same =
                    matches!(meaning, NameState::Live { documents, .. } if documents == rows);
                same.then(|| meaning.clone())
            }
            (Request::Undelete, Observation::NotFound) => {
                (*meaning == NameState::Nothing).then(|| meaning.clone())
            }
            (_, Observation::NotFound) => {
                (!matches!(meaning, NameState::Live { .. })).then(|| meaning.clone())
            }
            (Request::Delete { purge }, Observation::Done | Observation::Unknown) => {
                match meaning {
                    NameState::Live { documents, .. } => Some(NameState::Deleted {
                        documents: documents.clone(),
                        since_ms: (!purge).then_some(self.sent_ms),
                    }),
                    _ => None,
                }
            }
            (Request::Undelete, Observation::Done | Observation::Unknown) => match meaning {
                NameState::Deleted { documents, .. } => Some(NameState::Live {
                    documents: documents.clone(),
                    restored: true,
                }),
                NameState::Live { restored: true, .. } => Some(meaning.clone()),
                _ => None,
            },
            (Request::Undelete, Observation::Exists) => {
                matches!(meaning, NameState::Live { .. }).then(|| meaning.clone())
            }
            (Request::Undelete, Observation::Gone) => match meaning {
                NameState::Reaped => Some(NameState::Reaped),
                NameState::Deleted { since_ms, .. } => {
                    let is_over = |since| self.answered_ms.saturating_sub(since) >= self.grace_ms;
                    since_ms.is_none_or(is_over).then_some(NameState::Reaped)
                }
                _ => None,
            },
            _ => None,
        }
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
        check(&operations, NameState::Nothing) == Verdict::Linearizable
    }

    const WRITE: (Request, Observation) = (
        Request::Write {
            document: 1,
            value: 7,
        },
        Observation::Done,
    );
    const DELETE: (Request, Observation) = (Request::Delete { purge: false }, Observation::Done);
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
                "a deletion undoes itself",
                vec![WRITE, DELETE, read(&[(1, 7)])],
            ),
        ];
        for (what, story) in stories {
            assert!(!is_lawful(&story), "{what}");
        }
    }
}
