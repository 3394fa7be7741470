//! Requests with the headers of a browser: foreign origins and hosts, CORS, and credentials in a WebSocket's subprotocol.

use elacsym::http::routes;
use elacsym_engine::config::{self, Settings};
use serde_json::{Value, json};

use super::{KEYS, OPERATOR, Reply, Server, all_rows, request_as, upsert};
use crate::rig::{QUERY, Rig, WRITE};
use crate::streams::{connect, converse, serving};

const APP: &str = "https://app.example";
const FOREIGN: &str = "https://site.example";
const LOCAL: (&str, &str) = ("host", "127.0.0.1:3000");
const SOCKETS: [&str; 2] = ["/v1/namespaces/t/query/stream", "/ws/query-stream"];

async fn send(
    server: &Server,
    (method, path): (&str, &str),
    headers: &[(&'static str, &str)],
    body: Value,
) -> Reply {
    let mut request = request_as("", method, path, body);
    for (name, value) in headers {
        request
            .headers_mut()
            .insert(*name, value.parse().expect("a header"));
    }
    server.send(request).await
}

async fn open_server(change: impl FnOnce(&mut Settings)) -> Server {
    let mut settings = Settings::default();
    change(&mut settings);
    let server = Server::on(Rig::new(), settings).await;
    server.write(upsert([1])).await.ok();
    server
}

#[tokio::test]
async fn open_server_refuses_foreign_origins_and_hosts_without_store_requests() {
    let server = open_server(|settings| settings.server.allowed_origins = vec![APP.into()]).await;
    let known = routes().iter().map(|route| {
        (
            route.method.as_str(),
            route.path.replace(['{', '}', '*'], ""),
        )
    });
    let before = server.rig.store.snapshot();
    for (method, path) in known.chain([
        ("POST", "/unknown".to_owned()),
        ("OPTIONS", WRITE.to_owned()),
    ]) {
        for (headers, setting) in [
            (
                &[LOCAL, ("origin", FOREIGN), ("content-type", "text/plain")][..],
                "`server.allowed_origins`",
            ),
            (&[LOCAL, ("origin", "null")], "`server.allowed_origins`"),
            (
                &[LOCAL, ("origin", "http://127.0.0.1:8080")],
                "`server.allowed_origins`",
            ),
            (
                &[LOCAL, ("origin", "https://app.example.site.example")],
                "`server.allowed_origins`",
            ),
            (
                &[LOCAL, ("origin", FOREIGN), ("authorization", "Bearer any")],
                "`server.allowed_origins`",
            ),
            (
                &[
                    LOCAL,
                    ("sec-fetch-site", "cross-site"),
                    ("sec-fetch-mode", "no-cors"),
                ],
                "`server.allowed_origins`",
            ),
            (&[("host", "site.example:3000")], "`server.allowed_hosts`"),
            (
                &[
                    ("host", "site.example:3000"),
                    ("origin", "http://site.example:3000"),
                    ("sec-fetch-site", "same-origin"),
                ],
                "`server.allowed_hosts`",
            ),
        ] {
            let reply = send(&server, (method, &path), headers, json!({"deletes": [1]}))
                .await
                .refused(403, setting);
            assert_eq!(reply.json["type"], "cross_origin");
            assert!(!reply.headers.contains_key("access-control-allow-origin"));
        }
    }
    assert_eq!((server.rig.store.snapshot() - before).requests(), 0);
}

#[tokio::test]
async fn open_server_refuses_requests_from_a_proxy_unless_their_host_is_listed() {
    let open =
        open_server(|settings| settings.server.allowed_hosts = vec!["search.internal".into()])
            .await;
    let closed = Server::new().await;
    for proxy_header in [
        ("forwarded", "for=192.0.2.1"),
        ("x-forwarded-for", "192.0.2.1"),
        ("x-real-ip", "192.0.2.1"),
        ("via", "1.1 proxy"),
    ] {
        for path in [KEYS, "/health"] {
            send(&open, ("GET", path), &[LOCAL, proxy_header], Value::Null)
                .await
                .refused(403, "add `127.0.0.1` to `server.allowed_hosts`");
        }
        for (server, header) in [
            (&open, ("host", "search.internal:8443")),
            (&closed, ("authorization", "Bearer secret")),
        ] {
            let headers = [header, proxy_header];
            send(server, ("GET", KEYS), &headers, Value::Null)
                .await
                .ok();
        }
    }
}

#[cfg(feature = "qdrant")]
#[tokio::test]
async fn open_server_refuses_requests_from_a_proxy_on_its_other_ports() {
    use axum::http::{HeaderValue, Version};
    use elacsym::{grpc, http};

    let mut server = Server::on(Rig::new(), Settings::default()).await;
    let parts = crate::state_over(server.rig.engine.clone(), &server.settings);
    let service = elacsym_api::Service::new(parts);
    let proxy_header = ("x-forwarded-for", "192.0.2.1");
    server.app = http::qdrant::router(service.clone());
    for (headers, status) in [(&[LOCAL][..], 200), (&[LOCAL, proxy_header][..], 403)] {
        let reply = send(&server, ("GET", "/collections"), headers, Value::Null).await;
        assert_eq!(reply.status, status, "{}", reply.text);
    }
    for (router, path) in [
        (
            grpc::router(service.clone()),
            "/elacsym.v1.AdminService/ListKeys",
        ),
        (grpc::qdrant::router(service), "/qdrant.Collections/List"),
    ] {
        server.app = router;
        let mut request = request_as("", "POST", path, Value::Null);
        *request.version_mut() = Version::HTTP_2;
        for (name, value) in [("content-type", "application/grpc"), proxy_header] {
            let value = HeaderValue::from_static(value);
            request.headers_mut().insert(name, value);
        }
        // The code of `PERMISSION_DENIED`.
        assert_eq!(server.send(request).await.headers["grpc-status"], "7");
    }
}

#[tokio::test]
async fn open_server_answers_at_loopback_names_addresses_and_allowed_hosts() {
    let server =
        open_server(|settings| settings.server.allowed_hosts = vec!["search.internal".into()])
            .await;
    for (host, status) in [
        ("localhost", 200),
        ("LOCALHOST.:3000", 200),
        ("app.localhost:3000", 200),
        ("127.0.0.1:3000", 200),
        ("10.1.2.3:80", 200),
        ("[::1]", 200),
        ("[::1]:3000", 200),
        ("Search.Internal:8443", 200),
        ("localhost.site.example", 403),
        ("notlocalhost", 403),
        ("127.0.0.1.site.example:3000", 403),
        ("a.search.internal", 403),
        ("[site]", 403),
    ] {
        let origin = format!("http://{host}");
        for headers in [
            &[("host", host)][..],
            &[("host", host), ("origin", &origin)],
        ] {
            assert_eq!(
                send(&server, ("POST", QUERY), headers, all_rows())
                    .await
                    .status,
                status,
                "{headers:?}"
            );
        }
        // HTTP/2 has no header for the host.
        assert_eq!(
            send(
                &server,
                ("POST", &format!("{origin}{QUERY}")),
                &[],
                all_rows()
            )
            .await
            .status,
            status,
            "{host}"
        );
    }
    let behind_proxy = [
        LOCAL,
        ("origin", "https://search.example"),
        ("sec-fetch-site", "same-origin"),
    ];
    send(&server, ("POST", QUERY), &behind_proxy, all_rows())
        .await
        .ok();
    let link = [
        LOCAL,
        ("sec-fetch-site", "cross-site"),
        ("sec-fetch-mode", "navigate"),
    ];
    for (path, status) in [
        ("/console", 200),
        ("/v1/namespaces/t/_debug/purge_cache", 403),
    ] {
        assert_eq!(
            send(&server, ("GET", path), &link, Value::Null)
                .await
                .status,
            status
        );
    }
}

#[tokio::test]
async fn server_with_keys_accepts_any_host_header() {
    let server = Server::new().await;
    for path in ["/metrics", "/livez", "/v1/namespaces"] {
        let headers = [
            ("host", "elacsym:3000"),
            ("authorization", "Bearer secret"),
            ("origin", FOREIGN),
        ];
        let reply = send(&server, ("GET", path), &headers, Value::Null).await;
        assert_eq!(reply.status, 200);
        assert!(!reply.headers.contains_key("access-control-allow-origin"));
    }
}

#[tokio::test]
async fn allowed_origin_gets_preflights_without_a_key_and_reads_responses_and_errors() {
    let allow = |origin: &'static str| {
        move |settings: &mut Settings| settings.server.allowed_origins = vec![origin.into()]
    };
    for (server, foreign_status) in [
        (Server::with(allow(APP)).await, 403),
        (Server::with(allow("*")).await, 204),
        (open_server(allow(APP)).await, 403),
    ] {
        let ask = |origin| {
            [
                LOCAL,
                ("origin", origin),
                ("access-control-request-method", "PATCH"),
                (
                    "access-control-request-headers",
                    "authorization,x-stainless-os",
                ),
            ]
        };
        for route in routes() {
            let reply = send(
                &server,
                ("OPTIONS", &route.path.replace(['{', '}', '*'], "")),
                &ask(APP),
                Value::Null,
            )
            .await;
            assert_eq!(reply.status, 204, "{}", route.path);
            assert_eq!(reply.headers["access-control-allow-origin"], APP);
            assert_eq!(
                reply.headers["access-control-allow-headers"],
                "authorization,x-stainless-os"
            );
            assert!(
                reply.headers["access-control-allow-methods"]
                    .to_str()
                    .expect("text")
                    .contains(route.method.as_str())
            );
        }
        assert_eq!(
            send(&server, ("OPTIONS", WRITE), &ask(FOREIGN), Value::Null)
                .await
                .status,
            foreign_status
        );
        for (key, body, status) in [
            (OPERATOR, upsert([2]), 200),
            (OPERATOR, json!("{"), 400),
            ("esk_wrong", upsert([2]), 401),
        ] {
            let headers = [
                LOCAL,
                ("origin", APP),
                ("authorization", &format!("Bearer {key}")),
            ];
            let reply = send(&server, ("POST", WRITE), &headers, body).await;
            assert_eq!(reply.status, status);
            assert_eq!(reply.headers["access-control-allow-origin"], APP);
            assert!(
                reply
                    .headers
                    .get_all("vary")
                    .iter()
                    .any(|name| name == "origin")
            );
        }
    }
}

#[tokio::test]
async fn websocket_takes_its_credential_from_the_subprotocol_of_an_allowed_origin() {
    let server = Server::with(|settings| settings.server.allowed_origins = vec![APP.into()]).await;
    server.write(upsert([1, 2])).await.ok();
    let key = server
        .key(json!({"name": "k", "role": "read", "namespaces": "t", "filter": "n = 2"}))
        .await;
    serving(server.app.clone(), async |address| {
        let open = async |path, origin: &str, key: &str| {
            let offers = format!("elacsym, bearer.{key}");
            connect(
                &address,
                path,
                &[("origin", origin), ("sec-websocket-protocol", &offers)],
            )
            .await
        };
        for path in SOCKETS {
            assert!(open(path, &format!("http://{address}"), &key).await.is_ok());
            assert_eq!(open(path, APP, "wrong").await.err(), Some(401));
            assert_eq!(open(path, FOREIGN, &key).await.err(), Some(403));
        }
        let mut socket = open(SOCKETS[0], APP, &key).await.expect("a socket");
        assert_eq!(
            converse(&mut socket, all_rows()).await.0,
            [json!({"id": 2, "n": 2})]
        );
    })
    .await;
}

#[tokio::test]
async fn websocket_of_an_open_server_refuses_dns_rebinding() {
    serving(open_server(|_| {}).await.app.clone(), async |address| {
        for path in SOCKETS {
            let rebound = [
                ("host", "site.example:3000"),
                ("origin", "http://site.example:3000"),
            ];
            assert_eq!(connect(&address, path, &rebound).await.err(), Some(403));
        }
    })
    .await;
}

#[test]
fn invalid_allowed_origins_and_hosts_fail_at_startup() {
    let origins = "server.allowed_origins";
    for (name, value, is_valid) in [
        (
            origins,
            "https://app.example, http://localhost:5173,http://[::1]:8080,tauri://localhost",
            true,
        ),
        (origins, "app.example", false),
        (origins, "https://app.example/", false),
        (origins, "https://app.example:443", false),
        (origins, "https://*.example", false),
        (origins, "null", false),
        (origins, "*", false),
        ("server.allowed_hosts", "search.internal,*", true),
        ("server.allowed_hosts", "search:3000", false),
        ("server.allowed_hosts", "http://search", false),
    ] {
        let problem = config::from_options([(name, value)]).err();
        assert_eq!(
            problem.as_ref().map(|error| error.message().contains(name)),
            (!is_valid).then_some(true),
            "{value}: {problem:?}"
        );
    }
    config::from_options([(origins, "*"), ("auth.required", "true")]).expect("keys protect it");
}
