use super::super::fault::{CreateFault, FaultLayer, FaultRates};
use super::super::{Ownership, create_once};
use super::{body, create, memory, text};
use crate::error::ErrorKind;

#[tokio::test]
async fn create_once_recognises_its_own_object_under_each_fault() {
    for fault in [
        CreateFault::None,
        CreateFault::Lose,
        CreateFault::LoseAnswer,
        CreateFault::Late,
        CreateFault::Duplicate,
        CreateFault::FalseExists,
    ] {
        let inner = memory();
        let bucket = FaultLayer::scripted(inner.clone(), [(1, fault)]);
        let resolved = create_once(&bucket, "k", text("ours")).await;
        assert_eq!(resolved.expect("it resolves"), Ownership::Ours, "{fault:?}");
        assert_eq!(body(inner.as_ref(), "k").await, Some(text("ours")));
    }
}

#[tokio::test]
async fn create_once_on_an_existing_key_returns_the_existing_bytes() {
    for fault in [CreateFault::None, CreateFault::Lose, CreateFault::Duplicate] {
        let inner = memory();
        create(inner.as_ref(), "k", "theirs").await;
        let bucket = FaultLayer::scripted(inner, [(1, fault)]);
        let resolved = create_once(&bucket, "k", text("ours")).await;
        let resolved = resolved.expect("it resolves");
        assert_eq!(resolved, Ownership::Other(text("theirs")), "{fault:?}");
    }
}

#[tokio::test]
async fn create_once_fails_as_unavailable_if_its_first_attempt_is_refused() {
    let bucket = FaultLayer::scripted(memory(), [(1, CreateFault::Refuse)]);
    let error = create_once(&bucket, "k", text("ours")).await;
    let error = error.expect_err("it is refused");
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert_eq!(body(&bucket, "k").await, None);
}

#[tokio::test]
async fn create_once_reports_outcome_unknown_if_refused_after_a_lost_attempt() {
    let script = [(1, CreateFault::Lose), (2, CreateFault::Refuse)];
    let bucket = FaultLayer::scripted(memory(), script);
    let error = create_once(&bucket, "k", text("ours")).await;
    let error = error.expect_err("the outcome is unknown");
    assert_eq!(error.kind(), ErrorKind::OutcomeUnknown);
}

#[tokio::test]
async fn create_once_gives_up_after_five_attempts_if_the_store_never_responds() {
    let script = (1..=100).map(|n| (n, CreateFault::Lose));
    let bucket = FaultLayer::scripted(memory(), script);
    let error = create_once(&bucket, "k", text("ours")).await;
    let error = error.expect_err("the outcome is unknown");
    assert_eq!(error.kind(), ErrorKind::OutcomeUnknown);
    assert_eq!(bucket.n_creates(), 5);
}

#[tokio::test]
async fn two_create_once_calls_under_faults_have_at_most_one_owner() {
    for seed in 0..50 {
        let inner = memory();
        let bucket = FaultLayer::new(inner.clone(), FaultRates::network(), seed);
        let one = create_once(&bucket, "k", text("one")).await;
        let two = create_once(&bucket, "k", text("two")).await;
        bucket.deliver_late().await;
        let held = body(inner.as_ref(), "k").await;
        for (mine, resolved) in [("one", one), ("two", two)] {
            match resolved {
                Ok(Ownership::Ours) => assert_eq!(held, Some(text(mine)), "seed {seed}"),
                Ok(Ownership::Other(other)) => assert_eq!(held, Some(other), "seed {seed}"),
                Err(error) if error.kind() == ErrorKind::Unavailable => {
                    assert_ne!(held, Some(text(mine)), "seed {seed}");
                }
                Err(error) => assert_eq!(error.kind(), ErrorKind::OutcomeUnknown),
            }
        }
    }
}
