//! Every route of the router, by every kind of key and every status. A new route fails here until it is classified.

use axum::body::Body;
use elacsym::http::{Route, routes};
use futures::stream;
use serde_json::{Value, json};

use super::tokens::Issuer;
use super::{KEYS, OPERATOR, Server, all_rows, request_as, upsert};

/// Text that only hidden documents and attributes contain.
const HIDDEN: &str = "classified";

/// The weakest caller that a route accepts, weakest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    Nobody,
    /// A valid key for other namespaces.
    Stranger,
    /// A key with a filter and hidden attributes.
    Restricted,
    Reader,
    Writer,
    Admin,
    Operator,
    /// An operator with the role `erase`.
    Eraser,
}

/// The specification: the level of a route, and whether it changes the namespace.
fn rule(route: &Route) -> (Level, bool) {
    use Level::*;
    let path = route.path.replace("/v1/admin/", "/admin/");
    let short = ["/v1/namespaces/{ns}", "/v2/namespaces/{ns}"]
        .iter()
        .find_map(|prefix| path.strip_prefix(prefix));
    let short = short.map_or(path.clone(), |rest| format!("NS{rest}"));
    match (route.method.as_str(), short.as_str()) {
        (
            "GET",
            "/" | "/console" | "/console/" | "/console/{*file}" | "/docs" | "/openapi.json",
        ) => (Nobody, false),
        ("GET", "/livez" | "/ready" | "/readyz" | "/health" | "/metrics") => (Nobody, false),
        ("GET", "/v1/namespaces" | "/v1/limits" | "/admin/tiers") => (Stranger, false),
        // `aliases.rs` checks what each key sees.
        ("GET", "/v1/aliases" | "/v1/aliases/{name}") => (Stranger, false),
        ("PUT" | "DELETE", "/v1/aliases/{name}") => (Admin, false),
        ("GET", "/iceberg/v1/namespaces/{name}/tables/{ns}") => (Reader, false),
        (
            "GET",
            "/iceberg/v1/config"
            | "/iceberg/v1/namespaces"
            | "/iceberg/v1/namespaces/{name}"
            | "/iceberg/v1/namespaces/{name}/tables",
        ) => (Stranger, false),
        // Each tool checks its namespace: tests/protocols/test_permissions.py.
        ("POST", "/mcp") => (Stranger, false),
        ("POST", "NS/query" | "NS/explain_query" | "NS/_debug/recall") => (Restricted, false),
        (
            "GET",
            "NS" | "NS/schema" | "NS/metadata" | "NS/documents/{id}" | "NS/query/stream"
            | "/v1/vectors/{ns}",
        ) => (Restricted, false),
        ("POST", "/v1/query" | "/query" | "/v1/query-explain" | "/v1/hybrid-query")
        | ("GET", "/ws/query-stream") => (Restricted, false),
        ("POST", "NS/query/estimate" | "/v1/query-estimate") => (Reader, false),
        (
            "GET",
            "NS/hint_cache_warm"
            | "NS/_debug/warm_cache"
            | "NS/_debug/purge_cache"
            | "NS/operations/{token}",
        ) => (Reader, false),
        (
            "GET",
            "NS/stats"
            | "NS/config/compaction"
            | "NS/config/synonyms"
            | "NS/embeddings"
            | "NS/branch"
            | "NS/snapshots"
            | "NS/documents/{id}/history"
            | "/v1/stats",
        ) => (Reader, false),
        (
            "POST",
            "NS" | "NS/schema" | "NS/bulk" | "NS/batch" | "NS/async" | "NS/merge" | "NS/snapshots",
        ) => (Writer, true),
        ("POST", "NS/flush" | "NS/compact" | "NS/expire" | "/v1/compact") => (Writer, true),
        ("PUT" | "PATCH" | "DELETE", "NS/documents/{id}")
        | ("PUT", "NS" | "NS/documents/{id}/ttl") => (Writer, true),
        (
            "POST",
            "NS/documents/{id}/soft-delete"
            | "NS/documents/{id}/restore"
            | "/v1/soft-delete/{id}"
            | "/v1/restore/{id}",
        ) => (Writer, true),
        ("POST", "/v1/upsert" | "/v1/batch-upsert" | "/v1/batch-execute")
        | ("DELETE", "/v1/delete/{id}" | "/v1/vectors/{ns}") => (Writer, true),
        ("DELETE", "NS" | "NS/snapshots/{name}" | "NS/backups/{name}")
        | ("PATCH", "NS/metadata")
        | ("PUT", "NS/config/compaction" | "NS/config/synonyms") => (Admin, true),
        (
            "POST",
            "NS/undelete" | "NS/undo" | "NS/snapshots/{name}/restore" | "NS/backups/{name}/restore",
        ) => (Admin, true),
        ("PUT" | "PATCH" | "DELETE", "NS/embeddings/{name}") => (Writer, true),
        ("POST", "NS/erase") => (Eraser, true),
        ("GET", "NS/model-input") => (Writer, true),
        ("POST", "NS/embeddings/{name}/compare") => (Admin, false),
        ("GET" | "POST", "NS/backups") | ("GET", "NS/backups/{name}/verify") => (Admin, false),
        ("GET", "/admin/namespaces/{ns}" | "/admin/namespaces/{ns}/stats") => (Admin, false),
        (_, path) if path.starts_with("/admin/") => (Operator, false),
        other => panic!("{other:?} is not classified"),
    }
}

