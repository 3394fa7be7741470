//! Streams and HTTP/2: what counts as idle, how an idle connection ends, and reflection's answers.

use std::convert::Infallible;
use std::net::SocketAddr;

use axum::Router;
use axum::body::Body;
use bytes::Bytes;
use elacsym::http::{Listener, serve};
use elacsym_engine::config::{ServerSettings, Settings};
use elacsym_engine::runtime::EventLoops;
use elacsym_engine::runtime::clock::within_ms;
use futures::{StreamExt, stream};
use prost::Message;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1::{ServerReflectionRequest, ServerReflectionResponse};

use super::PATIENCE_MS;

const IDLE_MS: u64 = 300;
const GOAWAY: u8 = 7;

async fn listening(router: Router, client: impl AsyncFnOnce(SocketAddr)) {
    let socket = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = socket.local_addr().expect("an address");
    let settings = ServerSettings {
        idle_timeout_ms: IDLE_MS,
        ..ServerSettings::default()
    };
    let loops = EventLoops::default();
    let server = serve(
        Listener::new(socket, &settings, None),
        router,
        &loops,
        std::future::pending(),
    );
    tokio::select! {
        () = server => unreachable!("nothing stops it"),
        ended = within_ms(PATIENCE_MS, client(address)) => ended.expect("the client ends"),
    }
}

async fn grpc_router() -> Router {
    let parts = crate::state_over(crate::engine::engine().await, &Settings::default());
    elacsym::grpc::router(elacsym_api::Service::new(parts))
}

async fn call(address: SocketAddr, path: &str, messages: &[Vec<u8>]) -> reqwest::Response {
    elacsym_engine::store::cloud::provide_tls();
    let frame =
        |message: &Vec<u8>| [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat();
    let client = reqwest::Client::builder()
        .no_proxy()
        .http2_prior_knowledge();
    let request = (client.build().expect("a client"))
        .post(format!("http://{address}/{path}"))
        .header("content-type", "application/grpc")
        .body(Vec::from_iter(messages.iter().flat_map(frame)));
    request.send().await.expect("a response")
}

/// Opens an HTTP/2 connection that sends no request, and returns the types of the frames that it gets until it is closed.
async fn frames_of_idle_connection(address: SocketAddr) -> Vec<u8> {
    let mut socket = TcpStream::connect(address).await.expect("a connection");
    let preface_and_settings = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
    socket.write_all(preface_and_settings).await.expect("sent");
    let mut received = Vec::new();
    socket.read_to_end(&mut received).await.expect("an end");
    let (mut rest, mut types) = (&received[..], Vec::new());
    while let [0, high, low, frame_type, ..] = *rest {
        types.push(frame_type);
        rest = &rest[9 + usize::from(u16::from_be_bytes([high, low]))..];
    }
    types
}

#[tokio::test]
async fn health_watch_outlives_idle_connections_which_get_a_goaway() {
    listening(grpc_router().await, async |address| {
        let mut watch = call(address, "grpc.health.v1.Health/Watch", &[Vec::new()]).await;
        assert!(watch.chunk().await.expect("a status").is_some());
        let two_timeouts = async {
            for _ in 0..2 {
                assert!(frames_of_idle_connection(address).await.contains(&GOAWAY));
            }
        };
        tokio::select! {
            biased;
            ended = watch.chunk() => panic!("the stream ended: {ended:?}"),
            () = two_timeouts => {}
        }
    })
    .await;
}

#[tokio::test]
async fn stream_that_is_not_read_is_closed() {
    let (sender, mut dropped) = tokio::sync::mpsc::channel::<()>(1);
    let sender = std::sync::Arc::new(parking_lot::Mutex::new(Some(sender)));
    let endless = move || {
        let sender = sender.lock().take();
        let chunk = move |()| {
            let _held = &sender;
            Ok::<_, Infallible>(Bytes::from_static(&[0; 1 << 16]))
        };
        // It waits for the server between its chunks, too.
        let waits = stream::repeat(()).then(|()| tokio::task::yield_now());
        std::future::ready(Body::from_stream(waits.map(chunk)))
    };
    listening(Router::new().fallback(endless), async |address| {
        let mut socket = TcpStream::connect(address).await.expect("a connection");
        let request = b"GET / HTTP/1.1\r\nhost: a\r\n\r\n";
        socket.write_all(request).await.expect("sent");
        assert_eq!(dropped.recv().await, None);
    })
    .await;
}

#[tokio::test]
async fn reflection_ends_a_stream_that_asks_nothing() {
    let mut settings = Settings::default();
    settings.server.idle_timeout_ms = IDLE_MS;
    let parts = crate::state_over(crate::engine::engine().await, &settings);
    let router = elacsym::grpc::router(elacsym_api::Service::new(parts));
    let mut client = ServerReflectionClient::new(router);
    let answers = client.server_reflection_info(stream::pending()).await;
    let mut answers = answers.expect("a stream").into_inner();
    let end = within_ms(PATIENCE_MS, answers.message()).await;
    assert_eq!(end.expect("an end").expect("no error"), None);
}

#[tokio::test]
async fn reflection_answers_an_unknown_name_with_an_error_and_goes_on() {
    let questions = [
        MessageRequest::FileContainingSymbol("no.Such".to_owned()),
        MessageRequest::FileByFilename("no.proto".to_owned()),
        MessageRequest::FileContainingSymbol("elacsym.v1.SearchService".to_owned()),
        MessageRequest::ListServices(String::new()),
    ];
    let questions = questions.map(|question| {
        let request = ServerReflectionRequest {
            host: String::new(),
            message_request: Some(question),
        };
        request.encode_to_vec()
    });
    listening(grpc_router().await, async |address| {
        for version in ["v1", "v1alpha"] {
            let service = format!("grpc.reflection.{version}.ServerReflection");
            let response = call(
                address,
                &format!("{service}/ServerReflectionInfo"),
                &questions,
            )
            .await;
            let mut rest = response.bytes().await.expect("a body");
            let mut summaries = Vec::new();
            while let [0, a, b, c, d, ..] = rest[..] {
                let frame = rest.split_to(5 + u32::from_be_bytes([a, b, c, d]) as usize);
                let answer = ServerReflectionResponse::decode(&frame[5..]).expect("a message");
                summaries.push(match answer.message_response {
                    Some(MessageResponse::ErrorResponse(error)) => {
                        format!("error {}", error.error_code)
                    }
                    Some(MessageResponse::FileDescriptorResponse(_)) => "file".to_owned(),
                    Some(MessageResponse::ListServicesResponse(list)) => {
                        let is_listed = list.service.iter().any(|listed| listed.name == service);
                        format!("lists itself: {is_listed}")
                    }
                    other => format!("{other:?}"),
                });
            }
            assert_eq!(
                summaries,
                ["error 5", "error 5", "file", "lists itself: true"]
            );
        }
    })
    .await;
}
