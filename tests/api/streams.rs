//! Queries answered as server-sent events and over WebSockets.

mod idle;

use axum::http::header;
use elacsym_engine::runtime::EventLoops;
use futures::{SinkExt, StreamExt};
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};
use tower::ServiceExt;

use super::rig::{QUERY, Rig, assert_includes};
use super::{DIGEST, app_over, request};

pub(super) type Socket = WebSocketStream<TcpStream>;

async fn hundred() -> Rig {
    let rig = Rig::new();
    let rows: Vec<Value> = (0..120)
        .map(|id| json!({"id": id, "vector": [id, 1], "n": id % 2, "text": "a\nb"}))
        .collect();
    rig.write(json!({"upsert_rows": rows, "distance_metric": "euclidean_squared"}))
        .await;
    rig
}

async fn events(rig: &Rig, query: &Value) -> Vec<Value> {
    let mut sent = request("POST", QUERY, query.to_string());
    sent.headers_mut().insert(
        header::ACCEPT,
        "text/event-stream".parse().expect("a header"),
    );
    let response = rig.app.clone().oneshot(sent).await.expect("infallible");
    assert_eq!(
        response.headers()[header::CONTENT_TYPE],
        "text/event-stream"
    );
    let bytes = response
        .into_body()
        .collect()
        .await
        .expect("a body")
        .to_bytes();
    let event = |text: &str| {
        serde_json::from_str(text.strip_prefix("data: ").expect("data")).expect("JSON")
    };
    str::from_utf8(&bytes)
        .expect("UTF-8")
        .split_terminator("\n\n")
        .map(event)
        .collect()
}

#[tokio::test]
async fn event_stream_has_a_message_for_each_row_then_the_rest_of_the_response() {
    let rig = hundred().await;
    let query = json!({"rank_by": ["id", "desc"], "limit": 100, "include_attributes": ["text"], "facets": ["n"], "cursor": true});
    let (mut messages, plain) = (events(&rig, &query).await, rig.query(query).await);
    let last = messages.pop().expect("a completion");
    assert_eq!(json!(messages), plain["rows"]);
    let rest = json!({"complete": true, "stats": {"total_results": 100, "as_of_seq": 2}, "next_cursor": plain["next_cursor"], "total": 120});
    assert_includes(&last, rest);
    let several = json!({"queries": [{"aggregate_by": {"all": ["Count"]}}, {"aggregate_by": {"all": ["Count"]}, "group_by": ["n"]}]});
    let expected = json!([{"$query": 1, "n": 0, "all": 60}, {"$query": 1, "n": 1, "all": 60}, {"results": [{"aggregations": {"all": 120}}, {}]}]);
    assert_includes(&json!(events(&rig, &several).await), expected);
}

/// Runs `client` against a server on a loopback port.
pub(super) async fn serving(app: axum::Router, client: impl AsyncFnOnce(String)) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let (address, loops) = (
        listener.local_addr().expect("an address").to_string(),
        EventLoops::default(),
    );
    tokio::select! {
        () = elacsym::http::serve(listener, app, &loops, std::future::pending()) => unreachable!("nothing stops it"),
        () = client(address) => {}
    }
}

pub(super) async fn connect(
    address: &str,
    path: &str,
    headers: &[(&'static str, &str)],
) -> Result<Socket, u16> {
    let mut request = format!("ws://{address}{path}")
        .into_client_request()
        .expect("a request");
    for (name, value) in headers {
        request
            .headers_mut()
            .insert(*name, value.parse().expect("a header"));
    }
    match client_async(
        request,
        TcpStream::connect(address).await.expect("a connection"),
    )
    .await
    {
        Ok((socket, _)) => Ok(socket),
        Err(Error::Http(response)) => Err(response.status().as_u16()),
        Err(other) => panic!("{other}"),
    }
}

/// Sends a query; returns its rows and the message that ends them.
pub(super) async fn converse(socket: &mut Socket, query: impl ToString) -> (Vec<Value>, Value) {
    socket
        .send(Message::text(query.to_string()))
        .await
        .expect("sent");
    let mut rows = Vec::new();
    loop {
        let message = socket.next().await.expect("a message").expect("a frame");
        let message: Value = serde_json::from_str(message.to_text().expect("text")).expect("JSON");
        if message.get("id").is_none() {
            return (rows, message);
        }
        rows.push(message);
    }
}

#[tokio::test]
async fn websocket_answers_successive_queries_like_http_and_survives_errors() {
    let rig = hundred().await;
    serving(rig.app.clone(), async |address| {
        let mut socket = connect(&address, "/v1/namespaces/t/query/stream", &[]).await.expect("a socket");
        let query = json!({"rank_by": ["vector", "ANN", [50, 1]], "limit": 100});
        for _ in 0..2 {
            let (rows, last) = converse(&mut socket, &query).await;
            assert_eq!(json!(rows), rig.query(query.clone()).await["rows"]);
            assert_includes(&last, json!({"complete": true, "stats": {"total_results": 100}}));
            assert_includes(&converse(&mut socket, "{").await.1, json!({"status": "error", "type": "not_json"}));
            rig.write(json!({"deletes": [50]})).await;
        }
        rig.engine.drain();
        assert!(matches!(socket.next().await, Some(Ok(Message::Close(Some(frame)))) if u16::from(frame.code) == 1_001));
    })
    .await;
}

#[tokio::test]
async fn vecstore_websocket_streams_the_results_of_its_query() {
    let rig = hundred().await;
    serving(rig.app.clone(), async |address| {
        let mut socket = connect(&address, "/ws/query-stream?namespace=t", &[])
            .await
            .expect("a socket");
        let query = json!({"vector": [50, 1], "limit": 100, "namespace": "t"});
        let (results, last) = converse(&mut socket, &query).await;
        assert_eq!(
            json!(results),
            rig.ok("POST", "/v1/query", query).await["results"]
        );
        assert_includes(
            &last,
            json!({"complete": true, "stats": {"total_results": 100}}),
        );
    })
    .await;
}

#[tokio::test]
async fn websocket_needs_a_key_or_a_same_origin_request() {
    let (rig, path) = (hundred().await, "/v1/namespaces/t/query/stream");
    serving(rig.app.clone(), async |address| {
        assert!(
            connect(&address, path, &[("origin", &format!("http://{address}"))])
                .await
                .is_ok()
        );
        for origin in ["https://example.com", "null"] {
            assert_eq!(
                connect(&address, path, &[("origin", origin)]).await.err(),
                Some(403)
            );
        }
    })
    .await;
    serving(app_over(rig.engine.clone(), &[DIGEST]), async |address| {
        assert_eq!(connect(&address, path, &[]).await.err(), Some(401));
        assert!(
            connect(
                &address,
                path,
                &[
                    ("authorization", "Bearer secret"),
                    ("origin", "https://example.com")
                ]
            )
            .await
            .is_ok()
        );
    })
    .await;
    rig.refused(
        "GET",
        "query/stream",
        Value::Null,
        400,
        "Accept: text/event-stream",
    )
    .await;
}
