//! Distributed loads: an upsert without a key at the commit, unless the load has ended.

use super::namespace::Namespace;
use super::{Model, Moment, Outcomes};
use crate::call::{DROPPED, Edit, Load, Route};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum LoadState {
    Running {
        /// Whether its schema has the attribute that gets dropped.
        has_attribute: bool,
        /// Whether garbage collection has run, and may have taken it for abandoned.
        may_have_expired: bool,
    },
    Committed,
}

impl Model {
    pub(crate) fn keep_loads(&mut self, numbers: &[u64]) {
        for namespace in self
            .namespaces
            .values_mut()
            .chain(self.deleted.values_mut())
        {
            namespace.loads.retain(|number, _| numbers.contains(number));
        }
    }
}

impl Namespace {
    /// The namespace with the schema that a load needs.
    pub(super) fn declare(&self, load: &Load) -> Self {
        let mut after = self.clone();
        let mut edits = load.edits().into_iter().map(|(_, edit)| edit);
        if edits.any(|edit| matches!(edit, Edit::Upsert(fields) if fields.contains_key(DROPPED))) {
            after.contents.add_attribute();
        }
        after
    }

    pub(super) fn begin_load(&self, load: &Load) -> Outcomes<Self> {
        if !self.contents.embeddings.is_empty() {
            return vec![(400, self.clone())];
        }
        let mut after = self.declare(load);
        let state = LoadState::Running {
            has_attribute: after.contents.dropped.is_some(),
            may_have_expired: false,
        };
        after.loads.insert(load.number, state);
        vec![(200, after)]
    }

    pub(super) fn commit_load(&self, load: &Load, moment: Moment) -> Outcomes<Self> {
        let mut before = self.clone();
        match before.loads.remove(&load.number) {
            None => vec![(409, before)],
            Some(LoadState::Committed) => vec![(200, self.clone())],
            Some(_) if !self.contents.embeddings.is_empty() => {
                vec![(409, before), (409, self.clone())]
            }
            Some(LoadState::Running {
                may_have_expired, ..
            }) => {
                let ended = may_have_expired.then(|| (409, before.clone()));
                before.loads.insert(load.number, LoadState::Committed);
                let mut outcomes = before.write("", Route::Segment, &load.edits(), moment);
                outcomes.extend(ended);
                outcomes
            }
        }
    }

    pub(super) fn end_loads(&mut self) {
        self.loads.retain(|_, state| *state == LoadState::Committed);
    }

    pub(super) fn end_loads_with_attribute(&mut self) {
        self.loads.retain(
            |_, state| !matches!(state, LoadState::Running { has_attribute, .. } if *has_attribute),
        );
    }

    pub(super) fn doubt_loads(&mut self) {
        for state in self.loads.values_mut() {
            if let LoadState::Running {
                may_have_expired, ..
            } = state
            {
                *may_have_expired = true;
            }
        }
    }
}
