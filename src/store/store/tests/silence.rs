//! A store that leaves a request unanswered, over a real connection.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::Arc;

use futures::future::join_all;

use super::super::deadline::DeadlineLayer;
use super::super::{Bucket, Ownership, StoreOptions, create_once, open};
use super::opening::keyed;
use super::text;
use crate::runtime::SystemClock;
use crate::runtime::clock::within_ms;

const HEAD: &str = "HTTP/1.1 200 OK\r\nETag: \"x\"\r\nLast-Modified: Sun, 06 Nov 1994 08:49:37 GMT\r\nContent-Length: 4\r\n\r\n";

/// Opens a bucket whose first connection stops after `first_reply`. The second has the object `BODY`.
async fn stalling_bucket(first_reply: &'static str) -> impl Bucket {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let endpoint = format!("http://{}", listener.local_addr().expect("an address"));
    std::thread::spawn(move || {
        let reply = |text: &str| {
            let (mut connection, _) = listener.accept().expect("a connection");
            assert!(connection.read(&mut [0; 4_096]).expect("a request") > 0);
            connection.write_all(text.as_bytes()).expect("sent");
            connection
        };
        let _stalled = reply(first_reply);
        let _ = reply(&format!("{HEAD}BODY")).read_to_end(&mut Vec::new());
    });
    let options = StoreOptions {
        retries_max: 0,
        ..keyed(&endpoint)
    };
    let bucket = open("s3://bucket", &options).await.expect("it opens");
    DeadlineLayer::new(bucket, Arc::new(SystemClock::new()))
}

#[tokio::test]
async fn unanswered_request_is_repeated_long_before_the_timeout() {
    let cases = [("get", ""), ("get", HEAD), ("put", ""), ("create", "")];
    let check = |(operation, first_reply)| async move {
        let bucket = stalling_bucket(first_reply).await;
        let request = async {
            match operation {
                "get" => bucket
                    .get("k")
                    .await
                    .is_ok_and(|read| read.into_bytes() == Some(text("BODY"))),
                "put" => bucket.put("k", text("BODY")).await.is_ok(),
                _ => matches!(
                    create_once(&bucket, "k", text("BODY")).await,
                    Ok(Ownership::Ours)
                ),
            }
        };
        assert_eq!(
            within_ms(20_000, request).await,
            Some(true),
            "{operation} {first_reply:?}"
        );
    };
    join_all(cases.map(check)).await;
}
