//! The guarantees for each failpoint and action.

use elacsym_engine::runtime::failpoint::{Action, FailPoint};

use super::stage::{InitialState, Leftovers, WRITERS};

/// A failpoint setting, an initial state and the guaranteed outcome.
#[derive(Debug)]
pub(super) struct Case {
    pub(super) before: InitialState,
    pub(super) order: &'static str,
    pub(super) ends: WriterOutcome,
    pub(super) unanswered: UnansweredWrites,
    pub(super) left: Leftovers,
    /// Whether flushes are requested continuously during the case.
    pub(super) flushing: bool,
}

/// The outcome that writers observe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WriterOutcome {
    /// The process dies; pending requests get no response.
    Dies,
    /// Every write is acknowledged all the same.
    Unnoticed,
    /// Affected writes get 503 `unavailable` and are definitely not applied.
    Refused,
    /// Affected writes get 503 `outcome_unknown`; the server continues, and a retry with the same key resolves them.
    Unknown,
    /// Affected writes get 503 `outcome_unknown`; only another server can resolve them.
    UnknownForGood,
    /// All writes get 503 `outcome_unknown` by their deadline; another server resolves them.
    Hangs,
    /// A background task hangs without affecting requests or shutdown.
    HangsBehind,
}

/// The outcome of unanswered writes. Each is atomic in any case.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum UnansweredWrites {
    NoneApplied,
    /// At least the writes of the interrupted commit are applied; those queued behind it are not.
    SomeApplied,
    Any,
}

const fn case(order: &'static str, ends: WriterOutcome, unanswered: UnansweredWrites) -> Case {
    Case {
        before: InitialState::Small,
        order,
        ends,
        unanswered,
        left: Leftovers::Whatever,
        flushing: false,
    }
}

const fn flushing(order: &'static str, ends: WriterOutcome, unanswered: UnansweredWrites) -> Case {
    Case {
        flushing: true,
        ..case(order, ends, unanswered)
    }
}

impl Case {
    const fn from(self, before: InitialState) -> Self {
        Self { before, ..self }
    }

    const fn leaving(self, left: Leftovers) -> Self {
        Self { left, ..self }
    }

    /// The line a server prints when the failpoint fires.
    pub(super) fn strike(&self) -> String {
        let (point, rest) = self.order.split_once('=').expect("an order");
        let (action, _) = rest.split_once('@').expect("an order");
        format!("failpoint {point} struck: {action}")
    }

    pub(super) fn hangs(&self) -> bool {
        matches!(self.ends, WriterOutcome::Hangs | WriterOutcome::HangsBehind)
    }

    /// Whether the affected server still serves the namespace.
    pub(super) fn goes_on(&self) -> bool {
        !matches!(
            self.ends,
            WriterOutcome::Hangs | WriterOutcome::UnknownForGood
        )
    }

    pub(super) fn writers(&self) -> usize {
        match (self.before, self.ends, self.unanswered) {
            // A second creator would take over from one that timed out.
            (InitialState::Nothing, WriterOutcome::Hangs, _) => 1,
            // With several writers, the response to the preceding write may be lost too.
            (_, WriterOutcome::Dies, UnansweredWrites::NoneApplied) => 1,
            _ => WRITERS as usize,
        }
    }
}

use InitialState::{Long, Nothing};
use UnansweredWrites::{Any, NoneApplied, SomeApplied};
use WriterOutcome::{Dies, Hangs, HangsBehind, Refused, Unknown, UnknownForGood, Unnoticed};

