//! The model of an erasure, and of what it refuses afterwards, after `docs/api/erasure.md`.

use super::undo::OPERATOR;
use super::{Model, Moment, Outcomes};
use crate::call::{Action, Call};

/// The last erasures in a namespace, or under a name.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Erasures {
    /// The number and the round of the last call that succeeded.
    ended: Option<(u64, u64)>,
    /// Whether any has begun. One that failed may have left its mark, or may still end the history.
    pub(crate) has_begun: bool,
}

/// The number in the label of a snapshot or backup, which is drawn just before its call.
fn number_of(label: &str) -> u64 {
    label[1..].parse().expect("a letter and a number")
}

impl Model {
    /// The state after an erasure of `ids`, or after one that only got as far as deleting them.
    pub(super) fn erase(&self, call: &Call, ids: &[u64], has_ended: bool, moment: Moment) -> Self {
        let mut model = self.clone();
        let Some(own) = model.namespaces.get_mut(&call.namespace) else {
            return model;
        };
        for id in ids {
            if own.contents.documents.contains_key(id) {
                own.journal.record(OPERATOR, *id, None, moment);
                own.contents.set(*id, None);
            }
        }
        own.contents.allow_purge();
        own.doubt_loads();
        let of_name = model.erasures.entry(call.namespace.clone()).or_default();
        for erasures in [&mut own.erasures, of_name] {
            erasures.has_begun = true;
            erasures.ended = has_ended
                .then_some((call.number, moment.round))
                .or(erasures.ended);
        }
        model
    }

    /// Replaces the successes of a call that could bring back erased documents by its refusal.
    pub(super) fn refuse_after_erasure(&self, call: &Call, outcomes: &mut Outcomes<Self>) {
        let own = self.namespaces.get(&call.namespace);
        let own = own.map(|own| own.erasures).unwrap_or_default();
        let is_after = |erasures: Erasures, label: &str| {
            (erasures.ended).is_some_and(|(number, _)| number > number_of(label))
        };
        let is_after_round = |earlier: u64| own.ended.is_some_and(|(_, round)| round > earlier);
        let (status, erasures, is_certain) = match &call.action {
            Action::Undo { since, .. } => (410, own, is_after_round(since.round)),
            _ if call.includes_erased() => return,
            Action::RestoreSnapshot { label, .. } => (409, own, is_after(own, label)),
            Action::RestoreBackup { label, .. } => {
                let of_name = self
                    .erasures
                    .get(&call.namespace)
                    .copied()
                    .unwrap_or_default();
                (409, of_name, is_after(of_name, label))
            }
            Action::Merge { from, .. } => {
                let branch = self.namespaces.get(from);
                (
                    409,
                    own,
                    branch.is_some_and(|branch| is_after_round(branch.born_in_round)),
                )
            }
            _ => return,
        };
        if is_certain {
            outcomes.retain(|(status, _)| *status != 200);
        }
        if erasures.has_begun {
            outcomes.extend(self.refuse(status));
        }
    }
}