/// A request for a route in a namespace. VecStore's routes parse their bodies before they know the namespace.
fn request_for(route: &Route, namespace: &str) -> (String, Value) {
    let path = route
        .path
        .replace("/namespaces/{name}", "/namespaces/default")
        .replace("/aliases/{name}", &format!("/aliases/{namespace}.alias"))
        .replace("{ns}", namespace)
        .replace("{id}", "2")
        .replace("{name}", "x")
        .replace("{token}", "0")
        .replace("{*file}", "app.js");
    let record = json!({"id": 3, "vector": [1, 0]});
    let body = match path.rsplit('/').next().unwrap_or_default() {
        "upsert" => record,
        "batch-upsert" => json!({"records": [record]}),
        "batch-execute" => json!({"operations": [{"op": "delete", "id": 3}]}),
        "hybrid-query" => json!({"vector": [1, 0], "limit": 5, "text_query": "report"}),
        "query" | "explain_query" if route.path.contains("{ns}") => all_rows(),
        "query" | "query-explain" | "query-estimate" => json!({"vector": [1, 0], "limit": 5}),
        "recall" => json!({"include_ground_truth": true}),
        // The alias would be its own namespace, which is refused after the permission is checked.
        name if name.ends_with(".alias") && route.method == "PUT" => json!({"namespace": name}),
        _ => json!({}),
    };
    let takes_parameter = !["/namespaces", "/admin/", "/aliases"]
        .iter()
        .any(|part| route.path.contains(part));
    let is_export = route.path == "/v1/vectors/{ns}" && route.method == "GET";
    (
        if takes_parameter && !is_export {
            format!("{path}?namespace={namespace}")
        } else {
            path
        },
        body,
    )
}

