//! The client against a transport with scripted responses.

use std::sync::Arc;

use futures::future::BoxFuture;
use serde_json::{Value, json};

use super::*;
use crate::error::{Code, Error, ErrorKind, Result};
use crate::types::NamespaceName;
use crate::types::lock::Mutex;

/// Gives its responses in order, and then the last one again. Without any, it never answers.
struct Script {
    responses: Vec<(u16, Value)>,
    paths: Arc<Mutex<Vec<String>>>,
}

impl Transport for Script {
    fn send<'a>(&'a self, request: &'a Request, _: Body) -> BoxFuture<'a, Result<Response>> {
        let mut paths = self.paths.lock();
        let response = self.responses.get(paths.len()).or(self.responses.last());
        paths.push(request.path_and_query());
        let Some((status, body)) = response else {
            return Box::pin(std::future::pending());
        };
        let response = Response {
            status: *status,
            body: body.to_string().into(),
        };
        Box::pin(std::future::ready(Ok(response)))
    }
}

/// A client, and the paths that it has requested.
fn scripted(responses: &[(u16, Value)]) -> (Client, Arc<Mutex<Vec<String>>>) {
    let paths = Arc::default();
    let script = Script {
        responses: responses.to_vec(),
        paths: Arc::clone(&paths),
    };
    (Client::new(script), paths)
}

fn docs(client: &Client) -> Namespace {
    client.namespace(&NamespaceName::parse("docs").expect("a valid name"))
}

async fn refused(status: u16, body: Value) -> Error {
    let (client, _) = scripted(&[(status, body)]);
    docs(&client).stats().await.expect_err("a refusal")
}

#[tokio::test(start_paused = true)]
async fn call_is_repeated_under_a_rate_limit_and_on_request_while_the_server_is_unavailable() {
    for (status, code, with_retries, n_requests) in [
        (429, "rate_limited", false, 241),
        (429, "quota_exceeded", true, 1),
        (503, "unavailable", false, 1),
        (503, "unavailable", true, 5),
        (400, "invalid_request", true, 1),
    ] {
        let (mut client, paths) = scripted(&[(status, json!({"type": code}))]);
        if with_retries {
            client = client.with_retries();
        }
        docs(&client).stats().await.expect_err("always refused");
        assert_eq!(paths.lock().len(), n_requests, "{code}, {with_retries}");
    }
}

#[tokio::test(start_paused = true)]
#[allow(clippy::disallowed_methods, reason = "tokio's clock is paused")]
async fn retries_wait_twice_as_long_each_time_and_are_shared_among_calls() {
    let start = tokio::time::Instant::now();
    let times_ms = Mutex::new(Vec::new());
    let fail = || async {
        times_ms.lock().push(start.elapsed().as_millis());
        Err::<(), ()>(())
    };
    let mut retries = retry::Retries::for_outage();
    for _ in 0..2 {
        assert!(retries.run(fail, |()| true).await.is_err());
    }
    assert_eq!(*times_ms.lock(), [0, 500, 1_500, 3_500, 7_500, 7_500]);
}

#[tokio::test(start_paused = true)]
async fn call_without_an_answer_ends_at_the_timeout() {
    let client = scripted(&[]).0.with_timeout_ms(2_000);
    let error = docs(&client).stats().await.expect_err("no answer");
    assert_eq!(error.kind(), ErrorKind::Unavailable);
}

