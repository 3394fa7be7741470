//! Feeds and WebSockets that stay open while nothing is written.

use axum::body::Body;
use axum::http::header;
use futures::future::join_all;
use futures::{SinkExt, StreamExt};
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::Message;
use tower::ServiceExt;

use super::{connect, serving};
use crate::request;
use crate::rig::{QUERY, Rig};

async fn follow(rig: &Rig, limit: usize) -> Body {
    let query = json!({"since": {"seq": 0}, "follow": true, "limit": limit});
    let mut sent = request("POST", QUERY, query.to_string());
    let events = "text/event-stream".parse().expect("a header");
    sent.headers_mut().insert(header::ACCEPT, events);
    let response = rig.app.clone().oneshot(sent).await.expect("infallible");
    assert_eq!(response.headers()["x-accel-buffering"], "no");
    response.into_body()
}

/// The rows up to the next event id, as text such as `1 left, 2 added`.
async fn next_rows(body: &mut Body) -> String {
    let mut text = String::new();
    while !text.contains("\nid: ") {
        let frame = body
            .frame()
            .await
            .expect("an open stream")
            .expect("a frame");
        text += str::from_utf8(frame.data_ref().expect("data")).expect("UTF-8");
    }
    let events = text
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line.strip_prefix("data: ")?).ok());
    let rows = events.filter_map(|row| Some(format!("{} {}", row["id"], row["$change"].as_str()?)));
    rows.collect::<Vec<_>>().join(", ")
}

#[tokio::test(start_paused = true)]
async fn followed_feed_sends_each_expiry_once_without_a_commit() {
    for (limit, is_flushed) in [(1, false), (9, false), (9, true)] {
        let rig = Rig::new();
        let rows = [(1, 10), (2, 20), (3, 20), (4, 90)]
            .map(|(id, ttl)| json!({"id": id, "$ttl_seconds": ttl}));
        rig.write(json!({"upsert_rows": rows})).await;
        if is_flushed {
            rig.post("flush").await;
        }
        let mut feed = follow(&rig, limit).await;
        assert_eq!(
            next_rows(&mut feed).await,
            "1 added, 2 added, 3 added, 4 added"
        );
        for expected in ["1 left", "2 left, 3 left", ""] {
            rig.clock.advance_ms(10_000);
            assert_eq!(next_rows(&mut feed).await, expected);
        }
        rig.write(json!({"upsert_rows": [{"id": 1, "$ttl_seconds": 10}], "deletes": [4]}))
            .await;
        let rows = next_rows(&mut feed).await;
        assert!(
            rows.starts_with("1 changed") && rows.ends_with("4 left"),
            "{rows}"
        );
        rig.clock.advance_ms(10_000);
        assert_eq!(next_rows(&mut feed).await, "1 left");
    }
}

#[tokio::test(start_paused = true)]
async fn idle_feeds_of_a_namespace_share_one_poll_that_counts_as_no_query() {
    let mut requests = Vec::new();
    for n_feeds in [1, 10] {
        let rig = Rig::new();
        rig.engine.metering().meter_usage();
        rig.write(json!({"upsert_rows": [{"id": 1}]})).await;
        let mut feeds = join_all((0..n_feeds).map(|_| follow(&rig, 9))).await;
        join_all(feeds.iter_mut().map(next_rows)).await;
        let n_queries = || {
            rig.engine
                .metering()
                .take_usage()
                .values()
                .map(|usage| usage.queries)
                .sum::<u64>()
        };
        assert_eq!(n_queries(), n_feeds);
        let before = rig.store.snapshot().requests();
        // Out of step, as feeds that were opened at different times are.
        let heartbeats = feeds.iter_mut().zip(0..).map(async |(feed, number)| {
            elacsym_engine::runtime::clock::sleep_ms(20 * number).await;
            assert_eq!(next_rows(feed).await, "");
        });
        join_all(heartbeats).await;
        assert_eq!(n_queries(), 0);
        requests.push(rig.store.snapshot().requests() - before);
    }
    assert!(
        requests[0] > 0 && requests[0] == requests[1],
        "{requests:?}"
    );
}

#[tokio::test]
async fn idle_websocket_is_pinged_and_closed_after_five_minutes_of_client_silence() {
    let rig = Rig::new();
    serving(rig.app.clone(), async |address| {
        let socket = connect(&address, "/v1/namespaces/t/query/stream", &[]).await;
        let mut socket = socket.expect("a socket");
        tokio::time::pause();
        let mut n_pings = 0;
        loop {
            match socket.next().await.expect("a message").expect("a frame") {
                Message::Ping(_) => n_pings += 1,
                Message::Close(Some(frame)) => {
                    break assert_eq!(frame.reason, "idle for five minutes");
                }
                other => panic!("{other:?}"),
            }
            if n_pings == 5 {
                socket
                    .send(Message::Pong("own".into()))
                    .await
                    .expect("sent");
            }
        }
        // The clock jumps whenever both sides wait, even for the network.
        assert!((14..20).contains(&n_pings), "{n_pings}");
    })
    .await;
}
