//! Reconciles the newest record of a name with the log it points to.
//!
//! A deletion marks the log dropped, then writes the record that frees the name. An undelete writes the record that takes
//! the name, then revives the log. A live log is therefore always the one its name points to, however long ago the name
//! was read. If a server crashes or stalls between the two steps, the record numbers identify the missing step, and any
//! server may complete it.

use super::State;
use super::state::Lifecycle;

/// The step that a name and its log still need before they agree.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Step {
    /// No step: the namespace is live.
    Serve,
    /// The log is dropped: write this name record to free the name.
    FreeName(u64),
    /// This record restored the name: revive the log.
    Revive(u64),
}

/// Chooses the step from a name's newest record, which points to a namespace, and a state of that log read afterwards.
/// `restores`: the record was written by an undelete.
pub fn next_step(record: u64, restores: bool, state: &State) -> Step {
    match state.life {
        Lifecycle::Live => Step::Serve,
        Lifecycle::Dropped if restores && state.restored_by() < record => Step::Revive(record),
        Lifecycle::Dropped | Lifecycle::Reaped => Step::FreeName(record.saturating_add(1)),
    }
}
