//! The register of one document: its value after each operation, and the operations that a value allows.

use crate::history::{Observation, Operation, WrittenValue};
use crate::linear::Event;

impl Event for Operation {
    type State = Option<WrittenValue>;

    fn span(&self) -> (u64, u64) {
        (self.sent, self.answered)
    }

    fn is_unknown(&self) -> bool {
        matches!(self.heard, Observation::Unknown(_))
    }

    fn is_read(&self) -> bool {
        matches!(
            self.heard,
            Observation::Read(_) | Observation::Done { applied: false, .. }
        )
    }

    fn after(&self, value: &Option<WrittenValue>) -> Option<Option<WrittenValue>> {
        match self.heard {
            Observation::Read(found) => (found == *value).then_some(*value),
            Observation::Done {
                change,
                applied: true,
            }
            | Observation::Unknown(change) => change.of(*value),
            Observation::Done {
                change,
                applied: false,
            } => change.of(*value).is_none().then_some(*value),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::Change;
    use crate::linear::{Verdict, check};

    fn operation(sent: u64, answered: u64, heard: Observation) -> Operation {
        Operation {
            sent,
            answered,
            heard,
        }
    }

    fn done(change: Change) -> Observation {
        Observation::Done {
            change,
            applied: true,
        }
    }

    fn refused(change: Change) -> Observation {
        Observation::Done {
            change,
            applied: false,
        }
    }

    fn is_linearizable(operations: &[Operation]) -> bool {
        check(operations, None) == Verdict::Linearizable
    }

    #[test]
    fn register_model_accepts_overlapping_operations_in_either_order() {
        let write = operation(1, 10, done(Change::Put(1)));
        for found in [None, Some(1)] {
            assert!(is_linearizable(&[
                write,
                operation(2, 9, Observation::Read(found))
            ]));
        }
    }

    #[test]
    fn register_model_rejects_lost_stale_and_invented_values() {
        let write = |at: u64, value| operation(at, at + 1, done(Change::Put(value)));
        let read = |at: u64, found| operation(at, at + 1, Observation::Read(found));
        let wrong = [
            ("lost", vec![write(1, 1), read(3, None)]),
            ("stale", vec![write(1, 1), write(3, 2), read(5, Some(1))]),
            ("invented", vec![write(1, 1), read(3, Some(9))]),
            (
                "goes back",
                vec![
                    write(1, 1),
                    operation(3, 20, done(Change::Put(2))),
                    read(5, Some(2)),
                    read(7, Some(1)),
                ],
            ),
            (
                "deleted twice by one delete",
                vec![
                    write(1, 1),
                    operation(3, 40, done(Change::Delete)),
                    read(5, None),
                    write(7, 2),
                    read(9, None),
                ],
            ),
        ];
        for (name, operations) in wrong {
            assert!(!is_linearizable(&operations), "{name}");
        }
    }

    #[test]
    fn register_model_applies_a_write_of_unknown_outcome_at_most_once() {
        let unknown = operation(1, u64::MAX, Observation::Unknown(Change::Put(1)));
        let read = |at: u64, found| operation(at, at + 1, Observation::Read(found));
        let write = |at: u64, value| operation(at, at + 1, done(Change::Put(value)));
        assert!(is_linearizable(&[unknown, read(3, None)]), "never");
        assert!(
            is_linearizable(&[unknown, read(3, None), read(5, Some(1))]),
            "late"
        );
        let twice = [unknown, read(3, Some(1)), write(5, 2), read(7, Some(1))];
        assert!(!is_linearizable(&twice), "twice");
    }

    #[test]
    fn register_model_verifies_the_outcomes_of_conditional_writes() {
        let put = operation(1, 2, done(Change::Put(5)));
        assert!(is_linearizable(&[
            put,
            operation(3, 4, refused(Change::Insert(6)))
        ]));
        assert!(!is_linearizable(&[
            put,
            operation(3, 4, done(Change::Insert(6)))
        ]));
        assert!(is_linearizable(&[
            put,
            operation(3, 4, done(Change::PutFor(6, 5)))
        ]));
        assert!(!is_linearizable(&[
            put,
            operation(3, 4, refused(Change::PutFor(6, 5)))
        ]));
        let both_win = [
            put,
            operation(3, 9, done(Change::PutFor(6, 5))),
            operation(4, 8, done(Change::PutFor(7, 5))),
        ];
        assert!(!is_linearizable(&both_win));
    }
}