/// A server with the namespace `acme-1`, and a caller of each kind.
async fn stage(issuer: &Issuer) -> (Server, Vec<(Level, String)>) {
    use Level::*;
    let server = Server::with(|settings| issuer.configure(settings)).await;
    let rows = json!([
        {"id": 1, "vector": [1, 0], "team": "a", "text": "report", HIDDEN: 1},
        {"id": 2, "vector": [0, 1], "team": "b", "text": format!("{HIDDEN} report")},
    ]);
    let schema = json!({"text": {"type": "string", "full_text_search": true}});
    server
        .admin(
            "POST",
            "/v2/namespaces/acme-1",
            json!({"upsert_rows": rows, "schema": schema, "distance_metric": "cosine_distance"}),
        )
        .await;
    let (revoked, rotated) = (
        server.scoped("revoked", "admin", &["*"]).await,
        server.scoped("rotated", "admin", &["*"]).await,
    );
    server
        .admin("DELETE", &format!("{KEYS}/revoked"), Value::Null)
        .await;
    server
        .admin("POST", &format!("{KEYS}/rotated/rotate"), Value::Null)
        .await;
    let expired = server
        .key(json!({"name": "expired", "role": "admin", "namespaces": "*", "ttl_seconds": 1}))
        .await;
    server.rig.clock.advance_ms(1_000);
    let restricted = json!({"name": "restricted", "role": "read", "namespaces": "acme-*", "filter": "team = 'a'", "hidden_attributes": [HIDDEN]});
    let token = |scope: &str| issuer.sign(json!({"scope": scope}));
    let callers = vec![
        (Nobody, String::new()),
        (Nobody, "wrong".to_owned()),
        (Nobody, format!("{revoked}0")),
        (Nobody, revoked),
        (Nobody, rotated),
        (Nobody, expired),
        (Nobody, issuer.sign(json!({"scope": "admin:*", "exp": 1}))),
        (Nobody, Issuer::new().sign(json!({"scope": "admin:*"}))),
        (Stranger, server.scoped("stranger", "admin", &["acme", "acme-10*", "ACME-*"]).await),
        (Stranger, token("openid admin:other-*")),
        (Restricted, server.key(restricted).await),
        (Restricted, issuer.sign(json!({"scope": "admin:*", "elacsym:filter": ["team", "Eq", "a"], "elacsym:hidden_attributes": [HIDDEN]}))),
        (Reader, server.scoped("reader", "read", &["*"]).await),
        (Reader, token("read:acme-* admin:other")),
        (Writer, server.scoped("writer", "write", &["*"]).await),
        (Writer, token("write:acme-1 write:acme-2")),
        (Admin, server.scoped("admin", "admin", &["acme-*"]).await),
        (Admin, token("admin:acme-*")),
        (Operator, server.scoped("operator", "admin", &["*"]).await),
        (Operator, token("admin:*")),
        (Eraser, server.scoped("eraser", "erase", &["*"]).await),
        (Eraser, token("erase:*")),
        (Eraser, OPERATOR.to_owned()),
    ];
    (server, callers)
}

#[tokio::test]
async fn every_route_enforces_the_access_matrix_for_each_role_and_tenant_status() {
    let (issuer, mut n_calls) = (Issuer::new(), 0);
    for route in routes() {
        for status in ["active", "read_only", "suspended", "pending_deletion"] {
            let (server, callers) = stage(&issuer).await;
            server.set_status("acme-1", status).await;
            let ((needed, is_change), method) = (rule(route), route.method.as_str());
            let has_status = needed > Level::Stranger
                && !["/admin/", "/aliases"]
                    .iter()
                    .any(|part| route.path.contains(part));
            let is_blocked = has_status
                && (matches!(status, "suspended" | "pending_deletion")
                    || (status == "read_only" && is_change));
            // A socket's namespace may come with each message; `policy.rs` and `quotas.rs` send some.
            let is_socket = route.path == "/ws/query-stream";
            for (level, key) in &callers {
                let call = async |namespace: &str| {
                    let ((path, body), before) =
                        (request_for(route, namespace), server.rig.store.snapshot());
                    let reply = server.call(key, method, &path, body).await;
                    (reply, server.rig.store.snapshot() - before)
                };
                let (reply, store) = call("acme-1").await;
                let case = format!(
                    "{method} {} by {level:?} when {status}: {} {:.300}",
                    route.path, reply.status, reply.text
                );
                let expected = match level {
                    Level::Nobody if needed > Level::Nobody => Some("unauthenticated".to_owned()),
                    _ if is_socket => None,
                    // Readers of the files would see every row and attribute.
                    Level::Restricted if route.path.starts_with("/iceberg/") => {
                        Some("forbidden".to_owned())
                    }
                    _ if *level < needed => Some("forbidden".to_owned()),
                    _ => is_blocked.then(|| format!("namespace_{status}")),
                };
                let found = matches!(reply.status, 401 | 403)
                    .then(|| reply.json["type"].as_str().unwrap_or_default().to_owned());
                assert_eq!(found, expected, "{case}");
                assert!(reply.status < 500, "{case}");
                assert!(
                    *level > Level::Restricted || !reply.text.contains(HIDDEN),
                    "{case}"
                );
                assert!(
                    *level > Level::Stranger || *level < needed || !reply.text.contains("acme-1\""),
                    "{case}"
                );
                if *level < needed && !is_socket {
                    // The same answer and the same work for a missing namespace, so also the same time.
                    let (other, other_store) = call("acme-2").await;
                    let shape = |reply: &super::Reply| {
                        (
                            reply.status,
                            reply.json["error"].to_string().replace("acme-2", "acme-1"),
                            reply.json["details"].clone(),
                        )
                    };
                    assert_eq!(
                        (shape(&reply), store),
                        (shape(&other), other_store),
                        "{case}"
                    );
                    assert!(
                        store.requests() <= u64::from(*level == Level::Nobody),
                        "{case}: {store:?}"
                    );
                }
                n_calls += 1;
            }
        }
    }
    println!("{} routes, {n_calls} cases", routes().len());
}

