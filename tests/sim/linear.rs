//! Linearizability checker: searches for an order that explains every response, with each operation taking effect at one
//! instant between its request and its response.
//!
//! Wing and Gong's algorithm with Lowe's memoization: pick an operation that no remaining one must precede, apply it, and
//! continue; an operation of unknown outcome may be skipped. Matching reads are taken eagerly: they change nothing, so this
//! never rules out a solution.

use std::collections::HashSet;
use std::hash::Hash;

/// Maximum operations per history.
pub(crate) const OPERATIONS_MAX: usize = 128;
/// Search states visited before giving up.
const PLACES_MAX: usize = 500_000;

/// An operation of a history, as its client saw it.
pub(crate) trait Event {
    /// The state that the operations change.
    type State: Clone + Eq + Hash;

    /// The event numbers between which it took effect; the end is `u64::MAX` if it may still be in flight.
    fn span(&self) -> (u64, u64);

    /// Whether its outcome is unknown: it took effect once within its span, or never.
    fn is_unknown(&self) -> bool;

    /// Whether it changes no state at all: it may be taken as soon as it fits.
    fn is_read(&self) -> bool;

    /// The resulting state; `None` if the response is impossible in `state`.
    fn after(&self, state: &Self::State) -> Option<Self::State>;

    /// The other states that may result, if the specification leaves a choice.
    fn alternatives(&self, _state: &Self::State) -> Vec<Self::State> {
        Vec::new()
    }
}

/// Result of the search.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Verdict {
    Linearizable,
    /// No order explains the history; counts the completed operations that the best order explains, and their total.
    Anomaly {
        explained: u32,
        of: u32,
    },
    /// The history is too long to decide.
    Undecided,
}

struct Search<'a, E: Event> {
    events: &'a [E],
    seen: HashSet<(u128, E::State)>,
    explained: u32,
}

/// Decides whether some order explains a history that begins in a state.
pub(crate) fn check<E: Event>(events: &[E], initial: E::State) -> Verdict {
    if events.len() > OPERATIONS_MAX {
        return Verdict::Undecided;
    }
    // These must all be explained.
    let answered = (0..events.len())
        .filter(|at| !events[*at].is_unknown())
        .fold(0, |mask, at| mask | bit(at));
    let mut search = Search {
        events,
        seen: HashSet::new(),
        explained: 0,
    };
    let mut places = vec![(0_u128, initial)];
    while let Some((taken, state)) = places.pop() {
        let taken = search.take_reads(taken, &state);
        if taken & answered == answered {
            return Verdict::Linearizable;
        }
        if !search.seen.insert((taken, state.clone())) {
            continue;
        }
        if search.seen.len() > PLACES_MAX {
            return Verdict::Undecided;
        }
        search.explained = search.explained.max((taken & answered).count_ones());
        search.branch(taken, &state, &mut places);
    }
    Verdict::Anomaly {
        explained: search.explained,
        of: answered.count_ones(),
    }
}

fn bit(at: usize) -> u128 {
    1 << at
}

impl<E: Event> Search<'_, E> {
    /// The earliest response among the remaining operations; anything sent later must wait.
    fn horizon(&self, taken: u128) -> u64 {
        self.left(taken)
            .filter(|at| !self.events[*at].is_unknown())
            .map(|at| self.events[at].span().1)
            .min()
            .unwrap_or(u64::MAX)
    }

    fn left(&self, taken: u128) -> impl Iterator<Item = usize> + '_ {
        (0..self.events.len()).filter(move |at| taken & bit(*at) == 0)
    }

    /// Whether something that was sent after its span has taken effect.
    fn is_past(&self, taken: u128, event: &E) -> bool {
        let (_, latest) = event.span();
        let mut all = self.events.iter().enumerate();
        latest < u64::MAX && all.any(|(at, other)| taken & bit(at) != 0 && other.span().0 > latest)
    }

    fn take_reads(&self, mut taken: u128, state: &E::State) -> u128 {
        loop {
            let horizon = self.horizon(taken);
            let idle = self.left(taken).filter(|at| {
                let event = &self.events[*at];
                event.is_read() && event.span().0 < horizon && event.after(state).is_some()
            });
            let more = idle.fold(taken, |mask, at| mask | bit(at));
            if more == taken {
                return taken;
            }
            taken = more;
        }
    }

    fn branch(&self, taken: u128, state: &E::State, places: &mut Vec<(u128, E::State)>) {
        let horizon = self.horizon(taken);
        for at in self.left(taken) {
            let event = &self.events[at];
            if event.span().0 >= horizon || (event.is_unknown() && self.is_past(taken, event)) {
                continue;
            }
            // A no-op of unknown outcome is equivalent to skipping it.
            let mut states = event.alternatives(state);
            states.extend(event.after(state));
            states.retain(|after| !event.is_unknown() || after != state);
            places.extend(states.into_iter().map(|after| (taken | bit(at), after)));
        }
    }
}