/// All cases.
pub(super) const CASES: &[Case] = &[
    // W1: nothing was sent.
    case("w1=die-before@20", Dies, NoneApplied),
    case("w1=die-after@20", Dies, NoneApplied),
    case("w1=error-before@20", Refused, NoneApplied),
    case("w1=hang-before@20", Hangs, NoneApplied),
    case("w1=hang-after@20", Hangs, NoneApplied),
    // W2: the create was sent but got no response. Resolved by reading back, or after a restart.
    case("w2=die-before@20", Dies, NoneApplied),
    case("w2=die-after@20", Dies, SomeApplied),
    case("w2=error-before@20", Unnoticed, NoneApplied),
    case("w2=error-before@20+", UnknownForGood, NoneApplied),
    case("w2=error-after@20", Unnoticed, NoneApplied),
    case("w2=error-after@20+", Unnoticed, NoneApplied),
    case("w2=hang-before@20", Hangs, NoneApplied),
    case("w2=hang-after@20", Hangs, SomeApplied),
    // W3: the slot exists but was not acknowledged. An unreadable anchor leaves the outcome unknown.
    case("w3=die-before@20", Dies, SomeApplied),
    case("w3=die-after@20", Dies, SomeApplied),
    case("w3=error-before@20", Unnoticed, NoneApplied),
    case("w3=error-before@20+", UnknownForGood, SomeApplied),
    case("w3=error-after@20", Unnoticed, NoneApplied),
    case("w3=hang-before@20", Hangs, SomeApplied),
    case("w3=hang-after@20", Hangs, SomeApplied),
    // W4: the anchor check fails. The log is reopened and searched for the batch.
    case("w4=die-before@20", Dies, SomeApplied),
    case("w4=die-after@20", Dies, SomeApplied),
    case("w4=error-before@20", Unknown, SomeApplied),
    case("w4=error-after@20", Unnoticed, NoneApplied),
    case("w4=hang-before@20", Hangs, SomeApplied),
    case("w4=hang-after@20", Hangs, SomeApplied),
    // W5: committed. In-memory state is derived from the log, so losing it changes nothing.
    case("w5=die-before@20", Dies, SomeApplied),
    case("w5=die-after@20", Dies, SomeApplied),
    case("w5=error-before@20", Unnoticed, NoneApplied),
    case("w5=error-after@20", Unnoticed, NoneApplied),
    case("w5=hang-before@20", Hangs, SomeApplied),
    case("w5=hang-after@20", Hangs, SomeApplied),
    // C1: the log's second manifest is missing, or half written to a temporary file.
    case("c1=die-before@1", Dies, Any)
        .from(Long)
        .leaving(Leftovers::HalfManifest),
    case("c1=die-after@1", Dies, Any)
        .from(Long)
        .leaving(Leftovers::StaleHead),
    case("c1=error-before@1", Unnoticed, NoneApplied)
        .from(Long)
        .leaving(Leftovers::HalfManifest),
    case("c1=error-after@1", Unnoticed, NoneApplied)
        .from(Long)
        .leaving(Leftovers::StaleHead),
    case("c1=hang-before@1", HangsBehind, NoneApplied)
        .from(Long)
        .leaving(Leftovers::HalfManifest),
    case("c1=hang-after@1", HangsBehind, NoneApplied)
        .from(Long)
        .leaving(Leftovers::StaleHead),
    // C2: the manifest exists; one or both of its advisory copies are stale.
    case("c2=die-before@1", Dies, Any)
        .from(Long)
        .leaving(Leftovers::StaleHead),
    case("c2=die-after@1", Dies, Any)
        .from(Long)
        .leaving(Leftovers::StaleHint),
    case("c2=error-before@1", Unnoticed, NoneApplied)
        .from(Long)
        .leaving(Leftovers::StaleHead),
    case("c2=error-after@1", Unnoticed, NoneApplied)
        .from(Long)
        .leaving(Leftovers::StaleHint),
    case("c2=hang-before@1", HangsBehind, NoneApplied)
        .from(Long)
        .leaving(Leftovers::StaleHead),
    case("c2=hang-after@1", HangsBehind, NoneApplied)
        .from(Long)
        .leaving(Leftovers::StaleHint),
    // F1: no claim, or an abandoned one, which the next flusher aborts.
    flushing("f1=die-before@2", Dies, Any),
    flushing("f1=die-after@2", Dies, Any),
    flushing("f1=error-before@2", Unnoticed, NoneApplied),
    flushing("f1=error-after@2", Unnoticed, NoneApplied),
    flushing("f1=hang-before@2", Hangs, NoneApplied),
    flushing("f1=hang-after@2", Hangs, NoneApplied),
    // F2: objects that no state refers to. The rows are still in the log.
    flushing("f2=die-before@2", Dies, Any),
    flushing("f2=die-after@2", Dies, Any),
    flushing("f2=error-before@2", Unnoticed, NoneApplied),
    flushing("f2=error-after@2", Unnoticed, NoneApplied),
    flushing("f2=hang-before@2", HangsBehind, NoneApplied),
    flushing("f2=hang-after@2", HangsBehind, NoneApplied),
    // F3: the flush may have committed; no manifest records it.
    flushing("f3=die-before@2", Dies, Any),
    flushing("f3=die-after@2", Dies, Any),
    flushing("f3=error-before@2", Unnoticed, NoneApplied),
    flushing("f3=error-after@2", Unnoticed, NoneApplied),
    flushing("f3=hang-before@2", Hangs, NoneApplied),
    flushing("f3=hang-after@2", Hangs, NoneApplied),
    // K1: no claim, or an abandoned one, which the next merge of its segments aborts.
    flushing("k1=die-before@2", Dies, Any),
    flushing("k1=die-after@2", Dies, Any),
    flushing("k1=error-before@2", Unnoticed, NoneApplied),
    flushing("k1=error-after@2", Unnoticed, NoneApplied),
    flushing("k1=hang-before@2", Hangs, NoneApplied),
    flushing("k1=hang-after@2", Hangs, NoneApplied),
    // K2: objects that no state refers to. The inputs are still there.
    flushing("k2=die-before@2", Dies, Any),
    flushing("k2=die-after@2", Dies, Any),
    flushing("k2=error-before@2", Unnoticed, NoneApplied),
    flushing("k2=error-after@2", Unnoticed, NoneApplied),
    flushing("k2=hang-before@2", HangsBehind, NoneApplied),
    flushing("k2=hang-after@2", HangsBehind, NoneApplied),
    // K3: the merge may have committed; no manifest records it.
    flushing("k3=die-before@2", Dies, Any),
    flushing("k3=die-after@2", Dies, Any),
    flushing("k3=error-before@2", Unnoticed, NoneApplied),
    flushing("k3=error-after@2", Unnoticed, NoneApplied),
    flushing("k3=hang-before@2", Hangs, NoneApplied),
    flushing("k3=hang-after@2", Hangs, NoneApplied),
    // G1: unreferenced objects may or may not be deleted.
    flushing("g1=die-before@2", Dies, Any),
    flushing("g1=die-after@2", Dies, Any),
    flushing("g1=error-before@2", Unnoticed, NoneApplied),
    flushing("g1=error-after@2", Unnoticed, NoneApplied),
    flushing("g1=hang-before@2", HangsBehind, NoneApplied),
    flushing("g1=hang-after@2", HangsBehind, NoneApplied),
    // T1: deletions start only after this point.
    flushing("t1=die-before@1", Dies, Any).from(Long),
    flushing("t1=die-after@1", Dies, Any).from(Long),
    flushing("t1=error-before@1", Unnoticed, NoneApplied).from(Long),
    flushing("t1=error-after@1", Unnoticed, NoneApplied).from(Long),
    flushing("t1=hang-before@1", Hangs, NoneApplied).from(Long),
    flushing("t1=hang-after@1", Hangs, NoneApplied).from(Long),
    // T2: a block without its head; the next cleanup resumes.
    flushing("t2=die-before@1", Dies, Any).from(Long),
    flushing("t2=die-after@1", Dies, Any).from(Long),
    flushing("t2=error-before@1", Unnoticed, NoneApplied).from(Long),
    flushing("t2=error-after@1", Unnoticed, NoneApplied).from(Long),
    flushing("t2=hang-before@1", HangsBehind, NoneApplied).from(Long),
    flushing("t2=hang-after@1", HangsBehind, NoneApplied).from(Long),
    // N1: an unnamed log has no effect; creating a name record is idempotent.
    case("n1=die-before@1", Dies, NoneApplied).from(Nothing),
    case("n1=die-after@1", Dies, NoneApplied).from(Nothing),
    case("n1=error-before@1", Refused, NoneApplied).from(Nothing),
    case("n1=error-after@1", Unnoticed, NoneApplied).from(Nothing),
    case("n1=hang-before@1", Hangs, NoneApplied).from(Nothing),
    case("n1=hang-after@1", Hangs, NoneApplied).from(Nothing),
    // L1: a local directory. A file not yet linked, or a link that a power loss may undo.
    case("l1=die-before@20", Dies, NoneApplied).leaving(Leftovers::NamelessFile),
    case("l1=die-after@20", Dies, SomeApplied).leaving(Leftovers::NamelessFile),
    case("l1=die-after@20", Dies, NoneApplied).leaving(Leftovers::WithoutNewestEntry),
    case("l1=error-before@20", Unnoticed, NoneApplied),
    case("l1=error-before@20+", UnknownForGood, NoneApplied),
    case("l1=error-after@20", Unnoticed, NoneApplied),
    case("l1=error-after@20+", UnknownForGood, SomeApplied),
    case("l1=hang-before@20", Hangs, NoneApplied),
    case("l1=hang-after@20", Hangs, SomeApplied),
];

