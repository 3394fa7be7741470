//! The rules of cloud stores, on a mock of S3.

use std::process::{Command, Output};

use axum::http::StatusCode;
use elacsym_engine::store::open;
use serde_json::json;

use crate::rig::{QUERY, Rig, WRITE};
use crate::s3_mock::S3Mock;

/// Runs a command on the bucket `data` of the mock, with no other variables than these.
async fn run(mock: &S3Mock, variables: &[(&str, &str)], words: &str) -> Output {
    run_at("s3://data", mock, variables, words).await
}

async fn run_at(
    storage_url: &str,
    mock: &S3Mock,
    variables: &[(&str, &str)],
    words: &str,
) -> Output {
    let folder = tempfile::tempdir().expect("a folder");
    let mut command = Command::new(env!("CARGO_BIN_EXE_elacsym"));
    command
        .args(words.split(' '))
        // Only the flag makes a command open the bucket itself, and not call a server.
        .args(["--storage-url", storage_url])
        .current_dir(folder.path())
        .env_clear()
        .envs([
            ("ELACSYM_STORAGE__ENDPOINT", mock.endpoint.as_str()),
            ("ELACSYM_STORAGE__ALLOW_HTTP", "true"),
            ("ELACSYM_STORAGE__INSTANCE_METADATA", "false"),
            ("AWS_ACCESS_KEY_ID", "test"),
            ("AWS_SECRET_ACCESS_KEY", "test"),
        ])
        .envs(variables.iter().copied());
    // The mock needs this thread meanwhile.
    let (sender, receiver) = tokio::sync::oneshot::channel();
    std::thread::spawn(move || sender.send(command.output()));
    receiver.await.expect("an outcome").expect("it starts")
}

#[track_caller]
fn succeeded(output: Output) -> String {
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    String::from_utf8(output.stdout).expect("text")
}

#[track_caller]
fn assert_refused(output: &Output, cause: &str) {
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && errors.contains(cause),
        "{errors}"
    );
}

/// A server on the bucket `data`, whose namespace has one document.
async fn filled(mock: &S3Mock) -> Rig {
    let bucket = open("s3://data", &mock.options()).await.expect("it opens");
    let rig = Rig::on(bucket, |_| {});
    rig.write(json!({"upsert_rows": [{"id": 1}]})).await;
    rig
}

#[tokio::test]
async fn versioning_is_noticed_through_layers_and_reported_by_the_doctor() {
    for is_versioned in [false, true] {
        let mock = S3Mock::start().await;
        if is_versioned {
            mock.store.lock().versioned_buckets.push("data");
        }
        let rig = filled(&mock).await;
        assert!(mock.count("data/") > 0);
        assert_eq!(
            elacsym_engine::store::Bucket::keeps_versions(&*rig.store),
            is_versioned
        );
        let report = succeeded(run(&mock, &[], "doctor").await);
        assert_eq!(report.contains("versioning: on"), is_versioned, "{report}");
        assert_eq!(
            report.contains("versioning: not seen"),
            !is_versioned,
            "{report}"
        );
    }
}

#[tokio::test]
async fn doctor_fails_if_the_dates_of_objects_and_of_responses_differ() {
    let mock = S3Mock::start().await;
    filled(&mock).await;
    for error_ms in [-7_200_000, 7_200_000] {
        mock.store.lock().clock_error_ms = error_ms;
        assert_refused(&run(&mock, &[], "doctor").await, "the `Date` header");
    }
}

#[tokio::test]
async fn error_page_of_the_store_reaches_neither_a_tenant_nor_the_log() {
    let mock = S3Mock::start().await;
    let rig = filled(&mock).await;
    let page = "<Error><Code>ExpiredToken</Code><Message>role/hidden</Message><Token-0>hidden</Token-0></Error>";
    mock.store.lock().failure = Some((StatusCode::BAD_REQUEST, page.to_owned()));
    for (path, body) in [
        (QUERY, json!({"rank_by": ["id", "asc"], "limit": 1})),
        (WRITE, json!({"upsert_rows": [{"id": 2}]})),
    ] {
        let (status, reply) = rig.call("POST", path, body).await;
        let reply = reply.to_string();
        assert!(
            status == 503 && reply.contains("400 Bad Request: ExpiredToken"),
            "{status} {reply}"
        );
        assert!(
            !reply.contains("hidden") && !reply.contains("127.0.0.1"),
            "{reply}"
        );
    }
    let output = run(&mock, &[("RUST_LOG", "trace")], "ns list").await;
    let log = String::from_utf8_lossy(&output.stderr);
    assert!(
        log.contains("ExpiredToken") && !log.contains("hidden"),
        "{log}"
    );
}

#[tokio::test]
async fn second_bucket_is_refused_unless_a_virtual_hosted_endpoint_names_it() {
    let mock = S3Mock::start().await;
    filled(&mock).await.engine.finish().await;
    // A path stands in for the host of a bucket, which would need a name server.
    let data_endpoint = format!("{}/data", mock.endpoint);
    let vault_endpoint = format!("{}/vault", mock.endpoint);
    let mut variables = vec![
        ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true"),
        ("ELACSYM_STORAGE__ENDPOINT", data_endpoint.as_str()),
        ("AWS_ENDPOINT_URL", data_endpoint.as_str()),
        ("AWS_ALLOW_HTTP", "true"),
        ("ELACSYM_BACKUP__URL", "s3://vault/b"),
    ];
    for words in ["backup create t", "import t s3://vault/rows.csv"] {
        assert_refused(
            &run_at("s3://any-name", &mock, &variables, words).await,
            "bucket `vault` cannot be reached",
        );
    }
    variables.push(("ELACSYM_REMOTE__ENDPOINT", vault_endpoint.as_str()));
    succeeded(run_at("s3://any-name", &mock, &variables, "backup create t").await);
    assert!(mock.count("vault/b/") > 0);
    assert_eq!(mock.count("data/b/"), 0);
}

#[tokio::test]
async fn backup_to_a_bucket_with_object_lock_names_the_variable_that_it_needs() {
    let mock = S3Mock::start().await;
    mock.store.lock().locked_buckets.push("vault");
    filled(&mock).await.engine.finish().await;
    let mut variables = vec![("ELACSYM_BACKUP__URL", "s3://vault/b")];
    assert_refused(
        &run(&mock, &variables, "backup create t").await,
        "AWS_CHECKSUM_ALGORITHM=sha256",
    );
    variables.push(("AWS_CHECKSUM_ALGORITHM", "sha256"));
    succeeded(run(&mock, &variables, "backup create t").await);
    assert!(mock.count("vault/b/") > 0);
}
