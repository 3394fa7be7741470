//! The sequential specification of a name: at most one namespace, its documents, and the effects of delete and undelete.

use std::collections::BTreeMap;

use crate::history::Written;
use crate::linear::Event;

/// Documents by id.
pub(super) type Documents = BTreeMap<u64, Written>;

/// The state of a name.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Default)]
pub(super) enum Meaning {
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
        value: Written,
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
pub(super) enum Heard {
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
    pub(super) heard: Heard,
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
    type State = Meaning;

    fn span(&self) -> (u64, u64) {
        (self.sent, self.answered)
    }

    fn is_unknown(&self) -> bool {
        self.heard == Heard::Unknown
    }

    fn is_read(&self) -> bool {
        matches!(self.heard, Heard::Rows(_) | Heard::NotFound | Heard::Exists)
    }

    fn after(&self, meaning: &Meaning) -> Option<Meaning> {
        match (self.request, &self.heard) {
            (Request::Create, _) => match meaning {
                Meaning::Live { .. } => None,
                _ => Some(Meaning::Live {
                    documents: Documents::new(),
                    restored: false,
                }),
            },
            (Request::Write { document, value }, Heard::Done | Heard::Unknown) => {
                let (mut documents, restored) = match meaning {
                    Meaning::Live {
                        documents,
                        restored,
                    } => (documents.clone(), *restored),
                    // The write creates the next namespace of the name.
                    _ => (Documents::new(), false),
                };
                documents.insert(document, value);
                Some(Meaning::Live {
                    documents,
                    restored,
                })
            }
            (Request::Read, Heard::Rows(rows)) => {
                let same = matches!(meaning, Meaning::Live { documents, .. } if documents == rows);
                same.then(|| meaning.clone())
            }
            (Request::Undelete, Heard::NotFound) => {
                (*meaning == Meaning::Nothing).then(|| meaning.clone())
            }
            (_, Heard::NotFound) => {
                (!matches!(meaning, Meaning::Live { .. })).then(|| meaning.clone())
            }
            (Request::Delete { purge }, Heard::Done | Heard::Unknown) => match meaning {
                Meaning::Live { documents, .. } => Some(Meaning::Deleted {
                    documents: documents.clone(),
                    since_ms: (!purge).then_some(self.sent_ms),
                }),
                _ => None,
            },
            (Request::Undelete, Heard::Done | Heard::Unknown) => match meaning {
                Meaning::Deleted { documents, .. } => Some(Meaning::Live {
                    documents: documents.clone(),
                    restored: true,
                }),
                Meaning::Live { restored: true, .. } => Some(meaning.clone()),
                _ => None,
            },
            (Request::Undelete, Heard::Exists) => {
                matches!(meaning, Meaning::Live { .. }).then(|| meaning.clone())
            }
            (Request::Undelete, Heard::Gone) => match meaning {
                Meaning::Reaped => Some(Meaning::Reaped),
                Meaning::Deleted { since_ms, .. } => {
                    let is_over = |since| self.answered_ms.saturating_sub(since) >= self.grace_ms;
                    since_ms.is_none_or(is_over).then_some(Meaning::Reaped)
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
    fn is_lawful(story: &[(Request, Heard)]) -> bool {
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
        check(&operations, Meaning::Nothing) == Verdict::Linearizable
    }

    const WRITE: (Request, Heard) = (
        Request::Write {
            document: 1,
            value: 7,
        },
        Heard::Done,
    );
    const DELETE: (Request, Heard) = (Request::Delete { purge: false }, Heard::Done);
    const UNDELETE: (Request, Heard) = (Request::Undelete, Heard::Done);

    fn read(rows: &[(u64, Written)]) -> (Request, Heard) {
        (Request::Read, Heard::Rows(rows.iter().copied().collect()))
    }

    #[test]
    fn name_may_mean_what_each_request_made_of_it() {
        let gone = (Request::Undelete, Heard::Gone);
        let absent = (Request::Read, Heard::NotFound);
        let wait = || absent.clone();
        let stories = [
            vec![(Request::Undelete, Heard::NotFound), WRITE, read(&[(1, 7)])],
            vec![WRITE, DELETE, absent.clone(), UNDELETE, read(&[(1, 7)])],
            vec![WRITE, DELETE, wait(), wait(), gone.clone(), gone],
            vec![WRITE, (Request::Undelete, Heard::Exists), DELETE],
        ];
        for story in stories {
            assert!(is_lawful(&story), "{story:?}");
        }
    }

    #[test]
    fn name_cannot_lose_documents_or_come_back_by_itself() {
        let stories = [
            ("a write is lost", vec![WRITE, read(&[])]),
            (
                "an undelete does not stay",
                vec![WRITE, DELETE, UNDELETE, (Request::Read, Heard::NotFound)],
            ),
            (
                "an undelete brings back nothing",
                vec![WRITE, DELETE, UNDELETE, read(&[])],
            ),
            (
                "the documents went before the grace was over",
                vec![WRITE, DELETE, (Request::Undelete, Heard::Gone)],
            ),
            (
                "the grace counts from an earlier deletion",
                vec![
                    WRITE,
                    DELETE,
                    UNDELETE,
                    DELETE,
                    (Request::Undelete, Heard::Gone),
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
