use std::sync::Arc;

use super::super::fault::{CreateFault, FaultLayer, FaultRates, Point};
use super::super::{Bucket, CreateOutcome};
use super::{body, create, memory, text};

#[tokio::test]
async fn each_scripted_create_fault_gives_its_outcome_and_stored_object() {
    let cases = [
        (CreateFault::None, "created", true),
        (CreateFault::Refuse, "refused", false),
        (CreateFault::Lose, "unknown", false),
        (CreateFault::LoseAnswer, "unknown", true),
        (CreateFault::Late, "unknown", false),
        (CreateFault::Duplicate, "exists", true),
        (CreateFault::FalseExists, "exists", false),
    ];
    for (fault, expected, should_exist) in cases {
        let inner = memory();
        let bucket = FaultLayer::scripted(inner.clone(), [(2, fault)]);
        create(&bucket, "first", "1").await;
        let outcome_name = match bucket.create("k", text("x")).await {
            Ok(CreateOutcome::Created { .. }) => "created",
            Ok(CreateOutcome::Exists) => "exists",
            Ok(CreateOutcome::Unknown(_)) => "unknown",
            Err(_) => "refused",
        };
        let exists = body(inner.as_ref(), "k").await.is_some();
        assert_eq!(
            (outcome_name, exists),
            (expected, should_exist),
            "{fault:?}"
        );
        assert_eq!(bucket.n_creates(), 2);
    }
}

#[tokio::test]
async fn delayed_create_takes_effect_when_delivered_and_never_when_dropped() {
    for is_delivered in [true, false] {
        let inner = memory();
        let bucket = FaultLayer::scripted(inner.clone(), [(1, CreateFault::Late)]);
        create(&bucket, "k", "late").await;
        assert_eq!(body(inner.as_ref(), "k").await, None);
        if !is_delivered {
            bucket.drop_late();
        }
        bucket.deliver_late().await;
        assert_eq!(body(inner.as_ref(), "k").await.is_some(), is_delivered);
    }
}

#[tokio::test]
async fn delayed_create_takes_effect_during_a_later_store_operation() {
    let inner = memory();
    let bucket = FaultLayer::scripted(inner.clone(), [(1, CreateFault::Late)]);
    create(&bucket, "k", "late").await;
    for _ in 0..64 {
        bucket.get("other").await.expect("it answers");
    }
    assert_eq!(body(inner.as_ref(), "k").await, Some(text("late")));
}

#[tokio::test]
async fn same_seed_injects_the_same_faults() {
    async fn trace(seed: u64) -> Vec<String> {
        let bucket = FaultLayer::new(memory(), FaultRates::network(), seed);
        let mut trace = Vec::new();
        for n in 0..200 {
            let key = format!("k{}", n % 50);
            trace.push(format!("{:?}", bucket.create(&key, text("x")).await));
            trace.push(format!("{:?}", bucket.get(&key).await));
        }
        trace
    }
    assert_eq!(trace(3).await, trace(3).await);
    assert_ne!(trace(3).await, trace(4).await);
}

#[tokio::test]
async fn truncation_fault_makes_a_get_return_a_prefix_of_the_object() {
    let rates = FaultRates {
        truncate: 1_000,
        ..FaultRates::default()
    };
    let bucket = FaultLayer::new(memory(), rates, 1);
    create(&bucket, "k", "0123456789").await;
    let truncated_body = body(&bucket, "k").await.expect("it is there");
    assert!(truncated_body.len() < 10 && b"0123456789".starts_with(&truncated_body));
}

#[tokio::test]
async fn injected_pause_blocks_one_store_operation_until_released() {
    let bucket = Arc::new(FaultLayer::new(memory(), FaultRates::default(), 1));
    let pause = bucket.pause(Point::AfterCreate, "slot");
    #[allow(clippy::disallowed_methods)] // joined below
    let writer = tokio::spawn({
        let bucket = bucket.clone();
        async move { create(bucket.as_ref(), "slot/1", "x").await }
    });
    pause.reached().await;
    assert!(!writer.is_finished());
    assert_eq!(body(bucket.as_ref(), "slot/1").await, Some(text("x")));
    pause.release();
    let outcome = writer.await.expect("it ends");
    assert!(matches!(outcome, CreateOutcome::Created { .. }));
    // A second operation passes.
    create(bucket.as_ref(), "slot/2", "y").await;
}
