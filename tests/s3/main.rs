//! Conformance checks for a store over HTTP. `tests/s3/run` starts one and sets the variables.

#[path = "../harness/skip.rs"]
mod skip;
mod store;

use elacsym_store::runtime::OsEntropy;
use elacsym_store::store::{CreateOutcome, GetOutcome, conformance};
use store::Store;

#[tokio::test]
async fn s3_store_passes_the_conformance_checks() {
    let Some(store) = Store::for_test("s3_store_passes_the_conformance_checks") else {
        return;
    };
    let bucket = store.open().await;
    let verdict = conformance::check(bucket.as_ref(), &OsEntropy).await;
    assert_eq!(verdict, Ok(()));
}

#[tokio::test]
async fn s3_responses_carry_the_store_date() {
    let Some(store) = Store::for_test("s3_responses_carry_the_store_date") else {
        return;
    };
    let (bucket, key) = (store.open().await, "date");
    let outcome = bucket.create(key, "x".into()).await.expect("it answers");
    let CreateOutcome::Created { store_date } = outcome else {
        panic!("expected Created, found {outcome:?}");
    };
    assert!(store_date.is_some());
    let fetched = bucket.get(key).await.expect("it answers").found();
    assert!(fetched.is_some_and(|fetched| fetched.store_date.is_some()));
    bucket.delete(key).await.expect("it deletes");
    let missing = bucket.get(key).await.expect("it answers");
    assert!(
        matches!(
            missing,
            GetOutcome::Missing {
                store_date: Some(_)
            }
        ),
        "{missing:?}"
    );
}
