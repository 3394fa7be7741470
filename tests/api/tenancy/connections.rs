//! The listener: TLS, mutual TLS, HTTP/2, and limits on headers, idle clients and connections.

mod streams;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use elacsym::http::{Listener, Tls, serve};
use elacsym_engine::config::{ServerSettings, TlsSettings};
use elacsym_engine::runtime::EventLoops;
use elacsym_engine::runtime::clock::{sleep_ms, within_ms};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::{OPERATOR, Server, all_rows};
use crate::streams::serving;

const PATIENCE_MS: u64 = 60_000;

/// A certificate authority.
pub(super) struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    pub(super) fn new(name: &str) -> Self {
        let mut parameters = CertificateParams::default();
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.distinguished_name.push(DnType::CommonName, name);
        Self(
            CertifiedIssuer::self_signed(parameters, KeyPair::generate().expect("a key"))
                .expect("a certificate"),
        )
    }

    /// A certificate for 127.0.0.1 and its key, as PEM.
    pub(super) fn issue(&self) -> [String; 2] {
        let (key, parameters) = (
            KeyPair::generate().expect("a key"),
            CertificateParams::new(["127.0.0.1".to_owned()]).expect("a name"),
        );
        [
            parameters
                .signed_by(&key, &self.0)
                .expect("a certificate")
                .pem(),
            key.serialize_pem(),
        ]
    }

    pub(super) fn pem(&self) -> String {
        self.0.pem()
    }

    fn client(&self) -> reqwest::ClientBuilder {
        elacsym_engine::store::cloud::provide_tls();
        reqwest::Client::builder()
            .no_proxy()
            .tls_certs_only(reqwest::Certificate::from_pem(self.pem().as_bytes()))
    }
}

/// Writes the files of a server's certificate.
pub(super) fn install(
    dir: &Path,
    [cert, key]: [String; 2],
    client_ca: Option<String>,
) -> TlsSettings {
    let file = |name: &str, text: String| {
        std::fs::write(dir.join(name), text).expect("written");
        dir.join(name).to_string_lossy().into_owned()
    };
    TlsSettings {
        cert: Some(file("cert.pem", cert)),
        key: Some(file("key.pem", key)),
        client_ca: client_ca.map(|pem| file("ca.pem", pem)),
    }
}

async fn listening(
    settings: ServerSettings,
    tls: &TlsSettings,
    client: impl AsyncFnOnce(SocketAddr),
) {
    let (socket, loops) = (
        TcpListener::bind("127.0.0.1:0").await.expect("a port"),
        EventLoops::default(),
    );
    let address = socket.local_addr().expect("an address");
    let (listener, server) = (
        Listener::new(
            socket,
            &settings,
            Tls::load(tls).await.expect("valid files"),
        ),
        Server::new().await,
    );
    tokio::select! {
        () = serve(listener, server.app.clone(), &loops, std::future::pending()) => unreachable!("nothing stops it"),
        ended = within_ms(PATIENCE_MS, client(address)) => ended.expect("the client ends"),
    }
}

async fn version(client: reqwest::ClientBuilder, address: SocketAddr) -> Option<reqwest::Version> {
    let response = client
        .build()
        .expect("a client")
        .get(format!("https://{address}/v1/limits"))
        .bearer_auth("secret")
        .send()
        .await
        .ok()?;
    assert_eq!(response.status(), 200);
    Some(response.version())
}

/// Sends a request with extra headers on a new connection, and returns all that arrives before it closes.
async fn exchange(address: SocketAddr, headers: &str) -> String {
    let (mut stream, mut answer) = (
        TcpStream::connect(address).await.expect("a connection"),
        Vec::new(),
    );
    let request = format!("GET /livez HTTP/1.1\r\nhost: a\r\nconnection: close\r\n{headers}\r\n");
    // A refusal may close the connection before all is sent.
    let _ = (
        stream.write_all(request.as_bytes()).await,
        stream.read_to_end(&mut answer).await,
    );
    String::from_utf8_lossy(&answer).into_owned()
}

