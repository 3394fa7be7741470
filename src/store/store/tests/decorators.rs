use std::sync::Arc;

use prometheus::{Encoder, Registry, TextEncoder};

use super::super::count::{CountingLayer, RequestCounter, StoreCounts};
use super::super::dated::DatedBucket;
use super::super::fault::{CreateFault, FaultLayer, FaultRates};
use super::super::instrument::{StoreMetrics, TelemetryLayer};
use super::super::retry::{RetryLayer, RetryPolicy};
use super::super::{Bucket, CreateOutcome, GetOutcome, StoreError, StoreKind};
use super::{CounterEntropy, TickingClock, create, memory, text};
use crate::types::Timestamp;

const FAST_RETRY_POLICY: RetryPolicy = RetryPolicy {
    tries_max: 3,
    total_ms_max: 10_000,
    backoff_ms_first: 0,
    backoff_ms_max: 0,
};

/// Returns a counting bucket that fails at `rates`, and a retry layer around it.
fn retrying_over_faults(
    rates: FaultRates,
    policy: RetryPolicy,
) -> (Arc<CountingLayer>, RetryLayer) {
    let faulty = Arc::new(FaultLayer::new(memory(), rates, 7));
    let counting = Arc::new(CountingLayer::new(faulty));
    let (clock, entropy) = (
        Arc::new(TickingClock::default()),
        Arc::new(CounterEntropy::default()),
    );
    let retrying = RetryLayer::new(counting.clone(), policy, clock, entropy);
    (counting, retrying)
}

const LOSSY_RATES: FaultRates = FaultRates {
    refuse: 0,
    lose: 1_000,
    lose_answer: 0,
    late: 0,
    duplicate: 0,
    truncate: 0,
};

#[tokio::test]
async fn idempotent_operations_are_retried_up_to_the_attempt_limit() {
    let (counting, retrying) = retrying_over_faults(LOSSY_RATES, FAST_RETRY_POLICY);
    assert!(retrying.get("k").await.is_err());
    assert!(retrying.get_range("k", 0..1).await.is_err());
    assert!(retrying.list("", None, None).await.is_err());
    assert!(retrying.delete("k").await.is_err());
    assert!(retrying.put("k", text("x")).await.is_err());
    let counts = counting.snapshot();
    assert_eq!(
        [
            counts.get,
            counts.get_range,
            counts.list,
            counts.delete,
            counts.put
        ],
        [3; 5]
    );
}

#[tokio::test]
async fn retry_budget_drains_in_an_outage_and_successes_refill_it() {
    let (counting, retrying) = retrying_over_faults(LOSSY_RATES, FAST_RETRY_POLICY);
    for _ in 0..1_000 {
        assert!(retrying.get("k").await.is_err());
    }
    let n_gets = counting.snapshot().get;
    assert_eq!(n_gets, 1_100);
    retrying.credit.earn();
    assert!(!retrying.credit.spend());
    (0..4).for_each(|_| retrying.credit.earn());
    assert!(retrying.credit.spend() && !retrying.credit.spend());
}

#[tokio::test]
async fn retry_layer_never_retries_a_conditional_create() {
    let (counting, retrying) = retrying_over_faults(LOSSY_RATES, FAST_RETRY_POLICY);
    let outcome = create(&retrying, "k", "x").await;
    assert!(matches!(outcome, CreateOutcome::Unknown(_)));
    assert_eq!(counting.snapshot().create, 1);
}

#[tokio::test]
async fn retry_layer_never_retries_a_request_that_the_store_refused() {
    let refusal_rates = FaultRates {
        refuse: 1_000,
        ..FaultRates::default()
    };
    let (counting, retrying) = retrying_over_faults(refusal_rates, FAST_RETRY_POLICY);
    let error = retrying.get("k").await.expect_err("it is refused");
    assert!(matches!(error, StoreError::Determinate { .. }));
    assert_eq!(counting.snapshot().get, 1);
}

#[tokio::test]
async fn retries_stop_at_the_time_limit_before_the_attempt_limit() {
    // The clock advances 5 ms per read, so the second failure is seen at 10 ms.
    let short_policy = RetryPolicy {
        tries_max: 100,
        total_ms_max: 9,
        ..FAST_RETRY_POLICY
    };
    let (counting, retrying) = retrying_over_faults(LOSSY_RATES, short_policy);
    assert!(retrying.get("k").await.is_err());
    assert_eq!(counting.snapshot().get, 2);
}

#[tokio::test]
async fn get_succeeds_by_retrying_when_requests_are_lost() {
    let lossy_rates = FaultRates {
        lose: 400,
        ..FaultRates::default()
    };
    let policy = RetryPolicy {
        tries_max: 30,
        ..FAST_RETRY_POLICY
    };
    let (counting, retrying) = retrying_over_faults(lossy_rates, policy);
    for _ in 0..20 {
        retrying.get("k").await.expect("some try gets through");
    }
    assert!(counting.snapshot().get > 20);
}