/// Combinations that do not apply, with the reason.
const MEANINGLESS: &[(FailPoint, Action, &str)] = &[
    (
        FailPoint::SealSlot,
        Action::ErrorAfter,
        "sealing bytes gives no answer that could be lost",
    ),
    (FailPoint::FetchBlocks, Action::DieBefore, NO_WRITE),
    (FailPoint::FetchBlocks, Action::DieAfter, NO_WRITE),
    (FailPoint::FetchBlocks, Action::ErrorBefore, NO_WRITE),
    (FailPoint::FetchBlocks, Action::ErrorAfter, NO_WRITE),
    (FailPoint::FetchBlocks, Action::HangBefore, NO_WRITE),
    (FailPoint::FetchBlocks, Action::HangAfter, NO_WRITE),
];

/// The reason for having no writer cases; `flip.rs` covers this failpoint's errors.
const NO_WRITE: &str = "a read of blocks changes nothing, wherever it ends";

#[test]
fn every_failpoint_and_action_has_a_test_case_or_an_exemption() {
    for point in FailPoint::ALL {
        for action in Action::ALL {
            let order = format!("{}={}@", point.name(), action.name());
            let listed = CASES.iter().any(|case| case.order.starts_with(&order));
            let reason = MEANINGLESS
                .iter()
                .find(|(of, what, _)| (*of, *what) == (point, action));
            assert!(
                listed != reason.is_some(),
                "{order} is {listed} in the table and has {reason:?} for its absence"
            );
        }
    }
}