#[tokio::test]
async fn tls_serves_http1_and_http2_and_reloads_changed_certificates() {
    let (dir, old, new) = (
        tempfile::tempdir().expect("a folder"),
        Authority::new("old"),
        Authority::new("new"),
    );
    listening(
        ServerSettings::default(),
        &install(dir.path(), old.issue(), None),
        async |address| {
            assert_eq!(
                version(old.client(), address).await,
                Some(reqwest::Version::HTTP_2)
            );
            assert_eq!(
                version(old.client().http1_only(), address).await,
                Some(reqwest::Version::HTTP_11)
            );
            assert_eq!(version(new.client(), address).await, None);
            let plain = exchange(address, "").await;
            assert!(
                plain.starts_with("HTTP/1.1 400") && plain.contains("expected https://"),
                "{plain}"
            );
            install(dir.path(), new.issue(), None);
            while version(new.client(), address).await.is_none() {
                sleep_ms(50).await;
            }
            assert_eq!(version(old.client(), address).await, None);
        },
    )
    .await;
}

#[tokio::test]
async fn mutual_tls_admits_only_certificates_of_its_authority() {
    let (dir, own, clients) = (
        tempfile::tempdir().expect("a folder"),
        Authority::new("servers"),
        Authority::new("clients"),
    );
    listening(
        ServerSettings::default(),
        &install(dir.path(), own.issue(), Some(clients.pem())),
        async |address| {
            assert_eq!(version(own.client(), address).await, None);
            for (signer, is_admitted) in [
                (&clients, true),
                (&own, false),
                (&Authority::new("clients"), false),
            ] {
                let identity = reqwest::Identity::from_pem(signer.issue().concat().as_bytes())
                    .expect("an identity");
                assert_eq!(
                    version(own.client().identity(identity), address)
                        .await
                        .is_some(),
                    is_admitted
                );
            }
        },
    )
    .await;
}

#[tokio::test]
async fn invalid_tls_file_is_named_at_startup_and_on_reload() {
    let (dir, authority) = (tempfile::tempdir().expect("a folder"), Authority::new("a"));
    let ([cert, key], [_, other_key]) = (authority.issue(), authority.issue());
    let windows = |pem: &String| format!("\u{feff}{}", pem.replace('\n', "\r\n"));
    let settings = install(
        dir.path(),
        [&cert, &key].map(windows),
        Some(authority.pem()),
    );
    let tls = Arc::new(
        Tls::load(&settings)
            .await
            .expect("valid files")
            .expect("TLS"),
    );
    for (files, client_ca, cause) in [
        (
            [&cert, &other_key],
            authority.pem(),
            "`tls.key` does not fit",
        ),
        (
            [&key, &key],
            authority.pem(),
            "`tls.cert` has no certificate",
        ),
        (
            [&cert, &cert],
            authority.pem(),
            "`tls.key` has no private key",
        ),
        (
            [&cert, &key],
            String::new(),
            "`tls.client_ca` has no certificate",
        ),
    ] {
        install(dir.path(), files.map(String::clone), Some(client_ca));
        for error in [
            Tls::load(&settings).await.expect_err(cause),
            tls.reload().await.expect_err(cause),
        ] {
            assert!(error.message().contains(cause), "{error}");
        }
    }
    let pasted = Tls::load(&TlsSettings {
        key: Some(key),
        ..settings
    })
    .await
    .expect_err("no path");
    assert_eq!(
        pasted.chain(),
        "`tls.key` holds PEM text: expected the path of a file"
    );
}