#[tokio::test]
async fn every_route_that_changes_anything_refuses_an_unknown_parameter() {
    let server = Server::new().await;
    server.write(upsert([1, 2])).await.ok();
    let changes = routes()
        .iter()
        .filter(|route| route.method != "GET" && rule(route).0 >= Level::Writer);
    for route in changes {
        let (path, body) = request_for(route, "t");
        let separator = if path.contains('?') { '&' } else { '?' };
        let path = format!("{path}{separator}preview=true");
        let reply = server.call(OPERATOR, route.method.as_str(), &path, body);
        reply.await.refused(400, "found `preview`");
    }
    for path in [
        "/v2/namespaces/t",
        "/v1/admin/namespaces/t",
        "/v1/namespaces/t/documents/1",
    ] {
        let reply = server.call(OPERATOR, "DELETE", path, json!({"dry_run": true}));
        reply.await.refused(400, "takes no body");
    }
    for (chunks, status) in [
        (&["{", "\"dry_run\"", ": true}"][..], 400),
        (&["{", "}"][..], 200),
        (&[][..], 200),
    ] {
        let mut request = request_as(OPERATOR, "POST", "/v1/namespaces/t/flush", Value::Null);
        let frames = Vec::from_iter(chunks.iter().copied().map(Ok::<_, std::io::Error>));
        *request.body_mut() = Body::from_stream(stream::iter(frames));
        let reply = server.send(request).await;
        assert_eq!(reply.status, status, "{chunks:?}: {}", reply.text);
    }
    for (parameter, status, n_rows) in [
        ("dry_run=true", 400, 2),
        ("ttl_seconds=60", 400, 2),
        ("stainless_overload=write", 200, 0),
    ] {
        let path = format!("/v2/namespaces/t?{parameter}");
        let deletion = json!({"delete_by_filter": ["n", "Gt", 0]});
        let reply = server.call(OPERATOR, "POST", &path, deletion).await;
        assert_eq!(reply.status, status, "{}", reply.text);
        assert_eq!(server.rig.all_ids().await.len(), n_rows, "{parameter}");
    }
}

