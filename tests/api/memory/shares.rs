//! The parts of the memory and of the temporary folder that a key, a namespace and the bulk loads can hold.

use std::sync::Arc;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::Request;
use elacsym::http::router;
use elacsym_engine::config::Settings;
use futures::{StreamExt, stream};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use crate::{engine, request, send, state_over};

const MIB: usize = 1 << 20;
const QUERY: &str = "/v2/namespaces/a/query";
const SPOOL_MIB: usize = 8;

/// A server with 64 MiB for bodies, and the keys of the namespaces `a` and `b`.
async fn server() -> (Router, [String; 2]) {
    let mut state = state_over(engine::engine().await, &Settings::default());
    let settings = Arc::make_mut(&mut state.settings);
    settings.max_spool_bytes = (SPOOL_MIB * MIB) as u64;
    settings.max_body_bytes = 32 * MIB as u64;
    let (app, mut keys) = (router(state), [String::new(), String::new()]);
    for (name, key) in ["a", "b"].into_iter().zip(&mut keys) {
        let spec = json!({"name": name, "role": "write", "namespaces": [name]});
        let created = admin(&app, "POST", "/v1/admin/keys", spec).await;
        *key = created["key"].as_str().expect("a secret").to_owned();
        admin(
            &app,
            "POST",
            &format!("/v2/namespaces/{name}"),
            json!({"upsert_rows": [{"id": 1}]}),
        )
        .await;
    }
    (app, keys)
}

async fn admin(app: &Router, method: &str, path: &str, body: Value) -> Value {
    let (status, _, answer) = send(app, request(method, path, body.to_string())).await;
    assert_eq!(status, 200, "{path}: {answer}");
    answer
}

/// Sends a request. An empty key is an operator's.
async fn post(app: Router, key: String, path: String, body: Body) -> (u16, String) {
    let sent = Request::post(path).header("authorization", format!("Bearer {key}"));
    let (status, _, answer) = send(&app, sent.body(body).expect("a request")).await;
    (status.as_u16(), answer.to_string())
}

async fn query(app: &Router, key: &str, name: &str) -> u16 {
    let body = json!({"rank_by": ["id", "asc"], "limit": 1}).to_string();
    post(
        app.clone(),
        key.into(),
        format!("/v2/namespaces/{name}/query"),
        body.into(),
    )
    .await
    .0
}

/// A request whose body has paused.
#[derive(Debug)]
struct OpenRequest {
    rest: oneshot::Sender<Bytes>,
    task: JoinSet<(u16, String)>,
}

impl OpenRequest {
    /// Sends the start of a body. Errors: the answer, if it comes before the server asks for more.
    async fn start(
        app: &Router,
        key: &str,
        path: &str,
        start: Vec<u8>,
    ) -> Result<Self, (u16, String)> {
        let ((asks, asked), (rest, given)) = (oneshot::channel(), oneshot::channel());
        let pause = async move {
            // The request may have been given up.
            let _ = asks.send(());
            given.await
        };
        let frames = stream::iter([Ok(Bytes::from(start))]).chain(stream::once(pause));
        let mut task = JoinSet::new();
        task.spawn(post(
            app.clone(),
            key.into(),
            path.into(),
            Body::from_stream(frames),
        ));
        match asked.await {
            Ok(()) => Ok(Self { rest, task }),
            Err(_) => Err(task.join_next().await.expect("a task").expect("no panic")),
        }
    }

    async fn finish(mut self, rest: Vec<u8>) -> (u16, String) {
        self.rest.send(rest.into()).expect("the request is open");
        self.task
            .join_next()
            .await
            .expect("a task")
            .expect("no panic")
    }
}

/// Starts the upload of a Parquet file.
async fn spool(
    app: &Router,
    key: &str,
    name: &str,
    mib: usize,
) -> Result<OpenRequest, (u16, String)> {
    OpenRequest::start(
        app,
        key,
        &format!("/v1/namespaces/{name}/bulk?format=parquet"),
        b"PAR1".repeat(mib * MIB / 4),
    )
    .await
}

#[track_caller]
fn assert_refused(upload: Result<OpenRequest, (u16, String)>, status: u16, says: &str) {
    let (found, answer) = upload.expect_err(says);
    assert!(found == status && answer.contains(says), "{found} {answer}");
}

#[tokio::test]
async fn stalled_request_bodies_hold_at_most_their_keys_memory_share() {
    let (app, [a, b]) = server().await;
    let mut open = Vec::new();
    while let Ok(stalled) = OpenRequest::start(&app, &a, QUERY, vec![b' '; MIB]).await {
        open.push(stalled);
    }
    assert_eq!(open.len(), 48);
    assert_eq!(
        (query(&app, &a, "a").await, query(&app, &b, "b").await),
        (503, 200)
    );
    open.swap_remove(0).finish(Vec::new()).await;
    assert_eq!(query(&app, &a, "a").await, 200);
}

