//! Invariants of a namespace's history besides linearizability: totally ordered sequences, one state per sequence, no phantom
//! values, and bounded staleness.

use std::collections::BTreeMap;

use elacsym_engine::types::WalSeq;

use crate::history::{Change, History, NamespaceRead, Observation, WrittenValue};
use crate::linear::{self, Verdict};

/// Finds invariant violations in a history. `one_log`: the namespace was never dropped, so a sequence identifies one state.
pub(crate) fn violations(name: &str, history: &History, one_log: bool) -> Vec<String> {
    let mut found = Vec::new();
    for (document, operations) in &history.operations {
        match linear::check(operations, None) {
            Verdict::Linearizable => {}
            verdict => found.push(format!(
                "document {document} of `{name}` is not linearizable: {verdict:?} in {}",
                operations
                    .iter()
                    .map(|operation| format!("\n    {operation:?}"))
                    .collect::<String>()
            )),
        }
    }
    found.extend(phantoms(name, history));
    if one_log {
        found.extend(two_states_of_one_sequence(name, history));
        for seen in &history.seen {
            found.extend(out_of_order(name, history, seen));
            found.extend(too_old(name, history, seen));
        }
    }
    found
}

/// Finds values that were never written to their document, at any consistency level.
fn phantoms(name: &str, history: &History) -> Vec<String> {
    let mut found = Vec::new();
    for seen in &history.seen {
        for (document, value) in &seen.rows {
            let changes = history.operations.get(document).into_iter().flatten();
            let written = changes
                .filter_map(|operation| match operation.heard {
                    Observation::Done { change, .. } | Observation::Unknown(change) => {
                        change.value()
                    }
                    Observation::Read(_) => None,
                })
                .any(|written| written == *value);
            if !written {
                found.push(format!(
                    "document {document} of `{name}` shows {value} to {}, which nobody wrote or a request that was \
                     answered with an error did",
                    seen.by
                ));
            }
        }
    }
    found
}

/// Two reads of one sequence that differ.
fn two_states_of_one_sequence(name: &str, history: &History) -> Vec<String> {
    let mut states: BTreeMap<WalSeq, &NamespaceRead> = BTreeMap::new();
    let mut found = Vec::new();
    for seen in &history.seen {
        let first = *states.entry(seen.as_of).or_insert(seen);
        if first.rows != seen.rows {
            found.push(format!(
                "`{name}` has two states of sequence {}: {:?} to {}, {:?} to {}",
                seen.as_of, first.rows, first.by, seen.rows, seen.by
            ));
        }
    }
    found
}

/// A read at sequence n must show each document's last write up to n: the newest acknowledged one, or one of unknown outcome.
fn out_of_order(name: &str, history: &History, seen: &NamespaceRead) -> Vec<String> {
    let mut newest: BTreeMap<u64, (WalSeq, Vec<Option<WrittenValue>>)> = BTreeMap::new();
    for ack in history.acks.iter().filter(|ack| ack.seq <= seen.as_of) {
        for (document, made) in &ack.made {
            let (seq, values) = newest.entry(*document).or_default();
            if ack.seq > *seq {
                (*seq, *values) = (ack.seq, vec![*made]);
            } else if ack.seq == *seq {
                values.push(*made);
            }
        }
    }
    let mut found = Vec::new();
    for document in history.operations.keys() {
        let shown = seen.rows.get(document).copied();
        let may_be = |change: Change| change.value() == shown;
        if history.unknown_changes(*document).any(may_be) {
            continue;
        }
        let (seq, values) = newest
            .get(document)
            .cloned()
            .unwrap_or((WalSeq(0), vec![None]));
        if !values.contains(&shown) {
            found.push(format!(
                "document {document} of `{name}` at sequence {} shows {shown:?} to {}, expected one of {values:?} of \
                 sequence {seq}",
                seen.as_of, seen.by
            ));
        }
    }
    found
}

/// Finds a read that is staler than allowed.
fn too_old(name: &str, history: &History, seen: &NamespaceRead) -> Vec<String> {
    let mut found = Vec::new();
    if seen.as_of < seen.min_seq {
        found.push(format!(
            "`{name}` answered {} at sequence {}, asked for at least {}",
            seen.by, seen.as_of, seen.min_seq
        ));
    }
    if let Some(staleness_ms) = seen.staleness_ms {
        let before_ms = seen.sent_ms.saturating_sub(staleness_ms);
        let known = history
            .acks
            .iter()
            .filter(|ack| ack.answered_ms < before_ms)
            .map(|ack| ack.seq)
            .max();
        if let Some(seq) = known.filter(|seq| *seq > seen.as_of) {
            found.push(format!(
                "`{name}` answered {} at sequence {} at {} ms, though {seq} was acknowledged more than {staleness_ms} \
                 ms before",
                seen.by, seen.as_of, seen.sent_ms
            ));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::{Ack, Operation};

    fn seen(as_of: u64, rows: &[(u64, WrittenValue)]) -> NamespaceRead {
        NamespaceRead {
            by: "a reader".to_owned(),
            sent_ms: 5_000,
            as_of: WalSeq(as_of),
            staleness_ms: None,
            min_seq: WalSeq(0),
            rows: rows.iter().copied().collect(),
        }
    }

    /// Document 0 was written twice, as sequences 1 and 2.
    fn history(reads: Vec<NamespaceRead>) -> History {
        let mut history = History::default();
        for at in 1..=2 {
            let heard = Observation::Done {
                change: Change::Put(at),
                applied: true,
            };
            let operation = Operation {
                sent: at * 10,
                answered: at * 10 + 1,
                heard,
            };
            history.add(0, operation);
            history.acks.push(Ack {
                seq: WalSeq(at),
                answered_ms: at * 1_000,
                made: vec![(0, Some(at))],
            });
        }
        history.seen = reads;
        history
    }

    #[test]
    fn checker_accepts_stale_reads_that_the_request_allows() {
        let reads = vec![
            seen(0, &[]),
            seen(1, &[(0, 1)]),
            seen(2, &[(0, 2)]),
            NamespaceRead {
                staleness_ms: Some(3_500),
                ..seen(1, &[(0, 1)])
            },
        ];
        let found = violations("n", &history(reads), true);
        assert!(found.is_empty(), "{found:?}");
    }

    #[test]
    fn checker_rejects_each_inconsistent_read() {
        let wrong = [
            ("invented", vec![seen(2, &[(0, 9)])]),
            ("of another document", vec![seen(2, &[(0, 2), (1, 2)])]),
            ("lost", vec![seen(2, &[])]),
            ("older than its sequence", vec![seen(2, &[(0, 1)])]),
            ("newer than its sequence", vec![seen(1, &[(0, 2)])]),
            (
                "two states",
                vec![seen(3, &[(0, 2)]), seen(3, &[(0, 2), (1, 1)])],
            ),
            (
                "below what was asked for",
                vec![NamespaceRead {
                    min_seq: WalSeq(2),
                    ..seen(1, &[(0, 1)])
                }],
            ),
            (
                "too stale",
                vec![NamespaceRead {
                    staleness_ms: Some(2_500),
                    ..seen(1, &[(0, 1)])
                }],
            ),
        ];
        for (name, reads) in wrong {
            assert!(!violations("n", &history(reads), true).is_empty(), "{name}");
        }
    }
}
