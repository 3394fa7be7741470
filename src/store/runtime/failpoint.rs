//! Named failpoints at the crash points of the commit protocol.
//!
//! A test arms one in a real server process with `ELACSYM_TEST_FAILPOINT=POINT=ACTION@HIT`. For example,
//! `w3=die-before@20` aborts on the 20th hit of `w3`, before the enclosed operation; `@20+` fires on every hit from the
//! 20th on. `docs/failpoints.md` lists each point's operation and guarantees.
//!
//! Failpoints require debug assertions. In release builds [`Arrival`] is empty and [`InjectedError`] uninhabited, so the
//! branches on them compile away; the variable is not read.

#[cfg(debug_assertions)]
pub use armed::{Arrival, InjectedError, arm, forces, reach, reach_forced};
#[cfg(not(debug_assertions))]
pub use unarmed::{Arrival, InjectedError, arm, forces, reach, reach_forced};

/// A crash point of the protocol. Fires before or after the operation it encloses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum FailPoint {
    /// Encloses the sealing of a slot's bytes: nothing is sent yet.
    SealSlot,
    /// Encloses the request that creates a slot.
    CreateSlot,
    /// Encloses an append's anchor check.
    CheckAnchor,
    /// Encloses the reopen after a failed anchor check; when armed, also forces that check to fail.
    ReopenLog,
    /// Encloses applying a committed entry to this node's in-memory state.
    ApplyEntry,
    /// Encloses the request that creates a manifest.
    CreateManifest,
    /// Encloses the put of `head`, after the manifest and before the name's hint.
    PutHead,
    /// Encloses the append of a flush's claim.
    ClaimFlush,
    /// Encloses the upload of a segment's index, after its documents.
    UploadFlush,
    /// Encloses the append of a flush's commit.
    CommitFlush,
    /// Encloses the append of a merge's claim.
    ClaimMerge,
    /// Encloses the upload of a merge output's index, after its documents.
    UploadMerge,
    /// Encloses the append of a merge's commit.
    CommitMerge,
    /// Encloses the deletion of an unreferenced object.
    DeleteGarbage,
    /// Encloses the append of a truncation.
    CommitTruncation,
    /// Encloses the deletion of the rest of a block, after its head.
    DeleteLogBlock,
    /// Encloses the creation of a name's record.
    CreateNameRecord,
    /// Encloses the link that publishes a local file, between the fsyncs of the file and its directory.
    LinkLocalFile,
    /// Encloses a fetch of segment file blocks; an injected error flips a bit of the response.
    FetchBlocks,
}

/// The environment variable that arms one point.
pub const VARIABLE: &str = "ELACSYM_TEST_FAILPOINT";

impl FailPoint {
    /// All failpoints.
    pub const ALL: [Self; 19] = [
        Self::SealSlot,
        Self::CreateSlot,
        Self::CheckAnchor,
        Self::ReopenLog,
        Self::ApplyEntry,
        Self::CreateManifest,
        Self::PutHead,
        Self::ClaimFlush,
        Self::UploadFlush,
        Self::CommitFlush,
        Self::ClaimMerge,
        Self::UploadMerge,
        Self::CommitMerge,
        Self::DeleteGarbage,
        Self::CommitTruncation,
        Self::DeleteLogBlock,
        Self::CreateNameRecord,
        Self::LinkLocalFile,
        Self::FetchBlocks,
    ];

    /// The name used in the variable and in messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::SealSlot => "w1",
            Self::CreateSlot => "w2",
            Self::CheckAnchor => "w3",
            Self::ReopenLog => "w4",
            Self::ApplyEntry => "w5",
            Self::CreateManifest => "c1",
            Self::PutHead => "c2",
            Self::ClaimFlush => "f1",
            Self::UploadFlush => "f2",
            Self::CommitFlush => "f3",
            Self::ClaimMerge => "k1",
            Self::UploadMerge => "k2",
            Self::CommitMerge => "k3",
            Self::DeleteGarbage => "g1",
            Self::CommitTruncation => "t1",
            Self::DeleteLogBlock => "t2",
            Self::CreateNameRecord => "n1",
            Self::LinkLocalFile => "l1",
            Self::FetchBlocks => "m1",
        }
    }
}

/// The effect of a failpoint when it fires.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Action {
    /// Aborts the process before the operation: no unwinding, no destructors.
    DieBefore,
    /// Aborts the process after the operation.
    DieAfter,
    /// Fails without running the operation.
    ErrorBefore,
    /// Runs the operation but loses its response.
    ErrorAfter,
    /// Hangs before the operation.
    HangBefore,
    /// Hangs after the operation.
    HangAfter,
}

impl Action {
    /// All actions.
    pub const ALL: [Self; 6] = [
        Self::DieBefore,
        Self::DieAfter,
        Self::ErrorBefore,
        Self::ErrorAfter,
        Self::HangBefore,
        Self::HangAfter,
    ];