#[tokio::test]
async fn small_request_passes_large_bodies_that_fill_a_share_or_the_whole_budget() {
    let (app, [a, _]) = server().await;
    let mut open = Vec::new();
    for key in [a.as_str(), ""] {
        while let Ok(stalled) = OpenRequest::start(&app, key, QUERY, vec![b' '; MIB]).await {
            open.push(stalled);
        }
        assert_eq!(query(&app, key, "a").await, 503, "without a length");
        let body = json!({"rank_by": ["id", "asc"], "limit": 1}).to_string();
        let small = Request::post(QUERY)
            .header("authorization", format!("Bearer {key}"))
            .header("content-length", body.len());
        let (status, _, answer) = send(&app, small.body(body.into()).expect("a request")).await;
        assert_eq!(status, 200, "{answer}");
    }
}

#[tokio::test]
async fn large_writes_that_together_exceed_the_budget_all_succeed() {
    const PIECE_BYTES: usize = 256 << 10;
    let (app, [a, _]) = server().await;
    for key in [a.as_str(), ""] {
        let mut writes = JoinSet::new();
        for id in 0..10 {
            let mut body = json!({"upsert_rows": [{"id": id}]})
                .to_string()
                .into_bytes();
            body.resize(20 * MIB, b' ');
            let write = Request::post("/v2/namespaces/a")
                .header("authorization", format!("Bearer {key}"))
                .header("content-length", body.len());
            let pieces: Vec<Bytes> = body
                .chunks(PIECE_BYTES)
                .map(Bytes::copy_from_slice)
                .collect();
            // The bodies arrive side by side.
            let frames = stream::iter(pieces).then(|piece| async {
                tokio::task::yield_now().await;
                Ok::<_, std::io::Error>(piece)
            });
            let write = write.body(Body::from_stream(frames)).expect("a request");
            let app = app.clone();
            writes.spawn(async move { send(&app, write).await });
        }
        for (status, _, answer) in writes.join_all().await {
            assert_eq!(status, 200, "{answer}");
        }
    }
}

#[tokio::test]
async fn stalled_bulk_loads_of_an_operator_leave_memory_for_queries() {
    let (app, [_, b]) = server().await;
    let mut open = Vec::new();
    for _ in 0..8 {
        let start = OpenRequest::start(
            &app,
            "",
            "/v1/namespaces/a/bulk?format=json",
            vec![b' '; 7 * MIB],
        );
        open.push(start.await.expect("there is memory"));
    }
    // This one waits for the others, without any memory.
    let more = OpenRequest::start(
        &app,
        "",
        "/v1/namespaces/a/bulk?format=json",
        vec![b' '; 7 * MIB],
    );
    let mut more = Box::pin(more);
    for _ in 0..20 {
        assert!(futures::poll!(more.as_mut()).is_pending());
        assert_eq!(query(&app, &b, "b").await, 200);
    }
    open.clear();
    assert_eq!(
        more.await
            .expect("there is memory")
            .finish(Vec::new())
            .await
            .0,
        200
    );
}

#[tokio::test]
async fn spooled_uploads_of_a_namespace_share_its_storage_quota() {
    let (app, [a, b]) = server().await;
    admin(
        &app,
        "PUT",
        "/v1/admin/namespaces/a/quotas",
        json!({"max_storage_bytes": 3 * MIB}),
    )
    .await;
    assert_refused(spool(&app, &a, "a", 5).await, 429, "max_storage_bytes");
    let first = spool(&app, &a, "a", 3).await.expect("within the quota");
    assert_refused(spool(&app, "", "a", 2).await, 429, "max_storage_bytes");
    spool(&app, &b, "b", 2).await.expect("another namespace");
    assert_eq!(first.finish(Vec::new()).await.0, 400);
    spool(&app, &a, "a", 3)
        .await
        .expect("the room is free again");
}

#[tokio::test]
async fn spooled_uploads_obey_the_server_limit_and_the_per_key_share() {
    let (app, [a, b]) = server().await;
    assert_refused(
        spool(&app, "", "a", SPOOL_MIB + 1).await,
        413,
        "server.max_spool_size",
    );
    let _first = spool(&app, &a, "a", 6).await.expect("within the share");
    assert_refused(spool(&app, &a, "a", 1).await, 503, "exhausted");
    let _second = spool(&app, &b, "b", 2).await.expect("another key");
    assert_refused(spool(&app, "", "b", 1).await, 503, "exhausted");
}

#[tokio::test]
async fn spooled_upload_fails_with_401_if_its_key_is_revoked_meanwhile() {
    let (app, [a, _]) = server().await;
    let upload = spool(&app, &a, "a", 1).await.expect("a valid key");
    admin(&app, "DELETE", "/v1/admin/keys/a", Value::Null).await;
    assert_eq!(upload.finish(vec![0; MIB]).await.0, 401);
}
