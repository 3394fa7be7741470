//! The search for orders of concurrent calls that explain their responses.

use std::collections::BTreeSet;
use std::fmt;

use super::call::{Action, Call, Route};
use super::model::{Model, Moment};
use super::server::Response;

/// States at one step of a search. Several merges beside dropped attributes can have millions.
const SEARCHED_STATES_MAX: usize = 2_000;

/// A call, with the places of its start and end in the order of all events.
#[derive(Debug, Clone)]
pub(super) struct Event {
    pub(super) call: Call,
    pub(super) began: u64,
    pub(super) ended: u64,
    /// `None` if the server died.
    pub(super) response: Option<Response>,
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}..{} {:?}: ", self.began, self.ended, self.call)?;
        match &self.response {
            Some(Response { status, body }) => write!(f, "{status} {:.400}", body.to_string()),
            None => write!(f, "the server died"),
        }
    }
}

impl Event {
    fn is_in_doubt(&self) -> bool {
        self.response.as_ref().is_none_or(Response::is_in_doubt)
    }

    /// The log position that a write reports.
    fn seq(&self) -> Option<u64> {
        let Action::Write {
            route: Route::Rows | Route::Batch,
            ..
        } = self.call.action
        else {
            return None;
        };
        self.response.as_ref()?.body["seq"].as_u64()
    }

    fn precedes(&self, other: &Self) -> bool {
        let is_earlier_in_log = self.call.namespace == other.call.namespace
            && self
                .seq()
                .zip(other.seq())
                .is_some_and(|(own, other)| own < other);
        is_earlier_in_log || !self.is_in_doubt() && self.ended < other.began
    }

    /// The states that the call may have led to from `model`, given its response.
    fn successors(&self, model: &Model, moment: Moment) -> Vec<Model> {
        let moment = Moment {
            seq: self.seq(),
            ..moment
        };
        let outcomes = model.outcomes(&self.call, moment).into_iter();
        let status = self.response.as_ref().map(|response| response.status);
        if !self.is_in_doubt() && status != Some(503) {
            let fitting = outcomes.filter(|(expected, _)| Some(*expected) == status);
            return fitting.map(|(_, model)| model).collect();
        }
        let mut states = model.interrupted(&self.call, moment);
        if self.is_in_doubt() {
            states.extend(outcomes.map(|(_, model)| model));
        }
        states
    }
}

/// Returns every state that some order of `events` leads to from one of the states `before`; `None` if they are too many.
pub(super) fn explain(
    before: &[Model],
    events: &[Event],
    moment: Moment,
) -> Option<BTreeSet<Model>> {
    // Each state has the set of events that led to it, as bits.
    let mut states: BTreeSet<(u32, Model)> =
        before.iter().map(|model| (0, model.clone())).collect();
    for _ in events {
        let mut next = BTreeSet::new();
        for (done, model) in &states {
            let open = || (0..events.len()).filter(|at| done >> at & 1 == 0);
            for at in open().filter(|at| !open().any(|other| events[other].precedes(&events[*at])))
            {
                let successors = events[at].successors(model, moment);
                next.extend(successors.into_iter().map(|model| (done | 1 << at, model)));
                if next.len() > SEARCHED_STATES_MAX {
                    return None;
                }
            }
        }
        states = next;
    }
    Some(states.into_iter().map(|(_, model)| model).collect())
}

/// Returns the states for a merge that was refused while another had read its branch but not yet written. No single order
/// explains that, so the refusal must hold without the other merge, and the remaining events without the refused one.
pub(super) fn explain_beside_refused_merge(
    before: &[Model],
    events: &[Event],
    moment: Moment,
) -> Option<BTreeSet<Model>> {
    let mut merges = events
        .iter()
        .filter(|event| matches!(event.call.action, Action::Merge { .. }));
    let is_refused = |event: &&Event| event.response.as_ref().is_some_and(|one| one.status == 409);
    let refused = merges.clone().find(is_refused)?;
    let running =
        merges.find(|other| other.began < refused.began && refused.began < other.ended)?;
    let without = |left_out: &Event| {
        let others = events.iter().filter(|event| event.began != left_out.began);
        explain(before, &Vec::from_iter(others.cloned()), moment)
    };
    without(running).filter(|states| !states.is_empty())?;
    without(refused)
}