    /// The name used in the variable and in messages.
    pub fn name(self) -> &'static str {
        match self {
            Self::DieBefore => "die-before",
            Self::DieAfter => "die-after",
            Self::ErrorBefore => "error-before",
            Self::ErrorAfter => "error-after",
            Self::HangBefore => "hang-before",
            Self::HangAfter => "hang-after",
        }
    }
}

#[cfg(debug_assertions)]
mod armed {
    use std::sync::OnceLock;
    use std::sync::atomic::{AtomicU64, Ordering};

    use super::{Action, FailPoint, VARIABLE};
    use crate::error::{Error, Result};

    /// An injected failure, which the caller turns into the operation's usual error.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub struct InjectedError;

    /// A hit of a failpoint. Check it before and after the enclosed operation.
    #[derive(Debug, Clone, Copy)]
    #[must_use]
    pub struct Arrival(Option<(FailPoint, Action)>);

    /// The parsed value of the variable.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    struct Spec {
        point: FailPoint,
        action: Action,
        /// The first hit that fires, counted from 1.
        firing_arrival: u64,
        /// Whether later hits fire too.
        is_repeating: bool,
    }

    #[derive(Debug)]
    struct ArmedPoint {
        spec: Spec,
        arrivals: AtomicU64,
    }

    static ARMED: OnceLock<ArmedPoint> = OnceLock::new();

    /// Arms the failpoint named in the environment. Only the first call in a process has an effect.
    ///
    /// Errors: `InvalidRequest` for a malformed value, naming the expected form.
    #[allow(
        clippy::disallowed_methods,
        reason = "test-only variable, absent from release builds"
    )]
    pub fn arm() -> Result<()> {
        let Some(text) = std::env::var_os(VARIABLE) else {
            return Ok(());
        };
        let spec = parse(&text.to_string_lossy())?;
        ARMED.get_or_init(|| ArmedPoint {
            spec,
            arrivals: AtomicU64::new(0),
        });
        Ok(())
    }

    fn parse(text: &str) -> Result<Spec> {
        let spec_error = |expected: &str| {
            Error::invalid(format!(
                "{VARIABLE}: expected {expected}, found `{text}`; an example is `w3=die-before@2`"
            ))
        };
        let names = |names: &[&str]| format!("one of {}", names.join(", "));
        let (point, rest) = text
            .split_once('=')
            .ok_or_else(|| spec_error("POINT=ACTION@HIT"))?;
        let (action, firing_arrival) = rest
            .split_once('@')
            .ok_or_else(|| spec_error("POINT=ACTION@HIT"))?;
        let point = FailPoint::ALL
            .into_iter()
            .find(|candidate| candidate.name() == point)
            .ok_or_else(|| spec_error(&names(&FailPoint::ALL.map(FailPoint::name))))?;
        let action = Action::ALL
            .into_iter()
            .find(|candidate| candidate.name() == action)
            .ok_or_else(|| spec_error(&names(&Action::ALL.map(Action::name))))?;
        let (firing_arrival, is_repeating) = match firing_arrival.strip_suffix('+') {
            Some(firing_arrival) => (firing_arrival, true),
            None => (firing_arrival, false),
        };
        let firing_arrival = firing_arrival
            .parse()
            .ok()
            .filter(|firing_arrival| *firing_arrival > 0);
        Ok(Spec {
            point,
            action,
            firing_arrival: firing_arrival.ok_or_else(|| spec_error("a hit from 1"))?,
            is_repeating,
        })
    }

    impl Spec {
        fn fires_at(self, arrival: u64) -> bool {
            arrival == self.firing_arrival || (self.is_repeating && arrival > self.firing_arrival)
        }
    }

    impl ArmedPoint {
        fn record_arrival(&self) -> bool {
            let arrival = self.arrivals.fetch_add(1, Ordering::SeqCst) + 1;
            self.spec.fires_at(arrival)
        }
    }

    fn armed(point: FailPoint) -> Option<&'static ArmedPoint> {
        ARMED.get().filter(|armed| armed.spec.point == point)
    }

    /// Records a hit of a failpoint.
    pub fn reach(point: FailPoint) -> Arrival {
        let fired_point = armed(point).filter(|armed| armed.record_arrival());
        Arrival(fired_point.map(|armed| (point, armed.spec.action)))
    }

    /// Records a hit and returns whether the failpoint forces a passing check to fail.
    pub fn forces(point: FailPoint) -> bool {
        armed(point).is_some_and(ArmedPoint::record_arrival)
    }

    /// Hits a failpoint that fires only after `forces` has failed its check.
    pub fn reach_forced(point: FailPoint) -> Arrival {
        let forced_point = armed(point)
            .filter(|armed| armed.arrivals.load(Ordering::SeqCst) >= armed.spec.firing_arrival);
        Arrival(forced_point.map(|armed| (point, armed.spec.action)))
    }

    impl Arrival {
        /// Runs the action due before the operation. Cancel safe.
        pub async fn before(self) -> Option<InjectedError> {
            self.inject(Action::DieBefore, Action::ErrorBefore, Action::HangBefore)
                .await
        }

        /// Runs the action due after the operation. Cancel safe.
        pub async fn after(self) -> Option<InjectedError> {
            self.inject(Action::DieAfter, Action::ErrorAfter, Action::HangAfter)
                .await
        }

        /// Blocking version of `before`.
        pub fn before_blocking(self) -> Option<InjectedError> {
            self.inject_blocking(Action::DieBefore, Action::ErrorBefore, Action::HangBefore)
        }

        /// Blocking version of `after`.
        pub fn after_blocking(self) -> Option<InjectedError> {
            self.inject_blocking(Action::DieAfter, Action::ErrorAfter, Action::HangAfter)
        }

        async fn inject(self, die: Action, error: Action, hang: Action) -> Option<InjectedError> {
            if self.fire(die, error, hang)? == hang {
                std::future::pending::<()>().await;
            }
            Some(InjectedError)
        }

        fn inject_blocking(
            self,
            die: Action,
            error: Action,
            hang: Action,
        ) -> Option<InjectedError> {
            if self.fire(die, error, hang)? == hang {
                loop {
                    // `park` may wake spuriously.
                    std::thread::park();
                }
            }
            Some(InjectedError)
        }

        /// Returns the action that fires on this side; aborts if it is `die`.
        fn fire(self, die: Action, error: Action, hang: Action) -> Option<Action> {
            let (point, action) = self.0?;
            if ![die, error, hang].contains(&action) {
                return None;
            }
            // Tests look for this line to confirm that the failpoint fired.
            eprintln!("failpoint {} struck: {}", point.name(), action.name());
            if action == die {
                std::process::abort();
            }
            Some(action)
        }
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn valid_failpoint_spec_is_parsed() {
            for point in FailPoint::ALL {
                for action in Action::ALL {
                    for (firing_arrival, is_repeating) in [("1", false), ("20+", true)] {
                        let text = format!("{}={}@{firing_arrival}", point.name(), action.name());
                        let spec = parse(&text).expect("an order");
                        assert_eq!((spec.point, spec.action), (point, action), "{text}");
                        assert_eq!(spec.is_repeating, is_repeating, "{text}");
                    }
                }
            }
        }

        #[test]
        fn malformed_failpoint_spec_is_refused_with_the_expected_form() {
            for (text, expected) in [
                ("", "POINT=ACTION@HIT"),
                ("w3", "POINT=ACTION@HIT"),
                ("w3=die-before", "POINT=ACTION@HIT"),
                ("w9=die-before@1", "one of w1, w2"),
                ("w3=die@1", "one of die-before"),
                ("w3=die-before@0", "a hit from 1"),
                ("w3=die-before@x", "a hit from 1"),
            ] {
                let error = parse(text).expect_err(text).to_string();
                assert!(error.contains(expected), "{text}: {error}");
                assert!(error.contains(VARIABLE), "{text}: {error}");
            }
        }

        #[test]
        fn failpoint_fires_once_or_repeatedly_with_a_plus_suffix() {
            let single_spec = parse("w1=error-before@2").expect("an order");
            let firings: Vec<bool> = (1..=4)
                .map(|arrival| single_spec.fires_at(arrival))
                .collect();
            assert_eq!(firings, [false, true, false, false]);
            let repeating_spec = parse("w1=error-before@2+").expect("an order");
            let firings: Vec<bool> = (1..=4)
                .map(|arrival| repeating_spec.fires_at(arrival))
                .collect();
            assert_eq!(firings, [false, true, true, true]);
        }

        #[tokio::test]
        async fn unarmed_failpoint_does_nothing() {
            let arrival = reach(FailPoint::SealSlot);
            assert_eq!(arrival.before().await, None);
            assert_eq!(arrival.after_blocking(), None);
            assert!(!forces(FailPoint::ReopenLog));
        }
    }
}

#[cfg(not(debug_assertions))]
#[allow(missing_docs, reason = "documented in `armed`")]
mod unarmed {
    use super::FailPoint;

    #[derive(Debug, Clone, Copy)]
    pub enum InjectedError {}

    #[derive(Debug, Clone, Copy)]
    pub struct Arrival;

    #[inline(always)]
    pub fn arm() -> crate::error::Result<()> {
        Ok(())
    }

    #[inline(always)]
    pub fn reach(_: FailPoint) -> Arrival {
        Arrival
    }

    #[inline(always)]
    pub fn forces(_: FailPoint) -> bool {
        false
    }

    #[inline(always)]
    pub fn reach_forced(_: FailPoint) -> Arrival {
        Arrival
    }

    impl Arrival {
        #[inline(always)]
        pub async fn before(self) -> Option<InjectedError> {
            None
        }

        #[inline(always)]
        pub async fn after(self) -> Option<InjectedError> {
            None
        }

        #[inline(always)]
        pub fn before_blocking(self) -> Option<InjectedError> {
            None
        }

        #[inline(always)]
        pub fn after_blocking(self) -> Option<InjectedError> {
            None
        }
    }
}