#[test]
fn retry_backoff_doubles_up_to_its_maximum_and_is_jittered() {
    let policy = RetryPolicy::default();
    let bounds = [(1, 50), (2, 100), (3, 200), (7, 2_000), (60, 2_000)];
    for (n_failed, bound) in bounds {
        assert_eq!(policy.backoff_ms(n_failed, bound), bound as u64);
        assert_eq!(policy.backoff_ms(n_failed, bound + 1), 0);
    }
}

#[tokio::test]
async fn counting_layer_counts_requests_by_operation_and_bytes_transferred() {
    let bucket = CountingLayer::new(memory());
    create(&bucket, "k", "12345").await;
    let counts_before = bucket.snapshot();
    bucket.get("k").await.expect("it answers");
    bucket.get_range("k", 1..3).await.expect("it answers");
    bucket.get("missing").await.expect("it answers");
    let counts = bucket.snapshot() - counts_before;
    let expected = StoreCounts {
        get: 2,
        get_range: 1,
        read_bytes: 7,
        ..StoreCounts::default()
    };
    assert_eq!(counts, expected);
    assert_eq!(counts.requests(), 3);
    assert_eq!(counts_before.written_bytes, 5);
}

#[tokio::test]
async fn concurrent_request_counters_each_count_only_their_own_store_reads() {
    let bucket = Arc::new(CountingLayer::new(memory()));
    let (first_counter, second_counter) = (RequestCounter::default(), RequestCounter::default());
    let reads = |n: usize| {
        let bucket = bucket.clone();
        async move {
            for _ in 0..n {
                bucket.get("k").await.expect("it answers");
                tokio::task::yield_now().await;
            }
            RequestCounter::current().map(|counter| counter.snapshot().get)
        }
    };
    let scoped_gets = tokio::join!(
        first_counter.scope(reads(2)),
        second_counter.scope(reads(5))
    );
    assert_eq!(scoped_gets, (Some(2), Some(5)));
    assert_eq!(reads(1).await, None);
    assert_eq!(
        (first_counter.snapshot().get, second_counter.snapshot().get),
        (2, 5)
    );
    assert_eq!(bucket.snapshot().get, 8);
}

#[tokio::test]
async fn store_metrics_are_labelled_by_operation_and_outcome() {
    let registry = Registry::new();
    let metrics = StoreMetrics::register(&registry).expect("a new registry");
    assert!(StoreMetrics::register(&registry).is_err());
    let faulty = FaultLayer::scripted(memory(), [(3, CreateFault::Lose), (4, CreateFault::Refuse)]);
    let bucket = TelemetryLayer::new(Arc::new(faulty), metrics, Arc::new(TickingClock::default()));
    for key in ["k", "k", "l", "m"] {
        // The fourth is refused.
        let _ = bucket.create(key, text("12345")).await;
    }
    bucket.get("k").await.expect("it answers");
    bucket.get("missing").await.expect("it answers");
    let mut page = Vec::new();
    TextEncoder::new()
        .encode(&registry.gather(), &mut page)
        .expect("it encodes");
    let page = String::from_utf8(page).expect("text");
    for line in [
        "elacsym_store_requests_total{operation=\"create\",outcome=\"created\"} 1",
        "elacsym_store_requests_total{operation=\"create\",outcome=\"exists\"} 1",
        "elacsym_store_requests_total{operation=\"create\",outcome=\"unknown\"} 1",
        "elacsym_store_requests_total{operation=\"create\",outcome=\"refused\"} 1",
        "elacsym_store_requests_total{operation=\"get\",outcome=\"missing\"} 1",
        "elacsym_store_request_seconds_count{operation=\"create\"} 4",
        "elacsym_store_request_seconds_sum{operation=\"get\"} 0.01",
        "elacsym_store_bytes_total{operation=\"get\"} 5",
        "elacsym_store_bytes_total{operation=\"create\"} 20",
    ] {
        assert!(
            page.lines().any(|rendered_line| rendered_line == line),
            "no `{line}` in\n{page}"
        );
    }
}

#[tokio::test]
async fn decorators_pass_on_the_store_date_when_an_object_is_missing() {
    let dated_bucket = || -> Arc<dyn Bucket> {
        Arc::new(DatedBucket::new(
            memory(),
            StoreKind::Http,
            1_700_000_000_000,
        ))
    };
    let clock = || Arc::new(TickingClock::default());
    let metrics = StoreMetrics::register(&Registry::new()).expect("a new registry");
    let decorators: [Arc<dyn Bucket>; 4] = [
        Arc::new(RetryLayer::new(
            dated_bucket(),
            FAST_RETRY_POLICY,
            clock(),
            Arc::new(CounterEntropy::default()),
        )),
        Arc::new(CountingLayer::new(dated_bucket())),
        Arc::new(TelemetryLayer::new(dated_bucket(), metrics, clock())),
        Arc::new(FaultLayer::new(dated_bucket(), FaultRates::default(), 1)),
    ];
    for bucket in decorators {
        for outcome in [bucket.get("k").await, bucket.get_range("k", 0..4).await] {
            let GetOutcome::Missing { store_date } = outcome.expect("it answers") else {
                panic!("{bucket:?}: expected nothing");
            };
            let expected = Some(Timestamp(1_700_000_000_000));
            assert_eq!(store_date, expected, "{bucket:?}");
        }
    }
}