#[tokio::test]
async fn client_that_never_completes_a_request_is_disconnected() {
    let dir = tempfile::tempdir().expect("a folder");
    let (plain, tls) = (
        TlsSettings::default(),
        install(dir.path(), Authority::new("a").issue(), None),
    );
    for (tls, beginning, dribble) in [
        (&plain, &b""[..], &b""[..]),
        (&plain, b"GET /livez HTTP/1.1\r\nx: ", b"y"),
        (&plain, b"GET /livez HTTP/1.1\r\nhost: a\r\n\r\n", b""),
        (&plain, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", b""),
        (&tls, b"\x16\x03\x01\x3f\xff", b"\0"),
    ] {
        listening(
            ServerSettings {
                idle_timeout_ms: 100,
                ..ServerSettings::default()
            },
            tls,
            async |address| {
                let (mut stream, mut received) = (
                    TcpStream::connect(address).await.expect("a connection"),
                    Vec::new(),
                );
                stream.write_all(beginning).await.expect("sent");
                while within_ms(10, stream.read_to_end(&mut received))
                    .await
                    .is_none()
                    && stream.write_all(dribble).await.is_ok()
                {}
            },
        )
        .await;
    }
}

#[tokio::test]
async fn idle_timeout_does_not_close_a_connection_with_a_request_in_progress() {
    listening(ServerSettings { idle_timeout_ms: 400, ..ServerSettings::default() }, &TlsSettings::default(), async |address| {
        let (mut stream, mut answer) = (TcpStream::connect(address).await.expect("a connection"), String::new());
        let head = "POST /v1/admin/namespaces HTTP/1.1\r\nhost: a\r\nconnection: close\r\nauthorization: Bearer secret\r\ncontent-length: 10\r\n\r\n";
        stream.write_all(head.as_bytes()).await.expect("sent");
        sleep_ms(1_000).await;
        stream.write_all(br#"{"id":"t"}"#).await.expect("sent");
        stream.read_to_string(&mut answer).await.expect("an answer");
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    })
    .await;
}

#[tokio::test]
async fn headers_and_connections_above_their_limits_are_refused_with_the_cause() {
    listening(
        ServerSettings {
            max_connections: 2,
            ..ServerSettings::default()
        },
        &TlsSettings::default(),
        async |address| {
            for (bytes, expected) in [(60_000, "200 OK"), (70_000, "headers_too_large")] {
                let answer = exchange(address, &format!("x: {}\r\n", "y".repeat(bytes))).await;
                assert!(answer.contains(expected), "{answer}");
            }
            let held = [
                TcpStream::connect(address).await.expect("a connection"),
                TcpStream::connect(address).await.expect("a connection"),
            ];
            let refused = exchange(address, "").await;
            assert!(
                refused.starts_with("HTTP/1.1 503") && refused.contains("`server.max_connections`"),
                "{refused}"
            );
            drop(held);
            while !exchange(address, "").await.contains("200 OK") {}
        },
    )
    .await;
}

#[tokio::test]
async fn early_refusal_drains_the_request_body_and_keeps_the_connection() {
    let server = Server::new().await;
    server
        .create("slow", json!({"max_requests_per_second": 0.1}))
        .await;
    server
        .admin("POST", "/v2/namespaces/slow/query", all_rows())
        .await;
    let stranger = server.scoped("k", "admin", &["other"]).await;
    serving(server.app.clone(), async |address| {
        let (mut stream, body) = (TcpStream::connect(&address).await.expect("a connection"), vec![b' '; 1 << 20]);
        let head = |key: &str| format!("POST /v2/namespaces/slow HTTP/1.1\r\nhost: a\r\nauthorization: Bearer {key}\r\ncontent-length: {}\r\n", body.len());
        for key in ["wrong", &stranger, OPERATOR] {
            stream.write_all(format!("{}\r\n", head(key)).as_bytes()).await.expect("sent");
            stream.write_all(&body).await.expect("the connection is open");
        }
        stream.write_all(format!("{}expect: 100-continue\r\n\r\n", head("wrong")).as_bytes()).await.expect("sent");
        let mut answers = String::new();
        stream.read_to_string(&mut answers).await.expect("answers");
        let statuses: Vec<&str> = answers.split("HTTP/1.1 ").skip(1).map(|answer| &answer[..3]).collect();
        assert_eq!(statuses, ["401", "403", "429", "401"]);
        assert_eq!(answers.matches("connection: close").count(), 1);
    })
    .await;
}