#[tokio::test]
async fn second_namespace_of_a_request_needs_its_own_scope_and_status() {
    let server = Server::new().await;
    for name in ["mine", "theirs", "my-frozen"] {
        server
            .admin("POST", &format!("/v2/namespaces/{name}"), upsert([1]))
            .await;
    }
    server
        .admin(
            "POST",
            "/v1/namespaces/mine/snapshots",
            json!({"name": "s"}),
        )
        .await;
    server.set_status("my-frozen", "suspended").await;
    let key = server.scoped("k", "admin", &["mine", "my-*"]).await;
    for (other, cause) in [
        ("theirs", "does not have the role"),
        ("missing", "does not have the role"),
        ("my-frozen", "is suspended"),
    ] {
        for (path, body) in [
            (
                "/v2/namespaces/my-new",
                json!({"branch_from_namespace": other}),
            ),
            (
                "/v2/namespaces/my-new?stainless_overload=branchFrom",
                json!({"source_namespace": other}),
            ),
            (
                "/v2/namespaces/my-new",
                json!({"copy_from_namespace": other}),
            ),
            (
                "/v2/namespaces/my-new/async",
                json!({"source_namespace": other, "source_region": "any"}),
            ),
            (
                "/v2/namespaces/my-new/async",
                json!({"source_namespace": other, "source_api_key": key}),
            ),
            (
                "/v1/namespaces/mine/merge",
                json!({"from": other, "dry_run": true}),
            ),
            (
                "/v1/namespaces/mine/snapshots/s/restore",
                json!({"target": other}),
            ),
            (
                "/v1/namespaces/mine/backups/b/restore",
                json!({"target": other}),
            ),
            (
                "/v1/query?namespace=mine",
                json!({"vector": [1], "limit": 1, "namespace": other}),
            ),
            (
                "/v1/upsert?namespace=mine",
                json!({"id": 1, "vector": [1], "namespace": other}),
            ),
            ("/v1/compact?namespace=mine", json!({"namespace": other})),
        ] {
            server
                .call(&key, "POST", path, body)
                .await
                .refused(403, cause);
        }
    }
    for (method, path, body) in [
        (
            "POST",
            "/v2/namespaces/my-new/async",
            json!({"source_namespace": "mine", "source_url": "memory://"}),
        ),
        (
            "POST",
            "/v1/namespaces/mine/backups",
            json!({"name": "b", "destination_url": "memory://"}),
        ),
        (
            "POST",
            "/v1/namespaces/mine/backups/b/restore",
            json!({"destination_url": "memory://"}),
        ),
        (
            "GET",
            "/v1/namespaces/mine/backups?destination_url=memory://",
            Value::Null,
        ),
        (
            "GET",
            "/v1/namespaces/mine/backups/b/verify?destination_url=memory://",
            Value::Null,
        ),
        (
            "DELETE",
            "/v1/namespaces/mine/backups/b?destination_url=memory://",
            Value::Null,
        ),
    ] {
        server
            .call(&key, method, path, body)
            .await
            .refused(403, "the role `admin` in `*`");
    }
    let lent = server.scoped("lent", "read", &["theirs"]).await;
    let copy =
        json!({"copy_from_namespace": {"source_namespace": "theirs", "source_api_key": lent}});
    assert_eq!(
        server
            .call(&key, "POST", "/v2/namespaces/my-new", copy)
            .await
            .ok()["rows_affected"],
        1
    );
}

#[tokio::test]
async fn alternative_path_spellings_and_methods_do_not_bypass_authorization() {
    let server = Server::new().await;
    server
        .admin("POST", "/v2/namespaces/theirs", upsert([1]))
        .await;
    let key = server.scoped("k", "admin", &["mine*"]).await;
    for (method, path, status) in [
        ("HEAD", "/v1/namespaces/theirs/schema", 403),
        ("HEAD", KEYS, 403),
        ("GET", "/v1/namespaces/%74heirs/schema", 403),
        ("GET", "/v1/namespaces/mine%2F..%2Ftheirs/schema", 400),
        ("GET", "/v1/namespaces/mine/../theirs/schema", 404),
        ("GET", "/console/../v1/namespaces/theirs/schema", 404),
        ("GET", "/v1/stats?namespace=theirs&namespace=mine", 403),
        ("PUT", "/v1/namespaces/theirs", 403),
    ] {
        assert_eq!(
            server.call(&key, method, path, Value::Null).await.status,
            status,
            "{method} {path}"
        );
    }
}