#[tokio::test(start_paused = true)]
async fn refusal_has_the_kind_of_its_status_and_a_code_that_callers_act_on() {
    use ErrorKind::{InvalidRequest, NotFound, QuotaExceeded, Unavailable};
    for (status, name, kind, code) in [
        (
            400,
            "invalid_namespace_name",
            InvalidRequest,
            Code::ServerRefused,
        ),
        (404, "namespace_not_found", NotFound, Code::ServerRefused),
        (413, "body_too_large", InvalidRequest, Code::TooLarge),
        (503, "outcome_unknown", Unavailable, Code::ServerRefused),
        (429, "rate_limited", Unavailable, Code::RateLimited),
        (429, "quota_exceeded", QuotaExceeded, Code::QuotaExceeded),
    ] {
        let error = refused(status, json!({"type": name, "error": "refused"})).await;
        assert_eq!((error.kind(), error.code()), (kind, code), "{name}");
        assert_eq!(error.message(), "refused");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_quota_below_the_refused_rows_allows_a_smaller_request() {
    for (code, quota, n_refused, expected) in [
        ("quota_exceeded", "max_batch_size", 8, Some(7)),
        ("quota_exceeded", "max_results_per_query", 8, Some(7)),
        ("quota_exceeded", "max_results_per_query", 7, None),
        ("rate_limited", "max_requests_per_second", 8, None),
    ] {
        let body = json!({"type": code, "details": {"quota": quota, "limit": "7"}});
        let error = refused(429, body).await;
        assert_eq!(exceeds_batch_size(&error), quota == "max_batch_size");
        assert_eq!(allowed_rows(error, n_refused).ok(), expected, "{quota}");
    }
}

#[tokio::test]
async fn listing_follows_its_cursors_to_the_last_page() {
    let (client, paths) = scripted(&[
        (
            200,
            json!({"namespaces": [{"id": "a1"}], "next_cursor": "x y"}),
        ),
        (200, json!({"namespaces": [], "next_cursor": "z"})),
        (200, json!({"namespaces": [{"id": "a2"}]})),
    ]);
    assert_eq!(
        client.namespaces("a").all().await.expect("names"),
        ["a1", "a2"]
    );
    let expected =
        ["", "&cursor=x%20y", "&cursor=z"].map(|cursor| format!("/v1/namespaces?prefix=a{cursor}"));
    assert_eq!(*paths.lock(), expected);
}

#[tokio::test]
async fn reply_of_another_program_is_an_error_and_no_empty_result() {
    for reply in [json!("<html>"), json!({"hello": 1})] {
        let (client, _) = scripted(&[(200, reply)]);
        client.namespaces("").all().await.expect_err("no listing");
        docs(&client).snapshots().await.expect_err("no snapshots");
        let rows = docs(&client).query(&json!({})).await;
        rows.and_then(|mut reply| reply.take_rows())
            .expect_err("no rows");
    }
}

#[tokio::test(start_paused = true)]
async fn operation_is_polled_until_it_has_a_result_or_a_failure() {
    let accepted = (202, json!({"status": "running", "token": "t"}));
    let running = (200, json!({"status": "running"}));
    let finished = |result: Value| (200, json!({"status": "finished", "result": result}));

    let (client, paths) = scripted(&[accepted.clone(), running, finished(json!({"success": 7}))]);
    assert_eq!(
        docs(&client)
            .verify_backup("b", None)
            .await
            .expect("a result"),
        7
    );
    assert_eq!(paths.lock()[2], "/v1/namespaces/docs/operations/t");

    let failure = json!({"error": {"status_code": 404, "detail": {"error": "no backup"}}});
    let (client, _) = scripted(&[accepted, finished(failure)]);
    let error = docs(&client)
        .verify_backup("b", None)
        .await
        .expect_err("a failure");
    assert_eq!(
        (error.kind(), error.message()),
        (ErrorKind::NotFound, "no backup")
    );
}

/// An import resumes only if this text is the same as in the interrupted run.
#[test]
fn path_of_a_load_keeps_the_order_and_encoding_of_parameters() {
    let parameters = [("format", "csv"), ("map", "a b=c+d"), ("map", "e=f")];
    let parameters = parameters.map(|(name, value)| (name.to_owned(), value.to_owned()));
    assert_eq!(
        docs(&scripted(&[]).0).load_path(&parameters),
        "/v1/namespaces/docs/bulk?format=csv&map=a%20b%3Dc%2Bd&map=e%3Df"
    );
}
